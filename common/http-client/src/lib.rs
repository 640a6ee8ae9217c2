//! Outbound HTTP, to the admin API, identity providers, key services and other S3 stores.
//!
//! Paths go out as they are, even with `.` and `..`, and bodies are never decompressed. Redirects are returned, never followed, so
//! credentials reach only the host that the caller has named. Left out: retries.

mod connector;
mod pooled;
#[cfg(test)]
mod tests;

pub use pooled::{PooledClient, Proxies};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::{Request, Response};
use std::pin::Pin;
use std::time::Duration;

/// Sends requests. A simulation supplies its own.
pub trait HttpClient: Send + Sync {
    /// Sends a request to its absolute URI and reads the whole response, whatever its status.
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_>;

    /// Like `send`, but returns once the headers have arrived. The caller limits the time and size of the body.
    fn open(
        &self,
        request: Request<Bytes>,
        head_timeout: Duration,
    ) -> ResponseFuture<'_, BodyStream> {
        let limits = Limits {
            timeout: head_timeout,
            body_bytes_max: usize::MAX,
        };
        let response = self.send(request, limits);
        Box::pin(async { Ok(response.await?.map(|body| stream::iter([Ok(body)]).boxed())) })
    }

    /// Like `open`, with a body that is read as it is sent. The caller sets `Content-Length`, and limits the time.
    fn upload(&self, request: Request<BodyStream>) -> ResponseFuture<'_, BodyStream> {
        let (head, body) = request.into_parts();
        Box::pin(async move {
            let request = Request::from_parts(head, read_body(body, usize::MAX).await?);
            self.open(request, Duration::from_hours(24)).await
        })
    }
}

/// An exchange in progress. Dropping it closes its connection.
pub type ResponseFuture<'a, Body = Bytes> =
    Pin<Box<dyn Future<Output = Result<Response<Body>, HttpError>> + Send + 'a>>;

/// A body that is still arriving.
pub type BodyStream = BoxStream<'static, Result<Bytes, HttpError>>;

/// Reads a body to its end.
///
/// # Errors
/// The connection broke, or the body exceeds the limit.
pub async fn read_body(mut chunks: BodyStream, bytes_max: usize) -> Result<Bytes, HttpError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = chunks.try_next().await? {
        if chunk.len() > bytes_max - body.len() {
            return Err(HttpError::TooLarge(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

/// The limits of one exchange.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From connecting to the last byte of the response. The first look-up of a name has its own time.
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
