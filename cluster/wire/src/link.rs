//! Frames on a byte stream: reading them whole, writing them in large batches, and telling silence from death.
//!
//! Each end sends a heartbeat when it has had nothing else to send for a while. So if nothing arrives for several heartbeats, the
//! other end or the path to it is gone, however long an answer may take.

mod progress;
mod pulse;

pub use pulse::Pulse;

pub(crate) use progress::Progress;

use crate::buffers::Buffer;
use crate::environment::{OsClock, WallClock as _};
use crate::file_range::FileRange;
use crate::frame::{Frame, FrameError, FrameType, HEADER_BYTES, Header, Label};
use crate::hello::CurrentEra;
use crate::socket::{BYPASS_MARKER, Bypass};
use bytes::{Buf, Bytes, BytesMut};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

/// Small frames are gathered into writes of about this size.
const GATHER_BYTES: usize = 64 * 1024;
/// A payload longer than this is written without a copy.
const COPY_MAX_BYTES: usize = 8 * 1024;
/// Holds many small frames at a time. Longer payloads bypass it.
const READ_BUFFER_BYTES: usize = 4 * 1024;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("the connection was closed")]
    Closed,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("nothing was received for {} ms", .0.as_millis())]
    Silent(Duration),
    #[error("nothing could be sent for {} ms", .0.as_millis())]
    Stalled(Duration),
    #[error("{0}")]
    Protocol(String),
}

/// How a connection is kept alive, and when it is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Liveness {
    /// The interval between heartbeats. After another frame, the next heartbeat may come up to a fifth later.
    pub heartbeat: Duration,
    /// The other end counts as dead when nothing at all was received for this long.
    pub silence_max: Duration,
    /// The connection is closed if the other end accepts no data for this long.
    pub stall_max: Duration,
}

impl Default for Liveness {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(500),
            silence_max: Duration::from_secs(2),
            stall_max: Duration::from_secs(10),
        }
    }
}

impl Liveness {
    /// When a heartbeat is due after something was sent. All connections beat together, just after the pulse, so if a ping or its
    /// answer goes out on each pulse, no heartbeat is needed.
    fn beat_after(&self, sent: Instant, pulse: &Pulse) -> Instant {
        let (lag, pause_min) = (self.heartbeat / 25, self.heartbeat / 5);
        pulse.after(sent + (pause_min - lag), self.heartbeat) + lag
    }
}

/// A `timeout` for IO that is usually ready at once, in which case it needs neither clock nor timer.
async fn within<F: Future>(limit: Duration, io: F) -> Result<F::Output, Elapsed> {
    let mut io = pin!(io);
    match futures_util::poll!(&mut io) {
        Poll::Ready(done) => Ok(done),
        Poll::Pending => timeout(limit, io).await,
    }
}

/// Reads frames.
pub(crate) struct FrameReader<R> {
    stream: BufReader<R>,
    /// Where sealed payloads arrive, if not on `stream`.
    bypass: Option<Box<dyn Bypass>>,
    silence_max: Duration,
    progress: Arc<Progress>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(stream: R, silence_max: Duration) -> Self {
        Self {
            stream: BufReader::with_capacity(READ_BUFFER_BYTES, stream),
            bypass: None,
            silence_max,
            progress: Arc::default(),
        }
    }

    /// A reader that never reads past the frames it returns, so that another reader can take over the stream.
    pub(crate) fn unbuffered(stream: R, silence_max: Duration) -> Self {
        Self {
            stream: BufReader::with_capacity(1, stream),
            bypass: None,
            silence_max,
            progress: Arc::default(),
        }
    }

