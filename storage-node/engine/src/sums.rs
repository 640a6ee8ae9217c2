//! Keeps two kinds of running totals. Each bucket's usage is needed for quotas. Each partition's live bytes tell the cluster how
//! much data a move of that partition would transfer.
//!
//! The totals are updated together with the index, and each checkpoint stores them.
//!
//! An old checkpoint may have no totals. The disk then *recounts*: it scans its index in small steps. During a
//! recount, a write updates the totals only if the scan has already passed the written key. Otherwise the scan counts the write
//! when it gets there.

use super::index::lists::{ListKind, ScanPosition};
use super::index::rows::RowTable;
use super::index::sums::{StoredSums, SumKey};
use super::segment::location::Location;
use super::store::Store;
use super::usage::UsageDelta;
use super::{Engine, EngineError};
use ringfort_ring::id::PartitionId;
use ringfort_types::id::{BucketId, ChunkId};
use ringfort_wire::message::Usage;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// How many index entries one step of a recount of the usage totals reads.
const COUNTED_AT_ONCE: usize = 250;

/// A disk's totals of usage and live bytes. The default value describes an empty disk.
#[derive(Debug, Default)]
pub(crate) struct Sums {
    /// The totals that are not zero.
    totals: BTreeMap<SumKey, UsageDelta>,
    /// The keys of the totals that the next checkpoint must write.
    pub(crate) changed: BTreeSet<SumKey>,
    pub(crate) reached: ScanPosition,
}

impl Sums {
    /// Loads the totals that a checkpoint stored. If `are_current` is false, discards them and starts a recount. The next
    /// checkpoint then overwrites the outdated totals.
    pub(crate) fn load(stored: StoredSums, are_current: bool) -> Self {
        let mut sums = Self::default();
        if are_current {
            sums.totals = stored.totals.into_iter().collect();
            sums.reached = stored.reached;
        } else {
            sums.changed = stored.totals.into_iter().map(|(key, _)| key).collect();
            sums.reached = Some((ListKind::Object, Vec::new()));
        }
        sums
    }

    pub(crate) fn to_store(&self, keys: &BTreeSet<SumKey>) -> StoredSums {
        let total = |key: &SumKey| (*key, self.totals.get(key).copied().unwrap_or_default());
        StoredSums {
            totals: keys.iter().map(total).collect(),
            reached: self.reached.clone(),
        }
    }

    fn add(&mut self, key: SumKey, change: UsageDelta) {
        if change == UsageDelta::default() {
            return;
        }
        self.changed.insert(key);
        let total = self.totals.entry(key).or_default();
        *total += change;
        if *total == UsageDelta::default() {
            self.totals.remove(&key);
        }
    }

    /// Adds a row's usage, or a change in it. `key` is the row's index key.
    pub(crate) fn add_usage(&mut self, key: &[u8], partition: PartitionId, mut change: UsageDelta) {
        if let Some(bucket) = key.first_chunk().copied().map(BucketId) {
            let saved = UsageDelta {
                bytes: std::mem::take(&mut change.saved_bytes),
                ..UsageDelta::default()
            };
            self.add((Some(bucket), partition), change);
            self.add((Some(bucket.savings()), partition), saved);
        }
    }

    /// Updates the partitions' totals of live bytes when record `old` is replaced by record `new`.
    ///
    /// Does nothing if a recount is running and has not reached `key` yet. The recount will count the new record later.
    pub(crate) fn replace_record(
        &mut self,
        kind: ListKind,
        key: &[u8],
        old: Option<(PartitionId, Location)>,
        new: Option<(PartitionId, Location)>,
    ) {
        if !is_counted(&self.reached, kind, key) {
            return;
        }
        if let Some((partition, location)) = old {
            self.add((None, partition), -size_of_record(location));
        }
        if let Some((partition, location)) = new {
            self.add((None, partition), size_of_record(location));
        }
    }

    fn of(&self, bucket: Option<BucketId>) -> impl Iterator<Item = (PartitionId, Usage)> {
        let all = (bucket, PartitionId(0))..=(bucket, PartitionId(u32::MAX));
        self.totals.range(all).map(|((_, partition), sum)| {
            let usage = Usage {
                objects: u64::try_from(sum.objects).unwrap_or(0),
                bytes: u64::try_from(sum.bytes).unwrap_or(0),
            };
            (*partition, usage)
        })
    }
}

fn size_of_record(location: Location) -> UsageDelta {
    UsageDelta::part(Some(location.record_len()))
}

/// Whether the totals include an entry: either no recount is running, or it has passed the entry's key.
pub(crate) fn is_counted(reached: &ScanPosition, kind: ListKind, key: &[u8]) -> bool {
    let reached = reached.as_ref();
    reached.is_none_or(|(of, last)| (kind, key) <= (*of, &last[..]))
}

