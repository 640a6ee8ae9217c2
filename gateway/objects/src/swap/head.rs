//! Changes to how a version is stored that touch only its metadata: a new storage class, or a newly wrapped data key.

use super::{RewriteOutcome, require_swapped};
use crate::ObjectHandle;
use crate::encryption::kms_failure;
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodySwap, ClassChange, WriteError};
use ringfort_kms::Envelope;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Changes a version's storage class to the one in `new`. `old` and `new` must refer to the same body.
    #[boxed]
    pub async fn swap_class(
        &self,
        old: &ObjectHead,
        new: &ObjectHead,
        change: ClassChange,
    ) -> Result<RewriteOutcome, OperationError> {
        let swap = BodySwap {
            old,
            new,
            inline: Bytes::new(),
            class_change: Some(change),
        };
        require_swapped(self.commit_swap(self.bucket, &swap).await?)?;
        Ok(RewriteOutcome::Rewritten)
    }

    /// Wraps a version's data key again, with the newest generation of the same KMS key.
    #[boxed]
    pub async fn rewrap(&self, old: &ObjectHead) -> Result<RewriteOutcome, OperationError> {
        let Some(encoded) = old.body.envelope() else {
            return Ok(RewriteOutcome::Unchanged);
        };

        let kms = self.objects.catalog.kms();
        let bucket = self.bucket.reference;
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
