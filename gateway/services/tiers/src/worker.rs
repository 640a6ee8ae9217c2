//! The shared job that works through one queue of a tier.
//!
//! A queue can hold millions of tasks, so a task that fails stores its own pause, and leaves the scheduler.

use super::ledger::KeyAddress;
use super::queue::{POLL_EVERY, Queue, Task, TaskKind, WRITER_ALIVE_MS};
use super::{Tiers, TransitionFn};
use parking_lot::Mutex;
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_catalog::{CatalogError, LedgerRegister};
use ringfort_coordinator::WriteError;
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Renew, Schedule, SharedJob, Step, report,
};
use ringfort_objects::System;
use ringfort_objects::swap::SWAP_COST_BYTES;
use ringfort_wire::task::boxed;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const PAGE: usize = 256;
/// A task has no field for a lease. A pause of exactly this length is one.
const LEASE_MS: u64 = 20_000;
/// No pause of these equals a lease.
const BACKOFF: Backoff = Backoff::seconds(4, 40);
const DAMAGE_BACKOFF: Backoff = Backoff::seconds(4, 600);
const CONFLICT_PAUSE_MS: u64 = 1_000;
/// During an outage, tasks begin this far apart.
const OUTAGE_GAP: Duration = Duration::from_secs(1);
/// Tasks that are queued within this time share a listing.
const LISTING_GAP: Duration = Duration::from_millis(100);

pub(super) struct QueueJob {
    tiers: Tiers,
    transition: TransitionFn,
    tier: &'static str,
    queue: Queue,
    queued: tokio::sync::Mutex<watch::Receiver<()>>,
    /// Where the next page begins; `None` at the end of the queue.
    after: Mutex<Option<String>>,
    /// Whether the last task has failed as the next one probably will.
    has_outage: AtomicBool,
    outage_gate: tokio::sync::Mutex<()>,
}

impl SharedJob for QueueJob {
    /// The name of a task's register.
    type Item = String;

    const REPORTS_PASSES: bool = false;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(POLL_EVERY),
            at_once: 8,
            lease: LeaseTerms::lasting(Duration::from_millis(LEASE_MS)),
            recheck_after: POLL_EVERY,
            backoff: BACKOFF,
        }
    }

    fn describe(&self, name: &String) -> String {
        format!("task {name}")
    }

    async fn changed(&self) {
        if self.after.lock().is_none() {
            sleep(LISTING_GAP).await;
            // The sender lives as long as `tiers`.
            let _ = self.queued.lock().await.changed().await;
        }
    }

    async fn list(&self) -> Result<Vec<String>, Interrupted> {
        let after = self.after.lock().take();
        let page = self
            .tiers
            .due_tasks((self.tier, self.queue), after.as_deref(), PAGE);
        let (mut names, has_more) = page.await?;
        *self.after.lock() = names.last().cloned().filter(|_| has_more);
        // Gateways that began at the same place would fight over every lease.
        let [start, ..] = self.tiers.coordinator().environment().random_id();
        let start = usize::from(start).checked_rem(names.len());
        names.rotate_left(start.unwrap_or(0));
        Ok(names)
    }

    async fn run(&self, name: &String, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        match self.attempt(name, holder).await {
            // A later listing finds the task again. Keeping each one through an outage would fill the memory.
            Err(Interrupted::Failed(why)) => {
                report::error(why);
                Ok(Step::Done)
            }
            outcome => outcome,
        }
    }
}

/// A task whose lease this gateway holds.
struct HeldTask {
    register: LedgerRegister<Task>,
    task: Task,
}

impl HeldTask {
    async fn save_lease(&mut self, lease: Lease) -> Result<bool, CatalogError> {
        self.pause(lease.until_ms.saturating_sub(LEASE_MS), LEASE_MS)
            .await
    }

    async fn pause(&mut self, touched_ms: u64, pause_ms: u64) -> Result<bool, CatalogError> {
        let paused = Task {
            touched_ms,
            pause_ms,
            ..self.task.clone()
        };
        self.register.set(paused).await
    }
}

