//! Logs go to standard error, one line per event: for people, or as JSON.

use crate::failure::Failure;
use clap::{Args, ValueEnum};
use ringfort_server::output;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// How to log.
#[derive(Args, Clone, Debug)]
pub(crate) struct LogArgs {
    /// The format of log lines
    #[arg(long, global = true, help_heading = "Logging", env = "RINGFORT_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub(crate) log_format: LogFormat,
    /// What to log: error, warn, info, debug, trace, or a filter such as `info,ringfort_wire=debug`.
    #[arg(
        long,
        global = true,
        help_heading = "Logging",
        env = "RINGFORT_LOG",
        default_value = "info"
    )]
    pub(crate) log_level: String,
}

/// The form of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Readable text
    Text,
    /// One JSON object per line
    Json,
}

/// The NATS client logs each retry, and at `trace` its credentials. Its errors reach the target's status anyway. The LDAP client
/// logs whole entries when a search is cancelled.
const QUIET_LIBRARIES: &str = "async_nats=off,ldap3=off";

/// Starts logging; once a process.
pub(crate) fn start(args: &LogArgs) -> Result<(), Failure> {
    let filter =
        EnvFilter::try_new(format!("{QUIET_LIBRARIES},{}", directives(&args.log_level)))
            .map_err(|error| Failure::usage(format!("--log-level {}: {error}", args.log_level)))?;
    let is_json = args.log_format == LogFormat::Json;
    ringfort_log::start(filter, is_json, || Box::new(output::LogWriter))
        .map_err(|error| Failure::failed(format!("cannot start logging: {error}")))
}

/// A filter takes any unknown word for the name of a module, and then logs nothing else.
fn directives(written: &str) -> String {
    let mut directives: Vec<&str> = written.split(',').map(str::trim).collect();
    for directive in &mut directives {
        let names_module = directive.contains(['=', ':', '[']) || directive.starts_with("ringfort");
        if directive.eq_ignore_ascii_case("warning") {
            *directive = "warn";
        } else if !names_module && directive.parse::<LevelFilter>().is_err() {
            output::eprint_line(&format!(
                "warning: `{directive}` in --log-level (RINGFORT_LOG) counts as the name of a module: the levels are error, warn, \
                 info, debug and trace"
            ));
        }
    }
    directives.join(",")
}
