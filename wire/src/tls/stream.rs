//! A TLS connection after its handshake.
//!
//! rustls's own stream copies each byte once on the way out and twice on the way in, and makes a system call for each record it
//! reads. This one encrypts from the caller's buffer and decrypts into it. It holds no buffer while it is idle.

use super::record::{
    CLOSE_NOTIFY, CONTENT_MAX_BYTES, Content, HEADER_BYTES, KEY_UPDATE, Key, RECORD_MAX_BYTES,
    RECORDS_PER_KEY, Secrets, plaintext_len, whole_len,
};
use crate::buffers::Buffer;
use crate::socket::{Duplex, Encrypted};
use rustls::kernel::KernelConnection;
use rustls::{ContentType, Error, ExtractedSecrets, PeerMisbehaved};
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// How much one system call moves at most. This still fits the processor's cache.
const BATCH_BYTES: usize = 12 * RECORD_MAX_BYTES;
/// How many records in a row may carry no data. A flood of key updates would keep a thread busy.
const WITHOUT_DATA_MAX: u8 = 8;

/// An encrypted stream. It buffers writes until they are flushed.
pub(crate) struct TlsStream<S = TcpStream> {
    socket: S,
    schedule: Box<dyn KeySchedule>,
    receiving: Direction,
    /// Data in the receiving buffer that was decrypted in place and has not been read.
    opened: Range<usize>,
    /// Records since the last one with data.
    without_data: u8,
    /// Set once the peer has finished or has sent a bad record. Nothing is read after that.
    read_end: Option<Result<(), Error>>,
    sending: Direction,
    /// The sending key is replaced after this many records.
    records_per_key: u64,
    owes_key_update: bool,
    is_shut_down: bool,
}

struct Direction {
    key: Key,
    buffer: Buffer,
    /// The records in the buffer that have not been opened or sent.
    waiting: Range<usize>,
}

impl Direction {
    fn new(secrets: Secrets) -> io::Result<Self> {
        Ok(Self {
            key: Key::new(secrets).map_err(invalid)?,
            buffer: Buffer::default(),
            waiting: 0..0,
        })
    }

    fn take_buffer(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = Buffer::to_overwrite(BATCH_BYTES);
        }
    }

    fn release_buffer_if_unused(&mut self) {
        if self.waiting.is_empty() {
            (self.buffer, self.waiting) = (Buffer::default(), 0..0);
        }
    }
}

/// Derives the next keys, for a client or a server.
trait KeySchedule: Send + Sync {
    fn next_sending(&mut self) -> Result<Key, Error>;
    fn next_receiving(&mut self) -> Result<Key, Error>;
}

impl<Side: Send + Sync> KeySchedule for KernelConnection<Side> {
    fn next_sending(&mut self) -> Result<Key, Error> {
        Key::new(self.update_tx_secret()?)
    }

    fn next_receiving(&mut self) -> Result<Key, Error> {
        Key::new(self.update_rx_secret()?)
    }
}

