//! RestoreObject: records the request in the version, and queues the copy.

use super::{TaskKind, TierHandle};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Edited;
use ringfort_objects::ObjectVersion;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::labels;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::tier::TierRestore;

/// The classes whose objects S3's clients restore, whether or not they are in a tier.
const ARCHIVE_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// What RestoreObject has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreOutcome {
    /// The version had no restored copy: 202.
    Started,
    /// Its copy has a new expiry: 200.
    Extended,
}

impl TierHandle<'_> {
    /// Keeps a version's body in the cluster for some days. If it is only in its tier, a job copies it.
    ///
    /// # Errors
    /// `RestoreAlreadyInProgress`, or `InvalidObjectState` if its class needs no restore.
    pub async fn restore_from_tier(
        &self,
        version: &ObjectVersion,
        days: u32,
    ) -> Result<RestoreOutcome, OperationError> {
        let tiers = self.tiers;
        let id = version.head.version;
        let class = labels::storage_class(&version.head.extensions).unwrap_or_default();
        let has_tier =
            version.head.tiered().is_some() || tiers.stores().client(class).await?.is_some();
        if !has_tier && !ARCHIVE_CLASSES.contains(&class) {
            let message = "Restore is not allowed for the object's current storage class";
            return Err(S3Error::with_message(ErrorCode::InvalidObjectState, message).into());
        }
        let operation = self.coordinator().operation(None);
        let edited = self
            .object
            .commit_edit(operation, &WriteCondition::None, |edit| {
                edit.prefetch_to_amend(id)?;
                let Some(mut head) = edit.version(id)?.and_then(|state| state.head) else {
                    return Ok(None);
                };
                let now_ms = edit.seen().written_ms(self.object.now_ms(), 0);
                let expires_ms = self
                    .tiers
                    .objects
                    .lifecycle_day()
                    .midnight_after(now_ms, days);
                let ready = TierRestore::Ready { expires_ms };
                let (next, outcome) = match head.tier_restore() {
                    Some(pending @ TierRestore::Pending { .. }) => (pending, None),
                    Some(_) if head.visible_restore(now_ms).is_some() => {
                        (ready, Some(RestoreOutcome::Extended))
                    }
                    _ if head.tiered().is_none() => (ready, Some(RestoreOutcome::Started)),
                    _ => (TierRestore::Pending { days }, Some(RestoreOutcome::Started)),
                };
                if head.tier_restore() != Some(next) {
                    head.set_tier_restore(Some(next));
                    // The lock stays as it is, so it cannot object.
                    edit.amend(id, ObjectHead::clone(&head)).map(drop)?;
                }
                Ok(Some((head, outcome)))
            });
        let Edited::Done(Some((head, outcome))) = edited.await? else {
            // Either way, the next request finds out more.
            return Err(S3Error::kept_changing().into());
        };
        // A refused request queues it too: the gateway that took the first may have died before this step.
        if let Some(tier) = labels::storage_class(&head.extensions).filter(|_| has_tier) {
            let queued = self.queue_restore(tier, &head).await;
            queued.map_err(OperationError::after_write)?;
        }
        Ok(outcome.ok_or(ErrorCode::RestoreAlreadyInProgress)?)
    }

    /// Queues the next step of a version's restore: the copy, or its expiry.
    pub(super) async fn queue_restore(
        &self,
        tier: &str,
        head: &ObjectHead,
    ) -> Result<(), OperationError> {
        let due_ms = match head.tier_restore() {
            None => return Ok(()),
            Some(TierRestore::Pending { .. }) => 0,
            Some(TierRestore::Ready { expires_ms }) => expires_ms,
        };
        self.queue(tier, head, Some(due_ms), TaskKind::Reconcile)
            .await
    }

    /// Whether a client was promised that the body stays in the cluster for now.
    pub fn is_held_by_restore(&self, head: &ObjectHead) -> bool {
        match head.tier_restore() {
            None => false,
            Some(TierRestore::Pending { .. }) => true,
            Some(TierRestore::Ready { expires_ms }) => self.object.now_ms() < expires_ms,
        }
    }
}