    /// What this reader learns about the connection's progress.
    pub(crate) fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.progress)
    }

    /// From now on sealed payloads arrive on `bypass`, if there is one.
    pub(crate) fn set_bypass(&mut self, bypass: Option<Box<dyn Bypass>>) {
        self.bypass = bypass;
    }

    /// The next header. To be followed by [`Self::data`]. Not cancel-safe: cancelling it ends the connection.
    pub(crate) async fn header(&mut self) -> Result<Header, LinkError> {
        let mut bytes = [0; HEADER_BYTES];
        let header = match fill(&mut self.stream, &mut bytes, self.silence_max, |_| {}).await? {
            0 => return Err(LinkError::Closed),
            HEADER_BYTES => Header::decode(&bytes)?,
            _ => return Err(cut_short()),
        };
        if header.frame_type == FrameType::Heartbeat {
            self.progress.note_acknowledged(header.id);
        }
        Ok(header)
    }

    /// Body and payload, checked unless the payload is sealed. Not cancel-safe: cancelling it ends the connection.
    pub(crate) async fn data(&mut self, header: &Header) -> Result<(Bytes, Bytes), LinkError> {
        let payload_len = header.payload_len as usize;
        let mut body = Buffer::to_overwrite(header.body_len as usize);
        let is_request = header.frame_type == FrameType::Request;
        let mut payload = if header.is_sealed() && is_request {
            Buffer::for_disk(payload_len)
        } else {
            Buffer::to_overwrite(payload_len)
        };
        self.read_data(header, &mut body, &mut payload).await?;
        // The caller decrypts a sealed reply in place.
        let payload = if header.is_sealed() && !is_request {
            payload.into_unique()
        } else {
            payload.freeze()
        };
        Ok((body.freeze(), payload))
    }

    async fn read_data(
        &mut self,
        header: &Header,
        body: &mut [u8],
        payload: &mut [u8],
    ) -> Result<(), LinkError> {
        let (silence_max, progress) = (self.silence_max, &*self.progress);
        read_exactly(&mut self.stream, body, silence_max, progress).await?;
        match &mut self.bypass {
            Some(bypass) if header.is_sealed() => {
                let marker = within(silence_max, poll_fn(|cx| bypass.poll_marker(cx))).await;
                marker.map_err(|_| LinkError::Silent(silence_max))??;
                read_exactly(bypass, payload, silence_max, progress).await?;
            }
            _ => read_exactly(&mut self.stream, payload, silence_max, progress).await?,
        }
        Ok(header.check(body, payload)?)
    }
}

async fn read_exactly(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut [u8],
    silence_max: Duration,
    progress: &Progress,
) -> Result<(), LinkError> {
    let on_read = |count| progress.note_received(count);
    if fill(stream, bytes, silence_max, on_read).await? < bytes.len() {
        return Err(cut_short());
    }
    Ok(())
}

/// Reads until `bytes` is full or the stream ends. Returns how much it has read.
async fn fill(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut [u8],
    silence_max: Duration,
    on_read: impl Fn(usize),
) -> Result<usize, LinkError> {
    let mut have = 0;
    while have < bytes.len() {
        let read = within(silence_max, stream.read(&mut bytes[have..])).await;
        match read.map_err(|_| LinkError::Silent(silence_max))?? {
            0 => break,
            count => {
                on_read(count);
                have += count;
            }
        }
    }
    Ok(have)
}

fn cut_short() -> LinkError {
    io::Error::from(io::ErrorKind::UnexpectedEof).into()
}

/// A frame to send.
pub(crate) struct Outgoing<H> {
    pub(crate) frame: Frame,
    /// Dropped once the frame has been written.
    pub(crate) hold: H,
}

/// Where the frames of a connection come from.
pub(crate) trait Outbox {
    type Hold;

    /// Waits for the next frame; `None` if no more will come. Cancel-safe.
    async fn next(&mut self) -> Option<Outgoing<Self::Hold>>;

    /// The next frame, if there is one now.
    fn ready(&mut self) -> Option<Outgoing<Self::Hold>>;
}

impl<H> Outbox for mpsc::Receiver<Outgoing<H>> {
    type Hold = H;

    async fn next(&mut self) -> Option<Outgoing<H>> {
        self.recv().await
    }

    fn ready(&mut self) -> Option<Outgoing<H>> {
        self.try_recv().ok()
    }
}

