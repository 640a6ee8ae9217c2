//! Runs a shared job in one process: finds its items, works on several at once, backs off after failures, and records their health.

use crate::health::JobHealth;
use crate::item::ItemTracker;
use crate::queue::WorkQueue;
use crate::report;
use crate::{Backoff, Interrupted, LeaseHolder, LeaseTerms, Step};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_wire::environment::Environment;
use ringfort_wire::link::Pulse;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The pace of a shared job.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// How often a process lists the work. `None`: only after [`SharedJob::changed`].
    pub list_every: Option<Duration>,
    /// How many items a process works on at once.
    pub at_once: usize,
    /// The lease on each item.
    pub lease: LeaseTerms,
    /// How soon a process looks again at an item that another holds.
    pub recheck_after: Duration,
    /// The pauses of an item that fails. Progress resets them.
    pub backoff: Backoff,
}

/// Work that every gateway looks for, and one at a time does. It must be safe to repeat, and to cancel at any `await`.
pub trait SharedJob: Send + Sync + 'static {
    /// Names a piece of work that has its own lease, such as a bucket.
    type Item: Clone + Ord + Send + Sync + 'static;

    /// Whether the scheduler reports the ends of passes. A job that runs it beside other loops reports them itself.
    const REPORTS_PASSES: bool = true;

    /// Its pace.
    fn schedule(&self) -> Schedule;

    /// Names an item in logs and in `ringfort jobs`, as in `bucket photos`. The name must be unique, and reveal no object's key.
    fn describe(&self, item: &Self::Item) -> String;

    /// Returns when there is reason to list the work early.
    fn changed(&self) -> impl Future<Output = ()> + Send {
        pending()
    }

    /// The items that may have work.
    fn list(&self) -> impl Future<Output = Result<Vec<Self::Item>, Interrupted>> + Send;

    /// Reads the item's record, [acquires](LeaseHolder::acquire) its lease if there is work, and works for a while. The scheduler
    /// calls it again until it returns `Done`, which it must also do for an item that no longer exists.
    fn run(
        &self,
        item: &Self::Item,
        holder: &LeaseHolder,
    ) -> impl Future<Output = Result<Step, Interrupted>> + Send;
}

/// Runs a shared job until the future is dropped, which cancels all its work. A panic of one item ends them all.
pub async fn schedule<J: SharedJob>(job: J, environment: &Environment) {
    let job = Arc::new(job);
    let (pace, pulse) = (job.schedule(), Pulse::new(environment.now_ms()));
    let mut scheduler = Scheduler {
        job: Arc::clone(&job),
        pace,
        environment,
        queue: WorkQueue::new(pace.at_once),
        resting: BTreeMap::new(),
        tasks: JoinSet::new(),
    };
    let next_listing = || discover(&*job, &pulse).boxed();
    let mut listings = stream::repeat_with(next_listing).then(|it| it).boxed();
    loop {
        scheduler.start_ready();
        tokio::select! {
            biased;
            Some(joined) = scheduler.tasks.join_next() => match joined {
                Ok((item, state, outcome)) => scheduler.finish(item, state, &outcome),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The process is ending.
                Err(_) => return,
            },
            Some(listed) = listings.next(), if scheduler.queue.wants_listing() => scheduler.add(listed),
            () = until(scheduler.queue.next_due()) => {}
        }
    }
}

async fn discover<J: SharedJob>(job: &J, pulse: &Pulse) -> Result<Vec<J::Item>, Interrupted> {
    let period = job.schedule().list_every;
    tokio::select! {
        biased;
        () = job.changed() => {}
        () = until(period.map(|period| pulse.after(Instant::now(), period))) => {}
    }
    job.list().await
}

async fn until(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => pending().await,
    }
}

struct Scheduler<'a, J: SharedJob> {
    job: Arc<J>,
    pace: Schedule,
    environment: &'a Environment,
    queue: WorkQueue<J::Item>,
    /// The items that are between two runs.
    resting: BTreeMap<J::Item, ItemState>,
    tasks: JoinSet<Finished<J::Item>>,
}

struct ItemState {
    holder: LeaseHolder,
    tracker: Arc<ItemTracker>,
}

type Finished<K> = (K, ItemState, Result<Step, Interrupted>);

