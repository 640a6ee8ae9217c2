//! Reads the keys in selected leaves (the hash buckets of a partition) from the index's lists. The cost depends on the size of
//! those leaves, not on all stored data.

use super::EngineError;
use super::compare::LeafMasks;
use super::index::IndexError;
use super::index::lists::{Leaf, ListKind};
use super::index::redb_snapshot::RedbSnapshot;
use super::index::rows::RowTable;
use super::store::{Store, as_slice, changes_in, chunk_changes_in};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::LEAVES;
use ringfort_types::id::ChunkId;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The partition and ballot of rows or chunks, by index key.
type Entries = BTreeMap<Vec<u8>, (PartitionId, Ballot)>;

/// Changes since the last checkpoint. `None` means removed.
type PendingChanges = BTreeMap<Vec<u8>, Option<(PartitionId, Ballot)>>;

/// One page of the rows or chunks in the requested leaves (hash buckets of a partition's keys).
pub(super) struct LeafBatch {
    pub(super) entries: Entries,
    /// The key up to which this batch is complete, or `None` if no entries follow it.
    pub(super) end: Option<Vec<u8>>,
}

impl LeafBatch {
    /// Keeps at most the first `limit` entries, and none past `end`.
    fn shorten(&mut self, limit: usize) {
        if let Some(last) = self.entries.keys().nth(limit.saturating_sub(1)) {
            let last = last.clone();
            if self.entries.len() > limit && self.end.as_ref().is_none_or(|end| last < *end) {
                self.end = Some(last);
            }
        }
        if let Some(end) = &self.end {
            while self.entries.last_key_value().is_some_and(|it| it.0 > end) {
                self.entries.pop_last();
            }
        }
    }
}

/// Whether so few leaves are `wanted` that they should be looked up one by one. That is the case if the lookups cost at most half
/// as much as a full scan.
///
/// The estimate assumes that results come in pages of a thousand entries, and that each page needs one seek per wanted leaf. A
/// seek is assumed to cost as much as reading eight entries.
pub(super) fn are_few(wanted: &LeafMasks, partitions: usize) -> bool {
    let wanted = wanted.values().map(|mask| u64::from(mask.count_ones()));
    let wanted = wanted.sum::<u64>();
    let all = (partitions * LEAVES) as u64;
    wanted * (wanted + 128) <= 64 * all
}

impl Store {
    /// Returns up to `limit` entries of the `wanted` leaves, in key order. A leaf is a subset of a partition's keys, chosen by
    /// hash.
    ///
    /// The entries come from the index's per-leaf lists, merged with at most `examine` changes from memory. Returns `None` if the
    /// lists are not built yet.
    pub(super) fn in_leaves(
        &self,
        kind: ListKind,
        wanted: &LeafMasks,
        from: &Bound<Vec<u8>>,
        examine: usize,
        limit: usize,
    ) -> Result<Option<LeafBatch>, EngineError> {
        self.reading(|| {
            let (changes, snapshot) = {
                let state = self.state.read();
                let changes = match kind {
                    ListKind::Object => row_changes(&state, RowTable::Objects, from, examine),
                    ListKind::Part => row_changes(&state, RowTable::Parts, from, examine),
                    ListKind::Chunk => chunk_changes(&state, from, examine),
                };
                (changes, self.index.snapshot())
            };
            let snapshot = snapshot?;
            if !snapshot.has_lists()? {
                return Ok(None);
            }

            let last = changes.last_key_value().map(|(key, _)| key.clone());
            let mut piece = LeafBatch {
                entries: Entries::new(),
                end: last.filter(|_| changes.len() == examine),
            };
            for leaf in leaves(kind, wanted) {
                piece.add(&snapshot, leaf, from, limit)?;
            }

            for (key, change) in changes {
                match change.filter(|(partition, _)| is_in(kind, wanted, *partition, &key)) {
                    Some(entry) => piece.entries.insert(key, entry),
                    None => piece.entries.remove(&key),
                };
            }
            piece.shorten(limit);
            Ok(Some(piece))
        })
    }
}

impl LeafBatch {
    /// Adds the entries of one leaf (hash bucket) to this batch, leaving out keys beyond `self.end`.
    fn add(
        &mut self,
        snapshot: &RedbSnapshot,
        leaf: Leaf,
        from: &Bound<Vec<u8>>,
        limit: usize,
    ) -> Result<(), IndexError> {
        let to = self
            .end
            .as_deref()
            .map_or(Bound::Unbounded, Bound::Included);
        let listed = snapshot.leaf(leaf, (as_slice(from), to), limit)?;
        if listed.len() == limit {
            self.end = listed.last().map(|(key, _)| key.clone());
        }
        let listed = listed.into_iter();
        self.entries
            .extend(listed.map(|(key, ballot)| (key, (leaf.partition, ballot))));
        if self.entries.len() >= 2 * limit {
            // Trim the batch now. That lowers `self.end`, so fewer entries are read from the remaining leaves.
            self.shorten(limit);
        }
        Ok(())
    }
}

