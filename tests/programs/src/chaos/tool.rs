//! The system's own commands: what they say is the error.

use std::path::Path;
use std::process::{Command, Stdio};

/// Runs a command whose words have no spaces in them, and returns what it prints.
///
/// # Errors
/// It is not there, or did not end with 0: what it said.
pub fn run(line: &str) -> Result<String, String> {
    let mut words = line.split_whitespace();
    let program = words.next().unwrap_or_default();
    let mut command = Command::new(program);
    output(command.args(words)).map_err(|why| format!("`{line}`: {why}"))
}

/// Runs a command to its end, and returns what it prints.
///
/// # Errors
/// As [`run`].
pub fn output(command: &mut Command) -> Result<String, String> {
    let done = command
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())?;
    match done.status.success() {
        true => Ok(String::from_utf8_lossy(&done.stdout).into_owned()),
        false => {
            let said = String::from_utf8_lossy(&done.stderr);
            Err(format!("{}: {}", done.status, said.trim()))
        }
    }
}

/// Whether a program is installed.
#[must_use]
pub fn is_there(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin"].map(Into::into))
        .any(|folder| Path::new(&folder).join(program).is_file())
}
