//! Takes the chunks that any copy holds. A member of a pool takes those of its slot, and whole copies; sweeps decode the rest.

use super::super::PIECE;
use super::{Merge, MergeResult, Survey, any};
use crate::replica::PoolSlot;
use futures_util::future::try_join_all;
use ringfort_ring::id::DiskId;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{FetchChunkReply, FetchChunkRequest, ScanChunksRequest};

const FETCHED_AT_ONCE: usize = 4;

impl Merge<'_> {
    pub(super) async fn merge_chunks(&self, survey: &Survey) -> MergeResult<()> {
        let scans = survey.scans(|id, copy| {
            let slots = PoolSlot::of(self.layout, id, copy.disk).zip(copy.past.as_ref());
            match slots.and_then(|(slot, past)| past.holders.get(usize::from(slot.index))) {
                // It has kept its slot, so readers find its pieces.
                Some(holder) if *holder == copy.disk => 0,
                _ => survey.differing[&(id, copy.disk)].1,
            }
        });
        for (disk, wanted) in scans {
            let mut next = Some(None);
            while let Some(after) = next {
                let (wanted, limit) = (wanted.clone(), PIECE);
                let request = ScanChunksRequest {
                    wanted,
                    after,
                    limit,
                };
                let (reply, _) = self.ask(disk, request).await?;
                for some in reply.chunks.chunks(FETCHED_AT_ONCE) {
                    let taken = some.iter().map(|it| self.take_chunk(disk, &it.0, &it.1));
                    try_join_all(Vec::from_iter(taken)).await?;
                }
                next = reply.examined.map(Some);
            }
        }
        Ok(())
    }

    async fn take_chunk(&self, from: DiskId, chunk: &ChunkRef, of: &ChunkOwner) -> MergeResult<()> {
        let (disk, id) = (self.disk, chunk.id);
        let partition = disk.partition_of_chunk(id);
        let to = partition.and_then(|it| self.partitions.get(&it));
        let Some((to, node)) = to.zip(self.layout.node_of(from)) else {
            return Ok(());
        };
        let slot = PoolSlot::of(self.layout, to.partition, disk.id()).zip(PieceId::parse(id.0));
        let belongs =
            slot.is_none_or(|(slot, it)| slot.is_home_of(it) || it.piece() == Piece::Whole);
        // A full disk must not keep the partition closed. The holder keeps the chunk until the members have it.
        if !belongs || disk.has_chunk(id) || !disk.has_room_for_copies() {
            return Ok(());
        }
        let request = FetchChunkRequest {
            to: any(from),
            partition: to.partition,
            epoch: ANY_EPOCH,
            id,
            from: 0,
            len: chunk.len,
        };
        match self.joiner.ask(node.id, request).await {
            Ok((FetchChunkReply::Found, data)) => {
                (disk.keep_copy(to.partition, to.epoch, chunk, of, data)).await?;
                self.joiner.totals.lock().chunks += 1;
            }
            // The verification reports it, if no other copy has it.
            Err(CallError::Refused(why)) if why.code == NodeErrorCode::Corrupt => {}
            answer => drop(answer?),
        }
        Ok(())
    }
}
