//! The byte stream below frames.

use crate::file_range::FileRange;
use std::io;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// Precedes a payload that bypasses TLS.
pub(crate) const BYPASS_MARKER: u8 = 0xff;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Duplex for S {}

/// A connection after its greeting.
pub(crate) type Stream = Box<dyn Duplex>;

/// A connection that can carry bytes without its encryption.
pub(crate) trait Encrypted: Duplex + Sized + 'static {
    /// A handle on the socket below TLS. `None` if the stream has no such layer.
    fn bypass(&self) -> Option<Box<dyn Bypass>>;
}

/// The socket below TLS, for payloads that are sealed already. Nothing that is read from it is authenticated.
///
/// A sender flushes TLS, then writes [`BYPASS_MARKER`] and the payload.
pub(crate) trait Bypass: Duplex {
    /// Reads up to and including the marker. Fails if more data arrives inside TLS instead.
    fn poll_marker(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Sends the next bytes of a payload that is in a file.
    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &mut FileRange,
    ) -> Poll<io::Result<()>>;
}

#[cfg(test)]
impl Encrypted for tokio::io::DuplexStream {
    fn bypass(&self) -> Option<Box<dyn Bypass>> {
        None
    }
}
