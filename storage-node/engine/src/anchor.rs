//! The anchor is a small file that stores two values for the next start.
//!
//! The *known-synced position* is the point up to which the log is certainly durable.
//!
//! The *promise horizon* is an upper bound on the timestamps of the Paxos ballots that this disk has promised. Promises are kept
//! only in memory, so after a restart the disk refuses every ballot up to the horizon.
//!
//! ```text
//! anchor := slot at 0 ‖ zeros ‖ slot at 4096 ‖ zeros     (8192 bytes)
//! slot   :=  0  8  magic "RFANCHOR"
//!            8  4  version (1)
//!           12  8  counter: the slot with the higher one counts; slots are written in turn
//!           20 16  disk id
//!           36 16  cluster id
//!           52  8  promise horizon
//!           60 16  known-synced position: segment, offset
//!           76  4  crc32c of the bytes before
//! ```
//!
//! Damage to one slot is harmless, because every update goes to both. A new horizon is used or reported only after both slots
//! hold it. A segment is deleted only when neither slot points into it.
//!
//! If both slots are damaged, the disk's promises are unknown. The disk must then not vote as the same replica again.

use super::segment::location::Position;
use super::segment::record_format::FieldReader;
use crate::disk::sectors::{proves_damage, read_unless_damaged};
use crate::disk::{Disk, DiskFile, sync_failed};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::invariant;
use std::io::{self, IoSlice};
use std::sync::Arc;

pub(crate) const ANCHOR_NAME: &str = "anchor";
const MAGIC: [u8; 8] = *b"RFANCHOR";
const VERSION: u32 = 1;
const SLOT_LEN: usize = 80;
const CRC_AT: usize = SLOT_LEN - 4;
const SLOTS_AT: [u64; 2] = [0, 4096];
const FILE_LEN: u64 = 8192;

/// The contents of one of the anchor file's two slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AnchorFacts {
    pub(crate) counter: u64,
    pub disk_id: DiskId,
    pub cluster: ClusterId,
    pub horizon: Timestamp,
    pub synced: Position,
}

/// The open anchor file, and the contents of its newest slot.
#[derive(Debug)]
pub struct Anchor {
    file: Arc<dyn DiskFile>,
    pub facts: AnchorFacts,
    pub(crate) is_slot_bad: bool,
    /// What each slot holds, or `None` if the slot is bad.
    slots: [Option<AnchorFacts>; 2],
}

impl Anchor {
    /// Creates the anchor file, with `facts` in both of its slots. This is the last step in creating a disk.
    pub fn create(disk: &dyn Disk, facts: AnchorFacts) -> io::Result<()> {
        let file = disk.create(ANCHOR_NAME, FILE_LEN)?;
        for (at, counter) in SLOTS_AT.into_iter().zip(1..) {
            let slot = encode(&AnchorFacts { counter, ..facts });
            file.write_all_at(at, &[IoSlice::new(&slot)])?;
        }
        file.sync()?;
        disk.sync_directory()
    }

    /// Reads the file. Returns `None` if both slots are damaged.
    pub fn open(disk: &dyn Disk) -> io::Result<Option<Self>> {
        let file = disk.open(ANCHOR_NAME)?;
        let [first, second] = SLOTS_AT.map(|at| {
            let mut slot = [0; SLOT_LEN];
            let read = read_unless_damaged(disk, &*file, at, &mut slot);
            read.map(|is_read| decode(&slot).filter(|_| is_read))
        });
        let slots = [first?, second?];
        let newest = slots.iter().flatten().max_by_key(|facts| facts.counter);
        Ok(newest.map(|facts| Self {
            facts: *facts,
            is_slot_bad: slots.iter().any(Option::is_none),
            slots,
            file: Arc::clone(&file),
        }))
    }

    /// Whether both slots of the anchor file can be read from the disk, and the newer slot equals `self.facts`.
    pub(crate) fn is_good(&self) -> io::Result<bool> {
        let mut slots = Vec::new();
        for at in SLOTS_AT {
            let mut slot = [0; SLOT_LEN];
            match self.file.read_uncached_at(at, &mut slot) {
                Ok(()) => slots.extend(decode(&slot)),
                Err(error) if proves_damage(&error) => {}
                Err(error) => return Err(error),
            }
        }
        let newest = slots.iter().max_by_key(|facts| facts.counter);
        Ok(slots.len() == SLOTS_AT.len() && newest == Some(&self.facts))
    }

