//! One client: a connection to each gateway, one request at a time, and a plain word for what each answer means.

use super::cluster::{Cluster, Gateway};
use super::document::Element;
use crate::recorded::line::Outcome;
use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_bench::connection::{Call, Connection, Failure};
use ringfort_bench::encode;
use ringfort_s3::error::ErrorCode;
use std::time::Duration;

/// What to ask, in plain text: nothing is encoded yet.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The method.
    pub method: Method,
    /// `/bucket` or `/bucket/key`.
    pub path: &'a str,
    /// The parameters of the query.
    pub query: &'a [(&'a str, &'a str)],
    /// Headers, names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// The body.
    pub body: Bytes,
}

impl<'a> Request<'a> {
    /// A request without a query, headers of its own, or a body.
    #[must_use]
    pub fn new(method: Method, path: &'a str) -> Self {
        Self {
            method,
            path,
            query: &[],
            headers: &[],
            body: Bytes::new(),
        }
    }
}

/// What was answered, whole.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status and headers.
    pub head: http::response::Parts,
    /// The body.
    pub body: Bytes,
}

impl Answer {
    /// The answer as SDKs read it: an error inside the document of a write that took long, behind status 200, counts by its
    /// own code.
    #[must_use]
    pub fn as_meant(mut self, method: &Method) -> Self {
        let is_read = matches!(method, &Method::GET | &Method::HEAD);
        if is_read || self.status() != StatusCode::OK || self.body.is_empty() {
            return self;
        }
        let inside = self.code();
        if !inside.is_empty() {
            let known = ErrorCode::ALL.iter().find(|code| code.as_str() == inside);
            let status = known.and_then(|code| StatusCode::from_u16(code.status()).ok());
            self.head.status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        }
        self
    }

    /// The status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.head.status
    }

    /// A header's value.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The `ETag`, with its quotes.
    #[must_use]
    pub fn etag(&self) -> &str {
        self.header("etag").unwrap_or_default()
    }

    /// The code of an error; empty where there is none.
    #[must_use]
    pub fn code(&self) -> String {
        let document = Element::parse(&self.body);
        let error = document.ok().filter(|it| it.name == "Error");
        error.map_or(String::new(), |it| it.text_of("Code").to_owned())
    }

    /// What the answer to a write says of it. `conditional`: a 412 (and a 404, to `If-Match`) is its condition's.
    #[must_use]
    pub fn outcome(&self, conditional: Conditional) -> Outcome {
        let status = self.status();
        if status.is_success() {
            return Outcome::Ok;
        }
        let is_no = match conditional {
            Conditional::No => false,
            Conditional::IfNoneMatch => status == StatusCode::PRECONDITION_FAILED,
            Conditional::IfMatch => {
                matches!(
                    status,
                    StatusCode::PRECONDITION_FAILED | StatusCode::NOT_FOUND
                )
            }
        };
        if is_no {
            return Outcome::No;
        }
        if !status.is_server_error() {
            return Outcome::Refused;
        }
        // The two ways in which a 503 says that nothing was done.
        let body = String::from_utf8_lossy(&self.body);
        let is_refused = status == StatusCode::SERVICE_UNAVAILABLE
            && (body.contains("<Code>SlowDown<") || body.contains("Nothing was written"));
        match is_refused {
            true => Outcome::Refused,
            false => Outcome::Unknown,
        }
    }
}

/// What a write's condition is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Conditional {
    /// None.
    No,
    /// `If-None-Match: *`.
    IfNoneMatch,
    /// `If-Match`.
    IfMatch,
}

/// A request's way: when it left, when its answer was there, and the answer.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// By the cluster's clock.
    pub called: u64,
    /// By the cluster's clock.
    pub returned: u64,
    /// `InDoubt` also where nobody answered in time.
    pub answer: Result<Answer, Failure>,
}

impl Exchange {
    /// What it says of a write, and when it was answered.
    #[must_use]
    pub fn outcome(&self, conditional: Conditional) -> (Option<u64>, Outcome) {
        match &self.answer {
            Ok(answer) => (Some(self.returned), answer.outcome(conditional)),
            Err(Failure::NotSent(_)) => (Some(self.returned), Outcome::Refused),
            Err(Failure::InDoubt(_)) => (None, Outcome::Unknown),
        }
    }
}

/// Errors that a client of a healthy or a failing cluster may be told, beside every 503.
const OWED: [&str; 4] = [
    "NoSuchKey",
    "NoSuchUpload",
    "PreconditionFailed",
    "ConditionalRequestConflict",
];

/// A client.
pub struct Client {
    cluster: Cluster,
    connections: Vec<Connection<Gateway>>,
    patience: Duration,
    /// Error codes that its workload can cause, in addition to [`OWED`].
    expected: &'static [&'static str],
}

