//! The inventory is a small file that lists the segments that a disk needs, and identifies the disk's index. It provides this
//! information even if the index is lost. A disk has an inventory once its index is upgraded.
//!
//! ```text
//! inventory := "RFINVEN1", oldest stamp 24, run 16, moved 1, count 4, segment 8 each, crc32c 4 ‖ notes ‖ zeros to a whole page
//! notes     := length 4, postcard of `Notes`, crc32c 4 of all bytes before
//! ```
//!
//! The inventory is written at each start and clean stop, and before a segment is deleted. It has two copies, which are overwritten in place,
//! one after the other. An update therefore needs no free space. A stop cuts off the last zero, so that rsync sees each start and stop.
//!
//! A crash between the two writes leaves one copy old and one new. A reader may use either, because the engine acts on an update,
//! for example by deleting a segment, only after both copies are written.

use crate::Engine;
use crate::disk::sectors::read_unless_damaged;
use crate::disk::{Disk, PAGE_BYTES, is_full, open_if_there, open_or_create};
use crate::index::facts::{CheckpointFacts, Stamp};
use crate::recovery::io_failure;
use crate::segment::record_format::FieldReader;
use crate::store::Store;
use crate::types::EngineError;
use ringfort_ring::id::DiskId;
use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{self, IoSlice};

pub(crate) const INVENTORY_NAMES: [&str; 2] = ["inventory", "inventory.copy"];
const MAGIC: [u8; 8] = *b"RFINVEN1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inventory {
    /// The oldest checkpoint that the index may have. An index with an earlier checkpoint may point into segments that have been
    /// deleted since.
    pub(crate) oldest: Stamp,
    /// The random id that was chosen when the disk was last opened.
    ///
    /// A checkpoint newer than `oldest` is trusted only if it carries this id. A checkpoint with another id may have been written
    /// by a clone of the disk.
    pub(crate) run: [u8; 16],
    /// Whether the index has been moved from the data disk to a separate folder. If the data disk has an index file anyway, that
    /// file is used.
    pub(crate) is_index_moved: bool,
    /// The segments that the disk needed when the inventory was written: those with live records, the newest one, and missing
    /// ones whose removals have not been written again. Segments created since then are needed too, although they are not listed.
    ///
    /// A restore from a backup empties the list if it drops the index. The next start fills the list again.
    pub(crate) segments: Vec<u64>,
    /// `None` if release 0.6.0 or an earlier one wrote the inventory. Those ignore the notes, and erase them at their start.
    pub(crate) notes: Option<Notes>,
}

/// What the inventory tells a reader of a copy of the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notes {
    /// The segment and the offset up to which the log was synced. The list of segments holds only for a log that gets this far.
    /// Zeros if that is unknown.
    pub(crate) synced: (u64, u64),
    /// Whether the disk has stopped cleanly, and has not started since.
    pub(crate) is_stopped: bool,
    /// The segments that are part of the log, but are not needed. So is a missing one, while the disk waits for its return.
    pub(crate) idle: Vec<u64>,
    pub(crate) start: Option<RecordedStart>,
}

#[cfg(test)]
ringfort_pins::pin!("file-inventory-notes", types: [Notes]);

/// The disk's last start, or the first of several starts with the same backup pin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedStart {
    /// All that was written since is in this segment or a later one.
    pub(crate) segment: u64,
    /// The time of the pin that the disk had then.
    pub(crate) pin_at_ms: Option<u64>,
}

/// Returns the reason why an index must not be used, or `None` if the index is usable. A usable index belongs to `disk` and is
/// recent enough. `checkpoint` is the index's last checkpoint.
pub(crate) fn mismatch(
    checkpoint: &CheckpointFacts,
    disk: DiskId,
    inventory: Option<&Inventory>,
) -> Option<&'static str> {
    if checkpoint.disk_id != disk {
        return Some("the index belongs to another disk");
    }
    let stamp = checkpoint.stamp;
    let inventory = inventory?;
    let is_later = stamp.run == inventory.run && stamp.number > inventory.oldest.number;
    (stamp != inventory.oldest && !is_later)
        .then_some("the index is outdated, or belongs to a copy of this disk")
}

/// Reads a small file. Returns `None` if it is missing or has a bad sector.
pub(crate) fn read_file(disk: &dyn Disk, name: &str) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = open_if_there(disk, name)? else {
        return Ok(None);
    };
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    Ok(read_unless_damaged(disk, &*file, 0, &mut bytes)?.then_some(bytes))
}

impl Inventory {
    /// Reads the inventory from either of its two identical files. Returns `None` if both are missing or damaged.
    pub(crate) fn read(disk: &dyn Disk) -> Result<Option<Self>, EngineError> {
        match INVENTORY_NAMES.map(|name| Self::read_copy(disk, name)) {
            [Ok(Some(first)), Ok(Some(it))] if first.notes.is_none() && it.notes.is_some() => {
                Ok(Some(it))
            }
            [Ok(Some(it)), _] | [_, Ok(Some(it))] => Ok(Some(it)),
            [first, second] => first.and(second).map_err(io_failure("read the inventory")),
        }
    }

