//! The index: where everything was at the last checkpoint, behind a trait. [`table`] holds later changes in memory.
//!
//! The segments are the source of truth, not the index. Anything that looks wrong is a [`Doubt`], which leads to a rebuild of the
//! index from the segments alone.

pub(crate) mod chunks;
pub(crate) mod digest;
pub(crate) mod facts;
pub(crate) mod lists;
mod open_tables;
mod redb_file;
mod redb_handle;
pub(crate) mod redb_index;
mod redb_snapshot;
mod renewal;
pub(crate) mod rows;
pub(crate) mod table;
mod tables;

#[cfg(test)]
mod model;

use super::segment::location::{Location, Position};
use super::segment::record_format::{FactKey, Fields};
use chunks::ChunkEntry;
use digest::Digest;
use facts::{CheckpointFacts, FactEntry, SegmentEntry};
use lists::{Leaf, Listed};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_wire::id::ChunkId;
use rows::{RowEntry, RowTable};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound;

/// Why the index cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum IndexError {
    /// It may be wrong: build it anew.
    Doubt(String),
    /// No room for its next state; the last one is whole.
    Full,
    /// A sync of it failed.
    Sync(String),
    /// The disk did not answer, or the moment that was read is over, for the file was opened anew. Nothing is wrong with the
    /// index: ask a new moment of it ([`Index::revive`]).
    Transient(String),
}

/// How often something that may pass is tried.
pub(crate) const TRIES: u32 = 8;
/// Bytes of entries that are copied in one piece.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

/// Entries that are [listed](lists) in one piece.
pub(crate) const LISTED_AT_ONCE: usize = 20_000;

/// A range of rows in key order.
pub(crate) type RowRange<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A snapshot of the index.
pub(crate) trait Snapshot: Send {
    fn rows(
        &self,
        table: RowTable,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, IndexError>;
    fn chunks(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, ChunkEntry)>, IndexError>;
    /// Whether the [lists] say all that is there.
    fn has_lists(&self) -> Result<bool, IndexError>;
    /// What is listed in a leaf: keys of its table, in order, and ballots.
    fn leaf(
        &self,
        leaf: Leaf,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Ballot)>, IndexError>;
    /// Of the objects' rows those that are listed as [bare](lists::is_bare).
    fn bare_rows(
        &self,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, IndexError>;
    /// What is listed in all leaves, from behind an entry on.
    fn listed(&self, after: Option<&Listed>, limit: usize) -> Result<Vec<Listed>, IndexError>;
    fn facts(&self) -> Result<Vec<(FactKey, FactEntry)>, IndexError>;
    fn segments(&self) -> Result<BTreeMap<u64, SegmentEntry>, IndexError>;
    fn digests(&self) -> Result<Vec<(PartitionId, Digest)>, IndexError>;
    /// `None` in an index that never saw a checkpoint.
    fn checkpoint(&self) -> Result<Option<CheckpointFacts>, IndexError>;
    /// Whether it is over: what is read of it may be another moment's.
    fn is_over(&self) -> bool;
}

/// All that one checkpoint writes.
#[derive(Debug)]
pub(crate) struct Changes<'a> {
    pub(crate) table: &'a table::Table,
    pub(crate) facts: Vec<(FactKey, FactEntry)>,
    /// Of the partitions that the table touches, as they are with it.
    pub(crate) digests: Vec<(PartitionId, Digest)>,
    /// Of the segments that the table touches; `None`: not listed any more.
    pub(crate) segments: Vec<(u64, Option<SegmentEntry>)>,
    pub(crate) checkpoint: CheckpointFacts,
    /// Whether the [lists] are written too, if they are there. Else they are given up, until they are made anew.
    pub(crate) with_lists: bool,
}

/// A durable index.
pub(crate) trait Index: Send + Sync + Debug {
    /// Waits for nobody.
    fn snapshot(&self) -> Result<Box<dyn Snapshot>, IndexError>;
    /// A row, as of the last checkpoint that has ended or a later one. Waits for nobody.
    fn row(&self, table: RowTable, key: &[u8]) -> Result<Option<RowEntry>, IndexError>;
    /// The same of a chunk.
    fn chunk(&self, id: ChunkId) -> Result<Option<ChunkEntry>, IndexError>;
    /// After a [transient](IndexError::Transient) error: opens the file anew, if that is needed.
    fn revive(&self) -> Result<(), IndexError>;
    /// The newest moment as it is on the disk, past everything that is in memory.
    fn reread(&self) -> Result<Box<dyn Snapshot>, IndexError>;
    /// Durable and whole, or not at all. Blocks; for the checkpoint thread only.
    fn write(&self, changes: &Changes<'_>) -> Result<(), IndexError>;
    /// Makes the lists anew where something was written without them, about so many entries of them; where the disk has no
    /// room for that, it only removes the old ones. Whether there is more to do. Blocks, and checkpoints wait for a piece.
    fn list_on(&self, entries: usize, has_room: bool) -> Result<bool, IndexError>;
    /// Copies one more piece of everything to a new file, which takes the place of the old one in the end; whether there is
    /// more to do. Checkpoints go on meanwhile, and are in the copy. Blocks.
    fn renew_on(&self) -> Result<bool, IndexError>;
    /// Gives up a copy that is not whole.
    fn stop_renewal(&self);
}

const LOCATION_LEN: usize = 24;

fn put_location(to: &mut Vec<u8>, location: &Location) {
    to.extend_from_slice(&location.position.segment.to_le_bytes());
    to.extend_from_slice(&location.position.offset.to_le_bytes());
    to.extend_from_slice(&location.meta_len.to_le_bytes());
    to.extend_from_slice(&location.payload_len.to_le_bytes());
}

fn get_location(from: &mut Fields<'_>) -> Option<Location> {
    Some(Location {
        position: Position {
            segment: from.u64()?,
            offset: from.u64()?,
        },
        meta_len: from.u32()?,
        payload_len: from.u32()?,
    })
}

/// Closes a value with the checksum over key and value, which redb does not have.
fn seal_value(key: &[u8], mut value: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), &value);
    value.extend_from_slice(&crc.to_le_bytes());
    value
}

/// Opens a sealed value.
fn open_value<'a>(key: &[u8], sealed: &'a [u8]) -> Result<&'a [u8], IndexError> {
    sealed
        .split_last_chunk::<4>()
        .filter(|(value, crc)| {
            crc32c::crc32c_append(crc32c::crc32c(key), value).to_le_bytes() == **crc
        })
        .map(|(value, _)| value)
        .ok_or_else(|| doubt("a value does not match its checksum"))
}

pub(crate) fn doubt(why: &str) -> IndexError {
    IndexError::Doubt(why.to_owned())
}
