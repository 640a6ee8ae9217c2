//! Reads a request's body, subject to a timeout and to the request's rate limits.

use super::form_file::FormFile;
use crate::config::GatewayConfig;
use crate::rate_limits::Throttle;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use parking_lot::Mutex;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::BodySource;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_s3::xml::too_big;
use ringfort_wire::timeline::Wait;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The most bytes of a refused body that [`BodyProgress::discard_rest`] reads. This exceeds the part size of most uploads.
const DISCARD_BYTES_MAX: u64 = 128 << 20;
/// The most time that [`BodyProgress::discard_rest`] spends reading.
const DISCARD_MAX: Duration = Duration::from_secs(10);

/// How much of a request body has been read. It is shared with the code that sends the response.
#[derive(Default)]
pub(crate) struct BodyProgress {
    is_at_end: AtomicBool,
    received: AtomicU64,
    /// The unread rest of the body, once the handler has dropped its `RequestBody`.
    rest: Mutex<Option<hyper::body::Incoming>>,
}

impl BodyProgress {
    /// Whether the whole request body has been read from the connection.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end.load(Ordering::Relaxed)
    }

    /// Raw bytes read.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Reads and discards the part of the body that the handler left unread, up to a limit of bytes and time.
    pub(crate) async fn discard_rest(&self) {
        let Some(mut rest) = self.rest.lock().take() else {
            return;
        };
        let discard = async {
            let mut bytes = 0;
            while rest.size_hint().lower().saturating_add(bytes) <= DISCARD_BYTES_MAX
                && let Some(Ok(frame)) = rest.frame().await
            {
                bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
            }
        };
        // A timeout does not matter: the response is the same, and the connection closes after it.
        let _ = tokio::time::timeout(DISCARD_MAX, discard).await;
    }

    /// Drops the unread rest of the body, which tells hyper that nobody will read it.
    pub(crate) fn abandon_rest(&self) {
        *self.rest.lock() = None;
    }
}

/// A request's body as it arrives.
pub(crate) struct RequestBody {
    /// The body from hyper. It is always `Some` until `drop` takes it.
    body: Option<hyper::body::Incoming>,
    pub(crate) progress: Arc<BodyProgress>,
    timeout: BodyTimeout,
    pace: Throttle,
    /// Whether an operation has begun to read the body. The body can be read only once, so the operation then cannot start over.
    pub(crate) is_consumed: bool,
    /// The file of an HTML form upload. Operations see only this file as the body.
    pub(super) file: Option<FormFile>,
}

/// Detects clients that send a request body too slowly. The time spent waiting for the client is divided into windows. The client
/// must send a minimum number of bytes in each window, and must never be silent for longer than one window. This type reads no
/// clock: the caller supplies all durations.
struct BodyTimeout {
    window: Duration,
    window_min_bytes: u64,
    /// Time spent waiting for the client in this window, excluding the current wait.
    waited: Duration,
    window_bytes: u64,
}

impl BodyTimeout {
    /// Returns how much longer to wait for a client that has been silent for `silence`.
    ///
    /// All of the silence counts, even if it began in the previous window. Otherwise a client that stalls after sending many
    /// bytes would get two windows.
    fn left(&self, silence: Duration) -> Duration {
        self.window.saturating_sub(self.waited + silence)
    }

    /// Starts a new window, and returns whether the client sent enough in the last one to continue.
    fn start_next_window(&mut self) -> bool {
        let is_enough = self.window_bytes >= self.window_min_bytes;
        self.waited = Duration::ZERO;
        self.window_bytes = 0;
        is_enough
    }

    /// Records bytes that arrived after `silence`. Only time spent waiting for the client counts, so a slow disk cannot make the
    /// client time out.
    fn record_arrival(&mut self, silence: Duration, bytes: u64) {
        self.waited += silence;
        self.window_bytes += bytes;
    }
}

impl RequestBody {
    pub(crate) fn new(
        body: hyper::body::Incoming,
        config: &GatewayConfig,
    ) -> (Self, Arc<BodyProgress>) {
        let progress = Arc::new(BodyProgress::default());
        progress
            .is_at_end
            .store(body.is_end_stream(), Ordering::Relaxed);
        let incoming = Self {
            body: Some(body),
            progress: Arc::clone(&progress),
            timeout: BodyTimeout {
                window: config.body_timeout,
                window_min_bytes: config.body_window_min_bytes,
                waited: Duration::ZERO,
                window_bytes: 0,
            },
            pace: Throttle::default(),
            is_consumed: false,
            file: None,
        };
        (incoming, progress)
    }

    /// Raw bytes read so far.
    pub(crate) fn received(&self) -> u64 {
        self.progress.received()
    }

    /// Applies these rate limits to all further reads.
    pub(crate) fn set_throttle(&mut self, pace: &Throttle) {
        self.pace = pace.clone();
    }

    /// Whether the request has no body.
    pub(crate) fn is_empty(&self) -> bool {
        self.progress.is_at_end()
    }

