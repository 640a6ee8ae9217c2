//! Small files that a process cannot do without: who it is, its keys, its layout. All of `control` and the command
//! line write through here, and through nothing else.
//!
//! After any crash a write is complete or absent: new file, fsync, rename, fsync of the folder. A *checksummed* file carries a
//! checksum to detect corruption; [`checksummed`](crate::checksummed) keeps two copies of each. Left out: large files and logs, which
//! belong to the engine.
//!
//! ```text
//! checksummed file:  magic "RFCF" (4) | kind (1) | format version (1) | body length, u32 BE (4) | crc32c of body, u32 BE (4) | body
//! ```

#![allow(
    clippy::disallowed_methods,
    reason = "the one file of control that touches the file system"
)]

pub use ringfort_os::lock::FolderLock;

use ringfort_os::{owner, reserve};
use ringfort_wire::disk_waits::note_wait;
use serde::de::DeserializeOwned;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const MAGIC: [u8; 4] = *b"RFCF";
const KIND_AT: usize = MAGIC.len();
const VERSION_AT: usize = KIND_AT + 1;
const LENGTH_AT: usize = VERSION_AT + 1;
const CRC_AT: usize = LENGTH_AT + 4;
const BODY_AT: usize = CRC_AT + 4;

/// More than any file of this kind needs: a layout of 65,536 partitions takes about 2 MiB.
const MAX_BYTES: u64 = 64 << 20;

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrecy {
    /// Its owner only (0600).
    Secret,
    /// Anyone that the umask allows (0644).
    Plain,
}

/// What a checksummed file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// A layout.
    Layout = 1,
    /// The authority's state.
    Authority = 2,
    /// What a node has promised and accepted as a member of the control set.
    Control = 3,
    /// The starts of a disk.
    Boot = 4,
    /// How far disks were seen to have promised.
    Horizons = 5,
    /// Recoveries that a node has taken or heard of.
    Recovery = 6,
    /// Which start of a server wrote a copy of its layout.
    Term = 7,
    /// The built-in encryption keys.
    Keyring = 9,
    /// The mark of a restored disk.
    Restored = 12,
}

/// A file could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// What was tried.
        what: &'static str,
        /// Where.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// The content is not what was written.
    #[error("{} is damaged ({why}): restore a copy of it", path.display())]
    Damaged {
        /// Where.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
}

impl FileError {
    /// Whether the file system, or the user's quota on it, is full.
    pub fn lacks_space(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }
}

fn io_error<'a>(what: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> FileError + 'a {
    move |source| FileError::Io {
        what,
        path: path.to_owned(),
        source,
    }
}

/// Writes a file atomically; when it returns, the content survives a power cut.
///
/// # Errors
/// I/O errors. The old content, if any, is then still there.
pub fn write_durably(path: &Path, bytes: &[u8], secrecy: Secrecy) -> Result<(), FileError> {
    let fresh = beside(path, "new");
    write_fresh(&fresh, bytes, secrecy)?;
    rename(&fresh, path)?;
    sync_folder(parent(path))
}

/// Writes the same content to two files of one folder. At any moment each of them has its old content or the new one, whole;
/// when it returns, both have the new one, and a power cut does not change that.
///
/// # Errors
/// I/O errors. Each file may then have either content.
pub(crate) fn write_twice(
    paths: [&Path; 2],
    bytes: &[u8],
    secrecy: Secrecy,
) -> Result<(), FileError> {
    let fresh = paths.map(|path| beside(path, "next"));
    for fresh in &fresh {
        write_fresh(fresh, bytes, secrecy)?;
    }
    for (fresh, path) in fresh.iter().zip(paths) {
        rename(fresh, path)?;
    }
    sync_folder(parent(paths[0]))
}

/// The same path with a suffix appended.
pub fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    name.into()
}

