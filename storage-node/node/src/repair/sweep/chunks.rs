//! Compares the chunks of two replicas, and tells each to fetch those that it lacks and that are still needed.

use super::{DifferingPair, PIECE, Pair, SweepReport, Sweeper, leaf_sets};
use crate::repair::diff::{Diff, Difference};
use crate::repair::owners::OwnerCache;
use crate::replica::DiskReplica;
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::PieceId;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{ChangeCountsRequest, NoteChunksRequest, ScanChunksRequest};
use std::collections::hash_map::{Entry, HashMap};

impl Sweeper {
    /// Lists the chunks of both replicas where their checksums differ. Tells each replica to fetch the chunks that it lacks, if
    /// they are still needed.
    pub(super) async fn mend_chunks(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        differing: &[DifferingPair],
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
        let mut my_after: Option<ChunkId> = None;
        let mut their_after: Option<ChunkId> = None;
        // Repair only the chunks that are known to be needed. The chunks of a write in progress are skipped, because no object
        // refers to them yet. If a replica misses such a chunk, the writer notifies the replica, or the next sweep repairs the
        // chunk.
        let mut owners = OwnerCache::new(&self.coordinator, disk);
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

            let mut entries = Vec::new();
            let mut lacking = Vec::new();
            for (chunk, owner) in reply.chunks {
                let pair = disk
                    .partition_of_chunk(chunk.id)
                    .and_then(|it| pairs.get(&it));
                match classify(chunk.id, pair, is_mine) {
                    ListedChunk::Shared(id) => entries.push((id, (chunk, owner))),
                    ListedChunk::Surplus => lacking.push(ChunkDifference {
                        chunk,
                        owner,
                        is_here: false,
                    }),
                    ListedChunk::Unrelated => {}
                }
            }
            if is_mine {
                my_after = reply.examined;
                diff.feed_mine(entries, reply.examined);
            } else {
                their_after = reply.examined;
                diff.feed_theirs(entries, reply.examined);
            }

            lacking.extend(diff.take().into_iter().filter_map(ChunkDifference::of));
            let lacking = still_named(lacking, &mut owners, report).await;
            self.note(disk, node, &pairs, lacking, report).await;
            tokio::time::sleep(self.pace.pause).await;
        }
        Ok(())
    }

    /// Postpones the deletion of extra chunk copies in erasure-coded partitions that have a member down.
    ///
    /// While a member is down, writes may store whole copies of their chunks to make up for its fragments. These copies must stay
    /// until the member has its fragments, so scanning them now would be wasted work. They have their own leaves (subdivisions of
    /// the partition), and this removes those leaves from `differing`.
    pub(super) async fn postpone_trims(
        &self,
        layout: &Layout,
        differing: &mut [DifferingPair],
        is_up: &mut HashMap<DiskId, bool>,
    ) {
        for one in differing {
            let surplus = one.pair.slots.map_or(0, |(mine, _)| mine.surplus_leaves());
            let Some(rule) = layout
                .rule(one.pair.partition)
                .filter(|_| one.chunks & surplus != 0)
            else {
                continue;
            };

            for Replica { disk, .. } in rule.members() {
                if let (Entry::Vacant(entry), Some(node)) =
                    (is_up.entry(disk), layout.node_of(disk))
                {
                    entry.insert(
                        self.ask(node.id, ChangeCountsRequest { disk })
                            .await
                            .is_ok(),
                    );
                }
                if is_up.get(&disk) != Some(&true) {
                    one.chunks &= !surplus;
                }
            }
        }
    }

    async fn note(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        pairs: &HashMap<PartitionId, Pair>,
        lacking: Vec<ChunkDifference>,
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

/// A chunk that needs repair. Either one of the two replicas lacks the chunk, or this disk holds a surplus fragment or copy.
struct ChunkDifference {
    chunk: ChunkRef,
    owner: ChunkOwner,
    /// Whether this disk has the chunk and the other replica lacks it. If `true`, the other replica has to repair the chunk. If
    /// `false`, this disk has to.
    is_here: bool,
}

impl ChunkDifference {
    fn of(difference: Difference<ChunkId, (ChunkRef, ChunkOwner)>) -> Option<Self> {
        let is_here = difference.mine.is_some();
        // Ignore a chunk that both sides list with different metadata. The same id means the same chunk, whatever a damaged
        // record says.
        let (chunk, owner) = difference.mine.xor(difference.theirs)?;
        Some(Self {
            chunk,
            owner,
            is_here,
        })
    }
}

/// How a comparison of two replicas treats a chunk or fragment that one of them has listed.
enum ListedChunk {
    /// Both replicas should hold the chunk with this id. If it is erasure-coded, each should hold its own fragment of it.
    Shared(ChunkId),
    /// This disk holds a piece that does not belong on it.
    Surplus,
    /// This comparison ignores the item. It is checked when another pair of members is compared.
    Unrelated,
}

fn classify(id: ChunkId, pair: Option<&Pair>, is_mine: bool) -> ListedChunk {
    let Some((piece, (mine, theirs))) = PieceId::parse(id.0).zip(pair.and_then(|it| it.slots))
    else {
        return ListedChunk::Shared(id);
    };
    let (holder, other) = if is_mine {
        (mine, theirs)
    } else {
        (theirs, mine)
    };
    if holder.is_home_of(piece) && other.piece_of(piece).is_some() {
        ListedChunk::Shared(ChunkId(piece.chunk().to_bytes()))
    } else if is_mine && !holder.is_home_of(piece) {
        ListedChunk::Surplus
    } else {
        ListedChunk::Unrelated
    }
}

/// Returns the chunks in `lacking` that an object, an open upload or a download still needs. Counts the others in `report`.
async fn still_named(
    lacking: Vec<ChunkDifference>,
    owners: &mut OwnerCache<'_>,
    report: &mut SweepReport,
) -> Vec<ChunkDifference> {
    let mut named = Vec::new();
    for one in lacking {
        match owners.is_wanted(one.chunk.id, &one.owner).await {
            Some(true) => named.push(one),
            Some(false) => report.chunks_unnamed += 1,
            None => report.failed += 1,
        }
    }
    named
}
