//! Background work's shares of a spinning disk's time (docs/internals/design/overload.md).
//!
//! A job runs under an [`Account`], and each disk charges its calls to it. Between two pieces of work, the job waits until what was
//! charged before its last call fits the share. So jobs take turns, and none waits while it holds a lock.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const SEEK: Duration = Duration::from_millis(8);
const BYTES_PER_US: u64 = 200;
/// One large piece, such as a checkpoint, holds up the other jobs for at most this long.
const DEBT_MAX: Duration = Duration::from_secs(30);
/// How soon a job that waits notices that it need not.
const RECHECK_EVERY: Duration = Duration::from_millis(100);

tokio::task_local! {
    static ACCOUNT: Option<Arc<Account>>;
}

/// Work of one kind shares a part of each disk's time.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// Checks and upkeep.
    Routine,
    /// What other disks copy from this one.
    Repair,
}

/// One disk's time.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// Until when each [`Share`] is spent.
    spent: Mutex<[Option<Instant>; 2]>,
    is_lifted: AtomicBool,
}

/// What one job or request owes.
pub struct Account {
    share: Share,
    percent: Box<dyn Fn() -> u32 + Send + Sync>,
    /// The cost of queued reads and writes for which no call has waited yet.
    queued: Mutex<Duration>,
    next_turn: Mutex<Option<Instant>>,
}

fn cost_of(bytes: u64) -> Duration {
    SEEK + Duration::from_micros(bytes / BYTES_PER_US)
}

impl Account {
    /// Runs work under a new account. `percent` is the share's current size; from 100, the work is free.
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

    /// The caller's account and the size of its share, unless its work is free.
    pub(crate) fn current() -> Option<(Arc<Self>, u32)> {
        let account = ACCOUNT.try_with(Clone::clone).ok()??;
        let percent = (account.percent)().max(1);
        (percent < 100).then_some((account, percent))
    }
}

/// Keeps the caller's account for work on another thread.
pub(crate) fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let account = ACCOUNT.try_with(Clone::clone).ok().flatten();
    move || ACCOUNT.sync_scope(account, work)
}

/// Notes a read or write that returns before the disk has done it.
pub(crate) fn note_queued(bytes: u64) {
    if let Some((account, _)) = Account::current() {
        *account.queued.lock() += cost_of(bytes);
    }
}

impl Budget {
    /// For a disk that only claims to spin.
    pub(crate) fn lift(&self, is_lifted: bool) {
        self.is_lifted.store(is_lifted, Relaxed);
    }

    /// Charges a call for a seek and its bytes, not for its wait behind clients. It never costs more than it took: the page
    /// cache may have answered.
    pub(crate) fn charge(&self, bytes: u64, took: Duration) {
        let account = Account::current().filter(|_| !self.is_lifted.load(Relaxed));
        let Some((account, percent)) = account else {
            return;
        };
        let mut queued = account.queued.lock();
        let cost = took.min(cost_of(bytes).max(*queued));
        *queued = queued.saturating_sub(cost);
        let (now, mut shares) = (Instant::now(), self.spent.lock());
        let spent = &mut shares[account.share as usize];
        // The time that the call took counts as waiting.
        let began = now.checked_sub(took).unwrap_or(now);
        let until = spent.unwrap_or(began).max(began) + cost * 100 / percent;
        *spent = Some(until.min(now + DEBT_MAX));
        let mut next_turn = account.next_turn.lock();
        *next_turn = (*next_turn).max(*spent);
    }
}

/// Ends a piece of work, and waits for the turn of the next.
pub async fn next_turn() {
    while let Some((account, _)) = Account::current() {
        *account.queued.lock() = Duration::ZERO;
        let (turn, now) = (*account.next_turn.lock(), Instant::now());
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

    /// How many reads a job makes in eight seconds, if each takes this long.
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
