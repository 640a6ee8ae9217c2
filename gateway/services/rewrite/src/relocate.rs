//! Moves a version's body to where its storage class keeps new ones: into a pool, back to replicas, or out of its row.

use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ClassChange;
use ringfort_objects::swap::RewriteOutcome;
use ringfort_objects::{ObjectHandle, ObjectVersion};
use ringfort_types::labels;
use ringfort_wire::task::boxed;

/// Moves the body within the cluster if it has to. A transition also changes the version's class, and must not involve a tier.
/// The version must have been found with its body.
#[boxed]
pub async fn relocate<'a>(
    object: ObjectHandle<'a>,
    mut version: ObjectVersion,
    transition: Option<(&'a str, ClassChange)>,
) -> Result<RewriteOutcome, OperationError> {
    let old = version.head.clone();
    let (class, class_change) = transition.unzip();
    if let Some(class) = class {
        labels::set_storage_class(&mut version.head.extensions, class);
    }
    let coordinator = object.coordinator();
    let bucket = object.bucket.reference;
    if coordinator
        .plan_relocation(bucket, &version.head)
        .await?
        .is_some()
    {
        // A move to another class may be what frees a full disk.
        let needs_room = class.is_none();
        let mut staged = object.open_and_copy(version, needs_room).await?;
        staged.old = old;
        staged.class_change = class_change;
        return object.swap_in(staged).await;
    }
    match class_change {
        Some(change) => object.swap_class(&old, &version.head, change).await,
        None => Ok(RewriteOutcome::Unchanged),
    }
}