/// Writes frames, and heartbeats while there are none, until no more will come. Not cancel-safe: cancelling it ends the
/// connection.
pub(crate) async fn write_frames<W: AsyncWrite + Unpin>(
    stream: &mut W,
    mut bypass: Option<Box<dyn Bypass>>,
    mut outbox: impl Outbox,
    liveness: Liveness,
    era: &CurrentEra,
    progress: &Progress,
) -> Result<(), LinkError> {
    let stall = StallTimeout {
        limit: liveness.stall_max,
        progress,
    };
    let mut gathered = BytesMut::with_capacity(GATHER_BYTES);
    let mut holds = Vec::new();
    let pulse = Pulse::new(OsClock.now_ms());
    // No sooner, because the other end may be leaving TLS, which discards what it has read ahead.
    let mut beat_at = Instant::now() + liveness.heartbeat;
    loop {
        let mut next = match timeout_at(beat_at, outbox.next()).await {
            Ok(Some(outgoing)) => Some(outgoing),
            Ok(None) => return Ok(()),
            Err(_) => {
                let beat = Frame::bare(Label {
                    id: progress.received(),
                    ..Label::plain(FrameType::Heartbeat, era.get())
                });
                gathered.extend_from_slice(&beat.head);
                None
            }
        };
        while let Some(Outgoing { frame, hold }) = next {
            let Frame {
                head,
                payload,
                is_sealed,
                file,
            } = frame;
            gathered.extend_from_slice(&head);
            holds.push(hold);
            if is_sealed && let Some(bypass) = &mut bypass {
                write_all(stream, &mut &gathered[..], stall).await?;
                gathered.clear();
                stall.watch(stream.flush()).await?;
                write_sealed(bypass, payload, file, stall).await?;
            } else if payload.len() <= COPY_MAX_BYTES {
                gathered.extend_from_slice(&payload);
            } else {
                write_all(stream, &mut Buf::chain(&gathered[..], payload), stall).await?;
                gathered.clear();
            }
            if gathered.len() >= GATHER_BYTES {
                break;
            }
            next = outbox.ready();
        }
        write_all(stream, &mut &gathered[..], stall).await?;
        gathered.clear();
        stall.watch(stream.flush()).await?;
        holds.clear();
        beat_at = liveness.beat_after(Instant::now(), &pulse);
    }
}

/// Writes a sealed payload below TLS, which must have been flushed.
async fn write_sealed(
    bypass: &mut Box<dyn Bypass>,
    payload: Bytes,
    file: Option<Box<FileRange>>,
    stall: StallTimeout<'_>,
) -> Result<(), LinkError> {
    let mut marked = Buf::chain(&[BYPASS_MARKER][..], payload);
    write_all(bypass, &mut marked, stall).await?;
    if let Some(mut file) = file {
        while file.remaining() > 0 {
            stall
                .watch(poll_fn(|cx| bypass.poll_send_file(cx, &mut file)))
                .await?;
        }
    }
    Ok(())
}

/// Writes one frame, at the start or the end of a connection.
pub(crate) async fn write_one<W: AsyncWrite + Unpin>(
    stream: &mut W,
    frame: Frame,
    stall_max: Duration,
) -> Result<(), LinkError> {
    let stall = StallTimeout {
        limit: stall_max,
        progress: &Progress::default(),
    };
    write_all(stream, &mut frame.head.chain(frame.payload), stall).await?;
    stall.watch(stream.flush()).await
}

/// Ends a write when the connection has moved nothing for too long.
#[derive(Clone, Copy)]
struct StallTimeout<'a> {
    limit: Duration,
    progress: &'a Progress,
}

impl StallTimeout<'_> {
    /// A socket takes more only when much of its buffer is free, which can take longer than the limit on a slow link.
    async fn watch<T>(self, write: impl Future<Output = io::Result<T>>) -> Result<T, LinkError> {
        let (mut write, mut left) = (pin!(write), self.limit);
        while !left.is_zero() {
            if let Ok(written) = within(left, &mut write).await {
                return Ok(written?);
            }
            let idle = self
                .progress
                .moved_at()
                .map_or(self.limit, |at| at.elapsed());
            left = self.limit.saturating_sub(idle);
        }
        Err(LinkError::Stalled(self.limit))
    }
}

async fn write_all<W: AsyncWrite + Unpin>(
    stream: &mut W,
    bytes: &mut impl Buf,
    stall: StallTimeout<'_>,
) -> Result<(), LinkError> {
    while bytes.has_remaining() {
        if stall.watch(stream.write_buf(bytes)).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::WriteZero).into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn heartbeats_go_out_together_and_after_the_pings_of_a_pulse() {
        let (pulse, began) = (Pulse::new(0), Instant::now());
        let due_ms = |sent_ms: u64| {
            let sent = began + Duration::from_millis(sent_ms);
            (Liveness::default().beat_after(sent, &pulse) - began).as_millis()
        };
        let due = [0, 20, 419, 420, 500, 520].map(due_ms);
        assert_eq!(due, [520, 520, 520, 1_020, 1_020, 1_020]);
    }
}
