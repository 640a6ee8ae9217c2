//! What changed since the last checkpoint, in memory: locations and states, never bodies.

use super::chunks::ChunkEntry;
use super::links::LinkKey;
use super::rows::{RowEntry, RowTable};
use super::sums::SumKey;
use crate::segment::record_format::FactKey;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::ChunkId;
use ringfort_wire::glance::has_outbox;
use std::collections::{BTreeMap, BTreeSet};

/// The approximate overhead of an entry, excluding its key and state.
const ENTRY_BYTES: usize = 200;

/// The index changes since the last checkpoint. A value of `None` marks a removal, and hides the entry in the index file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memtable {
    pub objects: BTreeMap<Vec<u8>, Option<RowEntry>>,
    pub parts: BTreeMap<Vec<u8>, Option<RowEntry>>,
    /// The keys of `objects` whose rows hold unpublished events.
    pub outboxes: BTreeSet<Vec<u8>>,
    pub chunks: BTreeMap<ChunkId, Option<ChunkEntry>>,
    /// The keys of all links (chunks that share another chunk's bytes) that were added to `chunks`. A key stays here even if its
    /// chunk is later replaced or removed.
    pub links: BTreeSet<LinkKey>,
    pub facts: BTreeSet<FactKey>,
    /// Partitions whose digests have changed.
    pub digests: BTreeSet<PartitionId>,
    /// Segments whose entries have changed, or that are gone.
    pub segments: BTreeSet<u64>,
    /// The usage totals that have changed.
    pub sums: BTreeSet<SumKey>,
    bytes: usize,
}

impl Memtable {
    pub(crate) fn rows(&self, table: RowTable) -> &BTreeMap<Vec<u8>, Option<RowEntry>> {
        match table {
            RowTable::Objects => &self.objects,
            RowTable::Parts => &self.parts,
        }
    }

    pub(crate) fn set_row(&mut self, table: RowTable, key: Vec<u8>, row: Option<RowEntry>) {
        if table == RowTable::Objects {
            if row.as_ref().is_some_and(|row| has_outbox(&row.state)) {
                self.outboxes.insert(key.clone());
            } else {
                self.outboxes.remove(&key);
            }
        }
        let key_len = key.len();
        let added = row.as_ref().map_or(0, |row| row.state.len());
        let rows = match table {
            RowTable::Objects => &mut self.objects,
            RowTable::Parts => &mut self.parts,
        };
        let removed = match rows.insert(key, row) {
            None => {
                self.bytes += key_len + ENTRY_BYTES;
                0
            }
            Some(old) => old.map_or(0, |row| row.state.len()),
        };
        self.bytes = (self.bytes + added).saturating_sub(removed);
    }

    pub(crate) fn set_chunk(&mut self, id: ChunkId, chunk: Option<ChunkEntry>) {
        let described = chunk.as_ref().and_then(|chunk| chunk.described.as_ref());
        let key_len = described.map_or(0, |(_, owner)| owner.key.as_str().len());
        if let Some(link) = chunk.as_ref().and_then(|chunk| LinkKey::of(id, chunk))
            && self.links.insert(link)
        {
            self.bytes += size_of::<LinkKey>();
        }
        if self.chunks.insert(id, chunk).is_none() {
            self.bytes += key_len + ENTRY_BYTES;
        }
    }

    /// Merges newer changes into these.
    pub(crate) fn absorb(&mut self, newer: Self) {
        for (key, row) in newer.objects {
            self.set_row(RowTable::Objects, key, row);
        }
        for (key, row) in newer.parts {
            self.set_row(RowTable::Parts, key, row);
        }
        for (id, chunk) in newer.chunks {
            self.set_chunk(id, chunk);
        }
        self.facts.extend(newer.facts);
        self.digests.extend(newer.digests);
        self.segments.extend(newer.segments);
        self.sums.extend(newer.sums);
    }

    /// The number of changed keys.
    pub(crate) fn len(&self) -> usize {
        self.objects.len() + self.parts.len() + self.chunks.len() + self.facts.len()
    }

    /// Approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}
