//! What runs links: the feed, for events, and a shared job, for passes, retries, transfers and checks.

use crate::configure::deletes_versions;
use crate::send::run::{LEASE, PAUSED};
use crate::state::check_record::CheckRecord;
use crate::state::record::{LINKS, LinkIncarnation, LinkName, LinkRecord, MINUTE_MS, rules_digest};
use crate::state::wakeups::Task;
use crate::{ReplicationError, Replicator, metrics};
use futures_util::future::BoxFuture;
use ringfort_admin_api::replication::LinkInfo;
use ringfort_catalog::{Bucket, CachedPoll};
use ringfort_feed::{Consumer, Delivery, Gap};
use ringfort_jobs::{
    Backoff, Interrupted, ItemName, LeaseHolder, Schedule, SharedJob, Step, report, schedule,
};
use ringfort_s3::replication::ReplicationDestination;
use ringfort_types::event::KeyEvent;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How many known links a round surveys. So idle links cost the same, however many there are.
const SURVEYS_MAX: usize = 32;
const SURVEY_EVERY: Duration = Duration::from_secs(5);
/// How often events ask for a link that is busy. The job leaves a longer gap between its runs.
const POLL_EVERY: Duration = Duration::from_millis(40);
const RUN_GAP: Duration = Duration::from_millis(100);
/// A record is written before its rules, so it must be this old before it is taken for abandoned.
const ABANDONED_MS: u64 = 10 * MINUTE_MS;

impl Consumer for Replicator {
    fn kind(&self) -> &'static str {
        ReplicationDestination::SUBSCRIPTION_KIND
    }

    fn deliver<'a>(&'a self, delivery: Delivery<'a>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let name = link_name(delivery.bucket, delivery.name)?;
            let holder = LeaseHolder::new(self.catalog.coordinator().environment(), LEASE);
            let Delivery { bucket, events, .. } = delivery;
            loop {
                match self.run_current(&name, Some(bucket), events, &holder).await {
                    Ok(_) => return Ok(()),
                    Err(Interrupted::Superseded) => sleep(POLL_EVERY).await,
                    Err(Interrupted::Failed(why)) => return Err(why),
                }
            }
        })
    }

    fn accept_gap<'a>(
        &'a self,
        bucket: &'a Arc<Bucket>,
        name: &'a str,
        gap: Gap,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (name, era) = (link_name(bucket, name)?, self.era());
            let Some(link_incarnation) = LinkIncarnation::of(bucket, &name.destination) else {
                return Ok(());
            };
            if gap != Gap::Recovered && may_lose_deletions(bucket, &name.destination) {
                let note = |record: &mut CheckRecord| record.gap_ms = Some(self.now_ms());
                let noted = self.update_check(&name, link_incarnation, note).await;
                noted.map_err(|error| error.to_string())?;
            }
            let now_ms = self.now_ms();
            // Nobody has asked for this copy, and clients may have moved to the destination during the outage.
            let note = |record: &mut CheckRecord| record.asked_copy = Some((now_ms, false));
            let noted = self.update_check(&name, link_incarnation, note).await;
            noted.map_err(|error| error.to_string())?;
            let is_paused = self.update(&name, |record| {
                record.enter(link_incarnation, era);
                // A copy finds what the missing events would have told.
                record.ask_for_copy(now_ms);
                record.is_paused(era)
            });
            match is_paused.await {
                Ok(false) => Ok(()),
                Ok(true) => Err(PAUSED.to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}

/// Whether an event can be all that is left of a deletion, so that no copy finds it.
fn may_lose_deletions(bucket: &Bucket, destination: &ReplicationDestination) -> bool {
    let mut lifecycle = bucket.lifecycle.iter().flat_map(|it| &it.rules);
    let rules = bucket.settings.replication.as_deref();
    lifecycle.any(|it| it.is_enabled && it.older.is_some())
        || rules.is_some_and(|it| deletes_versions(it, destination))
}

fn link_name(bucket: &Bucket, subscription: &str) -> Result<LinkName, String> {
    let destination = subscription.split_once('/');
    let destination =
        destination.and_then(|(_, destination)| ReplicationDestination::parse(destination));
    let destination = destination.ok_or_else(|| format!("{subscription} names no destination"))?;
    Ok(LinkName::new(bucket, &destination))
}

/// What the job has last seen of each link, by its name. `None`: no rule names it.
#[derive(Default)]
struct Survey {
    names: CachedPoll<Vec<String>>,
    links: BTreeMap<String, Option<LinkInfo>>,
    /// Where the next round begins.
    offset: usize,
    /// When the last round began.
    began: Option<Instant>,
}

struct LinkJob {
    replicator: Replicator,
    survey: tokio::sync::Mutex<Survey>,
}

impl SharedJob for LinkJob {
    type Item = (LinkName, Task);

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(SURVEY_EVERY),
            at_once: usize::MAX,
            lease: LEASE,
            recheck_after: LEASE.renew_every,
            backoff: Backoff::seconds(2, 5),
        }
    }

    fn describe(&self, (name, task): &Self::Item) -> String {
        match task {
            Task::Send => ItemName::Link(&name.to_string()).to_string(),
            Task::Transfer => ItemName::Transfers(&name.to_string()).to_string(),
            Task::Check => ItemName::Check(&name.to_string()).to_string(),
        }
    }

    async fn changed(&self) {
        self.replicator.wakeups.added.notified().await;
    }

    async fn list(&self) -> Result<Vec<Self::Item>, Interrupted> {
        let mut survey = self.survey.lock().await;
        let mut items = Vec::from_iter(std::mem::take(&mut *self.replicator.wakeups.items.lock()));
        if items.is_empty() || survey.began.is_none_or(|it| it.elapsed() >= SURVEY_EVERY) {
            survey.began = Some(Instant::now());
            items.extend(self.replicator.survey_round(&mut survey).await?);
        }
        Ok(items)
    }

    async fn run(
        &self,
        (name, task): &Self::Item,
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        let outcome = match task {
            Task::Send => self.replicator.run_current(name, None, &[], holder).await,
            Task::Transfer => self.replicator.run_transfers(name, holder).await,
            Task::Check => Ok(self.replicator.check_if_due(name).await?),
        };
        match outcome {
            Ok(Step::More) => {
                sleep(RUN_GAP).await;
                Ok(Step::More)
            }
            // The survey lists it again once an operator has resumed it.
            Err(Interrupted::Failed(why)) if why == PAUSED => Ok(Step::Done),
            outcome => outcome,
        }
    }
}