impl Client {
    /// Opens nothing yet. `patience`: how long it waits for an answer.
    #[must_use]
    pub fn new(cluster: &Cluster, patience: Duration) -> Self {
        let connection = |number| {
            let signer = cluster.signer();
            Connection::new(cluster.gateway(number), signer, false)
        };
        Self {
            cluster: cluster.clone(),
            connections: (0..cluster.gateways()).map(connection).collect(),
            patience,
            expected: &[],
        }
    }

    /// The same, of a client whose buckets are made and removed by others too.
    #[must_use]
    pub fn with_passing_buckets(self) -> Self {
        self.expecting(&["NoSuchBucket", "BucketNotEmpty", "BucketAlreadyOwnedByYou"])
    }

    /// The same, of a client whose workload can cause these errors.
    #[must_use]
    pub fn expecting(mut self, codes: &'static [&'static str]) -> Self {
        self.expected = codes;
        self
    }

    /// The cluster.
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Asks a gateway, once.
    pub async fn ask(&mut self, gateway: usize, request: Request<'_>) -> Exchange {
        let (path, query) = (encode::path(request.path), encode::query(request.query));
        let pieces = match request.body.is_empty() {
            true => Vec::new(),
            false => vec![request.body],
        };
        let method = request.method.clone();
        let call = Call {
            method: request.method,
            path: &path,
            query: &query,
            headers: request.headers,
            pieces,
        };
        let now = self.cluster.now();
        let called = self.cluster.stamp();
        let sending = self.connections[gateway].send(call, now);
        let answer = match tokio::time::timeout(self.patience, sending).await {
            Ok(answer) => answer.map(|(head, body)| Answer { head, body }.as_meant(&method)),
            Err(_) => Err(Failure::InDoubt("no answer in time".to_owned())),
        };
        let returned = self.cluster.stamp();
        if let Some(error) = answer.iter().find(|it| it.status().is_client_error()) {
            self.cluster.note_error(error.code());
        }
        if let Ok(answer) = answer.as_ref()
            && !self.is_owed(&method, answer)
        {
            let (status, code) = (answer.status().as_u16(), answer.code());
            self.cluster
                .note_surprise(format!("{status} {code} to a {method}"));
        }
        Exchange {
            called,
            returned,
            answer,
        }
    }

    fn is_owed(&self, method: &Method, answer: &Answer) -> bool {
        let status = answer.status();
        if status.is_success() || status == StatusCode::SERVICE_UNAVAILABLE {
            return true;
        }
        let code = answer.code();
        let is_known = match method {
            // It has no body to tell the code.
            &Method::HEAD => status == StatusCode::NOT_FOUND,
            _ => OWED.contains(&code.as_str()),
        };
        is_known || self.expected.contains(&code.as_str()) || self.cluster.expects(&answer.body)
    }

    /// Asks a gateway once, where nothing may fail.
    ///
    /// # Errors
    /// Any outcome but 2xx, in words.
    pub async fn demand(&mut self, gateway: usize, request: Request<'_>) -> Result<Answer, String> {
        let why = match self.ask(gateway, request.clone()).await.answer {
            Ok(answer) if answer.status().is_success() => return Ok(answer),
            Ok(answer) => {
                let error = Element::parse(&answer.body).unwrap_or_default();
                format!("{}: {}", answer.code(), error.text_of("Message"))
            }
            Err(failure) => failure.to_string(),
        };
        Err(format!(
            "{} {} {:?}: {why}",
            request.method, request.path, request.query
        ))
    }

    /// Asks one gateway after the other until one says 2xx, for up to a minute: for what must be there before a
    /// workload begins.
    ///
    /// # Errors
    /// The last answer.
    pub async fn insist(&mut self, request: Request<'_>) -> Result<Answer, String> {
        let wait = Duration::from_millis(200);
        let mut last = String::new();
        for attempt in 0..300 {
            let gateway = attempt % self.connections.len();
            match self.ask(gateway, request.clone()).await.answer {
                Ok(answer) if answer.status().is_success() => return Ok(answer),
                Ok(answer) => last = format!("{} {}", answer.status(), answer.code()),
                Err(failure) => last = failure.to_string(),
            }
            tokio::time::sleep(wait).await;
        }
        Err(format!("{} {}: {last}", request.method, request.path))
    }
}

/// Makes a bucket, or finds it made.
///
/// # Errors
/// No gateway would, for a minute.
pub async fn create_bucket(cluster: &Cluster, bucket: &str) -> Result<(), String> {
    let mut client = Client::new(cluster, Duration::from_secs(30));
    let path = format!("/{bucket}");
    let made = client.insist(Request::new(Method::PUT, &path)).await;
    made.map(drop)
}

/// Whether an error of [`Client::demand`] tells of the status 503.
#[must_use]
pub fn is_unavailable(why: &str) -> bool {
    [ErrorCode::SlowDown, ErrorCode::ServiceUnavailable]
        .iter()
        .any(|code| why.contains(code.as_str()))
}
