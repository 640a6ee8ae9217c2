//! Opens a version's body for reading when it has been moved to a tier (a remote store).

use super::RemoteBody;
use crate::ObjectHandle;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ReadError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::event::Cause;
use ringfort_types::manifest::ObjectHead;

impl ObjectHandle<'_> {
    /// Opens a version's body in its tier (a remote store). Returns `None` if the cluster has a copy of the body.
    pub async fn remote_body(&self, head: &ObjectHead) -> Result<Option<RemoteBody>, ReadError> {
        let Some(body) = head.only_tiered() else {
            return Ok(None);
        };
        let opened = self.objects.tier_stores().open_body(&body, head.size);
        opened.await.map(Some)
    }

    /// Refuses a client's read if the body's tier requires RestoreObject first. Background jobs may always read from the tier.
    pub(crate) async fn check_restored(&self, head: &ObjectHead) -> Result<(), OperationError> {
        let Some(body) = head.only_tiered() else {
            return Ok(());
        };
        if self.actor.event_source().cause != Cause::Client {
            return Ok(());
        }
        let tier = self.objects.tier_stores().readable(&body.tier).await?;
        if tier.definition.requires_restore {
            let message = "The operation is not valid for the object's storage class";
            let error = S3Error::with_message(ErrorCode::InvalidObjectState, message);
            return Err(error.with_extra("StorageClass", body.tier).into());
        }
        Ok(())
    }
}
