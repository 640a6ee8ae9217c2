//! Sits between the socket and the HTTP library: checks framing and enforces timeouts.
//!
//! If the guard refuses a request's head, it passes hyper a small stand-in request instead, marked by an unguessable token. The
//! handler responds to the stand-in with the error. So hyper sends the error like any other response, after the responses to
//! earlier requests.
//!
//! Three timeouts here end a connection: for idleness, for an unfinished head, and for a client that does not read its response.
//! A stalled request body is timed by its reader instead, because only the reader knows when it is waiting.

use super::framing::{FramingError, FramingValidator};
use crate::config::GatewayConfig;
use crate::occupancy::Occupancy;
use bytes::{Buf as _, BytesMut};
use parking_lot::Mutex;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_tls::slots::{Busy, Slot};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// The header that marks a stand-in request. When `GuardedStream` refuses a request's head, it passes hyper such a stand-in to
/// trigger the error response. The header has no effect unless its value is the connection's secret token.
pub(super) const REFUSAL_HEADER: &str = "x-ringfort-refusal";

const READ_BYTES: usize = 64 * 1024;
/// The read size while a connection waits for a request. It is small, because thousands of connections may wait, even
/// unauthenticated ones, and each holds a buffer.
const IDLE_READ_BYTES: usize = 8 * 1024;
const BODY_READ_BYTES_MIN: usize = 16 * 1024;

/// State shared between a connection's `GuardedStream` and its request handlers.
pub(super) struct ConnectionState {
    /// A random secret that marks the stand-in requests which `GuardedStream` generates for refused ones, so that a client cannot
    /// forge them.
    pub(super) token: String,
    /// The slot that counts this connection against the listener's connection limit, or `None` if it did not come from a
    /// listener.
    slot: Option<Arc<Slot>>,
    /// The number of requests whose responses are unfinished.
    under_way: AtomicUsize,
    /// When the last response ended.
    answered: Mutex<Option<Instant>>,
    refusal: Mutex<Option<S3Error>>,
    is_broken: AtomicBool,
}

impl ConnectionState {
    pub(super) fn new(token: String, slot: Option<Arc<Slot>>) -> Arc<Self> {
        Arc::new(Self {
            token,
            slot,
            under_way: AtomicUsize::new(0),
            answered: Mutex::new(None),
            refusal: Mutex::new(None),
            is_broken: AtomicBool::new(false),
        })
    }

    /// Takes the error with which `GuardedStream` refused a request's head, so that it can be sent to the client.
    pub(super) fn take_refusal(&self) -> S3Error {
        self.refusal
            .lock()
            .take()
            .unwrap_or_else(|| ErrorCode::BadRequest.into())
    }

    /// Marks a request as in progress until the result is dropped.
    pub(super) fn mark(self: &Arc<Self>) -> ActiveRequest {
        self.under_way.fetch_add(1, Ordering::Relaxed);
        ActiveRequest {
            connection: Arc::clone(self),
            _busy: self.slot.as_ref().map(Slot::busy),
        }
    }

    /// Records that the client has sent a valid signature. Unauthenticated connections are evicted first.
    pub(super) fn mark_authenticated(&self) {
        if let Some(slot) = &self.slot {
            slot.prove();
        }
    }
}

/// Marks a request as in progress. While this value exists, the connection does not count as idle.
pub(super) struct ActiveRequest {
    connection: Arc<ConnectionState>,
    _busy: Option<Busy>,
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        *self.connection.answered.lock() = Some(Instant::now());
        self.connection.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The timeouts of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) head: Duration,
    pub(super) idle: Duration,
    pub(super) stall: Duration,
    pub(super) crowded_stall: Duration,
}

impl From<&GatewayConfig> for Timeouts {
    fn from(config: &GatewayConfig) -> Self {
        Self {
            head: config.head_timeout,
            idle: config.idle_timeout,
            stall: config.download_stall_timeout,
            crowded_stall: config.crowded_stall_timeout,
        }
    }
}

/// Detects when so many requests are in flight that a slow client hurts others.
pub(super) struct LoadMonitor {
    pub(super) requests: Arc<Occupancy>,
    /// The total memory budget for the small buffers of all requests, in bytes.
    pub(super) memory_bytes: usize,
}

impl LoadMonitor {
    fn is_high(&self) -> bool {
        self.requests.taken() > self.requests.requests_max / 16
    }

