//! Asks the members of an erasure-coded partition which pieces (fragments or whole copies) of a chunk they hold, and makes the
//! pieces that this disk lacks.

use super::plan::{Source, Step, Survey};
use crate::peers::ask_peer;
use crate::repair::Joiner;
use crate::replica::DiskReplica;
use futures_util::future::join_all;
use ringfort_erasure::{CodingError, Fragment, encode, rebuild};
use ringfort_jobs::RateLimiter;
use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, Epoch, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::Slots;
use ringfort_types::id::{ChunkId, Payload};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::process_bytes;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{
    Call, FetchChunkReply, FetchChunkRequest, FindPiecesReply, FindPiecesRequest, StoreChunkReply,
    StoreChunkRequest,
};
use ringfort_wire::seal::matches_digest;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// How many chunks one job of a disk rebuilds at the same time. Each rebuild needs memory for up to twice the chunk's size.
pub(super) const REBUILT_AT_ONCE: usize = 3;
/// Determines how long an unresponsive disk is skipped. The time spent waiting for its reply is multiplied by this factor.
const BACKOFF_FACTOR: u32 = 3;

/// What a node has repaired in erasure-coded partitions since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RebuildTotals {
    /// Fragments computed from other fragments, or from a whole copy.
    pub fragments: u64,
    /// Bytes fetched to rebuild or copy pieces.
    pub bytes_read: u64,
    /// The number of whole copies and misplaced fragments that were deleted because every member had its own piece of the chunk.
    pub trimmed: u64,
    /// How often an object's chunk had too few fragments to be rebuilt.
    pub unrecoverable: u64,
}

/// An erasure-coded partition, as one version of the layout describes it.
pub(super) struct PoolPartition<'a> {
    pub(super) layout: &'a Layout,
    pub(super) id: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) slots: Slots,
}

impl<'a> PoolPartition<'a> {
    pub(super) fn of(layout: &'a Layout, id: PartitionId) -> Option<Self> {
        Some(Self {
            layout,
            id,
            epoch: layout.row(id)?.epoch,
            slots: layout.slots(id)?,
        })
    }

    pub(super) fn members(&self) -> Vec<Replica> {
        self.slots.all().map(|slot| slot.replica).collect()
    }
}

/// Which members hold which pieces of a chunk, together with each piece's length, digest and owner.
pub(super) struct Inventory<'a> {
    pub(super) survey: Survey<'a>,
    pub(super) described: BTreeMap<Piece, (ChunkRef, ChunkOwner)>,
}

impl<'a> Inventory<'a> {
    pub(super) fn new(partition: &'a PoolPartition<'_>, id: PieceId) -> Self {
        Self {
            survey: Survey {
                slots: &partition.slots,
                partition: partition.id,
                chunk: id.chunk(),
                held: Vec::new(),
                silent: Vec::new(),
            },
            described: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, holder: Replica, piece: ChunkRef, owner: ChunkOwner) {
        if let Some(id) = PieceId::parse(piece.id.0) {
            self.survey.held.push((holder, id.piece()));
            self.described.insert(id.piece(), (piece, owner));
        }
    }
}

/// Why a disk could not rebuild its fragment or copy of a chunk.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RebuildError {
    #[error("too few fragments are left")]
    Unrecoverable,
    #[error("too few of its holders answer")]
    Unavailable,
    #[error("this disk has no space for it")]
    NoRoom,
    #[error("{0}")]
    NotStored(String),
}

enum FetchError {
    Damaged,
    /// The holder did not answer, or no longer has the piece.
    Unknown,
}

/// Rebuilds the fragments and whole copies of erasure-coded chunks that one disk lacks.
pub(crate) struct Rebuilder<'a> {
    pub(super) joiner: &'a Joiner,
    pub(super) disk: &'a DiskReplica,
    pub(super) limiter: &'a RateLimiter,
    /// The disks that failed to answer, and until when each is skipped. Otherwise every chunk would wait for the same timeout.
    skipped: Mutex<BTreeMap<DiskId, Instant>>,
}

impl<'a> Rebuilder<'a> {
    pub(crate) fn new(joiner: &'a Joiner, disk: &'a DiskReplica, limiter: &'a RateLimiter) -> Self {
        Self {
            joiner,
            disk,
            limiter,
            skipped: Mutex::default(),
        }
    }

