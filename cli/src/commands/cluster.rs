//! `ringfort cluster`: creates a cluster of separate processes, and tokens to join it.

use super::admin_token::{AdminTokenArgs, replace_token};
use crate::commands::admin_args::AdminArgs;
use crate::commands::output::print_json;
use crate::failure::Failure;
use crate::folder::{self, RootKey};
use crate::secrets;
use crate::settings::{DurationArg, listen_at};
use clap::{Args, Subcommand, ValueEnum};
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, WantedChange};
use ringfort_admin_api::layout::Changed;
use ringfort_admin_api::message::{
    CreateToken, GetStatus, PostToken, PostTokenRevocation, RevokeToken, TokenRole,
};
use ringfort_admin_server::hash_token;
use ringfort_catalog::LeadingSlash;
use ringfort_control::authority::{Authority, ClusterPlan, Member, check_code, check_sizes};
use ringfort_control::token::JoinToken;
use ringfort_ring::code::Code;
use ringfort_server::folder::{admin_token, leading_slash};
use ringfort_server::member;
use ringfort_server::missing::{self, MissingFolders};
use ringfort_server::node::{NodeArgs, NodeSettings, check_unused};
use ringfort_wire::environment::Environment;
use ringfort_wire::message::Role;
use serde::Serialize;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// What to do with a cluster.
#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a cluster in the folder of its first node
    Init(InitArgs),
    /// Prepare a stopped node or server whose folders come from a backup, or whose cluster has lost its system disks. Exits with 4 if
    /// something may be missing
    Restore(super::cluster_restore::RestoreArgs),
    /// Create a join token, which admits one process. Ask a storage node: --admin-endpoint is its --admin-listen
    Token(TokenArgs),
    /// Replace the admin token of a process, even if the old one is lost
    AdminToken(AdminTokenArgs),
    /// Revoke an unused join token
    RevokeToken(RevokeArgs),
    /// Shut out a gateway for good. A node's certificate is revoked when it is removed from the layout
    RevokeCertificate(RevokeCertificateArgs),
}

/// Whose certificate is revoked.
#[derive(Args)]
pub(crate) struct RevokeCertificateArgs {
    /// The id of the process, from `ringfort status --verbose` or from identity.json in its folder
    id: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What the cluster is to be.
#[derive(Args)]
pub(crate) struct InitArgs {
    /// The data folder of the first node
    #[arg(long, env = "RINGFORT_DATA")]
    data: PathBuf,
    /// Where the first node listens for other processes
    #[arg(long, env = "RINGFORT_LISTEN", default_value = "127.0.0.1:9010", value_parser = listen_at)]
    listen: SocketAddr,
    /// Where the first node serves the admin API, /metrics and /health
    #[arg(long, env = "RINGFORT_ADMIN_LISTEN", default_value = "127.0.0.1:9011", value_parser = listen_at)]
    admin_listen: SocketAddr,
    /// The first node's name
    #[arg(long, env = "RINGFORT_NAME", default_value = "n1")]
    name: String,
    /// The first node's zone (failure domain)
    #[arg(long, env = "RINGFORT_ZONE")]
    zone: Option<String>,
    /// Where other processes reach --listen, HOST:PORT [default: --listen]
    #[arg(long, env = "RINGFORT_ADVERTISE")]
    advertise: Option<String>,
    /// A folder for a disk of the first node (repeatable) [default: disk1 in --data]
    #[arg(long, env = "RINGFORT_DISK", value_delimiter = ',')]
    disk: Vec<PathBuf>,
    /// Number of storage nodes; the cluster serves requests once all have joined
    #[arg(long, env = "RINGFORT_NODES", default_value_t = 3)]
    nodes: u16,
    /// Number of replicas: 1, 3 or 5
    #[arg(long, env = "RINGFORT_REPLICAS", default_value_t = 3)]
    replicas: u8,
    /// Store objects with this erasure code instead of replicas, such as 2+1 or 4+2; it needs K+M disks
    #[arg(long, env = "RINGFORT_CODE", value_name = "K+M")]
    code: Option<Code>,
    /// Number of partitions; cannot be changed later
    #[arg(long, env = "RINGFORT_PARTITIONS", default_value_t = 4096)]
    partitions: u32,
    /// Whether the key /a differs from a (keep), or is the same object, as in MinIO (drop); cannot be changed later
    #[arg(
        long,
        env = "RINGFORT_LEADING_SLASH",
        value_name = "RULE",
        default_value = "keep"
    )]
    leading_slash: LeadingSlash,
    /// Number of join tokens for gateways
    #[arg(long, env = "RINGFORT_GATEWAYS", default_value_t = 1)]
    gateways: u16,
    /// Keep the first secrets off the disk: show the admin token only once, and leave the first access key to `ringfort key create`
    #[arg(long)]
    no_secret_files: bool,
    /// Print JSON, with all keys and tokens: keep it out of logs
    #[arg(long)]
    json: bool,
}