    /// Rewrites both slots from memory, one after the other, so that a crash can tear at most one of them.
    pub(crate) fn write_both(&mut self) -> io::Result<()> {
        for _ in SLOTS_AT {
            self.write(self.facts.horizon, self.facts.synced)?;
        }
        Ok(())
    }

    /// Whether both slots of the anchor file store at least this promise horizon and this synced position. Only then would these
    /// values survive damage to one slot.
    pub(crate) fn holds_twice(&self, horizon: Timestamp, synced: Position) -> bool {
        self.both(|slot| slot.horizon >= horizon && slot.synced >= synced)
    }

    /// Whether both slots of the anchor file say that the log is synced up to a segment later than `segment`.
    pub(crate) fn is_past(&self, segment: u64) -> bool {
        self.both(|slot| slot.synced.segment > segment)
    }

    fn both(&self, holds: impl Fn(AnchorFacts) -> bool) -> bool {
        self.slots.iter().all(|slot| slot.is_some_and(&holds))
    }

    /// Durably writes the promise horizon and the log's synced position to the older of the file's two slots. Neither value ever
    /// decreases. It takes two calls to get a new value into [both slots](Anchor::holds_twice).
    ///
    /// The call may be retried after any error except a failed sync, because the newer slot is untouched.
    pub fn write(&mut self, horizon: Timestamp, synced: Position) -> io::Result<()> {
        let facts = AnchorFacts {
            counter: self.facts.counter + 1,
            horizon: horizon.max(self.facts.horizon),
            synced: synced.max(self.facts.synced),
            ..self.facts
        };
        // Odd counters go in slot 0, even ones in slot 1.
        let slot = usize::from(facts.counter.is_multiple_of(2));
        invariant!(
            self.slots[1 - slot] == Some(self.facts),
            "a torn write to slot {slot} of the anchor would lose the newest horizon"
        );
        invariant!(
            self.slots
                .iter()
                .flatten()
                .all(|old| old.horizon <= facts.horizon && old.synced <= facts.synced),
            "the anchor goes back to {facts:?}"
        );

        self.slots[slot] = None;
        self.file
            .write_all_at(SLOTS_AT[slot], &[IoSlice::new(&encode(&facts))])?;
        self.file.sync().map_err(sync_failed)?;
        self.slots[slot] = Some(facts);
        self.facts = facts;
        Ok(())
    }
}

fn encode(facts: &AnchorFacts) -> Vec<u8> {
    let mut slot = Vec::with_capacity(SLOT_LEN);
    slot.extend_from_slice(&MAGIC);
    slot.extend_from_slice(&VERSION.to_le_bytes());
    slot.extend_from_slice(&facts.counter.to_le_bytes());
    slot.extend_from_slice(&facts.disk_id.0);
    slot.extend_from_slice(&facts.cluster.0);
    slot.extend_from_slice(&facts.horizon.0.to_le_bytes());
    slot.extend_from_slice(&facts.synced.segment.to_le_bytes());
    slot.extend_from_slice(&facts.synced.offset.to_le_bytes());
    slot.extend_from_slice(&crc32c::crc32c(&slot).to_le_bytes());
    slot
}

fn decode(slot: &[u8; SLOT_LEN]) -> Option<AnchorFacts> {
    let (said, crc) = slot.split_at(CRC_AT);
    if crc != crc32c::crc32c(said).to_le_bytes() {
        return None;
    }
    let mut from = FieldReader(said);
    if from.array()? != MAGIC || from.u32()? != VERSION {
        return None;
    }
    Some(AnchorFacts {
        counter: from.u64()?,
        disk_id: DiskId(from.array()?),
        cluster: ClusterId(from.array()?),
        horizon: Timestamp(from.u64()?),
        synced: Position {
            segment: from.u64()?,
            offset: from.u64()?,
        },
    })
}
