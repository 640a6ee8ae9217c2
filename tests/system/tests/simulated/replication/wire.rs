//! The way from one simulated cluster to another, which a test can make misbehave.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_s3::replication::{INCARNATION_HEADER, OBJECT_LOCK_HEADER};
use ringfort_tests::clients::reach::Reach as _;
use ringfort_tests::whole::gateway::Gateways;
use std::sync::Arc;

/// What happens to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Answered,
    Dropped,
    /// It has its effect, but the answer is lost.
    Unanswered,
    /// The sender gives up, and it arrives at [`Wire::release`].
    Held,
    Refused,
    /// The answer is that of a store without encryption.
    Unencrypted,
}

/// Gets the method, the path and the query as one line.
type Fault = Box<dyn FnMut(&str) -> Fate + Send>;

pub(super) struct Wire {
    gateways: Arc<Gateways>,
    /// Whether the cluster passes for any other S3 store.
    is_plain: bool,
    fault: Mutex<Fault>,
    held: Mutex<Vec<Request<Bytes>>>,
    /// The line of each request.
    pub(super) requests: Mutex<Vec<String>>,
}

impl Wire {
    pub(super) fn new(gateways: Arc<Gateways>, is_plain: bool) -> Self {
        Self {
            gateways,
            is_plain,
            fault: Mutex::new(Box::new(|_| Fate::Answered)),
            held: Mutex::default(),
            requests: Mutex::default(),
        }
    }

    pub(super) fn misbehave(&self, fault: impl FnMut(&str) -> Fate + Send + 'static) {
        *self.fault.lock() = Box::new(fault);
    }

    /// Gives the next request that contains `text` this fate.
    pub(super) fn once(&self, text: &'static str, fate: Fate) {
        let mut fate = Some(fate);
        self.misbehave(move |line| {
            let fate = fate.take_if(|_| line.contains(text));
            fate.unwrap_or(Fate::Answered)
        });
    }

    pub(super) fn cut(&self) {
        self.misbehave(|_| Fate::Dropped);
    }

    pub(super) fn mend(&self) {
        self.misbehave(|_| Fate::Answered);
    }

    /// Lets the held requests arrive, and returns the statuses of their answers.
    pub(super) async fn release(&self) -> Vec<u16> {
        let (held, mut statuses) = (std::mem::take(&mut *self.held.lock()), Vec::new());
        for request in held {
            statuses.push(self.forward(request).await.unwrap().status().as_u16());
        }
        statuses
    }

    async fn forward(&self, request: Request<Bytes>) -> Option<Response<Bytes>> {
        let mut request = request.map(Full::new);
        let host = request.uri().authority()?.as_str().parse().ok()?;
        request.headers_mut().insert("host", host);
        *request.uri_mut() = request.uri().path_and_query()?.clone().into();
        let stream = TokioIo::new(self.gateways.connect(0).await.ok()?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.ok()?;
        tokio::spawn(connection);
        let (mut head, body) = sender.send_request(request).await.ok()?.into_parts();
        // It shows the real time, by which the sender would correct its simulated clock.
        head.headers.remove("date");
        if self.is_plain {
            head.headers.remove(INCARNATION_HEADER);
            head.headers.remove(OBJECT_LOCK_HEADER);
        }
        let body = body.collect().await.ok()?.to_bytes();
        Some(Response::from_parts(head, body))
    }
}

impl HttpClient for Wire {
    fn send(&self, request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            let uri = request.uri().path_and_query().unwrap();
            let line = format!("{} {uri}", request.method());
            let fate = (self.fault.lock())(&line);
            self.requests.lock().push(line);
            let response = match fate {
                Fate::Answered => self.forward(request).await,
                Fate::Dropped => None,
                Fate::Unanswered => self.forward(request).await.and(None),
                Fate::Held => {
                    self.held.lock().push(request);
                    None
                }
                Fate::Unencrypted => self.forward(request).await.map(|mut response| {
                    response
                        .headers_mut()
                        .remove("x-amz-server-side-encryption");
                    response
                }),
                Fate::Refused => {
                    let body = "<Error><Code>AccessDenied</Code><Message>No</Message></Error>";
                    Response::builder().status(403).body(body.into()).ok()
                }
            };
            response.ok_or_else(|| HttpError::Unreachable("the line is cut".to_owned()))
        })
    }
}
