//! Tells a file copy of a running disk from a disk that has crashed (docs/internals/design/restores.md). All functions block.

use ringfort_control::file::{self, Secrecy};
use std::path::Path;
use std::time::UNIX_EPOCH;

const NOTE: &str = "member/running";

/// When the anchor's file was created, if the file system knows. A snapshot keeps that time, and a copy does not.
fn birth_time(disk: &Path) -> Option<Vec<u8>> {
    let created = disk.join("anchor").metadata().ok()?.created().ok()?;
    let since_1970 = created.duration_since(UNIX_EPOCH).ok()?;
    Some(since_1970.as_nanos().to_string().into_bytes())
}

pub(super) fn is_live_copy(disk: &Path) -> bool {
    let is_own = |noted: Vec<u8>| noted.is_empty() || Some(noted) == birth_time(disk);
    !file::read(&disk.join(NOTE)).is_ok_and(|noted| noted.is_none_or(is_own))
}

/// A stop leaves an empty file, because a copy that deletes nothing would keep the old one.
pub(super) fn note_running(disk: &Path, is_running: bool) {
    let noted = birth_time(disk).filter(|_| is_running).unwrap_or_default();
    // A full disk must still start and stop.
    if let Err(error) = file::write_durably(&disk.join(NOTE), &noted, Secrecy::Plain) {
        tracing::warn!(%error, "cannot note on a disk whether it runs");
    }
}
