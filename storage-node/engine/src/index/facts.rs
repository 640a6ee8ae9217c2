//! How the index encodes its metadata: *facts* (small values that only rise, such as a partition's epoch), the list of segments,
//! and the description of the last checkpoint.
//!
//! ```text
//! facts:    key := kind 1 (as in records) ‖ partition 4 or bucket 16     value := value 24, location 24 ‖ crc32c
//! segments: key := number 8 (big-endian)      value := end 8, live bytes 8, first sequence 8, removals' bytes 8 ‖ crc32c
//! meta:     key := "checkpoint"               value := version 4, disk id 16, position 16, next sequence 8,
//!                                                     rows 8, parts 8, chunks 8, rebuilding 1, stamp 24 ‖ crc32c
//! ```

use super::{IndexError, add_checksum, doubt, get_location, put_location, strip_checksum};
use crate::segment::location::{Location, Position};
use crate::segment::record_format::{FactKey, FieldReader};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::BucketId;

const VERSION: u32 = 1;

/// The index entry of a *fact*: a small value that only rises, such as a partition's epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FactEntry {
    pub value: Ballot,
    pub(crate) location: Location,
}

/// A segment as the index holds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SegmentEntry {
    pub end: u64,
    pub live_bytes: u64,
    pub(crate) first_sequence: u64,
    /// The part of `live_bytes` taken by log records that remove a row or chunk.
    pub(crate) removal_bytes: u64,
}

/// The number of entries in each table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TableCounts {
    pub objects: u64,
    pub parts: u64,
    pub chunks: u64,
}

/// Describes a checkpoint: which disk the index belongs to, and how much of that disk's log it reflects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckpointFacts {
    pub disk_id: DiskId,
    /// The log position up to which all records are synced and in the index.
    pub position: Position,
    pub(crate) next_sequence: u64,
    pub counts: TableCounts,
    /// Whether this checkpoint was written in the middle of a rebuild of the index.
    pub(crate) is_rebuilding: bool,
    /// Identifies this checkpoint. A checkpoint that was stored without this field reads as zero.
    pub(crate) stamp: Stamp,
}

/// Identifies a checkpoint uniquely, even among clones of one disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stamp {
    /// An id that changes each time the disk is opened. It is derived from a random value, so clones get different ids.
    pub(crate) run: [u8; 16],
    /// Rises with each checkpoint of an index.
    pub(crate) number: u64,
}

impl Stamp {
    pub(crate) fn encode(self) -> Vec<u8> {
        [&self.run[..], &self.number.to_le_bytes()].concat()
    }

    pub(crate) fn decode(from: &mut FieldReader<'_>) -> Option<Self> {
        let run = from.array()?;
        let number = from.u64()?;
        Some(Self { run, number })
    }
}

pub(super) fn encode_fact_key(key: FactKey) -> Vec<u8> {
    let mut to = Vec::with_capacity(17);
    let (kind, partition) = match key {
        FactKey::Floor(partition) => (5, partition),
        FactKey::Bound(partition) => (6, partition),
        FactKey::Epoch(partition) => (7, partition),
        FactKey::Joined(partition) => (9, partition),
        FactKey::Lost(partition) => (10, partition),
        FactKey::Synced(partition) => (13, partition),
        FactKey::Generation(bucket) => {
            to.push(8);
            to.extend_from_slice(&bucket.0);
            return to;
        }
    };
    to.push(kind);
    to.extend_from_slice(&partition.0.to_le_bytes());
    to
}

pub(super) fn decode_fact_key(bytes: &[u8]) -> Result<FactKey, IndexError> {
    let mut from = FieldReader(bytes);
    let mut read = || {
        let [kind] = from.array()?;
        if kind == 8 {
            return Some(FactKey::Generation(BucketId(from.array()?)));
        }
        let partition = PartitionId(from.u32()?);
        Some(match kind {
            5 => FactKey::Floor(partition),
            6 => FactKey::Bound(partition),
            7 => FactKey::Epoch(partition),
            9 => FactKey::Joined(partition),
            10 => FactKey::Lost(partition),
            13 => FactKey::Synced(partition),
            _ => return None,
        })
    };
    read().ok_or_else(|| doubt("a fact's key is not valid"))
}

impl FactEntry {
    pub(super) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut to = self.value.to_bytes().to_vec();
        put_location(&mut to, &self.location);
        add_checksum(key, to)
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let mut from = FieldReader(strip_checksum(key, stored)?);
        let mut read = || {
            Some(Self {
                value: Ballot::from_bytes(from.array()?),
                location: get_location(&mut from)?,
            })
        };
        read().ok_or_else(|| doubt("a fact is too short"))
    }
}

impl SegmentEntry {
    pub(super) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut to = Vec::with_capacity(36);
        to.extend_from_slice(&self.end.to_le_bytes());
        to.extend_from_slice(&self.live_bytes.to_le_bytes());
        to.extend_from_slice(&self.first_sequence.to_le_bytes());
        to.extend_from_slice(&self.removal_bytes.to_le_bytes());
        add_checksum(key, to)
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let mut from = FieldReader(strip_checksum(key, stored)?);
        let mut read = || {
            Some(Self {
                end: from.u64()?,
                live_bytes: from.u64()?,
                first_sequence: from.u64()?,
                // Older indexes lack this field.
                removal_bytes: from.u64().unwrap_or(0),
            })
        };
        read().ok_or_else(|| doubt("a segment is too short"))
    }
}

impl CheckpointFacts {
    pub(super) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut to = VERSION.to_le_bytes().to_vec();
        to.extend_from_slice(&self.disk_id.0);
        for number in [
            self.position.segment,
            self.position.offset,
            self.next_sequence,
            self.counts.objects,
            self.counts.parts,
            self.counts.chunks,
        ] {
            to.extend_from_slice(&number.to_le_bytes());
        }
        to.push(u8::from(self.is_rebuilding));
        to.extend(self.stamp.encode());
        add_checksum(key, to)
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let mut from = FieldReader(strip_checksum(key, stored)?);
        let mut read = || {
            if from.u32()? != VERSION {
                return None;
            }
            Some(Self {
                disk_id: DiskId(from.array()?),
                position: Position {
                    segment: from.u64()?,
                    offset: from.u64()?,
                },
                next_sequence: from.u64()?,
                counts: TableCounts {
                    objects: from.u64()?,
                    parts: from.u64()?,
                    chunks: from.u64()?,
                },
                is_rebuilding: from.array()? != [0],
                stamp: Stamp::decode(&mut from).unwrap_or_default(),
            })
        };
        read().ok_or_else(|| doubt("the checkpoint has an unknown format"))
    }
}
