//! Keeps a disk's *facts* in memory: small values of a partition or bucket that only rise, such as a partition's epoch. A
//! partition's facts are stored together, because every request needs all of them.

use super::super::index::facts::FactEntry;
use super::super::segment::record_format::FactKey;
use super::super::types::PartitionFacts;
use crate::partition_map::PartitionMap;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::invariant;
use ringfort_types::id::BucketId;
use std::collections::HashMap;

/// The partition or bucket that a stored value, such as an epoch, belongs to.
enum FactScope {
    Partition(PartitionId),
    Bucket(BucketId),
}

impl FactScope {
    fn of(key: FactKey) -> Self {
        match key {
            FactKey::Floor(partition)
            | FactKey::Bound(partition)
            | FactKey::Epoch(partition)
            | FactKey::Joined(partition)
            | FactKey::Lost(partition)
            | FactKey::Synced(partition) => Self::Partition(partition),
            FactKey::Generation(bucket) => Self::Bucket(bucket),
        }
    }
}

type StoredFact = Vec<(FactKey, FactEntry)>;

/// The current metadata values ("facts") of all partitions and buckets, such as each partition's epoch.
#[derive(Debug, Default)]
pub struct Facts {
    partitions: PartitionMap<StoredFact>,
    buckets: HashMap<BucketId, StoredFact>,
}

impl Facts {
    pub fn get(&self, key: &FactKey) -> Option<&FactEntry> {
        let held = match FactScope::of(*key) {
            FactScope::Partition(partition) => self.partitions.get(&partition),
            FactScope::Bucket(bucket) => self.buckets.get(&bucket),
        };
        let (_, fact) = held?.iter().find(|(of, _)| of == key)?;
        Some(fact)
    }

    pub fn insert(&mut self, key: FactKey, fact: FactEntry) {
        invariant!(
            self.get(&key).is_none_or(|old| old.value <= fact.value),
            "{key:?} goes back to {fact:?}"
        );
        let held = match FactScope::of(key) {
            FactScope::Partition(partition) => self.partitions.entry(partition).or_default(),
            FactScope::Bucket(bucket) => self.buckets.entry(bucket).or_default(),
        };
        held.retain(|(of, _)| *of != key);
        // Most partitions and buckets have only one or two facts, so allocate no spare capacity.
        held.reserve_exact(1);
        held.push((key, fact));
    }

    pub fn iter(&self) -> impl Iterator<Item = (&FactKey, &FactEntry)> {
        let all = self.partitions.values().chain(self.buckets.values());
        all.flatten().map(|one| (&one.0, &one.1))
    }

    pub fn keys(&self) -> impl Iterator<Item = &FactKey> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn of_partition(&self, partition: PartitionId) -> PartitionFacts {
        let mut facts = PartitionFacts::default();
        let Some(held) = self.partitions.get(&partition) else {
            return facts;
        };
        for (key, fact) in held {
            let time = fact.value.time;
            match key {
                FactKey::Floor(_) => facts.floor = fact.value,
                FactKey::Bound(_) => facts.bound = time,
                FactKey::Epoch(_) => facts.epoch = Epoch(time.0),
                FactKey::Joined(_) => facts.joined = Epoch(time.0),
                FactKey::Synced(_) => facts.synced = Epoch(time.0),
                // Stored as the epoch plus one, so that zero means none.
                FactKey::Lost(_) => facts.lost = time.0.checked_sub(1).map(Epoch),
                FactKey::Generation(_) => {}
            }
        }
        facts
    }
}

impl FromIterator<(FactKey, FactEntry)> for Facts {
    fn from_iter<I: IntoIterator<Item = (FactKey, FactEntry)>>(all: I) -> Self {
        let mut facts = Self::default();
        for (key, fact) in all {
            facts.insert(key, fact);
        }
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::location::{Location, Position};
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::hlc::Timestamp;

    fn fact(time: u64) -> FactEntry {
        FactEntry {
            value: Ballot {
                time: Timestamp(time),
                ..Ballot::ZERO
            },
            location: Location {
                position: Position::default(),
                meta_len: 0,
                payload_len: 0,
            },
        }
    }

    #[test]
    fn a_fact_replaces_that_of_its_key_and_no_other() {
        let (one, other) = (PartitionId(1), PartitionId(2));
        let facts = Facts::from_iter([
            (FactKey::Epoch(one), fact(3)),
            (FactKey::Lost(one), fact(2)),
            (FactKey::Joined(other), fact(9)),
            (FactKey::Epoch(one), fact(4)),
        ]);
        let expected = PartitionFacts {
            epoch: Epoch(4),
            lost: Some(Epoch(1)),
            ..PartitionFacts::default()
        };
        assert_eq!(facts.of_partition(one), expected);
        assert_eq!(facts.get(&FactKey::Epoch(one)), Some(&fact(4)));
        assert_eq!(facts.get(&FactKey::Joined(one)), None);
        assert_eq!(facts.keys().count(), 3);
    }
}
