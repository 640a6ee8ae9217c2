//! Works through a disk's rebuild queue: ranks the chunks by their remaining redundancy, rebuilds the most urgent, and deletes
//! surplus pieces.

use super::plan::Step;
use super::rebuilder::{Inventory, PoolPartition, REBUILT_AT_ONCE, RebuildError, Rebuilder};
use crate::repair::losses::report_chunk;
use crate::repair::owners::OwnerCache;
use crate::replica::PoolSlot;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};
use ringfort_jobs::report;
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::PieceId;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;
use ringfort_wire::message::NoteChunksRequest;
use std::time::Duration;
use tokio::time::Instant;

/// How many chunks one step ranks by urgency. Ranking moves no data, so it can run far ahead of rebuilding.
const RANKED_PER_STEP: usize = 1_024;
const RANKED_AT_ONCE: usize = 16;
const REBUILT_PER_STEP: usize = 32;
/// How long until a chunk that could not be rebuilt is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a full disk waits before it asks the members about the same chunk again. The pause is long, because a full disk may
/// lack very many chunks.
const SURVEY_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// An erasure-coded partition, with this disk's identity and position among its members.
struct PoolMembership<'a> {
    partition: PoolPartition<'a>,
    own: Replica,
    slot: PoolSlot,
}

impl Rebuilder<'_> {
    /// Does a bounded part of the queued work, and returns whether there was any.
    pub(crate) async fn run_queue(&self, layout: &Layout) -> bool {
        report::progress(self.disk.rebuilds().len() as u64, None, "chunks waiting");
        let unranked = self
            .disk
            .rebuilds()
            .unranked(Instant::now(), RANKED_PER_STEP);
        let has_ranked = !unranked.is_empty();
        stream::iter(unranked)
            .for_each_concurrent(RANKED_AT_ONCE, |chunk| self.rank(layout, chunk))
            .await;

        let urgent = self.disk.rebuilds().most_urgent(REBUILT_PER_STEP);
        let has_rebuilt = !urgent.is_empty();
        let repairs = stream::iter(urgent)
            .map(|chunk| async move { Some((chunk, self.repair(layout, chunk).await?)) });
        let skipped: Vec<_> = repairs.buffer_unordered(REBUILT_AT_ONCE).collect().await;

        let mut owners = OwnerCache::new(&self.joiner.coordinator, self.disk);
        for (chunk, owner) in skipped.into_iter().flatten() {
            // Too few fragments need not mean a loss: the chunk's write may have failed, or may have been in progress. So
            // report the chunk only if an object refers to it and a second attempt fails too.
            let id = ChunkId(chunk.to_bytes());
            let is_in_object = owners.is_in_object(id, &owner).await;
            self.disk
                .rebuilds()
                .set_abandoned(chunk, is_in_object == Some(false));
            if is_in_object == Some(false) {
                self.disk.rebuilds().remove(chunk);
            } else if is_in_object == Some(true) && self.repair(layout, chunk).await.is_some() {
                self.report_lost(chunk, &owner);
            }
        }

        has_ranked || has_rebuilt
    }

    fn report_lost(&self, chunk: PieceId, owner: &ChunkOwner) {
        let due = Instant::now() + RETRY_AFTER;
        let is_news = self.disk.rebuilds().keep_lost(chunk, due);
        if is_news {
            self.joiner.totals.lock().pools.unrecoverable += 1;
            let id = ChunkId(chunk.to_bytes());
            let what = "has too few fragments";
            report_chunk(&self.joiner.coordinator, id, owner, what);
        }
    }

    async fn rank(&self, layout: &Layout, chunk: PieceId) {
        let Some(member) = self.membership_or_dequeue(layout, chunk) else {
            return;
        };
        if !self.disk.lacks_piece(member.slot, chunk) {
            return self.disk.rebuilds().rank(chunk, usize::MAX);
        }
        if !self.disk.has_room_for_copies() {
            let pause = match self.add_whole_copies(&member.partition, chunk).await {
                true => SURVEY_AGAIN_AFTER,
                false => RETRY_AFTER,
            };
            return self.retry_after(pause, chunk, &RebuildError::NoRoom);
        }
        let survey = self.survey(&member.partition, chunk).await.survey;
        if survey.next_step(member.own) == Step::Wait {
            return self.retry(chunk, &RebuildError::Unavailable);
        }
        self.disk.rebuilds().rank(chunk, survey.redundancy());
    }

    /// Rebuilds this disk's fragment or copy of a chunk, and deletes the chunk's pieces that do not belong here.
    ///
    /// Normally returns `None`. If too few fragments are left, returns the chunk's owner if known, and keeps the chunk queued.
    /// The owner is the write or upload that stored the chunk. The caller uses it to check whether an object needs the chunk.
    async fn repair(&self, layout: &Layout, chunk: PieceId) -> Option<ChunkOwner> {
        let member = self.membership_or_dequeue(layout, chunk)?;
        let mut inventory = self.survey(&member.partition, chunk).await;
        let repaired = if inventory.survey.silent.contains(&member.own) {
            Err(RebuildError::Unavailable)
        } else {
            self.repair_and_trim(&member, &mut inventory).await
        };

        match repaired {
            Ok(()) => self.disk.rebuilds().remove(chunk),
            Err(RebuildError::Unrecoverable) => {
                self.disk.give_up_on(chunk);
                let owner = match inventory.described.into_values().next() {
                    Some((_, owner)) => Some(owner),
                    None => self.disk.owner_of_damaged(chunk).await,
                };
                let mut queue = self.disk.rebuilds();
                match owner {
                    Some(_) => queue.retry_at(chunk, Instant::now() + RETRY_AFTER),
                    None => queue.remove(chunk),
                }
                return owner;
            }
            Err(error) => self.retry(chunk, &error),
        }
        None
    }

    async fn repair_and_trim(
        &self,
        member: &PoolMembership<'_>,
        inventory: &mut Inventory<'_>,
    ) -> Result<(), RebuildError> {
        let partition = &member.partition;
        let own = member.own;
        self.repair_chunk(partition, own, inventory).await?;
        let survey = &inventory.survey;
        if survey.is_complete() {
            let trimmed = self
                .disk
                .trim(own, partition.epoch, member.slot, survey.chunk)
                .await;
            let trimmed = trimmed.map_err(|error| RebuildError::NotStored(error.to_string()))?;
            self.joiner.totals.lock().pools.trimmed += trimmed;
        }
        if let Some((piece, owner)) = inventory.described.values().next() {
            // Notify the other members that have work to do. If a message is lost, the next comparison of the replicas (sweep)
            // finds that work.
            let hints = survey.to_notify(own).into_iter().map(|to| {
                let chunks = vec![(to, *piece, owner.clone())];
                self.ask(partition, to, NoteChunksRequest { chunks })
            });
            join_all(hints).await;
        }
        Ok(())
    }

    /// Returns this disk's membership in a chunk's partition. If the disk has nothing left to do for the chunk, removes the chunk
    /// from the queue and returns `None`.
    fn membership_or_dequeue<'l>(
        &self,
        layout: &'l Layout,
        chunk: PieceId,
    ) -> Option<PoolMembership<'l>> {
        let slot = self
            .disk
            .slot_for(chunk)
            .filter(|slot| !self.disk.is_in_order(*slot, chunk));
        let membership = slot.and_then(|slot| {
            let partition = PoolPartition::of(layout, slot.partition)?;
            let own = partition
                .members()
                .into_iter()
                .filter(|it| it.disk == self.disk.id())
                .max()?;
            let slot = PoolSlot {
                index: partition.slots.index_of(own.disk)?,
                ..slot
            };
            Some(PoolMembership {
                partition,
                own,
                slot,
            })
        });

        if membership.is_none() {
            self.disk.rebuilds().remove(chunk);
        }
        membership
    }

    fn retry(&self, chunk: PieceId, error: &RebuildError) {
        self.retry_after(RETRY_AFTER, chunk, error);
    }

    fn retry_after(&self, pause: Duration, chunk: PieceId, error: &RebuildError) {
        report::error(format_args!(
            "cannot rebuild chunk {} yet: {error}",
            ChunkId(chunk.to_bytes())
        ));
        let mut queue = self.disk.rebuilds();
        queue.set_abandoned(chunk, false);
        queue.retry_at(chunk, Instant::now() + pause);
    }
}
