//! Copies the chunks of a batch: every chunk that any old member of an answering majority reports, referenced or not. A writer
//! that has stored a chunk on a majority of the old members may still refer to it in a later Accept.

use super::{Batch, Joiner, LISTING_COST_BYTES, PIECE, Source};
use futures_util::stream::{self, StreamExt};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::{ChunkId, Payload};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{FetchChunkReply, FetchChunkRequest, ScanChunksRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

/// Chunks fetched at the same time.
const FETCHED_AT_ONCE: usize = 4;

/// The result of fetching one chunk from one holder.
enum FetchOutcome {
    Copied(usize),
    /// It has been deleted in the meantime.
    Gone,
    /// The holder cannot read it.
    Rotten,
    /// This disk has no room for it.
    NoRoom,
    Failed(String),
}

/// A chunk that was listed but has not been copied yet.
struct MissingChunk {
    partition: PartitionId,
    /// Whether it is unreadable on every holder that listed it.
    is_rotten: bool,
    why: String,
}

impl Joiner {
    /// Copies the chunks, and fails the partitions in which that is not possible.
    pub(super) async fn copy_chunks(&self, batch: &mut Batch<'_>) {
        let mut answered = BTreeSet::new();
        // Chunks that one holder listed but could not deliver; another holder may.
        let mut lacking: BTreeMap<ChunkId, MissingChunk> = BTreeMap::new();
        let sources: Vec<DiskId> = batch.sources.keys().copied().collect();
        for disk in sources {
            self.copy_chunks_of(batch, disk, &mut lacking, &mut answered)
                .await;
        }
        for (chunk, lacking) in lacking {
            if batch.disk.has_chunk(chunk) {
                continue;
            }
            // Every holder has answered, and those that have the chunk cannot read it. There is nothing to copy, and waiting
            // would block the partition forever. A reader that still needs the chunk is told that it is damaged.
            if lacking.is_rotten && batch.all_heard(lacking.partition, &answered) {
                tracing::error!(%chunk, partition = %lacking.partition, "no replica can read a chunk; it is not copied");
                // The queue reports it, if an object needs it.
                batch.disk.note_rotten_chunk(chunk);
                continue;
            }
            batch.fail(lacking.partition, format!("chunk {chunk}: {}", lacking.why));
        }
        batch.require_majority(&answered, "listed all of its chunks");
    }

    async fn copy_chunks_of(
        &self,
        batch: &mut Batch<'_>,
        disk: DiskId,
        lacking: &mut BTreeMap<ChunkId, MissingChunk>,
        answered: &mut BTreeSet<(PartitionId, DiskId)>,
    ) {
        let mut after = None;
        let mut refused: BTreeSet<PartitionId> = BTreeSet::new();
        loop {
            let Some(source) = batch.sources.get(&disk) else {
                return;
            };
            let wanted = batch.leaf_sets(source);
            if wanted.is_empty() {
                return;
            }
            let partitions: Vec<_> = wanted.iter().map(|set| set.partition).collect();
            batch.limiter.give_way(LISTING_COST_BYTES).await;
            let request = ScanChunksRequest {
                wanted,
                after,
                limit: PIECE,
            };
            let Ok((reply, _)) = self.ask(source.node, request).await else {
                return;
            };
            refused.extend(reply.refused.iter().filter_map(|at| {
                let at = usize::try_from(*at).ok()?;
                partitions.get(at).copied()
            }));
            let has_gone = AtomicBool::new(false);
            let ended = self.fetch_all(batch, source, reply.chunks, &has_gone).await;
            for (chunk, partition, fetched) in ended {
                let (is_rotten, why) = match fetched {
                    FetchOutcome::Copied(_) | FetchOutcome::Gone => continue,
                    FetchOutcome::Rotten => (true, "it is damaged".to_owned()),
                    FetchOutcome::NoRoom => {
                        // Fail at once, so that its other chunks need not be listed.
                        batch.fail(partition, "this disk has no space for its chunks");
                        continue;
                    }
                    FetchOutcome::Failed(why) => (false, why),
                };
                let known = lacking.entry(chunk).or_insert(MissingChunk {
                    partition,
                    is_rotten: true,
                    why,
                });
                known.is_rotten &= is_rotten;
            }
            if has_gone.load(Ordering::Relaxed) {
                return;
            }
            after = reply.examined;
            if after.is_none() {
                let shown = partitions
                    .into_iter()
                    .filter(|partition| !refused.contains(partition));
                answered.extend(shown.map(|partition| (partition, disk)));
                return;
            }
        }
    }

    async fn fetch_all(
        &self,
        batch: &Batch<'_>,
        source: &Source,
        chunks: Vec<(ChunkRef, ChunkOwner)>,
        has_gone: &AtomicBool,
    ) -> Vec<(ChunkId, PartitionId, FetchOutcome)> {
        let lacking = chunks
            .into_iter()
            .filter(|(chunk, _)| !batch.disk.has_chunk(chunk.id));
        // Waiting first spaces the copies. But a run of failures must end quickly, or the move would look stalled.
        let is_copying = &AtomicBool::new(true);
        stream::iter(lacking)
            .map(|(chunk, owner)| async move {
                let partition = batch.disk.partition_of_chunk(chunk.id)?;
                let waits_first = is_copying.load(Ordering::Relaxed);
                if waits_first {
                    batch.limiter.take(chunk.len as usize).await;
                }
                // Do not ask a silent holder for each of a thousand chunks: the others have them too.
                let fetched = if has_gone.load(Ordering::Relaxed) {
                    FetchOutcome::Failed("its holder no longer answers".to_owned())
                } else {
                    self.fetch_one(batch, source, partition, chunk, &owner, has_gone)
                        .await
                };
                is_copying.store(
                    matches!(fetched, FetchOutcome::Copied(_)),
                    Ordering::Relaxed,
                );
                if let FetchOutcome::Copied(bytes) = fetched {
                    {
                        let mut totals = self.totals.lock();
                        totals.chunks += 1;
                        totals.bytes += u64::try_from(bytes).unwrap_or(0);
                    }
                    if !waits_first {
                        batch.limiter.take(bytes).await;
                    }
                }
                Some((chunk.id, partition, fetched))
            })
            .buffer_unordered(FETCHED_AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await
    }

    async fn fetch_one(
        &self,
        batch: &Batch<'_>,
        source: &Source,
        partition: PartitionId,
        chunk: ChunkRef,
        owner: &ChunkOwner,
        has_gone: &AtomicBool,
    ) -> FetchOutcome {
        let (Some(to), Some(learning)) =
            (source.of.get(&partition), batch.learning.get(&partition))
        else {
            return FetchOutcome::Failed("its partition is not being copied".to_owned());
        };
        if !batch.disk.has_room_for_copies() {
            return FetchOutcome::NoRoom;
        }
        let request = FetchChunkRequest {
            to: *to,
            partition,
            epoch: learning.epoch,
            id: chunk.id,
            from: 0,
            len: chunk.len,
        };
        let data: Payload = match self.ask(source.node, request).await {
            Ok((FetchChunkReply::Found, data)) => data,
            Ok((FetchChunkReply::Missing, _)) => return FetchOutcome::Gone,
            Ok((FetchChunkReply::Refused(_), _)) => {
                return FetchOutcome::Failed("the layout has changed".to_owned());
            }
            Err(CallError::Refused(why)) if why.code == NodeErrorCode::Corrupt => {
                return FetchOutcome::Rotten;
            }
            Err(error) => {
                let is_silent = matches!(error, CallError::TimedOut | CallError::Unreachable(_));
                has_gone.fetch_or(is_silent, Ordering::Relaxed);
                return FetchOutcome::Failed(error.to_string());
            }
        };
        let bytes = data.len();
        match batch
            .disk
            .keep_copy(partition, learning.epoch, &chunk, owner, data)
            .await
        {
            Ok(()) => FetchOutcome::Copied(bytes),
            Err(why) => FetchOutcome::Failed(why),
        }
    }
}
