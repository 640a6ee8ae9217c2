//! The job that every gateway runs for all feeds.
//!
//! It asks each node one question a second: which buckets have events in outboxes, and which logs have changed? It reads a bucket
//! only if the answer names it, if a disk has restarted and cannot tell, or once an hour.

use crate::publisher::Publisher;
use crate::subscription::SubscriptionJob;
use crate::upkeep::RetentionJob;
use crate::{Feeds, metrics};
use ringfort_catalog::CatalogError;
use ringfort_coordinator::FeedSurvey;
use ringfort_jobs::{report, schedule};
use ringfort_ring::id::{DiskId, Era};
use ringfort_types::id::BucketId;
use ringfort_wire::link::Pulse;
use ringfort_wire::message::ChangeMark;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const SURVEY_EVERY: Duration = Duration::from_secs(1);
/// The same while the cluster has no feed.
const SURVEY_IDLE_EVERY: Duration = Duration::from_secs(5);
/// How often all feeds are visited. Nothing else notices the removal of a bucket whose log is empty.
const LIST_EVERY: Duration = Duration::from_hours(1);
/// How long an event is left to the gateway that wrote it. Each outbox scan waits up to twice as long, so that gateways rarely meet.
const GRACE_MS: u64 = 2_000;
/// How long a publisher's memory is kept after its last use.
const PUBLISHER_KEPT: Duration = Duration::from_secs(60);
/// How many feeds have their outboxes scanned, and how many are visited, at once.
const OUTBOX_SCANS_MAX: usize = 16;
const VISITS_MAX: usize = 8;

/// The result of one of the job's tasks.
enum TaskOutcome {
    Surveyed(Option<FeedSurvey>),
    Listed(Result<Vec<BucketId>, CatalogError>),
    OutboxesScanned(BucketId, Result<(), CatalogError>),
    /// A log's subscriptions.
    Visited(BucketId, Result<Vec<String>, CatalogError>),
}

#[derive(Default)]
struct Job {
    tasks: JoinSet<TaskOutcome>,
    marks: BTreeMap<DiskId, ChangeMark>,
    era: Option<Era>,
    is_surveying: bool,
    /// Whether changes to logs may have been missed.
    needs_listing: bool,
    is_listing: bool,
    listed: Option<Instant>,
    has_feeds: bool,
    scanning: BTreeSet<BucketId>,
    /// A log that is named while it is being visited is visited again.
    to_visit: BTreeSet<BucketId>,
    visiting: BTreeSet<BucketId>,
    /// Logs whose visit has failed.
    unvisited: BTreeSet<BucketId>,
    lags: metrics::Lags,
}

impl Feeds {
    /// Publishes what crashes have left in outboxes, runs the consumers, and trims the logs. Never returns.
    #[boxed]
    pub async fn run(self) {
        self.shared.behind.lock().clear();
        let environment = self.catalog().coordinator().environment();
        tokio::join!(
            self.survey_forever(),
            schedule(SubscriptionJob(self.clone()), environment),
            schedule(RetentionJob(self.clone()), environment),
        );
    }

    async fn survey_forever(&self) {
        let (mut job, pulse) = (Job::default(), Pulse::new(self.now_ms()));
        let mut next_survey = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(next_survey) => {
                    job.tick(self);
                    let every = if job.has_feeds || job.listed.is_none() { SURVEY_EVERY } else { SURVEY_IDLE_EVERY };
                    next_survey = pulse.after(Instant::now(), every);
                }
                Some(joined) = job.tasks.join_next() => match joined {
                    Ok(done) => job.finish(self, done),
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // The process is ending.
                    Err(_) => return,
                },
                () = self.shared.in_use.notified(), if !job.has_feeds => job.has_feeds = true,
            }
            if job.has_feeds {
                next_survey = next_survey.min(Instant::now() + SURVEY_EVERY);
            }
            job.start_visits(self);
        }
    }
}

impl Job {
    fn tick(&mut self, feeds: &Feeds) {
        let is_used =
            |it: &Arc<Publisher>| Arc::strong_count(it) > 1 || it.unused_for() < PUBLISHER_KEPT;
        feeds.publishers.lock().retain(|_, it| is_used(it));
        let now_ms = feeds.now_ms();
        let mut trim_due_ms = feeds.shared.trim_due_ms.lock();
        let due = trim_due_ms.extract_if(.., |_, due_ms| *due_ms <= now_ms);
        feeds.shared.to_trim.extend(due.map(|(log, _)| log));
        drop(trim_due_ms);
        self.to_visit.append(&mut self.unvisited);
        self.lags.update(&feeds.behind());
        if !std::mem::replace(&mut self.is_surveying, true) {
            let (coordinator, marks) = (
                Arc::clone(feeds.catalog().coordinator()),
                self.marks.clone(),
            );
            self.tasks.spawn(async move {
                TaskOutcome::Surveyed(coordinator.survey_feeds(&marks).await)
            });
        }
    }

