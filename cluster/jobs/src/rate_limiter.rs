//! Makes background work wait as [`crate::pace`] decides.

use crate::AdaptivePace;
use crate::pace::{Activity, Pace};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use ringfort_wire::message::{TrafficCounts, TrafficHistory};
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// What a piece of work counts for besides its bytes: its requests and its fsync.
const PIECE_OVERHEAD_BYTES: u64 = 32 << 10;
/// While work yields, its pieces are this many times smaller.
const SHRINK_FACTOR: usize = 16;
/// A body waits once for this many bytes: a whole chunk.
const BODY_PIECE_BYTES: u64 = 4 << 20;

/// What a process knows of the cluster's clients. Clones share it.
#[derive(Clone, Debug)]
pub struct Clients {
    began: Instant,
    activity: Arc<Mutex<Activity>>,
}

impl Default for Clients {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            activity: Arc::default(),
        }
    }
}

impl Clients {
    /// Notes the traffic of one or more gateways in the interval that has just ended. Returns whether work yields to it.
    #[allow(clippy::must_use_candidate, reason = "it is called for its effect")]
    pub fn note(&self, counts: &TrafficCounts) -> bool {
        self.activity.lock().note(self.began.elapsed(), counts)
    }

    /// Notes the traffic of all gateways, as a node has recorded it.
    pub fn note_history(&self, history: &TrafficHistory, now_ms: u64) {
        let now = self.began.elapsed();
        self.activity.lock().note_history(now, history, now_ms);
    }

    /// Whether work that is under way should yield.
    pub fn should_yield(&self) -> bool {
        self.activity.lock().ask(self.began.elapsed())
    }

    /// Like [`Self::should_yield`], for a caller that only looks.
    pub fn are_active(&self) -> bool {
        self.activity.lock().is_active(self.began.elapsed())
    }

    /// Whether clients send more than a trickle of requests.
    pub fn are_busy(&self) -> bool {
        self.activity.lock().is_busy(self.began.elapsed())
    }

    /// Whether any work has asked [`Self::should_yield`] since the last call.
    pub fn take_asked(&self) -> bool {
        self.activity.lock().take_asked()
    }
}

/// Paces all tasks that work for the same purpose. Clones share it. The default never waits.
#[derive(Clone)]
pub struct RateLimiter {
    began: Instant,
    pace: Arc<Mutex<Pace>>,
    clients: Option<Clients>,
    adaptive: Option<Arc<AdaptivePace>>,
}

impl Default for RateLimiter {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            pace: Arc::default(),
            clients: None,
            adaptive: None,
        }
    }
}

impl RateLimiter {
    /// A limit in bytes per second, at least one.
    pub fn new(bytes_per_s: u64) -> Self {
        let limiter = Self::default();
        limiter.pace.lock().set_limit(bytes_per_s);
        limiter
    }

    /// Makes it slow down to a floor while clients are active.
    #[must_use]
    pub fn yielding_to(self, clients: &Clients, floor_bytes_per_s: u64) -> Self {
        self.pace.lock().set_floor(floor_bytes_per_s);
        Self {
            clients: Some(clients.clone()),
            ..self
        }
    }

    /// Makes it yield to clients at this pace, instead of a fixed floor.
    #[must_use]
    pub fn adapting(mut self, pace: AdaptivePace) -> Self {
        self.adaptive = Some(Arc::new(pace));
        self
    }

    /// Waits for the turn of a piece that copies these bytes.
    pub async fn take(&self, bytes: usize) {
        let (now, bytes) = (self.began.elapsed(), bytes as u64);
        let limited = self.pace.lock().charge_limit(now, bytes);
        let within_limit = sleep(limited);
        self.give_way(bytes).await;
        within_limit.await;
    }

    /// Waits for the turn of a piece that disturbs clients as much as copying these bytes would. The limit does not apply.
    pub async fn give_way(&self, bytes: u64) {
        let bytes = bytes.saturating_add(PIECE_OVERHEAD_BYTES);
        if let Some(adaptive) = &self.adaptive {
            return adaptive.give_way(bytes).await;
        }
        let (now, is_active) = (self.began.elapsed(), self.should_yield());
        let wait = self.pace.lock().charge_floor(now, bytes, is_active);
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }

    /// How much to do in one piece now, of at most `most`. A client may have to wait for a whole piece.
    pub fn piece(&self, most: usize) -> usize {
        match self.should_yield() {
            true => most.div_ceil(SHRINK_FACTOR),
            false => most,
        }
    }

    /// Gives way before each chunk's worth of a body that has about `len` bytes. Waiting before a read holds no memory.
    pub fn paced<B: AsRef<[u8]> + Send + 'static, E: Send + 'static>(
        &self,
        len: u64,
        body: BoxStream<'static, Result<B, E>>,
    ) -> BoxStream<'static, Result<B, E>> {
        let start = (self.clone(), body, 0_u64, 0_u64);
        let paced = stream::unfold(
            start,
            move |(limiter, mut body, mut read, mut paid)| async move {
                while paid <= read && paid < len {
                    let piece = BODY_PIECE_BYTES.min(len - paid);
                    limiter.give_way(piece).await;
                    paid += piece;
                }
                let item = body.next().await?;
                read += item.as_ref().map_or(0, |bytes| bytes.as_ref().len() as u64);
                Some((item, (limiter, body, read, paid)))
            },
        );
        paced.fuse().boxed()
    }

    fn should_yield(&self) -> bool {
        self.clients.as_ref().is_some_and(Clients::should_yield)
            || self.adaptive.as_ref().is_some_and(|it| it.should_yield())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const MIB: u64 = 1 << 20;

    /// How many tenths of a second a body of 16 MiB takes.
    async fn tenths_for_a_body(limiter: &RateLimiter) -> u128 {
        static PART: [u8; 1 << 20] = [0; 1 << 20];
        let body = stream::iter([Ok::<_, ()>(&PART[..]); 16]).boxed();
        let began = Instant::now();
        assert_eq!(limiter.paced(16 * MIB, body).count().await, 16);
        began.elapsed().as_millis() / 100
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_moves_at_the_floor_until_the_clients_have_left() {
        let clients = Clients::default();
        let limiter = RateLimiter::default().yielding_to(&clients, 8 * MIB);
        assert_eq!(
            (tenths_for_a_body(&limiter).await, limiter.piece(256)),
            (0, 256)
        );
        clients.note(&TrafficCounts {
            bytes_sent: 100 * MIB,
            ..TrafficCounts::default()
        });
        assert_eq!(
            (tenths_for_a_body(&limiter).await, limiter.piece(256)),
            (15, 16)
        );
        sleep(Duration::from_secs(4)).await;
        assert_eq!(tenths_for_a_body(&limiter).await, 0);
    }
}
