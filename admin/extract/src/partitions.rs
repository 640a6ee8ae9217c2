//! What the disks' own facts say without a layout: which partitions they cover, and which of them are out of date. Pure.

use crate::register::Register;
use ringfort_engine::PartitionFacts;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Epoch, PartitionId, Shard};
use ringfort_ring::layout::{Layout, Member};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::begins_empty;
use ringfort_ring::restore::{PartitionCopy, PastRow, choose_copies};
use ringfort_types::id::BucketId;
use std::collections::{BTreeMap, BTreeSet};

/// A field of [`PartitionFacts`]. Its highest value counts.
#[derive(Clone, Copy)]
pub(crate) enum Fact {
    Floor(Ballot),
    Epoch(Epoch),
    Joined(Epoch),
    Synced(Epoch),
    Lost(Epoch),
    /// `cluster restore` has ended the replica's right to vote, but kept its data. Must be noted after all joins.
    Restored(Epoch),
}

/// The facts of each disk in each partition.
pub(crate) struct Partitions {
    /// How many partitions hold keys. Those of pools and storage classes follow them.
    pub(crate) count: u32,
    ids: Vec<DiskId>,
    /// Each disk's latest join in any partition.
    last_joins: Vec<Epoch>,
    facts: BTreeMap<PartitionId, BTreeMap<usize, PartitionFacts>>,
}

impl Partitions {
    /// `seen` are the partitions of all keys, and whether they are the catalog's.
    pub(crate) fn new(ids: Vec<DiskId>, seen: &[(PartitionId, bool)]) -> Self {
        Self {
            count: infer_count(seen),
            last_joins: vec![Epoch(0); ids.len()],
            ids,
            facts: BTreeMap::new(),
        }
    }

    pub(crate) fn note(&mut self, disk: usize, partition: PartitionId, fact: Fact) {
        let facts = self
            .facts
            .entry(partition)
            .or_default()
            .entry(disk)
            .or_default();
        match fact {
            Fact::Floor(floor) => facts.floor = facts.floor.max(floor),
            Fact::Epoch(epoch) => facts.epoch = facts.epoch.max(epoch),
            Fact::Joined(epoch) => {
                facts.joined = facts.joined.max(epoch);
                self.last_joins[disk] = self.last_joins[disk].max(epoch);
            }
            Fact::Synced(epoch) => facts.synced = facts.synced.max(epoch),
            // The disk drops no data before it has joined the restored cluster.
            Fact::Restored(epoch) if self.last_joins[disk] <= epoch => {}
            Fact::Lost(epoch) | Fact::Restored(epoch) => facts.lost = facts.lost.max(Some(epoch)),
        }
    }

    /// How many partitions have no full replica on these disks. Their keys are missing without a trace.
    pub(crate) fn uncovered(&self) -> u64 {
        self.copies().map(|it| u64::from(it == 0)).sum()
    }

    /// How many partitions are covered, but could have taken writes without any of these disks. The disks in `holed` cannot
    /// vouch for a write.
    pub(crate) fn in_minority(&self, layout: &Layout, holed: &BTreeSet<DiskId>) -> u64 {
        let rows = (0..self.count).map(PartitionId).zip(&layout.rows);
        let short = rows.filter(|(partition, row)| {
            let full = self
                .disks(*partition)
                .filter(|(_, facts)| is_full_replica(facts));
            let full: Vec<DiskId> = full.map(|(disk, _)| self.ids[*disk]).collect();
            let members = row
                .deciders()
                .iter()
                .filter_map(|it| layout.disks.get(usize::from(it.disk)));
            !full.is_empty()
                && members
                    .filter(|it| !full.contains(&it.id) || holed.contains(&it.id))
                    .count()
                    > row.deciders().len() / 2
        });
        short.count() as u64
    }

    /// The former members whose rows a restore ignores, each with its partition. `then` is the layout that the logs belong to.
    pub(crate) fn left_out(
        &self,
        then: &Layout,
        newest: &Layout,
        holed: &BTreeSet<DiskId>,
    ) -> BTreeSet<(usize, PartitionId)> {
        let id_in = |layout: &Layout, it: &Member| Some(layout.disks.get(usize::from(it.disk))?.id);
        let mut left_out = BTreeSet::new();
        for (partition, (row, newest_row)) in (0..self.count)
            .map(PartitionId)
            .zip(then.rows.iter().zip(&newest.rows))
        {
            let mut copies = Vec::from_iter(self.disks(partition).map(|(disk, facts)| {
                let disk = self.ids[*disk];
                let joined = facts.joined;
                let is_voter = row
                    .deciders()
                    .iter()
                    .any(|it| id_in(then, it) == Some(disk) && it.joined == joined);
                let past = (is_voter && facts.epoch == row.epoch).then(|| PastRow {
                    epoch: row.epoch,
                    joined,
                    holders: row.holders().filter_map(|it| id_in(then, it)).collect(),
                });
                PartitionCopy {
                    disk,
                    joined,
                    past,
                    has_holes: holed.contains(&disk),
                    ..PartitionCopy::default()
                }
            }));

            // The restore gives the members an epoch that no copy has joined yet.
            let joined = Epoch(u64::MAX);
            let members = newest_row
                .deciders()
                .iter()
                .filter_map(|it| id_in(newest, it));
            choose_copies(
                &Vec::from_iter(members.map(|disk| Replica { disk, joined })),
                &mut copies,
            );
            for (disk, _) in self.disks(partition) {
                if copies.iter().all(|it| it.disk != self.ids[*disk]) {
                    left_out.insert((*disk, partition));
                }
            }
        }
        left_out
    }

