//! The cluster-wide job that verifies all versions on a schedule, and rechecks the entries of the damage log. Each pass resumes
//! at a stored cursor.

use super::record::{ACCEPTED, LOST, OPEN, SUSPECTED};
use super::{AT_ONCE, DamageLog};
use crate::BucketPass;
use crate::verify::{VerifyError, scheduled_page};
use futures_util::future::join_all;
use ringfort_admin_api::damage::{CLOCK_TOLERANCE_MS, VerificationState};
use ringfort_catalog::{CatalogError, LedgerRegister, Stored};
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_ring::id::Era;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::sleep;

const LEASE: Duration = Duration::from_secs(20);
/// A pass that finds no versions confirms nothing, so the next one follows soon.
const EMPTY_PASS_EVERY_MS: u64 = 60_000;
/// Roughly how many lost bodies one pass tries to read from remote stores. The pass picks them at random. If one turns out to be
/// readable, the pass also tries the other bodies in the same batch.
const TIER_READS_PER_PASS: u64 = 8;

/// The set of things that a pass checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
enum Task {
    Suspicions,
    Losses,
    /// Rechecks the losses that an operator has accepted, and then verifies all versions.
    Versions,
}

impl Task {
    const fn name(self) -> &'static str {
        self.into_str()
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Suspicions => SUSPECTED,
            Self::Losses => LOST,
            Self::Versions => ACCEPTED,
        }
    }
}

/// The progress of one task, stored at `damage/pass/TASK`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TaskRecord {
    lease: Lease,
    /// Whether an extra pass has been requested since the last pass began. A process requests one when its queue of damage
    /// reports overflows. The extra pass finds the unreported damage again.
    is_requested: bool,
    running: Option<Pass>,
    finished: Option<Pass>,
}

