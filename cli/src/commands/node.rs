//! `ringfort node`: runs a storage node, or works on its folder while it is stopped.

use crate::commands::rebuild;
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_server::node::{self, NodeArgs};
use std::process::ExitCode;

/// A storage node, or something done to its folder while it does not run.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct NodeCommand {
    #[command(subcommand)]
    offline: Option<OfflineCommand>,
    #[command(flatten)]
    args: NodeArgs,
}

impl NodeCommand {
    pub(super) fn is_serving(&self) -> bool {
        self.offline.is_none()
    }
}

/// What is done to the folder of a node that does not run.
#[derive(Subcommand)]
enum OfflineCommand {
    /// Rebuild the index of every disk from the stored data, while the node is stopped
    RebuildIndex(rebuild::RebuildArgs),
}

/// Runs the command.
pub(crate) async fn run(command: NodeCommand) -> Result<ExitCode, Failure> {
    match command.offline {
        None => node::run(command.args).await,
        Some(OfflineCommand::RebuildIndex(args)) => rebuild::run(args).await,
    }
}
