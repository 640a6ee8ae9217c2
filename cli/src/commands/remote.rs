//! `ringfort remote`: the other S3 stores to which buckets can be replicated.

use crate::commands::admin_args::AdminArgs;
use crate::commands::definition::{AccountArgs, account_list, print_removed, print_unreadable};
use crate::commands::output::{bytes, missing, print_record, print_table, printable};
use crate::commands::quota::{self, Limit};
use crate::failure::Failure;
use crate::input::text;
use crate::secrets;
use clap::{Args, Subcommand};
use ringfort_admin_api::replication::{
    AddRemote, DeleteRemote, GetRemotes, PostRemoteTest, PutRemote, RemoteDefinition, RemoteInfo,
};
use std::path::PathBuf;

const HEADER: [&str; 6] = [
    "REMOTE",
    "ENDPOINT",
    "KEY",
    "ACCOUNTS",
    "BANDWIDTH",
    "VERSION DELETES",
];

/// What to do.
#[derive(Subcommand)]
pub(crate) enum RemoteCommand {
    /// Test another S3 store, and offer it to accounts. They can write wherever its key can
    Create(Box<AddArgs>),
    /// List the remotes
    List(AdminArgs),
    /// Show a remote, without its secret
    Show(NameArgs),
    /// Check that a remote answers, and accepts its key
    Test(NameArgs),
    /// Forget a remote to which no bucket is replicated. Its data stays
    Delete(NameArgs),
}

#[derive(Args)]
pub(crate) struct NameArgs {
    /// The remote's name
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// How to reach another store, and who may use it.
#[derive(Args)]
pub(super) struct StoreArgs {
    /// Its S3 endpoint as the gateways reach it, such as https://s3.example:9000
    #[arg(value_parser = text::parse_unquoted)]
    url: String,
    /// Its access key
    #[arg(long, env = "RINGFORT_REMOTE_ACCESS_KEY")]
    remote_access_key: String,
    /// A file with that key's secret [default: RINGFORT_REMOTE_SECRET_KEY]
    #[arg(long)]
    remote_secret_key_file: Option<PathBuf>,
    /// Its region [default: what the remote says]
    #[arg(long)]
    remote_region: Option<String>,
    /// Further certificate authorities to trust for it, in PEM
    #[arg(long)]
    remote_ca_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) accounts: AccountArgs,
}

#[derive(Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    remote: NameArgs,
    #[command(flatten)]
    store: StoreArgs,
    /// The most that each gateway sends to it per second, such as 20MiB [default: none]
    #[arg(long, value_parser = quota::size)]
    bandwidth: Option<Limit>,
    /// Let rules replicate the deletion of versions for good
    #[arg(long)]
    allow_version_deletes: bool,
    /// Replace the whole definition of a remote with this name. Its accounts stay, unless you name others
    #[arg(long)]
    replace: bool,
}

/// Runs the command.
pub(crate) async fn run(command: RemoteCommand) -> Result<(), Failure> {
    match command {
        RemoteCommand::Create(args) => {
            let (NameArgs { name, admin }, body) = (&args.remote, args.request()?);
            let name = name.clone();
            let added = admin.call_strict(PutRemote { name, body }).await?;
            show(admin, &added, "was tested and defined")?;
        }
        RemoteCommand::Test(NameArgs { name, admin }) => {
            let tested = admin.call_strict(PostRemoteTest { name }).await?;
            show(&admin, &tested, "answers, and accepts its key")?;
        }
        RemoteCommand::List(admin) => {
            let list = admin.call_strict(GetRemotes {}).await?;
            admin.print(&list, |list| {
                print_table(&HEADER, list.remotes.iter().cloned().map(row).collect());
                for remote in &list.remotes {
                    print_unreadable(&remote.name, remote.definition_error.as_deref());
                }
            })?;
        }
        RemoteCommand::Show(NameArgs { name, admin }) => {
            let list = admin.call_strict(GetRemotes {}).await?;
            let remote = list.remotes.iter().find(|it| it.name == name);
            let remote = remote.ok_or_else(|| missing("remote", &name))?;
            print_record(admin.json, remote, &HEADER, &row(remote.clone()))?;
            if !admin.json {
                print_unreadable(&remote.name, remote.definition_error.as_deref());
            }
        }
        RemoteCommand::Delete(NameArgs { name, admin }) => {
            let removed = admin
                .call_strict(DeleteRemote { name: name.clone() })
                .await?;
            print_removed(&admin, "remote", &name, &removed)?;
        }
    }
    Ok(())
}

impl StoreArgs {
    pub(super) fn definition(&self) -> Result<RemoteDefinition, Failure> {
        let missing =
            "give the remote's secret key: --remote-secret-key-file, or RINGFORT_REMOTE_SECRET_KEY";
        let secret_key = match &self.remote_secret_key_file {
            Some(path) => secrets::read_secret(path)?,
            None => secrets::variable(&secrets::environment, "RINGFORT_REMOTE_SECRET_KEY")?
                .ok_or_else(|| Failure::usage(missing))?,
        };
        let ca_file = self.remote_ca_file.as_deref();
        let ca_pem = ca_file.map(|path| text::read("certificate", path));
        Ok(RemoteDefinition {
            endpoint: self.url.clone(),
            region: self.remote_region.clone(),
            access_key: self.remote_access_key.clone(),
            secret_key,
            ca_pem: ca_pem.transpose()?,
            ..RemoteDefinition::default()
        })
    }
}

impl AddArgs {
    fn request(&self) -> Result<AddRemote, Failure> {
        Ok(AddRemote {
            definition: RemoteDefinition {
                bandwidth: self.bandwidth.and_then(|it| it.0),
                allows_version_deletes: self.allow_version_deletes,
                ..self.store.definition()?
            },
            accounts: self.store.accounts.for_request(),
            replace: self.replace,
        })
    }
}

fn show(admin: &AdminArgs, remote: &RemoteInfo, outcome: &str) -> Result<(), Failure> {
    admin.print(remote, |remote| {
        let endpoint = printable(&remote.endpoint);
        outln!("the remote {} at {endpoint} {outcome}", remote.name);
    })
}

fn row(remote: RemoteInfo) -> Vec<String> {
    let accounts = account_list(remote.accounts.as_deref());
    if remote.definition_error.is_some() {
        let cells = [remote.name.as_str(), "UNREADABLE", "?", &accounts, "?", "?"];
        return cells.map(str::to_owned).into();
    }
    let deletes = if remote.allows_version_deletes {
        "allowed"
    } else {
        "-"
    };
    vec![
        remote.name,
        remote.endpoint,
        remote.access_key,
        accounts,
        remote
            .bandwidth
            .map_or("-".to_owned(), |it| format!("{}/s", bytes(it))),
        deletes.to_owned(),
    ]
}
