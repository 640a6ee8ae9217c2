//! Parses and runs a command inside another program. The simulation follows printed advice this way.

use crate::commands::{self, Cli};
use crate::failure::Failure;
use crate::input::command_line::{self, Variables};
use clap::{ArgMatches, FromArgMatches as _};
use ringfort_admin_api::client::AdminClient;
use std::process::ExitCode;
use std::sync::Arc;

/// Takes the place of a command's terminal, network and clock.
pub trait Host: Send + Sync {
    /// Takes a line of standard output or standard error.
    fn print_line(&self, line: &str);
    /// Answers a prompt.
    fn answer(&self, question: &str) -> String;
    /// The admin API, whichever store the command line names.
    fn client(&self) -> AdminClient;
    /// The time on the operator's machine.
    fn now_ms(&self) -> u64;
}

tokio::task_local! {
    static HOST: Arc<dyn Host>;
    static WORDS: Vec<String>;
}

/// The host of the running command, unless it runs in `ringfort` itself.
pub(crate) fn host() -> Option<Arc<dyn Host>> {
    HOST.try_with(Arc::clone).ok()
}

/// The words of the running command, beginning with the program's name.
pub(crate) fn words() -> Vec<String> {
    let own = || std::env::args_os().map(|it| it.to_string_lossy().into_owned());
    WORDS
        .try_with(Vec::clone)
        .unwrap_or_else(|_| own().collect())
}

/// Prints a line to standard output, or hands it to the host.
macro_rules! outln {
    ($($format:tt)+) => {
        $crate::embedded::write_line(format_args!($($format)+), false)
    };
}

/// The same for standard error.
macro_rules! errln {
    ($($format:tt)+) => {
        $crate::embedded::write_line(format_args!($($format)+), true)
    };
}

pub(crate) fn write_line(line: std::fmt::Arguments<'_>, is_error: bool) {
    match host() {
        Some(host) => host.print_line(&line.to_string()),
        None if is_error => anstream::eprintln!("{line}"),
        None => anstream::println!("{line}"),
    }
}

/// A valid command line.
#[derive(Clone, Debug)]
pub struct CommandLine {
    matches: ArgMatches,
    words: Vec<String>,
}

impl CommandLine {
    /// Parses words that begin with `ringfort`. It ignores the environment.
    pub fn parse(words: &[String]) -> Result<Self, clap::Error> {
        let given = words.iter().map(Into::into).collect();
        let (matches, _) = command_line::parse(&commands::tree(), given, &Variables::new())?;
        let words = words.to_vec();
        Ok(Self { matches, words })
    }

    /// Its subcommands and flags.
    pub fn matches(&self) -> &ArgMatches {
        &self.matches
    }

    /// Runs the command. The host does not replace files or listeners, so this suits only commands that call the admin API.
    pub async fn run(&self, host: Arc<dyn Host>) -> Result<ExitCode, Failure> {
        let cli = Cli::from_arg_matches(&self.matches).map_err(Failure::usage)?;
        let running = HOST.scope(host, Box::pin(commands::run(cli.command)));
        WORDS.scope(self.words.clone(), running).await
    }
}
