//! `ringfort config check`: whether a server, node or gateway would accept these settings, without starting it.

use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_server::gateway::{self, GatewayArgs};
use ringfort_server::node::{self, NodeArgs};
use ringfort_server::server::{self, ServerArgs};
use std::process::ExitCode;

/// Commands for settings.
#[derive(Subcommand)]
pub(crate) enum ConfigCommand {
    /// Check the settings of a server, node or gateway without starting it
    Check(CheckArgs),
}

/// Whose settings.
#[derive(Args)]
pub(crate) struct CheckArgs {
    #[command(subcommand)]
    of: ProcessArgs,
}

#[derive(Subcommand)]
enum ProcessArgs {
    /// Check the settings of `ringfort server`
    Server(Box<ServerArgs>),
    /// Check the settings of `ringfort node`
    Node(Box<NodeArgs>),
    /// Check the settings of `ringfort gateway`
    Gateway(Box<GatewayArgs>),
}

/// Runs the command.
pub(crate) async fn run(ConfigCommand::Check(args): ConfigCommand) -> Result<ExitCode, Failure> {
    match args.of {
        ProcessArgs::Server(mut args) => {
            args.check = true;
            server::run(*args).await
        }
        ProcessArgs::Node(mut args) => {
            args.check = true;
            node::run(*args).await
        }
        ProcessArgs::Gateway(mut args) => {
            args.check = true;
            gateway::run(*args).await
        }
    }
}
