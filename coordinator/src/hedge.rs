//! Hedged reads: ask one replica, and another if the first fails or takes much longer than usual.

use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The least and the most time that a replica gets before the next is asked too.
const DELAY_MIN: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(2);

/// Knows how long one kind of request takes. Under load all replicas are slow, and asking two would only add to it.
#[derive(Default)]
pub(super) struct Hedge {
    /// A moving average over requests that succeeded.
    usual: Mutex<Duration>,
}

impl Hedge {
    fn delay(&self) -> Duration {
        (*self.usual.lock() * 4).clamp(DELAY_MIN, DELAY_MAX)
    }

    pub(super) fn note_success(&self, took: Duration) {
        let mut usual = self.usual.lock();
        *usual = (*usual * 7 + took) / 8;
    }

    /// Tries the requests in order, starting the next when one fails or is slow. The first success wins, and the other requests
    /// are cancelled.
    pub(super) async fn first_of<T, E, F>(
        &self,
        asks: impl IntoIterator<Item = F>,
    ) -> Result<T, Vec<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        let mut asks = asks.into_iter();
        let mut under_way = FuturesUnordered::new();
        let mut errors = Vec::new();
        loop {
            let now = Instant::now();
            under_way.extend(asks.next().map(|ask| async move { (now, ask.await) }));
            match self.unless_late(now, under_way.next()).await {
                Some(Some((asked_at, Ok(found)))) => {
                    self.note_success(asked_at.elapsed());
                    return Ok(found);
                }
                Some(Some((_, Err(error)))) => errors.push(error),
                Some(None) => return Err(errors),
                None => {}
            }
        }
    }

    /// Like a timeout, but the delay may grow meanwhile, as it does when a burst of requests begins.
    pub(super) async fn unless_late<F: Future + Unpin>(
        &self,
        from: Instant,
        mut ask: F,
    ) -> Option<F::Output> {
        loop {
            match timeout_at(from + self.delay(), &mut ask).await {
                Ok(answer) => return Some(answer),
                Err(_) if from.elapsed() >= self.delay() => return None,
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};

    #[tokio::test(start_paused = true)]
    async fn a_silent_replica_is_overtaken_and_a_failing_one_is_skipped() {
        let hedge = Hedge::default();
        // Waiting for a silent replica must not become what is usual.
        for _ in 0..20 {
            let began = Instant::now();
            let asks = [
                pending().boxed(),
                ready(Err(7)).boxed(),
                ready(Ok(3)).boxed(),
            ];
            assert_eq!(hedge.first_of(asks).await, Ok(3));
            assert_eq!(began.elapsed(), DELAY_MIN);
        }
        let asks = [ready(Err::<u8, u8>(1)), ready(Err(2))];
        assert_eq!(hedge.first_of(asks).await, Err(vec![1, 2]));
    }
}
