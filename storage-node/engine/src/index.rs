//! The index file, behind a trait. It maps keys to their records in the log, as of the last checkpoint. [`table`] holds later
//! changes in memory.
//!
//! The segments are the source of truth, not the index. Anything that looks wrong is a [`Doubt`](IndexError::Doubt), which leads
//! to a rebuild of the index from the segments alone.

mod aligned;
pub(crate) mod chunks;
pub(crate) mod digest;
pub(crate) mod facts;
pub(crate) mod links;
pub(crate) mod lists;
mod open_tables;
pub(crate) mod place;
pub(crate) mod prefetch;
mod redb_file;
mod redb_handle;
pub(crate) mod redb_index;
mod redb_snapshot;
mod renewal;
pub(crate) mod rows;
pub(crate) mod sums;
pub(crate) mod table;
mod tables;

#[cfg(test)]
mod model;

use super::segment::record_format::{FactKey, get_location, put_location};
use crate::disk::Disk;
use chunks::ChunkEntry;
use digest::Digest;
use facts::{CheckpointFacts, FactEntry, SegmentEntry};
use links::LinkKey;
use lists::{Leaf, LeafEntry};
use place::IndexPlace;
use prefetch::WantedEntry;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::ChunkId;
use rows::{RowEntry, RowTable};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;
use sums::StoredSums;

/// Why the index cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IndexError {
    /// The index may be wrong, and must be rebuilt.
    Doubt(String),
    /// There is no space for the write. The last checkpoint is intact.
    Full,
    /// A sync of the index failed.
    Sync(String),
    /// A disk call failed, or the snapshot became invalid because the file was reopened. The index is fine: take a new snapshot
    /// after [`Index::reopen_if_failed`].
    Transient(String),
}

/// How many attempts are made when errors are transient.
pub(crate) const TRIES: u32 = 8;
/// How many bytes of entries one step copies when the index is copied to a new file.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

/// How many entries one step adds or removes when the [lists] are rebuilt.
pub(crate) const LISTED_AT_ONCE: usize = 20_000;

/// A range of rows in key order.
pub(crate) type RowRange<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The secondary [lists] that each duplicate a subset of the object rows, so that those rows can be found without a full scan.
#[derive(Clone, Copy, Debug)]
pub enum RowList {
    /// Rows that [may hold garbage](lists::may_hold_garbage).
    Bare,
    /// Rows that [mention uploads](ringfort_wire::glance::mentions_uploads).
    Uploads,
    /// Rows that [hold events](ringfort_wire::glance::has_outbox). Unlike the other lists, this list is always complete.
    Outboxes,
}

/// A snapshot of the index.
pub trait Snapshot: Send {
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
    /// Returns up to `limit` [links] (chunks that share another chunk's bytes) after `after`, ordered by the position of the
    /// shared bytes.
    fn links(&self, after: LinkKey, limit: usize) -> Result<Vec<LinkKey>, IndexError>;
    /// Whether the index's secondary [lists] are fully built and up to date.
    fn has_lists(&self) -> Result<bool, IndexError>;
    /// Returns the keys and ballots that one leaf (hash bucket) lists, in key order.
    fn leaf(
        &self,
        leaf: Leaf,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Ballot)>, IndexError>;
    /// Returns the object rows within `range` that are on the given secondary list.
    fn listed_rows(
        &self,
        list: RowList,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, IndexError>;
    /// Returns up to `limit` entries after `after` from the table `leaves`, which lists all rows and chunks by hash bucket.
    fn listed(&self, after: Option<&LeafEntry>, limit: usize)
    -> Result<Vec<LeafEntry>, IndexError>;
    fn facts(&self) -> Result<Vec<(FactKey, FactEntry)>, IndexError>;
    fn segments(&self) -> Result<BTreeMap<u64, SegmentEntry>, IndexError>;
    fn digests(&self) -> Result<Vec<(PartitionId, Digest)>, IndexError>;
    /// Returns the stored usage totals, and whether they are up to date. They are up to date if the last checkpoint wrote them.
    fn sums(&self) -> Result<(StoredSums, bool), IndexError>;
    /// Returns the last checkpoint, or `None` if none was ever written.
    fn checkpoint(&self) -> Result<Option<CheckpointFacts>, IndexError>;
    /// Whether the index file has been reopened since this snapshot was taken. Its pages may then have been overwritten.
    fn is_over(&self) -> bool;
}

/// Everything that one checkpoint writes.
#[derive(Debug)]
pub struct IndexBatch<'a> {
    pub(crate) table: &'a table::Memtable,
    pub facts: Vec<(FactKey, FactEntry)>,
    /// The new checksums of each partition whose rows or chunks have changed since the last checkpoint.
    pub digests: Vec<(PartitionId, Digest)>,
    /// The segments that have changed since the last checkpoint, by number. `None` removes a segment from the index.
    pub segments: Vec<(u64, Option<SegmentEntry>)>,
    /// The usage totals that have changed. If this is `None`, the checkpoint writes no totals, and those already in the index
    /// count as stale.
    pub(crate) sums: Option<StoredSums>,
    pub checkpoint: CheckpointFacts,
    /// Whether this checkpoint also updates the secondary [lists], if they exist. If `false`, the lists are stale until they are
    /// rebuilt.
    pub(crate) with_lists: bool,
}

