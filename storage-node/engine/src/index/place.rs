//! Where a disk's index is stored: beside the segments, or in a folder on a faster device.
//!
//! To move the index, the engine copies the file to that folder and then removes the original. If both files exist after a crash,
//! the engine uses the original. So the move takes effect only with the removal.

use super::redb_index::INDEX_NAME;
use crate::disk::Disk;
use crate::inventory::{INVENTORY_NAMES, Inventory, Notes};
use crate::pin::remove_if_there;
use crate::recovery::io_failure;
use crate::store::{DOUBT_NAME, Store};
use crate::{Engine, EngineError, EngineOptions};
use std::io;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct IndexPlace {
    pub(crate) folder: Arc<dyn Disk>,
    /// Whether the index has its own folder, rather than sharing that of the segments.
    pub(crate) is_moved: bool,
    /// Whether new files are [aligned](super::aligned).
    pub(crate) is_aligned: bool,
}

impl IndexPlace {
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        apart: Option<&Arc<dyn Disk>>,
        is_aligned: bool,
    ) -> Self {
        Self {
            folder: Arc::clone(apart.unwrap_or(disk)),
            is_moved: apart.is_some(),
            is_aligned,
        }
    }

    /// Returns the place of a disk's index, and whether an index file exists there. If none does, the index will be rebuilt in
    /// that place. Call this before the disk is opened.
    pub(crate) fn find(
        disk: &Arc<dyn Disk>,
        options: &EngineOptions,
        inventory: Option<&Inventory>,
    ) -> Result<(Self, bool), EngineError> {
        let may_be_apart = inventory.is_some() && !has_index(&**disk)?;
        let apart = options.index_folder.as_ref().filter(|_| may_be_apart);
        let place = Self::new(disk, apart, inventory.is_some());
        has_index(&*place.folder).map(|exists| (place, exists))
    }
}

fn has_index(folder: &dyn Disk) -> Result<bool, EngineError> {
    let names = folder.list().map_err(io_failure("look for the index"))?;
    Ok(names.iter().any(|name| name == INDEX_NAME))
}

/// Makes the next start build an index from whatever segments it finds. The inventory keeps only `notes`.
pub(crate) fn forget_index(disk: &dyn Disk, notes: Option<Notes>) -> io::Result<()> {
    for name in [INDEX_NAME, DOUBT_NAME] {
        remove_if_there(disk, name)?;
    }
    disk.create(DOUBT_NAME, 0)?;
    disk.sync_directory()?;
    if INVENTORY_NAMES.iter().any(|name| disk.open(name).is_ok()) {
        // Empty the inventory instead of deleting it. A disk without that file ignores the separate index folder. The next start
        // would then build the index on the data disk, which may have no room for it.
        let empty = Inventory {
            notes,
            ..Inventory::default()
        };
        empty.write(disk).map_err(io::Error::other)?;
    }
    disk.sync_directory()
}

impl Engine {
    /// Whether the disk's index has moved to a separate folder. Opening the disk then needs [`EngineOptions::index_folder`], or a
    /// rebuild. Blocks.
    ///
    /// # Errors
    /// `Io` if a system call fails.
    pub fn is_index_moved(disk: &dyn Disk) -> Result<bool, EngineError> {
        Ok(Inventory::read(disk)?.is_some_and(|it| it.is_index_moved) && !has_index(disk)?)
    }

    /// Upgrades the disk to the aligned index format, and gives it an inventory. Does nothing if the disk is already upgraded, or lacks the space.
    ///
    /// The upgrade writes the inventory file, which lists the disk's segments, and converts the index to aligned blocks. If
    /// [`EngineOptions::index_folder`] is set, the index also moves to that folder.
    ///
    /// # Errors
    /// As [`Engine::renew_index`].
    pub async fn upgrade_index(&self, bytes_per_s: Option<u64>) -> Result<(), EngineError> {
        if self.on_a_thread(|it| it.store.begin_upgrade()).await? {
            self.renew_index(bytes_per_s).await?;
        }
        Ok(())
    }
}

impl Store {
    /// Writes the inventory (the file that lists the needed segments), and chooses the index's new folder and format. Returns
    /// whether the index must now be copied.
    fn begin_upgrade(&self) -> Result<bool, EngineError> {
        let wanted = IndexPlace::new(&self.disk, self.options.index_folder.as_ref(), true);
        let (len, is_aligned) = self.reading(|| self.index.file_facts())?;
        let is_there = is_aligned && self.index.place().is_moved == wanted.is_moved;
        let needed = match is_there || wanted.is_moved {
            true => self.left_by_compaction(),
            false => self.options.reserve_bytes.saturating_add(len),
        };
        if (is_there && self.inventory.lock().is_some()) || self.ask_free_bytes() < needed {
            return Ok(false);
        }
        self.gate.check()?;
        // Set the in-memory inventory first, because the engine keeps the inventory file up to date only if that is set. The
        // write below may create the file even if it fails, and that file must not go stale.
        self.inventory.lock().get_or_insert_default().is_index_moved = wanted.is_moved;
        self.update_inventory()?;
        let synced = self.disk.sync_directory();
        synced.map_err(io_failure("sync the data folder"))?;
        self.index.renew_into(wanted);
        self.prefetch_all().map(|()| !is_there)
    }

    /// Whether there is room for the index's optional secondary lists. An index on its own device always counts as having room.
    /// On the data disk, `free_min_bytes` must be free, so that the lists do not take the space that compaction needs.
    pub(crate) fn has_room_for_lists(&self, free_min_bytes: u64) -> bool {
        self.ask_free_bytes() >= free_min_bytes || self.index.place().is_moved
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{create, write_rows};

    #[tokio::test]
    async fn a_forgotten_index_is_rebuilt_in_its_folder_if_there_is_one() {
        let (disk, ssd) = (SimulatedDisk::new(1), SimulatedDisk::new(2));
        let engine = create(&disk);
        engine.upgrade_index(None).await.unwrap();
        write_rows(&engine, 0..10);
        engine.checkpoint().await.unwrap();
        let mut options = engine.inner.store.options.clone();
        drop(engine);
        for has_folder in [true, true, false] {
            forget_index(&disk, None).unwrap();
            options.index_folder = has_folder.then(|| Arc::new(ssd.clone()) as Arc<dyn Disk>);
            let (engine, report) = Engine::open(Arc::new(disk.clone()), options.clone()).unwrap();
            assert!(report.index_rebuilt.is_some());
            assert_eq!(engine.stats().rows, 10);
            assert_eq!(Engine::is_index_moved(&disk), Ok(has_folder));
            assert!(!Inventory::read(&disk).unwrap().unwrap().segments.is_empty());
        }
    }
}
