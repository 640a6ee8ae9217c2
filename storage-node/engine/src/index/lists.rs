//! The index's secondary lists. They let replica comparison, garbage collection and upload listings avoid a full scan.
//!
//! There are three lists. `leaves` groups each partition's keys by hash. `bare` holds the object rows that may contain garbage.
//! `uploads` holds the rows that mention uploads.
//!
//! The lists are derived from the index's primary tables, and are updated in the same commit.
//!
//! The lists also record which checkpoint last updated them. A checkpoint on a full disk skips the lists, and so does every
//! checkpoint of Ringfort's first release. The lists are then stale, because they name an older checkpoint than the index does.
//! Stale lists are ignored, and are removed and rebuilt in small steps.
//!
//! ```text
//! leaves: key := partition 4 (big-endian), leaf 1, kind 1 (0 object, 1 part, 2 chunk) ‖ key in that table
//!         value := ballot 24, for rows only ‖ crc32c over key and value
//!         the empty key := version 1, reached 1 (kind; 3: all), length 2 ‖ the checkpoint's value ‖ last key ‖ crc32c
//! bare, uploads: as `objects`
//! ```

use super::chunks::ChunkEntry;
use super::digest::leaf;
use super::rows::{RowEntry, RowTable, glance};
use super::tables::{BARE, CHECKPOINT, CHUNKS, LEAVES, META, UPLOADS, of_rows};
use super::{IndexError, add_checksum, doubt, strip_checksum};
use crate::segment::record_format::FieldReader;
use redb::{ReadableTable, ReadableTableMetadata, WriteTransaction};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::chunk_term;
use ringfort_types::id::ChunkId;
use ringfort_types::lost::is_lost;
use ringfort_wire::glance::{mentions_uploads, overrides_rows};
use std::ops::Bound;

/// The version of the rules by which the secondary lists and the usage totals are derived. Increment it when those rules change,
/// so that existing indexes rebuild both.
const VERSION: u8 = 3;
/// The reserved key whose value says how far the secondary lists have been built.
pub(super) const PROGRESS: &[u8] = b"";

type Table<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;

/// The table that an entry comes from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ListKind {
    Object = 0,
    Part = 1,
    Chunk = 2,
}

impl ListKind {
    const ALL: [Self; 3] = [Self::Object, Self::Part, Self::Chunk];
}

impl From<RowTable> for ListKind {
    fn from(table: RowTable) -> Self {
        match table {
            RowTable::Objects => Self::Object,
            RowTable::Parts => Self::Part,
        }
    }
}

/// One of the 32 hash buckets into which a partition's keys are divided for comparing replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leaf {
    pub partition: PartitionId,
    pub leaf: u8,
    pub kind: ListKind,
}

impl Leaf {
    const PREFIX_LEN: usize = 6;

    /// Returns the leaf (one of a partition's 32 hash buckets) that `key` falls into.
    pub fn of(kind: ListKind, key: &[u8], partition: PartitionId) -> Self {
        let leaf = match kind {
            ListKind::Object => leaf(RowTable::Objects, key),
            ListKind::Part => leaf(RowTable::Parts, key),
            ListKind::Chunk => key.try_into().map_or(0, |id| chunk_term(id).leaf),
        };
        Self {
            partition,
            leaf: u8::try_from(leaf).unwrap_or(u8::MAX),
            kind,
        }
    }

    fn of_entry(key: &[u8]) -> Option<Self> {
        let mut from = FieldReader(key);
        let partition = PartitionId(u32::from_be_bytes(from.array()?));
        let [leaf, kind] = from.array()?;
        let kind = *ListKind::ALL.get(usize::from(kind))?;
        Some(Self {
            partition,
            leaf,
            kind,
        })
    }

    /// Returns the key under which this leaf lists a row's or chunk's `key`.
    pub(super) fn key(&self, key: &[u8]) -> Vec<u8> {
        let partition = self.partition.0.to_be_bytes();
        [&partition[..], &[self.leaf, self.kind as u8], key].concat()
    }

