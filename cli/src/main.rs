//! The one binary, `ringfort`: servers, and the commands that manage them.
//!
//! Exit codes: 0 done; 1 failed; 2 the command line, a setting or a folder is invalid, and nothing was
//! started; 3 stopped without waiting for every request.

mod admin_endpoint;
mod admin_token;
mod backup;
mod backup_file;
mod bucket;
mod cluster;
mod config;
mod doctor;
mod drain;
#[cfg(test)]
mod examples;
mod failure;
mod first_key;
mod folder;
mod gateway;
mod gateway_settings;
mod health_metrics;
mod identity;
mod input;
mod key;
mod layout;
mod layout_control;
mod layout_paper;
mod layout_table;
mod layout_values;
mod layout_wait;
mod lifecycle;
mod listen;
mod logging;
mod member;
mod metrics;
mod node;
mod oidc;
mod order;
mod policy;
mod probe;
mod quota;
mod rate_limit;
mod rebuild;
mod recover;
mod remote;
mod removed;
mod repair;
mod role;
mod scrub;
mod secrets;
mod server;
mod settings;
mod status;
mod storage;
mod tls;
mod verify;
mod websites;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use failure::Failure;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// An S3-compatible, replicated object store.
#[derive(Parser)]
#[command(name = "ringfort", version, propagate_version = true)]
struct Cli {
    #[command(flatten)]
    log: logging::LogArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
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
    /// Show nodes, disks and replication
    Status(status::StatusArgs),
    /// Show what is wrong with the cluster, and what to do
    Doctor(doctor::DoctorArgs),
    /// Compare all replicas now and repair differences
    Repair(repair::RepairArgs),
    /// Read back everything on the disks and repair damage
    Scrub(scrub::ScrubArgs),
    /// Read back everything on the disks, and check that every object can be read
    Verify(verify::VerifyArgs),
    /// Show and change which disks hold which data
    #[command(subcommand)]
    Layout(layout::LayoutCommand),
    /// Continue after a majority is lost for good. Acknowledged writes may be lost
    ///
    /// Set --admin-endpoint to the admin port of a surviving storage node.
    UnsafeRecover(recover::RecoverArgs),
    /// Back up the metadata (not the objects' data), verify a backup, restore buckets and access keys
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Create, list, limit, disable and delete access keys
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Create, list and delete roles, which give temporary credentials
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Show buckets, their usage and lifecycle rules; set quotas and rate limits
    #[command(subcommand)]
    Bucket(bucket::BucketCommand),
    /// Show accounts and their quotas, and set quotas
    #[command(subcommand)]
    Account(quota::AccountCommand),
    /// Create, list and delete users
    #[command(subcommand)]
    User(identity::UserCommand),
    /// Create, list and delete groups, and add or remove their users
    #[command(subcommand)]
    Group(identity::GroupCommand),
    /// Manage the policies of users and groups; explain why a request is allowed or denied
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Print a completion script for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

fn main() -> ExitCode {
    let (words, variables) = (std::env::args_os().collect(), std::env::vars_os().collect());
    let (cli, notes) = input::command_line::parse(&Cli::command(), words, &variables)
        .and_then(|(matches, notes)| Ok((Cli::from_arg_matches(&matches)?, notes)))
        .unwrap_or_else(|error| error.exit());
    let started = logging::start(&cli.log);
    for warning in &notes.warnings {
        tracing::warn!("{warning}");
    }
    ringfort_engine::disk::os::raise_files_max();
    let ended = started.and_then(|()| run(cli.command));
    ended.unwrap_or_else(|failure| {
        let failure = notes.explain(failure);
        anstream::eprintln!("ringfort: {failure}");
        ExitCode::from(failure.code)
    })
}

/// A hung disk holds up to 200 threads, and a hung controller takes all its disks with it. Threads start on demand.
const BLOCKING_THREADS_MAX: usize = 8_192;

fn run(command: Command) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .build()
        .map_err(|error| Failure::failed(format!("the runtime cannot start: {error}")))?;
    runtime.spawn(ringfort_wire::buffers::free_unused());
    let ended = runtime.block_on(async {
        match command {
            Command::Server(args) => Box::pin(server::run(args)).await,
            Command::Node(command) => Box::pin(node::run_command(command)).await,
            Command::Gateway(args) => Box::pin(gateway::run(args)).await,
            Command::Cluster(command) => cluster::run(command).await,
            Command::Config(command) => config::run(command).await,
            Command::Status(args) => status::run(args).await,
            Command::Doctor(args) => doctor::run(args).await,
            Command::Repair(args) => repair::run(args).await,
            Command::Scrub(args) => scrub::run(&args, true).await,
            Command::Verify(args) => verify::run(args).await,
            Command::Layout(command) => layout::run(command).await,
            Command::UnsafeRecover(args) => recover::run(args).await,
            Command::Backup(command) => backup::run(command).await,
            Command::Key(command) => key::run(command).await,
            Command::Role(command) => role::run(command).await,
            Command::Bucket(command) => bucket::run(command).await,
            Command::Account(command) => quota::run(command).await,
            Command::User(command) => identity::run_user(command).await,
            Command::Group(command) => identity::run_group(command).await,
            Command::Policy(command) => policy::run(command).await,
            Command::Completions { shell } => {
                clap_complete::generate(
                    shell,
                    &mut Cli::command(),
                    "ringfort",
                    &mut std::io::stdout(),
                );
                Ok(ExitCode::SUCCESS)
            }
        }
    });
    // What still runs is idle or safe to cut: nothing waits for it.
    runtime.shutdown_background();
    ended
}
