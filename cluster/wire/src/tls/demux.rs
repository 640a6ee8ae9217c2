//! The socket below TLS. It stops rustls from reading into a payload that bypasses TLS.
//!
//! ```text
//!   | TLS record | TLS record | 0xff | payload | TLS record | …
//! ```
//!
//! No TLS record starts with the marker. The frame header before it, inside TLS, gives the payload's length.

use crate::socket::{BYPASS_MARKER, Duplex};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};

/// Content type, version and length.
const HEADER_BYTES: usize = 5;
/// rustls asks for a few kilobytes at a time, which would otherwise be a system call each.
const READ_BUFFER_BYTES: usize = 32 * 1024;
/// A handshake in many tiny records costs rustls quadratic time.
const HANDSHAKE_RECORDS_MAX: usize = 128;

pub(super) struct Demux<S> {
    pub(super) socket: BufReader<S>,
    position: RecordPosition,
    pub(super) is_handshaking: bool,
}

/// Follows the boundaries of TLS records.
#[derive(Default)]
struct RecordPosition {
    header: [u8; HEADER_BYTES],
    header_len: usize,
    body_left: usize,
    records: usize,
}

impl RecordPosition {
    fn is_at_marker(&self, next: &[u8]) -> bool {
        self.header_len == 0 && self.body_left == 0 && next.first() == Some(&BYPASS_MARKER)
    }

    /// Moves over `bytes` up to a marker, and returns how far it got.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        while at < bytes.len() && !self.is_at_marker(&bytes[at..]) {
            if self.body_left > 0 {
                let count = self.body_left.min(bytes.len() - at);
                self.body_left -= count;
                at += count;
                continue;
            }
            self.header[self.header_len] = bytes[at];
            self.header_len = (self.header_len + 1) % HEADER_BYTES;
            at += 1;
            if self.header_len == 0 {
                let [.., high, low] = self.header;
                self.body_left = u16::from_be_bytes([high, low]).into();
                self.records = self.records.saturating_add(1);
            }
        }
        at
    }
}

impl<S: Duplex> Demux<S> {
    pub(super) fn new(socket: S) -> Self {
        Self {
            socket: BufReader::with_capacity(READ_BUFFER_BYTES, socket),
            position: RecordPosition::default(),
            is_handshaking: true,
        }
    }

    /// Whether the next byte is a marker. Reads are then pending without a waker, so their caller has to check this.
    pub(super) fn is_at_marker(&self) -> bool {
        self.position.is_at_marker(self.socket.buffer())
    }
}

impl<S: Duplex> AsyncRead for Demux<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let bytes = ready!(Pin::new(&mut this.socket).poll_fill_buf(cx))?;
        let is_at_marker = this.position.is_at_marker(bytes);
        if this.is_handshaking && (is_at_marker || this.position.records > HANDSHAKE_RECORDS_MAX) {
            return Poll::Ready(Err(super::invalid(
                "the peer does not complete a TLS handshake",
            )));
        }
        if is_at_marker {
            return Poll::Pending;
        }
        let count = this
            .position
            .advance(&bytes[..bytes.len().min(out.remaining())]);
        out.put_slice(&bytes[..count]);
        Pin::new(&mut this.socket).consume(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: Duplex> AsyncWrite for Demux<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
