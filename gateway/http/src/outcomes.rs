//! Tracks whether requests keep failing through the store's own fault, for the health report. No IO.

use parking_lot::Mutex;
use ringfort_wire::cause::FailureCause;
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::{Failures, S3Report};
use ringfort_wire::timeline::Obstacle::{self, Busy, Contention, RateLimit};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// Failures are reported once they have gone on for `LASTS`. There must also be `FAILURES_MIN` of them, or one that kept its
/// client waiting for half of `LASTS`. The brief errors during a restart or a change of the cluster's layout do not qualify.
const FAILURES_MIN: u64 = 3;
const LASTS: Duration = Duration::from_secs(12);
/// How long after its last failure a series of failures counts as over, provided that a request has succeeded since. Without a
/// success, `FORGOTTEN_AFTER` applies instead.
const CURED_AFTER: Duration = Duration::from_secs(12);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// How exactly the time of the last success is kept.
const SUCCEEDED_STEP: Duration = Duration::from_secs(1);
const CAUSE_MAX_CHARS: usize = 300;

/// How a request has ended.
#[derive(Clone, Copy)]
pub(crate) struct Outcome<'a> {
    pub(crate) is_write: bool,
    pub(crate) is_signed: bool,
    pub(crate) status: u16,
    pub(crate) cause: &'a str,
    /// How long the store kept the client waiting.
    pub(crate) held: Duration,
    pub(crate) obstacle: Option<Obstacle>,
}

/// The recent outcomes of a gateway's requests and self-tests.
#[derive(Default)]
pub(crate) struct Outcomes {
    reads: RwLock<Series>,
    pub(crate) writes: RwLock<Series>,
    /// The reads and the writes that were refused at the limit of concurrent requests. They are kept apart from other failures,
    /// because overload must never take a gateway out of the load balancer.
    overload: [RwLock<Series>; 2],
    /// The outcomes of the gateway's self-tests. A single success ends their series of failures.
    pub(crate) probes: Mutex<Series>,
    /// The reason why load balancers should avoid this gateway, or `None` if there is none.
    pub(crate) unfit: Mutex<Option<String>>,
}

impl Outcomes {
    pub(crate) fn record(&self, it: Outcome<'_>) {
        let series = if it.is_write {
            &self.writes
        } else {
            &self.reads
        };
        // Clients must not be able to make the store look broken. So ignore the 503s that clients can cause themselves. Also
        // ignore 500s for unsigned requests, because anyone might find a request that triggers a bug.
        let is_excused = matches!(it.obstacle, Some(Busy | Contention | RateLimit));
        match it.status {
            ..400 => {
                let now = Instant::now();
                count_success(series, now);
                count_success(&self.overload[usize::from(it.is_write)], now);
            }
            500 if it.is_signed => series.write().fail(it.cause, it.held),
            503 if !is_excused => series.write().fail(it.cause, it.held),
            _ => {}
        }
    }

    /// Records a request that was refused at the limit of concurrent requests.
    pub(crate) fn record_overload(&self, is_write: bool, cause: &str) {
        let series = &self.overload[usize::from(is_write)];
        series.write().fail(cause, Duration::ZERO);
    }

    /// Reports lasting failures. A fault of the store comes before overload, which it may well have caused.
    pub(crate) fn report(&self) -> S3Report {
        let [refused_reads, refused_writes] =
            self.overload.each_ref().map(|it| it.read().lasting());
        let probes = self.probes.lock();
        let writes = self.writes.read();
        S3Report {
            has_passed: probes.is_well(),
            has_written: writes.is_well(),
            probes: probes.lasting(),
            reads: self.reads.read().lasting().or(refused_reads),
            writes: writes.lasting().or(refused_writes),
        }
    }
}

/// Nearly always does without the write lock, for which all other requests would wait.
fn count_success(series: &RwLock<Series>, now: Instant) {
    let known = series.read();
    if known.span.is_some() {
        known.succeeded.fetch_add(1, Relaxed);
    }
    let is_old = |at| now >= at + SUCCEEDED_STEP;
    if known.succeeded_at.is_none_or(is_old) {
        drop(known);
        series.write().succeed();
    }
}

/// Whether a gateway's writes keep failing for any reason but overload.
pub(crate) fn has_failing_writes(report: &S3Report) -> bool {
    let writes = report.writes.as_ref();
    writes.is_some_and(|it| FailureCause::of(&it.cause) != Some(FailureCause::Overload))
}

/// The latest series of failures among one kind of request.
#[derive(Default)]
pub(crate) struct Series {
    /// The times of the first and the last failure.
    span: Option<(Instant, Instant)>,
    succeeded_at: Option<Instant>,
    /// The longest that a failed request kept its client waiting. Counting failures is not enough to detect an outage, because
    /// requests that hang until a timeout produce only a few.
    held: Duration,
    failures: Failures,
    /// The successes since the first failure.
    succeeded: AtomicU64,
}

