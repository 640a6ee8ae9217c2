//! Has each of two replicas fetch the chunks that it lacks and that an owner still names.

use super::{Differing, PIECE, Pair, SweepReport, Sweeper, leaf_sets};
use crate::repair::diff::{Diff, Difference};
use crate::replica::DiskReplica;
use ringfort_coordinator::Owned;
use ringfort_ring::id::{NodeId, PartitionId};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{NoteChunksRequest, ScanChunksRequest};
use std::collections::HashMap;

impl Sweeper {
    /// Scans the chunks of the differing leaves, and has each side fetch those that it lacks and should have.
    pub(super) async fn mend_chunks(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        differing: &[Differing],
        report: &mut SweepReport,
    ) -> Result<(), CallError> {
        let mine = leaf_sets(differing, |one| one.chunks, |pair| pair.mine);
        let theirs = leaf_sets(differing, |one| one.chunks, |pair| pair.theirs);
        if mine.is_empty() {
            return Ok(());
        }
        let partitions = differing.iter().map(|one| (one.pair.partition, one.pair));
        let pairs: HashMap<PartitionId, Pair> = partitions.collect();
        let mut diff = Diff::new();
        let (mut my_after, mut their_after): (Option<ChunkId>, Option<ChunkId>) = (None, None);
        // A chunk whose body is still being written is not referenced yet; the writer's hints and the next sweep handle it.
        let mut owners = Owners::default();
        while !diff.is_done() {
            let is_mine = diff.wants_mine();
            let request = ScanChunksRequest {
                wanted: if is_mine { &mine } else { &theirs }.clone(),
                after: if is_mine { my_after } else { their_after },
                limit: PIECE,
            };
            let reply = if is_mine {
                disk.scan_chunks(request)
                    .await
                    .map_err(CallError::Refused)?
            } else {
                self.ask(node, request).await?
            };
            if !reply.refused.is_empty() {
                return Err(CallError::Unreachable("the layout has changed".to_owned()));
            }
            let entries = reply
                .chunks
                .into_iter()
                .map(|(chunk, owner)| (chunk.id, (chunk, owner)));
            if is_mine {
                my_after = reply.examined;
                diff.feed_mine(entries, reply.examined);
            } else {
                their_after = reply.examined;
                diff.feed_theirs(entries, reply.examined);
            }
            let lacking = self.named(disk, &mut owners, diff.take(), report).await;
            self.note(disk, node, &pairs, lacking, report).await;
            tokio::time::sleep(self.pace.pause).await;
        }
        Ok(())
    }

    /// Of the chunks that a side lacks, those that their owners still refer to.
    async fn named(
        &self,
        disk: &DiskReplica,
        owners: &mut Owners,
        differences: Vec<Difference<ChunkId, (ChunkRef, ChunkOwner)>>,
        report: &mut SweepReport,
    ) -> Vec<Lacking> {
        let mut lacking = Vec::new();
        for difference in differences {
            let (chunk, owner, is_here) = match (difference.mine, difference.theirs) {
                (Some((chunk, owner)), None) => (chunk, owner, true),
                (None, Some((chunk, owner))) => (chunk, owner, false),
                // Both sides have it: the same id means the same chunk, whatever a damaged record says.
                _ => continue,
            };
            match owners.owned(self, disk, &owner).await {
                Some(Owned::OpenUpload) => {}
                Some(Owned::Chunks(chunks)) if chunks.contains(&chunk.id) => {}
                Some(Owned::Chunks(_) | Owned::Nothing) => {
                    report.chunks_unnamed += 1;
                    continue;
                }
                None => {
                    report.failed += 1;
                    continue;
                }
            }
            lacking.push(Lacking {
                chunk,
                owner,
                is_here,
            });
        }
        lacking
    }

    async fn note(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        pairs: &HashMap<PartitionId, Pair>,
        lacking: Vec<Lacking>,
        report: &mut SweepReport,
    ) {
        let mut for_them = Vec::new();
        for one in lacking {
            if !one.is_here {
                report.chunks_noted += u64::from(disk.note_chunk(one.chunk, one.owner));
                continue;
            }
            let partition = disk.partition_of_chunk(one.chunk.id);
            if let Some(pair) = partition.and_then(|partition| pairs.get(&partition)) {
                for_them.push((pair.theirs, one.chunk, one.owner));
            }
        }
        if for_them.is_empty() {
            return;
        }
        match self.ask(node, NoteChunksRequest { chunks: for_them }).await {
            Ok(reply) => report.chunks_noted += u64::from(reply.noted),
            Err(_) => report.failed += 1,
        }
    }
}

/// A chunk that one side has and the other lacks.
struct Lacking {
    chunk: ChunkRef,
    owner: ChunkOwner,
    /// Whether this disk is the one that has it.
    is_here: bool,
}

/// A cache of the chunks that owners refer to. A body's chunks are scattered over the ids, so its owner comes up repeatedly.
#[derive(Default)]
struct Owners(HashMap<ChunkOwner, Owned>);

impl Owners {
    /// How many owners one pass remembers; each list is bounded by the size of its owner's body.
    const MAX: usize = 256;

    async fn owned(
        &mut self,
        sweeper: &Sweeper,
        disk: &DiskReplica,
        owner: &ChunkOwner,
    ) -> Option<&Owned> {
        if !self.0.contains_key(owner) {
            if self.0.len() >= Self::MAX {
                self.0.clear();
            }
            let held = disk.generation_of(owner.bucket);
            let owned = sweeper.coordinator.owned(owner, held).await;
            self.0.insert(owner.clone(), owned.ok()?);
        }
        self.0.get(owner)
    }
}
