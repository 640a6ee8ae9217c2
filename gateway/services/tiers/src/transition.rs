//! The tiers' part in a lifecycle transition. Lifecycle decides whether one is due; this moves the body.

use crate::{TaskKind, TierHandle, Tiers};
use futures_util::future::BoxFuture;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ClassChange;
use ringfort_objects::ObjectVersion;
use ringfort_objects::swap::RewriteOutcome;
use ringfort_rewrite::relocate;
use ringfort_s3::lifecycle::NoncurrentPosition;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

/// A transition that lifecycle rules have made due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedTransition {
    /// The new class.
    pub class: String,
    /// The version to move.
    #[serde(with = "as_text")]
    pub version: VersionId,
    /// With the version's id, it tells a null version from its successor.
    pub made_ms: u64,
    /// `None` for the newest version.
    pub behind: Option<NoncurrentPosition>,
}

/// Carries out a queued transition, if it is still due. Lifecycle supplies this function: the rules may change while a task waits.
pub type TransitionFn = for<'a> fn(
    &'a Tiers,
    &'a Bucket,
    &'a ObjectKey,
    &'a PlannedTransition,
) -> BoxFuture<'a, Result<(), OperationError>>;

impl TierHandle<'_> {
    /// Leaves a transition to the queue of the tier that it writes to or reads from. Returns `false` if it needs no tier.
    #[boxed]
    pub async fn queue_transition(
        &self,
        head: &ObjectHead,
        class: &str,
        planned: &PlannedTransition,
    ) -> Result<bool, OperationError> {
        let stores = self.tiers.stores();
        let owner = &self.object.bucket.owner;
        let accepting = stores.accepting(class, owner).await?;
        let accepting = accepting.map(|tier| tier.name().to_owned());
        let Some(tier) = accepting.or_else(|| Some(head.tiered()?.tier)) else {
            return Ok(false);
        };
        let work = TaskKind::Transition(planned.clone());
        self.queue(&tier, head, None, work).await?;
        Ok(true)
    }

    /// Gives a version another class, and moves its body to where that class keeps it. The version must have been found with its body.
    #[boxed]
    pub async fn change_class(
        &self,
        version: ObjectVersion,
        class: &str,
        change: ClassChange,
    ) -> Result<RewriteOutcome, OperationError> {
        let stores = self.tiers.stores();
        let owner = &self.object.bucket.owner;
        if let Some(tier) = stores.accepting(class, owner).await? {
            self.move_to_tier(version, &tier, Some(change)).await
        } else if version.head.tiered().is_some() {
            self.recall(version, Some((class, change))).await
        } else {
            relocate(self.object, version, Some((class, change))).await
        }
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
