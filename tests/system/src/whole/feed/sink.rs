//! A consumer that keeps what it is given.

use crate::random::Random;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_catalog::Bucket;
use ringfort_feed::{Consumer, Delivery, Gap};
use ringfort_types::event::KeyEvent;
use std::sync::Arc;
use std::time::Duration;

/// One target, which all gateways share.
pub struct Sink {
    kind: &'static str,
    /// Set if it is sometimes slow, and sometimes fails.
    random: Option<Mutex<Random>>,
    is_down: Mutex<bool>,
    delay_ms: Mutex<u64>,
    events: Mutex<Vec<KeyEvent>>,
    gaps: Mutex<Vec<Gap>>,
}

impl Sink {
    /// One that takes everything at once.
    #[must_use]
    pub fn new(kind: &'static str) -> Arc<Self> {
        Self::with(kind, None)
    }

    pub(in crate::whole) fn flaky(kind: &'static str, seed: u64) -> Arc<Self> {
        Self::with(kind, Some(Mutex::new(Random::new(seed))))
    }

    fn with(kind: &'static str, random: Option<Mutex<Random>>) -> Arc<Self> {
        Arc::new(Self {
            kind,
            random,
            is_down: Mutex::default(),
            delay_ms: Mutex::default(),
            events: Mutex::default(),
            gaps: Mutex::default(),
        })
    }

    /// While it is down, each delivery fails after some seconds.
    pub fn set_down(&self, is_down: bool) {
        *self.is_down.lock() = is_down;
    }

    /// Each delivery takes this long from now on.
    pub fn set_delay_ms(&self, delay_ms: u64) {
        *self.delay_ms.lock() = delay_ms;
    }

    /// What it has taken, with repetitions.
    #[must_use]
    pub fn events(&self) -> Vec<KeyEvent> {
        self.events.lock().clone()
    }

    /// The gaps that it was told of.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        self.gaps.lock().clone()
    }
}

impl Consumer for Sink {
    fn kind(&self) -> &'static str {
        self.kind
    }

    fn deliver<'a>(&'a self, delivery: Delivery<'a>) -> BoxFuture<'a, Result<(), String>> {
        let (takes_ms, fails) = match &self.random {
            _ if *self.is_down.lock() => (8_000, true),
            None => (*self.delay_ms.lock(), false),
            Some(random) => {
                let mut random = random.lock();
                (random.pick(&[0, 0, 5, 50, 1_500]), random.chance(150))
            }
        };
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(takes_ms)).await;
            if fails {
                return Err("the sink is down".to_owned());
            }
            self.events.lock().extend_from_slice(delivery.events);
            Ok(())
        })
    }

    fn accept_gap<'a>(
        &'a self,
        _: &'a Arc<Bucket>,
        _: &'a str,
        gap: Gap,
    ) -> BoxFuture<'a, Result<(), String>> {
        self.gaps.lock().push(gap);
        Box::pin(async { Ok(()) })
    }
}