/// Creates a fresh file. Its content is durable; its name is not yet.
///
/// On a full file system, spends the reserve of a disk there: starts and changes of the layout depend on these files. Horizons are
/// the exception. They are written every few seconds, and would feed the whole reserve to a program that takes each free block.
fn write_fresh(fresh: &Path, bytes: &[u8], secrecy: Secrecy) -> Result<(), FileError> {
    let may_spend =
        |error: &FileError| error.lacks_space() && unframe(Kind::Horizons, bytes).is_err();
    reserve::retry_spending(
        bytes.len() as u64,
        || try_write_fresh(fresh, bytes, secrecy),
        may_spend,
        |wanted| {
            reserve::release_near(parent(fresh), wanted).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot spend a disk's reserve file");
                false
            })
        },
    )
}

fn try_write_fresh(fresh: &Path, bytes: &[u8], secrecy: Secrecy) -> Result<(), FileError> {
    note_wait();
    let mode = match secrecy {
        Secrecy::Secret => 0o600,
        Secrecy::Plain => 0o644,
    };
    // A leftover of a crashed write may have other permissions.
    match fs::remove_file(fresh) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(io_error("remove", fresh)(error));
        }
        _ => {}
    }
    let mut file = owner::create_file(fresh, mode).map_err(io_error("create", fresh))?;
    file.write_all(bytes).map_err(io_error("write", fresh))?;
    file.sync_all().map_err(io_error("sync", fresh))
}

/// Renames a file. A power cut may undo that.
///
/// # Errors
/// I/O errors.
pub fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(io_error("rename", from))
}

/// Reads a file; `None` where there is none.
///
/// # Errors
/// I/O errors, or a file of absurd size.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    note_wait();
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("open", path)(error)),
    };
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(io_error("read", path))?;
    if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > MAX_BYTES {
        return Err(damaged(path, "it is too large"));
    }
    Ok(Some(bytes))
}

/// Durably creates a folder and its parents, closed to other users.
///
/// # Errors
/// I/O errors.
pub fn create_folder(path: &Path) -> Result<(), FileError> {
    note_wait();
    if fs::metadata(path).is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    let above = parent(path);
    if above != path {
        create_folder(above)?;
    }
    match owner::create_folder(path, 0o700) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            return Err(io_error("create folder", path)(error));
        }
        _ => {}
    }
    sync_folder(above)
}

/// The names in a folder; `None` where there is none.
///
/// # Errors
/// I/O errors.
pub fn names_in(folder: &Path) -> Result<Option<Vec<OsString>>, FileError> {
    note_wait();
    let names = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        listed => listed.and_then(|names| names.map(|entry| Ok(entry?.file_name())).collect()),
    };
    names.map(Some).map_err(io_error("list", folder))
}

/// Durably removes a file if it exists. Returns whether it did.
///
/// # Errors
/// I/O errors.
pub fn remove(path: &Path) -> Result<bool, FileError> {
    note_wait();
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        removed => removed.map_err(io_error("remove", path))?,
    }
    sync_folder(parent(path))?;
    Ok(true)
}

/// Whether anyone but the owner may read a file.
///
/// # Errors
/// I/O errors.
pub fn is_readable_by_others(path: &Path) -> Result<bool, FileError> {
    note_wait();
    let found = fs::metadata(path).map_err(io_error("inspect", path))?;
    Ok(found.permissions().mode() & 0o077 != 0)
}

/// Locks a folder for this process.
///
/// # Errors
/// `None` inside: another process has it.
pub fn lock_folder(folder: &Path) -> Result<Option<FolderLock>, FileError> {
    note_wait();
    FolderLock::try_lock(folder).map_err(io_error("lock", folder))
}

