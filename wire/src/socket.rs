//! The byte stream below frames.

use tokio::io::{AsyncRead, AsyncWrite};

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

#[cfg(test)]
impl Encrypted for tokio::io::DuplexStream {
    type Plain = Self;

    fn into_plain(self) -> Self {
        self
    }
}
