//! Sits between the socket and the HTTP library: checks framing and enforces timeouts.
//!
//! A refused head reaches the library as a small request of our own with an unguessable token, so its answer takes the ordinary
//! path, after the answers to earlier requests. Three timeouts end a connection: no request for a while, an unfinished head,
//! and a client that does not read its answer. The fourth, a stalled body, is up to the body's reader: only it knows that it is
//! waiting.

use super::framing::{FramingError, FramingValidator};
use crate::config::GatewayConfig;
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
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Semaphore;
use tokio::time::{Instant, Sleep};

/// The header that marks the guard's own requests. Without the token it has no effect.
pub(super) const REFUSAL_HEADER: &str = "x-ringfort-refusal";

const READ_BYTES: usize = 64 * 1024;
/// The read size while a connection waits for a request. Thousands may wait, strangers' too, and each holds a buffer.
const IDLE_READ_BYTES: usize = 8 * 1024;
const BODY_READ_BYTES_MIN: usize = 16 * 1024;

/// State shared between a connection's guard and its request handlers.
pub(super) struct ConnectionState {
    /// Proves that a request is the guard's own.
    pub(super) token: String,
    /// Its slot among the listener's connections; `None`: it did not come from a listener.
    slot: Option<Arc<Slot>>,
    /// Requests whose answers are unfinished.
    under_way: AtomicUsize,
    /// When the last answer ended.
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

    /// The refusal that the guard's own request stands for.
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

    /// The client has signed a request with an existing key.
    pub(super) fn mark_authenticated(&self) {
        if let Some(slot) = &self.slot {
            slot.prove();
        }
    }
}

/// A request in progress: the connection is not idle.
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
    /// One permit for each additional request that may start.
    pub(super) requests: Arc<Semaphore>,
    /// The total number of permits.
    pub(super) requests_max: usize,
    /// The memory for the small buffers of all requests.
    pub(super) memory_bytes: usize,
}

impl LoadMonitor {
    fn in_flight(&self) -> usize {
        self.requests_max
            .saturating_sub(self.requests.available_permits())
    }

    fn is_high(&self) -> bool {
        self.in_flight() > self.requests_max / 16
    }

    /// How much of a body to read at once. A request holds a few such reads, and has other buffers too.
    fn read_bytes_max(&self) -> usize {
        let share = self.memory_bytes / self.in_flight().max(1);
        // hyper's buffers are powers of two, and a read that fills one makes it double the next.
        (1 << (share / 8).max(BODY_READ_BYTES_MIN).ilog2()) - 1
    }
}

/// A write that waits for the client.
struct WriteStall {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

/// A guarded stream.
pub(super) struct GuardedStream<S> {
    stream: S,
    state: Arc<ConnectionState>,
    timeouts: Timeouts,
    load: LoadMonitor,
    framing: FramingValidator,
    /// Checked bytes that the library has not read yet.
    checked: BytesMut,
    buffer: Vec<u8>,
    read_timer: Pin<Box<Sleep>>,
    /// Whether the timer is running for a partial head rather than for idleness.
    times_head: bool,
    stall: Option<WriteStall>,
    /// Times a flush that stalls: TLS buffers what the client has not read.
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
            // A new connection is opened to send a request, so the head timeout applies to its first byte.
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

    /// Leaves in `out` those bytes from `start` on that belong to the current body. Any that follow it are taken back and checked.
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

    /// Checks the timer while nothing arrives. `true`: the connection is over.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        loop {
            ready!(self.read_timer.as_mut().poll(cx));
            if self.framing.is_in_head() {
                let is_head_request = self.framing.refuse();
                self.refuse(ErrorCode::RequestTimeout.into(), is_head_request);
                return Poll::Ready(false);
            }
            // A body in progress is timed by its reader, and a long answer does not count as idle time.
            if !self.framing.is_idle() || self.state.under_way.load(Ordering::Relaxed) > 0 {
                self.arm_read_timer(self.timeouts.idle);
                continue;
            }
            // hyper does not read while it answers, so the timer may have expired before the answer ended.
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
            // Nothing is read after a refusal: the connection ends once it is answered.
            if this.is_refused {
                return Poll::Pending;
            }
            if this.state.is_broken.load(Ordering::Relaxed) {
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }
            // A body of known length needs no checks, so read it straight into the caller's buffer.
            if this.framing.body_left() > 0 && out.remaining() > 0 {
                if this.framing.body_left() > READ_BYTES as u64 {
                    // Unused until the next request, while a thousand uploads may wait for their turn.
                    (this.buffer, this.checked) = Default::default();
                }
                let before = out.filled().len();
                match poll_read_up_to(&mut this.stream, cx, out, this.load.read_bytes_max()) {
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

fn poll_read_up_to<S: AsyncRead + Unpin>(
    stream: &mut S,
    cx: &mut Context<'_>,
    out: &mut ReadBuf<'_>,
    bytes_max: usize,
) -> Poll<io::Result<()>> {
    if out.remaining() <= bytes_max {
        return Pin::new(stream).poll_read(cx, out);
    }
    let mut part = ReadBuf::new(out.initialize_unfilled_to(bytes_max));
    ready!(Pin::new(stream).poll_read(cx, &mut part))?;
    let count = part.filled().len();
    out.advance(count);
    Poll::Ready(Ok(()))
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

    /// Leaves the stream open: the connection's task closes it, after letting a client that is still sending finish.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
#[path = "guard_tests.rs"]
mod tests;
