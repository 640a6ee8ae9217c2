//! Merges a partition's replicas after the disks were restored from backups of different ages
//! (docs/internals/design/restores.md). Each member collects the rows and chunks from all restored disks, and only then starts
//! voting. Every step is safe to repeat.
//!
//! A salvage of damaged disks uses the same merge, but reads only the partition's members (docs/internals/design/restores.md).

mod rows;

use super::{Joiner, PIECE};
use crate::replica::{Adoption, DiskReplica, Learning, PoolSlot};
use futures_util::future::try_join_all;
use ringfort_jobs::report;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control::place;
use ringfort_ring::id::{DiskId, Generation, PartitionId, Shard};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeStanding};
use ringfort_ring::merkle::Leaves;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::quorum::Replica;
use ringfort_ring::restore::{ANY_EPOCH, PartitionCopy, choose_copies, merges};
use ringfort_ring::salvage::CopyState;
use ringfort_types::id::{BucketId, Payload};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{
    Call, DigestsRequest, FetchChunkReply, FetchChunkRequest, LeafSet, Preparation,
    ScanChunksRequest, SurveyCopyReply, SurveyCopyRequest, SurveyPreparationRequest,
    SurveyRecoveryRequest, SyncStatusRequest,
};
use std::collections::{BTreeMap, BTreeSet};

const CHUNKS_AT_ONCE: usize = 4;
/// The error of a record that will stay unreadable. It must not keep a partition closed.
const DAMAGED: &[NodeErrorCode] = &[NodeErrorCode::Corrupt];
/// The same, or an error that may pass.
const UNREADABLE: &[NodeErrorCode] = &[NodeErrorCode::Corrupt, NodeErrorCode::Io];

type MergeResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

struct Merge<'a> {
    joiner: &'a Joiner,
    disk: &'a DiskReplica,
    layout: &'a Layout,
    partitions: BTreeMap<PartitionId, Learning>,
}

/// What all disks hold of the partitions that are being merged.
#[derive(Default)]
struct Survey {
    copies: BTreeMap<PartitionId, Vec<PartitionCopy>>,
    /// The disks that hold data but are no members, including those that are left out of `copies`. They delete their data after
    /// the merge, and may have the only intact record of a row or chunk.
    former: BTreeMap<PartitionId, Vec<FormerCopy>>,
    /// Where the other disks differ from this disk. There is one entry for each partition on each disk.
    differing: BTreeMap<(PartitionId, DiskId), DifferingLeaves>,
    adoptions: BTreeMap<PartitionId, Adoption>,
    generations: BTreeSet<(BucketId, Generation)>,
}

/// Bit masks of the leaves (subdivisions of a partition) in which two copies differ.
struct DifferingLeaves {
    rows: u32,
    chunks: u32,
}

/// What a former member holds of a partition, as bit masks of the leaves that are not empty.
struct FormerCopy {
    disk: DiskId,
    rows: u32,
    chunks: u32,
}

/// Which of another disk's chunks this disk takes.
#[derive(Clone, Copy)]
enum Wanted {
    /// Those that it lacks.
    Missing,
    /// Those that it has, but cannot read.
    Damaged,
}

impl Joiner {
    /// Merges the other disks' data into this disk's partitions after a restore from backups. Skips the partitions that are
    /// already merged. Returns whether all partitions are merged now.
    pub(crate) async fn merge(&self, disk: &DiskReplica, layout: &Layout) -> bool {
        let learning = |&(partition, own): &(PartitionId, Replica)| {
            let row = layout.row(partition)?;
            let epoch = row.epoch;
            let old = layout.replicas_of(row.deciders());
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
                tracing::warn!(%error, disk = %disk.id(), "cannot merge the copies yet; trying again");
                report::error(error);
            }
        }

