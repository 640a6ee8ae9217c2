//! A response body that sends whitespace until its XML document is ready.
//!
//! This is how S3 keeps clients and proxies waiting (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>,
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html>). The XML declaration is sent first,
//! because nothing may precede it.

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_s3::error::S3Error;
use ringfort_s3::xml::write::DECLARATION;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// How often a space is sent. Clients and proxies give up after 30 s or more of silence.
const EVERY: Duration = Duration::from_secs(5);

/// A response body that sends whitespace until its XML document is ready.
pub(crate) struct KeepAliveBody {
    /// Resolves to the document, including its XML declaration. If it resolves to `None`, the response must be aborted so that it
    /// does not look complete.
    document: BoxFuture<'static, Option<Bytes>>,
    next: Option<Pin<Box<Sleep>>>,
    error: Option<Outcome>,
}

/// A future for the error that the request ends with, if any.
pub(crate) type Outcome = BoxFuture<'static, Option<S3Error>>;

impl KeepAliveBody {
    /// Creates a body that sends whitespace until `document` is ready. `error` supplies the request's outcome for the log.
    pub(crate) fn new(
        document: impl Future<Output = Option<Bytes>> + Send + 'static,
        error: impl Future<Output = Option<S3Error>> + Send + 'static,
    ) -> Self {
        Self {
            document: document.boxed(),
            next: None,
            error: Some(error.boxed()),
        }
    }

    /// The request's outcome, for the log. It can be taken only once.
    pub(crate) fn take_outcome(&mut self) -> Option<Outcome> {
        self.error.take()
    }

    /// Returns the next bytes, and whether they are the last. Returns `None` if the work ended without a document.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<(Bytes, bool)>> {
        let Some(next) = &mut self.next else {
            self.next = Some(Box::pin(sleep(EVERY)));
            return Poll::Ready(Some((Bytes::from_static(DECLARATION.as_bytes()), false)));
        };
        if let Poll::Ready(document) = self.document.poll_unpin(cx) {
            let rest = document.and_then(|whole| {
                whole
                    .starts_with(DECLARATION.as_bytes())
                    .then(|| whole.slice(DECLARATION.len()..))
            });
            return Poll::Ready(rest.map(|rest| (rest, true)));
        }
        ready!(next.as_mut().poll(cx));
        next.as_mut().reset(Instant::now() + EVERY);
        Poll::Ready(Some((Bytes::from_static(b" "), false)))
    }
}
