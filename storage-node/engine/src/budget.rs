//! Limits background work to a share of a spinning disk's time (docs/internals/design/overload.md).
//!
//! A job runs under an [`Account`], to which each disk charges the job's calls. Each call postpones the further work of the jobs
//! in its class. For example, with a share of 10 %, a read of 8 ms postpones that work by 80 ms. A job sleeps only between two
//! steps of its work, so never while it holds a lock.

use ringfort_wire::locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const SEEK: Duration = Duration::from_millis(8);
const BYTES_PER_US: u64 = 200;
/// The longest that one expensive piece of work, such as a checkpoint, can make background jobs wait.
const DEBT_MAX: Duration = Duration::from_secs(30);
/// How often a waiting job checks whether its limit has been lifted.
const RECHECK_EVERY: Duration = Duration::from_millis(100);

tokio::task_local! {
    static ACCOUNT: Option<Arc<Account>>;
}

/// A class of background work. All jobs of a class together get one share of each disk's time.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// Checks and upkeep.
    Routine,
    /// Reads for other disks that copy data from this one.
    Repair,
}

/// Tracks how much of one disk's time background work has used.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// For each [`Share`], the time until which its jobs must pause to make up for the disk time that they have used.
    spent: Mutex<[Option<Instant>; 2]>,
    is_lifted: AtomicBool,
}

/// Tracks the disk time that one job or request has used, and when it may continue.
pub struct Account {
    share: Share,
    percent: Box<dyn Fn() -> u32 + Send + Sync>,
    /// The estimated disk time of prefetches and buffered writes, which return before the disk has done the work. This time is
    /// charged later, to the next call that waits for the disk.
    queued: Mutex<Duration>,
    next_turn: Mutex<Option<Instant>>,
}

fn cost_of(bytes: u64) -> Duration {
    SEEK + Duration::from_micros(bytes / BYTES_PER_US)
}

impl Account {
    /// Runs `work` under a new account. `percent` returns the share of disk time that it may currently use; 100 or more means no
    /// limit.
    pub fn scope<F: Future>(
        share: Share,
        percent: Box<dyn Fn() -> u32 + Send + Sync>,
        work: F,
    ) -> impl Future<Output = F::Output> {
        let account = Self {
            share,
            percent,
            queued: Mutex::default(),
            next_turn: Mutex::default(),
        };
        ACCOUNT.scope(Some(Arc::new(account)), Box::pin(work))
    }

    /// Returns the calling task's account and its share in percent, or `None` if its work is not limited.
    pub(crate) fn current() -> Option<(Arc<Self>, u32)> {
        let account = ACCOUNT.try_with(Clone::clone).ok()??;
        let percent = (account.percent)().max(1);
        (percent < 100).then_some((account, percent))
    }
}

/// Wraps `work` so that it is charged to the caller's account even if it runs on another thread.
pub(crate) fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let account = ACCOUNT.try_with(Clone::clone).ok().flatten();
    move || ACCOUNT.sync_scope(account, work)
}

/// Adds the estimated disk time of a prefetch or buffered write to the calling job's account, to be charged later. Such a call
/// returns before the disk has done the work, so it cannot be timed.
pub(crate) fn note_queued(bytes: u64) {
    if let Some((account, _)) = Account::current() {
        *account.queued.lock() += cost_of(bytes);
    }
}

impl Budget {
    /// Turns the limits off or on. They are off for a disk that does not really spin.
    pub(crate) fn lift(&self, is_lifted: bool) {
        self.is_lifted.store(is_lifted, Relaxed);
    }

    /// Charges a disk call to the calling job's account.
    ///
    /// The cost is an estimate: the time for one seek, plus the time to transfer `bytes`. The measured duration, `took`, would be
    /// unfair, because it includes waiting behind clients.
    ///
    /// If `took` is less than the estimate, the job pays only `took`. The page cache may have served such a call.
    pub(crate) fn charge(&self, bytes: u64, took: Duration) {
        let account = Account::current().filter(|_| !self.is_lifted.load(Relaxed));
        let Some((account, percent)) = account else {
            return;
        };
        let mut queued = account.queued.lock();
        let cost = took.min(cost_of(bytes).max(*queued));
        *queued = queued.saturating_sub(cost);
        let now = Instant::now();
        let mut shares = self.spent.lock();
        let spent = &mut shares[account.share as usize];
        // The job's pause begins when the disk call began, not now. The time spent in the call thus counts as part of the pause.
        let began = now.checked_sub(took).unwrap_or(now);
        let until = spent.unwrap_or(began).max(began) + cost * 100 / percent;
        *spent = Some(until.min(now + DEBT_MAX));
        let mut next_turn = account.next_turn.lock();
        *next_turn = (*next_turn).max(*spent);
    }
}

/// Waits until the calling job's share of disk time allows more work. Call this between two pieces of work.
pub async fn next_turn() {
    while let Some((account, _)) = Account::current() {
        *account.queued.lock() = Duration::ZERO;
        let turn = *account.next_turn.lock();
        let now = Instant::now();
        match turn.filter(|it| *it > now) {
            Some(turn) => sleep_until(turn.min(now + RECHECK_EVERY)).await,
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, timeout};

    /// Returns how many reads a job makes in eight seconds, if each takes `took_ms`.
    async fn reads(budget: &Budget, (share, percent): (Share, u32), took_ms: u64) -> u32 {
        let (took, mut count) = (Duration::from_millis(took_ms), 0);
        let job = Account::scope(share, Box::new(move || percent), async {
            loop {
                sleep(took).await;
                budget.charge(0, took);
                next_turn().await;
                count += 1;
            }
        });
        assert!(timeout(Duration::from_millis(8_001), job).await.is_err());
        count
    }

    const ROUTINE: (Share, u32) = (Share::Routine, 10);

    #[tokio::test(start_paused = true)]
    async fn jobs_take_turns_within_their_share() {
        let budget = Budget::default();
        let counts = tokio::join!(
            reads(&budget, ROUTINE, 8),
            reads(&budget, ROUTINE, 8),
            reads(&budget, (Share::Repair, 50), 8),
            reads(&budget, (Share::Routine, 100), 8),
        );
        assert_eq!(counts, (50, 50, 500, 1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_costs_a_seek_at_most_and_no_more_than_it_took() {
        for (took_ms, count) in [(1, 800), (8, 100), (60, 100)] {
            assert_eq!(reads(&Budget::default(), ROUTINE, took_ms).await, count);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_ends_at_its_limit_or_when_the_work_becomes_free() {
        for (free_after_s, waited_s) in [(2, 2), (1_000, 30)] {
            let began = Instant::now();
            let percent = move || 10 + 90 * u32::from(began.elapsed().as_secs() >= free_after_s);
            let job = async {
                note_queued(10 << 30);
                Budget::default().charge(0, Duration::from_secs(10));
                next_turn().await;
            };
            Account::scope(Share::Routine, Box::new(percent), job).await;
            assert_eq!(began.elapsed().as_secs(), waited_s);
        }
    }
}