fn leaves(kind: ListKind, wanted: &LeafMasks) -> impl Iterator<Item = Leaf> {
    wanted.iter().flat_map(move |(partition, mask)| {
        let is_wanted = move |leaf: &u8| mask & (1 << leaf) != 0;
        (0..32).filter(is_wanted).map(move |leaf| Leaf {
            partition: *partition,
            leaf,
            kind,
        })
    })
}

fn is_in(kind: ListKind, wanted: &LeafMasks, partition: PartitionId, key: &[u8]) -> bool {
    let mask = wanted.get(&partition);
    mask.is_some_and(|mask| mask & (1 << Leaf::of(kind, key, partition).leaf) != 0)
}

fn row_changes(
    state: &super::store::State,
    table: RowTable,
    from: &Bound<Vec<u8>>,
    examine: usize,
) -> PendingChanges {
    let changes = changes_in(state, table, from, &Bound::Unbounded, examine);
    let changes = changes.into_iter();
    changes
        .map(|(key, row)| (key, row.map(|row| (row.partition, row.ballot))))
        .collect()
}

fn chunk_changes(
    state: &super::store::State,
    from: &Bound<Vec<u8>>,
    examine: usize,
) -> PendingChanges {
    let id = |key: &Vec<u8>| ChunkId(key[..].try_into().unwrap_or([u8::MAX; 16]));
    let from = from.as_ref().map(id);
    let changes = chunk_changes_in(state, from, examine).into_iter();
    changes
        .map(|(id, chunk)| {
            let entry = chunk.map(|chunk| (chunk.partition, Ballot::ZERO));
            (id.0.to_vec(), entry)
        })
        .collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::disk::simulated::{Random, SimulatedDisk};
    use crate::testing::{
        PARTITIONS, chunk, create, create_with_reserve, key, row, write, write_rows,
    };
    use crate::{Engine, Mutation};
    use futures_util::FutureExt;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_types::id::RowKey;

    type Row = (RowKey, PartitionId, Ballot);

    fn checkpoint(engine: &Engine) {
        engine.checkpoint().now_or_never().unwrap().unwrap();
    }

    fn rows_in(engine: &Engine, wanted: &LeafMasks, limits: (usize, usize)) -> Vec<Row> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let piece = engine.scan_row_leaves(wanted, after.as_ref(), limits.0, limits.1);
            let piece = piece.unwrap();
            found.extend(piece.found);
            after = piece.examined;
            if after.is_none() {
                return found;
            }
        }
    }

    fn chunks_in(
        engine: &Engine,
        wanted: &LeafMasks,
        limits: (usize, usize),
    ) -> Vec<(ChunkId, PartitionId)> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let piece = engine
                .scan_chunk_leaves(wanted, after, limits.0, limits.1)
                .unwrap();
            found.extend(piece.found);
            after = piece.examined;
            if after.is_none() {
                return found;
            }
        }
    }

    fn everything() -> LeafMasks {
        let partitions = 0..PARTITIONS;
        partitions.map(|it| (PartitionId(it), u32::MAX)).collect()
    }

    /// 20,000 rows and as many chunks, all in the index file.
    fn filled() -> (SimulatedDisk, Engine) {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk);
        write_rows(&engine, 0..20_000);
        write(&engine, (0..20_000).map(chunk));
        checkpoint(&engine);
        (disk, engine)
    }

    #[test]
    fn one_leaf_costs_what_lies_in_it() {
        let (disk, engine) = filled();
        let reads = |run: &dyn Fn() -> usize| {
            let before = disk.reads();
            (run(), disk.reads() - before)
        };
        let one = LeafMasks::from([(PartitionId(3), 1 << 9)]);
        let all = everything();
        let limits = (4_000, 1_000);
        let counts = [
            reads(&|| rows_in(&engine, &one, limits).len()),
            reads(&|| rows_in(&engine, &all, limits).len()),
            reads(&|| chunks_in(&engine, &one, limits).len()),
            reads(&|| chunks_in(&engine, &all, limits).len()),
        ];
        let [
            (row_count, rows),
            all_rows,
            (chunk_count, chunks),
            all_chunks,
        ] = counts;
        assert!((10..100).contains(&row_count) && (10..100).contains(&chunk_count));
        assert_eq!((all_rows.0, all_chunks.0), (20_000, 20_000));
        assert!(rows * 10 < all_rows.1 && rows < 60, "{counts:?}");
        assert!(chunks * 5 < all_chunks.1 && chunks < 60, "{counts:?}");
    }

    /// Scanning partitions that hold no data must need almost no reads, because a disk that is being refilled asks its peers for
    /// many partitions at a time.
    #[test]
    fn empty_partitions_cost_nothing() {
        let (disk, engine) = filled();
        let empty = (PARTITIONS..PARTITIONS + 128).map(|it| (PartitionId(it), u32::MAX));
        let (empty, before) = (empty.collect(), disk.reads());
        assert_eq!(rows_in(&engine, &empty, (4_000, 1_000)), []);
        assert_eq!(chunks_in(&engine, &empty, (4_000, 1_000)), []);
        let reads = disk.reads() - before;
        assert!(reads < 60, "{reads}");
    }

    #[test]
    fn a_full_disk_gives_the_lists_up_until_it_has_room() {
        let disk = SimulatedDisk::new(1);
        let engine = create_with_reserve(&disk, 8 << 20);
        write_rows(&engine, 0..1_000);
        checkpoint(&engine);
        let has_lists = || engine.inner.store.index.snapshot().unwrap().has_lists();
        let list_once = || engine.list_once().now_or_never().unwrap();
        let used = disk.used_bytes();

        disk.set_capacity(Some(used + (9 << 20)));
        write_rows(&engine, 1_000..1_001);
        checkpoint(&engine);
        assert_eq!(has_lists(), Ok(true));

        disk.set_capacity(Some(used + (7 << 20)));
        let ballot = Ballot::last_at(Timestamp(1));
        write(
            &engine,
            [Mutation::DropRow {
                key: key(1),
                ballot,
            }],
        );
        checkpoint(&engine);
        assert_eq!(has_lists(), Ok(false));

        disk.set_capacity(Some(used + (12 << 20)));
        while list_once().unwrap() {}
        assert_eq!(has_lists(), Ok(false));
        disk.set_capacity(None);
        while list_once().unwrap() {}
        assert_eq!(has_lists(), Ok(true));
    }

    /// Looking up selected leaves (hash buckets of keys) must find the same entries as a full scan. The test spreads changes over
    /// both in-memory tables and the index file, and ends batches at random keys.
    #[test]
    fn leaves_hold_what_a_walk_through_everything_finds_there() {
        for seed in 0..20 {
            let mut random = Random::new(seed);
            let engine = create(&SimulatedDisk::new(seed));
            for round in 1..8 {
                let mut below = |bound| u32::try_from(random.below(bound)).unwrap();
                let mut changes = Vec::new();
                for _ in 0..200 {
                    let number = below(300);
                    changes.push(match below(5) {
                        0 | 1 => row(number, round, number % 2 == 0),
                        2 => chunk(number),
                        3 => match chunk(number) {
                            Mutation::Chunk { id, .. } => Mutation::DeleteChunk { id },
                            other => other,
                        },
                        _ => match row(number, round, true) {
                            Mutation::Row { key, ballot, .. } => Mutation::DropRow { key, ballot },
                            other => other,
                        },
                    });
                }
                write(&engine, changes);
                match below(3) {
                    0 => checkpoint(&engine),
                    // Set the changes aside for a checkpoint without writing them, which is the state after a failed checkpoint.
                    1 => drop(engine.inner.checkpointer.freeze(false)),
                    _ => {}
                }
                let few: LeafMasks = (0..3)
                    .map(|_| (PartitionId(below(u64::from(PARTITIONS))), 1 << below(32)))
                    .collect();
                let is_wanted = |kind, key: &[u8], partition| is_in(kind, &few, partition, key);
                let limits = (1 + below(50) as usize, 1 + below(20) as usize);
                let mut rows = rows_in(&engine, &everything(), (100, 100));
                rows.retain(|(key, partition, _)| {
                    let (table, key) = crate::index::rows::index_key(key);
                    is_wanted(table.into(), &key, *partition)
                });
                assert_eq!(rows_in(&engine, &few, limits), rows, "seed {seed}");
                let mut chunks = chunks_in(&engine, &everything(), (100, 100));
                chunks.retain(|(id, partition)| is_wanted(ListKind::Chunk, &id.0, *partition));
                assert_eq!(chunks_in(&engine, &few, limits), chunks, "seed {seed}");
            }
        }
    }
}
