//! Each tier's two queues in the ledger, which all gateways work on. So a slow store holds up no lifecycle rule, and no restore
//! waits behind the transitions.
//!
//! A task only says which version to look at. A claim only avoids duplicate work.

use super::ledger::KeyAddress;
use super::{PlannedTransition, TierHandle, Tiers, TransitionFn};
use futures_util::{StreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{CatalogError, LedgerRecord, LedgerRegister};
use ringfort_coordinator::{ReadError, WriteError};
use ringfort_jobs::report;
use ringfort_objects::System;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::extensions::encode;
use ringfort_types::manifest::ObjectHead;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub(super) const POLL_EVERY: Duration = Duration::from_secs(5);
/// For each queue and gateway.
const TASKS_AT_ONCE: usize = 8;
const PAGE: usize = 256;
/// On full disks, a queue grows to about this length. A tier that is down must not let tasks use up the reserve.
const TASKS_IN_RESERVE_MAX: usize = 1_000;
const CLAIM_MS: u64 = 20_000;
const RETRY_FIRST_MS: u64 = 5_000;
const RETRY_MAX_MS: u64 = 40_000;
const DAMAGE_RETRY_MAX_MS: u64 = 600_000;
/// A hidden upload that was renewed this recently has a live writer.
pub(super) const WRITER_ALIVE_MS: u64 = 35_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    /// `move/TIER/HASH`
    Moves,
    /// `restore/TIER/DUE/HASH`
    Restores,
}

/// The order of the variants is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Work {
    /// See [`TierHandle::tend`].
    Tend,
    /// A lifecycle transition that writes to a tier or reads from one.
    Transition(PlannedTransition),
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Task {
    address: KeyAddress,
    version: Ballot,
    work: Work,
    /// Nobody takes it within `pause_ms` of this time.
    touched_ms: u64,
    pause_ms: u64,
    failures: u32,
    pub(super) last_error: Option<String>,
}

#[cfg(test)]
ringfort_pins::pin!("tier-task", types: [Task]);

impl LedgerRecord for Task {}

impl Queue {
    pub(super) fn prefix(self, tier: &str) -> String {
        match self {
            Self::Moves => format!("move/{tier}/"),
            Self::Restores => format!("restore/{tier}/"),
        }
    }
}

impl Tiers {
    /// The next tasks that are due, and whether more may follow.
    pub(super) async fn due_tasks(
        &self,
        (tier, queue): (&str, Queue),
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let prefix = queue.prefix(tier);
        let (mut names, has_more) = self.catalog.ledger_names(&prefix, after, limit).await?;
        let listed = names.len();
        if queue == Queue::Restores {
            let end = format!("{prefix}{:016x}", self.now_ms().saturating_add(1));
            names.retain(|name| *name < end);
        }
        let has_more = has_more && names.len() == listed;
        Ok((names, has_more))
    }
}

impl TierHandle<'_> {
    /// Queues work on a version as it is stored now, unless it is queued. With a time, it is a step of a restore.
    pub(crate) async fn queue(
        &self,
        tier: &str,
        head: &ObjectHead,
        due_ms: Option<u64>,
        work: Work,
    ) -> Result<(), OperationError> {
        let tiers = self.tiers;
        let address = KeyAddress::of(&self.object);
        let identity = (&address, head.version, head.owner, work == Work::Tend);
        let hash = hex::encode(&blake3::hash(&encode(&identity)).as_bytes()[..16]);
        let name = match due_ms {
            None => format!("{}{hash}", Queue::Moves.prefix(tier)),
            Some(due_ms) => format!("{}{due_ms:016x}/{hash}", Queue::Restores.prefix(tier)),
        };
        let mut register = tiers.catalog.ledger_register::<Task>(name).await?;
        if register.value().is_none_or(|it| it.work != work) {
            let task = Task {
                address,
                version: head.version,
                work,
                touched_ms: 0,
                pause_ms: 0,
                failures: 0,
                last_error: None,
            };
            match register.set_outside_reserve(task.clone()).await {
                Err(CatalogError::Write(WriteError::Full)) => {
                    let queue = due_ms.map_or(Queue::Moves, |_| Queue::Restores);
                    let waiting = tiers.due_tasks((tier, queue), None, TASKS_IN_RESERVE_MAX);
                    let (_, is_long) = waiting.await?;
                    if is_long {
                        return Err(WriteError::Full.into());
                    }
                    register.set(task).await?
                }
                written => written?,
            };
            tiers.shared.queued.send_replace(());
        }
        Ok(())
    }
}

/// One gateway's work on one queue.
pub(super) struct Worker<'a> {
    tiers: &'a Tiers,
    transition: TransitionFn,
    tier: &'a str,
    queue: Queue,
    /// Whether the last task has failed as the next one probably will.
    has_outage: AtomicBool,
}

