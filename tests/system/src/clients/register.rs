//! The workload whose histories [`recorded`](crate::recorded) judges: reads, writes, removals and listings of a few keys,
//! many of them on condition; uploads in parts whose ends race; and copies.
//!
//! - `one`: a client, and what it does most; `uploads`, `copies`, `retries`: what is more than one request.
//!
//! Every write has an id of its own, and its body carries that id throughout. What was refused for certain must never be
//! seen; every other error leaves the operation open.

mod copies;
mod one;
mod retries;
mod uploads;

use super::body;
use super::cluster::Cluster;
use crate::random::Random;
use crate::recorded::line::{Kind, Line, Outcome};
pub use copies::id_of;
use one::OneClient;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

/// How often each operation comes, relative to the others.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// Reads.
    pub get: u64,
    /// Writes in any case.
    pub put: u64,
    /// Writes over what this client saw last.
    pub put_match: u64,
    /// Writes where nothing is.
    pub put_absent: u64,
    /// Removals in any case.
    pub delete: u64,
    /// Removals of what this client saw last.
    pub delete_match: u64,
    /// Listings of all keys, or of some.
    pub list: u64,
    /// Uploads in parts, which two lists of parts and an Abort may race to end.
    pub upload: u64,
    /// Copies, onto keys that are there for it.
    pub copy: u64,
    /// Writes that are sent until they are done, as SDKs do, and sometimes once more.
    pub retry: u64,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            get: 46,
            put: 24,
            put_match: 10,
            put_absent: 6,
            delete: 8,
            delete_match: 2,
            list: 4,
            upload: 1,
            copy: 2,
            retry: 1,
        }
    }
}

/// Lengths of bodies: each with a weight, and varied by up to 90 bytes.
#[derive(Clone, Debug)]
pub struct Sizes(pub Vec<(u64, usize)>);

impl Default for Sizes {
    /// Inline ones, and ones in a chunk.
    fn default() -> Self {
        Self(vec![
            (6, 200),
            (6, 3_000),
            (3, 60_000),
            (3, 150_000),
            (2, 700_000),
        ])
    }
}

impl Sizes {
    /// The same, and in `permille` of a thousand cases one of several chunks.
    #[must_use]
    pub fn with_large(mut self, permille: u64) -> Self {
        let others: u64 = self.0.iter().map(|it| it.0).sum();
        for (weight, _) in &mut self.0 {
            *weight *= 1_000 - permille.min(999);
        }
        self.0.push((others * permille, 9 << 20));
        self
    }

    /// Draws one.
    pub fn draw(&self, random: &mut Random) -> usize {
        let weights: Vec<u64> = self.0.iter().map(|it| it.0).collect();
        let size = self.0.get(random.weighted(&weights)).map_or(0, |it| it.1);
        (size + random.index(90)).max(body::BYTES_MIN)
    }
}

/// What clients do. Make one with `..Workload::default()`: fields may be added.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The bucket, which must be there.
    pub bucket: String,
    /// What keys and ids begin with: up to 24 letters and digits, another for each workload of one history.
    pub name: String,
    /// How many clients, each with one request at a time.
    pub clients: u32,
    /// How many keys. The fewer, the more of them race.
    pub keys: u32,
    /// The same seed draws the same.
    pub seed: u64,
    /// What they ask.
    pub mix: Mix,
    /// How much they write.
    pub sizes: Sizes,
    /// How long a client waits between its requests, on average. At least 50 ms after an error.
    pub pause: Duration,
    /// How long a client waits for an answer.
    pub patience: Duration,
    /// How many operations each client does, unless it is stopped before.
    pub operations: u64,
    /// The storage class of plain PUTs and of uploads in parts; `None`: `STANDARD`.
    pub class: Option<&'static str>,
}

impl Workload {
    fn class_header(&self) -> Option<(&'static str, &'static str)> {
        self.class.map(|class| ("x-amz-storage-class", class))
    }

    /// The same with bodies of several chunks, few enough to be replaced while they are read.
    #[must_use]
    pub fn of_large_bodies(mut self) -> Self {
        self.sizes = Sizes(vec![(1, 5 << 20), (2, 9 << 20), (1, 17 << 20)]);
        self.keys = self.keys.min(4);
        self
    }
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            bucket: "register".to_owned(),
            name: "k".to_owned(),
            clients: 8,
            keys: 24,
            seed: 0,
            mix: Mix::default(),
            sizes: Sizes::default(),
            pause: Duration::ZERO,
            patience: Duration::from_secs(30),
            operations: u64::MAX,
            class: None,
        }
    }
}

