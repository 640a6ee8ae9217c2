//! `ringfort takeover`: a server's process that serves nothing, and ends when it has dealt with MinIO's volume.

use crate::failure::Failure;
use ringfort_server::server::{self, ServerArgs, Task};
use std::process::ExitCode;

#[derive(clap::Subcommand)]
pub(crate) enum TakeoverCommand {
    /// Take over the volume of a stopped MinIO, and exit. Give the server's arguments and variables
    Run {
        /// Only check the room, and report what cannot be taken over
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Verify the stopped server's store, and delete MinIO's copies of what it has. This ends the way back to MinIO
    CleanUp(ServerArgs),
}

pub(crate) async fn run(command: TakeoverCommand) -> Result<ExitCode, Failure> {
    let (task, mut args) = match command {
        TakeoverCommand::Run { dry_run, server } if dry_run => (Task::DryRun, server),
        TakeoverCommand::Run { server, .. } => (Task::TakeOver, server),
        TakeoverCommand::CleanUp(server) => (Task::CleanUp, server),
    };
    args.task = task;
    server::run(args).await
}
