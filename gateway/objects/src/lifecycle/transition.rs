//! Moves a version to the storage class that the rules have for it, by a rewrite.
//!
//! The swap checks the version's class and tags, whether it is the newest, and the replicas' clocks. An older version's position
//! among the others is that of the scan.

use super::Expiry;
use crate::metrics;
use futures_util::FutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ClassChange;
use ringfort_s3::lifecycle::{NoncurrentPosition, RuleTarget, VersionAge};
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;

/// A transition that a scan has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedTransition {
    /// The new class.
    pub class: String,
    pub(super) version: VersionId,
    /// With the version's id, it tells a null version from its successor.
    pub(super) made_ms: u64,
    /// `None` for the newest version.
    pub(super) behind: Option<NoncurrentPosition>,
}

impl Expiry<'_> {
    /// Carries out the transition that is due for the version now, if any.
    pub async fn transition(
        &self,
        key: &ObjectKey,
        planned: &PlannedTransition,
    ) -> Result<(), OperationError> {
        let (object, now_ms) = (self.object(key), self.now_ms());
        let Some(version) = object
            .find_if_present(&planned.version, true)
            .boxed()
            .await?
        else {
            return Ok(());
        };
        let (head, is_current) = (&version.head, version.row == object.row());
        let age = match planned.behind {
            _ if is_current => VersionAge::Current(head.modified_ms),
            Some(behind) if head.modified_ms == planned.made_ms => VersionAge::Noncurrent(behind),
            _ => return Ok(()),
        };
        let (tags, size) = (labels::tags(&head.extensions), head.size);
        let target = RuleTarget {
            key: key.as_str(),
            size,
            tags: Some(&tags),
        };
        let steps = self.lifecycle.transitions(
            self.day,
            target,
            labels::storage_class(&head.extensions),
            age,
            now_ms,
        );
        let Some(&(class, due)) = steps.first().filter(|(_, due)| due.at_ms <= now_ms) else {
            return Ok(());
        };
        let change = ClassChange {
            due_ms: due.at_ms,
            is_current,
        };
        object
            .relocate(version, Some((class, change)))
            .boxed()
            .await?;
        metrics::lifecycle_transitioned(size);
        let selected = format!("?versionId={}", planned.version.as_str());
        self.audit("TransitionObject", Some(&due.rule.id), key, &selected);
        Ok(())
    }
}
