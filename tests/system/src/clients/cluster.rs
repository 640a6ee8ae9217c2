//! What all clients of a cluster share.

use super::pace::Pace;
use super::reach::{Reach, Stream};
use parking_lot::Mutex;
use ringfort_bench::connection::Connect;
use ringfort_bench::sign::Signer;
use ringfort_wire::environment::Environment;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use time::OffsetDateTime;
use tokio::time::Instant;

/// Who asks.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The access key id.
    pub id: String,
    /// Its secret.
    pub secret: String,
}

/// A cluster, as clients see it. Clones share everything.
#[derive(Clone)]
pub struct Cluster {
    reach: Arc<dyn Reach>,
    access: AccessKey,
    environment: Environment,
    stamps: Arc<Stamps>,
    pace: Arc<Mutex<Option<Pace>>>,
    surprises: Arc<Mutex<BTreeMap<String, u64>>>,
    errors: Arc<Mutex<BTreeSet<String>>>,
    expected_message: Option<&'static str>,
}

struct Stamps {
    start: Instant,
    last: AtomicU64,
}

impl Cluster {
    /// `environment`: its time is what requests are signed with.
    #[must_use]
    pub fn new(reach: Arc<dyn Reach>, access: AccessKey, environment: Environment) -> Self {
        Self {
            reach,
            access,
            environment,
            stamps: Arc::new(Stamps {
                start: Instant::now(),
                last: AtomicU64::new(0),
            }),
            pace: Arc::default(),
            surprises: Arc::default(),
            errors: Arc::default(),
            expected_message: None,
        }
    }

    /// The same, for the holder of another key.
    #[must_use]
    pub fn with_key(&self, access: AccessKey) -> Self {
        Self {
            access,
            ..self.clone()
        }
    }

    /// The same, for clients that a refusal with these words in its message does not surprise.
    #[must_use]
    pub fn expecting_message(self, expected_message: Option<&'static str>) -> Self {
        Self {
            expected_message,
            ..self
        }
    }

    /// From now on the clients keep this pace. `None`: their usual pauses.
    pub fn set_pace(&self, pace: Option<Pace>) {
        *self.pace.lock() = pace;
    }

    /// Whether the pace asks for more operations.
    #[must_use]
    pub fn has_operations_left(&self) -> bool {
        self.pace.lock().is_some_and(|it| !it.is_done())
    }

    /// Counts an operation, and returns the pause after it.
    #[must_use]
    pub fn paced(&self, usual: Duration) -> Duration {
        self.pace
            .lock()
            .as_mut()
            .map_or(usual, |it| it.pause(usual))
    }

    /// How many gateways there are.
    #[must_use]
    pub fn gateways(&self) -> usize {
        self.reach.gateways()
    }

    /// Nanoseconds since the start, later than any told before: events at one moment of a paused clock keep their order.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        let now = self.stamps.start.elapsed().as_nanos();
        let now = u64::try_from(now).unwrap_or(u64::MAX);
        let later = |last: u64| now.max(last + 1);
        let order = Ordering::SeqCst;
        let last = self
            .stamps
            .last
            .try_update(order, order, |last| Some(later(last)));
        later(last.unwrap_or(0))
    }

    /// The time by the clients' clock, in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.environment.now_ms()
    }

    /// The time for a signature.
    #[must_use]
    pub fn now(&self) -> OffsetDateTime {
        let seconds = i64::try_from(self.environment.now_ms() / 1_000).unwrap_or(i64::MAX);
        OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
    }

    /// Errors that were answered and that S3 does not owe these clients, whatever fails: each with its number. They are
    /// taken away.
    #[must_use]
    pub fn take_surprises(&self) -> Vec<String> {
        let surprises = std::mem::take(&mut *self.surprises.lock());
        let told = surprises.into_iter();
        told.map(|(what, count)| format!("{count} times {what}"))
            .collect()
    }

    /// As [`Cluster::take_surprises`], without what gateways owe clients whose clocks differ from theirs by more than a
    /// quarter of an hour.
    #[must_use]
    pub fn take_surprises_of_wrong_clocks(&self) -> Vec<String> {
        // An answer to HEAD has no body to name its error. Any other reason for a 403 shows in answers to GET too.
        let owed = ["403 RequestTimeTooSkewed to a ", "403  to a HEAD"];
        let mut surprises = self.take_surprises();
        surprises.retain(|told| !owed.iter().any(|owed| told.contains(owed)));
        surprises
    }

    /// Whether some client has been answered with this error code.
    #[must_use]
    pub fn has_answered(&self, code: &str) -> bool {
        self.errors.lock().contains(code)
    }

    pub(super) fn expects(&self, error_body: &[u8]) -> bool {
        self.expected_message
            .is_some_and(|it| String::from_utf8_lossy(error_body).contains(it))
    }

    pub(super) fn note_error(&self, code: String) {
        self.errors.lock().insert(code);
    }

    pub(super) fn note_surprise(&self, what: String) {
        *self.surprises.lock().entry(what).or_default() += 1;
    }

    pub(super) fn signer(&self) -> Signer {
        Signer::new(&self.access.id, &self.access.secret, "us-east-1")
    }

    pub(super) fn gateway(&self, number: usize) -> Gateway {
        Gateway {
            reach: Arc::clone(&self.reach),
            number,
        }
    }
}

/// The way to one gateway.
pub(super) struct Gateway {
    reach: Arc<dyn Reach>,
    number: usize,
}

impl Connect for Gateway {
    type Stream = Box<dyn Stream>;

    fn host(&self) -> String {
        self.reach.host(self.number)
    }

    async fn connect(&self) -> io::Result<Self::Stream> {
        self.reach.connect(self.number).await
    }
}
