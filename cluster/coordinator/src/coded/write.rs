//! Carries out a [`WritePlan`]: one attempt to store a chunk in an erasure-coded pool.

use super::write_plan::{Holding, Member, WritePlan, WriteStep};
use crate::chunks::{OutgoingChunk, StoreFailure};
use crate::view::Place;
use crate::{Coordinator, metrics};
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::{Held, Slots};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{StoreChunkReply, StoreChunkRequest, StoreSealedChunkRequest};
use ringfort_wire::timeline::Timeline;
use ringfort_wire::transport::Lane;
use tokio::task::JoinSet;
use tokio::time::Instant;

type Answer = (Holding, Result<StoreChunkReply, CallError>);

impl Place {
    /// Returns the piece of `chunk` that belongs on the disk at position `index` of an erasure-coded partition. That is normally
    /// fragment `index`.
    ///
    /// A small chunk has no fragments. Instead, a few disks keep a whole copy. For the other disks, the result is `None`.
    pub(crate) fn own_piece(&self, slots: &Slots, chunk: ChunkId, index: u8) -> Option<Held> {
        let id = PieceId::parse(chunk.0)?;
        if id.piece() != Piece::Small {
            return Some(Held::Fragment(index));
        }
        let (k, m) = slots.code().into();
        let mut homes = id.small_slots(self.partition, k + m, m);
        homes.any(|home| home == index).then_some(Held::Whole)
    }
}

impl Coordinator {
    /// Whether enough disks of an erasure-coded partition are available to store a chunk. If too few are available for fragments
    /// alone, the chunk may still be stored as whole copies.
    pub(crate) fn can_store_pieces(&self, place: &Place, slots: &Slots) -> bool {
        are_enough(slots, |it| self.inner.health.is_serving(&place.view, it))
    }

    /// Makes one attempt to store a chunk in an erasure-coded pool.
    pub(crate) async fn store_pieces(
        &self,
        place: &Place,
        slots: &Slots,
        outgoing: &OutgoingChunk,
        owner: &ChunkOwner,
    ) -> Result<(), StoreFailure> {
        let members = slots.all().map(|slot| Member {
            replica: slot.replica,
            own: place.own_piece(slots, outgoing.chunk.id, slot.index),
            is_down: !self.inner.health.is_serving(&place.view, slot.replica),
        });
        // If some disks are down, the first disks in this list get an extra whole copy of the chunk. Order the list differently
        // for each chunk, so that those copies spread over all disks.
        let mut members: Vec<Member> = members.collect();
        members.sort_by_cached_key(|it| read_rank(outgoing.chunk.id.0, it.replica.disk));
        let rule = slots.clone();
        let mut plan = WritePlan::new(members, move |held: &[Holding]| rule.is_stored(held));

        let hedge = &self.inner.flows.of(outgoing.chunk).store_hedge;
        let began = Instant::now();
        let mut calls = JoinSet::new();
        let mut failure = StoreFailure::default();
        let mut was_late = false;
        loop {
            match plan.poll() {
                WriteStep::Send(holdings) => calls.extend(
                    holdings
                        .into_iter()
                        .map(|(to, held)| self.send_piece(place, to, held, outgoing, owner)),
                ),
                WriteStep::Stored => break,
                WriteStep::Impossible => {
                    failure.is_full = !failure.full.is_empty()
                        && !are_enough(slots, |it| !failure.full.contains(&it));
                    return Err(failure);
                }
            }

            let answer = tokio::select! {
                biased;
                answer = calls.join_next() => answer,
                _ = hedge.until_late(Instant::now(), || self.is_congested(place)) => {
                    was_late = true;
                    plan.handle_silence();
                    continue;
                }
            };

            let Some(Ok((holding, reply))) = answer else {
                return Err(failure);
            };
            let is_outdated =
                matches!(&reply, Ok(StoreChunkReply::Refused(it)) if it.epoch > place.epoch);
            plan.handle_answer(holding, failure.record(holding.0, reply));
            // The disk knows a newer layout. Fail this attempt instead of making up for the refusal with whole copies of the
            // chunk. The caller retries with the new layout, in which fragments are probably enough.
            if is_outdated {
                return Err(failure);
            }
        }

        // Do not record the latency if we timed out on a disk and finished without it. The timeout is a multiple of the average
        // latency, so each recorded timeout would make the next one longer.
        if !was_late || plan.missed().next().is_none() {
            hedge.note_success(began.elapsed());
        }
        self.finish_pieces(plan, calls, outgoing, owner);
        Ok(())
    }

    fn send_piece(
        &self,
        place: &Place,
        to: Replica,
        held: Held,
        outgoing: &OutgoingChunk,
        owner: &ChunkOwner,
    ) -> impl Future<Output = Answer> + use<> {
        let (chunk, data) = match held {
            Held::Whole => (outgoing.chunk, outgoing.data.clone()),
            Held::Fragment(index) => outgoing.fragments[usize::from(index)].clone(),
        };
        if held == Held::Whole && !outgoing.fragments.is_empty() {
            metrics::whole_copy_sent();
        }

        let request = StoreSealedChunkRequest::from(StoreChunkRequest {
            to,
            partition: place.partition,
            epoch: place.epoch,
            chunk,
            owner: owner.clone(),
        });
        let node = place
            .view
            .node(to)
            .expect("a checked layout has each member's node");
        let coordinator = self.clone();

        Timeline::inherit(async move {
            let reply = coordinator.call(node, Lane::Chunks, request, data).await;
            ((to, held), reply.map(|(reply, _)| reply))
        })
    }

    /// Lets the remaining transfers of an already durable chunk finish in the background, if memory allows. Schedules a repair
    /// for each disk that ends up without its share of the chunk.
    fn finish_pieces(
        &self,
        mut plan: WritePlan<impl Fn(&[Holding]) -> bool + Send + 'static>,
        mut calls: JoinSet<Answer>,
        outgoing: &OutgoingChunk,
        owner: &ChunkOwner,
    ) {
        if plan.missed().next().is_none() {
            return;
        }
        let coordinator = self.clone();
        let chunk = outgoing.chunk;
        let owner = owner.clone();
        tokio::spawn(async move {
            // Count the whole chunk's length, because a data fragment shares the chunk's buffer and keeps it alive.
            if let Ok(_permit) = coordinator.inner.straggling.try_acquire_many(chunk.len) {
                while let Some(Ok((holding, reply))) = calls.join_next().await {
                    plan.handle_answer(holding, reply == Ok(StoreChunkReply::Stored));
                }
            }
            for replica in plan.missed() {
                coordinator.inner.hints.chunk_missed(replica, chunk, &owner);
            }
        });
    }

    /// Whether chunk transfers are congested on the network link to any node of the partition.
    pub(super) fn is_congested(&self, place: &Place) -> bool {
        let mut recipients = place.recipients().into_iter();
        recipients.any(|(_, node)| self.inner.transport.is_congested(node, Lane::Chunks))
    }
}

/// Whether a chunk would count as stored if every usable member had a whole copy of it.
fn are_enough(slots: &Slots, is_usable: impl Fn(Replica) -> bool) -> bool {
    let usable = slots.all().filter(|slot| is_usable(slot.replica));
    slots.is_stored(&Vec::from_iter(
        usable.map(|slot| (slot.replica, Held::Whole)),
    ))
}