    /// The exclusive upper bound of this leaf's keys.
    pub(super) fn end(&self) -> Vec<u8> {
        let partition = self.partition.0.to_be_bytes();
        [&partition[..], &[self.leaf, self.kind as u8 + 1]].concat()
    }
}

/// Decodes an entry of the table `leaves`. Returns the index key of the row or chunk that it lists, and the row's ballot (zero
/// for a chunk).
pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<(Vec<u8>, Ballot), IndexError> {
    let value = strip_checksum(key, stored)?;
    let ballot = match value.is_empty() {
        true => Some(Ballot::ZERO),
        false => FieldReader(value).array().map(Ballot::from_bytes),
    };
    let own = key.get(Leaf::PREFIX_LEN..);
    own.map(<[u8]>::to_vec)
        .zip(ballot)
        .ok_or_else(|| doubt("an entry of a leaf is too short"))
}

/// A row or chunk as the table `leaves` lists it, with the leaf (hash bucket) that its key falls into.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeafEntry {
    pub leaf: Leaf,
    /// The entry's key in the table of objects, parts or chunks.
    pub key: Vec<u8>,
    /// The row's ballot, or zero for a chunk.
    pub ballot: Ballot,
}

impl LeafEntry {
    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let leaf = Leaf::of_entry(key).ok_or_else(|| doubt("an entry belongs to no leaf"))?;
        let (key, ballot) = decode(key, stored)?;
        match Leaf::of(leaf.kind, &key, leaf.partition) == leaf {
            true => Ok(Self { leaf, key, ballot }),
            false => Err(doubt("an entry is in the wrong leaf")),
        }
    }
}

/// Whether garbage collection needs to visit the object row with this `state`. The index keeps such rows in its list `bare`.
///
/// A row qualifies if it has no current object. It also qualifies if it records that an older version of the object was removed
/// or changed. That version has a separate row, which may now be out of date. Lost rows are listed too, so that each pass
/// can try to repair them.
pub(crate) fn may_hold_garbage(state: &[u8]) -> bool {
    is_bare(state) || overrides_rows(state) || is_lost(state)
}

/// Whether a row's encoded `KeyState` holds no current object.
///
/// This needs no decoding. The first byte is the format version, and the second byte is zero if there is no object.
pub fn is_bare(state: &[u8]) -> bool {
    matches!(state, [_, 0, ..])
}

/// How far a scan of the index has come: its current table, and the last key read. Is `None` once the scan has finished.
pub(crate) type ScanPosition = Option<(ListKind, Vec<u8>)>;

/// The progress of a scan that rebuilds derived data: either the index's secondary lists or its usage totals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct BuildProgress {
    /// The checkpoint that last updated the derived data (lists or usage totals), in encoded form. Empty if there is none yet.
    pub(super) checkpoint: Vec<u8>,
    pub(super) reached: ScanPosition,
}

impl BuildProgress {
    fn nothing() -> Self {
        Self {
            checkpoint: Vec::new(),
            reached: Some((ListKind::Object, Vec::new())),
        }
    }

    /// Whether the secondary lists are complete and up to date.
    ///
    /// `stored` is their encoded `BuildProgress`, which names the checkpoint that last updated them. `checkpoint` is the index's
    /// latest checkpoint. The two must match.
    pub(super) fn is_whole(stored: Option<&[u8]>, checkpoint: Option<&[u8]>) -> bool {
        match (stored.and_then(Self::decode), checkpoint) {
            (Some(it), Some(checkpoint)) => it.reached.is_none() && it.checkpoint == checkpoint,
            // An index without a checkpoint is empty, so its lists are complete.
            (_, None) => true,
            (None, Some(_)) => false,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, last) = match &self.reached {
            Some((kind, last)) => (*kind as u8, &last[..]),
            None => (3, &[][..]),
        };
        let len = u16::try_from(self.checkpoint.len()).unwrap_or(u16::MAX);
        let mut to = vec![VERSION, kind];
        to.extend_from_slice(&len.to_le_bytes());
        to.extend_from_slice(&self.checkpoint);
        to.extend_from_slice(last);
        add_checksum(PROGRESS, to)
    }

