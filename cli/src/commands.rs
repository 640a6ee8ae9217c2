//! The command line, with one module for each command.

mod account;
pub(crate) mod admin_args;
mod admin_token;
mod audit;
mod backup;
mod bucket;
mod bucket_clone;
mod bucket_restore;
mod cluster;
mod cluster_restore;
mod config;
mod damage;
mod definition;
mod doctor;
mod du;
mod extract;
mod feed;
mod find;
mod identity;
mod import;
mod jobs;
mod key;
mod key_usage;
mod kms;
mod layout;
mod lifecycle;
mod node;
mod operator;
mod order;
pub(crate) mod output;
mod policy;
mod preview;
mod profile;
mod quota;
mod rate_limit;
pub(crate) mod ready;
mod rebuild;
mod recover;
mod reference;
mod remote;
mod repair;
mod replication;
mod rewrite;
mod role;
mod scrub;
mod setup;
mod sign_in_test;
mod site;
mod snapshot;
mod status;
mod takeover;
mod target;
mod tier;
mod trace;
mod tree;
mod verify;
mod wait;

use crate::failure::Failure;
use crate::logging;
use clap::{Parser, Subcommand};
use ringfort_server::{gateway, server};
use std::process::ExitCode;
pub(crate) use tree::tree;

/// An S3-compatible, replicated object store.
#[derive(Parser)]
#[command(name = "ringfort", version, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) log: logging::LogArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a storage node and a gateway in one process
    Server(server::ServerArgs),
    /// Run a storage node
    Node(node::NodeCommand),
    /// Run an S3 gateway
    Gateway(gateway::GatewayArgs),
    /// Create a cluster of separate processes; manage join tokens and the admin token
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Check settings without starting anything
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Show whether the cluster is ready and replicated, and its problems
    Status(status::StatusArgs),
    /// Exit with 0 if the process on this machine is ready for requests
    Ready(ready::ReadyArgs),
    /// Show what is wrong with the cluster, and what to do
    Doctor(doctor::DoctorArgs),
    /// Show the background jobs of all processes, with their progress and last errors
    Jobs(jobs::JobsArgs),
    /// Compare all replicas now and repair differences
    Repair(repair::RepairArgs),
    /// Read back everything on the disks and repair damage
    Scrub(scrub::ScrubArgs),
    /// Read back everything on the disks, and check that every object can be read
    Verify(verify::VerifyArgs),
    /// List the versions that cannot be read, check them again, or accept their loss
    #[command(subcommand)]
    Damage(damage::DamageCommand),
    /// Show and change which disks hold which data
    #[command(subcommand)]
    Layout(layout::LayoutCommand),
    /// Continue after a majority is lost for good. Acknowledged writes may be lost
    ///
    /// Set --admin-endpoint to the admin port of a surviving storage node.
    UnsafeRecover(recover::RecoverArgs),
    /// Read objects from disks into plain files, without a cluster
    ///
    /// It never writes to the disks. It saves what it can, and exits with 1 if anything is missing or damaged.
    Extract(extract::ExtractArgs),
    /// Create and update buckets, users, keys and more from a file
    Apply(setup::ApplyArgs),
    /// Write the buckets, users, keys and more as a file for `ringfort apply`
    Export(setup::ExportArgs),
    /// Back up and restore the metadata, or pin the disks for a backup as files
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Move in from MinIO or another S3 store, with versions, locks and users
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Take over MinIO's volume ahead of the first start; free its files afterwards
    #[command(subcommand)]
    Takeover(takeover::TakeoverCommand),
    /// Define the other S3 stores to which buckets can be replicated
    #[command(subcommand)]
    Remote(remote::RemoteCommand),
    /// Keep copies of buckets in another Ringfort or another S3 store
    #[command(subcommand)]
    Replication(replication::ReplicationCommand),
    /// Let a whole site follow another: buckets, settings, users and keys
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Keep storage classes in other S3 stores
    #[command(subcommand)]
    Tier(tier::TierCommand),
    /// Encrypt existing objects, or rewrap their keys after a rotation
    #[command(subcommand)]
    Rewrite(rewrite::RewriteCommand),
    /// Create, list, limit, disable and delete access keys
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Create, list, rotate, export and import encryption keys
    #[command(subcommand)]
    Kms(kms::KmsCommand),
    /// Create, list and delete roles, which give temporary credentials
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Create, show, restore and delete buckets; set quotas and rate limits; watch changes
    #[command(subcommand)]
    Bucket(bucket::BucketCommand),
    /// Freeze a bucket in one consistent state, now or on a schedule; compare and delete snapshots
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Find a bucket's objects by name, tag, size and date
    Find(find::FindArgs),
    /// Show who uses the most space, or what takes a bucket's: current versions, old versions and open uploads, by prefix
    Du(du::DuArgs),
    /// Define the webhooks and brokers that buckets may send events to
    #[command(subcommand)]
    Target(target::TargetCommand),
    /// Create accounts for tenants; show their usage and set their quotas
    #[command(subcommand)]
    Account(account::AccountCommand),
    /// Grant and revoke rights to run the cluster
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Create, list, disable and delete users
    #[command(subcommand)]
    User(identity::UserCommand),
    /// Create, list and delete groups, and add or remove their users
    #[command(subcommand)]
    Group(identity::GroupCommand),
    /// Manage the policies of users and groups; explain why a request is allowed or denied
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Show who has changed what
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Show the live requests of all gateways, and where their time goes
    ///
    /// Time goes to the client, a rate_limit, the key_store (Vault), other writes to the same_key, a tier, a queue for memory or
    /// bandwidth, the pause before a retry, storage (disks and links), or the gateway itself. A line also names the node and disk of
    /// its slowest call. `ringfort doctor` tells a slow disk from a slow link.
    Trace(trace::TraceArgs),
    /// Save a store's admin endpoint and token under a name, for --profile
    #[command(subcommand)]
    Profile(profile::ProfileCommand),
    /// Print the release
    Version,
    /// Write the reference of settings, commands and metrics as Markdown
    #[command(hide = true)]
    Reference {
        /// The folder for the pages
        folder: std::path::PathBuf,
    },
    /// Print a completion script for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