    /// Returns how much of a body to read at once. This is a fraction of one request's share of memory, because a request holds
    /// several such reads and other buffers too.
    fn read_bytes_max(&self) -> usize {
        let share = self.memory_bytes / self.requests.taken().max(1);
        let bytes = (share / 8).max(BODY_READ_BYTES_MIN);
        // Stay one byte below a power of two. hyper's buffer sizes are powers of two, and if a read fills a buffer completely,
        // hyper doubles the size of the next buffer.
        (1 << bytes.ilog2()) - 1
    }
}

/// A write that is blocked because the client is not reading.
struct WriteStall {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

/// A client's stream, with framing checks and timeouts.
pub(super) struct GuardedStream<S> {
    stream: S,
    state: Arc<ConnectionState>,
    timeouts: Timeouts,
    load: LoadMonitor,
    framing: FramingValidator,
    /// Checked bytes that hyper has not read yet.
    checked: BytesMut,
    buffer: Vec<u8>,
    read_timer: Pin<Box<Sleep>>,
    /// Whether `read_timer` currently measures the timeout for an incomplete request head, as opposed to the idle timeout.
    times_head: bool,
    stall: Option<WriteStall>,
    /// Tracks a flush that is blocked because the client is not reading. With TLS, data is buffered, so a flush can block even
    /// though the writes succeeded.
    flush_stall: Option<WriteStall>,
    is_refused: bool,
}

impl<S> GuardedStream<S> {
    pub(super) fn new(
        stream: S,
        state: Arc<ConnectionState>,
        timeouts: Timeouts,
        load: LoadMonitor,
    ) -> Self {
        Self {
            stream,
            state,
            timeouts,
            load,
            framing: FramingValidator::default(),
            checked: BytesMut::new(),
            buffer: Vec::new(),
            // A client opens a connection in order to send a request. So the wait for its first byte is limited by the head
            // timeout, not the idle timeout.
            read_timer: Box::pin(tokio::time::sleep(timeouts.head)),
            times_head: false,
            stall: None,
            flush_stall: None,
            is_refused: false,
        }
    }

    /// Returns the stream, and whether the client may still be sending unwanted bytes.
    pub(super) fn into_inner(self) -> (S, bool) {
        let is_sending = self.is_refused || !self.framing.is_idle() || !self.checked.is_empty();
        (self.stream, is_sending)
    }

    fn refuse(&mut self, error: S3Error, is_head_request: bool) {
        crate::metrics::head_refused();
        self.is_refused = true;
        *self.state.refusal.lock() = Some(error);
        let method = if is_head_request { "HEAD" } else { "GET" };
        let request = format!(
            "{method} / HTTP/1.1\r\nhost: refused\r\n{REFUSAL_HEADER}: {}\r\n\r\n",
            self.state.token
        );
        self.checked.extend_from_slice(request.as_bytes());
    }

    /// Acts on the result of a framing check.
    fn note_framing(&mut self, pushed: Result<(), FramingError>) {
        match pushed {
            Ok(()) => {}
            Err(FramingError::Head {
                error,
                is_head_request,
            }) => self.refuse(error, is_head_request),
            Err(FramingError::Body(why)) => {
                tracing::debug!(why, "cannot parse a chunked body");
                self.state.is_broken.store(true, Ordering::Relaxed);
            }
        }
        self.note_progress();
    }

    /// Accounts for bytes that were read straight into `out`, from `start` on. Any bytes beyond the current body belong to the
    /// next request, so they are removed from `out` and checked first.
    fn pass_body(&mut self, out: &mut ReadBuf<'_>, start: usize) {
        let left = usize::try_from(self.framing.body_left()).unwrap_or(usize::MAX);
        let end = out.filled().len().min(start.saturating_add(left));
        self.framing.pass((end - start) as u64);
        let pushed = self.framing.push(&out.filled()[end..], &mut self.checked);
        out.set_filled(end);
        self.note_framing(pushed);
    }

    fn arm_read_timer(&mut self, after: Duration) {
        self.read_timer.as_mut().reset(Instant::now() + after);
    }

    /// Called when bytes arrive: picks the timeout that applies from now on.
    fn note_progress(&mut self) {
        let in_head = self.framing.is_in_head();
        match (in_head, self.times_head) {
            (true, false) => {
                self.times_head = true;
                self.arm_read_timer(self.timeouts.head);
            }
            (false, _) => {
                self.times_head = false;
                self.arm_read_timer(self.timeouts.idle);
            }
            // The head timeout runs from the first byte; trickling bytes do not extend it.
            (true, true) => {}
        }
    }

