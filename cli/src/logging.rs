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
    let inherited = directives
        .iter()
        .flat_map(|directive| for_moved_code(directive));
    // The operator's directives come last, so they win.
    let all: Vec<String> = inherited
        .chain(directives.iter().map(ToString::to_string))
        .collect();
    all.join(",")
}

/// Log targets of earlier releases, and the crates that now hold their code.
const MOVED_TARGETS: [(&str, &str); 20] = [
    ("ringfort::process", "ringfort_server"),
    (
        "ringfort::process::first_key",
        "ringfort_server::folder::first_key",
    ),
    ("ringfort::process::kms", "ringfort_server::settings::kms"),
    (
        "ringfort::process::recovery",
        "ringfort_server::member::recovery",
    ),
    (
        "ringfort::process::removed",
        "ringfort_server::member::removed",
    ),
    ("ringfort::process::s3", "ringfort_server::listen::s3"),
    ("ringfort::process::tls", "ringfort_server::listen::tls"),
    ("ringfort_gateway::admin", "ringfort_admin_server"),
    ("ringfort_gateway::catalog", "ringfort_catalog"),
    ("ringfort_gateway::iam", "ringfort_access::iam"),
    ("ringfort_gateway::lifecycle", "ringfort_lifecycle"),
    ("ringfort_gateway::oidc", "ringfort_access::oidc"),
    ("ringfort_gateway::ops", "ringfort_objects"),
    ("ringfort_gateway::quota", "ringfort_objects::quota"),
    ("ringfort_gateway::sts", "ringfort_access::sts"),
    ("ringfort_objects::lifecycle", "ringfort_lifecycle"),
    ("ringfort_objects::rewrite", "ringfort_rewrite"),
    ("ringfort_objects::tier", "ringfort_tiers"),
    ("ringfort_storage_node::disk", "ringfort_engine::disk"),
    ("ringfort_storage_node::engine", "ringfort_engine"),
];

/// The same directive for the code that has left its target.
fn for_moved_code(directive: &str) -> impl Iterator<Item = String> {
    let (target, level) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
    MOVED_TARGETS.iter().filter_map(move |(old, new)| {
        let names_crate = old.split("::").next() == Some(target);
        let module = target.strip_prefix(old).or(names_crate.then_some(""))?;
        Some(format!("{new}{module}{level}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_follow_code_into_its_new_crate() {
        for (written, added) in [
            ("info,ringfort_wire=debug", ""),
            ("ringfort::audit=off", ""),
            (
                "ringfort::process::node=warn",
                "ringfort_server::node=warn,",
            ),
            ("ringfort_objects::tier=debug", "ringfort_tiers=debug,"),
            (
                "ringfort_storage_node=warn",
                "ringfort_engine::disk=warn,ringfort_engine=warn,",
            ),
            (
                "ringfort_gateway::catalog::quota",
                "ringfort_catalog::quota,",
            ),
        ] {
            assert_eq!(directives(written), format!("{added}{written}"));
        }
    }
}
