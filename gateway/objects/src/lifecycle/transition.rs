//! Moves a version to the storage class that the rules have for it, by a rewrite.
//!
//! The swap checks the version's class and tags, whether it is the newest, and the replicas' clocks. An older version's position
//! among the others is that of the scan.

use super::Expiry;
use crate::metrics;
use crate::tier::Work;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ClassChange;
use ringfort_s3::lifecycle::{NoncurrentPosition, RuleTarget, VersionAge};
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use serde::{Deserialize, Serialize};

/// A transition that a scan has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedTransition {
    /// The new class.
    pub class: String,
    #[serde(with = "as_text")]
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
        self.begin_transition(key, planned, false).await
    }

    /// The same. With `may_queue`, one that needs a tier is left to that tier's queue.
    pub(super) async fn begin_transition(
        &self,
        key: &ObjectKey,
        planned: &PlannedTransition,
        may_queue: bool,
    ) -> Result<(), OperationError> {
        let (object, now_ms) = (self.object(key), self.now_ms());
        let Some(version) = object.find_if_present(&planned.version, true).await? else {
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
        if object.is_held_by_restore(head) {
            return Ok(());
        }
        if may_queue {
            let tiers = self.objects.tiers();
            let target = tiers.accepting(class, &self.bucket.owner).await?;
            let target = target.map(|tier| tier.name().to_owned());
            if let Some(tier) = target.or_else(|| Some(head.tiered()?.tier)) {
                let work = Work::Transition(planned.clone());
                return object.queue(&tier, head, None, work).await;
            }
        }
        let change = ClassChange {
            due_ms: due.at_ms,
            is_current,
        };
        object.relocate(version, Some((class, change))).await?;
        metrics::lifecycle_transitioned(size);
        let selected = format!("?versionId={}", planned.version.as_str());
        self.audit("TransitionObject", Some(&due.rule.id), key, &selected);
        Ok(())
    }
}

mod as_text {
    use ringfort_s3::names::VersionId;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(id: &VersionId, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(id.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<VersionId, D::Error> {
        let text = String::deserialize(from)?;
        VersionId::parse(&text).map_err(|_| D::Error::custom("not a version id"))
    }
}