    fn finish(&mut self, feeds: &Feeds, done: TaskOutcome) {
        match done {
            TaskOutcome::Surveyed(survey) => {
                self.is_surveying = false;
                if let Some(survey) = survey {
                    self.follow_survey(feeds, survey);
                }
                report::pass_finished();
            }
            TaskOutcome::Listed(logs) => {
                self.is_listing = false;
                self.listed = logs.is_ok().then(Instant::now);
                let logs = reported("list the feeds", logs).unwrap_or_default();
                self.has_feeds |= !logs.is_empty();
                self.to_visit.extend(logs);
            }
            TaskOutcome::OutboxesScanned(bucket, result) => {
                self.scanning.remove(&bucket);
                reported("publish events", result);
            }
            TaskOutcome::Visited(log, names) => {
                self.visiting.remove(&log);
                let Some(names) = reported("read a feed", names) else {
                    self.unvisited.insert(log);
                    return;
                };
                let shared = &feeds.shared;
                shared
                    .to_serve
                    .extend(names.into_iter().map(|name| (log, name)));
                if !shared.trim_due_ms.lock().contains_key(&log) {
                    shared.to_trim.extend([log]);
                }
            }
        }
    }

    fn follow_survey(&mut self, feeds: &Feeds, survey: FeedSurvey) {
        let coordinator = feeds.catalog().coordinator();
        let era = coordinator.layout().map(|layout| layout.era);
        self.needs_listing |= std::mem::replace(&mut self.era, era) != era;
        for (disk, said) in &survey.disks {
            self.marks.insert(*disk, said.mark);
            self.needs_listing |= said.changed_logs.is_none();
            self.to_visit.extend(said.changed_logs.iter().flatten());
            self.has_feeds |= !said.pending.is_empty() || said.mark.count > 0;
        }
        self.needs_listing |=
            !self.is_listing && self.listed.is_none_or(|it| it.elapsed() > LIST_EVERY);
        if self.needs_listing && !self.is_listing {
            (self.needs_listing, self.is_listing) = (false, true);
            let catalog = feeds.catalog().clone();
            self.tasks
                .spawn(async move { TaskOutcome::Listed(catalog.feed_logs().await) });
        }
        if self.has_feeds {
            self.start_outbox_scans(feeds, &survey);
        }
        *feeds.shared.survey.lock() = Some((Instant::now(), Arc::new(survey)));
    }

    fn start_outbox_scans(&mut self, feeds: &Feeds, survey: &FeedSurvey) {
        // Events are dated by the nodes' clocks, and this gateway's may be wrong.
        let now_ms = survey.clock_ms();
        let environment = feeds.catalog().coordinator().environment();
        let before_ms = now_ms.saturating_sub(GRACE_MS + environment.random_below(GRACE_MS));
        let mut overdue: Vec<_> = survey.overdue(before_ms).into_iter().collect();
        // Buckets that keep failing must not always come first.
        let first = environment.random_below(overdue.len().max(1) as u64);
        overdue.rotate_left(usize::try_from(first).unwrap_or(0));
        for (bucket, disks) in overdue {
            if self.scanning.len() < OUTBOX_SCANS_MAX && self.scanning.insert(bucket) {
                let feeds = feeds.clone();
                self.tasks.spawn(async move {
                    TaskOutcome::OutboxesScanned(
                        bucket,
                        feeds.scan_outboxes(bucket, &disks, before_ms).await,
                    )
                });
            }
        }
    }

    fn start_visits(&mut self, feeds: &Feeds) {
        let room = VISITS_MAX.saturating_sub(self.visiting.len());
        let ready = self
            .to_visit
            .extract_if(.., |log| self.visiting.insert(*log));
        for log in ready.take(room) {
            let catalog = feeds.catalog().clone();
            self.tasks.spawn(async move {
                let names = catalog.feed_owner(log).await.map(|owner| {
                    let subscriptions = owner.iter().flat_map(|it| &it.bucket.feed.subscriptions);
                    subscriptions.map(|it| it.name.clone()).collect()
                });
                TaskOutcome::Visited(log, names)
            });
        }
    }
}

fn reported<T>(what: &str, result: Result<T, CatalogError>) -> Option<T> {
    result
        .inspect_err(|error| report::error(format_args!("cannot {what}: {error}")))
        .ok()
}
