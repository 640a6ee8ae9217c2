//! How many bytes each kind of write must leave free, and the upkeep of the [file](crate::disk::reserve) that holds the last of them.
//!
//! Deletes and compaction have to write before they can free any space. If other writes could use the last free bytes, a full disk
//! would stay full forever. The file's bytes count as free, so these limits also decide who may spend it.

use crate::Engine;
use crate::disk::{is_full, reserve};
use crate::store::Store;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

/// What the file of an empty disk holds: enough for some starts, and for thousands of deletes.
const FILE_BYTES_MIN: u64 = 4 << 20;

/// Whether a disk has the room to record a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteRoom {
    /// It has.
    Enough,
    /// Compaction needs what is left, and will free more.
    AfterCompaction,
    /// Somebody must free space on its file system first.
    Spent,
}

impl Store {
    /// Returns the size of the reserve's last part, which no client's body and no repair may use. With a file, it grows with the
    /// disk's data, as do the segments and the index for whose sake it is kept.
    fn last_part_bytes(&self) -> u64 {
        match self.options.keeps_reserve_file {
            true => self.counters.reserve_file_bytes.load(Relaxed),
            false => self.options.left_by_bodies(),
        }
    }

    /// Returns how many bytes must stay free when a small row, such as a delete, is written.
    ///
    /// `is_reclaiming` says whether compaction has garbage to reclaim. If so, small rows must leave room for compaction, which
    /// copies up to a whole segment before it frees any space.
    ///
    /// If not, only further deletes can create garbage and so free space. Small rows may then use compaction's room.
    pub(crate) fn left_by_small_rows(&self, is_reclaiming: bool) -> u64 {
        match is_reclaiming {
            true => self.last_part_bytes() / 4 * 3,
            false => self.left_by_compaction(),
        }
    }

    /// Returns how many bytes the catalog's records and a backup's pin must leave for deletes. Neither frees space, but revoking a
    /// key and taking a backup cannot wait for it.
    pub(crate) fn left_for_deletes(&self) -> u64 {
        self.last_part_bytes() / 2
    }

    /// Returns how many bytes compaction must leave free. They are needed for the checkpoint that must be written before an
    /// emptied segment can be deleted.
    pub(crate) fn left_by_compaction(&self) -> u64 {
        self.last_part_bytes() / 4
    }

    /// Returns the free bytes at which compaction abandons a segment that no longer fits. The disk needs them to record a new
    /// layout, without which it cannot hand over its partitions and delete them.
    pub(crate) fn left_by_copies(&self) -> u64 {
        self.left_by_compaction() / 2
    }

    /// Returns the bytes in the reserve file. One that cannot be measured cannot be spent either.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        match self.options.keeps_reserve_file {
            true => reserve::held_bytes(&*self.disk).unwrap_or(0),
            false => 0,
        }
    }

    /// Fits the reserve file to the disk's data, takes back what was spent, and measures the free space. Blocks.
    pub(crate) fn refill_reserve(&self) {
        if self.options.keeps_reserve_file && self.gate.why().is_none() {
            let stored = self.state.read().segments.totals().written_bytes;
            let wanted = (FILE_BYTES_MIN + stored / 4).min(self.options.left_by_bodies());
            self.counters.reserve_file_bytes.store(wanted, Relaxed);
            if let Err(error) = reserve::fill(&*self.disk, wanted)
                && !is_full(&error)
                && error.kind() != io::ErrorKind::Unsupported
            {
                // This recurs every few seconds on a failing disk, whose status says more.
                tracing::debug!(%error, disk = %self.disk_id, "cannot fill a disk's reserve file");
            }
        }
        if self.ask_free_bytes() >= self.last_part_bytes().saturating_add(FILE_BYTES_MIN) {
            self.counters.is_out_of_space.store(false, Relaxed);
        }
    }
}

impl Engine {
    /// Whether the disk would record a delete now.
    pub fn delete_room(&self) -> DeleteRoom {
        let store = &self.inner.store;
        let free = store.counters.free_bytes.load(Relaxed);
        // Spending the file frees nothing if a snapshot shares its blocks, or another program takes them at once.
        if free < store.left_by_small_rows(false) || store.counters.is_out_of_space.load(Relaxed) {
            DeleteRoom::Spent
        } else if free < store.left_by_small_rows(store.counters.is_reclaiming.load(Relaxed)) {
            DeleteRoom::AfterCompaction
        } else {
            DeleteRoom::Enough
        }
    }
}
