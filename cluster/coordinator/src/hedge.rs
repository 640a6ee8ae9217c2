//! Hedged reads: ask one replica, and another if the first fails or takes much longer than usual.

use futures_util::stream::{FuturesUnordered, StreamExt};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// `DELAY_MIN` and `DELAY_MAX` bound how long a read waits for one replica before it also asks the next.
const DELAY_MIN: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(2);

/// The least time that a replica gets for a small call, before another replica is asked too.
pub(super) const PATIENCE_MIN: Duration = Duration::from_millis(20);

/// A moving average of durations, in nanoseconds. Of two updates at the same moment, one may be lost, which an estimate can bear.
#[derive(Default)]
struct Average(AtomicU64);

impl Average {
    fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Relaxed))
    }

    /// Moves the average by 1/`weight` of the way to `took`.
    fn add(&self, took: Duration, weight: u32) {
        let next = (self.get() * (weight - 1) + took) / weight;
        let next_ns = u64::try_from(next.as_nanos()).unwrap_or(u64::MAX);
        self.0.store(next_ns, Relaxed);
    }
}

/// An estimate of how long small calls take when they miss the node's cache. The estimate rises quickly and falls slowly, because
/// a plain average would be dominated by cache hits.
#[derive(Default)]
pub(super) struct TailLatency(Average);

impl TailLatency {
    /// Records how long a call took.
    ///
    /// Record only calls whose answers were used. Otherwise one slow replica would raise the estimate, and make all reads wait
    /// longer.
    pub(super) fn note(&self, took: Duration) {
        self.0.add(took, if took > self.0.get() { 2 } else { 32 });
    }

    /// How long to wait for an answer before another replica is asked.
    pub(super) fn patience(&self) -> Duration {
        (self.0.get() * 3).clamp(PATIENCE_MIN, DELAY_MAX)
    }
}

/// Decides when to ask a second replica, from how long one kind of request usually takes. A fixed delay would not do: under load
/// all replicas are slow, and asking two would only add to the load.
#[derive(Default)]
pub(super) struct Hedge {
    /// The moving average of the time that successful requests took.
    usual: Average,
    /// Lets only one read at a time ask a second replica because of a congested network link.
    ///
    /// If only one link is slow, the second replica responds quickly, and the lock is soon free for the next read. If all links
    /// are slow, the lock prevents extra requests that would only add to the traffic.
    duplicate: tokio::sync::Mutex<()>,
}

impl Hedge {
    fn delay(&self) -> Duration {
        (self.usual.get() * 4).clamp(DELAY_MIN, DELAY_MAX)
    }

    pub(super) fn note_success(&self, took: Duration) {
        self.usual.add(took, 8);
    }

    /// Asks the replicas one after another, and moves on whenever a replica fails or is slow. The first success wins, and the
    /// other requests are cancelled.
    pub(super) async fn first_of<R: Copy, T, E, F>(
        &self,
        replicas: Vec<R>,
        ask: impl Fn(R) -> F,
        is_congested: impl Fn(R) -> bool,
    ) -> Result<T, Vec<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        let mut replicas = replicas.into_iter();
        let mut under_way = FuturesUnordered::new();
        let mut errors = Vec::new();
        let mut permits = Vec::new();

        loop {
            let now = Instant::now();
            let asked = replicas.next();
            under_way.extend(asked.map(&ask).map(|ask| async move { (now, ask.await) }));
            let late = self.until_late(now, || asked.is_some_and(&is_congested));
            tokio::select! {
                biased;
                answer = under_way.next() => match answer {
                    Some((asked_at, Ok(found))) => {
                        self.note_success(asked_at.elapsed());
                        return Ok(found);
                    }
                    Some((_, Err(error))) => errors.push(error),
                    None => return Err(errors),
                },
                permit = late, if replicas.len() > 0 => permits.extend(permit),
            }
        }
    }

    /// Waits until the request sent at `asked_at` is late, and another replica should be asked.
    ///
    /// On a congested network link, only one read at a time may ask another replica. The result is then a lock guard, which the
    /// caller must hold until its read ends.
    pub(super) async fn until_late(
        &self,
        asked_at: Instant,
        is_congested: impl Fn() -> bool,
    ) -> Option<MutexGuard<'_, ()>> {
        // Check again after sleeping, because `delay()` may have grown. That happens when a burst of requests begins.
        while asked_at.elapsed() < self.delay() {
            sleep_until(asked_at + self.delay()).await;
        }
        while is_congested() {
            if asked_at.elapsed() < self.usual.get() * 4 {
                sleep(DELAY_MIN).await;
            } else if let Ok(permit) = timeout(DELAY_MIN, self.duplicate.lock()).await {
                return Some(permit);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    #[tokio::test(start_paused = true)]
    async fn a_silent_replica_is_overtaken_and_a_failing_one_is_skipped() {
        let hedge = Hedge::default();
        // Repeat, to show that waiting for a silent replica does not lengthen the delay.
        for _ in 0..20 {
            let began = Instant::now();
            let ask = |reply: Option<Result<u8, u8>>| async move {
                match reply {
                    Some(reply) => reply,
                    None => pending().await,
                }
            };
            let replies = vec![None, Some(Err(7)), Some(Ok(3))];
            assert_eq!(hedge.first_of(replies, ask, |_| false).await, Ok(3));
            assert_eq!(began.elapsed(), DELAY_MIN);
        }
        let replies = vec![Err::<u8, u8>(1), Err(2)];
        assert_eq!(
            hedge.first_of(replies, ready, |_| false).await,
            Err(vec![1, 2])
        );
    }
}
