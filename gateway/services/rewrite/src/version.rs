//! Decides what a rewrite does to one version, and starts over if a client gets in between.

use crate::record::RewriteAction;
use crate::{RoomBudget, relocate};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::WriteError;
use ringfort_objects::swap::RewriteOutcome;
use ringfort_objects::{ATTEMPTS_MAX, ObjectHandle, ObjectVersion, object_encryption};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::{ManagedEncryption, SseAlgorithm};
use ringfort_s3::names::VersionId;
use ringfort_wire::task::boxed;

/// Rewrites one version. Its id, ETag, date, tags and lock stay. It is safe to cancel, and to run twice at once.
/// Its `position` also finds a hidden version, which has given up its id.
///
/// # Errors
/// The version is then intact, and stored either in the old way or in the new one.
#[boxed]
pub async fn rewrite_version<'a>(
    object: ObjectHandle<'a>,
    id: &'a VersionId,
    position: Option<Ballot>,
    action: RewriteAction,
    room: &'a RoomBudget,
) -> Result<RewriteOutcome, OperationError> {
    let find = |wants_body| async move {
        match position {
            Some(position) => object.find_at(position, wants_body).await,
            None => object.find_if_present(id, wants_body).await,
        }
    };
    for _ in 0..ATTEMPTS_MAX {
        let Some(version) = find(action != RewriteAction::Rewrap).await? else {
            return Ok(RewriteOutcome::Unchanged);
        };
        let owner = version.head.owner;
        match try_rewrite(object, version, action, room).await {
            Err(OperationError::Write(WriteError::Conflict)) => {}
            // A deletion or another rewrite takes the chunks with it.
            Err(error @ OperationError::Read(_)) => {
                if find(false).await?.is_some_and(|it| it.head.owner == owner) {
                    return Err(error);
                }
            }
            outcome => return outcome,
        }
    }
    Err(WriteError::Conflict.into())
}

async fn try_rewrite(
    object: ObjectHandle<'_>,
    version: ObjectVersion,
    action: RewriteAction,
    room: &RoomBudget,
) -> Result<RewriteOutcome, OperationError> {
    let own = match (action, version.head.body.envelope().is_some()) {
        (RewriteAction::Rewrap, _) => return object.rewrap(&version.head).await,
        (RewriteAction::Recompress, _) if object.needs_recompression(&version).await? => {
            room.charge(object, &version.head, true).await?;
            let staged = object.stage_recompression(version).await?;
            return object.swap_in(staged).await;
        }
        (RewriteAction::Relocate | RewriteAction::Recompress, _) => {
            room.charge(object, &version.head, false).await?;
            return relocate(object, version, None).await;
        }
        (RewriteAction::Encrypt | RewriteAction::Reencrypt, false) => {
            Some(ManagedEncryption::default())
        }
        (RewriteAction::Encrypt, true) => None,
        (RewriteAction::Reencrypt, true) => object_encryption(&version.head),
    };
    let Some(own) = own else {
        return Ok(RewriteOutcome::Unchanged);
    };
    // Going from SSE-KMS to SSE-S3 would let anonymous readers of a public bucket in.
    let is_as_strict = |it: &ManagedEncryption| {
        it.algorithm == SseAlgorithm::Kms || own.algorithm != SseAlgorithm::Kms
    };
    let new_encryption = match object.default_encryption().await?.filter(is_as_strict) {
        Some(default) => ManagedEncryption {
            context: own.context,
            ..default
        },
        None => own,
    };
    room.charge(object, &version.head, true).await?;
    let staged = object.stage_body(version, new_encryption).await?;
    let new = staged.new.clone();
    let outcome = object.swap_in(staged).await?;
    // A tiered body was recalled for this.
    object.announce_arrival(&new);
    Ok(outcome)
}
