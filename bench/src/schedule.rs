//! When the requests of a phase are due: as soon as a worker is free, or at a fixed rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

pub(crate) struct Schedule {
    began: Instant,
    requests: u64,
    time: Duration,
    rate: Option<u32>,
    next: AtomicU64,
    /// At a fixed rate, a permit for each request that is due.
    due: Semaphore,
}

impl Schedule {
    /// Ends after `requests`, or with the last request that is due within `time`.
    pub(crate) fn start(requests: u64, time: Duration, rate: Option<u32>) -> Arc<Self> {
        let schedule = Arc::new(Self {
            began: Instant::now(),
            requests,
            time,
            rate,
            next: AtomicU64::new(0),
            due: Semaphore::new(0),
        });
        if rate.is_some() {
            // The runtime's timers fire up to a millisecond late, which would count as the server's latency.
            let own = Arc::clone(&schedule);
            std::thread::spawn(move || own.release_requests());
        }
        schedule
    }

    /// Waits for the next request. Returns its number and when it was due, which may be long ago.
    pub(crate) async fn next(&self) -> Option<(u64, Instant)> {
        if self.rate.is_some() {
            self.due.acquire().await.ok()?.forget();
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let due = self.due_at(number);
        if due.is_none() {
            self.due.close();
        }
        Some((number, due?))
    }

    /// `None` past the end.
    fn due_at(&self, number: u64) -> Option<Instant> {
        let after = match self.rate {
            Some(rate) => Duration::from_secs(number) / rate,
            None => self.began.elapsed(),
        };
        (number < self.requests && after < self.time).then(|| self.began + after)
    }

    fn release_requests(&self) {
        for due in (0..u64::MAX).map_while(|number| self.due_at(number)) {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            self.due.add_permits(1);
        }
        // The worker that gets this one finds the end, and tells the others.
        self.due.add_permits(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_late_worker_gets_every_request_with_the_time_when_it_was_due() {
        let schedule = Schedule::start(u64::MAX, Duration::from_micros(3), Some(1_000_000));
        let mut due_us = Vec::new();
        while let Some((_, due)) = schedule.next().await {
            due_us.push((due - schedule.began).as_micros());
        }
        assert_eq!(due_us, [0, 1, 2]);
        assert_eq!(schedule.next().await, None);
    }
}
