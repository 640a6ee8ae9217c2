//! What a member adopts from the old members before it counts: the highest floor, birth bound and generations of a majority of
//! them, in the epoch of the move. A member that does not vote yet also adopts their promises, and then votes.
//!
//! Members that stay do this too. They may have been down when a majority of the old set raised a value, and if the two sets
//! differ in size, they may form a majority of the new set that includes none of that majority.

use super::{Batch, Joiner};
use crate::replica::{Adoption, Learning};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::BucketId;
use ringfort_wire::message::{SyncFactsReply, SyncFactsRequest};
use std::collections::{BTreeMap, BTreeSet};

/// How far a healthy disk's promises and floors can be ahead of this node's clock, in milliseconds: a horizon, the skew between
/// two clocks, and an ample margin.
const SANE_AHEAD_MS: u64 = 10_000;

/// What the old members of a batch's partitions reported.
struct OldMemberReports {
    adoptions: Vec<(Learning, Adoption)>,
    generations: Vec<(BucketId, Generation)>,
}

impl Joiner {
    /// Adopts for partitions in which the disk does not vote yet. Rows left from an earlier membership are deleted first, but only
    /// once a majority of the old members has answered: otherwise they may be the last copy, which a recovery can use.
    pub(super) async fn adopt(&self, batch: &mut Batch<'_>) {
        let all: Vec<_> = batch.under_way().map(|one| one.partition).collect();
        let heard = self.ask_old_members(batch, true).await;
        let is_heard = |partition: &PartitionId| !batch.failed.contains_key(partition);
        let partitions: Vec<_> = all.into_iter().filter(is_heard).collect();
        if let Err(error) = batch.disk.discard_rows(&partitions).await {
            for partition in partitions {
                batch.fail(partition, error.to_string());
            }
            return;
        }
        let done = batch
            .disk
            .adopt_as_new(&heard.adoptions, &heard.generations)
            .await;
        if let Err(error) = done {
            for (one, _) in heard.adoptions {
                batch.fail(one.partition, error.to_string());
            }
        }
    }

    /// Adopts for partitions of a batch in which the disk has voted since before the move.
    pub(super) async fn adopt_as_stayer(&self, layout: &Layout, batch: &mut Batch<'_>) {
        // A member that joined in the epoch of the move has already adopted in it.
        let stays = |one: &&Learning| one.own.joined < one.epoch;
        let staying: Vec<Learning> = batch.under_way().filter(stays).cloned().collect();
        if staying.is_empty() {
            return;
        }
        let mut of_them = Batch::new(layout, batch.disk, staying, batch.limiter);
        // Their promises are not needed: a promise binds only in the epoch in which it was made.
        let heard = self.ask_old_members(&mut of_them, false).await;
        let done = batch.disk.adopt_facts(&heard.adoptions, &heard.generations);
        if let Err(error) = done.await {
            for (one, _) in heard.adoptions {
                of_them.fail(one.partition, error.to_string());
            }
        }
        for (partition, why) in of_them.failed {
            batch.fail(partition, why);
        }
    }

    fn latest_sane(&self) -> Timestamp {
        let now_ms = self.coordinator.environment().now_ms();
        Timestamp::from_ms(now_ms).plus_ms(SANE_AHEAD_MS)
    }

    /// Asks the old members of a batch, and fails the partitions in which no majority answers. With `promises`, the floors also
    /// cover whatever the old members may have promised.
    ///
    /// A disk whose clock was once far ahead has promised far ahead, and a member that adopts that refuses normal ballots until
    /// then. So such a disk counts only if the others are not a majority. Writes then move past its promise, as they do on the
    /// old members.
    async fn ask_old_members(&self, batch: &mut Batch<'_>, promises: bool) -> OldMemberReports {
        let learning: Vec<Learning> = batch.under_way().cloned().collect();
        let mut said = Vec::new();
        let mut generations: BTreeMap<BucketId, Generation> = BTreeMap::new();
        for (disk, source) in &batch.sources {
            let asked: Vec<_> = learning
                .iter()
                .filter_map(|one| Some((*source.of.get(&one.partition)?, one.partition, one.epoch)))
                .collect();
            let Some(reply) = self.facts_of(source.node, &asked).await else {
                continue;
            };
            for (bucket, generation) in reply.generations {
                let held = generations.entry(bucket).or_default();
                *held = (*held).max(generation);
            }
            let promised = match promises {
                true => Ballot::last_at(reply.horizon),
                false => Ballot::ZERO,
            };
            for ((_, partition, _), facts) in asked.iter().zip(reply.facts) {
                if let Some((floor, bound)) = facts {
                    said.push((floor.max(promised), bound, *partition, *disk));
                }
            }
        }
        said.sort_unstable();
        let latest = self.latest_sane();
        let mut answered = BTreeSet::new();
        let mut adoptions: BTreeMap<PartitionId, Adoption> = BTreeMap::new();
        for (floor, bound, partition, disk) in said {
            if floor.time > latest && batch.has_majority(partition, &answered) {
                continue;
            }
            answered.insert((partition, disk));
            let adoption = adoptions.entry(partition).or_default();
            adoption.floor = adoption.floor.max(floor);
            adoption.bound = adoption.bound.max(bound);
        }
        batch.require_majority(&answered, "reported the state to adopt");
        let adoptions = learning.into_iter().filter_map(|one| {
            let adoption = *adoptions.get(&one.partition)?;
            (!batch.failed.contains_key(&one.partition)).then_some((one, adoption))
        });
        OldMemberReports {
            adoptions: adoptions.collect(),
            generations: generations.into_iter().collect(),
        }
    }

    /// One disk's facts, with the generations of all buckets; `None` if any page fails.
    pub(super) async fn facts_of(
        &self,
        node: NodeId,
        asked: &[(Replica, PartitionId, Epoch)],
    ) -> Option<SyncFactsReply> {
        let request = |after| SyncFactsRequest {
            replicas: asked.to_vec(),
            after,
        };
        let (mut reply, _) = self.ask(node, request(None)).await.ok()?;
        // The first answer establishes the disk's epochs. Every later page reflects what it has held since then.
        while reply.has_more {
            let last = reply.generations.last().map(|(bucket, _)| *bucket);
            let (mut more, _) = self.ask(node, request(last)).await.ok()?;
            reply.has_more = more.has_more && !more.generations.is_empty();
            reply.generations.append(&mut more.generations);
        }
        Some(reply)
    }
}