/// A durable index.
pub trait Index: Send + Sync + Debug {
    /// Takes a snapshot for reading. Never waits for a writer.
    fn snapshot(&self) -> Result<Box<dyn Snapshot>, IndexError>;
    /// Returns a row, as of the last finished checkpoint or a later one. Never waits for a writer.
    fn row(&self, table: RowTable, key: &[u8]) -> Result<Option<RowEntry>, IndexError>;
    /// Like [`Self::row`], for a chunk.
    fn chunk(&self, id: ChunkId) -> Result<Option<ChunkEntry>, IndexError>;
    /// Reopens the file after a [transient](IndexError::Transient) error, if necessary.
    fn reopen_if_failed(&self) -> Result<(), IndexError>;
    /// Takes a snapshot that reads from the file rather than from the index's cache, so that damage in the file is noticed.
    fn reread(&self) -> Result<Box<dyn Snapshot>, IndexError>;
    /// Writes atomically and durably. Blocks; for the checkpoint thread only.
    fn write(&self, changes: &IndexBatch<'_>) -> Result<(), IndexError>;
    /// Runs one step of rebuilding the stale secondary lists, and returns whether more steps are needed.
    ///
    /// A step removes or adds about `entries` list entries. Entries are added only if `has_room` is set.
    ///
    /// The call blocks, and checkpoints wait for it.
    fn list_on(&self, entries: usize, has_room: bool) -> Result<bool, IndexError>;
    /// Runs one step of copying the index to a new file, and returns whether there is more to do. The last step replaces the old
    /// file with the new one. Checkpoints continue between steps, and are written to both files. Blocks.
    fn renew_on(&self) -> Result<bool, IndexError>;
    /// Sets the folder and format of the new file into which [`Self::renew_on`] copies the index. Any copy in progress is
    /// abandoned.
    fn renew_into(&self, place: IndexPlace);
    /// Durably gives a rebuilt index its final name, which replaces the old index.
    fn install(&self) -> Result<(), IndexError>;
    fn place(&self) -> IndexPlace;
    /// Returns whether every block in one piece of the index file matches its checksum. Unused blocks are checked too.
    ///
    /// Pieces have a fixed size, and `piece` is the number of the one to check. Returns `None` if that piece lies past the end of
    /// the file. Returns `Some(false)` also if the piece cannot be read, or if the file has the older, unaligned format.
    fn is_piece_whole(&self, piece: usize) -> Option<bool>;
    /// Tries an empty commit whose writes stay in memory. That reads redb's own tables, which no snapshot shows. Blocks.
    fn try_commit(&self) -> Result<(), IndexError>;
    /// The length of the file, and whether it is [aligned].
    fn file_facts(&self) -> Result<(u64, bool), IndexError>;
    /// [Prefetches](prefetch) the given entries, which must be sorted. With `None`, reads the whole file if it is small. Blocks.
    fn prefetch(&self, entries: Option<&[WantedEntry<'_>]>) -> Result<(), IndexError>;
    /// Stops copying the index to a new file, and discards the partly written file.
    fn stop_renewal(&self);
}

/// Opens a snapshot of the index of a disk that no engine has open. Writes nothing.
pub(crate) fn inspect(disk: &dyn Disk) -> Result<Box<dyn Snapshot>, IndexError> {
    const CACHE_BYTES: usize = 4 << 20;
    let file = disk
        .open(redb_index::INDEX_NAME)
        .map_err(|error| doubt(&error.to_string()))?;
    let handle = Arc::new(redb_handle::DatabaseHandle::open_in_overlay(
        &file,
        CACHE_BYTES,
    )?);
    Ok(Box::new(handle.snapshot()))
}

const LOCATION_LEN: usize = 24;

/// Appends a checksum over key and value, because redb does not verify the values that it reads.
fn add_checksum(key: &[u8], mut value: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), &value);
    value.extend_from_slice(&crc.to_le_bytes());
    value
}

/// Verifies and strips a stored value's checksum.
fn strip_checksum<'a>(key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], IndexError> {
    stored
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

#[cfg(test)]
mod tests {
    mod pins;

    mod hang;
}