    /// Asks all members what they hold of a chunk.
    pub(super) async fn survey<'p>(
        &self,
        partition: &'p PoolPartition<'_>,
        chunk: PieceId,
    ) -> Inventory<'p> {
        let members = partition.members();
        let id = ChunkId(chunk.to_bytes());
        let replies = join_all(
            members
                .iter()
                .map(|to| self.find_pieces(partition, *to, id)),
        )
        .await;
        let mut inventory = Inventory::new(partition, chunk);
        for (member, reply) in members.into_iter().zip(replies) {
            match reply {
                Some(FindPiecesReply::Held(pieces)) => pieces
                    .into_iter()
                    .for_each(|(piece, owner)| inventory.add(member, piece, owner)),
                Some(FindPiecesReply::Ended) => {}
                Some(FindPiecesReply::Refused(_)) | None => inventory.survey.silent.push(member),
            }
        }
        inventory
    }

    pub(super) async fn find_pieces(
        &self,
        partition: &PoolPartition<'_>,
        to: Replica,
        chunk: ChunkId,
    ) -> Option<FindPiecesReply> {
        let request = FindPiecesRequest {
            to,
            partition: partition.id,
            epoch: partition.epoch,
            chunk,
        };
        self.ask(partition, to, request).await
    }

    /// Makes and durably stores the pieces of a chunk that this disk lacks. Returns the number of bytes written.
    pub(super) async fn repair_chunk(
        &self,
        partition: &PoolPartition<'_>,
        own: Replica,
        inventory: &mut Inventory<'_>,
    ) -> Result<u64, RebuildError> {
        let mut fetched = BTreeMap::new();
        let mut written = 0;
        // The loop ends, because each round either stores a missing piece or rules out a source.
        loop {
            let (piece, from) = match inventory.survey.next_step(own) {
                Step::Make { piece, from } => (piece, from),
                Step::Done => return Ok(written),
                Step::Wait => return Err(RebuildError::Unavailable),
                Step::Skip => return Err(RebuildError::Unrecoverable),
            };
            if !self.disk.has_room_for_copies() {
                return Err(RebuildError::NoRoom);
            }

            let made = self.make_piece(partition, inventory, piece, &from, &mut fetched);
            let Some((made, owner, data)) = made.await? else {
                continue;
            };
            let kept = self
                .disk
                .keep_copy(partition.id, partition.epoch, &made, &owner, data);
            kept.await.map_err(RebuildError::NotStored)?;
            self.joiner.totals.lock().pools.fragments += u64::from(piece != from[0].1);
            written += u64::from(made.len);
            inventory.add(own, made, owner);
        }
    }

    /// Makes `piece` from the sources `from`. Returns `None` if one of them fails, as [`Self::fetch_all`] does.
    pub(super) async fn make_piece(
        &self,
        partition: &PoolPartition<'_>,
        inventory: &mut Inventory<'_>,
        piece: Piece,
        from: &[Source],
        fetched: &mut BTreeMap<Piece, Fragment>,
    ) -> Result<Option<(ChunkRef, ChunkOwner, Payload)>, RebuildError> {
        let Some(sources) = self.fetch_all(partition, inventory, from, fetched).await else {
            return Ok(None);
        };

        let code = partition.slots.code();
        let first = from[0].1;
        let len = sources.iter().map(|(_, data)| data.len()).sum();
        let made = process_bytes(len, move || make(code, piece, first, sources)).await;
        let (made, data) = made.map_err(|error| {
            tracing::error!(%error, chunk = %ChunkId(inventory.survey.chunk.to_bytes()), "cannot rebuild a fragment from intact pieces");
            RebuildError::Unrecoverable
        })?;
        Ok(Some((made, inventory.described[&first].1.clone(), data)))
    }

    /// Sends a piece to a member, and adds it to the inventory if the member has stored it.
    pub(super) async fn send_piece(
        &self,
        partition: &PoolPartition<'_>,
        inventory: &mut Inventory<'_>,
        to: Replica,
        (chunk, owner, data): (ChunkRef, ChunkOwner, Payload),
    ) {
        let request = StoreChunkRequest {
            to,
            partition: partition.id,
            epoch: partition.epoch,
            chunk,
            owner: owner.clone(),
        };
        if let Ok((StoreChunkReply::Stored, _)) = self.call(partition, to, request, data).await {
            inventory.add(to, chunk, owner);
        }
    }

    /// Returns the bytes of all `sources`, using `fetched` as a cache. If any source fails, removes it from the inventory and
    /// returns `None`.
    pub(super) async fn fetch_all(
        &self,
        partition: &PoolPartition<'_>,
        inventory: &mut Inventory<'_>,
        sources: &[Source],
        fetched: &mut BTreeMap<Piece, Fragment>,
    ) -> Option<Vec<Fragment>> {
        let mut wanted = sources.to_vec();
        wanted.retain(|(_, piece)| !fetched.contains_key(piece));
        let Inventory { survey, described } = inventory;
        let replies = join_all(
            wanted
                .iter()
                .map(|(holder, piece)| self.fetch(partition, *holder, described[piece].0)),
        )
        .await;

        for (source, reply) in wanted.into_iter().zip(replies) {
            match reply {
                Ok(fragment) => drop(fetched.insert(source.1, fragment)),
                Err(FetchError::Damaged) => survey.held.retain(|held| *held != source),
                Err(FetchError::Unknown) => {
                    survey.held.retain(|held| *held != source);
                    survey.silent.push(source.0);
                }
            }
        }

        sources
            .iter()
            .map(|(_, piece)| fetched.get(piece).cloned())
            .collect()
    }

    async fn fetch(
        &self,
        partition: &PoolPartition<'_>,
        to: Replica,
        piece: ChunkRef,
    ) -> Result<Fragment, FetchError> {
        self.limiter.take(piece.len as usize).await;
        let request = FetchChunkRequest {
            to,
            partition: partition.id,
            epoch: partition.epoch,
            id: piece.id,
            from: 0,
            len: piece.len,
        };

        match self.call(partition, to, request, Payload::new()).await {
            Ok((FetchChunkReply::Found, data)) => {
                self.joiner.totals.lock().pools.bytes_read += data.len() as u64;
                let intact = process_bytes(data.len(), move || {
                    matches_digest(&piece.digest, &data).then_some((piece, data))
                });
                intact.await.ok_or(FetchError::Damaged)
            }
            Err(CallError::Refused(why)) if why.code == NodeErrorCode::Corrupt => {
                Err(FetchError::Damaged)
            }
            Ok(_) | Err(_) => Err(FetchError::Unknown),
        }
    }

    /// Sends a request that has no payload. Returns `None` if it fails.
    pub(super) async fn ask<C: Call>(
        &self,
        partition: &PoolPartition<'_>,
        to: Replica,
        request: C,
    ) -> Option<C::Reply> {
        self.limiter.give_way(0).await;
        let reply = self.call(partition, to, request, Payload::new()).await;
        reply.ok().map(|(reply, _)| reply)
    }

    pub(super) async fn call<C: Call>(
        &self,
        partition: &PoolPartition<'_>,
        to: Replica,
        request: C,
        payload: Payload,
    ) -> Result<(C::Reply, Payload), CallError> {
        let began = Instant::now();
        let is_skipped = self
            .skipped
            .lock()
            .get(&to.disk)
            .is_some_and(|until| *until > began);
        let node = partition.layout.node_of(to.disk).filter(|_| !is_skipped);
        let node = node.ok_or(CallError::TimedOut)?.id;

        let reply = ask_peer(self.joiner.transport.as_ref(), node, request, payload).await;

        if let Err(error @ (CallError::TimedOut | CallError::Unreachable(_))) = &reply {
            tracing::debug!(%error, disk = %to.disk, "a member of a pool does not answer");
            let until = Instant::now() + began.elapsed() * BACKOFF_FACTOR;
            self.skipped.lock().insert(to.disk, until);
        }
        reply
    }
}

/// Makes `piece` by encoding a whole copy, by decoding other fragments, or by taking a copy of the same piece. `first` says
/// which piece `sources[0]` is.
fn make(
    code: Code,
    piece: Piece,
    first: Piece,
    mut sources: Vec<Fragment>,
) -> Result<Fragment, CodingError> {
    match piece {
        Piece::Fragment(index) if first == Piece::Whole => {
            let (chunk, data) = &sources[0];
            Ok(encode(code, chunk, data)?.swap_remove(usize::from(index)))
        }
        Piece::Fragment(index) if first != piece => rebuild(code, index, &sources),
        Piece::Fragment(_) | Piece::Whole | Piece::Small => Ok(sources.swap_remove(0)),
    }
}
