//! Each tier's two queues in the ledger, which all gateways work on. So a slow store holds up no lifecycle rule, and no restore
//! waits behind the transitions.
//!
//! A task only says which version to look at.

use super::ledger::KeyAddress;
use super::{PlannedTransition, TierHandle, Tiers};
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::WriteError;
use ringfort_ring::ballot::Ballot;
use ringfort_types::extensions::encode;
use ringfort_types::manifest::ObjectHead;
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const POLL_EVERY: Duration = Duration::from_secs(5);
/// On full disks, a queue grows to about this length. A tier that is down must not let tasks use up the reserve.
const TASKS_IN_RESERVE_MAX: usize = 1_000;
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
pub(crate) enum TaskKind {
    /// See [`TierHandle::reconcile`].
    Reconcile,
    /// A lifecycle transition that writes to a tier or reads from one.
    Transition(PlannedTransition),
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) address: KeyAddress,
    pub(super) version: Ballot,
    pub(super) work: TaskKind,
    /// Nobody takes it within `pause_ms` of this time. These two fields also hold its lease.
    pub(super) touched_ms: u64,
    pub(super) pause_ms: u64,
    pub(super) failures: u32,
    pub(super) last_error: Option<String>,
}

#[cfg(test)]
ringfort_pins::pin!("tier-task", types: [Task]);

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
        work: TaskKind,
    ) -> Result<(), OperationError> {
        let tiers = self.tiers;
        let address = KeyAddress::of(&self.object);
        let identity = (
            &address,
            head.version,
            head.owner,
            work == TaskKind::Reconcile,
        );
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
