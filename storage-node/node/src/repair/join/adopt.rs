//! Takes over ("adopts") the limits by which a partition's old members refuse outdated writes: the floor, the birth bound and
//! the buckets' generations. A member takes the highest values from a majority of the old members, in the epoch of the move. A
//! new member also takes over their promises, and only then votes.
//!
//! Members that stay through the move adopt too, because they may have been down when a limit was raised. If the number of
//! replicas changes, such members alone could form a majority of the new set, and the limit would be lost.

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

/// How far ahead of this node's clock a healthy disk's promises and floors can be, in milliseconds. This allows for the second
/// that a disk promises in advance, for clock skew, and for an ample margin.
const SANE_AHEAD_MS: u64 = 10_000;

/// What the old members of a batch's partitions reported.
struct OldMemberReports {
    adoptions: Vec<(Learning, Adoption)>,
    generations: Vec<(BucketId, Generation)>,
}

impl Joiner {
    /// Takes over the old members' limits for the batch's partitions, and lets the disk vote in them.
    ///
    /// Rows left from an earlier membership are deleted first, but only once a majority of the old members has answered.
    /// Otherwise they may be the last copy, which a forced recovery can use.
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

    /// Takes over the old members' limits in the partitions of which the disk was already a member before the move. It may have
    /// been down when they were raised.
    pub(super) async fn adopt_as_stayer(&self, layout: &Layout, batch: &mut Batch<'_>) {
        // A member that joined with this move has already taken over the limits, when it began to vote.
        let stays = |one: &&Learning| one.own.joined < one.epoch;
        let staying: Vec<Learning> = batch.under_way().filter(stays).cloned().collect();
        if staying.is_empty() {
            return;
        }
        let mut of_them = Batch::new(layout, batch.disk, staying, batch.limiter);
        // The old members' promises are not needed here, because a promise binds only in the epoch in which it was made.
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

    /// Asks the old members of a batch for their limits, and fails the partitions in which no majority answers. If `promises`
    /// is set, the returned floors also cover every ballot that the old members may have promised.
    ///
    /// A disk whose clock was once wrong may have promised ballots far in the future. A member that took this over would refuse
    /// normal ballots until that time. So such an answer is used only if it is needed for a majority. Writers then choose
    /// ballots above that promise, as they already do for the old members.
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

        // Take the lowest floors first, so that one far in the future is used only if a majority needs it.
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

    /// Fetches one disk's limits for the `asked` partitions, and the generations of all buckets, which may take several pages.
    /// Returns `None` if any request fails.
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
        // Only the first reply needs to confirm the epochs. Generations never fall, so the later pages are at least as recent.
        while reply.has_more {
            let last = reply.generations.last().map(|(bucket, _)| *bucket);
            let (mut more, _) = self.ask(node, request(last)).await.ok()?;
            reply.has_more = more.has_more && !more.generations.is_empty();
            reply.generations.append(&mut more.generations);
        }
        Some(reply)
    }
}
