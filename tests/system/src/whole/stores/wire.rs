//! The way from one simulated cluster to another, which a test can make misbehave.

use super::denial::{access_denied, error, set_date};
use crate::clients::reach::Reach;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_s3::replication::{CAPABILITIES_HEADER, INCARNATION_HEADER, OBJECT_LOCK_HEADER};
use ringfort_wire::environment::Environment;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// What happens to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is served.
    Answered,
    /// It is served after this delay.
    Delayed(Duration),
    /// It never arrives.
    Dropped,
    /// It has its effect, but the answer is lost.
    Unanswered,
    /// The sender gives up, and it arrives at [`Wire::release`].
    Held,
    /// Nothing comes back, not even an error.
    Hung,
    /// It has its effect, but nothing comes back, not even an error.
    HungAfterEffect,
    /// It gets 403.
    Refused,
    /// The answer is that of a store without encryption.
    Unencrypted,
}

/// Gets the method, the path and the query as one line.
type Fault = Box<dyn FnMut(&str) -> Fate + Send>;
type RequestEdit = Box<dyn Fn(&mut Request<Bytes>) + Send>;
/// Also gets the body of the request.
type AnswerEdit = Box<dyn Fn(&Bytes, &mut Response<Bytes>) + Send>;

/// Carries requests to the first gateway of a cluster.
pub struct Wire {
    gateways: Arc<dyn Reach>,
    /// Whether the cluster passes for any other S3 store.
    is_plain: bool,
    lacks_conditions: AtomicBool,
    request_edit: Mutex<RequestEdit>,
    answer_edit: Mutex<AnswerEdit>,
    /// The clock that dates the answers. Without one, they have no date.
    clock: Mutex<Option<Environment>>,
    fault: Mutex<Fault>,
    held: Mutex<Vec<Request<Bytes>>>,
    /// The line of each request.
    pub requests: Mutex<Vec<String>>,
}

impl Wire {
    /// One that works. `is_plain`: it hides that the cluster is a Ringfort.
    #[must_use]
    pub fn new(gateways: Arc<dyn Reach>, is_plain: bool) -> Self {
        Self {
            gateways,
            is_plain,
            lacks_conditions: AtomicBool::new(false),
            request_edit: Mutex::new(Box::new(|_| ())),
            answer_edit: Mutex::new(Box::new(|_, _| ())),
            clock: Mutex::default(),
            fault: Mutex::new(Box::new(|_| Fate::Answered)),
            held: Mutex::default(),
            requests: Mutex::default(),
        }
    }

    /// From now on, the cluster passes for a store without conditional writes.
    pub fn refuse_conditions(&self) {
        self.lacks_conditions.store(true, Ordering::Relaxed);
    }

    /// From now on, `edit` changes each request, after it was signed.
    pub fn edit_requests(&self, edit: impl Fn(&mut Request<Bytes>) + Send + 'static) {
        *self.request_edit.lock() = Box::new(edit);
    }

    /// From now on, `edit` changes each answer. It also gets the body of the request.
    pub fn edit_answers(&self, edit: impl Fn(&Bytes, &mut Response<Bytes>) + Send + 'static) {
        *self.answer_edit.lock() = Box::new(edit);
    }

    /// From now on, answers have a `Date` by this clock.
    pub fn date_by(&self, clock: Environment) {
        *self.clock.lock() = Some(clock);
    }

    /// From now on, `fault` decides about each request.
    pub fn misbehave(&self, fault: impl FnMut(&str) -> Fate + Send + 'static) {
        *self.fault.lock() = Box::new(fault);
    }

    /// Gives the next request that contains `text` this fate.
    pub fn once(&self, text: &'static str, fate: Fate) {
        let mut fate = Some(fate);
        self.misbehave(move |line| {
            let fate = fate.take_if(|_| line.contains(text));
            fate.unwrap_or(Fate::Answered)
        });
    }

    /// Drops every request.
    pub fn cut(&self) {
        self.misbehave(|_| Fate::Dropped);
    }

    /// Serves every request.
    pub fn mend(&self) {
        self.misbehave(|_| Fate::Answered);
    }

    /// Lets the held requests arrive, and returns the statuses of their answers.
    pub async fn release(&self) -> Vec<u16> {
        let (held, mut statuses) = (std::mem::take(&mut *self.held.lock()), Vec::new());
        for request in held {
            let answer = self.forward(request).await;
            statuses.extend(answer.map(|it| it.status().as_u16()));
        }
        statuses
    }

    async fn forward(&self, mut request: Request<Bytes>) -> Option<Response<Bytes>> {
        (self.request_edit.lock())(&mut request);
        let asked = request.body().clone();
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
        if let Some(clock) = &*self.clock.lock() {
            set_date(&mut head.headers, clock.now_ms());
        }
        if self.is_plain {
            head.headers.remove("server");
            head.headers.remove(CAPABILITIES_HEADER);
            head.headers.remove(INCARNATION_HEADER);
            head.headers.remove(OBJECT_LOCK_HEADER);
        }
        let body = body.collect().await.ok()?.to_bytes();
        let mut answer = Response::from_parts(head, body);
        (self.answer_edit.lock())(&asked, &mut answer);
        Some(answer)
    }
}

/// As the real client does. A gateway then leaves metadata out of its listings.
pub(super) fn name_the_client(request: &mut Request<Bytes>) {
    let agent = "ringfort/simulated".parse().expect("the value is ASCII");
    request.headers_mut().insert("user-agent", agent);
}

impl HttpClient for Wire {
    fn send(&self, mut request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        name_the_client(&mut request);
        Box::pin(async move {
            let uri = request.uri().path_and_query().map_or("", |it| it.as_str());
            let line = format!("{} {uri}", request.method());
            let is_conditional = ["if-match", "if-none-match"]
                .iter()
                .any(|it| request.headers().contains_key(*it));
            if is_conditional && self.lacks_conditions.load(Ordering::Relaxed) {
                return Ok(error(501, "NotImplemented", "No conditions"));
            }
            let fate = (self.fault.lock())(&line);
            self.requests.lock().push(line);
            let response = match fate {
                Fate::Answered => self.forward(request).await,
                Fate::Delayed(delay) => {
                    tokio::time::sleep(delay).await;
                    self.forward(request).await
                }
                Fate::Dropped => None,
                Fate::Hung => std::future::pending().await,
                Fate::HungAfterEffect => {
                    self.forward(request).await;
                    std::future::pending().await
                }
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
                Fate::Refused => Some(access_denied()),
            };
            response.ok_or_else(|| HttpError::Unreachable("the line is cut".to_owned()))
        })
    }
}
