//! Kafka: a hash of the key chooses the partition, and all in-sync replicas acknowledge.
//!
//! The producer keeps one connection to each leader, and asks for the leaders again after a failure or once they are old. It learns a
//! topic's size limit from refusals, since reading it would need another permission.
//! Left out: idempotence, transactions and compression.
//!
//! No library fits. Under a produce quota, rskafka 0.6 stores the same batch again and again. samsa 0.1 and kafka_client 0.8 ignore
//! throttles, kafkit-client 0.1 needs Kafka 4.0, and krafka 0.28 supports only 3.9 and later. kafka-protocol 0.18 allocates whatever
//! count an answer names, so one bad answer could end the process. librdkafka needs a large C build.

mod batches;
mod session;
mod wire;

use crate::{ACKNOWLEDGE_TIMEOUT, Login, Message, Outcome, Publisher, SendError, Server};
use batches::Unsent;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all, select_ok};
use parking_lot::Mutex;
use ringfort_tls::Trust;
use session::Session;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use wire::{Leaders, Produced};

/// Below Kafka's default limit of 1 MiB.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// A broker's time limit. It is shorter than the round's, so that a silent broker does not void the acknowledgements of the
/// others.
const BROKER_TIMEOUT: Duration = ACKNOWLEDGE_TIMEOUT.saturating_sub(Duration::from_secs(1));
/// A longer throttle is waited for between rounds, where no time limit runs.
const THROTTLE_IN_ROUND_MAX: Duration = Duration::from_secs(1);
const THROTTLE_MAX: Duration = Duration::from_mins(5);
/// Nothing fails when partitions are added. For this long, gateways may then disagree on a key's partition.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(10);
/// After this, a round goes on with the old leaders.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// A Kafka topic.
pub struct KafkaConfig {
    /// The brokers to ask for the others; at least one.
    pub servers: Vec<Server>,
    /// The topic, which must exist.
    pub topic: String,
    /// Whom to trust; `None`: no TLS.
    pub trust: Option<Trust>,
    /// How to log in.
    pub login: Option<(SaslMechanism, Login)>,
}

/// How a password is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// `PLAIN`.
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    ScramSha512,
}

pub(crate) struct Producer {
    config: KafkaConfig,
    /// The partitions' leaders (never an empty list), and the time of the last attempt to fetch them. If there are none, one
    /// sender fetches them while the others wait.
    leaders: tokio::sync::Mutex<Option<(Arc<Leaders>, Instant)>>,
    sessions: Mutex<BTreeMap<Server, Arc<SessionSlot>>>,
    batch_bytes_max: AtomicUsize,
    throttled_until: Mutex<Instant>,
}

/// A sender takes the session out while it uses it. So one that fails or is cancelled leaves none behind.
type SessionSlot = tokio::sync::Mutex<Option<Session>>;

/// Why a message was not acknowledged.
#[derive(Clone)]
struct Failure {
    error: SendError,
    /// Whether a new connection, or another leader, may take it.
    is_stale: bool,
}

/// What has become of the messages at these places in the round.
type Settled = Vec<(Vec<usize>, Result<(), Failure>)>;

impl Failure {
    fn stale(error: SendError) -> Self {
        Self {
            error,
            is_stale: true,
        }
    }
}

impl Publisher for Producer {
    fn publish<'a>(&'a self, messages: &'a [Message], now_ms: u64) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let round = Round {
                producer: self,
                messages,
                now_ms,
                deadline: Instant::now() + BROKER_TIMEOUT,
            };
            round.run().await
        })
    }

    fn reach(&self) -> BoxFuture<'_, Outcome> {
        Box::pin(async { self.ask_for_leaders().await.map(drop) })
    }

    fn throttle(&self) -> Duration {
        let until = *self.throttled_until.lock();
        until.saturating_duration_since(Instant::now())
    }
}

impl Producer {
    pub(crate) fn new(config: KafkaConfig) -> Self {
        Self {
            config,
            leaders: tokio::sync::Mutex::default(),
            sessions: Mutex::default(),
            batch_bytes_max: BATCH_BYTES_MAX.into(),
            throttled_until: Mutex::new(Instant::now()),
        }
    }