    /// Returns the next bytes, or `None` at the end. The first call sends `100 Continue` if the client is waiting for it.
    ///
    /// # Errors
    /// `RequestTimeout` if the client sends too little for too long, `IncompleteBody` if it disconnects.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, S3Error> {
        let began = Instant::now();
        loop {
            let left = self.timeout.left(began.elapsed());
            let body = self.body.as_mut().ok_or(ErrorCode::IncompleteBody)?;
            let frame = match tokio::time::timeout(left, Wait::Client.on(body.frame())).await {
                Ok(frame) => frame,
                Err(_) if self.timeout.start_next_window() => continue,
                Err(_) => return Err(ErrorCode::RequestTimeout.into()),
            };

            return match frame {
                None => {
                    self.progress.is_at_end.store(true, Ordering::Relaxed);
                    Ok(None)
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "a request body was cut short");
                    Err(ErrorCode::IncompleteBody.into())
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        self.timeout
                            .record_arrival(began.elapsed(), data.len() as u64);
                        self.progress
                            .received
                            .fetch_add(data.len() as u64, Ordering::Relaxed);
                        self.pace.take(data.len()).await;
                        Ok(Some(data))
                    }
                    // S3 ignores HTTP trailers: its own trailers are inside the body.
                    Err(_) => continue,
                },
            };
        }
    }

    /// Reads a small body whole. The caller verifies it.
    ///
    /// # Errors
    /// `MaxMessageLengthExceeded`, or any error from reading.
    pub(crate) async fn whole(mut self, bytes_max: usize) -> Result<Bytes, S3Error> {
        let mut body = BytesMut::new();
        while let Some(bytes) = self.next().await? {
            if body.len() + bytes.len() > bytes_max {
                return Err(too_big("Its body", bytes_max));
            }
            body.extend_from_slice(&bytes);
        }
        Ok(body.freeze())
    }

    /// Reads a small body whole and verifies it.
    ///
    /// # Errors
    /// `MaxMessageLengthExceeded` before anything is read, or any error from reading or verifying.
    pub(crate) async fn document(
        mut self,
        mut reader: PayloadReader,
        bytes_max: usize,
    ) -> Result<(Bytes, BodyDigests), S3Error> {
        if reader.length() > bytes_max as u64 {
            return Err(too_big("Its body", bytes_max));
        }
        let mut document = BytesMut::new();
        let mut data = Vec::new();
        while let Some(raw) = self.next().await? {
            reader.push(raw, &mut data)?;
            data.drain(..)
                .for_each(|piece| document.extend_from_slice(&piece));
        }
        Ok((document.freeze(), reader.finish()?))
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if !self.progress.is_at_end() {
            *self.progress.rest.lock() = self.body.take();
        }
    }
}

impl BodySource for RequestBody {
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, OperationError> {
        self.is_consumed = true;
        Ok(self.next_of_file().await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn timeout() -> BodyTimeout {
        BodyTimeout {
            window: 20 * SECOND,
            window_min_bytes: 2048,
            waited: Duration::ZERO,
            window_bytes: 0,
        }
    }

    /// How long the reader waits for a client that has stopped sending.
    fn silence_borne(timeout: &mut BodyTimeout) -> Duration {
        let mut silence = Duration::ZERO;
        loop {
            silence += timeout.left(silence);
            if !timeout.start_next_window() {
                return silence;
            }
        }
    }

    #[test]
    fn row_173_silence_has_one_bound_however_much_came_before_it() {
        for bytes in [0, 500, 2048, 10_000_000] {
            let mut timeout = timeout();
            timeout.record_arrival(Duration::ZERO, bytes);
            assert_eq!(silence_borne(&mut timeout), 20 * SECOND, "{bytes}");
        }
        // If the client sends enough bytes and falls silent in the middle of a window, it also times out after exactly one window
        // of silence.
        let mut timeout = timeout();
        timeout.record_arrival(15 * SECOND, 10_000);
        assert_eq!(silence_borne(&mut timeout), 20 * SECOND);
    }

    #[test]
    fn a_client_that_sends_enough_now_and_then_is_waited_for() {
        let mut timeout = timeout();
        for _ in 0..100 {
            let mut silence = Duration::ZERO;
            while silence < 19 * SECOND {
                let left = timeout.left(silence).min(19 * SECOND - silence);
                silence += left;
                assert!(silence == 19 * SECOND || timeout.start_next_window());
            }
            timeout.record_arrival(silence, 2048);
        }
    }

    #[test]
    fn a_trickle_ends_with_its_window() {
        let mut timeout = timeout();
        for _ in 0..20 {
            assert!(timeout.left(SECOND) < 20 * SECOND);
            timeout.record_arrival(SECOND, 1);
        }
        assert_eq!(timeout.left(Duration::ZERO), Duration::ZERO);
        assert!(!timeout.start_next_window());
    }
}
