//! Tracks which open files the engine has removed. Only those may be truncated when they are closed.
//!
//! A link count of 0 does not prove a removal, because some FUSE and NFS servers report it for live files.

#![allow(clippy::disallowed_methods, reason = "a disk on the file system")]

use ringfort_wire::locks::Mutex;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// The removal flags of a folder's open files, by inode number.
#[derive(Debug, Default)]
pub(super) struct RemovalFlags(Mutex<HashMap<u64, Weak<AtomicBool>>>);

impl RemovalFlags {
    /// Returns the flag that all handles of this file share.
    pub(super) fn watch(&self, file: &File) -> io::Result<Arc<AtomicBool>> {
        let inode = file.metadata()?.ino();
        let mut flags = self.0.lock();
        flags.retain(|_, flag| flag.strong_count() > 0);
        let entry = flags.entry(inode).or_default();
        let flag = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&flag);
        Ok(flag)
    }

    /// Calls `unlink`, which removes or replaces `path`. Then sets the file's flag, if `path` was its only name.
    pub(super) fn unlink(
        &self,
        path: &Path,
        unlink: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let found = path.symlink_metadata().ok().filter(|it| it.nlink() == 1);
        let flag = found.and_then(|it| self.0.lock().get(&it.ino())?.upgrade());
        unlink()?;
        if let Some(flag) = flag {
            flag.store(true, Ordering::Release);
        }
        Ok(())
    }
}
