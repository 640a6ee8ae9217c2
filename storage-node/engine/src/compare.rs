//! Lets replicas compare their contents. Each partition's keys are divided by hash into 32 groups, called *leaves*. Each leaf has
//! a checksum, which is kept in memory. Replicas first compare the checksums, and then the rows and chunks of the leaves that
//! differ.
//!
//! If few leaves differ, their keys are read from the index's per-leaf lists (`leaves.rs`). If many differ, or the lists are not
//! built yet, the whole index is scanned in key order, in small steps.

use super::index::digest::{Digest, leaf, term};
use super::index::lists::ListKind;
use super::index::rows::{RowTable, index_key, row_key};
use super::leaves::are_few;
use super::{Engine, EngineError, index};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::{Leaves, chunk_term};
use ringfort_types::id::{ChunkId, RowKey};
use std::collections::HashMap;
use std::ops::Bound;

/// A selection of leaves (hash buckets) for each partition: bit n of the mask selects leaf n.
pub type LeafMasks = HashMap<PartitionId, u32>;

/// The key, partition and ballot of a row that was found in a leaf (one hash bucket of a partition's keys).
pub type LeafRow = (RowKey, PartitionId, Ballot);

/// One page of a scan's results.
#[derive(Debug)]
pub struct ScanBatch<T, K> {
    /// The entries found, in order.
    pub found: Vec<T>,
    /// The last key examined, after which the next batch resumes. Is `None` if the scan is complete.
    pub examined: Option<K>,
}

impl<T, K> ScanBatch<T, K> {
    const fn nothing() -> Self {
        Self {
            found: Vec::new(),
            examined: None,
        }
    }
}

impl Engine {
    /// Returns the checksums of a partition's rows and chunks, which replicas compare.
    pub fn digest(&self, partition: PartitionId) -> Digest {
        self.inner.store.state.read().digests.of(partition)
    }

    /// Returns, for each stripe (a fixed group of partitions), how often its checksums have changed since the disk was opened.
    pub fn digest_changes(&self) -> Vec<u64> {
        self.inner.store.state.read().digests.changes().to_vec()
    }

    /// Recomputes every partition's checksums from its rows and chunks, reading `page` entries at a time. Returns the partitions
    /// whose stored checksums differ from the result; a correct index has none. The caller must not write meanwhile.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn wrong_digests(&self, page: usize) -> Result<Vec<PartitionId>, EngineError> {
        let store = &self.inner.store;
        let kept = store.state.read().digests.clone();
        let mut anew: HashMap<PartitionId, Digest> = HashMap::new();
        for table in [RowTable::Objects, RowTable::Parts] {
            let mut from = Bound::Unbounded;
            loop {
                let rows = store.rows(table, from, Bound::Unbounded, page)?;
                for (bytes, row) in &rows {
                    let digest = anew.entry(row.partition).or_default();
                    digest.rows.add(term(table, bytes, row.ballot));
                }
                match rows.into_iter().next_back() {
                    Some((last, _)) => from = Bound::Excluded(last),
                    None => break,
                }
            }
        }

        let mut after = None;
        loop {
            let chunks = store.chunks(after, page)?;
            for (id, chunk) in &chunks {
                let digest = anew.entry(chunk.partition).or_default();
                digest.chunks.add(chunk_term(id.0));
            }
            match chunks.last() {
                Some((last, _)) => after = Some(*last),
                None => break,
            }
        }

