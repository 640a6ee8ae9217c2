//! An S3 store in memory with the one bucket `cold`, and with the faults of a real one.

use super::denial::{Denial, access_denied, error, respond};
use crate::model::digest::md5_base64;
use crate::random::Random;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Few keys, so that listings have several pages.
const PAGE: usize = 3;
/// In the format of Google Cloud Storage.
const HARMLESS_RULES: &str = "<LifecycleConfiguration><Rule><Action><Delete/></Action>\
    <Condition><IsLive>false</IsLive></Condition></Rule></LifecycleConfiguration>";
/// How long after its failure a PUT may land.
pub const LATE_PUT: Duration = Duration::from_secs(20);

/// What the store does with requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// Serves them.
    Works,
    /// Fails them at once.
    RefusesConnections,
    /// Lets them time out.
    NeverAnswers,
    /// Stores objects, but answers their PUTs only once it works again.
    HoldsAnswers,
    /// Flips a bit: of a new object on its disk, and of a replacement on its way.
    DamagesWrites,
    /// Hides its lifecycle rules, and announces the expiry of each object that is read.
    Expires,
    /// Answers after so many milliseconds.
    Slow(u64),
    /// Some requests fail, some answers are lost or damaged, and some PUTs land long after they have failed.
    Flaky,
    /// Answers some with 403.
    Denies(Denial),
}

/// The store. Under the host `empty.test` it has no objects.
pub struct TierStore {
    /// By key.
    pub objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    behaviour: Mutex<Behaviour>,
    random: Mutex<Random>,
}

