//! Sends the body of a version to another Ringfort: whole if it is small, and else in pieces, which survive a break.
//!
//! The sender *offers* the object, sends the pieces that the answer lacks, and offers it again, until the receiver has verified
//! it. The append then carries no bytes. Only the receiver knows how far a transfer has come, so any gateway can go on with it.

use crate::ReplicationError;
use crate::link::body::{BodyRange, IDLE_ROUNDS_MAX, PIECES_AT_ONCE};
use crate::link::key::KeyTask;
use crate::protocol::message::VersionPosition;
use crate::protocol::piece::PieceMessage;
use crate::state::line::{Cargo, Room, unavailable};
use futures_util::stream::{self, StreamExt as _};
use ringfort_catalog::failure::OperationError;
use ringfort_objects::ObjectVersion;
use ringfort_objects::history::{PieceStatus, ReplicaBody, ReplicaObject, UNITS_MAX, WHOLE_BYTES};
use ringfort_remote::{Payload, RemoteError};
use ringfort_s3::replication::ReplicaOperation;
use ringfort_types::extensions::encode;
use ringfort_types::id::UploadId;
use ringfort_wire::task::boxed;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const UNIT_BYTES_MIN: u64 = 256 << 10;
/// How long a failed piece keeps its room, so that a dead line is not hammered.
const PAUSE: Duration = Duration::from_millis(100);
/// For how long pieces may fail without one arriving.
const FAILING_MAX: Duration = Duration::from_secs(30);

/// How a body is cut. It follows from the body alone, so every gateway cuts it alike.
struct Units {
    /// Where each unit begins in the object, and then where the last ends.
    offsets: Vec<u64>,
    /// For an SSE-C object: the chunks in a unit.
    chunks: Option<usize>,
}

impl Units {
    fn of_bytes(size: u64) -> Self {
        let unit = size.div_ceil(UNITS_MAX.into()).next_power_of_two();
        let unit = unit.max(UNIT_BYTES_MIN);
        let offsets = (0..=size.div_ceil(unit)).map(|index| size.min(index * unit));
        Self {
            offsets: offsets.collect(),
            chunks: None,
        }
    }

    fn of_chunks(sizes: &[u64]) -> Self {
        let (unit, mut offsets, mut end) =
            (sizes.len().div_ceil(UNITS_MAX.into()).max(1), vec![0], 0);
        for sizes in sizes.chunks(unit) {
            end += sizes.iter().sum::<u64>();
            offsets.push(end);
        }
        Self {
            offsets,
            chunks: Some(unit),
        }
    }

    fn count(&self) -> u16 {
        u16::try_from(self.offsets.len() - 1).unwrap_or(u16::MAX)
    }

    fn span(&self, units: &Range<u16>) -> Range<u64> {
        self.offsets[usize::from(units.start)]..self.offsets[usize::from(units.end)]
    }

    fn bytes(&self, units: &Range<u16>) -> u64 {
        let span = self.span(units);
        span.end - span.start
    }

    /// Takes the next piece: one unit, or as many as `bytes` hold.
    fn take(&self, missing: &mut VecDeque<Range<u16>>, bytes: u64) -> Option<Range<u16>> {
        let Range { start, end } = missing.pop_front()?;
        let ends = (start + 1..=end).take_while(|it| self.bytes(&(start..*it)) <= bytes);
        let taken = ends.last().unwrap_or(start + 1);
        if taken < end {
            missing.push_front(taken..end);
        }
        Some(start..taken)
    }
}

