//! Moves a version to the storage class that the rules have for it, by a rewrite.
//!
//! The swap checks the version's class and tags, whether it is the newest, and the replicas' clocks. An older version's position
//! among the others is that of the scan.

use super::Expiry;
use crate::metrics;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ClassChange;
use ringfort_s3::lifecycle::{RuleSubject, VersionAge};
use ringfort_tiers::{PlannedTransition, Tiers};
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;

/// Carries out a transition that has waited in a tier's queue, by the rules that the bucket has now. See
/// [`TransitionFn`](ringfort_tiers::TransitionFn).
pub fn run_queued_transition<'a>(
    tiers: &'a Tiers,
    bucket: &'a Bucket,
    key: &'a ObjectKey,
    planned: &'a PlannedTransition,
) -> BoxFuture<'a, Result<(), OperationError>> {
    async move {
        let Some(lifecycle) = &bucket.lifecycle else {
            return Ok(());
        };
        let expiry = Expiry {
            removable: None,
            objects: tiers.objects(),
            bucket,
            lifecycle,
            day: tiers.objects().lifecycle_day(),
        };
        expiry.begin_transition(tiers, key, planned, false).await
    }
    .boxed()
}

impl Expiry<'_> {
    /// Carries out the transition that is due for the version now, if any. With `may_queue`, a transition that needs a tier is
    /// left to that tier's queue.
    pub(super) async fn begin_transition(
        &self,
        tiers: &Tiers,
        key: &ObjectKey,
        planned: &PlannedTransition,
        may_queue: bool,
    ) -> Result<(), OperationError> {
        let object = self.object(key);
        let now_ms = self.now_ms();
        let Some(version) = object.find_if_present(&planned.version, true).await? else {
            return Ok(());
        };
        let head = &version.head;
        let is_current = version.row == object.row();
        let age = match planned.behind {
            _ if is_current => VersionAge::Current(head.modified_ms),
            Some(behind) if head.modified_ms == planned.made_ms => VersionAge::Noncurrent(behind),
            _ => return Ok(()),
        };
        let tags = labels::tags(&head.extensions);
        let size = head.size;
        let subject = RuleSubject {
            key: key.as_str(),
            size,
            tags: Some(&tags),
        };
        let steps = self.lifecycle.transitions(
            self.day,
            subject,
            labels::storage_class(&head.extensions),
            age,
            now_ms,
        );
        let Some(&(class, due)) = steps.first().filter(|(_, due)| due.at_ms <= now_ms) else {
            return Ok(());
        };
        let tiered = tiers.handle(object);
        if tiered.is_held_by_restore(head) {
            return Ok(());
        }
        if may_queue && tiered.queue_transition(head, class, planned).await? {
            return Ok(());
        }
        let change = ClassChange {
            due_ms: due.at_ms,
            is_current,
        };
        tiered.change_class(version, class, change).await?;
        metrics::lifecycle_transitioned(size);
        let selected = format!("?versionId={}", planned.version.as_str());
        self.audit("TransitionObject", Some(&due.rule.id), key, &selected);
        Ok(())
    }
}
