//! The index file. It maps keys to their records in the log, as of the last checkpoint. [`table`] holds later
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
pub(crate) mod redb_snapshot;
mod renewal;
pub(crate) mod rows;
pub(crate) mod sums;
pub(crate) mod table;
mod tables;

#[cfg(test)]
mod model;

use super::segment::record_format::{FactKey, get_location, put_location};
use crate::disk::Disk;
use digest::Digest;
use facts::{CheckpointFacts, FactEntry, SegmentEntry};
use redb_snapshot::RedbSnapshot;
use ringfort_ring::id::PartitionId;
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
    /// after [`RedbIndex::reopen_if_failed`](redb_index::RedbIndex::reopen_if_failed).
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

/// Opens a snapshot of the index of a disk that no engine has open. Writes nothing.
pub(crate) fn inspect(disk: &dyn Disk) -> Result<RedbSnapshot, IndexError> {
    const CACHE_BYTES: usize = 4 << 20;
    let file = disk
        .open(redb_index::INDEX_NAME)
        .map_err(|error| doubt(&error.to_string()))?;
    let handle = Arc::new(redb_handle::DatabaseHandle::open_in_overlay(
        &file,
        CACHE_BYTES,
    )?);
    Ok(handle.snapshot())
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