impl Store {
    /// Adds the next `limit` index entries to a recount of the usage totals. Returns whether there is more to count.
    pub(crate) fn count_on(&self, limit: usize) -> Result<bool, EngineError> {
        // Read the entries twice. The first read, without the lock, brings them into the cache. The second holds the lock and so
        // blocks writes, but is then quick.
        self.next_piece(limit)?;
        let _applying = self.apply_gate.lock();
        let piece = self.next_piece(limit)?;
        let sums = &mut self.state.write().sums;
        for (key, sum) in piece.totals {
            sums.add(key, sum);
        }
        sums.reached = piece.reached;
        Ok(sums.reached.is_some())
    }

    fn next_piece(&self, limit: usize) -> Result<Sums, EngineError> {
        let mut piece = Sums::default();
        let reached = self.state.read().sums.reached.clone();
        let (table, after, next) = match reached {
            None => return Ok(piece),
            Some((ListKind::Object, after)) => (RowTable::Objects, after, ListKind::Part),
            Some((ListKind::Part, after)) => (RowTable::Parts, after, ListKind::Chunk),
            Some((ListKind::Chunk, after)) => {
                for (id, chunk) in self.chunks(after.try_into().ok().map(ChunkId), limit)? {
                    piece.add((None, chunk.partition), size_of_record(chunk.location));
                    piece.reached = Some((ListKind::Chunk, id.0.to_vec()));
                }
                return Ok(piece);
            }
        };
        piece.reached = Some((next, Vec::new()));
        for (key, row) in self.rows(table, Bound::Excluded(after), Bound::Unbounded, limit)? {
            piece.add((None, row.partition), size_of_record(row.location));
            piece.add_usage(&key, row.partition, self.usage_of(table, &key, &row)?);
            piece.reached = Some((table.into(), key));
        }
        Ok(piece)
    }
}

impl Engine {
    /// Finishes recounting the usage totals if they are incomplete, and stores them. Cancel safe.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back. Otherwise as [`Engine::checkpoint`].
    pub async fn count_sums(&self) -> Result<(), EngineError> {
        if self.inner.store.state.read().sums.reached.is_none() {
            return Ok(());
        }
        self.on_a_thread(|inner| inner.store.prefetch_all()).await?;
        while self
            .on_a_thread(|inner| inner.store.count_on(COUNTED_AT_ONCE))
            .await?
        {}
        self.checkpoint().await
    }

    /// Returns a bucket's usage per partition, or `None` while rows are still being counted.
    pub fn usage(&self, bucket: BucketId) -> Option<Vec<(PartitionId, Usage)>> {
        let sums = &self.inner.store.state.read().sums;
        is_counted(&sums.reached, ListKind::Chunk, &[]).then(|| sums.of(Some(bucket)).collect())
    }

    /// Returns the buckets in which objects have been counted so far.
    pub fn buckets_with_objects(&self) -> BTreeSet<BucketId> {
        let sums = &self.inner.store.state.read().sums;
        let filled = sums.totals.iter().filter(|(_, sum)| sum.objects > 0);
        filled.filter_map(|((bucket, _), _)| *bucket).collect()
    }

    /// Returns the live bytes of every non-empty partition, or `None` while they are still being counted.
    pub fn partition_sizes(&self) -> Option<Vec<(PartitionId, u64)>> {
        let sums = &self.inner.store.state.read().sums;
        let sizes = sums.of(None).map(|(partition, it)| (partition, it.bytes));
        sums.reached.is_none().then(|| sizes.collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::Mutation;
    use crate::disk::simulated::{Random, SimulatedDisk};
    use crate::testing::{
        checkpoint_without_sums, chunk, create, indexed_sizes, reopen, row, write,
    };
    use futures_util::FutureExt;

    #[test]
    fn changes_and_restarts_during_the_count_are_counted_once() {
        let (mut random, disk) = (Random::new(1), SimulatedDisk::new(1));
        let mut engine = create(&disk);
        let mut counting = 0;
        for time in 1..40 {
            let changes = (0..20).map(|_| {
                let number = u32::try_from(random.below(60)).unwrap();
                match (random.below(3), chunk(number)) {
                    (0, Mutation::Chunk { id, .. }) => Mutation::DeleteChunk { id },
                    (1, stored) => stored,
                    _ => row(number, time, true),
                }
            });
            write(&engine, changes.collect::<Vec<_>>());

            match time {
                5 => checkpoint_without_sums(&engine),
                _ => engine.checkpoint().now_or_never().unwrap().unwrap(),
            }
            if time % 2 == 1 {
                engine = reopen(engine, &disk);
            }

            let has_more = engine.inner.store.count_on(7).unwrap();
            let wanted = (!has_more).then(|| indexed_sizes(&engine));
            assert_eq!(engine.partition_sizes(), wanted, "{time}");
            counting += u32::from(has_more);
        }
        assert!((5..30).contains(&counting), "{counting}");
    }
}