impl KeyTask<'_> {
    /// The body for the append of a version; `None` once it has arrived in pieces. Give it to [`Self::send_append`].
    #[boxed]
    pub(crate) async fn prepare_body(
        &self,
        version: &Arc<ObjectVersion>,
        (id, modified_ms): (&str, u64),
        replica: &ReplicaObject,
    ) -> Result<Option<Payload>, ReplicationError> {
        let (link, size) = (self.link, replica.size);
        self.mode.admit(size > WHOLE_BYTES)?;
        let is_sealed = matches!(replica.body, ReplicaBody::Sealed { .. });
        let suits_line = size <= link.remote.line.window().piece_bytes().max(WHOLE_BYTES);
        if suits_line {
            let payload = if is_sealed {
                self.sealed_payload(version, 0..usize::MAX).await?
            } else {
                self.payload(version, BodyRange::Plain(0..size), size)
            };
            return Ok(Some(payload));
        }
        let units = if is_sealed {
            Units::of_chunks(&self.object().sealed_chunk_sizes(version).await?)
        } else {
            Units::of_bytes(size)
        };
        let place = VersionPosition {
            id: id.to_owned(),
            modified_ms,
            after: None,
            merge: None,
        };
        let offer = encode(&PieceMessage::Offer(
            place,
            Box::new(replica.clone()),
            units.count(),
        ));
        self.send_in_pieces(version, &units, offer).await?;
        Ok(None)
    }

    /// Lets `append` send the request that adds the version.
    pub(crate) async fn send_append<T, F>(
        &self,
        body: Option<Payload>,
        append: impl FnOnce(Option<Payload>) -> F,
    ) -> Result<T, ReplicationError>
    where
        F: Future<Output = Result<T, ReplicationError>>,
    {
        if let Some(body) = body {
            return self
                .send_whole((Cargo::Piece, body), |payload| append(Some(payload)))
                .await;
        }
        match append(None).await {
            // The answer to an earlier try may have been lost. The next look at the key tells.
            Err(ReplicationError::Remote(RemoteError::Refused { code, .. }))
                if matches!(code.as_str(), "IncompleteBody" | "BadDigest") =>
            {
                Err(unavailable("it no longer has the object's pieces"))
            }
            outcome => outcome.inspect(|_| self.mode.note_finished()),
        }
    }

    async fn sealed_payload(
        &self,
        version: &Arc<ObjectVersion>,
        chunks: Range<usize>,
    ) -> Result<Payload, OperationError> {
        let (length, _) = self
            .object()
            .read_sealed_chunks(version, chunks.clone())
            .await?;
        Ok(self.payload(version, BodyRange::Sealed(chunks), length))
    }

    #[boxed]
    async fn send_in_pieces(
        &self,
        version: &Arc<ObjectVersion>,
        units: &Units,
        offer: Vec<u8>,
    ) -> Result<(), ReplicationError> {
        let (size, mut least_missing, mut idle_rounds) =
            (units.bytes(&(0..units.count())), u64::MAX, 0);
        let (mut failure, mut was_whole) = (None, false);
        loop {
            let asked = self
                .link
                .send(self.key(), ReplicaOperation::Piece, offer.clone(), None);
            let (upload, missing) = match asked.await? {
                PieceStatus::Missing(upload, missing) => (upload, missing),
                status => {
                    self.mode.note_present(size);
                    if status == PieceStatus::Verified {
                        return Ok(());
                    }
                    ringfort_jobs::Heartbeat::current().beat();
                    was_whole = true;
                    sleep(PAUSE).await;
                    continue;
                }
            };
            let is_sound = |it: &Range<u16>| it.start < it.end && it.end <= units.count();
            if !missing.iter().all(is_sound) {
                let why = "it asks for pieces that the object does not have";
                return Err(RemoteError::Protocol(why.to_owned()).into());
            }
            if was_whole {
                let why = "the destination has dropped its pieces while it verified them";
                return Err(ReplicationError::invalid(why));
            }
            let missing_bytes: u64 = missing.iter().map(|it| units.bytes(it)).sum();
            idle_rounds = if missing_bytes < least_missing {
                0
            } else {
                idle_rounds + 1
            };
            if idle_rounds == IDLE_ROUNDS_MAX {
                return Err(failure.unwrap_or_else(|| unavailable("it does not keep the pieces")));
            }
            least_missing = least_missing.min(missing_bytes);
            self.mode.note_present(size.saturating_sub(missing_bytes));
            failure = self.send_round(version, (units, upload), missing).await?;
        }
    }

    /// Sends each missing unit once, and returns the last failure that is worth another round.
    #[boxed]
    async fn send_round(
        &self,
        version: &Arc<ObjectVersion>,
        (units, upload): (&Units, UploadId),
        missing: Vec<Range<u16>>,
    ) -> Result<Option<ReplicationError>, ReplicationError> {
        let line = &self.link.remote.line;
        let pieces = stream::unfold(VecDeque::from(missing), move |mut missing| async move {
            let piece_bytes = line.window().piece_bytes();
            let piece = units.take(&mut missing, piece_bytes)?;
            let room = line.room(Cargo::Piece, units.bytes(&piece)).await;
            Some((
                self.send_piece(version, (units, upload), piece, room),
                missing,
            ))
        });
        let mut outcomes = pieces.boxed().buffer_unordered(PIECES_AT_ONCE);
        let (mut failure, mut failing_since) = (None, None);
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(()) => failing_since = None,
                // Another gateway has begun anew, or the upload has expired.
                Err(ReplicationError::Remote(error)) if error.is_not_found() => {
                    return Ok(Some(error.into()));
                }
                Err(error)
                    if error.is_unavailable()
                        && failing_since.get_or_insert_with(Instant::now).elapsed()
                            < FAILING_MAX =>
                {
                    failure = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(failure)
    }

    #[boxed]
    async fn send_piece<'a>(
        &'a self,
        version: &Arc<ObjectVersion>,
        (units, upload): (&Units, UploadId),
        piece: Range<u16>,
        room: Room<'a>,
    ) -> Result<(), ReplicationError> {
        let size = units.bytes(&piece);
        let payload = match units.chunks {
            Some(unit) => {
                let chunks = usize::from(piece.start) * unit..usize::from(piece.end) * unit;
                self.sealed_payload(version, chunks).await?
            }
            None => self.payload(version, BodyRange::Plain(units.span(&piece)), size),
        };
        let message = encode(&PieceMessage::Piece(upload, piece, size));
        let send = |body| {
            self.link
                .send::<bool>(self.key(), ReplicaOperation::Piece, message, Some(body))
        };
        let outcome = room.carry(payload, send).await;
        match outcome {
            Ok(_) => self.mode.note_sent(size),
            Err(_) => sleep(PAUSE).await,
        }
        outcome.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_any_body_exactly() {
        let plain = [WHOLE_BYTES + 1, 1 << 30, 5 << 40].map(|size| (Units::of_bytes(size), size));
        let sealed = (Units::of_chunks(&vec![3; 200_001]), 600_003);
        for (units, size) in plain.into_iter().chain([sealed]) {
            assert!(units.count() <= UNITS_MAX);
            let (mut missing, mut end) = (VecDeque::new(), 0);
            missing.push_back(0..units.count());
            while let Some(piece) = units.take(&mut missing, 600_000) {
                assert_eq!(units.span(&piece).start, end);
                end = units.span(&piece).end;
            }
            assert_eq!(end, size);
        }
    }
}
