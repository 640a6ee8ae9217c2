//! Merges all copies of a restored partition into a member, before it votes (docs/internals/design/restores.md). Every step may
//! be repeated, and the identity is adopted last.

mod chunks;
mod rows;

use super::Joiner;
use crate::replica::{Adoption, DiskReplica, Learning};
use futures_util::future::join_all;
use ringfort_jobs::report;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Generation, PartitionId, Shard};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::merkle::Leaves;
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::quorum::Replica;
use ringfort_ring::restore::{ANY_EPOCH, PartitionCopy, choose_copies, merges};
use ringfort_types::id::{BucketId, Payload};
use ringfort_wire::message::{Call, DigestsRequest, LeafSet, SurveyCopyRequest};
use std::collections::BTreeMap;

type MergeResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The merge of some partitions into one disk.
struct Merge<'a> {
    joiner: &'a Joiner,
    disk: &'a DiskReplica,
    layout: &'a Layout,
    partitions: BTreeMap<PartitionId, Learning>,
}

/// What all disks hold of these partitions.
#[derive(Default)]
struct Survey {
    copies: BTreeMap<PartitionId, Vec<PartitionCopy>>,
    /// The leaves of rows, and of chunks, in which a copy differs from this disk.
    differing: BTreeMap<(PartitionId, DiskId), (u32, u32)>,
    adoptions: BTreeMap<PartitionId, Adoption>,
    generations: BTreeMap<BucketId, Generation>,
}

impl Joiner {
    /// Merges what the disk has yet to merge. Returns whether nothing is left.
    pub(crate) async fn merge(&self, disk: &DiskReplica, layout: &Layout) -> bool {
        let learning = |&(partition, own): &(PartitionId, Replica)| {
            let epoch = layout.row(partition)?.epoch;
            let old = layout.old_members(partition);
            let old = old.or_else(|| Some(layout.rule(partition)?.members()))?;
            let learning = Learning {
                partition,
                epoch,
                own,
                old,
            };
            learning.old.contains(&own).then_some((partition, learning))
        };
        for some in disk.unmerged().chunks(DigestsRequest::MAX) {
            let partitions = some.iter().filter_map(learning).collect();
            let merge = Merge {
                joiner: self,
                disk,
                layout,
                partitions,
            };
            if let Err(error) = Box::pin(merge.run()).await {
                tracing::warn!(%error, disk = %disk.id(), "cannot merge the restored copies yet; trying again");
                report::error(error);
            }
        }
        disk.unmerged().is_empty()
    }

    /// Whether a member may still need the rows of a disk that has left the partition.
    pub(crate) async fn awaits_merge(&self, layout: &Layout, partition: PartitionId) -> bool {
        let members = layout.rule(partition).map(|rule| rule.members());
        for Replica { disk, joined } in members.unwrap_or_default() {
            if let Some(node) = layout.node_of(disk).filter(|_| merges(joined)) {
                let partitions = vec![partition];
                let asked = self.ask(node.id, SurveyCopyRequest { disk, partitions });
                if !asked.await.is_ok_and(|(reply, _)| reply.joined == [joined]) {
                    return true;
                }
            }
        }
        false
    }
}