impl<S: Duplex> TlsStream<S> {
    pub(super) fn new<Side: Send + Sync + 'static>(
        socket: S,
        (secrets, schedule): (ExtractedSecrets, KernelConnection<Side>),
    ) -> io::Result<Self> {
        Ok(Self {
            socket,
            schedule: Box::new(schedule),
            receiving: Direction::new(secrets.rx)?,
            opened: 0..0,
            without_data: 0,
            read_end: None,
            sending: Direction::new(secrets.tx)?,
            records_per_key: RECORDS_PER_KEY,
            owes_key_update: false,
            is_shut_down: false,
        })
    }

    /// Opens the next record, straight into `out` if it fits. Returns `false` if no whole record has arrived.
    fn open_next(&mut self, out: &mut ReadBuf<'_>) -> Result<bool, Error> {
        let Direction {
            key,
            buffer,
            waiting,
        } = &mut self.receiving;
        let Some(len) = whole_len(&buffer[waiting.clone()])? else {
            return Ok(false);
        };
        let record = &mut buffer[waiting.start..][..len];
        let data_at = waiting.start + HEADER_BYTES;
        waiting.start += len;
        let fits = plaintext_len(record) <= out.remaining();
        let content = match fits {
            true => key.open(record, out.initialize_unfilled_to(plaintext_len(record)))?,
            false => key.open_in_place(record)?,
        };
        self.without_data = match content {
            Content::Data(1..) => 0,
            _ if self.without_data < WITHOUT_DATA_MAX => self.without_data + 1,
            _ => return Err(PeerMisbehaved::TooManyEmptyFragments.into()),
        };
        match content {
            Content::Data(len) if fits => out.advance(len),
            Content::Data(len) => self.opened = data_at..data_at + len,
            Content::KeyUpdate { is_request } => {
                *key = self.schedule.next_receiving()?;
                self.owes_key_update |= is_request;
            }
            Content::Close => self.read_end = Some(Ok(())),
        }
        Ok(true)
    }

    /// Reads from the socket. At most a part of a record may be left in the buffer.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.receiving.take_buffer();
        let Direction {
            buffer, waiting, ..
        } = &mut self.receiving;
        if waiting.start > 0 {
            buffer.copy_within(waiting.clone(), 0);
            *waiting = 0..waiting.len();
        }
        let mut room = ReadBuf::new(&mut buffer[waiting.end..]);
        let polled = Pin::new(&mut self.socket).poll_read(cx, &mut room);
        let count = room.filled().len();
        waiting.end += count;
        self.receiving.release_buffer_if_unused();
        ready!(polled)?;
        if count == 0 {
            let what = "the connection was closed without ending TLS";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, what)));
        }
        Poll::Ready(Ok(()))
    }

    /// Adds a record to the buffer, once that has room.
    fn poll_seal(
        &mut self,
        cx: &mut Context<'_>,
        kind: ContentType,
        content: &[u8],
    ) -> Poll<io::Result<()>> {
        if self.sending.waiting.end + RECORD_MAX_BYTES > BATCH_BYTES {
            ready!(self.poll_send(cx))?;
        }
        self.sending.take_buffer();
        let Direction {
            key,
            buffer,
            waiting,
        } = &mut self.sending;
        waiting.end += key
            .seal(kind, content, &mut buffer[waiting.end..])
            .map_err(invalid)?;
        Poll::Ready(Ok(()))
    }

    /// Writes all buffered records to the socket.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.sending.waiting.is_empty() {
            let records = &self.sending.buffer[self.sending.waiting.clone()];
            match ready!(Pin::new(&mut self.socket).poll_write(cx, records))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.sending.waiting.start += count,
            }
        }
        self.sending.release_buffer_if_unused();
        Poll::Ready(Ok(()))
    }
}

impl<S: Duplex> AsyncRead for TlsStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, room) = (self.get_mut(), out.remaining());
        while room > 0 && out.remaining() == room {
            if !this.opened.is_empty() {
                let count = this.opened.len().min(room);
                out.put_slice(&this.receiving.buffer[this.opened.start..][..count]);
                this.opened.start += count;
            } else if let Some(end) = &this.read_end {
                return Poll::Ready(end.clone().map_err(invalid));
            } else {
                match this.open_next(out) {
                    Ok(true) => {}
                    Ok(false) => ready!(this.poll_receive(cx))?,
                    Err(error) => this.read_end = Some(Err(error)),
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Duplex> AsyncWrite for TlsStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.is_shut_down {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if data.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if this.owes_key_update || this.sending.key.records() >= this.records_per_key {
            ready!(this.poll_seal(cx, ContentType::Handshake, KEY_UPDATE))?;
            this.sending.key = this.schedule.next_sending().map_err(invalid)?;
            this.owes_key_update = false;
        }
        let content = &data[..data.len().min(CONTENT_MAX_BYTES)];
        ready!(this.poll_seal(cx, ContentType::ApplicationData, content))?;
        Poll::Ready(Ok(content.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_shut_down {
            ready!(self.poll_seal(cx, ContentType::Alert, CLOSE_NOTIFY))?;
            self.is_shut_down = true;
        }
        ready!(self.poll_send(cx))?;
        match ready!(Pin::new(&mut self.socket).poll_shutdown(cx)) {
            // The peer has already left.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Poll::Ready(Ok(())),
            done => Poll::Ready(done),
        }
    }
}

impl Encrypted for TlsStream {
    type Plain = TcpStream;

    fn into_plain(self) -> TcpStream {
        self.socket
    }
}

pub(super) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
#[path = "stream_tests.rs"]
mod tests;
