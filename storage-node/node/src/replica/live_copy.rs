//! Detects a disk whose files were copied while it was running, which otherwise looks like a disk after a crash
//! (docs/internals/design/restores.md).
//!
//! While a disk runs, one file (the note) contains the creation time of another (the witness). Copying gives the witness a new
//! creation time, so the two no longer match. All functions block.

use ringfort_control::file::{self, Secrecy};
use std::path::Path;
use std::time::UNIX_EPOCH;

const NOTE: &str = "member/running";
/// An empty file whose creation time reveals whether the folder was copied. Each start and stop creates it anew, so that a
/// backup that is copied over the original folder is detected too.
const WITNESS: &str = "member/witness";

/// Returns a file's creation time as text, if the file system records it. A file system snapshot preserves that time, but copying
/// the file does not.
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

/// Records in the file `NOTE` whether the disk is running. When the disk stops, the file is emptied instead of deleted, because a
/// backup tool that never deletes files would keep the outdated one.
pub(super) fn note_running(disk: &Path, is_running: bool) {
    let write =
        |name: &str, bytes: &[u8]| file::write_durably(&disk.join(name), bytes, Secrecy::Plain);
    let has_birth_times = birth_time(&disk.join("anchor")).is_some();
    // `NOTE` holds the creation time of `WITNESS`, so empty it before recreating `WITNESS`. Otherwise a crash could leave the two
    // mismatched, as if the folder had been copied.
    let mut written = write(NOTE, &[]);
    if has_birth_times {
        written = written.and_then(|()| write(WITNESS, &[]));
    }
    if let Some(time) = birth_time(&disk.join(WITNESS)).filter(|_| is_running) {
        written = written.and_then(|()| write(NOTE, &time));
    }
    // Only log a failure, because a disk that is too full for these files must still be able to start and stop.
    if let Err(error) = written {
        tracing::warn!(%error, "cannot note on a disk whether it runs");
    }
}
