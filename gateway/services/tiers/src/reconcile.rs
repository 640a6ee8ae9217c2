//! Puts a version's body where it belongs now: into its class's tier, back into the cluster for good, or into the cluster for the
//! days of a restore.
//!
//! What to do follows from the version and the tier's definition, so every step is safe to repeat.

use crate::{TierHandle, metrics};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodySwap, ClassChange, ReadError, WriteError};
use ringfort_objects::ObjectVersion;
use ringfort_objects::swap::{RewriteOutcome, StagedBody};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_types::labels;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::tier::{TierRestore, TieredBody};

impl TierHandle<'_> {
    /// Takes the next step for a version, if it needs one.
    pub(super) async fn reconcile(&self, position: Ballot) -> Result<(), OperationError> {
        let Some(version) = self.object.find_at(position, true).await? else {
            return Ok(());
        };
        let Some(body) = version.head.tiered() else {
            return self.reconcile_local(version).await;
        };
        let tier = self.tiers.stores().readable(&body.tier).await?;
        let action = match version.head.tier_restore() {
            _ if tier.definition.is_draining => {
                self.recall(version, None).await?;
                "brought_home"
            }
            None => return Ok(()),
            Some(TierRestore::Pending { days }) => {
                self.make_restored_copy(version, &body, days).await?;
                "restored"
            }
            Some(TierRestore::Ready { .. }) if self.is_held_by_restore(&version.head) => {
                return self.queue_restore(&body.tier, &version.head).await;
            }
            Some(TierRestore::Ready { expires_ms }) => {
                self.drop_restored_copy(version, &body, expires_ms).await?;
                "expired"
            }
        };
        metrics::tier_handled(&body.tier, action);
        Ok(())
    }

    async fn reconcile_local(&self, mut version: ObjectVersion) -> Result<(), OperationError> {
        let class = labels::storage_class(&version.head.extensions).unwrap_or_default();
        let class = class.to_owned();
        if self.is_held_by_restore(&version.head) {
            return self.queue_restore(&class, &version.head).await;
        }
        if let Some(TierRestore::Ready { expires_ms }) = version.head.tier_restore() {
            self.end_local_restore(&version.head, expires_ms).await?;
            version.head.set_tier_restore(None);
        }
        let tiers = self.tiers;
        if let Some(tier) = tiers
            .stores()
            .accepting(&class, &self.object.bucket.owner)
            .await?
        {
            self.move_to_tier(version, &tier, None).await?;
        }
        Ok(())
    }

    /// Stores a tiered body in the cluster for good. A transition also changes its class.
    pub(crate) async fn recall(
        &self,
        mut version: ObjectVersion,
        transition: Option<(&str, ClassChange)>,
    ) -> Result<RewriteOutcome, OperationError> {
        let old = version.head.clone();
        let (class, class_change) = transition.unzip();
        if let Some(class) = class {
            labels::set_storage_class(&mut version.head.extensions, class);
        }
        let mut staged = self.object.stage_relocation(version).await?;
        staged.old = old;
        staged.class_change = class_change;
        // A client may be waiting for its restore to end.
        let restore = match staged.old.tier_restore() {
            Some(TierRestore::Pending { days }) => Some(self.ready_for(&staged, days).await?),
            restore => restore,
        };
        staged.new.set_tier_restore(restore);
        self.object.swap_in(staged).await
    }

    async fn make_restored_copy(
        &self,
        version: ObjectVersion,
        body: &TieredBody,
        days: u32,
    ) -> Result<(), OperationError> {
        let mut staged = self.object.stage_relocation(version).await?;
        let ready = self.ready_for(&staged, days).await?;
        staged.new.set_tiered(Some(body));
        staged.new.set_tier_restore(Some(ready));
        let restored = staged.new.clone();
        self.object.swap_in(staged).await?;
        self.queue_restore(&body.tier, &restored).await
    }

    /// The state of a restore that is complete now. Renewing the upload yields a time that the replicas' clocks vouch for.
    async fn ready_for(
        &self,
        staged: &StagedBody,
        days: u32,
    ) -> Result<TierRestore, OperationError> {
        let coordinator = self.coordinator();
        let owner = staged.new.owner;
        let current = self.object.current_bucket().await?;
        let object = self.object.in_bucket(Some(&current));
        coordinator
            .renew_rewrite(current.reference, &self.object.row(), owner)
            .await?;
        let open = object.state().await?.rewrites().end(owner);
        let now_ms = open.ok_or(WriteError::Conflict)?.renewed_ms;
        Ok(TierRestore::Ready {
            expires_ms: self
                .tiers
                .objects
                .lifecycle_day()
                .midnight_after(now_ms, days),
        })
    }

    async fn drop_restored_copy(
        &self,
        version: ObjectVersion,
        body: &TieredBody,
        expires_ms: u64,
    ) -> Result<(), OperationError> {
        let old = &*version.head;
        match self.check_tiered_copy(body, old.size).await {
            // The copy is the last one. Storing it in the tier again repairs the loss.
            Err(OperationError::Read(ReadError::Corrupt(why))) => {
                tracing::warn!(%why, "a tier has lost a body; keeping its restored copy");
                return self.recall(version, None).await.map(drop);
            }
            checked => checked?,
        }
        let no_key = || ReadError::Corrupt("a tiered body has no key".to_owned());
        let mut new = self.without_chunks(old, old.body.key().cloned().ok_or_else(no_key)?);
        new.set_tier_restore(None);
        let swap = BodySwap {
            old,
            new: &new,
            inline: Bytes::new(),
            class_change: Some(ClassChange {
                due_ms: expires_ms,
                is_current: version.row == self.object.row(),
            }),
        };
        self.object.swap_and_release(&swap, new.owner).await??;
        Ok(())
    }

    /// Reads a body back from the place where later readers will look for it.
    async fn check_tiered_copy(&self, body: &TieredBody, size: u64) -> Result<(), OperationError> {
        let tiers = self.tiers;
        let client = tiers.stores().readable(&body.tier).await?;
        // A long read takes a segment that is too short for a fault of the store, and not for damage.
        client.open_body(body, size).await?.probe().await?;
        client.read_back(self.coordinator(), body, size).await?;
        let now = tiers.stores().client(&body.tier).await?;
        if now.is_none_or(|it| it.definition.place() != client.definition.place()) {
            return Err(WriteError::Conflict.into());
        }
        Ok(())
    }

    /// Ends the restore of a body that has never left the cluster.
    async fn end_local_restore(
        &self,
        head: &ObjectHead,
        expires_ms: u64,
    ) -> Result<(), OperationError> {
        let operation = self.coordinator().operation(None);
        let id = head.version;
        let edited = self
            .object
            .commit_edit(operation, &WriteCondition::None, |edit| {
                edit.prefetch_to_amend(id)?;
                let Some(mut head) = edit.kept_version(id)?.and_then(|state| state.head) else {
                    return Ok(());
                };
                let is_same = head.tier_restore() == Some(TierRestore::Ready { expires_ms });
                if !is_same || head.tiered().is_some() || !edit.seen().has_reached(expires_ms) {
                    return Ok(());
                }
                head.set_tier_restore(None);
                edit.amend(id, *head).map(drop)
            });
        edited.await.map(drop)
    }
}