    /// The fewest full replicas that any partition has on these disks.
    pub(crate) fn copies_min(&self) -> usize {
        self.copies().min().unwrap_or(0)
    }

    fn copies(&self) -> impl Iterator<Item = usize> {
        (0..self.count).map(|number| {
            let full = self
                .disks(PartitionId(number))
                .filter(|(_, facts)| is_full_replica(facts));
            full.map(|(disk, _)| self.ids.get(*disk))
                .collect::<BTreeSet<_>>()
                .len()
        })
    }

    /// Whether a replica that is later than all holders lacks the register, and has collected tombstones above its ballot. It has
    /// either dropped this one's tombstone, or missed the write.
    pub(crate) fn is_perhaps_deleted(&self, register: &Register) -> bool {
        let Some(newest) = register.records.first() else {
            return false;
        };
        let (holders, others): (Vec<_>, Vec<_>) = self
            .disks(newest.partition)
            .partition(|(disk, _)| register.holders.contains(*disk));
        others.iter().any(|(_, other)| {
            let is_later =
                |held: &PartitionFacts| other.floor > held.floor || other.epoch > held.epoch;
            is_full_replica(other)
                && other.floor >= newest.ballot
                && holders
                    .iter()
                    .all(|(_, held)| is_later(held) || held.is_lost())
        })
    }

    fn disks(&self, partition: PartitionId) -> impl Iterator<Item = (&usize, &PartitionFacts)> {
        self.facts.get(&partition).into_iter().flatten()
    }
}

/// Whether the disk has finished joining, and has not left. The first members, and those that a recovery has placed, copy nothing.
fn is_full_replica(facts: &PartitionFacts) -> bool {
    let joined = facts.joined;
    let is_placed = joined == Epoch(1)
        || begins_empty(joined)
        || ringfort_ring::restore::merges(joined)
        || begins_empty(Epoch(joined.0.saturating_add(1)));
    joined > Epoch(0) && !facts.is_lost() && (is_placed || facts.synced >= joined)
}

/// The lowest count that has all these partitions, and puts the catalog where it was seen.
fn infer_count(seen: &[(PartitionId, bool)]) -> u32 {
    let highest = seen.iter().map(|(partition, _)| partition.0).max();
    let least = highest.unwrap_or(0).saturating_add(1);
    let most = u32::try_from(Layout::MAX_PARTITIONS).unwrap_or(least);
    let catalog = seen
        .iter()
        .find(|(_, is_catalog)| *is_catalog)
        .map(|it| it.0);
    let fits =
        |count: &u32| Some(partition_of_shard(BucketId::SYSTEM.0, Shard(0), *count)) == catalog;
    (least..=most).find(fits).unwrap_or(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalog_shows_partitions_above_the_highest_that_was_seen() {
        let seen = [(PartitionId(280), true), (PartitionId(3_900), false)];
        assert_eq!(infer_count(&seen), 4_096);
        assert_eq!(infer_count(&seen[1..]), 3_901);
    }

    #[test]
    fn a_former_member_is_left_out_once_the_members_have_seen_it_leave() {
        use ringfort_ring::id::{ClusterId, NodeId};
        use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
        let ids = [1, 2].map(DiskId::from_u128);
        let node = NodeSpec {
            id: NodeId::from_u128(1),
            name: "n1".to_owned(),
            address: "a:1".to_owned(),
            zone: String::new(),
            disks: vec![DiskSpec {
                id: ids[0],
                capacity_bytes: 1,
            }],
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 1,
            control: vec![node.id],
            nodes: vec![node],
        };
        let mut layout = ringfort_ring::assign::first_layout(&topology, 16).unwrap();
        layout.rows[0].epoch = Epoch(5);

        let partition = PartitionId(0);
        let mut partitions = Partitions::new(ids.to_vec(), &[]);
        for disk in 0..2 {
            partitions.note(disk, partition, Fact::Joined(Epoch(1)));
        }
        let (none, member) = (BTreeSet::new(), BTreeSet::from([ids[0]]));
        assert!(partitions.left_out(&layout, &layout, &none).is_empty());
        partitions.note(0, partition, Fact::Epoch(Epoch(5)));
        assert_eq!(
            partitions.left_out(&layout, &layout, &none),
            BTreeSet::from([(1, partition)])
        );
        // A hole in the member's copy may hide what the former member has.
        assert!(partitions.left_out(&layout, &layout, &member).is_empty());
    }

    #[test]
    fn a_disk_covers_a_partition_from_its_sync_until_it_leaves() {
        let mut partitions = Partitions::new(vec![DiskId::default()], &[]);
        for (fact, uncovered) in [
            (Fact::Epoch(Epoch(1)), 1),
            (Fact::Joined(Epoch(1)), 0),
            (Fact::Lost(Epoch(1)), 1),
            (Fact::Joined(Epoch(5)), 1),
            (Fact::Synced(Epoch(5)), 0),
            (Fact::Joined(Epoch(999_999_999)), 0),
        ] {
            partitions.note(0, PartitionId(0), fact);
            assert_eq!(partitions.uncovered(), uncovered);
        }
    }
}
