//! An S3 store in memory, with the faults of a real one.

use super::*;
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_tests::random::Random;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Few keys, so that listings have several pages.
const PAGE: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Works,
    RefusesConnections,
    NeverAnswers,
    /// Stores objects, but answers their PUTs only once it works again.
    HoldsAnswers,
    /// Stores every object with one wrong bit.
    DamagesWrites,
    /// Hides its lifecycle rules, and announces the expiry of each object that is read.
    Expires,
    /// Answers after so many milliseconds.
    Slow(u64),
    /// Some requests fail, some answers are lost or damaged, and some PUTs land long after they have failed.
    Flaky,
}

pub(super) struct Remote {
    pub(super) objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    behaviour: Mutex<Behaviour>,
    random: Mutex<Random>,
}

impl Remote {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self {
            objects: Arc::default(),
            behaviour: Mutex::new(Behaviour::Works),
            random: Mutex::new(Random::new(seed)),
        })
    }

    pub(super) fn behave(&self, behaviour: Behaviour) {
        *self.behaviour.lock() = behaviour;
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.objects.lock().keys().cloned().collect()
    }

    fn is(&self, behaviour: Behaviour) -> bool {
        *self.behaviour.lock() == behaviour
    }

    fn fails(&self) -> bool {
        self.is(Behaviour::Flaky) && self.random.lock().chance(60)
    }

    async fn serve(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Bytes>, HttpError> {
        let broken = || HttpError::Unreachable("the connection broke".to_owned());
        let latency_ms = self.random.lock().between(1, 30);
        tokio::time::sleep(Duration::from_millis(latency_ms)).await;
        let behaviour = *self.behaviour.lock();
        if let Behaviour::Slow(delay_ms) = behaviour {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
        if self.is(Behaviour::NeverAnswers) {
            std::future::pending::<()>().await;
        }
        if self.is(Behaviour::RefusesConnections) || self.fails() {
            return Err(broken());
        }
        if request.uri().host() == Some("empty.test") {
            return Ok(no_such_key());
        }
        let path = request.uri().path().strip_prefix("/cold").unwrap();
        let key = path.trim_start_matches('/').to_owned();
        let response = match request.method().as_str() {
            "PUT" if self.fails() => {
                let (objects, body) = (Arc::clone(&self.objects), request.into_body());
                tokio::spawn(async move {
                    pass_seconds(20).await;
                    objects.lock().insert(key, body);
                });
                return Err(HttpError::TimedOut);
            }
            "PUT" => self.put(key, request.into_body()).await,
            "DELETE" => {
                self.objects.lock().remove(&key);
                respond(204, Bytes::new())
            }
            _ if self.is(Behaviour::Expires) && request.uri().query() == Some("lifecycle=") => {
                respond(403, "<Error><Code>AccessDenied</Code></Error>".into())
            }
            _ if key.is_empty() => self.list(request.uri().query().unwrap()),
            _ => self.get(&key, request.headers()["range"].to_str().unwrap()),
        };
        if self.fails() {
            Err(broken())
        } else {
            Ok(response)
        }
    }

    async fn put(&self, key: String, mut body: Bytes) -> http::Response<Bytes> {
        if self.is(Behaviour::DamagesWrites) {
            body = with_wrong_bit(&body);
        }
        self.objects.lock().insert(key, body);
        while self.is(Behaviour::HoldsAnswers) {
            pass_seconds(1).await;
        }
        respond(200, Bytes::new())
    }

    fn get(&self, key: &str, range: &str) -> http::Response<Bytes> {
        let Some(object) = self.objects.lock().get(key).cloned() else {
            return no_such_key();
        };
        let (first, last) = range
            .strip_prefix("bytes=")
            .unwrap()
            .split_once('-')
            .unwrap();
        let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
        if first >= object.len() {
            return respond(416, "<Error><Code>InvalidRange</Code></Error>".into());
        }
        let last = last.min(object.len() - 1);
        let body = object.slice(first..=last);
        let mut response = respond(206, body.clone());
        let range = format!("bytes {first}-{last}/{}", object.len());
        response
            .headers_mut()
            .insert("content-range", range.parse().unwrap());
        if self.is(Behaviour::Expires) {
            let expiry = "expiry-date=\"Fri, 01 Jan 2100 00:00:00 GMT\", rule-id=\"old\"";
            let headers = response.headers_mut();
            headers.insert("x-amz-expiration", expiry.parse().unwrap());
        }
        if self.fails() {
            *response.body_mut() = body.slice(..body.len() / 2);
        } else if self.fails() {
            *response.body_mut() = with_wrong_bit(&body);
        }
        response
    }

    fn list(&self, query: &str) -> http::Response<Bytes> {
        let parameter = |name: &str| {
            let found = query.split('&').find_map(|it| it.strip_prefix(name));
            found.unwrap_or_default().replace("%2F", "/")
        };
        let (prefix, after) = (parameter("prefix="), parameter("start-after="));
        let mut keys = self.keys();
        keys.retain(|key| key.starts_with(&prefix) && *key > after);
        let mut page = format!("<IsTruncated>{}</IsTruncated>", keys.len() > PAGE);
        for key in keys.iter().take(PAGE) {
            write!(page, "<Contents><Key>{key}</Key></Contents>").unwrap();
        }
        respond(
            200,
            format!("<ListBucketResult>{page}</ListBucketResult>").into(),
        )
    }
}

impl HttpClient for Remote {
    fn send(&self, request: http::Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            let served = tokio::time::timeout(limits.timeout, self.serve(request)).await;
            served.unwrap_or(Err(HttpError::TimedOut))
        })
    }
}

pub(super) fn with_wrong_bit(bytes: &Bytes) -> Bytes {
    let mut wrong = bytes.to_vec();
    wrong[bytes.len() / 2] ^= 1;
    wrong.into()
}

fn no_such_key() -> http::Response<Bytes> {
    respond(404, "<Error><Code>NoSuchKey</Code></Error>".into())
}

fn respond(status: u16, body: Bytes) -> http::Response<Bytes> {
    let response = http::Response::builder().status(status);
    let response = response.header("etag", "\"same\"");
    response
        .header("content-length", body.len())
        .body(body)
        .unwrap()
}
