//! Reads the disk's index from redb, the embedded database that stores it. All reads through one `RedbSnapshot` see the index as
//! it was at a single moment.

use super::chunks::ChunkEntry;
use super::digest::Digest;
use super::facts::{CheckpointFacts, FactEntry, SegmentEntry, decode_fact_key};
use super::links::LinkKey;
use super::lists::{self, BuildProgress, Leaf, LeafEntry, PROGRESS};
use super::open_tables::OpenTables;
use super::redb_handle::{DatabaseHandle, failed, fenced};
use super::rows::{RowEntry, RowTable};
use super::sums::{self, StoredSums};
use super::tables::{self, CHECKPOINT, Definition};
use super::{IndexError, RowList, RowRange, doubt, strip_checksum};
use crate::segment::record_format::FactKey;
use crate::store::as_slice;
use redb::ReadableTable as _;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::ChunkId;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// A share in a redb read transaction. It keeps its handle alive, because dropping a database ends all its reads.
pub struct RedbSnapshot {
    tables: Arc<OpenTables>,
    handle: Arc<DatabaseHandle>,
    /// A matching snapshot in the main redb instance, held so that the main instance does not overwrite the pages being read.
    ///
    /// This is set only if `self` reads through a second redb instance, to bypass the cache. The main instance does not know
    /// about such readers.
    held: Option<Box<Self>>,
}

pub(super) type ReadTable = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;
const ALL: RowRange<'static> = (Bound::Unbounded, Bound::Unbounded);

/// Entries of a table as they are stored, in order.
pub(super) struct Page {
    pub(super) entries: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) is_last: bool,
}

/// Looks up a key in a table that may not exist yet. Call this inside [`fenced`], because redb may panic.
pub(super) fn look_up<T>(
    table: Option<&ReadTable>,
    key: &[u8],
    decode: impl Fn(&[u8], &[u8]) -> Result<T, IndexError>,
) -> Result<Option<T>, IndexError> {
    let Some(table) = table else {
        return Ok(None);
    };
    let value = table.get(key).map_err(failed("read"))?;
    value.map(|value| decode(key, value.value())).transpose()
}

impl RedbSnapshot {
    pub(super) fn new(handle: Arc<DatabaseHandle>) -> Self {
        Self {
            tables: handle.open_tables(),
            handle,
            held: None,
        }
    }

    pub(super) fn holding(mut self, held: Self) -> Self {
        self.held = Some(Box::new(held));
        self
    }

    pub(super) fn get<T>(
        &self,
        definition: Definition,
        key: &[u8],
        decode: impl Fn(&[u8], &[u8]) -> Result<T, IndexError>,
    ) -> Result<Option<T>, IndexError> {
        fenced("read", || {
            look_up(self.tables.table(definition)?.as_ref(), key, decode)
        })
    }

    fn range<K, T>(
        &self,
        definition: Definition,
        range: RowRange<'_>,
        limit: usize,
        decode: impl Fn(&[u8], &[u8]) -> Result<(K, T), IndexError>,
    ) -> Result<Vec<(K, T)>, IndexError> {
        fenced("read a range", || {
            let mut found = Vec::new();
            let Some(table) = self.tables.table(definition)? else {
                return Ok(found);
            };
            for item in table
                .range(range)
                .map_err(failed("read a range"))?
                .take(limit)
            {
                let (key, value) = item.map_err(failed("read a range"))?;
                found.push(decode(key.value(), value.value())?);
            }
            Ok(found)
        })
    }