/// For whom a token is.
#[derive(Args)]
pub(crate) struct TokenArgs {
    /// What the token admits
    #[arg(long, value_enum)]
    role: RoleArg,
    /// Let a reinstalled machine take over this node's name and disks, without a rebuild
    #[arg(long, value_name = "NODE")]
    replace: Option<String>,
    /// How long the token is valid [default: 7d]
    #[arg(long)]
    valid_for: Option<DurationArg>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which token is revoked.
#[derive(Args)]
pub(crate) struct RevokeArgs {
    /// The join token
    #[arg(long, env = "RINGFORT_JOIN", hide_env_values = true)]
    join: Option<String>,
    /// A file that contains the join token
    #[arg(long, env = "RINGFORT_JOIN_FILE")]
    join_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum RoleArg {
    Node,
    Gateway,
}

#[derive(Serialize)]
struct CreatedCluster {
    cluster_id: String,
    /// Both are null with `--no-secret-files`.
    access_key: Option<String>,
    secret_key: Option<String>,
    #[serde(skip)]
    is_key_given: bool,
    admin_token: String,
    #[serde(skip)]
    is_token_given: bool,
    join_tokens: JoinTokenList,
}

#[derive(Serialize)]
struct JoinTokenList {
    nodes: Vec<String>,
    gateways: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(command: ClusterCommand) -> Result<ExitCode, Failure> {
    match command {
        ClusterCommand::Init(args) => init(&args),
        ClusterCommand::Restore(args) => return super::cluster_restore::run(&args),
        ClusterCommand::Token(args) => token(args).await,
        ClusterCommand::AdminToken(args) => replace_token(&args),
        ClusterCommand::RevokeToken(args) => revoke_token(args).await,
        ClusterCommand::RevokeCertificate(args) => revoke_certificate(args).await,
    }?;
    Ok(ExitCode::SUCCESS)
}

/// The cluster exists from the moment that the authority's state is written; before, the same command can be repeated,
/// and afterwards it is refused.
fn init(args: &InitArgs) -> Result<(), Failure> {
    check_sizes(args.nodes, args.replicas, args.partitions).map_err(Failure::usage)?;
    if let Some(code) = args.code {
        // The other nodes' disks are not known until they join.
        let own = args.disk.len().max(1);
        let disks = std::iter::once(own).chain(std::iter::repeat(code.width()));
        check_code(code, args.replicas, disks.take(args.nodes.into())).map_err(|why| {
Failure::usage(format!("with --nodes {}, and {own} --disk on this one, {why}, given enough disks on the others", args.nodes))
})?;
    }
    let data = &args.data;
    let environment = Environment::os();
    let folders = [std::slice::from_ref(data), &args.disk].concat();
    MissingFolders::find(&folders, data)?;
    let _lock = folder::open(data)?;
    if Authority::exists(data).map_err(Failure::start)? {
        return Err(Failure::usage(format!(
            "{data} already contains a cluster: start it with `ringfort node --data {data}`. Unless it was created with \
             --no-secret-files, the first access key is in {data}/root-key.json, the admin token in {data}/admin-token. `ringfort \
             cluster token` creates more join tokens",
            data = data.display()
        )));
    }
    if member::load(data, Role::Node)?.is_some() {
        return Err(Failure::usage(format!(
            "{} already belongs to a member of a cluster: choose another --data folder",
            data.display()
        )));
    }
    let id = member::own_id(data, &environment)?;
    let node = NodeArgs {
        listen: Some(args.listen),
        admin_listen: Some(args.admin_listen),
        name: Some(args.name.clone()),
        zone: args.zone.clone(),
        advertise: args.advertise.clone(),
        disk: args.disk.clone(),
        ..NodeArgs::default()
    };
    let settings = NodeSettings::new(&node, data, id)?;
    check_unused(&settings)?;
    let (key, admin_token) = if args.no_secret_files {
        let is_shown = args.json || std::io::stdout().is_terminal();
        (None, unstored_token(data, is_shown, &environment)?)
    } else {
        let key = first_access_key(data, &environment)?;
        (Some(key), admin_token::read_or_create(data, &environment)?)
    };
    let admin_token_hash = hash_token(&admin_token);
    settings.remember()?;
    leading_slash::choose(data, args.leading_slash)?;
    let plan = ClusterPlan {
        nodes: args.nodes,
        replicas: args.replicas,
        partitions: args.partitions,
        code: args.code,
        bootstrap: Member {
            id,
            role: Role::Node,
            name: settings.name.clone(),
            address: settings.advertise.clone(),
            zone: settings.zone.clone(),
            disks: Vec::new(),
            key_digest: [0; 32],
        },
        admin_token_hash,
    };
    let made =
        Authority::create(data, &plan, args.gateways, &environment).map_err(Failure::start)?;
    member::become_member(data, id, &settings.advertise, admin_token_hash)?;
    missing::record(&folders);
    let texts = |role: Role| -> Vec<String> {
        let of_role = made.tokens.iter().filter(|token| token.role == role);
        of_role.map(JoinToken::to_string).collect()
    };
    let answer = CreatedCluster {
        cluster_id: made.cluster.to_string(),
        access_key: key.as_ref().map(|key| key.access_key.clone()),
        secret_key: key.as_ref().map(|key| key.secret_key.clone()),
        is_key_given: key.is_some_and(|key| key.is_given),
        is_token_given: admin_token::is_given(&admin_token),
        admin_token,
        join_tokens: JoinTokenList {
            nodes: texts(Role::Node),
            gateways: texts(Role::Gateway),
        },
    };
    if args.json {
        print_json(&answer)?;
    } else {
        print_made(&answer, data);
    }
    Ok(())
}

fn first_access_key(data: &Path, environment: &Environment) -> Result<RootKey, Failure> {
    // Reuse the key that a crashed `init` has left, because that run may have printed it already.
    if let Some(kept) = folder::root_key(data)? {
        return Ok(kept);
    }
    let given = secrets::root_keys(&secrets::environment)?;
    folder::create_root_key(data, given, environment)
}

/// The admin token of a cluster whose folder keeps only its hash.
fn unstored_token(
    data: &Path,
    is_shown: bool,
    environment: &Environment,
) -> Result<String, Failure> {
    if let Some(path) = folder::secret_files(data).iter().find(|it| it.exists()) {
        return Err(Failure::usage(format!(
            "{} is left from an earlier attempt: delete it, or leave out --no-secret-files",
            path.display()
        )));
    }
    if secrets::root_keys(&secrets::environment)?.is_some() {
        return Err(Failure::usage(
            "--no-secret-files creates no access key: unset RINGFORT_ACCESS_KEY and RINGFORT_SECRET_KEY, and give the key to \
             `ringfort key create` once the cluster runs",
        ));
    }
    match admin_token::chosen_for_new_folder(data)? {
        Some(given) => Ok(given),
        None if is_shown => Ok(folder::draw_token(environment)),
        None => Err(Failure::usage(
            "with --no-secret-files, nobody would see the admin token: use a terminal, add --json, or set RINGFORT_ADMIN_TOKEN",
        )),
    }
}

fn print_made(made: &CreatedCluster, data: &Path) {
    outln!("Created cluster {}.\n", made.cluster_id);
    outln!("{}", keys_of(made, data, std::io::stdout().is_terminal()));
    outln!("Start the first node, then the others, each with its own token:\n");
    outln!("  ringfort node --data {}", data.display());
    for token in &made.join_tokens.nodes {
        outln!(
            "  ringfort node --data FOLDER --listen HOST:PORT --admin-listen HOST:PORT --name NAME --join {token}"
        );
    }
    for token in &made.join_tokens.gateways {
        outln!(
            "  ringfort gateway --data FOLDER --listen HOST:PORT --admin-listen HOST:PORT --join {token}"
        );
    }
}

/// Shows generated keys on a terminal; otherwise only says where they are, because the output may be a log.
fn keys_of(made: &CreatedCluster, data: &Path, is_terminal: bool) -> String {
    let Some((access_key, secret_key)) = made.access_key.clone().zip(made.secret_key.clone())
    else {
        let admin_token = match is_terminal && !made.is_token_given {
            true => &made.admin_token,
            false => "as given",
        };
        return format!(
            "  access key   once the cluster runs: ringfort key create --role admin --data {}\n  admin token  {admin_token}\n",
            data.display()
        );
    };
    let key = RootKey {
        access_key,
        secret_key,
        is_given: made.is_key_given,
    };
    let keys = match is_terminal && folder::is_drawn(&key) {
        true => format!(
            "  access key   {}\n  secret key   {}",
            key.access_key, key.secret_key
        ),
        false => format!(
            "  access key   in {}",
            folder::root_key_path(data).display()
        ),
    };
    let admin_token = match is_terminal && !made.is_token_given {
        true => made.admin_token.clone(),
        false => format!("in {}", folder::admin_token_path(data).display()),
    };
    format!("{keys}\n  admin token  {admin_token}\n")
}

async fn token(args: TokenArgs) -> Result<(), Failure> {
    let role = match args.role {
        RoleArg::Node => TokenRole::Node,
        RoleArg::Gateway => TokenRole::Gateway,
    };
    let wanted = CreateToken {
        role,
        replace: args.replace,
        valid_for_s: args.valid_for.map(|span| span.0.as_secs()),
    };
    let created = args.admin.call(PostToken { body: wanted }).await?;
    args.admin
        .print(&created, |created| outln!("{}", created.token))
}

async fn revoke_token(args: RevokeArgs) -> Result<(), Failure> {
    let token = member::token(args.join.as_deref(), args.join_file.as_deref(), false)?;
    let token = token.ok_or_else(|| Failure::usage("no token: give --join or --join-file"))?;
    let body = RevokeToken {
        token: token.to_string(),
    };
    let revoked = args.admin.call(PostTokenRevocation { body }).await?;
    args.admin
        .print(&revoked, |_| outln!("The token is revoked."))
}

async fn revoke_certificate(args: RevokeCertificateArgs) -> Result<(), Failure> {
    let id = args.id.trim().to_ascii_lowercase();
    let status = args.admin.call(GetStatus {}).await?;
    let mut changed = Changed {
        version: status.layout_version,
        ..Changed::default()
    };
    if !status.revoked.contains(&id) {
        let request = ChangeRequest {
            changes: vec![WantedChange::Revoke { id: id.clone() }],
            ..ChangeRequest::default()
        };
        changed = args.admin.call(PostLayoutChange { body: request }).await?;
        if !status.gateways.iter().any(|gateway| gateway.id == id) {
            errln!(
                "warning: no gateway with this id has connected in the last ten minutes: check the id"
            );
        }
    }
    args.admin.print(&changed, |_| {
        outln!("The certificate of {id} is revoked.");
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_learns_where_the_keys_are_and_not_what() {
        let key = folder::draw_key(&Environment::os());
        let made = CreatedCluster {
            cluster_id: "c".to_owned(),
            access_key: Some(key.access_key.clone()),
            secret_key: Some(key.secret_key.clone()),
            is_key_given: false,
            admin_token: "the-admin-token".to_owned(),
            is_token_given: false,
            join_tokens: JoinTokenList {
                nodes: Vec::new(),
                gateways: Vec::new(),
            },
        };
        let shown = keys_of(&made, Path::new("/d"), true);
        assert!(shown.contains(&key.secret_key) && shown.contains("the-admin-token"));
        let logged = keys_of(&made, Path::new("/d"), false);
        assert!(!logged.contains(&key.secret_key) && !logged.contains("the-admin-token"));
        assert!(logged.contains("/d/root-key.json") && logged.contains("/d/admin-token"));
        let given = CreatedCluster {
            is_key_given: true,
            is_token_given: true,
            ..made
        };
        let shown = keys_of(&given, Path::new("/d"), true);
        assert!(!shown.contains(&key.secret_key) && !shown.contains("the-admin-token"));
    }
}
