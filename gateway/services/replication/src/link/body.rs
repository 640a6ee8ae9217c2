//! Reads the body of a version for a request.

use crate::link::key::KeyTask;
use crate::state::line::Cargo;
use crate::state::remote::Remote;
use crate::{ReplicationError, metrics};
use ::metrics::counter;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_catalog::failure::OperationError;
use ringfort_http_client::{BodyStream, HttpError};
use ringfort_objects::history::WHOLE_BYTES;
use ringfort_objects::{ObjectVersion, System};
use ringfort_remote::Payload;
use std::ops::Range;
use std::sync::Arc;

/// Some of a body.
#[derive(Clone)]
pub(crate) enum BodyRange {
    /// These bytes of an unlocked version.
    Plain(Range<u64>),
    /// These chunks of an SSE-C object, as they are stored.
    Sealed(Range<usize>),
}

impl KeyTask<'_> {
    /// Lets `request` send a whole body, once the line has room for it.
    pub(crate) async fn send_whole<T, F>(
        &self,
        (cargo, payload): (Cargo, Payload),
        request: impl FnOnce(Payload) -> F,
    ) -> Result<T, ReplicationError>
    where
        F: Future<Output = Result<T, ReplicationError>>,
    {
        let length = payload.length;
        let cargo = if length <= WHOLE_BYTES {
            Cargo::Small
        } else {
            cargo
        };
        let room = self.link.remote.line.room(cargo, length).await;
        let answer = room.carry(payload, request).await?;
        self.mode.note_present(0);
        self.mode.note_sent(length);
        self.mode.note_finished();
        Ok(answer)
    }

    /// A range of `length` bytes, at the remote's pace.
    pub(crate) fn payload(
        &self,
        version: &Arc<ObjectVersion>,
        range: BodyRange,
        length: u64,
    ) -> Payload {
        let (link, key, version) = (self.link, self.work.key.clone(), Arc::clone(version));
        let source = Arc::new((link.objects.clone(), Arc::clone(&link.bucket), key));
        let remote = Arc::clone(&link.remote);
        let open = move || {
            let (source, version, range) =
                (Arc::clone(&source), Arc::clone(&version), range.clone());
            let body = async move {
                let object = source.0.object(&System, &source.1, &source.2);
                let body = match range {
                    BodyRange::Plain(range) if range.is_empty() => {
                        return Ok(stream::empty().boxed());
                    }
                    BodyRange::Plain(range) => object.read(&version, range).await?,
                    BodyRange::Sealed(chunks) => {
                        object.read_sealed_chunks(&version, chunks).await?.1
                    }
                };
                Ok::<_, OperationError>(body.err_into::<OperationError>().boxed())
            };
            let body = stream::once(body.boxed()).try_flatten().map_err(|error| {
                HttpError::Unreachable(format!("cannot read it here: {}", error.describe()))
            });
            paced(body.boxed(), Arc::clone(&remote))
        };
        Payload {
            length,
            md5: None,
            open: Arc::new(open),
        }
    }
}

/// Under a limit, bytes go out in small pieces, so that no transfer falls silent for long.
fn paced(body: BodyStream, remote: Arc<Remote>) -> BodyStream {
    let piece_bytes = remote.definition.bandwidth.map_or(1 << 20, |it| it / 64);
    let piece_bytes = usize::try_from(piece_bytes.clamp(1, 1 << 20)).unwrap_or(1);
    let pieces = body.map_ok(move |mut bytes| {
        stream::iter(std::iter::from_fn(move || {
            let piece = bytes.split_to(piece_bytes.min(bytes.len()));
            (!piece.is_empty()).then_some(Ok::<_, HttpError>(piece))
        }))
    });
    let heartbeat = ringfort_jobs::Heartbeat::current();
    let paced = pieces.try_flatten().and_then(move |piece: Bytes| {
        heartbeat.beat();
        let remote = Arc::clone(&remote);
        async move {
            if let Some(limiter) = &remote.limiter {
                limiter.take(piece.len()).await;
            }
            counter!(metrics::SENT_BYTES).increment(piece.len() as u64);
            Ok(piece)
        }
    });
    paced.boxed()
}

pub(crate) const PIECES_AT_ONCE: usize = 16;

/// How many rounds in a row may end without fewer units missing than ever before.
pub(crate) const IDLE_ROUNDS_MAX: usize = 6;
