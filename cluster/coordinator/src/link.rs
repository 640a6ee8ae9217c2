//! Copies a chunk without moving its bytes. Each disk creates a *link*: a second id for the bytes that it already stores.
//!
//! A link must be as durable as a new chunk. So it needs a majority of the disks, or as many as the erasure code requires.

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

/// How many chunks a process may link at once. Linking copies a chunk by giving its stored bytes a second id.
///
/// Without this limit, overloaded nodes would refuse links. We would then send the bytes instead, which adds even more load.
pub(super) const LINKS_IN_FLIGHT_MAX: usize = 256;
/// The limit on attempts to link a chunk, that is, to give its stored bytes a second id. We retry when a disk's layout version
/// differs from ours.
const ATTEMPTS_MAX: usize = 3;

/// Why an attempt has failed to link a chunk, that is, to give its stored bytes a second id.
struct LinkFailure {
    reason: MoveReason,
    /// Whether a member refused because it has another version of the layout.
    is_stale: bool,
}

impl Coordinator {
    /// Makes `copy` a link to `source`: a second id for the same stored bytes. Both ids must map to the same partition. After an
    /// error, some disks may have stored the link.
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

    /// Makes one attempt to create `copy` as a link: a second id for the stored bytes of `source`. The attempt uses one version
    /// of the layout, and does not wait for replicas that are known to be down.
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
        // The replicas that have not failed: each has either created the link to the chunk, or may still do so.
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

    /// Waits in the background for the remaining answers to a `LinkChunkRequest`. Each disk that fails to create `copy` is told
    /// later to fetch it from its peers.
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

/// Returns the id under which `member` stores its share of `chunk`. For a replicated chunk, that is the chunk's own id. For an
/// erasure-coded chunk, it is the id of the member's fragment.
fn own_piece(slots: Option<&Slots>, chunk: ChunkId, member: Replica) -> ChunkId {
    let index = slots.and_then(|slots| slots.index_of(member.disk));
    match PieceId::parse(chunk.0).zip(index) {
        Some((id, index)) => ChunkId(id.fragment(index).to_bytes()),
        None => chunk,
    }
}

/// Whether a chunk is durable if each of `members` has stored its share: a full replica, or its erasure-coded fragment.
fn is_stored(place: &Place, slots: Option<&Slots>, members: &[Replica]) -> bool {
    let Some(slots) = slots else {
        return place.rule.holds(|it| members.contains(&it));
    };
    let linked = slots.all().filter(|slot| members.contains(&slot.replica));
    slots.is_stored(&Vec::from_iter(
        linked.map(|slot| (slot.replica, Held::Fragment(slot.index))),
    ))
}