/// Where a worker is in its queue.
struct Position {
    page: std::vec::IntoIter<String>,
    /// `None` at the end of the queue.
    after: Option<String>,
    queued: watch::Receiver<()>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        tiers: &'a Tiers,
        transition: TransitionFn,
        tier: &'a str,
        queue: Queue,
    ) -> Self {
        Self {
            tiers,
            transition,
            tier,
            queue,
            has_outage: AtomicBool::new(false),
        }
    }

    /// Never returns.
    pub(super) async fn run(&self) {
        let mut position = Position {
            page: Vec::new().into_iter(),
            after: None,
            queued: self.tiers.shared.queued.subscribe(),
        };
        position.queued.mark_changed();
        let names = stream::unfold(position, |mut position| async move {
            let name = self.next_task(&mut position).await;
            Some((name, position))
        });
        let done = names.for_each_concurrent(TASKS_AT_ONCE, |name| async move {
            if let Err(error) = self.attempt(name).await {
                report::error(error);
            }
        });
        done.await;
    }

    async fn next_task(&self, position: &mut Position) -> String {
        loop {
            if let Some(name) = position.page.next() {
                if self.has_outage.load(Relaxed) {
                    sleep(POLL_EVERY / 5).await;
                }
                return name;
            }
            let after = position.after.take();
            if after.is_none() {
                // Tasks that come close together share a listing.
                sleep(POLL_EVERY / 50).await;
                drop(timeout(POLL_EVERY, position.queued.changed()).await);
            }
            let tiers = self.tiers;
            match tiers
                .due_tasks((self.tier, self.queue), after.as_deref(), PAGE)
                .await
            {
                Ok((mut names, has_more)) => {
                    position.after = names.last().cloned().filter(|_| has_more);
                    // Gateways that began at the same place would fight over every claim.
                    let [start, ..] = tiers.coordinator().environment().random_id();
                    let start = usize::from(start).checked_rem(names.len());
                    names.rotate_left(start.unwrap_or(0));
                    position.page = names.into_iter();
                }
                Err(error) => report::error(error),
            }
        }
    }

    async fn attempt(&self, name: String) -> Result<(), CatalogError> {
        let tiers = self.tiers;
        let mut register = tiers.catalog.ledger_register::<Task>(name).await?;
        let is_free = |task: &&Task| tiers.now_ms().abs_diff(task.touched_ms) >= task.pause_ms;
        let Some(mut task) = register.value().filter(is_free).cloned() else {
            return Ok(());
        };
        if !self.pause(&mut register, task.clone(), CLAIM_MS).await? {
            return Ok(());
        }
        let (is_running, mut ended) = watch::channel(());
        let work = async {
            let result = self.perform(&task).await;
            drop(is_running);
            result
        };
        // It ends only between two writes: cancelling one would leave the register out of date.
        let renew = async {
            let every = Duration::from_millis(CLAIM_MS / 4);
            while timeout(every, ended.changed()).await.is_err() {
                if let Err(error) = self.pause(&mut register, task.clone(), CLAIM_MS).await {
                    tracing::debug!(%error, "cannot renew the claim to a task");
                }
            }
        };
        let (result, ()) = tokio::join!(work, renew);
        let is_outage = !matches!(
            result,
            Ok(())
                | Err(OperationError::Read(ReadError::Corrupt(_))
                    | OperationError::Write(WriteError::Conflict)
                    | OperationError::BucketChanged)
        );
        self.has_outage.store(is_outage, Relaxed);
        let pause_ms = match result {
            Ok(()) => return register.remove().await.map(drop),
            // A client or another job got in between.
            Err(OperationError::Write(WriteError::Conflict) | OperationError::BucketChanged) => {
                RETRY_FIRST_MS / 5
            }
            Err(error) => {
                let why = error.describe();
                let KeyAddress { bucket, key, .. } = &task.address;
                tracing::warn!(tier = self.tier, %bucket, %key, %why, "cannot move a version to or from its tier; trying again");
                report::error(&why);
                task.last_error = Some(why);
                let pause_ms = RETRY_FIRST_MS << task.failures.min(16);
                task.failures = task.failures.saturating_add(1);
                match error {
                    OperationError::Read(ReadError::Corrupt(_)) => {
                        pause_ms.min(DAMAGE_RETRY_MAX_MS)
                    }
                    _ => pause_ms.min(RETRY_MAX_MS),
                }
            }
        };
        self.pause(&mut register, task, pause_ms).await.map(drop)
    }

    async fn pause(
        &self,
        register: &mut LedgerRegister<Task>,
        task: Task,
        pause_ms: u64,
    ) -> Result<bool, CatalogError> {
        let paused = Task {
            touched_ms: self.tiers.now_ms(),
            pause_ms,
            ..task
        };
        register.set(paused).await
    }

    async fn perform(&self, task: &Task) -> Result<(), OperationError> {
        let (tiers, key) = (self.tiers, &task.address.key);
        let Some(bucket) = tiers.bucket_of(&task.address).await? else {
            return Ok(());
        };
        let object = tiers.objects.object(&System, &bucket, key);
        // Opening another upload would end that one, and two long transfers would end each other for ever.
        let (coordinator, row) = (tiers.coordinator(), object.row());
        let is_busy =
            coordinator.is_being_rewritten(bucket.reference, &row, task.version, WRITER_ALIVE_MS);
        if is_busy.await? {
            return Err(WriteError::Conflict.into());
        }
        match &task.work {
            Work::Tend => {
                let read = tiers
                    .coordinator()
                    .read_version(bucket.reference, key, task.version);
                match read.await?.as_ref().and_then(VersionId::of_state) {
                    Some(id) => tiers.handle(object).tend(&id).await,
                    None => Ok(()),
                }
            }
            Work::Transition(planned) => (self.transition)(tiers, &bucket, key, planned).await,
        }
    }
}
