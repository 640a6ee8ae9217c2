//! The byte stream below frames, and the socket below TLS.

use bytes::{Buf as _, BytesMut};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// How much one system call moves at most: a dozen TLS records, which still fit the processor's cache.
pub(crate) const BATCH_BYTES: usize = 192 * 1024;
/// The read-ahead size until a read fills it.
const FIRST_READ_BYTES: usize = 8 * 1024;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Duplex for S {}

/// A connection after its greeting, encrypted or not.
pub(crate) type Stream = Box<dyn Duplex>;

/// A connection that can continue without its encryption.
pub(crate) trait Encrypted: Duplex + Sized + 'static {
    type Plain: Duplex + 'static;

    /// Drops whatever was read ahead, so the other end has to be silent.
    fn into_plain(self) -> Self::Plain;
}

impl Encrypted for tokio_rustls::client::TlsStream<ReadAhead> {
    type Plain = TcpStream;

    fn into_plain(self) -> TcpStream {
        self.into_inner().0.socket
    }
}

impl Encrypted for tokio_rustls::server::TlsStream<ReadAhead> {
    type Plain = TcpStream;

    fn into_plain(self) -> TcpStream {
        self.into_inner().0.socket
    }
}

/// A socket that reads ahead: by itself, rustls makes a system call for each record or less. It has no buffer while it
/// waits, so idle connections stay small.
#[derive(Debug)]
pub(crate) struct ReadAhead<S = TcpStream> {
    socket: S,
    unread: BytesMut,
    next_read_bytes: usize,
}

impl<S> ReadAhead<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self {
            socket,
            unread: BytesMut::new(),
            next_read_bytes: FIRST_READ_BYTES,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            this.unread.reserve(this.next_read_bytes);
            let read = pin!(this.socket.read_buf(&mut this.unread)).poll(cx)?;
            this.next_read_bytes = match read {
                Poll::Ready(..FIRST_READ_BYTES) => FIRST_READ_BYTES,
                Poll::Ready(_) => BATCH_BYTES,
                Poll::Pending => {
                    this.unread = BytesMut::new();
                    return Poll::Pending;
                }
            };
        }
        let count = this.unread.len().min(out.remaining());
        out.put_slice(&this.unread[..count]);
        this.unread.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    impl Encrypted for tokio::io::DuplexStream {
        type Plain = Self;

        fn into_plain(self) -> Self {
            self
        }
    }

    #[tokio::test]
    async fn reads_ahead_in_order_and_waits_without_a_buffer() {
        let sent: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        let (mut far, near) = tokio::io::duplex(sent.len());
        far.write_all(&sent).await.unwrap();
        let mut near = ReadAhead::new(near);
        let (mut received, mut most_ahead) = (vec![0; sent.len()], 0);
        for piece in received.chunks_mut(1_000) {
            near.read_exact(piece).await.unwrap();
            most_ahead = most_ahead.max(near.unread.len());
        }
        assert!(received == sent);
        assert!(most_ahead >= BATCH_BYTES - 1_000);
        assert!(near.read_u8().now_or_never().is_none());
        assert_eq!(near.unread.capacity(), 0);
        drop(far);
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
    }
}