        disk.unmerged().is_empty()
    }

    /// Whether some member of the partition may not have finished its merge.
    ///
    /// After a restore from backups, each member merges the data of all restored disks. A disk that has left the partition must
    /// keep its rows until all members have finished.
    pub(crate) async fn awaits_merge(&self, layout: &Layout, partition: PartitionId) -> bool {
        let members = layout.rule(partition).map(|rule| rule.members());
        // There is no need to wait if any member has joined since the restore. To join, it had to copy from a majority that had
        // finished merging.
        let members = members.filter(|all| all.iter().all(|it| merges(it.joined)));
        for Replica { disk, joined } in members.unwrap_or_default() {
            if let Some(node) = layout.node_of(disk) {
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
        // Merge the system partition a second time, because other members may have added rows since the first survey.
        //
        // When a member suspects that a credential was deleted, it moves the credential to a new key, and leaves a tombstone. The
        // first merge scanned only the ranges in which the disks differed at the time of the survey. So it may have copied the
        // tombstone but missed the new key.
        let system = partition_of_shard([0; 16], Shard(0), self.layout.standard_partitions());
        let mut again = self.survey().await?;
        again.copies.retain(|partition, _| *partition == system);
        self.merge_rows(&again).await?;
        self.merge_chunks(&survey).await?;
        self.mend_chunks(&survey).await?;
        let mut adoption = |id: &PartitionId| survey.adoptions.remove(id).unwrap_or_default();
        let all = self.partitions.iter();
        let adoptions: Vec<_> = all.map(|(id, it)| (it.clone(), adoption(id))).collect();
        let generations = Vec::from_iter(survey.generations);
        Ok(self.disk.adopt_as_new(&adoptions, &generations).await?)
    }

    /// Returns a partition's members if it is being salvaged, and `None` if it is being restored from backups.
    fn salvaging_members(&self, partition: PartitionId) -> Option<&[Replica]> {
        let learning = self.partitions.get(&partition)?;
        CopyState::of(learning.own.joined).map(|_| learning.old.as_slice())
    }

    /// Whether `cluster restore` found that the disk's copy has lost records that nothing names.
    async fn has_holes(&self, disk: DiskId) -> MergeResult<bool> {
        let (preparation, _) = self.ask(disk, SurveyPreparationRequest { disk }).await?;
        Ok(preparation == Preparation::AutoWithHoles)
    }

    /// Asks all disks what they hold of the partitions. Fails if a disk in service does not answer.
    ///
    /// A disk that is marked as out of service need not answer, and is not even asked if its node is out too. If it does answer
    /// and was restored from a backup, its data is used, because that backup may date from before the disk failed. A salvage
    /// reads such a disk too, unless a recovery has given it up.
    async fn survey(&self) -> MergeResult<Survey> {
        let mut survey = Survey::default();
        for entry in &self.layout.disks {
            let disk = entry.id;
            let node = &self.layout.nodes[usize::from(entry.node)];
            let is_out = entry.standing == DiskStanding::Out;
            let mut ids = Vec::from_iter(self.partitions.keys().copied());
            // A member may have turned out to be an old copy since the salvage began.
            let is_readable = |it: &Replica| it.disk == disk && it.joined > entry.given_up;
            ids.retain(|id| {
                let members = self.salvaging_members(*id);
                members.is_none_or(|all| all.iter().any(is_readable))
            });
            if ids.is_empty() || (is_out && node.standing == NodeStanding::Out) {
                continue;
            }
            let partitions = ids.clone();
            let is_salvaged = ids.iter().any(|id| self.salvaging_members(*id).is_some());
            let answer = self.ask(disk, SurveyCopyRequest { disk, partitions }).await;
            let is_wanted = |it: &SurveyCopyReply| is_salvaged || !it.mark.rows.is_empty();
            if is_out && !answer.as_ref().is_ok_and(|it| is_wanted(&it.0)) {
                continue;
            }
            let (mut reply, _) = answer?;
            let has_holes = self.has_holes(disk).await?;
            if is_salvaged {
                self.check_newest_copy(entry).await?;
            }

            let replicas = Vec::from_iter(ids.iter().map(|id| (any(disk), *id, ANY_EPOCH)));
            let facts = self.joiner.facts_of(node.id, &replicas).await;
            let facts = facts.ok_or_else(|| format!("{} does not answer", node.name))?;
            let (sums, _) = self.ask(disk, DigestsRequest { replicas }).await?;
            survey.generations.extend(facts.generations);

            let all = facts.facts.into_iter().zip(sums.digests);
            for ((&id, joined), (held, sums)) in ids.iter().zip(reply.joined).zip(all) {
                let ((floor, bound), sums) = held.zip(sums).ok_or("a disk hides its copy")?;
                if joined.0 == 0 && sums.rows.is_empty() && sums.chunks.is_empty() {
                    continue;
                }

                let highest = survey.adoptions.entry(id).or_default();
                highest.floor = highest.floor.max(floor).max(Ballot::last_at(facts.horizon));
                highest.bound = highest.bound.max(bound);

                let own = self.disk.engine().digest(id);
                // In a salvage, the mark's rows are left over from an earlier restore.
                let is_salvage = self.salvaging_members(id).is_some();
                let past = reply.mark.rows.remove(&id).filter(|_| !is_salvage);
                let sums = Leaves::from_sums(&sums.rows).zip(Leaves::from_sums(&sums.chunks));
                let (rows, chunks) = sums.ok_or("a disk's sums are malformed")?;
                // Choose the leaves (subdivisions of the partition) in which to compare rows. `past` is set if the other disk was
                // a voting member when it was backed up. Such a disk should have every row, so a missing row hints at a deletion,
                // and even its empty leaves matter, as do all in a salvage. Any other disk's empty leaves can be ignored.
                let relevant = match past.is_some() || is_salvage {
                    true => u32::MAX,
                    false => rows.occupied(),
                };
                if self.partitions[&id].old.iter().all(|it| it.disk != disk) {
                    let (rows, chunks) = (rows.occupied(), chunks.occupied());
                    let former = survey.former.entry(id).or_default();
                    former.push(FormerCopy { disk, rows, chunks });
                }
                let rows = own.rows.differing(&rows) & relevant;
                let chunks = own.chunks.differing(&chunks) & chunks.occupied();
                let differing = DifferingLeaves { rows, chunks };
                survey.differing.insert((id, disk), differing);

                let copy = PartitionCopy {
                    disk,
                    joined,
                    floor,
                    past,
                    has_holes,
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

    /// Fetches the chunks that this disk lacks from the other restored disks. In an erasure-coded partition, it takes only whole
    /// chunks and the fragments that belong on this disk. Background repair later rebuilds the fragments that are still missing.
    async fn merge_chunks(&self, survey: &Survey) -> MergeResult<()> {
        let scans = survey.scans(|id, copy| {
            let slots = PoolSlot::of(self.layout, id, copy.disk).zip(copy.past.as_ref());
            match slots.and_then(|(slot, past)| past.holders.get(usize::from(slot.index))) {
                // Take nothing from `copy.disk`. The layout assigns it the same fragments as at the time of its backup. So its
                // fragments are already where readers look for them.
                Some(holder) if *holder == copy.disk => 0,
                _ => survey.differing[&(id, copy.disk)].chunks,
            }
        });

        for (disk, leaves) in scans {
            self.take_chunks(disk, &leaves, Wanted::Missing).await?;
        }
        Ok(())
    }

    /// Replaces this disk's damaged chunks with the former members' copies. Checksum trees do not show such damage, so this reads
    /// every chunk that a former member has too.
    async fn mend_chunks(&self, survey: &Survey) -> MergeResult<()> {
        let mut scans: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (&partition, copies) in &survey.former {
            for copy in copies.iter().filter(|it| it.chunks != 0) {
                let leaves = leaf_set(copy.disk, partition, copy.chunks);
                scans.entry(copy.disk).or_default().push(leaves);
            }
        }
        for (disk, leaves) in scans {
            self.take_chunks(disk, &leaves, Wanted::Damaged).await?;
        }
        Ok(())
    }

    async fn take_chunks(
        &self,
        from: DiskId,
        leaves: &[LeafSet],
        which: Wanted,
    ) -> MergeResult<()> {
        let mut next = Some(None);
        while let Some(after) = next {
            let request = ScanChunksRequest {
                wanted: leaves.to_vec(),
                after,
                limit: PIECE,
            };
            let answer = match which {
                Wanted::Missing => Some(self.ask(from, request).await?),
                Wanted::Damaged => self.ask_unless(DAMAGED, from, request).await?,
            };
            let Some((reply, _)) = answer else {
                break;
            };
            for some in reply.chunks.chunks(CHUNKS_AT_ONCE) {
                let taken = some
                    .iter()
                    .map(|(chunk, of)| self.take_chunk(from, chunk, of, which));
                try_join_all(Vec::from_iter(taken)).await?;
            }
            next = reply.examined.map(Some);
        }
        Ok(())
    }

    async fn take_chunk(
        &self,
        from: DiskId,
        chunk: &ChunkRef,
        of: &ChunkOwner,
        which: Wanted,
    ) -> MergeResult<()> {
        let disk = self.disk;
        let id = chunk.id;
        let partition = disk.partition_of_chunk(id);
        let Some(to) = partition.and_then(|it| self.partitions.get(&it)) else {
            return Ok(());
        };

        let slot = PoolSlot::of(self.layout, to.partition, disk.id()).zip(PieceId::parse(id.0));
        let belongs = slot.is_none_or(|(own, it)| own.is_home_of(it) || it.piece() == Piece::Whole);
        if !belongs {
            return Ok(());
        }
        let tolerated = match which {
            // A full disk skips a missing chunk, so that the partition can still open. The source keeps it until the members have it.
            Wanted::Missing if disk.has_room_for_copies() && !disk.has_chunk(id) => UNREADABLE,
            // Nothing makes the source keep this one, so wait for an error to pass.
            Wanted::Damaged if disk.engine().chunk(id, 0..chunk.len).await.is_err() => DAMAGED,
            Wanted::Missing | Wanted::Damaged => return Ok(()),
        };

        let request = FetchChunkRequest {
            to: any(from),
            partition: to.partition,
            epoch: ANY_EPOCH,
            id,
            from: 0,
            len: chunk.len,
        };
        // Skip an unreadable chunk. If no other disk has it, the verification that follows a restore reports the loss.
        if let Some((FetchChunkReply::Found, data)) =
            self.ask_unless(tolerated, from, request).await?
        {
            let kept = disk.keep_copy(to.partition, to.epoch, chunk, of, data.clone());
            if let Err(error) = kept.await {
                report::error(error);
                if matches!(which, Wanted::Damaged) {
                    disk.drop_damaged(chunk, &data).await?;
                }
            }
        }
        Ok(())
    }

    /// Fails while a disk may be an old copy of itself that this merge's layout does not show yet.
    async fn check_newest_copy(&self, entry: &DiskEntry) -> MergeResult<()> {
        let disk = entry.id;
        let (status, _) = self.ask(disk, SyncStatusRequest {}).await?;
        let is_confirmed = status.horizons.iter().any(|(it, _)| *it == disk);
        // An old copy is confirmed too, but only once its node has the layout that ends its identities.
        let known = place(self.layout);
        let (newer, _) = self.ask(disk, SurveyRecoveryRequest { known }).await?;
        let given_up = newer.layout.and_then(|it| Some(it.disk(disk)?.1.given_up));
        match is_confirmed && given_up <= Some(entry.given_up) {
            true => Ok(()),
            false => Err(format!("disk {disk} may be an old copy of itself").into()),
        }
    }

    async fn ask<C: Call>(&self, disk: DiskId, request: C) -> MergeResult<(C::Reply, Payload)> {
        let node = self.layout.node_of(disk).ok_or("a disk has no node")?;
        let answer = self.joiner.ask(node.id, request).await;
        Ok(answer.map_err(|error| format!("disk {disk} of {}: {error}", node.name))?)
    }

    /// Like [`Self::ask`], but returns `None` if the disk reports one of the `tolerated` errors.
    async fn ask_unless<C: Call>(
        &self,
        tolerated: &[NodeErrorCode],
        disk: DiskId,
        request: C,
    ) -> MergeResult<Option<(C::Reply, Payload)>> {
        let node = self.layout.node_of(disk).ok_or("a disk has no node")?;
        match self.joiner.ask(node.id, request).await {
            Err(CallError::Refused(why)) if tolerated.contains(&why.code) => {
                report::error(why);
                Ok(None)
            }
            answer => Ok(Some(answer?)),
        }
    }
}

impl Survey {
    /// Returns the former members that have rows in a partition.
    fn former_with_rows(&self, partition: PartitionId) -> impl Iterator<Item = &FormerCopy> {
        let copies = self.former.get(&partition).into_iter().flatten();
        copies.filter(|it| it.rows != 0)
    }

    /// Returns what to scan on each disk. The callback `leaves` is called for each disk's copy of each partition. It returns a
    /// bit mask that selects the parts of that copy to scan.
    fn scans(
        &self,
        leaves: impl Fn(PartitionId, &PartitionCopy) -> u32,
    ) -> BTreeMap<DiskId, Vec<LeafSet>> {
        let mut scans: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (&partition, copies) in &self.copies {
            for copy in copies.iter().filter(|it| leaves(partition, it) != 0) {
                let wanted = leaf_set(copy.disk, partition, leaves(partition, copy));
                scans.entry(copy.disk).or_default().push(wanted);
            }
        }
        scans
    }
}

const fn leaf_set(disk: DiskId, partition: PartitionId, leaves: u32) -> LeafSet {
    LeafSet {
        to: any(disk),
        partition,
        epoch: ANY_EPOCH,
        leaves,
    }
}

const fn any(disk: DiskId) -> Replica {
    let joined = ANY_EPOCH;
    Replica { disk, joined }
}