impl TierStore {
    /// An empty one that works.
    #[must_use]
    pub fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self {
            objects: Arc::default(),
            behaviour: Mutex::new(Behaviour::Works),
            random: Mutex::new(Random::new(seed)),
        })
    }

    /// Holds from now on.
    pub fn behave(&self, behaviour: Behaviour) {
        *self.behaviour.lock() = behaviour;
    }

    /// In order.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        self.objects.lock().keys().cloned().collect()
    }

    fn is(&self, behaviour: Behaviour) -> bool {
        *self.behaviour.lock() == behaviour
    }

    fn fails(&self) -> bool {
        self.is(Behaviour::Flaky) && self.random.lock().chance(60)
    }

    async fn serve(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let broken = || HttpError::Unreachable("the connection broke".to_owned());
        let latency_ms = self.random.lock().between(1, 30);
        sleep(Duration::from_millis(latency_ms)).await;
        let behaviour = *self.behaviour.lock();
        match behaviour {
            Behaviour::Slow(delay_ms) => sleep(Duration::from_millis(delay_ms)).await,
            Behaviour::NeverAnswers => std::future::pending().await,
            Behaviour::Denies(denial) if denial.covers(&request) => return Ok(access_denied()),
            _ => {}
        }
        if self.is(Behaviour::RefusesConnections) || self.fails() {
            return Err(broken());
        }
        if request.uri().host() == Some("empty.test") {
            return Ok(no_such_key());
        }
        let Some(path) = request.uri().path().strip_prefix("/cold") else {
            return Ok(error(404, "NoSuchBucket", ""));
        };
        let key = decode(path.trim_start_matches('/'));
        let query = request.uri().query().unwrap_or_default();
        let mut response = match *request.method() {
            Method::PUT if self.fails() => {
                let objects = Arc::clone(&self.objects);
                tokio::spawn(async move {
                    sleep(LATE_PUT).await;
                    let mut objects = objects.lock();
                    // Damage matters most where a retry has been read back.
                    if let Some(body) = receive(&request, objects.contains_key(&key)) {
                        objects.insert(key, body);
                    }
                });
                return Err(HttpError::TimedOut);
            }
            Method::PUT => self.put(key, &request).await,
            Method::DELETE => {
                self.objects.lock().remove(&key);
                respond(204, Bytes::new())
            }
            _ if key.is_empty() => self.read_bucket(query),
            _ => self.read_object(&key, &request),
        };
        let etag = HeaderValue::from_static("\"same\"");
        response.headers_mut().insert("etag", etag);
        if self.fails() {
            Err(broken())
        } else {
            Ok(response)
        }
    }

    async fn put(&self, key: String, request: &Request<Bytes>) -> Response<Bytes> {
        let damages = self.is(Behaviour::DamagesWrites);
        let replaces = self.objects.lock().contains_key(&key);
        let Some(mut body) = receive(request, damages && replaces) else {
            return error(400, "BadDigest", "");
        };
        if damages && !replaces {
            body = with_wrong_bit(&body);
        }
        self.objects.lock().insert(key, body);
        while self.is(Behaviour::HoldsAnswers) {
            sleep(Duration::from_secs(1)).await;
        }
        // Like R2, it names a version although it has none.
        let mut response = respond(200, Bytes::new());
        let id = HeaderValue::from_static("void");
        response.headers_mut().insert("x-amz-version-id", id);
        response
    }

    fn read_object(&self, key: &str, request: &Request<Bytes>) -> Response<Bytes> {
        let Some(object) = self.objects.lock().get(key).cloned() else {
            return no_such_key();
        };
        let mut response = match range_of(request) {
            None => respond(200, object),
            Some((first, _)) if first >= object.len() => return error(416, "InvalidRange", ""),
            Some((first, last)) => {
                let last = last.min(object.len() - 1);
                let mut response = respond(206, object.slice(first..=last));
                let range = format!("bytes {first}-{last}/{}", object.len());
                let range = range.parse().expect("it has only letters and digits");
                response.headers_mut().insert("content-range", range);
                response
            }
        };
        let date = HeaderValue::from_static("Fri, 01 Jan 2027 00:00:00 GMT");
        response.headers_mut().insert("last-modified", date);
        if self.is(Behaviour::Expires) {
            let expiry = "expiry-date=\"Fri, 01 Jan 2100 00:00:00 GMT\", rule-id=\"old\"";
            let headers = response.headers_mut();
            headers.insert("x-amz-expiration", HeaderValue::from_static(expiry));
        }
        let body = response.body_mut();
        if request.method() == Method::HEAD {
            body.clear();
        } else if self.fails() {
            body.truncate(body.len() / 2);
        } else if self.fails() {
            *body = with_wrong_bit(body);
        }
        response
    }

    fn read_bucket(&self, query: &str) -> Response<Bytes> {
        match query {
            "lifecycle=" if self.is(Behaviour::Expires) => access_denied(),
            "lifecycle=" => respond(200, HARMLESS_RULES.into()),
            "versioning=" => respond(200, "<VersioningConfiguration/>".into()),
            _ => self.list(query),
        }
    }

    fn list(&self, query: &str) -> Response<Bytes> {
        let parameter = |name: &str| {
            let found = query.split('&').find_map(|it| it.strip_prefix(name));
            decode(found.unwrap_or_default())
        };
        let (prefix, after) = (parameter("prefix="), parameter("start-after="));
        let objects = self.objects.lock();
        let mut entries = objects
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix) && **key > after)
            .map(|(key, body)| {
                let size = body.len();
                format!("<Contents><Key>{key}</Key><Size>{size}</Size></Contents>")
            });
        let page: String = entries.by_ref().take(PAGE).collect();
        let has_more = entries.next().is_some();
        let listing = format!(
            "<ListBucketResult><IsTruncated>{has_more}</IsTruncated>{page}</ListBucketResult>"
        );
        respond(200, listing.into())
    }
}

impl HttpClient for TierStore {
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            let served = timeout(limits.timeout, self.serve(request)).await;
            served.unwrap_or(Err(HttpError::TimedOut))
        })
    }
}

/// The same bytes, but for one bit in the middle.
#[must_use]
pub fn with_wrong_bit(bytes: &Bytes) -> Bytes {
    let mut wrong = bytes.to_vec();
    if let Some(byte) = wrong.get_mut(bytes.len() / 2) {
        *byte ^= 1;
    }
    wrong.into()
}

fn range_of(request: &Request<Bytes>) -> Option<(usize, usize)> {
    let range = request.headers().get("range")?.to_str().ok()?;
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    Some((first.parse().ok()?, last.parse().unwrap_or(usize::MAX)))
}

pub(super) fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The body of a PUT as it arrives, unless its `Content-MD5` differs.
fn receive(request: &Request<Bytes>, is_damaged: bool) -> Option<Bytes> {
    let body = match is_damaged {
        true => with_wrong_bit(request.body()),
        false => request.body().clone(),
    };
    let md5 = request.headers().get("content-md5");
    md5.is_none_or(|it| *it == md5_base64(&body))
        .then_some(body)
}

fn no_such_key() -> Response<Bytes> {
    error(404, "NoSuchKey", "")
}
