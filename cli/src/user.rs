//! Which user a command runs as, in the container image. `server` and `takeover` decide that once they know their folders.

use crate::failure::Failure;
use crate::settings::whole_folders;
use clap::ArgMatches;
use ringfort_server::{run_as, server};
use std::path::PathBuf;

/// Returns only if the command goes on as the same user.
pub(crate) fn settle(mut matches: &ArgMatches) -> Result<(), Failure> {
    let mut command = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        command.push(name);
        matches = inner;
    }
    if !run_as::is_pending() || matches!(command[..], ["server" | "takeover", ..]) {
        return Ok(());
    }
    let folders = |id: &str| {
        // Not every command has these flags.
        let written = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
        whole_folders(&written.map(PathBuf::from).collect::<Vec<_>>())
    };
    let is_check = matches!(matches.try_get_one::<bool>("check"), Ok(Some(true)));
    match command[..] {
        ["node" | "gateway"] | ["cluster", "init" | "restore"] if !is_check => run_as::start_in(
            &[server::store_folders(&folders("data")), folders("disk")].concat(),
            &[],
            &[],
            &[],
        ),
        _ => server::folder_for_commands(&folders("data")).map_or(Ok(()), |it| run_as::act_in(&it)),
    }
}