/// Frames a body with its kind, version and checksum.
pub fn frame(kind: Kind, format_version: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BODY_AT + body.len());
    bytes.extend_from_slice(&MAGIC);
    bytes.push(kind as u8);
    bytes.push(format_version);
    let length = u32::try_from(body.len()).expect("control files are far below 4 GiB");
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&crc32c::crc32c(body).to_be_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Checks and strips the frame. Returns the format version and the body.
///
/// # Errors
/// What is wrong with the file.
pub fn unframe(kind: Kind, bytes: &[u8]) -> Result<(u8, &[u8]), &'static str> {
    let head = bytes.get(..BODY_AT).ok_or("it is too short")?;
    let body = &bytes[BODY_AT..];
    if head[..KIND_AT] != MAGIC {
        return Err("its magic number is wrong");
    }
    if head[KIND_AT] != kind as u8 {
        return Err("it is the wrong kind of file");
    }
    let word = |at: usize| {
        let mut word = [0; 4];
        word.copy_from_slice(&head[at..at + 4]);
        u32::from_be_bytes(word)
    };
    if usize::try_from(word(LENGTH_AT)) != Ok(body.len()) {
        return Err("its length does not match");
    }
    if word(CRC_AT) != crc32c::crc32c(body) {
        return Err("its checksum does not match");
    }
    Ok((head[VERSION_AT], body))
}

/// Decodes the bytes of the checksummed file at `path`.
///
/// # Errors
/// The file is damaged, or has none of these format versions.
pub fn decode<T: DeserializeOwned>(
    kind: Kind,
    versions: &[u8],
    path: &Path,
    bytes: &[u8],
) -> Result<T, FileError> {
    let (version, body) = unframe(kind, bytes).map_err(|why| damaged(path, why))?;
    if !versions.contains(&version) {
        let why = format!("this release does not support its format version {version}");
        return Err(damaged(path, why));
    }
    postcard::from_bytes(body).map_err(|error| damaged(path, format!("{error:?}")))
}

/// A damaged file.
pub fn damaged(path: &Path, why: impl Into<String>) -> FileError {
    FileError::Damaged {
        path: path.to_owned(),
        why: why.into(),
    }
}

/// Makes the names in a folder durable.
///
/// # Errors
/// I/O errors.
pub fn sync_folder(folder: &Path) -> Result<(), FileError> {
    File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(io_error("sync folder", folder))
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(above) if above.as_os_str().is_empty() => Path::new("."),
        Some(above) => above,
        None => path,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_framed_body_reads_back_and_any_flipped_bit_is_seen() {
        let framed = frame(Kind::Layout, 1, b"who holds what");
        assert_eq!(
            unframe(Kind::Layout, &framed),
            Ok((1, &b"who holds what"[..]))
        );
        assert!(unframe(Kind::Authority, &framed).is_err());
        for bit in 0..framed.len() * 8 {
            // The format version is the reader's to judge.
            if bit / 8 == VERSION_AT {
                continue;
            }
            let mut bent = framed.clone();
            bent[bit / 8] ^= 1 << (bit % 8);
            assert!(unframe(Kind::Layout, &bent).is_err(), "bit {bit}");
        }
        for length in 0..framed.len() {
            assert!(unframe(Kind::Layout, &framed[..length]).is_err());
        }
    }

    #[test]
    fn a_write_replaces_a_leftover_and_keeps_a_secret_to_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        fs::write(folder.path().join("key.new"), b"half").unwrap();
        write_durably(&path, b"one", Secrecy::Secret).unwrap();
        write_durably(&path, b"two", Secrecy::Secret).unwrap();
        assert_eq!(read(&path).unwrap().unwrap(), b"two");
        assert!(!is_readable_by_others(&path).unwrap());
        assert!(!folder.path().join("key.new").exists());
        assert!(read(&folder.path().join("none")).unwrap().is_none());
    }

    #[test]
    fn a_folder_has_one_holder_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = lock_folder(folder.path()).unwrap();
        assert!(first.is_some());
        assert!(lock_folder(folder.path()).unwrap().is_none());
        drop(first);
        assert!(lock_folder(folder.path()).unwrap().is_some());
    }
}