impl<J: SharedJob> Scheduler<'_, J> {
    fn add(&mut self, listed: Result<Vec<J::Item>, Interrupted>) {
        match listed {
            Ok(items) => items.into_iter().for_each(|item| self.queue.add(item)),
            Err(Interrupted::Failed(why)) => report::error(why),
            Err(Interrupted::Superseded) => {}
        }
        if self.queue.wants_listing() {
            self.end_pass_if_idle();
        }
    }

    fn start_ready(&mut self) {
        while let Some(item) = self.queue.start(Instant::now()) {
            let state = self.resting.remove(&item).unwrap_or_else(|| ItemState {
                holder: LeaseHolder::new(self.environment, self.pace.lease),
                tracker: report::add_item(self.job.describe(&item)),
            });
            let job = Arc::clone(&self.job);
            let run = async move {
                let tracker = Arc::clone(&state.tracker);
                let run = job.run(&item, &state.holder).boxed();
                let outcome = tracker.track(run).await;
                (item, state, outcome)
            };
            self.tasks.spawn(report::in_current_job(run));
        }
    }

    fn finish(&mut self, item: J::Item, state: ItemState, outcome: &Result<Step, Interrupted>) {
        let subject = &state.tracker.subject;
        let now = Instant::now();
        let before = state.tracker.health.lock().take();
        let known_error = before.as_ref().and_then(|it| it.last_error.clone());
        let attempt = (outcome, state.holder.take_has_lost_lease());
        let health = JobHealth::after(before, attempt, self.pace.backoff, now);
        let pause = match (outcome, &health) {
            (Err(Interrupted::Failed(why)), Some(health)) => {
                if known_error.as_ref() != Some(why) {
                    tracing::warn!(job = report::job_name(), %subject, %why, "a job was interrupted; trying again");
                }
                report::error(format_args!("{subject}: {why}"));
                self.pace.backoff.pause(health.failures - 1)
            }
            _ => self.pace.recheck_after,
        };
        *state.tracker.health.lock() = health;
        if self.queue.finish(&item, outcome, pause, now) {
            self.resting.insert(item, state);
        }
        if !matches!(outcome, Ok(Step::More) | Err(Interrupted::Superseded)) {
            self.end_pass_if_idle();
        }
    }

    fn end_pass_if_idle(&self) {
        if J::REPORTS_PASSES && !self.queue.is_running() {
            report::pass_finished();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Heartbeat, JobRunner};
    use parking_lot::Mutex;
    use ringfort_wire::cause::FailureCause;
    use ringfort_wire::message::{JobState, JobStatus};
    use tokio::sync::watch;
    use tokio::time::sleep;

    /// One item, whose runs fail. The fourth makes progress first, and the fortieth makes progress, moves data for an
    /// hour, and then hangs.
    struct Failing {
        runs: Arc<Mutex<Vec<Instant>>>,
    }

    impl SharedJob for Failing {
        type Item = &'static str;

        fn schedule(&self) -> Schedule {
            Schedule {
                list_every: Some(Duration::from_secs(1)),
                at_once: 1,
                lease: LeaseTerms::lasting(Duration::from_secs(10)),
                recheck_after: Duration::from_secs(1),
                backoff: Backoff::seconds(2, 16),
            }
        }

        fn describe(&self, item: &Self::Item) -> String {
            format!("bucket {item}")
        }

        async fn list(&self) -> Result<Vec<Self::Item>, Interrupted> {
            Ok(vec!["photos"])
        }

        async fn run(&self, _: &Self::Item, _: &LeaseHolder) -> Result<Step, Interrupted> {
            self.runs.lock().push(Instant::now());
            let count = self.runs.lock().len();
            if count == 4 || count == 40 {
                report::progress(7, None, "keys");
                report::note_progress();
            }
            if count == 40 {
                for _ in 0..6 {
                    sleep(Duration::from_mins(10)).await;
                    Heartbeat::current().beat();
                }
                pending::<()>().await;
            }
            Err(Interrupted::Failed("the store is down".to_owned()))
        }
    }

    /// Returns the seconds between the runs, and the statuses at the end.
    async fn fail_for(seconds: u64) -> (Vec<u64>, Vec<JobStatus>) {
        let (runner, runs) = (JobRunner::default(), Arc::<Mutex<Vec<_>>>::default());
        let ((_stop, shutdown), noted) = (watch::channel(false), Arc::clone(&runs));
        runner.spawn("copy", &shutdown, move || {
            let runs = Arc::clone(&noted);
            async move { schedule(Failing { runs }, &Environment::os()).await }
        });
        sleep(Duration::from_secs(seconds)).await;
        let runs = runs.lock();
        let gaps = runs.windows(2).map(|it| (it[1] - it[0]).as_secs());
        (gaps.collect(), runner.statuses())
    }

    #[tokio::test(start_paused = true)]
    async fn backoff_outlasts_listings_and_resets_on_progress() {
        let (gaps, statuses) = fail_for(70).await;
        assert_eq!(gaps, [2, 4, 8, 2, 4, 8, 16, 16]);
        let [job] = &statuses[..] else {
            panic!("{statuses:?}");
        };
        assert_eq!(job.state, JobState::Failing);
        assert_eq!(job.progress.as_ref().map(|it| it.done), Some(7));
    }

    #[tokio::test(start_paused = true)]
    async fn an_item_without_progress_is_listed_as_stalled_until_it_advances() {
        let (_, statuses) = fail_for(400).await;
        let stalled = &statuses[1];
        assert_eq!(stalled.name, "copy");
        assert_eq!(stalled.subject.as_deref(), Some("bucket photos"));
        let progress = stalled.progress.as_ref().unwrap();
        assert_eq!(progress.unit, report::STALLED_UNIT);
        assert!((380..390).contains(&progress.done), "{progress:?}");
        assert_eq!(stalled.last_error.as_ref().unwrap().0, "the store is down");
        let (gaps, statuses) = fail_for(570).await;
        assert_eq!((gaps.len(), statuses.len()), (39, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_is_stalled_only_once_it_stops_moving_data() {
        let (_, statuses) = fail_for(570 + 74 * 60).await;
        assert_eq!(statuses.len(), 1);
        let (_, statuses) = fail_for(570 + 76 * 60).await;
        assert_eq!(
            FailureCause::of(&statuses[1].last_error.as_ref().unwrap().0),
            Some(FailureCause::Hang)
        );
    }
}
