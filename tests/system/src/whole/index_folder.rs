//! A machine's `--index-dir`, and indexes that are lost, stale or another disk's.
//!
//! The folder's files lie on their disk's platter, under a prefix. So they share its faults, and its images have them.

use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::disk::{Disk, DiskFile};
use std::io::{self, IoSlice};
use std::sync::Arc;

const PREFIX: &str = "index-dir.";
/// On the disk, and in the folder.
pub(super) const INDEXES: [&str; 2] = ["index.redb", "index-dir.index.redb"];

#[derive(Debug)]
pub(super) struct IndexFolder(pub(super) Arc<dyn Disk>);

fn prefixed(name: &str) -> String {
    format!("{PREFIX}{name}")
}

impl Disk for IndexFolder {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.0.create(&prefixed(name), len_bytes)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(&prefixed(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.0.list()?;
        let own = names.iter().filter_map(|it| it.strip_prefix(PREFIX));
        Ok(own.map(str::to_owned).collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(&prefixed(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(&prefixed(from), &prefixed(to))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.0.sync_directory()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }
}

/// The bytes of an index, or none.
#[derive(Clone, Default)]
pub(super) struct IndexCopy(Option<Vec<u8>>);

impl std::fmt::Debug for IndexCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "IndexCopy({:?})", self.0.as_ref().map(Vec::len))
    }
}

impl IndexCopy {
    pub(super) fn of(platter: &SimulatedDisk) -> Self {
        let synced = platter.copy_of_synced();
        Self(INDEXES.iter().find_map(|name| synced.bytes(name)))
    }

    /// Replaces the index of a dead node. Only a disk with an inventory promises to recognise a stale one.
    pub(super) fn put_on(&self, platter: &SimulatedDisk) -> io::Result<()> {
        let Some(name) = INDEXES.iter().find(|it| platter.open(it).is_ok()) else {
            return Ok(());
        };
        platter.remove(name)?;
        platter.sync_directory()?;
        let has_inventory = platter.open("inventory.copy").is_ok();
        if let Some(bytes) = self.0.as_ref().filter(|_| has_inventory) {
            let file = platter.create(name, 0)?;
            file.write_all_at(0, &[IoSlice::new(bytes)])?;
            file.sync()?;
        }
        platter.sync_directory()
    }
}
