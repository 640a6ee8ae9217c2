//! Outbound HTTP, to the admin API, identity providers and key services.
//!
//! Every exchange is limited in time and size. Redirects are returned, never followed, so credentials reach only the host that the
//! caller has named. Left out: retries and streamed bodies.

mod pooled;
#[cfg(test)]
mod tests;

pub use pooled::{PooledClient, Proxies};

use bytes::Bytes;
use http::{Request, Response};
use std::pin::Pin;
use std::time::Duration;

/// Sends requests. A simulation supplies its own.
pub trait HttpClient: Send + Sync {
    /// Sends a request to its absolute URI and reads the whole response, whatever its status.
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_>;
}

/// An exchange in progress. Dropping it closes its connection.
pub type ResponseFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Response<Bytes>, HttpError>> + Send + 'a>>;

/// The limits of one exchange.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From the lookup of the name to the last byte of the response.
    pub timeout: Duration,
    /// The largest response body.
    pub body_bytes_max: usize,
}

/// Why there is no response. The texts leave out the URL, which may contain a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The request cannot be sent as it is.
    #[error("{0}")]
    InvalidRequest(String),
    /// The connection failed or broke. The server may have acted.
    #[error("{0}")]
    Unreachable(String),
    /// The server is not trusted, or does not speak TLS. Nothing was sent.
    #[error("{0}")]
    Untrusted(String),
    /// The server may have acted.
    #[error("the request timed out")]
    TimedOut,
    /// The body exceeds this limit.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
}
