//! One connection's requests, each with its answer checked.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::response::Parts;
use http::{Method, StatusCode};
use md5::{Digest as _, Md5};
use ringfort_bench::payload::cut;
use ringfort_bench::sign::Signer;

use crate::Options;
use crate::body::{Bodies, Checker};
use crate::client::{Call, Connection};
use crate::parts;
use crate::scenario::{KEYS_PER_DELETE, Kind, RANGE_BYTES, Scenario};

const KEYS_PER_PAGE: u64 = 1000;

/// What all workers of a scenario share.
pub(crate) struct Shared {
    bucket: String,
    scenario: Scenario,
    bodies: Bodies,
    requests_begun: AtomicU64,
    /// No key with this number or a higher one has been written.
    keys_used: AtomicU64,
    /// What a mixed scenario has written, and will delete.
    written: Mutex<VecDeque<u64>>,
}

impl Shared {
    pub(crate) fn new(bucket: &str, scenario: Scenario) -> Arc<Self> {
        Arc::new(Self {
            bucket: format!("/{bucket}"),
            scenario,
            bodies: Bodies::new(),
            requests_begun: AtomicU64::new(0),
            keys_used: AtomicU64::new(scenario.prepared()),
            written: Mutex::default(),
        })
    }

    pub(crate) fn keys_used(&self) -> u64 {
        self.keys_used.load(Ordering::Relaxed)
    }

    fn written(&self) -> MutexGuard<'_, VecDeque<u64>> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self, number: u64) -> String {
        [self.bucket.as_str(), "/", &self.scenario.key(number)].concat()
    }
}

/// Sends one request at a time. Each method returns the bytes of body that it moved.
pub(crate) struct Worker {
    shared: Arc<Shared>,
    connection: Connection,
    /// For the parts or ranges of an object. A connection opens when it is first used.
    more_connections: Vec<Connection>,
    /// The number of the first key of its next page.
    listed: u64,
}

impl Worker {
    pub(crate) fn new(
        options: &Options,
        shared: &Arc<Shared>,
        index: usize,
    ) -> Result<Self, String> {
        let endpoint = &options.endpoint[index % options.endpoint.len()];
        let client = shared.scenario.client;
        let connection = || {
            let signer = Signer::new(&options.access_key, &options.secret_key, &options.region);
            Connection::new(endpoint, signer, options.signed_payload, client)
        };
        Ok(Self {
            shared: Arc::clone(shared),
            connection: connection()?,
            more_connections: (1..client.parts_at_once())
                .map(|_| connection())
                .collect::<Result<_, _>>()?,
            listed: 0,
        })
    }

    pub(crate) async fn create_bucket(&mut self) -> Result<(), String> {
        let call = Call::new(Method::PUT, &self.shared.bucket);
        let (Parts { status, .. }, body) = self.connection.send(call, None).await?;
        // 409: ours already.
        if status.is_success() || status == StatusCode::CONFLICT {
            return Ok(());
        }
        Err(refusal("creating the bucket", status, &body))
    }

    /// Sends the scenario's next request.
    pub(crate) async fn request(&mut self) -> Result<usize, String> {
        let turn = self.shared.requests_begun.fetch_add(1, Ordering::Relaxed);
        let number = turn % self.shared.scenario.keys.max(1);
        match self.shared.scenario.kind {
            kind @ (Kind::Put | Kind::Parts) => {
                self.shared
                    .keys_used
                    .fetch_max(number + 1, Ordering::Relaxed);
                match kind {
                    Kind::Parts => self.put_in_parts(number).await,
                    _ => self.put(number).await,
                }
            }
            Kind::Range => self.get_range(turn, number).await,
            Kind::Get => self.get(number).await,
            Kind::Download => self.download(number).await,
            Kind::Head => self.plain(Method::HEAD, number).await,
            Kind::List => self.list_page().await,
            Kind::Delete => self.delete_batch(turn).await,
            Kind::Mixed => self.mixed(turn, number).await,
        }
    }

    async fn mixed(&mut self, turn: u64, number: u64) -> Result<usize, String> {
        // Steps of 7 visit each of 20 places, and spread the kinds.
        match turn * 7 % 20 {
            0..9 => return self.get(number).await,
            9..15 => return self.plain(Method::HEAD, number).await,
            15..17 => {
                let old = self.shared.written().pop_front();
                if let Some(old) = old {
                    return self.plain(Method::DELETE, old).await;
                }
            }
            _ => {}
        }
        let new = self.shared.keys_used.fetch_add(1, Ordering::Relaxed);
        let size = self.put(new).await?;
        self.shared.written().push_back(new);
        Ok(size)
    }

    /// Stores an object that the scenario needs, as its client would.
    pub(crate) async fn prepare(&mut self, number: u64) -> Result<usize, String> {
        match self.shared.scenario.kind {
            Kind::Download => self.put_in_parts(number).await,
            _ => self.put(number).await,
        }
    }

    async fn put(&mut self, number: u64) -> Result<usize, String> {
        let (path, size) = (self.shared.path(number), self.shared.scenario.size_bytes);
        let call = Call {
            pieces: self.shared.bodies.pieces(number, size),
            ..Call::new(Method::PUT, &path)
        };
        succeed(&mut self.connection, call, None).await?;
        Ok(size)
    }

    async fn get(&mut self, number: u64) -> Result<usize, String> {
        let (path, size) = (self.shared.path(number), self.shared.scenario.size_bytes);
        let mut checker = Checker::new(self.shared.bodies.pieces(number, size));
        let call = Call::new(Method::GET, &path);
        succeed(&mut self.connection, call, Some(&mut checker)).await?;
        if !checker.is_complete() {
            return Err(format!("GET {path}: not the bytes that were put"));
        }
        Ok(size)
    }

