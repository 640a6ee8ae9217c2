//! Makes a partition's new members refuse the same outdated writes as its old members. The new members take over ("adopt") three
//! limits:
//!
//! - The *floor* bars writes whose ballots are too low.
//! - The *birth bound* bars writes that began too long ago.
//! - A bucket's *generation* bars writes that rely on outdated settings of that bucket.
//!
//! During the move, a member asks a majority of the old members, and adopts the highest value of each limit. A new member also
//! adopts their Paxos promises, and only then votes.
//!
//! Members that stay through the move adopt the limits too. Suppose that a member was down when a limit was raised, and the
//! partition then shrinks to only that member. Without adoption, the raise would be lost.

use super::{Batch, Joiner};
use crate::replica::{Adoption, Learning};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Member, Row};
use ringfort_ring::quorum::{Replica, majority};
use ringfort_types::id::BucketId;
use ringfort_wire::message::{SyncFactsReply, SyncFactsRequest};
use std::collections::{BTreeMap, BTreeSet};

/// How far another disk's ballots may plausibly be ahead of this node's clock, in milliseconds. A ballot that is further ahead
/// comes from a wrong clock.
///
/// One second is normal, because a disk records its Paxos promises that far in advance. The other nine are an ample margin for
/// clock skew.
const SANE_AHEAD_MS: u64 = 10_000;

/// What the old members of moving partitions have reported about which writes they refuse as outdated. This disk must refuse the
/// same writes.
struct OldMemberReports {
    adoptions: Vec<(Learning, Adoption)>,
    generations: Vec<(BucketId, Generation)>,
}

impl Joiner {
    /// Makes the disk a voting member of the batch's partitions. The disk first learns from the old members which outdated writes
    /// to refuse.
    ///
    /// Any rows from an earlier membership are deleted from the disk. The deletion waits until a majority of the old members has
    /// answered. Without a majority, those rows may be the last copy, and a forced recovery may need them.
    pub(super) async fn adopt(&self, layout: &Layout, batch: &mut Batch<'_>) {
        let all: Vec<_> = batch.under_way().map(|one| one.partition).collect();
        Box::pin(self.settle_before_refill(layout, batch)).await;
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

    /// Repairs the rows on which the other members disagree, before a damaged disk deletes its own. Otherwise a write that it has
    /// acknowledged could be left on one disk. That disk may even be dead, and still answer from memory.
    async fn settle_before_refill(&self, layout: &Layout, batch: &mut Batch<'_>) {
        let disk = batch.disk;
        let is_due = |one: &&Learning| {
            one.old.iter().any(|old| old.disk == disk.id())
                && !disk.engine().digest(one.partition).rows.is_empty()
                && layout
                    .row(one.partition)
                    .is_some_and(can_write_before_refill)
        };
        let due: Vec<Learning> = batch.under_way().filter(is_due).cloned().collect();
        let mut refills = Batch::new(layout, disk, due, batch.limiter);
        self.copy_rows(&mut refills).await;
        batch.failed.append(&mut refills.failed);
    }

    /// Asks the old members which outdated writes to refuse, for the partitions that this disk keeps during the move. The disk
    /// may have been down when the other members began to refuse those writes.
    pub(super) async fn adopt_as_stayer(&self, layout: &Layout, batch: &mut Batch<'_>) {
        // Skip the partitions that the disk joined in this move. It took over their limits when it began to vote there.
        let stays = |one: &&Learning| one.own.joined < one.epoch;
        let staying: Vec<Learning> = batch.under_way().filter(stays).cloned().collect();
        if staying.is_empty() {
            return;
        }
        let mut of_them = Batch::new(layout, batch.disk, staying, batch.limiter);
        // Leave out the old members' Paxos promises. A promise holds only within one epoch (version of the partition's
        // membership), and the move has begun a new one.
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

    /// Asks the old members of a batch's partitions which outdated writes they refuse. Marks a partition as failed if no majority
    /// answers.
    ///
    /// The result has a floor for each partition: writes with ballots up to the floor are refused. If `promises` is set, the
    /// floor also covers every ballot that the old members may have promised in Paxos.
    ///
    /// A member whose clock was once wrong may report a ballot far in the future. Adopting that ballot would make this disk
    /// refuse normal ballots until that date. So such a reply is ignored if the other replies form a majority.
    ///
    /// If the reply has to be used, writes still succeed: a refused writer retries with a ballot above the adopted one.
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

        // Go through the replies from the lowest ballot up, so that a ballot far in the future is used only if a majority needs
        // that reply.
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

    /// Asks one disk which writes it refuses as outdated. Returns `None` if any request fails.
    ///
    /// The reply has the limits on writes for each partition in `asked`. It also has every bucket's generation (settings
    /// version). Fetching all generations may take several requests.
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
        // Fetch the remaining pages of bucket generations, and ignore the rest of each reply. It does not matter if a partition's
        // members change meanwhile. Generations never fall, so later pages are at least as up to date as the first.
        while reply.has_more {
            let last = reply.generations.last().map(|(bucket, _)| *bucket);
            let (mut more, _) = self.ask(node, request(last)).await.ok()?;
            reply.has_more = more.has_more && !more.generations.is_empty();
            reply.generations.append(&mut more.generations);
        }
        Some(reply)
    }
}

/// Whether a move's new members have a majority without the disks that are being refilled.
fn can_write_before_refill(row: &Row) -> bool {
    let (old, new) = row.members.sets();
    let can_vote = |one: &&Member| old.contains(one) || old.iter().all(|it| it.disk != one.disk);
    new.iter().filter(can_vote).count() >= majority(new.len())
}