/// Runs the workload until it is stopped (by `true`, or by nobody holding the other end), reads every key and the
/// listing through each gateway, and returns the whole history.
///
/// # Errors
/// At the end, a key could not be read for a minute.
pub async fn run(
    cluster: &Cluster,
    workload: Workload,
    stop: watch::Receiver<bool>,
) -> Result<Vec<Line>, String> {
    let register = Register::new(cluster, workload);
    register.run(stop).await;
    register.read_all().await?;
    Ok(register.take_lines())
}

/// A workload with what it has written down so far.
pub struct Register {
    cluster: Cluster,
    workload: Workload,
    written: Mutex<Written>,
    lines: Mutex<Vec<Line>>,
    /// How often every key was written.
    writings: AtomicU32,
}

/// What writes were made of, by their ids.
#[derive(Default)]
struct Written {
    etags: BTreeMap<String, String>,
    ids: BTreeMap<String, String>,
    /// Whose body has this tag when it is stored in one piece.
    bodies: BTreeMap<String, String>,
    /// Copies, and whose body they have, once that is known.
    copies: BTreeMap<String, Option<String>>,
}

impl Written {
    /// To be said before the write is sent: a listing or a read may show it at once.
    fn add(&mut self, id: &str, etag: &str, body: &[u8]) {
        self.ids.insert(etag.to_owned(), id.to_owned());
        self.etags.insert(id.to_owned(), etag.to_owned());
        let whole = if etag.contains('-') {
            body::etag(body)
        } else {
            etag.to_owned()
        };
        self.bodies.insert(whole, id.to_owned());
    }
}

impl Register {
    /// Nothing runs yet.
    #[must_use]
    pub fn new(cluster: &Cluster, workload: Workload) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            workload,
            written: Mutex::default(),
            lines: Mutex::default(),
            writings: AtomicU32::new(0),
        })
    }

    /// Runs the clients until they are stopped, or have done all their operations.
    pub async fn run(self: &Arc<Self>, stop: watch::Receiver<bool>) {
        let mut clients = JoinSet::new();
        for number in 0..self.workload.clients {
            let (one, stop) = (OneClient::new(self, number), stop.clone());
            clients.spawn(one.run(stop));
        }
        while let Some(done) = clients.join_next().await {
            of_client(done);
        }
    }

    /// Reads every key, and the listing, through each gateway.
    ///
    /// # Errors
    /// There was no answer for a minute.
    pub async fn read_all(self: &Arc<Self>) -> Result<(), String> {
        let mut reader = OneClient::new(self, self.workload.clients);
        for gateway in 0..self.cluster.gateways() {
            reader.read_all(&[gateway]).await?;
        }
        Ok(())
    }

    /// Writes every key through each gateway.
    ///
    /// # Errors
    /// A write was not acknowledged within so long.
    pub async fn write_all(self: &Arc<Self>, within: Duration) -> Result<(), String> {
        // Another client each time: whoever judges the history counts on it that no value is written twice.
        let earlier = self.writings.fetch_add(1, Ordering::Relaxed);
        let mut writer = OneClient::new(self, self.workload.clients + 2 + earlier);
        for gateway in 0..self.cluster.gateways() {
            writer.write_all(gateway, within).await?;
        }
        Ok(())
    }

    /// Reads every key, and the listing, through whichever of these gateways answers.
    ///
    /// # Errors
    /// There was no answer for a minute.
    pub async fn read_all_through(self: &Arc<Self>, gateways: &[usize]) -> Result<(), String> {
        let mut reader = OneClient::new(self, self.workload.clients + 1);
        reader.read_all(gateways).await
    }

    /// How many writes were acknowledged that began after this moment, by the cluster's clock.
    #[must_use]
    pub fn acknowledged_since(&self, moment: u64) -> usize {
        let lines = self.lines.lock();
        let is_such = |line: &&Line| {
            line.called > moment && line.kind == Kind::Put && line.outcome == Outcome::Ok
        };
        lines.iter().filter(is_such).count()
    }

    /// What was written down and not taken yet, in the order of the calls. To be judged, a history must be whole.
    #[must_use]
    pub fn take_lines(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut *self.lines.lock());
        lines.sort_unstable_by_key(|line| line.called);
        lines
    }
}

/// What a client's task has returned. A panic of it is one of the run, which would else judge a history with holes.
pub(super) fn of_client<T>(done: Result<T, JoinError>) -> T {
    match done {
        Ok(done) => done,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// Whether whoever holds the other end wants an end, or is gone.
pub(super) fn is_stopped(stop: &watch::Receiver<bool>) -> bool {
    *stop.borrow() || stop.has_changed().is_err()
}
