//! Tells a file copy of a running disk from a disk that has crashed (docs/internals/design/restores.md). All functions block.

use ringfort_control::file::{self, Secrecy};
use std::path::Path;
use std::time::UNIX_EPOCH;

const NOTE: &str = "member/running";
/// An empty file that each start and stop creates anew, so that a copy over the old folder shows too.
const WITNESS: &str = "member/witness";

/// When a file was created, if the file system knows. A snapshot keeps that time, and a copy does not.
fn birth_time(file: &Path) -> Option<Vec<u8>> {
    let created = file.metadata().ok()?.created().ok()?;
    let since_1970 = created.duration_since(UNIX_EPOCH).ok()?;
    Some(since_1970.as_nanos().to_string().into_bytes())
}

pub(super) fn is_live_copy(disk: &Path) -> bool {
    let is_own =
        |noted: Vec<u8>| noted.is_empty() || Some(noted) == birth_time(&disk.join(WITNESS));
    !file::read(&disk.join(NOTE)).is_ok_and(|noted| noted.is_none_or(is_own))
}

/// A stop leaves an empty file, because a copy that deletes nothing would keep the old one.
pub(super) fn note_running(disk: &Path, is_running: bool) {
    let write =
        |name: &str, bytes: &[u8]| file::write_durably(&disk.join(name), bytes, Secrecy::Plain);
    let has_birth_times = birth_time(&disk.join("anchor")).is_some();
    // The note is empty while the witness changes, or a crash would look like a copy.
    let mut written = write(NOTE, &[]);
    if has_birth_times {
        written = written.and_then(|()| write(WITNESS, &[]));
    }
    if let Some(time) = birth_time(&disk.join(WITNESS)).filter(|_| is_running) {
        written = written.and_then(|()| write(NOTE, &time));
    }
    // A full disk must still start and stop.
    if let Err(error) = written {
        tracing::warn!(%error, "cannot note on a disk whether it runs");
    }
}
