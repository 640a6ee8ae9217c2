//! Keeps a client from timing out while the gateway forwards its upload to the storage nodes over a slow network, by repeating
//! `100 Continue`.
//!
//! The gateway accepts an 8 MiB part into its buffers at once, so the client has finished sending and waits. botocore (boto3, the
//! aws CLI) gives up after 60 s of silence, and its retry would only add to the backlog. RFC 9110, 15.2, allows any number of
//! interim responses, but some clients limit them, so only botocore gets them. hyper cannot send them, so they are written
//! directly to the underlying stream.

use http::header::{EXPECT, USER_AGENT};
use http::{Request, Version};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
const EVERY: Duration = Duration::from_secs(20);

/// Tells a connection's [`InterimStream`] when to send another `100 Continue`.
#[derive(Clone, Default)]
pub(super) struct InterimResponses {
    is_due: Arc<AtomicBool>,
}

impl InterimResponses {
    /// Returns a handle if the request should get repeated `100 Continue` responses: it comes from botocore, and has an `Expect`
    /// header. This is safe behind a proxy too, because a proxy that cannot forward such responses removes that header.
    pub(super) fn of<B>(&self, request: &Request<B>) -> Option<Self> {
        request.headers().get(EXPECT)?;
        let agent = request.headers().get(USER_AGENT)?.to_str().ok()?;
        let is_botocore = agent.starts_with("aws-cli/") || agent.contains("Botocore/");
        (is_botocore && request.version() == Version::HTTP_11).then(|| self.clone())
    }

    /// Sends `100 Continue` periodically until `response` is ready. This must run in the connection's task: the interim response
    /// is written on the next flush, and that task flushes whenever it wakes.
    pub(super) async fn until<T>(self, response: impl Future<Output = T>) -> T {
        let mut response = pin!(response);
        loop {
            let done = tokio::time::timeout(EVERY, &mut response).await;
            self.is_due.store(done.is_err(), Ordering::Relaxed);
            if let Ok(response) = done {
                return response;
            }
        }
    }
}

/// A stream that inserts an interim response when hyper flushes. hyper has written all its pending bytes by then, so the two
/// never mix.
pub(super) struct InterimStream<S> {
    stream: S,
    interim: InterimResponses,
    /// The unsent rest of a `100 Continue` response. It must be written before any other bytes.
    unsent: &'static [u8],
}

impl<S: AsyncWrite + Unpin> InterimStream<S> {
    pub(super) fn new(stream: S, interim: InterimResponses) -> Self {
        Self {
            stream,
            interim,
            unsent: &[],
        }
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut S>>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent = &self.unsent[count..],
            }
        }
        Poll::Ready(Ok(Pin::new(&mut self.stream)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for InterimStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_read(cx, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InterimStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_unsent(cx))?.poll_write(cx, data)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_unsent(cx))?.poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unsent.is_empty() && this.interim.is_due.swap(false, Ordering::Relaxed) {
            this.unsent = CONTINUE;
        }
        ready!(this.poll_unsent(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use hyper::server::conn::http1;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test(start_paused = true)]
    async fn interim_responses_come_whole_and_before_the_final_one() {
        // Each case gives the seconds before the client starts reading, and the expected number of interim responses. In the
        // second case, the client reads nothing until the final response is ready.
        for (reads_after, count) in [(0, 3), (100, 1)] {
            let ((mut client, server), interim) =
                (tokio::io::duplex(7), InterimResponses::default());
            let stream = TokioIo::new(InterimStream::new(server, interim.clone()));
            let service = hyper::service::service_fn(move |request| {
                interim.of(&request).unwrap().until(async {
                    tokio::time::sleep(Duration::from_secs(70)).await;
                    io::Result::Ok(http::Response::new(String::new()))
                })
            });
            tokio::spawn(http1::Builder::new().serve_connection(stream, service));
            let request = "PUT / HTTP/1.1\r\nexpect: 100-continue\r\nuser-agent: aws-cli/2\r\nconnection: close\r\n\r\n";
            client.write_all(request.as_bytes()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(reads_after)).await;
            let mut read = Vec::new();
            client.read_to_end(&mut read).await.unwrap();
            assert!(
                read.strip_prefix(&CONTINUE.repeat(count)[..])
                    .unwrap()
                    .starts_with(b"HTTP/1.1 200")
            );
        }
    }
}
