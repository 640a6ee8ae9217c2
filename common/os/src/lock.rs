//! Keeps a second process out of a folder.
//!
//! The lock is an `flock` on the folder itself, so deleting a file cannot break it. The file `lock` is locked too, because releases
//! up to 0.5.0 know only that file, and because some network file systems cannot lock a folder.

#![allow(clippy::disallowed_methods, reason = "calls to the file system")]

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

pub use crate::owner::LOCK_FILE;

/// Exclusive use of a folder by this process, until it is dropped.
#[derive(Debug)]
pub struct FolderLock {
    file: File,
    _folder: File,
}

impl FolderLock {
    /// Locks a folder. Returns `None` if it is in use.
    ///
    /// # Errors
    /// The folder or its lock file cannot be opened, or the file system has no locks.
    pub fn try_lock(path: &Path) -> io::Result<Option<Self>> {
        let exclusive = FlockOperation::NonBlockingLockExclusive;
        let folder = File::open(path)?;
        if flock(&folder, exclusive) == Err(Errno::WOULDBLOCK) {
            return Ok(None);
        }

        let path = path.join(LOCK_FILE);
        let file = match OpenOptions::new().write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                crate::owner::create_file(&path, 0o600)?
            }
            opened => opened?,
        };
        match flock(&file, exclusive) {
            Ok(()) => Ok(Some(Self {
                file,
                _folder: folder,
            })),
            Err(Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Leaves a note in the lock file for its next holder. A power cut may lose it.
    ///
    /// # Errors
    /// I/O errors.
    pub fn set_note(&self, note: &str) -> io::Result<()> {
        self.file.write_all_at(note.as_bytes(), 0)?;
        self.file.set_len(note.len() as u64)
    }
}

/// A reader's lock on a folder. It admits other readers, but no [`FolderLock`].
#[derive(Debug)]
pub struct SharedFolderLock {
    _handles: Vec<File>,
}

impl SharedFolderLock {
    /// Locks a folder without creating anything in it. Returns `None` if a [`FolderLock`] holds it.
    ///
    /// # Errors
    /// The folder or its lock file exists, but cannot be opened.
    pub fn try_lock(path: &Path) -> io::Result<Option<Self>> {
        let mut handles = Vec::new();
        for path in [path, &path.join(LOCK_FILE)] {
            let handle = match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?,
            };
            // Other errors may mean that the file system has no locks, as with a mounted backup. No node can run there.
            if flock(&handle, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK) {
                return Ok(None);
            }
            handles.push(handle);
        }
        Ok(Some(Self { _handles: handles }))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stays_locked_without_its_lock_file() {
        let folder = tempfile::tempdir().unwrap();
        let write = || FolderLock::try_lock(folder.path()).unwrap();
        let read = || SharedFolderLock::try_lock(folder.path()).unwrap();

        let writer = write().unwrap();
        std::fs::remove_file(folder.path().join(LOCK_FILE)).unwrap();
        assert!(write().is_none() && read().is_none());
        drop(writer);

        let reader = read().unwrap();
        assert!(write().is_none() && read().is_some());
        drop(reader);
        assert!(write().is_some());
    }

    #[test]
    fn an_older_release_and_this_one_exclude_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let ours = FolderLock::try_lock(folder.path()).unwrap();
        let theirs = File::open(folder.path().join("lock")).unwrap();
        flock(&theirs, FlockOperation::NonBlockingLockExclusive).unwrap_err();
        drop(ours);

        flock(&theirs, FlockOperation::NonBlockingLockExclusive).unwrap();
        assert!(FolderLock::try_lock(folder.path()).unwrap().is_none());
        assert!(SharedFolderLock::try_lock(folder.path()).unwrap().is_none());
    }
}