#[cfg(test)]
ringfort_pins::pin!("damage-pass", types: [TaskRecord]);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pass {
    began_ms: u64,
    advanced_ms: u64,
    era: Era,
    position: Position,
    records: u64,
    versions: u64,
    /// The error that currently holds the pass up.
    error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Position {
    /// The pass is rechecking damage records, and continues after the record with this name.
    Records(Option<String>),
    /// The pass is verifying versions, and continues at this cursor of the `verify` module.
    Versions(Option<String>),
}

impl TaskRecord {
    /// Whether a pass should run now. That is the case if a pass is requested or unfinished, or if none has begun within
    /// `period_ms`.
    ///
    /// A pass is also due in two special cases:
    ///
    /// - `era` has changed. This means that `unsafe-recover` has run, which may have lost bodies.
    /// - The last pass is dated in the future, so its real age is unknown.
    fn is_due(&self, period_ms: u64, now_ms: u64, era: Era) -> bool {
        let is_recent = |last: &Pass| {
            let earliest_ms = (last.began_ms).saturating_sub(period_ms.min(CLOCK_TOLERANCE_MS));
            last.era == era
                && (earliest_ms..last.began_ms.saturating_add(period_ms)).contains(&now_ms)
        };
        self.is_requested
            || self.running.is_some()
            || !self.finished.as_ref().is_some_and(is_recent)
    }
}

impl DamageLog {
    /// Verifies versions and rechecks damage records, sharing the work with the other gateways. Never returns.
    #[boxed]
    pub async fn verify_on_schedule(self) {
        let environment = self.coordinator().environment().clone();
        schedule(Passes(self), &environment).await;
    }

    /// Makes a pass over all versions begin soon, or after the one in progress.
    #[boxed]
    pub(super) async fn request_verification(&self) -> Result<(), CatalogError> {
        for _ in 0..crate::ATTEMPTS_MAX {
            let (mut register, mut record) = self.read_task(Task::Versions).await?;
            if std::mem::replace(&mut record.is_requested, true) || register.set(record).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    #[boxed]
    pub(super) async fn verification(&self) -> Result<VerificationState, CatalogError> {
        let (_, record) = self.read_task(Task::Versions).await?;
        let running = record.running.as_ref();
        let finished = record.finished.as_ref();
        let confirming = finished.filter(|pass| pass.era == self.era());
        Ok(VerificationState {
            period_ms: self.period_ms(Task::Versions),
            confirmed_ms: confirming.map(|pass| pass.began_ms),
            versions: confirming.map_or(0, |pass| pass.versions),
            running_since_ms: running.map(|pass| pass.began_ms),
            advanced_ms: running.or(finished).map(|pass| pass.advanced_ms),
            error: running.and_then(|pass| pass.error.clone()),
        })
    }

    /// Rechecks one batch of damage records. Returns whether any check is unfinished.
    ///
    /// Bodies in remote stores are only sampled at random. The sampling rate depends on `total`, the estimated number of records
    /// in the whole pass. If any record turns out to be resolved, the skipped bodies may be readable too. The batch is then
    /// rechecked without sampling.
    pub(super) async fn recheck_all(
        &self,
        names: &[String],
        total: u64,
    ) -> Result<bool, CatalogError> {
        let environment = self.coordinator().environment();
        let keys = &self.keys();
        let is_drawn = || environment.random_below(total.max(1)) < TIER_READS_PER_PASS;
        let checks = names
            .iter()
            .map(|name| self.recheck(name, keys, is_drawn()));
        let outcomes = join_all(Vec::from_iter(checks)).await;
        let mut outcomes = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
        if total > TIER_READS_PER_PASS && outcomes.iter().any(|it| it.record.is_none()) {
            let checks = names.iter().map(|name| self.recheck(name, keys, true));
            let again = join_all(Vec::from_iter(checks)).await;
            outcomes = again.into_iter().collect::<Result<_, _>>()?;
        }
        Ok(outcomes.iter().any(|it| it.is_unfinished))
    }

    async fn read_task(
        &self,
        task: Task,
    ) -> Result<(LedgerRegister<TaskRecord>, TaskRecord), CatalogError> {
        let name = format!("damage/pass/{}", task.name());
        let register = self.objects.catalog.ledger_register(name).await?;
        let record = register.value().cloned().unwrap_or_default();
        Ok((register, record))
    }

    fn period_ms(&self, task: Task) -> u64 {
        let period = match task {
            // Slightly less than the scheduler's polling interval, so that the task is due at every poll.
            Task::Suspicions | Task::Losses => self.pace.recheck_every * 3 / 4,
            Task::Versions => self.pace.period,
        };
        u64::try_from(period.as_millis()).unwrap_or(u64::MAX)
    }

    fn era(&self) -> Era {
        let layout = self.coordinator().layout();
        layout.map(|layout| layout.era).unwrap_or_default()
    }
}

struct Passes(DamageLog);

impl SharedJob for Passes {
    type Item = Task;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(self.0.pace.recheck_every),
            at_once: 3,
            lease: LeaseTerms::lasting(LEASE),
            recheck_after: self.0.pace.recheck_every,
            backoff: Backoff::seconds(2, 10),
        }
    }

    fn describe(&self, task: &Task) -> String {
        task.name().to_owned()
    }

    async fn list(&self) -> Result<Vec<Task>, Interrupted> {
        let log = &self.0;
        let mut tasks = Vec::new();
        if !log.pace.period.is_zero() {
            tasks.push(Task::Versions);
        }
        if !log.names(OPEN, None, 1).await?.0.is_empty() {
            tasks.extend([Task::Suspicions, Task::Losses]);
        }
        Ok(tasks)
    }

    async fn run(&self, task: &Task, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let log = &self.0;
        let task = *task;
        let (register, mut record) = log.read_task(task).await?;
        let now_ms = log.now_ms();
        let era = log.era();
        let mut period_ms = log.period_ms(task);
        if task == Task::Versions && record.finished.as_ref().is_some_and(|it| it.versions == 0) {
            period_ms = period_ms.min(EMPTY_PASS_EVERY_MS);
        }
        if !record.is_due(period_ms, now_ms, era) {
            return Ok(Step::Done);
        }

        record.is_requested &= record.running.is_some();
        let mut pass = record.running.take().unwrap_or(Pass {
            began_ms: now_ms,
            advanced_ms: now_ms,
            era,
            position: Position::Records(None),
            records: 0,
            versions: 0,
            error: None,
        });
        let steps = PassSteps {
            log,
            task,
            records_before: record.finished.as_ref().map_or(0, |last| last.records),
        };

        record.running = Some(pass.clone());
        let record = register.with_value(record);
        log.objects
            .run_pass(&steps, holder, register, record, &mut pass)
            .await
    }
}

struct PassSteps<'a> {
    log: &'a DamageLog,
    task: Task,
    /// How many damage records the previous pass checked.
    records_before: u64,
}