impl Command {
    /// Whether it starts a long-lived process.
    pub(crate) fn is_serving(&self) -> bool {
        match self {
            Self::Node(command) => command.is_serving(),
            other => matches!(other, Self::Server(_) | Self::Gateway(_)),
        }
    }
}

/// Runs a command to its end.
pub(crate) async fn run(command: Command) -> Result<ExitCode, Failure> {
    match command {
        Command::Server(args) => return server::run(args).await,
        Command::Node(command) => return node::run(command).await,
        Command::Gateway(args) => return gateway::run(args).await,
        Command::Cluster(command) => return cluster::run(command).await,
        Command::Config(command) => return config::run(command).await,
        Command::Status(args) => return status::run(args).await,
        Command::Ready(args) => return ready::run(args).await,
        Command::Doctor(args) => return doctor::run(args).await,
        Command::Jobs(args) => jobs::run(args).await?,
        Command::Repair(args) => return repair::run(args).await,
        Command::Scrub(args) => return scrub::run(&args, true).await,
        Command::Verify(args) => return verify::run(args).await,
        Command::Damage(command) => return damage::run(command).await,
        Command::Layout(command) => layout::run(command).await?,
        Command::UnsafeRecover(args) => recover::run(args).await?,
        Command::Extract(args) => return extract::run(args).await,
        Command::Apply(args) => setup::apply(args).await?,
        Command::Export(args) => setup::export(args).await?,
        Command::Backup(command) => return backup::run(command).await,
        Command::Import(command) => return import::run(command).await,
        Command::Takeover(command) => return takeover::run(command).await,
        Command::Remote(command) => remote::run(command).await?,
        Command::Site(command) => return site::run(command).await,
        Command::Tier(command) => Box::pin(tier::run(command)).await?,
        Command::Replication(command) => return Box::pin(replication::run(command)).await,
        Command::Rewrite(command) => return rewrite::run(command).await,
        Command::Key(command) => key::run(command).await?,
        Command::Kms(command) => kms::run(command).await?,
        Command::Role(command) => role::run(command).await?,
        Command::Snapshot(command) => snapshot::run(command).await?,
        Command::Bucket(command) => bucket::run(command).await?,
        Command::Find(args) => find::run(args).await?,
        Command::Du(args) => du::run(args).await?,
        Command::Target(command) => target::run(command).await?,
        Command::Account(command) => account::run(command).await?,
        Command::Operator(command) => operator::run(command).await?,
        Command::User(command) => return identity::run_user(command).await,
        Command::Group(command) => identity::run_group(command).await?,
        Command::Policy(command) => policy::run(command).await?,
        Command::Trace(args) => trace::run(args).await?,
        Command::Audit(command) => audit::run(command).await?,
        Command::Profile(command) => return profile::run(command).await,
        Command::Version => anstream::print!("{}", tree().render_version()),
        Command::Reference { folder } => reference::run(&tree(), &folder)?,
        Command::Completions { shell } => {
            clap_complete::generate(shell, &mut tree(), "ringfort", &mut std::io::stdout());
        }
    }
    Ok(ExitCode::SUCCESS)
}