impl Renew for HeldTask {
    /// The work goes on without its lease, because its hidden upload keeps other gateways away.
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        if let Err(error) = self.save_lease(lease).await {
            tracing::debug!(%error, "cannot renew the lease of a task");
        }
        Ok(())
    }
}

impl QueueJob {
    pub(super) fn new(
        tiers: Tiers,
        transition: TransitionFn,
        tier: &'static str,
        queue: Queue,
    ) -> Self {
        let mut queued = tiers.shared.queued.subscribe();
        queued.mark_changed();
        Self {
            tiers,
            transition,
            tier,
            queue,
            queued: queued.into(),
            after: Mutex::default(),
            has_outage: AtomicBool::new(false),
            outage_gate: tokio::sync::Mutex::default(),
        }
    }

    async fn attempt(&self, name: &str, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let gate = self.outage_gate.lock().await;
        if self.has_outage.load(Relaxed) {
            sleep(OUTAGE_GAP).await;
        }
        drop(gate);
        let register = self
            .tiers
            .catalog
            .ledger_register::<Task>(name.to_owned())
            .await?;
        let Some(task) = register.value().cloned() else {
            return Ok(Step::Done);
        };
        let mut stored = Lease::default();
        if task.pause_ms == LEASE_MS {
            stored.until_ms = task.touched_ms.saturating_add(LEASE_MS);
        } else if self.tiers.now_ms().abs_diff(task.touched_ms) < task.pause_ms {
            return Ok(Step::Done);
        }
        let mut held = HeldTask {
            register,
            task: task.clone(),
        };
        if !held.save_lease(holder.acquire(stored)?).await? {
            return Err(Interrupted::Superseded);
        }
        let result = holder.hold(&mut held, self.perform(&task)).await?;
        self.record(held, result).await?;
        Ok(Step::Done)
    }

    /// Removes a task that is done, and pauses any other.
    async fn record(
        &self,
        mut held: HeldTask,
        result: Result<(), OperationError>,
    ) -> Result<(), CatalogError> {
        self.has_outage.store(false, Relaxed);
        let pause_ms = match result {
            Ok(()) => return held.register.remove().await.map(drop),
            // A client or another job got in between.
            Err(error) if matches!(error.retry_scope(), RetryScope::Key | RetryScope::Bucket) => {
                CONFLICT_PAUSE_MS
            }
            Err(error) => {
                let is_damage =
                    error.retry_scope() == RetryScope::Never || error.damage().is_some();
                self.has_outage.store(!is_damage, Relaxed);
                let why = error.describe();
                let KeyAddress { bucket, key, .. } = &held.task.address;
                tracing::warn!(tier = self.tier, %bucket, %key, %why, "cannot move a version to or from its tier; trying again");
                report::error(&why);
                let failures = held.task.failures;
                held.task.failures = failures.saturating_add(1);
                held.task.last_error = Some(why);
                if is_damage { DAMAGE_BACKOFF } else { BACKOFF }.pause_ms(failures)
            }
        };
        held.pause(self.tiers.now_ms(), pause_ms).await.map(drop)
    }

    #[boxed]
    async fn perform(&self, task: &Task) -> Result<(), OperationError> {
        let tiers = &self.tiers;
        let key = &task.address.key;
        let Some(bucket) = tiers.bucket_of(&task.address).await? else {
            return Ok(());
        };
        let object = tiers.objects.object(&System, &bucket, key);
        // Opening another upload would end that one, and two long transfers would end each other for ever.
        let coordinator = tiers.coordinator();
        coordinator
            .rewrite_limiter()
            .give_way(SWAP_COST_BYTES)
            .await;
        let row = object.row();
        let is_busy =
            coordinator.is_being_rewritten(bucket.reference, &row, task.version, WRITER_ALIVE_MS);
        if is_busy.await? {
            return Err(WriteError::Conflict.into());
        }
        match &task.work {
            TaskKind::Reconcile => tiers.handle(object).reconcile(task.version).await,
            TaskKind::Transition(planned) => (self.transition)(tiers, &bucket, key, planned).await,
        }
    }
}