    /// Decodes the stored progress. Returns `None` if it is damaged or has another version, and the lists are then rebuilt.
    pub(super) fn decode(stored: &[u8]) -> Option<Self> {
        let mut from = FieldReader(strip_checksum(PROGRESS, stored).ok()?);
        let [version, kind] = from.array()?;
        let len = usize::from(u16::from_le_bytes(from.array()?));
        let (checkpoint, last) = from.0.split_at_checked(len)?;
        let reached = match kind {
            3 => None,
            _ => Some((*ListKind::ALL.get(usize::from(kind))?, last.to_vec())),
        };
        (version == VERSION).then(|| Self {
            checkpoint: checkpoint.to_vec(),
            reached,
        })
    }
}

/// Updates the index's secondary lists within one write transaction.
pub(super) struct ListWriter<'t> {
    leaves: Table<'t>,
    /// New entries for the table `leaves`, buffered until `close` sorts and inserts them.
    ///
    /// Rows arrive in key order, but `leaves` is ordered by hash. Inserting in the table's own order reads and writes each page
    /// only once.
    added: Vec<(Vec<u8>, Vec<u8>)>,
    bare: Table<'t>,
    uploads: Table<'t>,
    progress: BuildProgress,
}

impl<'t> ListWriter<'t> {
    /// Opens the lists for updating. Returns `None` if the lists are stale, because a checkpoint was written without them.
    pub(super) fn open(transaction: &'t WriteTransaction) -> Result<Option<Self>, redb::Error> {
        let checkpoint = get(&transaction.open_table(META)?, CHECKPOINT)?;
        let said = get(&transaction.open_table(LEAVES)?, PROGRESS)?;
        let progress = match (&said, &checkpoint) {
            // The index is new.
            (None, None) => Some(BuildProgress {
                checkpoint: Vec::new(),
                reached: None,
            }),
            (Some(said), Some(checkpoint)) => {
                BuildProgress::decode(said).filter(|it| it.checkpoint == *checkpoint)
            }
            _ => None,
        };
        let open = |progress| Self::open_at(transaction, progress);
        progress.map(open).transpose()
    }

    fn open_at(
        transaction: &'t WriteTransaction,
        progress: BuildProgress,
    ) -> Result<Self, redb::Error> {
        Ok(Self {
            leaves: transaction.open_table(LEAVES)?,
            added: Vec::new(),
            bare: transaction.open_table(BARE)?,
            uploads: transaction.open_table(UPLOADS)?,
            progress,
        })
    }

