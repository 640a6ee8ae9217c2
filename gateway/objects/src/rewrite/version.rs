//! Decides what a rewrite does to one version, and starts over if a client gets in between.

use crate::encryption::{kms_failure, object_encryption};
use crate::{ATTEMPTS_MAX, ObjectHandle, ObjectVersion};
use bytes::Bytes;
use ringfort_catalog::RewriteAction;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodySwap, SwapOutcome, WriteError};
use ringfort_kms::Envelope;
use ringfort_s3::encryption::{ManagedEncryption, SseAlgorithm};
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::VersionId;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

/// What became of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteOutcome {
    /// It needs no change, or is gone.
    Unchanged,
    /// It is stored in the new way.
    Rewritten,
    /// The same, but a replica is behind, so garbage collection has to delete the old body later.
    OldBodyRetained,
}

impl ObjectHandle<'_> {
    /// Rewrites one version. Its id, ETag, date, tags and lock stay. It is safe to cancel, and to run twice at once.
    ///
    /// # Errors
    /// The version is then intact, and stored either in the old way or in the new one.
    #[boxed]
    pub async fn rewrite(
        &self,
        id: &VersionId,
        action: RewriteAction,
    ) -> Result<RewriteOutcome, OperationError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(version) = self
                .find_if_present(id, action != RewriteAction::Rewrap)
                .await?
            else {
                return Ok(RewriteOutcome::Unchanged);
            };
            let owner = version.head.owner;
            match self.try_rewrite(version, action).await {
                Err(OperationError::Write(WriteError::Conflict)) => {}
                // A deletion or another rewrite takes the chunks with it.
                Err(error @ OperationError::Read(_)) => {
                    if self
                        .find_if_present(id, false)
                        .await?
                        .is_some_and(|it| it.head.owner == owner)
                    {
                        return Err(error);
                    }
                }
                outcome => return outcome,
            }
        }
        Err(WriteError::Conflict.into())
    }

    pub(crate) async fn find_if_present(
        &self,
        id: &VersionId,
        wants_body: bool,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        match self.find(Some(id), wants_body).await {
            Err(OperationError::Refused(error)) if error.code != ErrorCode::SlowDown => Ok(None),
            found => found.map(Some),
        }
    }

    async fn try_rewrite(
        &self,
        version: ObjectVersion,
        action: RewriteAction,
    ) -> Result<RewriteOutcome, OperationError> {
        let own = match (action, version.head.body.envelope().is_some()) {
            (RewriteAction::Rewrap, _) => return self.rewrap(&version.head).await,
            (RewriteAction::Relocate, _) => return self.relocate(version, None).await,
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
        let is_as_strict = |it: &&ManagedEncryption| {
            it.algorithm == SseAlgorithm::Kms || own.algorithm != SseAlgorithm::Kms
        };
        let target = match self.default_encryption().filter(is_as_strict) {
            Some(default) => ManagedEncryption {
                context: own.context,
                ..default.clone()
            },
            None => own,
        };
        let staged = self.stage_body(version, target).await?;
        let new = staged.head().clone();
        let outcome = self.swap_in(staged).await?;
        // A tiered body has come home for this.
        self.queue_move(&new);
        Ok(outcome)
    }

    async fn rewrap(&self, old: &ObjectHead) -> Result<RewriteOutcome, OperationError> {
        let Some(encoded) = old.body.envelope() else {
            return Ok(RewriteOutcome::Unchanged);
        };
        let (kms, bucket) = (self.objects.catalog.kms(), self.bucket.reference);
        let envelope = Envelope::decode(encoded).map_err(kms_failure)?;
        let rewrapped = kms
            .rewrap(&envelope, bucket.id)
            .await
            .map_err(kms_failure)?;
        let Some(body) = rewrapped.and_then(|it| old.body.rewrapped(it.encode())) else {
            return Ok(RewriteOutcome::Unchanged);
        };
        let new = ObjectHead {
            body,
            ..old.clone()
        };
        if self.data_key_of(&new).await? != self.data_key_of(old).await? {
            return Err(
                WriteError::Corrupt("the rewrapped key does not read back".to_owned()).into(),
            );
        }
        let swap = BodySwap {
            old,
            new: &new,
            inline: Bytes::new(),
            class_change: None,
        };
        require_swapped(
            self.coordinator()
                .swap_body(bucket, &self.row(), &swap)
                .await?,
        )?;
        Ok(RewriteOutcome::Rewritten)
    }
}

pub(super) fn require_swapped(outcome: SwapOutcome) -> Result<(), WriteError> {
    match outcome {
        SwapOutcome::Swapped => Ok(()),
        SwapOutcome::Outdated => Err(WriteError::Conflict),
        SwapOutcome::Backlogged => Err(backlogged()),
    }
}

pub(crate) fn backlogged() -> WriteError {
    WriteError::NotEnoughReplicas(
        "a key with many versions waits until all its replicas are up to date".to_owned(),
    )
}
