//! Formats the lines of the log. Every request writes one, so this crate compiles for speed, unlike the commands that set it up.

mod text;

use std::error::Error;
use std::io::{IsTerminal as _, Write};
use tracing_subscriber::EnvFilter;

/// Sends this process's events to `writer`, one line in each call.
///
/// # Errors
/// If logging has already started.
pub fn start(
    filter: EnvFilter,
    is_json: bool,
    writer: fn() -> Box<dyn Write>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal());
    match is_json {
        true => lines.json().flatten_event(true).try_init(),
        false => lines
            .with_timer(text::Clock)
            .fmt_fields(text::Fields)
            .try_init(),
    }
}