impl Replicator {
    /// The background job. Never returns.
    #[boxed]
    pub async fn run(self) {
        let job = LinkJob {
            replicator: self.clone(),
            survey: tokio::sync::Mutex::default(),
        };
        let links = schedule(job, self.catalog.coordinator().environment());
        futures_util::future::join(links, self.watch_roles()).await;
    }

    /// Surveys all new links and some known ones, and returns those that have work.
    async fn survey_round(
        &self,
        survey: &mut Survey,
    ) -> Result<Vec<(LinkName, Task)>, ReplicationError> {
        let query = self.catalog.replication_records(LINKS);
        let names = survey.names.get(&self.catalog, query).await?;
        survey.links.retain(|it, _| names.binary_search(it).is_ok());
        survey.offset = (survey.offset + SURVEYS_MAX) % names.len().max(1);
        let mut due = Vec::new();
        for (index, text) in names.iter().enumerate() {
            let is_next = (index + survey.offset) % names.len() < SURVEYS_MAX;
            let name = LinkName::parse(text);
            let Some(name) = name.filter(|_| is_next || !survey.links.contains_key(text)) else {
                continue;
            };
            let is_new = !matches!(survey.links.get(text), Some(Some(_)));
            match self.reconcile_link(&name, is_new).await {
                Ok((info, tasks)) => {
                    survey.links.insert(text.clone(), info);
                    due.extend(tasks.into_iter().map(|task| (name.clone(), task)));
                }
                Err(error) => report::error(format!("{name}: {error}")),
            }
        }
        metrics::set_gauges(&survey.links.values().flatten().collect::<Vec<_>>());
        Ok(due)
    }

    async fn reconcile_link(
        &self,
        name: &LinkName,
        is_new: bool,
    ) -> Result<(Option<LinkInfo>, Vec<Task>), ReplicationError> {
        let Some(found) = self.survey(name).await? else {
            self.tallies.lock().remove(name);
            if self.has_leftovers(name).await? {
                return Ok((None, vec![Task::Transfer]));
            }
            self.forget(name).await?;
            return Ok((None, Vec::new()));
        };
        if is_new {
            // Its writer may have no record, for example after a backup was loaded.
            let noted = self.note_writer(&found.bucket, &name.destination, false);
            noted.await?;
        }
        let rules = rules_digest(&found.bucket, &name.destination);
        let is_active = !found.record.is_paused(self.era());
        let has_work = found.record.has_work(rules, self.now_ms()) || found.tickets.has_failed();
        let tasks = [
            (is_active && has_work).then_some(Task::Send),
            (is_active && !found.tickets.is_empty()).then_some(Task::Transfer),
            found.is_check_due().then_some(Task::Check),
        ];
        Ok((Some(found.info), tasks.into_iter().flatten().collect()))
    }

    /// Deletes the records of a link that no rule names. A later link with its name begins with a copy, so it needs none of them.
    async fn forget(&self, name: &LinkName) -> Result<(), ReplicationError> {
        let (register, now_ms) = (name.register(), self.now_ms());
        let is_old = |it: &LinkRecord| it.configured_ms.abs_diff(now_ms) > ABANDONED_MS;
        let record = self.catalog.replication_record(&register).await?;
        if record.as_ref().is_some_and(is_old) {
            let retry_queue = self.retry_queue(name);
            retry_queue.load().await?;
            for (hash, _) in retry_queue.after(None) {
                let key = retry_queue.get(&hash).await?;
                retry_queue.remove(&hash, key.as_ref()).await?;
            }
            self.update_mirror(name, |it| *it = Default::default())
                .await?;
            let check = name.check_register();
            let clear = |slot: &mut Option<CheckRecord>| *slot = None;
            self.catalog
                .update_replication_record(&check, clear)
                .await?;
            let remove = |slot: &mut Option<LinkRecord>| drop(slot.take_if(|it| is_old(it)));
            let removed = self.catalog.update_replication_record(&register, remove);
            removed.await?;
        }
        Ok(())
    }

    /// Runs a link with its bucket's current rules. `origin` is the bucket of the events, whose name another may have by now.
    async fn run_current(
        &self,
        name: &LinkName,
        origin: Option<&Arc<Bucket>>,
        events: &[KeyEvent],
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        loop {
            let bucket = self.catalog.bucket_fresh(&name.bucket).await?;
            let Some(bucket) =
                bucket.filter(|it| origin.is_none_or(|old| old.reference.id == it.reference.id))
            else {
                return Ok(Step::Done);
            };
            let outcome = self.run_link(&bucket, name, events, holder).await;
            // A fence interrupts the run, and writers wait for the next one. So it begins without a pause.
            let has_failed = matches!(outcome, Err(Interrupted::Failed(_)));
            if !has_failed || !self.catalog.has_changed(&bucket).await? {
                return outcome;
            }
        }
    }
}