    /// Removes about `entries` entries from the secondary lists, and returns whether more remain. It works in steps because
    /// deleting a whole table would make redb read all of it at once.
    pub(super) fn clear(
        transaction: &WriteTransaction,
        entries: usize,
    ) -> Result<bool, redb::Error> {
        for list in [LEAVES, BARE, UPLOADS] {
            let mut list = transaction.open_table(list)?;
            for _ in 0..entries {
                if list.pop_first()?.is_none() {
                    break;
                }
            }
            if !list.is_empty()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Updates the lists after a row has changed. `old` is its previous encoded value, and `new` is the new row with its
    /// encoding.
    pub(super) fn set_row(
        &mut self,
        table: RowTable,
        key: &[u8],
        old: Option<&[u8]>,
        new: Option<(&RowEntry, &[u8])>,
    ) -> Result<(), redb::Error> {
        let old = old.and_then(glance);
        let is_as_before = |row: &RowEntry| {
            old.is_some_and(|(partition, ballot, _)| {
                (partition, ballot) == (row.partition, row.ballot)
            })
        };

        if let Some((partition, _, state)) = old {
            if new.is_none_or(|(row, _)| row.partition != partition) {
                let entry = Leaf::of(table.into(), key, partition).key(key);
                self.leaves.remove(&entry[..])?;
            }
            let stays_bare = new.is_some_and(|(row, _)| may_hold_garbage(&row.state));
            if table == RowTable::Objects && may_hold_garbage(state) && !stays_bare {
                self.bare.remove(key)?;
            }
            if table == RowTable::Objects
                && mentions_uploads(state)
                && !new.is_some_and(|(row, _)| mentions_uploads(&row.state))
            {
                self.uploads.remove(key)?;
            }
        }

        let Some((row, value)) = new else {
            return Ok(());
        };
        // Skip the update of `leaves` if only the row's position in the log has changed, as in compaction. If `leaves` is being
        // rebuilt and does not list the row yet, the rebuild will add it.
        if !is_as_before(row) {
            self.add_to_leaf(table, key, row);
        }
        self.copy_row(table, key, row, value)
    }

    fn add_to_leaf(&mut self, table: RowTable, key: &[u8], row: &RowEntry) {
        let entry = Leaf::of(table.into(), key, row.partition).key(key);
        let ballot = add_checksum(&entry, row.ballot.to_bytes().to_vec());
        self.added.push((entry, ballot));
    }

    /// Copies a row into the lists `bare` and `uploads`, if it belongs there.
    fn copy_row(
        &mut self,
        table: RowTable,
        key: &[u8],
        row: &RowEntry,
        value: &[u8],
    ) -> Result<(), redb::Error> {
        if table == RowTable::Objects && may_hold_garbage(&row.state) {
            self.bare.insert(key, value)?;
        }
        if table == RowTable::Objects && mentions_uploads(&row.state) {
            self.uploads.insert(key, value)?;
        }
        Ok(())
    }

    /// Updates the lists after a chunk has changed. `old` is its previous encoded entry.
    pub(super) fn set_chunk(
        &mut self,
        id: ChunkId,
        old: Option<&[u8]>,
        new: Option<&ChunkEntry>,
    ) -> Result<(), redb::Error> {
        let old = old.and_then(partition_of);
        let new = new.map(|chunk| chunk.partition);
        if old == new {
            // The chunk's partition is unchanged, so its entry in `leaves` needs no update. If `leaves` is being rebuilt and
            // lacks the entry, the rebuild will add it.
            return Ok(());
        }
        if let Some(partition) = old {
            let entry = Leaf::of(ListKind::Chunk, &id.0, partition).key(&id.0);
            self.leaves.remove(&entry[..])?;
        }
        new.map_or(Ok(()), |partition| self.list_chunk(&id.0, partition))
    }

    fn list_chunk(&mut self, id: &[u8], partition: PartitionId) -> Result<(), redb::Error> {
        let entry = Leaf::of(ListKind::Chunk, id, partition).key(id);
        let value = add_checksum(&entry, Vec::new());
        self.leaves.insert(&entry[..], &value[..])?;
        Ok(())
    }

    /// Finishes the update and records the checkpoint that it belongs to.
    pub(super) fn close(mut self, checkpoint: &[u8]) -> Result<(), redb::Error> {
        self.added.sort_unstable();
        for (entry, value) in &self.added {
            self.leaves.insert(&entry[..], &value[..])?;
        }
        self.progress.checkpoint = checkpoint.to_vec();
        self.leaves.insert(PROGRESS, &self.progress.encode()[..])?;
        Ok(())
    }

    /// Runs one step of rebuilding the stale secondary lists, and returns whether there is more to do. The first steps remove the
    /// old entries. Later steps add the new ones, but only if the disk `has_room`. Each step handles about `entries` entries.
    pub(super) fn go_on(
        transaction: &'t WriteTransaction,
        entries: usize,
        has_room: bool,
    ) -> Result<bool, redb::Error> {
        let Some(checkpoint) = get(&transaction.open_table(META)?, CHECKPOINT)? else {
            return Ok(false);
        };
        let mut lists = match Self::open(transaction)? {
            Some(lists) => lists,
            None if Self::clear(transaction, entries)? => return Ok(true),
            None => Self::open_at(transaction, BuildProgress::nothing())?,
        };
        if !has_room {
            return Ok(false);
        }

        if let Some((kind, after)) = lists.progress.reached.take() {
            let last = match kind {
                ListKind::Object => {
                    lists.add_rows(transaction, RowTable::Objects, &after, entries)?
                }
                ListKind::Part => lists.add_rows(transaction, RowTable::Parts, &after, entries)?,
                ListKind::Chunk => lists.add_chunks(transaction, &after, entries)?,
            };
            lists.progress.reached = match (last, kind) {
                (Some(last), kind) => Some((kind, last)),
                (None, ListKind::Object) => Some((ListKind::Part, Vec::new())),
                (None, ListKind::Part) => Some((ListKind::Chunk, Vec::new())),
                (None, ListKind::Chunk) => None,
            };
        }

        let has_more = lists.progress.reached.is_some();
        lists.close(&checkpoint)?;
        Ok(has_more)
    }

    /// Adds up to `entries` rows to the lists, starting after `after`. Returns the last key listed, or `None` at the end of the
    /// table.
    fn add_rows(
        &mut self,
        transaction: &WriteTransaction,
        table: RowTable,
        after: &[u8],
        entries: usize,
    ) -> Result<Option<Vec<u8>>, redb::Error> {
        let rows = transaction.open_table(of_rows(table))?;
        let mut count = 0;
        let mut last = None;
        for item in rows.range((Bound::Excluded(after), Bound::Unbounded))? {
            let (key, value) = item?;
            let key = key.value();
            let value = value.value();
            // Skip a row that cannot be decoded. The scrub (the background check of the whole disk) will report it.
            if let Ok(row) = RowEntry::decode(key, value) {
                self.add_to_leaf(table, key, &row);
                self.copy_row(table, key, &row, value)?;
            }
            count += 1;
            if count >= entries {
                last = Some(key.to_vec());
                break;
            }
        }
        Ok(last)
    }

    fn add_chunks(
        &mut self,
        transaction: &WriteTransaction,
        after: &[u8],
        entries: usize,
    ) -> Result<Option<Vec<u8>>, redb::Error> {
        let chunks = transaction.open_table(CHUNKS)?;
        let mut count = 0;
        let mut last = None;
        for item in chunks.range((Bound::Excluded(after), Bound::Unbounded))? {
            let (key, value) = item?;
            let key = key.value();
            if let Some(partition) = partition_of(value.value()) {
                self.list_chunk(key, partition)?;
            }
            count += 1;
            if count >= entries {
                last = Some(key.to_vec());
                break;
            }
        }
        Ok(last)
    }
}

/// The partition that a row's or chunk's value begins with.
pub(super) fn partition_of(value: &[u8]) -> Option<PartitionId> {
    FieldReader(value).u32().map(PartitionId)
}

fn get(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    key: &[u8],
) -> Result<Option<Vec<u8>>, redb::Error> {
    Ok(table.get(key)?.map(|value| value.value().to_vec()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    /// Secondary lists in format version 1 must be rebuilt, even if they are marked as complete.
    ///
    /// Suppose that a node is downgraded to a release that writes version 1. That release does not update the `uploads` list, but
    /// still marks the lists as complete.
    #[test]
    fn lists_of_version_one_are_cleared_and_rebuilt() {
        let backend = redb::backends::InMemoryBackend::new();
        let database = redb::Builder::new().create_with_backend(backend).unwrap();
        let transaction = database.begin_write().unwrap();
        let complete = add_checksum(PROGRESS, vec![1, 3, 1, 0, b'c']);
        for (table, key, value) in [
            (META, CHECKPOINT, &b"c"[..]),
            (LEAVES, PROGRESS, &complete[..]),
            (UPLOADS, &b"stale"[..], &b"row"[..]),
        ] {
            transaction
                .open_table(table)
                .unwrap()
                .insert(key, value)
                .unwrap();
        }
        let is_whole = || {
            let said = get(&transaction.open_table(LEAVES).unwrap(), PROGRESS).unwrap();
            BuildProgress::is_whole(said.as_deref(), Some(b"c"))
        };
        assert!(!is_whole());
        while ListWriter::go_on(&transaction, 10, true).unwrap() {}
        assert!(is_whole());
        assert!(transaction.open_table(UPLOADS).unwrap().is_empty().unwrap());
    }
}
