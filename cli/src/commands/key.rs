//! `ringfort key`: access keys and their rights.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{
    missing, moment, print_record, print_table, print_warnings, printable,
};
use crate::commands::policy::read_identity_policy;
use crate::commands::rate_limit::{self, RateLimitArgs};
use crate::failure::Failure;
use crate::profiles::Profiles;
use crate::secrets;
use crate::settings::DurationArg;
use clap::{Args, Subcommand, ValueEnum};
use ringfort_admin_api::identity::{KeyStatus, PutKeyStatus};
use ringfort_admin_api::message::{
    CreateKey, DeleteKey, GetKeys, KeyInfo, KeyRole, PostKey, PostKeySecret, ReplaceSecret,
};
use ringfort_wire::environment::Environment;
use std::path::PathBuf;

const HEADER: [&str; 9] = [
    "ACCESS KEY",
    "NAME",
    "ROLE",
    "ACCOUNT",
    "BUCKETS",
    "CREATED",
    "LAST USED",
    "RESTRICTIONS",
    "LIMIT",
];

/// What to do with access keys.
#[derive(Subcommand)]
pub(crate) enum KeyCommand {
    /// Create a key; its secret is shown only once
    Create(CreateArgs),
    /// List the keys, without secrets
    List(AdminArgs),
    /// Show a key, without its secret
    Show(KeyArgs),
    /// Show or set how many requests and bytes per second a key can use
    Limit(RateLimitArgs),
    /// Give a key a new secret; when the command returns, no gateway accepts the old one or its sessions
    Rotate(RotateArgs),
    /// Disable a key; when the command returns, no gateway accepts it
    Disable(KeyArgs),
    /// Enable a disabled key
    Enable(KeyArgs),
    /// Delete a key; when the command returns, no gateway accepts it
    Delete(KeyArgs),
}

