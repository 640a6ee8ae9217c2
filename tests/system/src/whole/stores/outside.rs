//! Carries the gateways' requests to the other stores, by their hosts, and lets those stores fail.
//!
//! Faults that concern a store's contents are only noted here. The part that owns the store carries them out.

use super::denial::{Denial, access_denied, error, set_date};
use super::tier_store::decode;
use crate::random::{Random, mix};
use crate::whole::clock::SimulatedClock;
use crate::whole::fault::Fault;
use crate::whole::trace::Trace;
use bytes::Bytes;
use http::{Request, Response};
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_wire::environment::WallClock as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Sets the draws about requests to other stores apart from the others of a seed.
const REQUESTS: u64 = 0x6f75_7473;
/// A request arrives at most this long after its sender has given up.
pub(super) const LATE_MAX_MS: u64 = 3_000;
/// How long a store that hangs keeps a connection open.
const HANG: Duration = Duration::from_secs(8);

/// What is wrong with a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    RefusesConnections,
    Hangs,
    /// So many requests in a thousand fail.
    Flaky(u64),
    Denies(Denial),
}

/// A fault of one store, until it ends.
#[derive(Debug)]
pub struct Strike(&'static str);

/// What happens to one request.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Answered,
    Dropped,
    Hangs,
    Unanswered,
    /// The sender's connection breaks, and the request arrives after so many milliseconds.
    Late(u64),
    Fails(u16),
    Denied,
}

struct Store {
    client: Arc<dyn HttpClient>,
    /// The paths of the changes that it has applied after their senders gave up.
    late_writes: Arc<Mutex<BTreeSet<String>>>,
    trouble: Option<Trouble>,
    /// How far its clocks are ahead.
    error_ms: i64,
    /// For its part.
    faults: VecDeque<Fault>,
}

/// Everything beyond the cluster.
pub struct Outside {
    stores: Mutex<BTreeMap<&'static str, Store>>,
    random: Mutex<Random>,
    clock: SimulatedClock,
    trace: Trace,
}

impl Outside {
    /// No store exists yet. `clock` stays right.
    #[must_use]
    pub fn new(seed: u64, clock: SimulatedClock, trace: &Trace) -> Self {
        Self {
            stores: Mutex::default(),
            random: Mutex::new(Random::new(mix(seed ^ REQUESTS))),
            clock,
            trace: trace.clone(),
        }
    }

    /// Lets a fault strike one of the stores, if there is any.
    pub fn begin(&self, fault: Fault, random: &mut Random) -> Option<Strike> {
        let trouble = match fault {
            Fault::StoreDown => Some(random.pick(&[Trouble::RefusesConnections, Trouble::Hangs])),
            Fault::StoreFlaky => Some(Trouble::Flaky(random.pick(&[100, 300, 600]))),
            Fault::StoreDenies => Some(Trouble::Denies(random.pick(&Denial::ALL))),
            _ => None,
        };
        let mut stores = self.stores.lock();
        let number = random.index(stores.len().max(1));
        let (host, store) = stores.iter_mut().nth(number)?;
        let tell = || format!("{host}: {fault:?} {trouble:?}");
        self.trace.note("store", &[host.as_bytes()], tell);
        store.faults.push_back(fault);
        store.trouble = Some(trouble?);
        Some(Strike(host))
    }

    /// The store serves again.
    pub fn end(&self, strike: &Strike) {
        self.set_trouble(strike.0, None);
    }

    pub(super) fn open(&self, host: &'static str, client: Arc<dyn HttpClient>) {
        let store = Store {
            client,
            late_writes: Arc::default(),
            trouble: None,
            error_ms: 0,
            faults: VecDeque::new(),
        };
        self.stores.lock().insert(host, store);
    }

    pub(super) fn late_writes(&self, host: &str) -> Arc<Mutex<BTreeSet<String>>> {
        let stores = self.stores.lock();
        stores
            .get(host)
            .map(|it| Arc::clone(&it.late_writes))
            .unwrap_or_default()
    }

    pub(super) fn close(&self, host: &str) {
        self.stores.lock().remove(host);
    }

    pub(super) fn set_trouble(&self, host: &str, trouble: Option<Trouble>) {
        if let Some(store) = self.stores.lock().get_mut(host) {
            store.trouble = trouble;
        }
    }

    pub(super) fn set_clock_error(&self, host: &str, error_ms: i64) {
        if let Some(store) = self.stores.lock().get_mut(host) {
            store.error_ms = error_ms;
        }
    }

    /// The next fault that strikes a store; `None` once `stop` is true.
    pub(super) async fn next_fault(
        &self,
        host: &str,
        stop: &watch::Receiver<bool>,
    ) -> Option<Fault> {
        while !*stop.borrow() {
            let fault = (self.stores.lock().get_mut(host)).and_then(|it| it.faults.pop_front());
            if fault.is_some() {
                return fault;
            }
            sleep(Duration::from_millis(100)).await;
        }
        None
    }

    fn route(&self, request: &Request<Bytes>) -> Option<(Arc<dyn HttpClient>, Fate, i64)> {
        let (stores, mut random) = (self.stores.lock(), self.random.lock());
        let store = stores.get(request.uri().host()?)?;
        let fate = match store.trouble {
            Some(Trouble::RefusesConnections) => Fate::Dropped,
            Some(Trouble::Hangs) => Fate::Hangs,
            Some(Trouble::Denies(denial)) if denial.covers(request) => Fate::Denied,
            Some(Trouble::Flaky(permille)) if random.chance(permille) => match random.below(4) {
                0 => Fate::Dropped,
                1 => Fate::Fails(random.pick(&[500, 503])),
                2 => Fate::Late(random.between(1, LATE_MAX_MS)),
                _ => Fate::Unanswered,
            },
            _ => Fate::Answered,
        };
        Some((Arc::clone(&store.client), fate, store.error_ms))
    }

    async fn carry(&self, request: Request<Bytes>, limits: Limits) -> Option<Response<Bytes>> {
        let (store, fate, error_ms) = self.route(&request)?;
        let line = format!("{} {} {fate:?}", request.method(), request.uri());
        let response = match fate {
            Fate::Answered => store.send(request, limits).await.ok(),
            Fate::Dropped => None,
            Fate::Hangs => {
                sleep(HANG).await;
                None
            }
            Fate::Unanswered => store.send(request, limits).await.ok().and(None),
            Fate::Late(delay_ms) => {
                let late_writes = self.late_writes(request.uri().host()?);
                let written = (!request.method().is_safe()).then(|| decode(request.uri().path()));

                tokio::spawn(async move {
                    sleep(Duration::from_millis(delay_ms)).await;
                    if store
                        .send(request, limits)
                        .await
                        .is_ok_and(|it| it.status().is_success())
                    {
                        late_writes.lock().extend(written);
                    }
                });
                None
            }
            Fate::Fails(status) => Some(error(status, "InternalError", "")),
            Fate::Denied => Some(access_denied()),
        };
        let status = response.as_ref().map(Response::status);
        let tell = || format!("{status:?} {line}");
        self.trace.note("outside", &[line.as_bytes()], tell);
        let mut response = response?;
        set_date(
            response.headers_mut(),
            self.clock.now_ms().saturating_add_signed(error_ms),
        );
        Some(response)
    }
}

impl HttpClient for Outside {
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            let carried = timeout(limits.timeout, self.carry(request, limits)).await;
            let response = carried.map_err(|_| HttpError::TimedOut)?;
            response.ok_or_else(|| HttpError::Unreachable("the connection broke".to_owned()))
        })
    }
}
