//! Makes rebuilds and moves wait for the rate that [`crate::headroom`] finds.

use crate::Clients;
use crate::headroom::Headroom;
use crate::pace::FLOOR_BURST;
use ringfort_ring::rate::{Meter, Rate};
use ringfort_wire::environment::Environment;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::TrafficHistory;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a waiting piece looks whether the rate has changed.
const RECHECK_EVERY: Duration = Duration::from_millis(50);

/// A pace that gives work the capacity that clients leave.
pub struct AdaptivePace {
    began: Instant,
    environment: Environment,
    clients: Clients,
    history: Arc<Mutex<TrafficHistory>>,
    headroom: Mutex<Headroom>,
    meter: Mutex<Meter>,
}

impl AdaptivePace {
    /// `history` is where the node records the gateways' reports.
    pub fn new(
        environment: &Environment,
        clients: &Clients,
        history: &Arc<Mutex<TrafficHistory>>,
        floor_bytes_per_s: u64,
    ) -> Self {
        Self {
            began: Instant::now(),
            environment: environment.clone(),
            clients: clients.clone(),
            history: Arc::clone(history),
            headroom: Mutex::new(Headroom::new(floor_bytes_per_s)),
            meter: Mutex::default(),
        }
    }

    pub(crate) fn should_yield(&self) -> bool {
        self.clients.are_busy()
    }

    /// Charges a piece of work, and waits until the rate has paid for the pieces before it.
    pub(crate) async fn give_way(&self, bytes: u64) {
        let Some(rate) = self.rate() else { return };
        let earlier = {
            let mut meter = self.meter.lock();
            let earlier = meter.take(rate, self.began.elapsed(), 0);
            meter.take(rate, self.began.elapsed(), bytes);
            earlier
        };
        while let Some(rate) = self.rate() {
            let wait = self.meter.lock().wait(earlier, rate, self.began.elapsed());
            if wait.is_zero() {
                return self.headroom.lock().charge(bytes);
            }
            sleep(wait.min(RECHECK_EVERY)).await;
        }
    }

    /// Returns `None` if work need not wait for clients.
    fn rate(&self) -> Option<Rate> {
        self.should_yield().then(|| {
            // Read the clock under the lock, or the controller could see it step back.
            let mut headroom = self.headroom.lock();
            let rate = headroom.rate(self.environment.now_ms(), &self.history.lock());
            Rate::new(rate, FLOOR_BURST)
        })
    }
}
