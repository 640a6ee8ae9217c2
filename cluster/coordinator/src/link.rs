//! Asks the members of a partition to *link* a chunk: to give its stored bytes a second id. A link must reach as many members as
//! a newly stored chunk: a majority, or what its pool requires.

use super::congestion::round_deadline;
use super::fanout::Answers;
use super::view::{LAYOUT_WAIT_MAX, Place};
use super::{Coordinator, MoveReason};
use bytes::Bytes;
use ringfort_ring::piece::PieceId;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Reason;
use ringfort_ring::slots::{Held, Slots};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::message::{LinkChunkReply, LinkChunkRequest};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::Lane;
use tokio::time::timeout_at;

/// How many chunks a process links at once. With more, overloaded nodes would refuse links, and the fallback of sending the bytes
/// would add to their load.
pub(super) const LINKS_IN_FLIGHT_MAX: usize = 256;
/// How many times a link is tried if members keep reporting another layout.
const ATTEMPTS_MAX: usize = 3;

/// Why an attempt has not linked a chunk.
struct LinkFailure {
    reason: MoveReason,
    /// Whether a member refused because it has another version of the layout.
    is_stale: bool,
}

impl Coordinator {
    /// Stores `copy` as a link to `source`, which is in the same partition. After an error, some members may have the link.
    pub(super) async fn link_chunk(
        &self,
        source: ChunkRef,
        copy: ChunkRef,
        owner: &ChunkOwner,
    ) -> Result<(), MoveReason> {
        let _turn = self.inner.linking.acquire().await;
        for _ in 0..ATTEMPTS_MAX {
            let place = self.view().and_then(|view| view.place_new_chunk(copy.id));
            let place = place.ok_or(MoveReason::Class)?;
            match self.link_on_members(&place, source, copy, owner).await {
                Ok(()) => return Ok(()),
                Err(failure) if failure.is_stale => {
                    self.await_newer_layout_for(&place.view, LAYOUT_WAIT_MAX)
                        .await;
                }
                Err(failure) => return Err(failure.reason),
            }
        }
        Err(MoveReason::Unavailable)
    }

    /// Makes one attempt to link a chunk, under one layout. Does not wait for members that are known to be down.
    async fn link_on_members(
        &self,
        place: &Place,
        source: ChunkRef,
        copy: ChunkRef,
        owner: &ChunkOwner,
    ) -> Result<(), LinkFailure> {
        let slots = place.slots();
        let recipients = place.recipients();
        let are_enough = |members: &[Replica]| is_stored(place, slots.as_ref(), members);
        let mut unlinked: Vec<Replica> = recipients.iter().map(|(it, _)| *it).collect();
        // The members that have linked the chunk, or may still do so.
        let mut hopeful = unlinked.clone();
        hopeful.retain(|it| self.inner.health.is_serving(&place.view, *it));
        let mut failure = LinkFailure {
            reason: MoveReason::Unavailable,
            is_stale: false,
        };
        if !are_enough(&hopeful) {
            return Err(failure);
        }

        let mut answers = self.fan_out(Lane::Metadata, &recipients, |to| {
            let request = LinkChunkRequest {
                to,
                partition: place.partition,
                epoch: place.epoch,
                source,
                id: own_piece(slots.as_ref(), copy.id, to),
                owner: owner.clone(),
            };
            (request, Bytes::new())
        });

        let mut linked = Vec::new();
        let until = round_deadline();
        while are_enough(&hopeful)
            && let Ok(Some((from, reply))) = timeout_at(until, answers.next()).await
        {
            hopeful.retain(|it| *it != from);
            match reply.map(|(reply, _)| reply) {
                Ok(LinkChunkReply::Linked) => {
                    linked.push(from);
                    hopeful.push(from);
                    unlinked.retain(|it| *it != from);
                }
                Ok(LinkChunkReply::Refused(it)) => failure.is_stale |= it.reason == Reason::Epoch,
                Ok(LinkChunkReply::Declined(it)) => failure.reason = MoveReason::Declined(it),
                Err(error) => tracing::debug!(%error, chunk = %copy.id, "a member cannot link"),
            }
            if are_enough(&linked) {
                self.hint_unlinked(unlinked, answers, copy, owner);
                return Ok(());
            }
        }
        Err(failure)
    }

    /// Awaits the remaining answers in the background. Members that end up without the link fetch the chunk from their peers.
    fn hint_unlinked(
        &self,
        mut unlinked: Vec<Replica>,
        mut answers: Answers<LinkChunkReply>,
        copy: ChunkRef,
        owner: &ChunkOwner,
    ) {
        if unlinked.is_empty() {
            return;
        }
        let coordinator = self.clone();
        let owner = owner.clone();
        spawn_boxed(async move {
            while let Some((from, reply)) = answers.next().await {
                if matches!(reply, Ok((LinkChunkReply::Linked, _))) {
                    unlinked.retain(|it| *it != from);
                }
            }
            for replica in unlinked {
                coordinator.inner.hints.chunk_missed(replica, copy, &owner);
            }
        });
    }
}

/// Returns the id of the piece that a member stores: the whole chunk, or in an erasure-coded pool, the fragment of its slot.
fn own_piece(slots: Option<&Slots>, chunk: ChunkId, member: Replica) -> ChunkId {
    let index = slots.and_then(|slots| slots.index_of(member.disk));
    match PieceId::parse(chunk.0).zip(index) {
        Some((id, index)) => ChunkId(id.fragment(index).to_bytes()),
        None => chunk,
    }
}

/// Whether a chunk counts as stored if these members have their own pieces.
fn is_stored(place: &Place, slots: Option<&Slots>, members: &[Replica]) -> bool {
    let Some(slots) = slots else {
        return place.rule.holds(|it| members.contains(&it));
    };
    let linked = slots.all().filter(|slot| members.contains(&slot.replica));
    slots.is_stored(&Vec::from_iter(
        linked.map(|slot| (slot.replica, Held::Fragment(slot.index))),
    ))
}
