//! The command line of `ringfort`: servers, and the commands that manage them.
//!
//! Exit codes: 0 done; 1 failed; 2 the command line, a setting or a folder is invalid, and nothing was
//! started; 3 stopped without waiting for every request.

mod advice;
#[macro_use]
mod embedded;

mod commands;
mod input;
mod logging;
mod mc;
mod profiles;
mod runtime;
mod user;

pub use embedded::{CommandLine, Host};

use clap::{ArgMatches, FromArgMatches};
use commands::Cli;
use failure::Failure;
use input::command_line::Notes;
use input::stand_in::Translation;
use ringfort_server::{failure, folder, output, secrets, settings};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let words = match input::stand_in::translate(std::env::args_os().collect()) {
        Ok(Translation::Ringfort(words)) => words,
        Ok(Translation::Mc(arguments)) => {
            let Err(failure) = run(Box::pin(mc::run(&arguments))) else {
                return ExitCode::SUCCESS;
            };
            errln!("mc: {}", failure.message);
            return ExitCode::from(failure.code);
        }
        Ok(Translation::Shell(arguments)) => {
            anstream::eprintln!("ringfort: {}", input::stand_in::run_shell(&arguments));
            return ExitCode::from(failure::USAGE);
        }
        Err(why) => {
            output::eprint_line(&format!("ringfort: {why}"));
            return ExitCode::from(failure::USAGE);
        }
    };
    let variables = std::env::vars_os().collect();
    let (cli, matches, notes) = input::command_line::parse(&commands::tree(), words, &variables)
        .and_then(|(matches, notes)| Ok((Cli::from_arg_matches(&matches)?, matches, notes)))
        .unwrap_or_else(|error| error.exit());
    let ended = catch_unwind(AssertUnwindSafe(|| execute(cli, &matches, &notes)));
    match &ended {
        Ok(code) if *code == ExitCode::from(failure::CUT_SHORT) => output::flush_briefly(),
        _ => output::flush(),
    }
    ended.unwrap_or_else(|panic| resume_unwind(panic))
}

fn execute(cli: Cli, matches: &ArgMatches, notes: &Notes) -> ExitCode {
    let detached = match cli.command.is_serving() {
        true => output::detach(),
        false => Ok(()),
    };
    let started = detached.and_then(|()| logging::start(&cli.log));
    for warning in &notes.warnings {
        tracing::warn!("{warning}");
    }
    ringfort_engine::disk::os::raise_files_max();
    let ended = started
        .and_then(|()| user::settle(matches))
        .and_then(|()| run(Box::pin(commands::run(cli.command))));
    ended.unwrap_or_else(|failure| {
        let failure = notes.explain(failure);
        output::eprint_line(&format!("ringfort: {}", advice::explain(&failure)));
        ExitCode::from(failure.code)
    })
}

fn run<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = runtime::build()
        .map_err(|error| Failure::failed(format!("the runtime cannot start: {error}")))?;
    runtime.spawn(ringfort_wire::buffers::free_unused());
    let ended = runtime.block_on(command);
    // What still runs is idle or safe to cut: nothing waits for it.
    runtime.shutdown_background();
    ended
}