impl Series {
    pub(crate) fn succeed(&mut self) {
        self.succeeded_at = Some(Instant::now());
    }

    pub(crate) fn fail(&mut self, cause: &str, held: Duration) {
        let now = Instant::now();
        let ongoing = self.ongoing();
        if ongoing.is_none() {
            *self = Self::default();
        }
        self.held = held.clamp(self.held, 2 * LASTS);
        self.span = Some((ongoing.map_or(now, |it| it.0), now));
        self.succeeded_at = None;
        self.failures.failed += 1;
        self.failures.cause = cause.chars().take(CAUSE_MAX_CHARS).collect();
    }

    /// Whether the most recent request failed, and did so at or after `since`.
    pub(crate) fn has_failed(&self, since: Instant) -> bool {
        self.succeeded_at.is_none() && self.has_any_failed(since)
    }

    /// Whether any request has failed at or after `since`.
    pub(crate) fn has_any_failed(&self, since: Instant) -> bool {
        self.span.is_some_and(|it| it.1 >= since)
    }

    fn ongoing(&self) -> Option<(Instant, Instant)> {
        let pause = self.succeeded_at.map_or(FORGOTTEN_AFTER, |_| CURED_AFTER);
        self.span.filter(|it| it.1.elapsed() < pause + self.held)
    }

    fn is_well(&self) -> bool {
        let is_recent = |at: Instant| at.elapsed() < FORGOTTEN_AFTER;
        self.ongoing().is_none() && self.succeeded_at.is_some_and(is_recent)
    }

    fn lasting(&self) -> Option<Failures> {
        let (first, last) = self.ongoing()?;
        let is_serious = self.failures.failed >= FAILURES_MIN || self.held >= LASTS / 2;
        (is_serious && last - first + self.held >= LASTS).then(|| Failures {
            since_s: (first.elapsed() + self.held).as_secs(),
            succeeded: self.succeeded.load(Relaxed),
            ..self.failures.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: Outcome<'static> = Outcome {
        is_write: true,
        is_signed: false,
        status: 200,
        cause: "",
        held: Duration::ZERO,
        obstacle: None,
    };
    const FAILED: Outcome<'static> = Outcome { status: 503, ..OK };

    /// Records these requests once a second, and returns whether the health report then shows writes as persistently failing.
    async fn fails_after(outcomes: &Outcomes, seconds: u64, requests: &[Outcome<'_>]) -> bool {
        for _ in 0..seconds {
            tokio::time::advance(Duration::from_secs(1)).await;
            requests.iter().for_each(|it| outcomes.record(*it));
        }
        outcomes.report().writes.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_stores_own_failures_count() {
        for (status, is_signed, obstacle, counts) in [
            (403, true, None, false),
            (501, true, None, false),
            (503, true, Some(Busy), false),
            (503, true, Some(Contention), false),
            (503, true, Some(RateLimit), false),
            (500, false, None, false),
            (500, true, None, true),
            (503, false, None, true),
            (503, true, Some(Obstacle::DisksFull), true),
        ] {
            let request = Outcome {
                status,
                is_signed,
                obstacle,
                ..OK
            };
            let fails = fails_after(&Outcomes::default(), 20, &[request, OK]).await;
            assert_eq!(fails, counts, "{status} {obstacle:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_overload_shows_but_does_not_count_against_the_gateway() {
        let outcomes = Outcomes::default();
        for second in 0..20 {
            outcomes.record_overload(true, &FailureCause::Overload.to_string());
            assert_eq!(fails_after(&outcomes, 1, &[OK, OK]).await, second >= 12);
        }
        let report = outcomes.report();
        assert!(report.has_written && report.reads.is_none());
        assert!(!has_failing_writes(&report));
        assert_eq!(
            report.writes.map(|it| (it.failed, it.succeeded)),
            Some((20, 40))
        );
        assert!(!fails_after(&outcomes, 12, &[OK]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_times_out_shows_until_its_retry_has_ended() {
        let (outcomes, held) = (Outcomes::default(), Duration::from_secs(20));
        outcomes.record(Outcome { held, ..FAILED });
        assert!(fails_after(&outcomes, 31, &[OK]).await);
        assert!(!fails_after(&outcomes, 1, &[OK]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn brief_failures_never_show_and_lasting_ones_clear() {
        let outcomes = Outcomes::default();
        for _ in 0..3 {
            assert!(!fails_after(&outcomes, 10, &[FAILED; 9]).await);
            assert!(!fails_after(&outcomes, 12, &[OK]).await);
        }
        assert!(fails_after(&outcomes, 13, &[FAILED]).await);
        assert!(fails_after(&outcomes, 59, &[]).await);
        assert!(!fails_after(&outcomes, 1, &[]).await);
    }
}
