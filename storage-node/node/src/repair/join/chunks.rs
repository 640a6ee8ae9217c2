//! Copies the chunks of a batch of partitions. A majority of the old members must list their chunks, and every chunk that any
//! of them lists is copied. That includes chunks that no object refers to yet, because their writer may be about to commit.

use super::window::{Holder, Stretch, Wanted, Window};
use super::{Batch, Joiner, PIECE, Source, is_silence};
use futures_util::future::{FutureExt as _, join_all};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::{ChunkId, Payload};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{FetchChunkReply, FetchChunkRequest, RecordName, ScanChunksRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

/// The estimated memory for each chunk that waits to be copied. Its entry includes an object key, and exists twice while the list
/// of chunks to copy is being built.
const LISTED_BYTES: usize = 1024;
const NO_ROOM: &str = "this disk has no space for its chunks";

/// The result of fetching one chunk from one holder.
enum FetchOutcome {
    Copied(usize),
    /// The chunk has been deleted since it was listed.
    Gone,
    /// The holder's copy of the chunk is damaged.
    Rotten,
    Silent,
    Failed(String),
}

/// A chunk to copy.
struct ChunkToCopy {
    chunk: ChunkRef,
    owner: ChunkOwner,
    partition: PartitionId,
    /// The disks that have listed the chunk, and have neither deleted it nor found it damaged since.
    holders: Vec<DiskId>,
    is_damaged: bool,
    why: Option<String>,
}

impl Wanted for ChunkToCopy {
    fn name(&self) -> RecordName {
        RecordName::Chunk(self.chunk.id)
    }
}

/// The position of a scan of one old member's chunks.
struct Cursor {
    disk: DiskId,
    after: Option<ChunkId>,
    /// The partitions for which this member's listing is complete so far. If any reply refuses to list a partition, that
    /// partition is removed from this set.
    shown: BTreeSet<PartitionId>,
}

impl Joiner {
    /// Copies the chunks of the batch's partitions to this disk. Marks a partition as failed if its chunks cannot all be copied
    /// now.
    pub(super) async fn copy_chunks(&self, batch: &mut Batch<'_>) {
        let mut answered = BTreeSet::new();
        let mut cursors = Vec::new();
        let mut left = Vec::new();
        for (&disk, source) in &batch.sources {
            let after = None;
            let shown = source.of.keys().copied().collect();
            cursors.push(Cursor { disk, after, shown });
        }

        while !cursors.is_empty() {
            let mut window = self.list_window(batch, &mut cursors, &mut answered).await;
            let shared = &*batch;
            let is_copying = &AtomicBool::new(true);
            let copy = |holder, one| self.copy_chunk(shared, is_copying, holder, one).boxed();
            let own = shared.disk.id();
            left.extend(self.transfer(own, shared.limiter, &mut window, copy).await);
        }

        for lacking in left {
            let chunk = lacking.chunk.id;
            let is_nowhere = lacking.holders.is_empty();
            // Nothing is missing if the chunk has been deleted, or if it has since been copied from another disk.
            if (is_nowhere && !lacking.is_damaged) || batch.disk.has_chunk(chunk) {
                continue;
            }

            // Every holder has answered, and those that have the chunk cannot read it. There is nothing to copy, and waiting
            // would block the partition forever. A reader that still needs the chunk is told that it is damaged.
            if is_nowhere && batch.all_heard(lacking.partition, &answered) {
                tracing::error!(%chunk, partition = %lacking.partition, "no replica can read a chunk; it is not copied");
                // Queue the chunk for repair, which reports it as lost if an object needs it.
                batch.disk.note_rotten_chunk(chunk);
                continue;
            }
            let why = lacking.why.as_deref().unwrap_or("no holder can deliver it");
            batch.fail(lacking.partition, format!("chunk {chunk}: {why}"));
        }

        batch.require_majority(&answered, "listed all of its chunks");
    }

    /// Scans all source disks at once for chunks that this disk lacks, until the list reaches its memory limit. Removes the
    /// cursors that end or fail.
    async fn list_window(
        &self,
        batch: &mut Batch<'_>,
        cursors: &mut Vec<Cursor>,
        answered: &mut BTreeSet<(PartitionId, DiskId)>,
    ) -> Window<ChunkToCopy> {
        // Entries are keyed by id and digest. If they were merged by id alone, one source disk's wrong digest would make intact
        // data from the other disks fail verification.
        let mut listed: BTreeMap<(ChunkId, [u8; 32]), ChunkToCopy> = BTreeMap::new();
        while !cursors.is_empty() && listed.len() * LISTED_BYTES < self.window_bytes {
            let mut pages = Vec::new();
            for cursor in std::mem::take(cursors) {
                pages.push(self.list_page(batch, cursor));
            }
            let pages = join_all(pages).await;

            for (cursor, chunks) in pages.into_iter().flatten() {
                for (chunk, owner) in chunks {
                    let partition = batch.disk.partition_of_chunk(chunk.id);
                    let lacks = partition.filter(|_| !batch.disk.has_chunk(chunk.id));
                    let Some(partition) = lacks else { continue };
                    if !batch.disk.has_room_for_copies() {
                        // Fail the partition at once, so that its other chunks need not be listed.
                        batch.fail(partition, NO_ROOM);
                        continue;
                    }
                    let new = ChunkToCopy {
                        chunk,
                        owner,
                        partition,
                        holders: Vec::new(),
                        is_damaged: false,
                        why: None,
                    };
                    let known = listed.entry((chunk.id, chunk.digest)).or_insert(new);
                    known.holders.push(cursor.disk);
                }
                match cursor.after {
                    Some(_) => cursors.push(cursor),
                    None => answered.extend(cursor.shown.iter().map(|it| (*it, cursor.disk))),
                }
            }
        }

        let mut window = Window::new();
        for one in listed.into_values() {
            let holders = batch.holders(&one.holders);
            window.push(one, 0, holders);
        }
        window
    }

    async fn list_page(
        &self,
        batch: &Batch<'_>,
        mut cursor: Cursor,
    ) -> Option<(Cursor, Vec<(ChunkRef, ChunkOwner)>)> {
        let source = batch.sources.get(&cursor.disk)?;
        let wanted = Some(batch.leaf_sets(source)).filter(|sets| !sets.is_empty())?;
        let partitions: Vec<_> = wanted.iter().map(|set| set.partition).collect();
        let request = ScanChunksRequest {
            wanted,
            after: cursor.after,
            limit: PIECE,
        };
        let page = self.scan(batch, source.node, request, cursor.after.is_some());
        let reply = page.await.ok()?;
        for at in reply.refused {
            cursor.shown.remove(partitions.get(at as usize)?);
        }
        cursor.after = reply.examined;
        Some((cursor, reply.chunks))
    }

    /// Copies one chunk from `holder`. The chunk is the only item in `stretch`, and is removed from it on success. Returns
    /// `stretch`, and whether the holder has stopped answering.
    async fn copy_chunk(
        &self,
        batch: &Batch<'_>,
        is_copying: &AtomicBool,
        holder: Holder,
        mut stretch: Stretch<ChunkToCopy>,
    ) -> (Stretch<ChunkToCopy>, bool) {
        // The job that fetches missing chunks may have stored this one already.
        stretch.retain(|(_, one)| !batch.disk.has_chunk(one.chunk.id));
        let Some((_, one)) = stretch.front_mut() else {
            return (stretch, false);
        };

        // Normally, wait for the rate limiter before the fetch, to spread the traffic evenly.
        //
        // After a failed fetch, fetch first, and wait only if that succeeds. Waiting before each of many failing fetches would
        // make the move look stalled.
        let waits_first = is_copying.load(Ordering::Relaxed);
        if waits_first {
            batch.limiter.take(one.chunk.len as usize).await;
        }
        let source = &batch.sources[&holder.disk];
        let fetched = self.fetch_one(batch, source, one).await;
        let is_copied = matches!(fetched, FetchOutcome::Copied(_));
        is_copying.store(is_copied, Ordering::Relaxed);
        one.is_damaged |= matches!(fetched, FetchOutcome::Rotten);

        match fetched {
            FetchOutcome::Copied(bytes) => {
                {
                    let mut totals = self.totals.lock();
                    totals.chunks += 1;
                    totals.bytes += u64::try_from(bytes).unwrap_or(0);
                }
                if !waits_first {
                    batch.limiter.take(bytes).await;
                }
                stretch.pop_front();
            }
            FetchOutcome::Gone | FetchOutcome::Rotten => {
                one.holders.retain(|it| *it != holder.disk)
            }
            FetchOutcome::Failed(why) => one.why = Some(why),
            FetchOutcome::Silent => return (stretch, true),
        }
        (stretch, false)
    }

    async fn fetch_one(&self, batch: &Batch<'_>, from: &Source, one: &ChunkToCopy) -> FetchOutcome {
        let partition = one.partition;
        let chunk = one.chunk;
        let owner = &one.owner;
        let (Some(to), Some(learning)) = (from.of.get(&partition), batch.learning.get(&partition))
        else {
            return FetchOutcome::Failed("its partition is not being copied".to_owned());
        };
        if !batch.disk.has_room_for_copies() {
            return FetchOutcome::Failed(NO_ROOM.to_owned());
        }

        let request = FetchChunkRequest {
            to: *to,
            partition,
            epoch: learning.epoch,
            id: chunk.id,
            from: 0,
            len: chunk.len,
        };
        let data: Payload = match self.ask_with_retries(from.node, request).await {
            Ok((FetchChunkReply::Found, data)) => data,
            Ok((FetchChunkReply::Missing, _)) => return FetchOutcome::Gone,
            Ok((FetchChunkReply::Refused(_), _)) => {
                return FetchOutcome::Failed("the layout has changed".to_owned());
            }
            Err(CallError::Refused(why)) if why.code == NodeErrorCode::Corrupt => {
                return FetchOutcome::Rotten;
            }
            Err(error) if is_silence(&error) => return FetchOutcome::Silent,
            Err(error) => return FetchOutcome::Failed(error.to_string()),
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