        let mut partitions: Vec<_> = kept.partitions().chain(anew.keys().copied()).collect();
        partitions.sort_unstable();
        partitions.dedup();
        let is_wrong = |partition: &PartitionId| {
            kept.of(*partition) != anew.get(partition).cloned().unwrap_or_default()
        };
        partitions.retain(is_wrong);
        Ok(partitions)
    }

    /// Returns the rows in the `wanted` leaves (hash buckets of a partition's keys), each with its stored ballot. Rows come in
    /// the order of [`row_order_key`], starting after `after`. The scan stops once it has examined `examine` rows, found about
    /// `limit` results, or used up its time.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn scan_row_leaves(
        &self,
        wanted: &LeafMasks,
        after: Option<&RowKey>,
        examine: usize,
        limit: usize,
    ) -> Result<ScanBatch<LeafRow, RowKey>, EngineError> {
        let store = &self.inner.store;
        let after = after.map(index_key);
        let wanted = &self.occupied(wanted, |digest| &digest.rows);
        if wanted.is_empty() {
            return Ok(ScanBatch::nothing());
        }
        if let Some(sought) = self.seek_rows(wanted, after.as_ref(), examine, limit)? {
            return Ok(sought);
        }

        let mut found = Vec::new();
        let mut left = examine.max(1);
        let mut slice = self.time_slice();
        let named = |table, key: &[u8]| {
            row_key(table, key).ok_or_else(|| store.doubt(index::doubt("a row's key is not valid")))
        };
        for table in [RowTable::Objects, RowTable::Parts] {
            let mut from = match &after {
                Some((begun, _)) if *begun > table => continue,
                Some((begun, key)) if *begun == table => Bound::Excluded(key.clone()),
                _ => Bound::Unbounded,
            };
            loop {
                let batch = slice.next_batch().min(left);
                let rows = store.rows(table, from, Bound::Unbounded, batch)?;
                left -= rows.len();
                for (bytes, row) in &rows {
                    let mask = wanted.get(&row.partition);
                    if mask.is_some_and(|mask| mask & (1 << leaf(table, bytes)) != 0) {
                        found.push((named(table, bytes)?, row.partition, row.ballot));
                    }
                }
                let Some((last, _)) = rows.into_iter().nth(batch - 1) else {
                    break;
                };
                if left == 0 || found.len() >= limit || slice.is_over() {
                    let examined = Some(named(table, &last)?);
                    return Ok(ScanBatch { found, examined });
                }
                from = Bound::Excluded(last);
            }
        }
        Ok(ScanBatch {
            found,
            examined: None,
        })
    }

    /// The fast path of [`Engine::scan_row_leaves`]. Instead of scanning all rows, it reads the index's list of keys for each
    /// wanted leaf. Returns `None` if too many leaves are wanted, or if the lists are incomplete.
    fn seek_rows(
        &self,
        wanted: &LeafMasks,
        after: Option<&(RowTable, Vec<u8>)>,
        examine: usize,
        limit: usize,
    ) -> Result<Option<ScanBatch<LeafRow, RowKey>>, EngineError> {
        let store = &self.inner.store;
        if !self.are_few(wanted, |digest| &digest.rows) {
            return Ok(None);
        }

        let named = |table, key: &[u8]| {
            row_key(table, key).ok_or_else(|| store.doubt(index::doubt("a row's key is not valid")))
        };
        let mut found = Vec::new();
        for table in [RowTable::Objects, RowTable::Parts] {
            let from = match after {
                Some((begun, _)) if *begun > table => continue,
                Some((begun, key)) if *begun == table => Bound::Excluded(key.clone()),
                _ => Bound::Unbounded,
            };
            let piece =
                store.in_leaves(table.into(), wanted, &from, examine.max(1), limit.max(1))?;
            let Some(piece) = piece else {
                return Ok(None);
            };
            for (key, (partition, ballot)) in piece.entries {
                found.push((named(table, &key)?, partition, ballot));
            }
            if let Some(end) = piece.end {
                let examined = Some(named(table, &end)?);
                return Ok(Some(ScanBatch { found, examined }));
            }
        }

        let examined = None;
        Ok(Some(ScanBatch { found, examined }))
    }

    /// Returns those of the `wanted` leaves that hold any keys on this disk. A leaf is a subset of a partition's keys, chosen by
    /// hash.
    ///
    /// Skipping empty leaves saves many lookups when a new replica asks for everything. Most partitions may have no rows, because
    /// a bucket uses only 16 partitions by default.
    fn occupied(&self, wanted: &LeafMasks, tree: fn(&Digest) -> &Leaves) -> LeafMasks {
        self.inner.store.state.read().digests.occupied(wanted, tree)
    }

    /// Whether looking up the `wanted` leaves one by one is cheaper than scanning the whole index.
    ///
    /// The scan's cost is estimated from the number of partitions that hold any entries. `tree` selects whether the entries are
    /// rows or chunks. The two can differ widely: one bucket's rows lie in only 16 partitions by default, but its chunks spread
    /// over all.
    fn are_few(&self, wanted: &LeafMasks, tree: fn(&Digest) -> &Leaves) -> bool {
        let state = self.inner.store.state.read();
        let all = state.digests.partitions().map(|it| (it, u32::MAX));
        are_few(wanted, state.digests.occupied(&all.collect(), tree).len())
    }

    /// Returns the chunks in the `wanted` leaves (hash buckets of a partition's chunk ids), in id order, starting after `after`.
    /// The scan stops once it has examined `examine` chunks, found about `limit` results, or used up its time.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn scan_chunk_leaves(
        &self,
        wanted: &LeafMasks,
        after: Option<ChunkId>,
        examine: usize,
        limit: usize,
    ) -> Result<ScanBatch<(ChunkId, PartitionId), ChunkId>, EngineError> {
        let examine = examine.max(1);
        let wanted = &self.occupied(wanted, |digest| &digest.chunks);
        if wanted.is_empty() {
            return Ok(ScanBatch::nothing());
        }

        if self.are_few(wanted, |digest| &digest.chunks) {
            let store = &self.inner.store;
            let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.0.to_vec()));
            let piece = store.in_leaves(ListKind::Chunk, wanted, &from, examine, limit.max(1))?;
            if let Some(piece) = piece {
                let id = |key: &[u8]| {
                    let id = key.try_into().map(ChunkId);
                    id.map_err(|_| store.doubt(index::doubt("a chunk's key is not valid")))
                };
                let entries = piece.entries.into_iter();
                let found = entries.map(|(key, (partition, _))| Ok((id(&key)?, partition)));
                return Ok(ScanBatch {
                    found: found.collect::<Result<_, EngineError>>()?,
                    examined: piece.end.map(|end| id(&end)).transpose()?,
                });
            }
        }

        let mut found = Vec::new();
        let mut examined = after;
        let mut left = examine;
        let mut slice = self.time_slice();
        loop {
            let batch = slice.next_batch().min(left);
            let chunks = self.scan_chunks(examined, batch)?;
            left -= chunks.len();
            examined = chunks.get(batch - 1).map(|(id, _)| *id);
            found.extend(chunks.into_iter().filter(|(id, partition)| {
                let bit = 1 << chunk_term(id.0).leaf;
                wanted.get(partition).is_some_and(|mask| mask & bit != 0)
            }));
            if examined.is_none() || slice.is_over() || left == 0 || found.len() >= limit {
                return Ok(ScanBatch { found, examined });
            }
        }
    }
}

/// The sort key of [`Engine::scan_row_leaves`]: objects before parts, each by the bytes of its index key.
pub fn row_order_key(row: &RowKey) -> (bool, Vec<u8>) {
    let (table, key) = index_key(row);
    (table == RowTable::Parts, key)
}