    async fn get_range(&mut self, turn: u64, number: u64) -> Result<usize, String> {
        let (path, size) = (self.shared.path(number), self.shared.scenario.size_bytes);
        // A large odd step scatters the ranges, and aligns them with nothing.
        let start = turn.wrapping_mul(0x9e37_79b1) % (size - RANGE_BYTES) as u64;
        let start = usize::try_from(start).unwrap_or(0);
        let pieces = self.shared.bodies.pieces(number, size);
        let range = start..start + RANGE_BYTES;
        get_range(&mut self.connection, &path, &pieces, range).await?;
        Ok(RANGE_BYTES)
    }

    async fn download(&mut self, number: u64) -> Result<usize, String> {
        let (path, size) = (self.shared.path(number), self.shared.scenario.size_bytes);
        let pieces = self.shared.bodies.pieces(number, size);
        self.plain(Method::HEAD, number).await?;
        let connections = std::iter::once(&mut self.connection).chain(&mut self.more_connections);
        parts::download(connections.collect(), &path, &pieces).await?;
        Ok(size)
    }

    async fn put_in_parts(&mut self, number: u64) -> Result<usize, String> {
        let (path, size) = (self.shared.path(number), self.shared.scenario.size_bytes);
        let pieces = self.shared.bodies.pieces(number, size);
        parts::upload(
            &mut self.connection,
            &mut self.more_connections,
            &path,
            &pieces,
            self.shared.scenario.client,
        )
        .await?;
        Ok(size)
    }

    /// A request without a body in either direction.
    async fn plain(&mut self, method: Method, number: u64) -> Result<usize, String> {
        let path = self.shared.path(number);
        succeed(&mut self.connection, Call::new(method, &path), None).await?;
        Ok(0)
    }

    /// Deletes the keys of one batch with one request.
    pub(crate) async fn delete_batch(&mut self, batch: u64) -> Result<usize, String> {
        let first = batch * KEYS_PER_DELETE;
        let numbers = first..self.shared.keys_used().min(first + KEYS_PER_DELETE);
        let keys = numbers.map(|number| self.shared.scenario.key(number));
        let entries: Vec<_> = keys
            .map(|key| ["<Object><Key>", &key, "</Key></Object>"].concat())
            .collect();
        let document = format!("<Delete>{}</Delete>", entries.concat());
        let digest = STANDARD.encode(Md5::digest(&document));
        let call = Call {
            query: "delete=",
            headers: &[("content-md5", &digest)],
            pieces: vec![document.into()],
            ..Call::new(Method::POST, &self.shared.bucket)
        };
        let (_, body) = succeed(&mut self.connection, call, None).await?;
        if memchr::memmem::find_iter(&body, "<Deleted>").count() != entries.len() {
            return Err(refusal("DeleteObjects left keys", StatusCode::OK, &body));
        }
        Ok(0)
    }

    /// One page of the listing; checks that its keys are the prepared ones, in order and without a gap.
    async fn list_page(&mut self) -> Result<usize, String> {
        let scenario = self.shared.scenario;
        let first = std::mem::take(&mut self.listed);
        let mut query = format!(
            "list-type=2&max-keys={KEYS_PER_PAGE}&prefix=bench/{}/",
            scenario.name
        );
        if let Some(last) = first.checked_sub(1) {
            query = format!("{query}&start-after={}", scenario.key(last));
        }
        let call = Call {
            query: &query.replace('/', "%2F"),
            ..Call::new(Method::GET, &self.shared.bucket)
        };
        let (_, body) = succeed(&mut self.connection, call, None).await?;
        let end = scenario.keys.min(first + KEYS_PER_PAGE);
        if !scenario.listed(&body).eq((first..end).map(Some)) {
            return Err(format!(
                "LIST from key {first}: not the keys that were prepared; has an earlier run left more keys in the bucket?"
            ));
        }
        if end < scenario.keys {
            self.listed = end;
        }
        Ok(body.len())
    }
}

/// Gets a range of the object at `path`, and compares it with that range of its pieces.
pub(crate) async fn get_range(
    connection: &mut Connection,
    path: &str,
    pieces: &[Bytes],
    range: Range<usize>,
) -> Result<(), String> {
    let header = format!("bytes={}-{}", range.start, range.end - 1);
    let mut checker = Checker::new(cut(pieces, range));
    let call = Call {
        headers: &[("range", &header)],
        ..Call::new(Method::GET, path)
    };
    succeed(connection, call, Some(&mut checker)).await?;
    if !checker.is_complete() {
        return Err(format!("GET {path}, {header}: not the bytes that were put"));
    }
    Ok(())
}

/// The answer, if that is a success.
pub(crate) async fn succeed(
    connection: &mut Connection,
    call: Call<'_>,
    checker: Option<&mut Checker>,
) -> Result<(Parts, Bytes), String> {
    let method = call.method.clone();
    let (head, body) = connection.send(call, checker).await?;
    if head.status.is_success() {
        Ok((head, body))
    } else {
        Err(refusal(method.as_str(), head.status, &body))
    }
}

pub(crate) fn refusal(what: &str, status: StatusCode, body: &Bytes) -> String {
    let text = String::from_utf8_lossy(body);
    match element(&text, "<Code>").zip(element(&text, "<Message>")) {
        Some((code, message)) => format!("{what}: {status}: {code}: {message}"),
        None => format!("{what}: {status} {text:.300}"),
    }
}

/// The text after the first `tag`.
pub(crate) fn element<'a>(document: &'a str, tag: &str) -> Option<&'a str> {
    Some(document.split_once(tag)?.1.split_once('<')?.0)
}