    async fn leaders(&self) -> Result<Arc<Leaders>, SendError> {
        let mut known = self.leaders.lock().await;
        let leaders = match &*known {
            Some((leaders, at)) if at.elapsed() < LEADERS_AGE_MAX => {
                return Ok(Arc::clone(leaders));
            }
            Some((old, _)) => match timeout(REFRESH_TIMEOUT, self.refresh_leaders()).await {
                Ok(Ok(leaders)) => Arc::new(leaders),
                // If the old ones fail too, the round asks again, and reports that error.
                Ok(Err(_)) | Err(_) => Arc::clone(old),
            },
            None => Arc::new(self.ask_for_leaders().await?),
        };
        let leads = |server: &Server| leaders.iter().any(|it| it.1.as_ref() == Some(server));
        self.sessions.lock().retain(|server, _| leads(server));
        *known = Some((Arc::clone(&leaders), Instant::now()));
        Ok(leaders)
    }

    /// Prefers an idle connection, which needs no login, and works while the configured servers are down.
    async fn refresh_leaders(&self) -> Result<Leaders, SendError> {
        let slots: Vec<_> = self.sessions.lock().values().cloned().collect();
        for slot in slots {
            if let Ok(mut slot) = slot.try_lock()
                && let Some(mut session) = slot.take()
                && let Ok(leaders) = self.read_leaders(&mut session).await
            {
                *slot = Some(session);
                return Ok(leaders);
            }
        }
        self.ask_for_leaders().await
    }

    /// A sender that holds the lock is asking for them already.
    fn forget_leaders(&self) {
        if let Ok(mut known) = self.leaders.try_lock() {
            *known = None;
        }
    }

    /// Asks all servers at once, so that a silent one costs nothing.
    async fn ask_for_leaders(&self) -> Result<Leaders, SendError> {
        let servers = self.config.servers.iter();
        let attempts: Vec<_> = servers.map(|it| self.ask(it).boxed()).collect();
        Ok(select_ok(attempts).await?.0)
    }

    async fn ask(&self, server: &Server) -> Result<Leaders, SendError> {
        let mut session = Session::open(&self.config, server).await?;
        self.read_leaders(&mut session).await
    }

    async fn read_leaders(&self, session: &mut Session) -> Result<Leaders, SendError> {
        let topic = &self.config.topic;
        let leaders = wire::read_metadata(session.call(&wire::metadata_request(topic)).await?)?;
        if leaders.is_empty() {
            return Err(SendError::new(format!(
                "Kafka shows no topic {topic:?}: create it, and let the user write to it"
            )));
        }
        Ok(leaders)
    }

    async fn produce(&self, leader: &Server, request: &[u8]) -> Result<Produced, Failure> {
        let slot = Arc::clone(self.sessions.lock().entry(leader.clone()).or_default());
        let mut slot = slot.lock().await;
        // The broker would read the request only after its sender has given up, and so store it twice.
        let throttle = self.throttle();
        if throttle > THROTTLE_IN_ROUND_MAX {
            return Err(Failure {
                error: SendError::new("the user has used up its produce quota at Kafka"),
                is_stale: false,
            });
        } else if !throttle.is_zero() {
            sleep(throttle).await;
        }
        let mut session = match slot.take() {
            Some(session) => session,
            None => (Session::open(&self.config, leader).await).map_err(Failure::stale)?,
        };
        let answer = session.call(request).await;
        let produced = answer.and_then(wire::read_produced);
        let produced = produced.map_err(Failure::stale)?;
        *slot = Some(session);
        let mut until = self.throttled_until.lock();
        *until = (*until).max(Instant::now() + produced.throttle.min(THROTTLE_MAX));
        Ok(produced)
    }
}

/// One call of [`Publisher::publish`].
struct Round<'a> {
    producer: &'a Producer,
    messages: &'a [Message],
    now_ms: u64,
    deadline: Instant,
}

