//! How clients reach gateways: over TCP, or within a simulation. Whoever drives clients knows no more of a cluster.

use std::future::Future;
use std::io;
use std::pin::Pin;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A connection's bytes, both ways.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A connection on its way.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// The gateways of a cluster, by number.
pub trait Reach: Send + Sync + 'static {
    /// How many there are, at least one. A request may go to any of them.
    fn gateways(&self) -> usize;

    /// The `Host` that requests to a gateway name.
    fn host(&self, gateway: usize) -> String;

    /// Opens a connection to a gateway. Fails while it is not there.
    fn connect(&self, gateway: usize) -> Connecting;
}

/// Gateways that listen at addresses of the form `host:port`.
#[derive(Clone, Debug)]
pub struct OverTcp(pub Vec<String>);

impl Reach for OverTcp {
    fn gateways(&self) -> usize {
        self.0.len()
    }

    fn host(&self, gateway: usize) -> String {
        self.0[gateway].clone()
    }

    fn connect(&self, gateway: usize) -> Connecting {
        let address = self.0[gateway].clone();
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}