impl BucketPass for PassSteps<'_> {
    type Cursor = Pass;
    type Record = Stored<TaskRecord>;

    async fn visit(&self, pass: &mut Pass) -> Result<Step, Interrupted> {
        let stepped = match pass.position.clone() {
            Position::Records(after) => self.recheck_page(pass, after.as_deref()).await,
            Position::Versions(cursor) => self.verify_page(pass, cursor).await,
        };
        pass.error = stepped.as_ref().err().cloned();
        let (step, work) = stepped.map_err(Interrupted::Failed)?;
        pass.advanced_ms = self.log.now_ms();
        if step == Step::More {
            let work = u32::try_from(work.max(1)).unwrap_or(u32::MAX);
            let age = Duration::from_millis(pass.advanced_ms.saturating_sub(pass.began_ms));
            sleep(Duration::from_secs(1) * work / self.log.pace.rate_after(age)).await;
        }
        Ok(step)
    }

    fn lease(record: &mut Self::Record) -> &mut Lease {
        &mut record.value.lease
    }

    fn store(&self, record: &mut Self::Record, pass: &Pass, is_done: bool) {
        record.value.running = Some(pass.clone());
        if is_done {
            record.value.finished = record.value.running.take();
        }
    }
}

/// The steps of a pass. Each returns whether more work remains, and how many items it checked. That number determines the pause
/// before the next step.
impl PassSteps<'_> {
    #[boxed]
    async fn recheck_page(
        &self,
        pass: &mut Pass,
        after: Option<&str>,
    ) -> Result<(Step, u64), String> {
        let listed = self.log.names(self.task.prefix(), after, AT_ONCE).await;
        let (names, has_more) = listed.map_err(|error| error.to_string())?;
        let count = names.len() as u64;
        let total = self.records_before.max(pass.records + count);
        let checked = self.log.recheck_all(&names, total).await;
        if checked.map_err(|error| error.to_string())? {
            return Ok((Step::More, count));
        }
        pass.records += count;
        pass.position = match self.task {
            _ if has_more => Position::Records(names.last().cloned()),
            Task::Versions => Position::Versions(None),
            Task::Suspicions | Task::Losses => return Ok((Step::Done, count)),
        };
        Ok((Step::More, count))
    }

    #[boxed]
    async fn verify_page(
        &self,
        pass: &mut Pass,
        cursor: Option<String>,
    ) -> Result<(Step, u64), String> {
        let log = self.log;
        let page = match scheduled_page(&log.objects, cursor).await {
            Ok(page) => page,
            Err(VerifyError::Cursor) => {
                pass.position = Position::Versions(None);
                pass.versions = 0;
                return Ok((Step::More, 0));
            }
            Err(error) => return Err(error.to_string()),
        };
        if let Some(it) = page.report.unchecked.first() {
            return Err(format!(
                "cannot list the bucket {}: {}",
                it.bucket, it.reason
            ));
        }

        pass.versions += page.report.versions;
        report::progress(pass.versions, None, "versions");
        if page.next.is_none() {
            // Wait until the last page's findings are in the log, because a finished pass is taken to mean that the log is
            // complete.
            log.await_intake(LEASE).await;
            return Ok((Step::Done, 0));
        }
        pass.position = Position::Versions(page.next);
        // The scheduled verification counts one byte for each chunk that it checks, so `bytes_read` is the number of chunks.
        Ok((Step::More, page.report.versions.max(page.report.bytes_read)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_starts_gently_and_fits_a_billion_versions_into_its_period() {
        let mut pace = crate::damage::VerificationPace::default();
        let in_hour = |hour| u64::from(pace.rate_after(Duration::from_hours(hour))) * 3_600;
        assert_eq!(in_hour(20), 360_000);
        assert!((0..7 * 24).map(in_hour).sum::<u64>() > 1_000_000_000);
        assert_eq!(pace.rate_after(Duration::MAX), 12_800);
        pace.period = Duration::ZERO;
        assert_eq!(pace.rate_after(Duration::MAX), 100);
    }

    #[test]
    fn a_pass_is_due_after_its_period_a_recovery_or_a_clock_that_was_ahead() {
        const DAY_MS: u64 = 86_400_000;
        let era = Era::default();
        let mut record = TaskRecord::default();
        assert!(record.is_due(7 * DAY_MS, 10 * DAY_MS, era));
        record.finished = Some(Pass {
            began_ms: 10 * DAY_MS,
            advanced_ms: 10 * DAY_MS,
            era,
            position: Position::Versions(None),
            records: 0,
            versions: 0,
            error: None,
        });
        let due = [9, 10, 16, 17].map(|day| record.is_due(7 * DAY_MS, day * DAY_MS, era));
        assert_eq!(due, [true, false, false, true]);
        assert!(record.is_due(7 * DAY_MS, 10 * DAY_MS, Era(era.0 + 1)));
        record.is_requested = true;
        assert!(record.is_due(7 * DAY_MS, 10 * DAY_MS, era));
    }
}