    fn read_copy(disk: &dyn Disk, name: &str) -> io::Result<Option<Self>> {
        Ok(read_file(disk, name)?.and_then(|bytes| Self::decode(&bytes)))
    }

    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), EngineError> {
        let mut names = INVENTORY_NAMES;
        let mut bytes = self.encode();
        bytes.resize((bytes.len() + 1).next_multiple_of(PAGE_BYTES), 0);
        let is_stopped = self.notes.as_ref().is_some_and(|it| it.is_stopped);
        // If only one copy is intact, overwrite it last, so that a crash cannot destroy both.
        names.sort_by_key(|name| Some(Self::read_copy(disk, name).ok()??.notes.is_some()));
        let write_copy = |name| {
            let file = open_or_create(disk, name)?;
            file.write_all_at(0, &[IoSlice::new(&bytes)])?;
            let len = file.len()?;
            if is_stopped || len % PAGE_BYTES as u64 > 0 {
                file.set_len(len.next_multiple_of(PAGE_BYTES as u64) - u64::from(is_stopped))?;
            }
            file.sync()
        };
        match names.into_iter().try_for_each(write_copy) {
            Err(error) if is_full(&error) => Err(EngineError::Full),
            written => written.map_err(io_failure("write the inventory")),
        }
    }

    /// Returns the needed segments that are absent from `there`, the set of existing files.
    pub(crate) fn missing(&self, there: &BTreeSet<u64>) -> Vec<u64> {
        let ends = self.segments.last().zip(there.last());
        let later = ends
            .into_iter()
            .flat_map(|(listed, last)| listed + 1..*last);
        let needed = self.segments.iter().copied().chain(later);
        needed.filter(|it| !there.contains(it)).collect()
    }

    pub(crate) fn start(&self) -> Option<RecordedStart> {
        self.notes.as_ref()?.start
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = [&MAGIC[..], &self.oldest.encode(), &self.run].concat();
        let count = u32::try_from(self.segments.len()).unwrap_or(u32::MAX);
        to.push(u8::from(self.is_index_moved));
        to.extend(count.to_le_bytes());
        to.extend(self.segments.iter().flat_map(|it| it.to_le_bytes()));
        to.extend(crc32c::crc32c(&to).to_le_bytes());
        if let Some(notes) = self.notes.as_ref().map(encode) {
            to.extend(u32::try_from(notes.len()).unwrap_or(u32::MAX).to_le_bytes());
            to.extend(notes);
            to.extend(crc32c::crc32c(&to).to_le_bytes());
        }
        to
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = FieldReader(bytes.strip_prefix(&MAGIC)?);
        let read = Self {
            oldest: Stamp::decode(&mut from)?,
            run: from.array()?,
            is_index_moved: from.array()? != [0],
            segments: (0..from.u32()?)
                .map(|_| from.u64())
                .collect::<Option<_>>()?,
            notes: None,
        };
        let rest = bytes.strip_prefix(&read.encode()[..])?;
        let notes = rest.split_first_chunk().and_then(|(len, rest)| {
            postcard::from_bytes(rest.get(..u32::from_le_bytes(*len) as usize)?).ok()
        });
        let with_notes = Self {
            notes,
            ..read.clone()
        };
        let are_notes_intact = bytes.starts_with(&with_notes.encode());
        Some(if are_notes_intact { with_notes } else { read })
    }
}

impl Store {
    /// Rewrites the inventory file, if the disk has one. The file then names the last durable checkpoint, the segments with live
    /// records, and the newest segment.
    ///
    /// A later start uses this to detect an outdated index or a lost segment.
    pub(crate) fn update_inventory(&self) -> Result<(), EngineError> {
        self.update_inventory_without(None)
    }

    /// Does the same, and omits the emptied segment that compaction is about to delete.
    pub(crate) fn update_inventory_without(&self, emptied: Option<u64>) -> Result<(), EngineError> {
        let mut inventory = self.inventory.lock();
        let Some(inventory) = &mut *inventory else {
            return Ok(());
        };
        let mut idle = self.awaited_segments()?;
        let state = self.state.read();
        inventory.oldest = state.stored_stamp;
        inventory.run = state.stamp.run;
        let all = state.segments.iter();
        let newest = state.segments.keys().next_back();
        let needed = all.filter(|(number, it)| it.live_bytes > 0 || Some(*number) == newest);
        let mut numbers = state.lost_removals.clone();
        numbers.extend(needed.map(|(number, _)| *number));
        let notes = inventory.notes.get_or_insert_default();
        let is_idle = |it: &u64| !numbers.contains(it) && Some(*it) != emptied;
        idle.extend(state.segments.keys());
        notes.idle = idle.into_iter().filter(is_idle).collect();
        inventory.segments = Vec::from_iter(numbers);
        let applied = state.applied;
        drop(state);
        let synced = applied.max(*self.synced.lock());
        notes.synced = (synced.segment, synced.offset);
        inventory.write(&*self.disk)
    }
}

impl Engine {
    /// Records that the disk is stopping cleanly, and where its log ends. A restore can then tell that a copy is whole, as it can
    /// with a backup pin.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`, `Io`.
    pub async fn note_stop(&self) -> Result<(), EngineError> {
        self.on_a_thread(|inner| {
            inner.store.gate.check()?;
            if let Some(inventory) = &mut *inner.store.inventory.lock() {
                inventory.notes.get_or_insert_default().is_stopped = true;
            }
            inner.store.update_inventory()
        })
        .await
    }
}