    /// Returns about `bytes_max` bytes of verified entries, starting after `after`.
    pub(super) fn page(
        &self,
        definition: Definition,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<Page, IndexError> {
        fenced("read a page", || {
            let mut entries = Vec::new();
            let mut bytes = 0;
            let Some(table) = self.tables.table(definition)? else {
                return Ok(Page {
                    entries,
                    is_last: true,
                });
            };

            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            let range = table.range((from, Bound::Unbounded));
            for item in range.map_err(failed("read a range"))? {
                let (key, value) = item.map_err(failed("read a range"))?;
                let key = key.value();
                let value = value.value();
                strip_checksum(key, value)?;
                bytes += key.len() + value.len();
                entries.push((key.to_vec(), value.to_vec()));
                if bytes >= bytes_max {
                    return Ok(Page {
                        entries,
                        is_last: false,
                    });
                }
            }

            Ok(Page {
                entries,
                is_last: true,
            })
        })
    }

    pub fn rows(
        &self,
        table: RowTable,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, IndexError> {
        self.range(tables::of_rows(table), range, limit, |key, value| {
            Ok((key.to_vec(), RowEntry::decode(key, value)?))
        })
    }

    pub fn chunks(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, ChunkEntry)>, IndexError> {
        let from = after
            .as_ref()
            .map_or(Bound::Unbounded, |id| Bound::Excluded(&id.0[..]));
        self.range(
            tables::CHUNKS,
            (from, Bound::Unbounded),
            limit,
            |key, value| {
                let id = key
                    .try_into()
                    .map_err(|_| doubt("a chunk's key is not valid"))?;
                Ok((ChunkId(id), ChunkEntry::decode(key, value)?))
            },
        )
    }

    /// Returns up to `limit` links (chunks that share another chunk's bytes) after `after`, ordered by the position of the
    /// shared bytes.
    pub fn links(&self, after: LinkKey, limit: usize) -> Result<Vec<LinkKey>, IndexError> {
        let after = after.encode();
        let behind = (Bound::Excluded(&after[..]), Bound::Unbounded);
        let read = |key: &[u8], value: &[u8]| Ok((LinkKey::decode(key, value)?, ()));
        let links = self.range(tables::LINKS, behind, limit, read)?;
        Ok(links.into_iter().map(|(link, ())| link).collect())
    }

    /// Whether the index's secondary [lists] are fully built and up to date.
    pub fn has_lists(&self) -> Result<bool, IndexError> {
        let raw = |_: &[u8], value: &[u8]| Ok(value.to_vec());
        let checkpoint = self.get(tables::META, CHECKPOINT, raw)?;
        let said = self.get(tables::LEAVES, PROGRESS, raw)?;
        Ok(BuildProgress::is_whole(
            said.as_deref(),
            checkpoint.as_deref(),
        ))
    }

    /// Returns the keys and ballots that one leaf (hash bucket) lists, in key order.
    pub fn leaf(
        &self,
        leaf: Leaf,
        (from, to): RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Ballot)>, IndexError> {
        let from = match from {
            Bound::Unbounded => Bound::Included(leaf.key(&[])),
            bound => bound.map(|key| leaf.key(key)),
        };
        let to = match to {
            Bound::Unbounded => Bound::Excluded(leaf.end()),
            bound => bound.map(|key| leaf.key(key)),
        };
        let range = (as_slice(&from), as_slice(&to));
        self.range(tables::LEAVES, range, limit, lists::decode)
    }

    /// Returns the object rows within `range` that are on the given secondary list.
    pub fn listed_rows(
        &self,
        list: RowList,
        range: RowRange<'_>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, IndexError> {
        let table = match list {
            RowList::Bare => tables::BARE,
            RowList::Uploads => tables::UPLOADS,
            RowList::Outboxes => tables::OUTBOXES,
        };
        self.range(table, range, limit, |key, value| {
            Ok((key.to_vec(), RowEntry::decode(key, value)?))
        })
    }

    /// Returns up to `limit` entries after `after` from the table `leaves`, which lists all rows and chunks by hash bucket.
    pub fn listed(
        &self,
        after: Option<&LeafEntry>,
        limit: usize,
    ) -> Result<Vec<LeafEntry>, IndexError> {
        let after = after.map_or(PROGRESS.to_vec(), |last| last.leaf.key(&last.key));
        let behind = (Bound::Excluded(&after[..]), Bound::Unbounded);
        let read = |key: &[u8], value: &[u8]| Ok((LeafEntry::decode(key, value)?, ()));
        let listed = self.range(tables::LEAVES, behind, limit, read)?;
        Ok(listed.into_iter().map(|(entry, ())| entry).collect())
    }

    pub fn facts(&self) -> Result<Vec<(FactKey, FactEntry)>, IndexError> {
        self.range(tables::FACTS, ALL, usize::MAX, |key, value| {
            Ok((decode_fact_key(key)?, FactEntry::decode(key, value)?))
        })
    }

    pub fn segments(&self) -> Result<BTreeMap<u64, SegmentEntry>, IndexError> {
        let segments = self.range(tables::SEGMENTS, ALL, usize::MAX, |key, value| {
            let number = key
                .try_into()
                .map_err(|_| doubt("a segment's key is not valid"))?;
            Ok((
                u64::from_be_bytes(number),
                SegmentEntry::decode(key, value)?,
            ))
        })?;
        Ok(segments.into_iter().collect())
    }

    pub fn digests(&self) -> Result<Vec<(PartitionId, Digest)>, IndexError> {
        self.range(tables::DIGESTS, ALL, usize::MAX, Digest::decode)
    }

    /// Returns the stored usage totals, and whether they are up to date. They are up to date if the last checkpoint wrote them.
    pub fn sums(&self) -> Result<(StoredSums, bool), IndexError> {
        let raw = |_: &[u8], value: &[u8]| Ok(value.to_vec());
        let checkpoint = self.get(tables::META, CHECKPOINT, raw)?;
        let progress = self.get(tables::SUMS, PROGRESS, raw)?;
        let progress = progress.as_deref().and_then(BuildProgress::decode);
        let are_current = progress.as_ref().map(|it| &it.checkpoint) == checkpoint.as_ref();
        let entries = (Bound::Excluded(PROGRESS), Bound::Unbounded);
        let totals = self.range(tables::SUMS, entries, usize::MAX, sums::decode)?;
        let reached = progress.and_then(|it| it.reached);
        Ok((StoredSums { totals, reached }, are_current))
    }

    /// Returns the last checkpoint, or `None` if none was ever written.
    pub fn checkpoint(&self) -> Result<Option<CheckpointFacts>, IndexError> {
        self.get(tables::META, CHECKPOINT, CheckpointFacts::decode)
    }

    /// Whether the index file has been reopened since this snapshot was taken. Its pages may then have been overwritten.
    pub fn is_over(&self) -> bool {
        let writer = self.held.as_deref().unwrap_or(self);
        writer.handle.is_over()
    }
}
