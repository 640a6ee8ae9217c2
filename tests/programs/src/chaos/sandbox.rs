//! The namespaces that a run lives in: mounts, a network and processes of its own.
//!
//! What a run makes there (file systems, bridges, rules, processes) is the kernel's to take away when its first process
//! ends, also after SIGKILL; two runs at once know nothing of each other. Needs root.

use super::tool;
use std::fs::create_dir_all;
use std::process::{Command, ExitCode};

/// Says to the program that it has been started anew inside.
const INSIDE: &str = "RINGFORT_CHAOS_INSIDE";

/// The folder of everything that a run makes, in memory.
pub const ROOT: &str = "/run/chaos";

/// Whether this process is inside.
#[must_use]
pub fn is_entered() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this program again, inside, with the same arguments; its exit code.
///
/// # Errors
/// Namespaces cannot be made here.
pub fn enter() -> Result<ExitCode, String> {
    let itself = std::env::current_exe().map_err(|error| error.to_string())?;
    // If this process ends first, however it does, the kernel ends the others.
    let status = Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "unshare", "--mount", "--net"])
        .args(["--pid", "--fork", "--kill-child", "--mount-proc"])
        .arg(itself)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "1")
        // Each run has new disks at the same paths, which the records of an earlier run would refuse.
        .env("XDG_STATE_HOME", "/run/state")
        .env("RINGFORT_CHECK_INVARIANTS", "1")
        .status()
        .map_err(|error| format!("setpriv (util-linux): {error}"))?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Makes the inside fit to live in.
///
/// # Errors
/// The system refuses.
pub fn furnish() -> Result<(), String> {
    // Of this namespace alone: names of networks, notes of mounts and our own files go away with it.
    tool::run("mount -t tmpfs -o size=75%,mode=0755 chaos /run")?;
    for folder in ["/run/netns", ROOT, &format!("{ROOT}/logs")] {
        create_dir_all(folder).map_err(|error| format!("{folder}: {error}"))?;
    }
    tool::run("ip link set lo up").map(drop)
}
