//! Detects a disk whose files were copied while it was running (docs/internals/design/restores.md). Without this check, such a
//! copy would look like a disk after a crash.
//!
//! While a disk runs, the file `NOTE` contains the creation time of the file `WITNESS`. Copying gives `WITNESS` a new creation
//! time, which no longer matches `NOTE`.
//!
//! All functions here block.

use ringfort_control::file::{self, Secrecy};
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

const NOTE: &str = "member/running";
/// An empty file whose creation time reveals whether the disk's folder was copied.
///
/// The file is recreated at every start and stop. Copying a backup over the original folder may preserve the existing file's
/// creation time. But the file has been recreated since the backup, so that time no longer matches the one in the backup's
/// `NOTE`.
const WITNESS: &str = "member/witness";

/// Returns a file's creation time as text, if the file system records it. A file system snapshot preserves that time, but copying
/// the file does not.
fn birth_time(file: &Path) -> Option<Vec<u8>> {
    let created = file.metadata().ok()?.created().ok()?;
    let since_1970 = created.duration_since(UNIX_EPOCH).ok()?;
    Some(since_1970.as_nanos().to_string().into_bytes())
}

pub(crate) fn is_live_copy(disk: &Path) -> bool {
    let is_own =
        |noted: Vec<u8>| noted.is_empty() || Some(noted) == birth_time(&disk.join(WITNESS));
    !file::read(&disk.join(NOTE)).is_ok_and(|noted| noted.is_none_or(is_own))
}

/// Whether these are the very files that a process ran on until it crashed, or a snapshot of them.
pub(crate) fn is_crashed_original(disk: &Path) -> bool {
    let born = birth_time(&disk.join(WITNESS));
    born.is_some() && file::read(&disk.join(NOTE)).is_ok_and(|noted| noted == born)
}

/// Whether these files say that the disk has stopped cleanly. Earlier releases keep no other record of that.
pub(crate) fn has_stopped(disk: &Path) -> bool {
    // Without birth times, there is no witness, and the note is always empty.
    let is_empty = |name| file::read(&disk.join(name)).is_ok_and(|it| it == Some(Vec::new()));
    is_empty(WITNESS) && is_empty(NOTE)
}

/// Records in the file `NOTE` whether the disk is running.
///
/// When the disk stops, the file is emptied, not deleted. Some tools update a backup without ever deleting files from it. They
/// would keep the old `NOTE`, which says that the disk is running.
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

/// Dates the files that change in place one second later. rsync skips a file whose size and whole second are unchanged, so a pass
/// after the stop would miss writes that followed an earlier pass within its second. Closing a segment changes its size.
#[allow(clippy::disallowed_methods, reason = "no content is read or written")]
pub(crate) fn outdate_copies(disk: &Path) {
    let names = file::names_in(disk).ok().flatten().unwrap_or_default();
    let names = names.iter().filter_map(|it| it.to_str());
    let newest = names.filter(|it| it.starts_with("segment-")).max();
    for name in newest.into_iter().chain(["anchor", "catalog"]) {
        let dated = std::fs::File::open(disk.join(name))
            .and_then(|it| it.set_modified(it.metadata()?.modified()? + Duration::from_secs(1)));
        if let Some(error) = dated.err().filter(|it| it.kind() != ErrorKind::NotFound) {
            tracing::warn!(%error, name, "cannot change a file's time: copy this disk with rsync's --checksum");
        }
    }
}