impl Round<'_> {
    /// A second pass covers a leader that has moved, and a connection that the broker has closed since its last use.
    async fn run(&self) -> Vec<Outcome> {
        let mut outcomes = vec![Ok(()); self.messages.len()];
        let mut unsent: Vec<usize> = (0..self.messages.len()).collect();
        for _ in 0..2 {
            for (places, result) in self.pass(std::mem::take(&mut unsent)).await {
                if let Err(failure) = &result {
                    // A leader that is cut off from its cluster does not know of its successor, and only says that replicas are missing.
                    self.producer.forget_leaders();
                    if failure.is_stale {
                        unsent.extend(&places);
                    }
                }
                for place in places {
                    outcomes[place] = result.clone().map_err(|it| it.error);
                }
            }
            if unsent.is_empty() || Instant::now() >= self.deadline {
                break;
            }
        }
        outcomes
    }

    /// Settles each of these messages.
    async fn pass(&self, places: Vec<usize>) -> Settled {
        let leaders = timeout_at(self.deadline, self.producer.leaders()).await;
        let leaders = match leaders.unwrap_or_else(|_| Err(SendError::new("no broker answers"))) {
            Ok(leaders) => leaders,
            Err(error) => {
                let is_stale = false;
                return vec![(places, Err(Failure { error, is_stale }))];
            }
        };
        let mut by_leader = BTreeMap::<Option<&Server>, Unsent>::new();
        for place in places {
            let hash = crc32c::crc32c(self.messages[place].key.as_bytes());
            let (partition, leader) = &leaders[hash as usize % leaders.len()];
            let unsent = by_leader.entry(leader.as_ref()).or_default();
            unsent.add(*partition, place);
        }
        let mut sending = Vec::new();
        for (leader, unsent) in by_leader {
            sending.push(self.send_to(leader, unsent));
        }
        join_all(sending).await.concat()
    }

    async fn send_to(&self, leader: Option<&Server>, mut unsent: Unsent) -> Settled {
        let mut settled = Settled::new();
        let stale = |why: String| Err(Failure::stale(SendError::new(why)));
        let rest = match leader {
            Some(leader) => {
                let draining = self.drain(leader, &mut unsent, &mut settled);
                let drained = timeout_at(self.deadline, draining).await;
                drained.unwrap_or_else(|_| stale(format!("{leader} did not answer in time")))
            }
            None => stale("the partition has no leader".to_owned()),
        };
        settled.push((unsent.places(), rest));
        settled
    }

    /// Cancelling it is safe: between two waits, each message is in `unsent` or in `settled`.
    async fn drain(
        &self,
        leader: &Server,
        unsent: &mut Unsent,
        settled: &mut Settled,
    ) -> Result<(), Failure> {
        let limit = &self.producer.batch_bytes_max;
        loop {
            let batches = unsent.batches(self.messages, limit.load(Ordering::Relaxed));
            if batches.is_empty() {
                return Ok(());
            }
            let request = self.request(&batches);
            let produced = self.producer.produce(leader, &request).await?;
            for (partition, batch) in batches {
                let code = produced.codes.get(&partition);
                let code = code.ok_or_else(|| Failure::stale(wire::malformed()))?;
                if code.is_too_large() && batch.len() > 1 {
                    let sizes = batch.iter().map(|it| batches::size(&self.messages[*it]));
                    limit.fetch_min(sizes.sum::<usize>() / 2, Ordering::Relaxed);
                    continue;
                }
                unsent.settle(partition, &batch);
                let failure = (!code.is_ok()).then(|| Failure {
                    error: code.explain(),
                    is_stale: code.is_stale(),
                });
                settled.push((batch, failure.map_or(Ok(()), Err)));
            }
        }
    }

    fn request(&self, batches: &[(i32, Vec<usize>)]) -> Vec<u8> {
        let resolve = |(partition, places): &(i32, Vec<usize>)| {
            let messages = places.iter().map(|it| &self.messages[*it]);
            (*partition, Vec::from_iter(messages))
        };
        let batches: Vec<_> = batches.iter().map(resolve).collect();
        wire::produce_request(&self.producer.config.topic, &batches, self.now_ms)
    }
}
