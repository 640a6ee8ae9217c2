//! Carries out a [`ReadPlan`]: one attempt to read a range of an erasure-coded chunk.
//!
//! The read assembles its result from *pieces*, which are fragments or whole copies of the chunk. Only the assembled result can
//! be verified, so a wrong result does not show which piece was bad. Each sender is then asked to check its own piece, and the
//! next attempt avoids the damaged pieces.

use super::read_plan::{ReadPlan, Source};
use crate::fetch::{Cause, ChunkRead, FetchFailure, KnownDamage};
use crate::memory::Reservation;
use crate::view::Place;
use crate::{Coordinator, metrics};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use ringfort_ring::piece::PieceId;
use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::{Held, Slots};
use ringfort_types::fragment::Geometry;
use ringfort_types::id::ChunkId;
use ringfort_wire::message::VerifyChunkRequest;
use ringfort_wire::transport::Lane;
use tokio::time::Instant;
use tracing::warn;

impl Coordinator {
    /// Makes one attempt to read and verify a range of an erasure-coded chunk. Adds the damaged fragments or whole copies that it
    /// finds to `damage`.
    pub(crate) async fn fetch_pieces(
        &self,
        place: &Place,
        slots: &Slots,
        geometry: Geometry,
        read: &ChunkRead,
        damage: &mut KnownDamage,
    ) -> Result<Vec<Bytes>, Vec<FetchFailure>> {
        let sources = self.sources(place, slots, damage);
        let mut plan = ReadPlan::new(
            read.chunk.id,
            slots.code(),
            geometry,
            read.stored_range(),
            sources,
        );
        if read.is_probe {
            plan.probe();
        }
        let bypasses_tls = read.key.is_some() && !damage.has_seen_wrong_bytes;
        // Decoding from parity fragments in our own zone saves traffic between zones. But parity can be wrong, so do this only if
        // the result will be verified. That holds with `bypasses_tls`: the chunk is then decrypted, and decryption fails on wrong
        // bytes.
        if bypasses_tls {
            let view = &place.view;
            plan.prefer_near(|replica| view.node(replica).is_some_and(|it| view.is_far(it)));
        }

        let completing = self.complete(&mut plan, place, slots.code().k(), read, bypasses_tls);
        let _decoding = completing.await?;
        if read.is_probe {
            return Ok(Vec::new());
        }
        if plan.is_degraded() {
            metrics::degraded_read();
        }

        let senders = plan.senders();
        if let Ok(parts) = plan.into_parts()
            && let Some(parts) = read.verify(parts).await
        {
            return Ok(parts);
        }

        warn!(chunk = %read.chunk.id, "a chunk's fragments give wrong bytes; their nodes will check them");
        let checks: Vec<_> = senders
            .into_iter()
            .map(|it| self.find_damage(place, read.chunk.id, it))
            .collect();
        damage
            .pieces
            .extend(join_all(checks).await.into_iter().flatten());
        damage.has_seen_wrong_bytes = true;
        Err(vec![FetchFailure {
            cause: Cause::Damaged,
            why: "wrong digest".to_owned(),
        }])
    }

    /// Lists the fragments and whole copies that the partition's disks may hold, except those known to be damaged. While the
    /// partition is moving to other disks, the old disks come first, because a new disk may not have its fragment yet.
    pub(crate) fn sources(
        &self,
        place: &Place,
        slots: &Slots,
        damage: &KnownDamage,
    ) -> Vec<Source> {
        let health = &self.inner.health;
        let sources = slots.all().flat_map(|slot| {
            let replica = slot.replica;
            let is_suspect = !health.is_serving(&place.view, replica)
                || health.is_slow(replica.disk)
                || health.is_late(replica.disk);
            [Held::Fragment(slot.index), Held::Whole].map(|held| Source {
                replica,
                held,
                is_suspect,
            })
        });
        sources
            .filter(|it| !damage.pieces.contains(&(it.replica, it.held)))
            .collect()
    }

    /// Sends the plan's requests until enough bytes have arrived. Then schedules a repair for each disk that turned out to lack
    /// its fragment. Returns any extra memory that was reserved for decoding.
    async fn complete(
        &self,
        plan: &mut ReadPlan,
        place: &Place,
        k: usize,
        read: &ChunkRead,
        bypasses_tls: bool,
    ) -> Result<Option<Reservation>, Vec<FetchFailure>> {
        let hedge = &self.inner.flows.of(read.chunk).hedge;
        let mut calls = FuturesUnordered::new();
        let mut failures = Vec::new();
        let mut lacking = Vec::new();
        // The caller has reserved memory only for the wanted range. Rebuilding that range from `k` other fragments takes up to
        // `k` times as much.
        let mut requested = 0;
        let mut memory = None;
        let wanted = read.stored_range().len();

        while !plan.is_complete() {
            for (source, range) in plan.poll() {
                requested += range.len();
                if requested > wanted && memory.is_none() {
                    let bytes = (k * wanted).min(read.chunk.len as usize);
                    memory = Some(self.inner.memory.reserve_decoding(bytes).await);
                }
                calls.push(async move {
                    let began = Instant::now();
                    let id = piece_id(read.chunk.id, source.held);
                    let answer = self
                        .fetch_range(place, source.replica, id, range.clone(), bypasses_tls)
                        .await;
                    (
                        (source, range),
                        answer.inspect(|_| hedge.note_success(began.elapsed())),
                    )
                });
            }

            let answer = tokio::select! {
                biased;
                answer = calls.next() => answer,
                _ = hedge.until_late(Instant::now(), || self.is_congested(place)) => {
                    plan.handle_silence();
                    continue;
                }
            };
            match answer {
                None => return Err(failures),
                Some((request, Ok(data))) => plan.handle_answer(&request, Some(data)),
                Some((request, Err(failure))) => {
                    plan.handle_answer(&request, None);
                    if request.0.held != Held::Whole && failure.cause == Cause::Missing {
                        lacking.push(request.0.replica);
                    }
                    failures.push(failure);
                }
            }
        }

        plan.late()
            .for_each(|it| self.inner.health.note_late(it.disk));
        self.hint_lacking(read, lacking);
        Ok(memory)
    }

    /// Asks the disk of `source` to verify its fragment or whole copy of `chunk`. Returns `Some` if that data is damaged. The
    /// disk then rebuilds the data.
    async fn find_damage(
        &self,
        place: &Place,
        chunk: ChunkId,
        source: Source,
    ) -> Option<(Replica, Held)> {
        let to = source.replica;
        let id = piece_id(chunk, source.held);
        let node = place.view.node(to)?;
        let request = VerifyChunkRequest { to, id };
        let reply = self.call(node, Lane::Chunks, request, Bytes::new()).await;
        let (reply, _) = reply
            .inspect_err(|error| warn!(%chunk, %node, %error, "cannot have a fragment verified"))
            .ok()?;
        reply.is_damaged.then_some((to, source.held))
    }
}

pub(crate) fn piece_id(chunk: ChunkId, held: Held) -> ChunkId {
    match (PieceId::parse(chunk.0), held) {
        (Some(id), Held::Fragment(index)) => ChunkId(id.fragment(index).to_bytes()),
        _ => chunk,
    }
}
