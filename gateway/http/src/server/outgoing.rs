//! Sends a response body to a client. A body that fails halfway never looks complete.

use super::guard::ActiveRequest;
use super::trace::Answering;
use crate::exchange::ResponseBody;
use crate::metrics;
use bytes::Bytes;
use futures_util::StreamExt as _;
use hyper::body::{Body, Frame, SizeHint};
use ringfort_wire::timeline::Wait;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// Why a response's body was cut short. The connection is closed: a short body must not look complete.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    #[error("cannot read the object: {0}")]
    Read(#[from] ringfort_coordinator::ReadError),
    #[error("the object's data does not match its size")]
    Length,
    #[error("the request failed after its status was sent")]
    Failed,
}

/// A response body that is being sent. It counts the bytes sent, and keeps the request marked as in progress until the body ends.
#[derive(Default)]
pub(super) struct OutgoingBody {
    body: ResponseBody,
    operation: &'static str,
    request: Option<Answering>,
    sent: u64,
    /// The request's permits, which are released when the whole body is sent or the client has gone.
    _held: Option<RequestGuards>,
}

#[derive(derive_more::AsRef)]
struct LastBytes {
    #[as_ref([u8])]
    bytes: Bytes,
    _request: Answering,
}

/// The guards that count a request as in progress until its response has ended.
pub(super) type RequestGuards = (
    ActiveRequest,
    metrics::InFlight,
    Option<Arc<crate::occupancy::RequestSlot>>,
);

impl OutgoingBody {
    pub(super) fn new(
        body: ResponseBody,
        operation: &'static str,
        request: Option<Answering>,
        held: RequestGuards,
    ) -> Self {
        Self {
            body,
            operation,
            request,
            sent: 0,
            _held: Some(held),
        }
    }

    /// Records in the trace that these bytes go to hyper. The request then counts as waiting for its client, until hyper asks for
    /// more or has written the last bytes.
    fn hand_over(&mut self, bytes: Bytes) -> Bytes {
        let is_last = self.body.is_empty();
        if let Some(request) = &mut self.request {
            request.log.bytes += bytes.len() as u64;
            // A short response fits into the socket's buffer, so its last bytes never wait for the client.
            if !is_last || self.sent > 64 << 10 {
                request.client_wait = Some(request.log.timeline.clone().begin(Wait::Client));
            }
        }
        let awaits_end = |it: &mut Answering| is_last && it.client_wait.is_some();
        match self.request.take_if(awaits_end) {
            Some(_request) => Bytes::from_owner(LastBytes { bytes, _request }),
            None => bytes,
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        match &mut self.body {
            ResponseBody::Empty => Poll::Ready(None),
            ResponseBody::Full(bytes) => {
                let bytes = std::mem::take(bytes);
                self.body = ResponseBody::Empty;
                Poll::Ready((!bytes.is_empty()).then_some(Ok(bytes)))
            }
            ResponseBody::Stream { stream, left } => {
                if *left == 0 {
                    return Poll::Ready(None);
                }
                let next = match ready!(stream.poll_next_unpin(cx)) {
                    Some(Ok(bytes)) => match left.checked_sub(bytes.len() as u64) {
                        Some(rest) => {
                            *left = rest;
                            Ok(bytes)
                        }
                        None => Err(BodyError::Length),
                    },
                    Some(Err(error)) => Err(BodyError::Read(error)),
                    None => Err(BodyError::Length),
                };
                Poll::Ready(Some(next))
            }
            ResponseBody::Endless(lines) => lines.poll_next_unpin(cx).map(|it| it.map(Ok)),
            ResponseBody::Lasting(lasting) => {
                let next = ready!(lasting.poll_next(cx));
                Poll::Ready(Some(match next {
                    Some((bytes, is_last)) => {
                        if is_last {
                            self.body = ResponseBody::Empty;
                        }
                        Ok(bytes)
                    }
                    None => Err(BodyError::Failed),
                }))
            }
        }
    }
}

impl Body for OutgoingBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let next = match &mut this.request {
            Some(request) if matches!(this.body, ResponseBody::Stream { .. }) => {
                request.client_wait = None;
                request.log.trace_progress(request.gateway.coordinator());
                request.log.timeline.clone().enter(|| this.poll_next(cx))
            }
            _ => this.poll_next(cx),
        };

        Poll::Ready(match ready!(next) {
            None => None,
            Some(Ok(bytes)) => {
                this.sent += bytes.len() as u64;
                Some(Ok(Frame::data(this.hand_over(bytes))))
            }
            Some(Err(error)) => {
                metrics::answer_cut();
                if let Some(Answering { log, .. }) = &this.request {
                    log.timeline.0.lock().cause = Some(format!("an answer was cut short: {error}"));
                }
                this.body = ResponseBody::Empty;
                Some(Err(error))
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        self.body
            .len()
            .map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for OutgoingBody {
    fn drop(&mut self) {
        metrics::bytes_sent(self.operation, self.sent);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::server::guard::ConnectionState;
    use futures_util::stream;
    use http_body_util::BodyExt as _;
    use ringfort_coordinator::{BodyStream, ReadError};

    fn outgoing(pieces: Vec<Result<Bytes, ReadError>>, left: u64) -> OutgoingBody {
        let stream: BodyStream = Box::pin(stream::iter(pieces));
        let held = (
            ConnectionState::new(String::new(), None).mark(),
            metrics::InFlight::request(),
            None,
        );
        OutgoingBody::new(
            ResponseBody::Stream { stream, left },
            "GetObject",
            None,
            held,
        )
    }

    #[tokio::test]
    async fn a_stream_that_ends_early_or_late_or_fails_is_an_error_and_never_an_end() {
        let ok = |text: &'static str| Ok(Bytes::from_static(text.as_bytes()));
        let whole = outgoing(vec![ok("ab"), ok("c")], 3)
            .collect()
            .await
            .unwrap();
        assert_eq!(whole.to_bytes(), "abc");
        assert!(outgoing(vec![ok("ab")], 3).collect().await.is_err());
        assert!(
            outgoing(vec![ok("ab"), ok("cd")], 3)
                .collect()
                .await
                .is_err()
        );
        let failed = Err(ReadError::Corrupt(String::new()));
        assert!(outgoing(vec![ok("ab"), failed], 3).collect().await.is_err());
    }
}
