//! Tells the index which entries a replay, a checkpoint or compaction will use next.

use super::Store;
use crate::index::lists::ListKind;
use crate::index::prefetch::{Access, WantedEntry};
use crate::index::rows::{RowTable, index_key};
use crate::index::table::Memtable;
use crate::recovery::io_failure;
use crate::segment::record_format::Entry;
use crate::segment::scan::{ScanItem, Scanner};
use crate::types::EngineError;
use ringfort_ring::ballot::Ballot;
use std::collections::{BTreeSet, VecDeque};

const RECORDS_AHEAD_MAX: usize = 4_096;
const BYTES_AHEAD_MAX: u64 = 64 << 20;

/// A segment scanner that reads ahead, and prefetches the index entries of the records that it is about to return.
pub(crate) struct PrefetchingScanner<'a> {
    scanner: Scanner<'a>,
    ahead: VecDeque<ScanItem>,
    ahead_bytes: u64,
}

impl<'a> PrefetchingScanner<'a> {
    /// Wraps a scanner. `expected_bytes` is how far the caller expects to scan, and limits the read-ahead.
    pub(crate) fn new(scanner: Scanner<'a>, expected_bytes: u64) -> Self {
        Self {
            scanner,
            ahead: VecDeque::new(),
            ahead_bytes: expected_bytes.min(BYTES_AHEAD_MAX),
        }
    }

    pub(crate) fn next(&mut self, store: &Store) -> Result<Option<ScanItem>, EngineError> {
        if self.ahead.is_empty() {
            let until = self.scanner.offset() + self.ahead_bytes;
            let mut keys = BTreeSet::new();
            while self.ahead.len() < RECORDS_AHEAD_MAX
                && self.scanner.offset() <= until
                && let Some(found) = self.scanner.next().map_err(io_failure("scan a segment"))?
            {
                if let ScanItem::Record(record) = &found {
                    keys.extend(key_of(&record.entry));
                }
                self.ahead.push_back(found);
            }
            store.prefetch(keys.iter().map(|it| (it.0, &it.1[..], Access::Read)))?;
        }
        Ok(self.ahead.pop_front())
    }
}

fn key_of(entry: &Entry) -> Option<(ListKind, Vec<u8>)> {
    match entry {
        Entry::Row { key, .. } | Entry::DropRow { key, .. } => {
            let (table, key) = index_key(key);
            Some((table.into(), key))
        }
        Entry::Chunk { id, .. } | Entry::Link { id, .. } | Entry::DeleteChunk { id } => {
            Some((ListKind::Chunk, id.0.to_vec()))
        }
        Entry::Fact { .. } | Entry::EndMarker => None,
    }
}

impl Store {
    /// Loads index entries into memory before they are used. Does nothing in a deterministic simulation (`is_driven_by_caller`),
    /// because prefetching needs threads and real time.
    fn prefetch<'a>(
        &self,
        sorted: impl Iterator<Item = WantedEntry<'a>>,
    ) -> Result<(), EngineError> {
        if self.options.is_driven_by_caller {
            return Ok(());
        }
        let entries = Vec::from_iter(sorted);
        self.reading(|| self.index.prefetch(Some(&entries)))
    }

    pub(crate) fn prefetch_changes(&self, changes: &Memtable) -> Result<(), EngineError> {
        let rows = |table: RowTable| {
            changes.rows(table).iter().map(move |(key, row)| {
                let listed = row.as_ref().map(|it| (it.partition, it.ballot));
                (table.into(), &key[..], Access::Write(listed))
            })
        };
        let chunks = changes.chunks.iter().map(|(id, chunk)| {
            let listed = chunk.as_ref().map(|it| (it.partition, Ballot::ZERO));
            (ListKind::Chunk, &id.0[..], Access::Write(listed))
        });
        let rows = rows(RowTable::Objects).chain(rows(RowTable::Parts));
        self.prefetch(rows.chain(chunks))
    }

    /// Loads the whole index file into the page cache, if it is small enough. Call this before a full scan.
    pub(crate) fn prefetch_all(&self) -> Result<(), EngineError> {
        self.reading(|| self.index.prefetch(None))
    }
}