    /// Polls the read timeout while no bytes arrive. Returns `true` if the connection should close, and `false` if an incomplete
    /// request head has timed out, and the client is to get an error response first.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        loop {
            ready!(self.read_timer.as_mut().poll(cx));
            if self.framing.is_in_head() {
                let is_head_request = self.framing.refuse();
                self.refuse(ErrorCode::RequestTimeout.into(), is_head_request);
                return Poll::Ready(false);
            }
            // The connection is not idle while a request body is arriving or a response is being sent. The body's reader has a
            // timeout of its own.
            if !self.framing.is_idle() || self.state.under_way.load(Ordering::Relaxed) > 0 {
                self.arm_read_timer(self.timeouts.idle);
                continue;
            }
            // Count idle time from the end of the last response. hyper does not read while it responds, so the timer may have
            // expired during that response.
            let answered = *self.state.answered.lock();
            match answered.map(|at| at + self.timeouts.idle) {
                Some(until) if until > Instant::now() => self.read_timer.as_mut().reset(until),
                _ => return Poll::Ready(true),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GuardedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if !this.checked.is_empty() {
                let count = this.checked.len().min(out.remaining());
                out.put_slice(&this.checked[..count]);
                this.checked.advance(count);
                return Poll::Ready(Ok(()));
            }

            // Read nothing more after refusing a request. The connection closes once the error response has been sent.
            if this.is_refused {
                return Poll::Pending;
            }
            if this.state.is_broken.load(Ordering::Relaxed) {
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }

            // A body of known length and a chunk's data need no checks, so read them straight into the caller's buffer.
            if this.framing.body_left() > 0 && out.remaining() > 0 {
                if this.framing.body_left() > READ_BYTES as u64 {
                    // Free both buffers. They are unused until the next request, and a thousand uploads may be waiting at once.
                    (this.buffer, this.checked) = Default::default();
                }
                let before = out.filled().len();
                // Bytes beyond these would be copied twice.
                let wanted = this.framing.body_left().max(IDLE_READ_BYTES as u64);
                let mut stream =
                    (&mut this.stream).take(wanted.min(this.load.read_bytes_max() as u64));
                match Pin::new(&mut stream).poll_read(cx, out) {
                    Poll::Ready(Ok(())) => {
                        this.pass_body(out, before);
                        return Poll::Ready(Ok(()));
                    }
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                    Poll::Pending => match this.poll_silence(cx) {
                        Poll::Pending => return Poll::Pending,
                        Poll::Ready(_) => continue,
                    },
                }
            }

            let read = {
                if !this.framing.is_idle() {
                    this.buffer
                        .resize(READ_BYTES.min(this.load.read_bytes_max()), 0);
                } else if this.buffer.len() != IDLE_READ_BYTES {
                    this.buffer = vec![0; IDLE_READ_BYTES];
                }
                let mut buffer = ReadBuf::new(&mut this.buffer);
                match Pin::new(&mut this.stream).poll_read(cx, &mut buffer) {
                    Poll::Ready(Ok(())) => Some(buffer.filled().len()),
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                    Poll::Pending => None,
                }
            };

            match read {
                None => match this.poll_silence(cx) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(true) => return Poll::Ready(Ok(())),
                    Poll::Ready(false) => {}
                },
                Some(0) => return Poll::Ready(Ok(())),
                Some(count) => {
                    let pushed = this.framing.push(&this.buffer[..count], &mut this.checked);
                    this.note_framing(pushed);
                }
            }
        }
    }
}

/// Times out a write or flush that waits for the client, sooner under high load.
fn poll_stall<T>(
    stall: &mut Option<WriteStall>,
    timeouts: Timeouts,
    load: &LoadMonitor,
    cx: &mut Context<'_>,
    done: Poll<io::Result<T>>,
) -> Poll<io::Result<T>> {
    if done.is_ready() {
        *stall = None;
        return done;
    }

    let Timeouts {
        stall: longest,
        crowded_stall: step,
        ..
    } = timeouts;
    let stall = stall.get_or_insert_with(|| WriteStall {
        since: Instant::now(),
        timer: Box::pin(tokio::time::sleep(step.min(longest))),
    });

    loop {
        ready!(stall.timer.as_mut().poll(cx));
        let waited = stall.since.elapsed();
        if waited >= longest || load.is_high() {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client does not read the answer",
            )));
        }
        let next = stall.since + (waited + step).min(longest);
        stall.timer.as_mut().reset(next);
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GuardedStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, data);
        poll_stall(&mut this.stall, this.timeouts, &this.load, cx, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, data);
        poll_stall(&mut this.stall, this.timeouts, &this.load, cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(cx);
        poll_stall(
            &mut this.flush_stall,
            this.timeouts,
            &this.load,
            cx,
            flushed,
        )
    }

    /// Flushes the stream, but leaves it open. The connection's task closes it later, after giving the client time to finish
    /// sending.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