impl Merge<'_> {
    async fn run(&self) -> MergeResult<()> {
        let mut survey = self.survey().await?;
        self.merge_rows(&survey).await?;
        // Another member may have set a key aside meanwhile, in a leaf that did not differ.
        let system = partition_of_shard([0; 16], Shard(0), self.layout.standard_partitions());
        let mut again = self.survey().await?;
        again.copies.retain(|partition, _| *partition == system);
        self.merge_rows(&again).await?;
        self.merge_chunks(&survey).await?;
        let mut adoption = |id: &PartitionId| survey.adoptions.remove(id).unwrap_or_default();
        let all = self.partitions.iter();
        let adoptions: Vec<_> = all.map(|(id, it)| (it.clone(), adoption(id))).collect();
        let generations = Vec::from_iter(survey.generations);
        self.disk.adopt_as_new(&adoptions, &generations).await?;
        for it in self.partitions.values() {
            self.disk.open_merged(it.partition, it.own);
        }
        Ok(())
    }

    /// Every disk must answer, unless it is out. Even then it is read if it was restored: it may have failed after its copy.
    async fn survey(&self) -> MergeResult<Survey> {
        let partitions = Vec::from_iter(self.partitions.keys().copied());
        let asked = self.layout.disks.iter().map(|entry| {
            let (disk, partitions) = (entry.id, partitions.clone());
            self.ask(disk, SurveyCopyRequest { disk, partitions })
        });
        let answers = join_all(Vec::from_iter(asked)).await;
        let mut survey = Survey::default();
        for (entry, answer) in self.layout.disks.iter().zip(answers) {
            let was_member = answer.as_ref().is_ok_and(|it| !it.0.mark.rows.is_empty());
            if entry.standing == DiskStanding::Out && !was_member {
                continue;
            }
            let (disk, (mut reply, _)) = (entry.id, answer?);
            let replicas = Vec::from_iter(partitions.iter().map(|id| (any(disk), *id, ANY_EPOCH)));
            let node = self.layout.node_of(disk).ok_or("a disk has no node")?;
            let facts = self.joiner.facts_of(node.id, &replicas).await;
            let facts = facts.ok_or_else(|| format!("{} does not answer", node.name))?;
            let (sums, _) = self.ask(disk, DigestsRequest { replicas }).await?;
            for (bucket, generation) in facts.generations {
                let highest = survey.generations.entry(bucket).or_default();
                *highest = generation.max(*highest);
            }
            let all = partitions.iter().zip(reply.joined);
            for ((&id, joined), (held, sums)) in all.zip(facts.facts.into_iter().zip(sums.digests))
            {
                let ((floor, bound), sums) = held.zip(sums).ok_or("a disk hides its copy")?;
                if joined.0 == 0 && sums.rows.is_empty() && sums.chunks.is_empty() {
                    continue;
                }
                let highest = survey.adoptions.entry(id).or_default();
                highest.floor = highest.floor.max(floor).max(Ballot::last_at(facts.horizon));
                highest.bound = highest.bound.max(bound);
                let (own, past) = (self.disk.engine().digest(id), reply.mark.rows.remove(&id));
                let rows = differing(&own.rows, &sums.rows, past.is_some());
                let chunks = differing(&own.chunks, &sums.chunks, false);
                survey.differing.insert((id, disk), (rows, chunks));
                let copy = PartitionCopy {
                    disk,
                    joined,
                    floor,
                    past,
                };
                survey.copies.entry(id).or_default().push(copy);
            }
        }
        for (id, copies) in &mut survey.copies {
            if self.layout.pool_of(*id).is_none() {
                choose_copies(&self.partitions[id].old, copies);
            }
        }
        Ok(survey)
    }

    async fn ask<C: Call>(&self, disk: DiskId, request: C) -> MergeResult<(C::Reply, Payload)> {
        let node = self.layout.node_of(disk).ok_or("a disk has no node")?;
        let answer = self.joiner.ask(node.id, request).await;
        Ok(answer.map_err(|error| format!("disk {disk} of {}: {error}", node.name))?)
    }
}

impl Survey {
    /// What to scan on each disk, given the leaves to scan in each copy.
    fn scans(
        &self,
        leaves: impl Fn(PartitionId, &PartitionCopy) -> u32,
    ) -> BTreeMap<DiskId, Vec<LeafSet>> {
        let mut scans: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (&partition, copies) in &self.copies {
            for copy in copies.iter().filter(|it| leaves(partition, it) != 0) {
                scans.entry(copy.disk).or_default().push(LeafSet {
                    to: any(copy.disk),
                    partition,
                    epoch: ANY_EPOCH,
                    leaves: leaves(partition, copy),
                });
            }
        }
        scans
    }
}

const fn any(disk: DiskId) -> Replica {
    let joined = ANY_EPOCH;
    Replica { disk, joined }
}

fn differing(own: &Leaves, theirs: &[u64], counts_absence: bool) -> u32 {
    match Leaves::from_sums(theirs) {
        Some(theirs) if counts_absence => own.differing(&theirs),
        Some(theirs) => own.differing(&theirs) & theirs.occupied(),
        None => u32::MAX,
    }
}