/// The key to make.
#[derive(Args)]
pub(crate) struct CreateArgs {
    /// A descriptive name
    #[arg(long, default_value = "")]
    name: String,
    /// The role: what the key can do
    #[arg(long, value_enum, default_value_t = RoleArg::ReadWrite)]
    role: RoleArg,
    /// Only this bucket (repeatable); for a tenant's bucket, also give --owner [default: all buckets of its account]
    #[arg(long = "bucket", value_name = "BUCKET")]
    buckets: Vec<String>,
    /// Create the key for this user of the account; the user's policies define what it can do, not --role or --bucket. See
    /// `ringfort policy create --help`
    #[arg(long, conflicts_with_all = ["role", "buckets", "name"])]
    user: Option<String>,
    /// Time until the key expires, such as 12h or 30d [default: it does not expire]
    #[arg(long, value_name = "TIME")]
    expires_in: Option<DurationArg>,
    /// A file with a policy (JSON, as on AWS) that limits the key: it can do only what this policy also allows
    #[arg(long, value_name = "FILE")]
    policy_file: Option<PathBuf>,
    /// The existing account of the key, which also owns the buckets that the key creates [default: root]
    #[arg(long, visible_alias = "account")]
    owner: Option<String>,
    /// The access key id [default: generated]
    #[arg(long, requires = "secret_key_file")]
    access_key: Option<String>,
    /// A file that contains the secret key [default: generated]
    #[arg(long, requires = "access_key")]
    secret_key_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The key that is meant.
#[derive(Args)]
pub(crate) struct KeyArgs {
    /// The access key id
    access_key: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The key and its new secret.
#[derive(Args)]
pub(crate) struct RotateArgs {
    /// The access key id
    access_key: String,
    /// A file that contains the new secret key [default: generated]
    #[arg(long)]
    secret_key_file: Option<PathBuf>,
    /// Also give the key every right over the cluster; it must have the role admin
    #[arg(long)]
    operator: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum RoleArg {
    Admin,
    ReadWrite,
    ReadOnly,
}

/// Runs the command.
pub(crate) async fn run(command: KeyCommand) -> Result<(), Failure> {
    match command {
        KeyCommand::Create(args) => create(args).await,
        KeyCommand::List(admin) => list(&admin).await,
        KeyCommand::Show(args) => show(&args).await,
        KeyCommand::Limit(args) => rate_limit::run_of_key(&args).await,
        KeyCommand::Rotate(args) => rotate(args).await,
        KeyCommand::Disable(args) => set_active(&args, false).await,
        KeyCommand::Enable(args) => set_active(&args, true).await,
        KeyCommand::Delete(args) => delete(&args).await,
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let now_ms = Environment::os().now_ms();
    let expires_ms = args.expires_in.map(|span| {
        let span_ms = u64::try_from(span.0.as_millis()).unwrap_or(u64::MAX);
        now_ms.saturating_add(span_ms)
    });
    let wanted = CreateKey {
        name: args.name,
        role: match args.role {
            _ if args.user.is_some() => KeyRole::ByPolicy,
            RoleArg::Admin => KeyRole::Admin,
            RoleArg::ReadWrite => KeyRole::ReadWrite,
            RoleArg::ReadOnly => KeyRole::ReadOnly,
        },
        user: args.user,
        expires_ms,
        policy: args
            .policy_file
            .as_deref()
            .map(read_identity_policy)
            .transpose()?,
        buckets: Some(args.buckets).filter(|buckets| !buckets.is_empty()),
        owner: args.owner,
        new_account: false,
        own_buckets_only: false,
        access_key: args.access_key,
        secret_key: args
            .secret_key_file
            .as_deref()
            .map(secrets::read_secret)
            .transpose()?,
    };
    create_and_print(&args.admin, wanted).await
}

pub(super) async fn create_and_print(admin: &AdminArgs, wanted: CreateKey) -> Result<(), Failure> {
    let created = admin.call(PostKey { body: wanted }).await?;
    admin.print(&created, |created| {
        outln!("access key  {}", created.access_key);
        outln!("secret key  {}   (shown only once)", created.secret_key);
        let account = printable(&created.owner);
        if created.role == KeyRole::ByPolicy {
            outln!("user        {}", printable(&created.name));
            outln!("account     {account}");
            return;
        }
        outln!("role        {}", created.role.as_str());
        outln!("account     {account}");
        let buckets = buckets(created.buckets.as_deref());
        outln!("buckets     {}", printable(&buckets));
    })
}

async fn rotate(args: RotateArgs) -> Result<(), Failure> {
    let file = args.secret_key_file.as_deref();
    let body = ReplaceSecret {
        secret_key: file.map(secrets::read_secret).transpose()?,
        make_operator: args.operator,
    };
    let (client, id) = (args.admin.client()?, args.access_key);
    let key = client.call(PostKeySecret { id, body }).await?;
    args.admin.print(&key, |key| {
        outln!("access key  {}", key.access_key);
        match file {
            Some(file) => outln!("secret key  as in {}", file.display()),
            None => outln!("secret key  {}   (shown only once)", key.secret_key),
        }
        outln!("operator    {}", if key.is_operator { "yes" } else { "no" });
        outln!("If a set-up file has the old secret, change it there too.");
    })?;
    print_warnings(&key.warnings);
    // The secret has changed, so a profile that cannot be read or written does not fail the command.
    let warn =
        |failure: Failure| errln!("warning: a profile may still have the old secret: {failure}");
    if let Some(profiles) = Profiles::find() {
        for name in profiles.names().map_err(warn).unwrap_or_default() {
            let renewed =
                profiles.renew(&name, client.endpoint(), (&key.access_key, &key.secret_key));
            if let Ok(Some(note)) = renewed.map_err(warn) {
                errln!("note: {note}");
            }
        }
    }
    Ok(())
}

async fn list(admin: &AdminArgs) -> Result<(), Failure> {
    let list = admin.call(GetKeys {}).await?;
    admin.print(&list, |list| {
        print_table(&HEADER, list.keys.iter().map(row).collect());
    })
}

async fn show(args: &KeyArgs) -> Result<(), Failure> {
    let list = args.admin.call(GetKeys {}).await?;
    let key = list.keys.iter().find(|it| it.access_key == args.access_key);
    let key = key.ok_or_else(|| missing("key", &args.access_key))?;
    print_record(args.admin.json, key, &HEADER, &row(key))
}

fn row(key: &KeyInfo) -> Vec<String> {
    let mut limit = rate_limit::in_words(&key.rate_limit);
    if let Some(holder) = &key.limit_holder {
        limit = format!("{limit}, shared with {holder}");
    }
    vec![
        key.access_key.clone(),
        key.name.clone(),
        match key.is_operator {
            true => format!("{}, operator", key.role.as_str()),
            false => key.role.as_str().to_owned(),
        },
        key.owner.clone(),
        buckets_of(key),
        moment(key.created_ms),
        match (key.last_used_ms, key.unused_since_ms) {
            (Some(at_ms), _) => moment(at_ms),
            (None, Some(since_ms)) => format!("no record since {}", moment(since_ms)),
            (None, None) => "unknown".to_owned(),
        },
        terms(key),
        limit,
    ]
}

async fn delete(args: &KeyArgs) -> Result<(), Failure> {
    let id = args.access_key.clone();
    let deleted = args.admin.call(DeleteKey { id }).await?;
    args.admin.print(&deleted, |deleted| {
        outln!("deleted {}", deleted.deleted);
    })
}

async fn set_active(args: &KeyArgs, is_active: bool) -> Result<(), Failure> {
    let status = KeyStatus { is_active };
    let id = args.access_key.clone();
    let status = args.admin.call(PutKeyStatus { id, body: status }).await?;
    args.admin.print(&status, |_| {
        let word = if is_active { "enabled" } else { "disabled" };
        outln!("{word} {}", printable(&args.access_key));
    })
}

/// What limits a key beside its role and its buckets.
fn terms(key: &KeyInfo) -> String {
    let off = key.is_inactive.then(|| "disabled".to_owned());
    let off = off.or(key.is_user_disabled.then(|| "user disabled".to_owned()));
    let until = key
        .expires_ms
        .map(|until| format!("expires {}", moment(until)));
    let policy = key
        .policy
        .as_ref()
        .map(|_| "limited by a policy".to_owned());
    let all: Vec<String> = off.into_iter().chain(until).chain(policy).collect();
    all.join(", ")
}

fn buckets_of(key: &KeyInfo) -> String {
    match key.role {
        KeyRole::ByPolicy => "by its user's policies".to_owned(),
        _ => buckets(key.buckets.as_deref()),
    }
}

fn buckets(buckets: Option<&[String]>) -> String {
    match buckets {
        None => "all buckets of its account".to_owned(),
        Some(buckets) => buckets.join(", "),
    }
}
