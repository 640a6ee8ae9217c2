//! Duplicates an object version for a background job. The duplicate keeps the original's ETag, parts, metadata and encryption.

use super::{UNREADABLE, copy_failure, lack_of_chunks, retry_if_gone};
use crate::swap::StagedBody;
use crate::{NewObject, ObjectHandle, ObjectVersion, PendingChunks};
use futures_util::FutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, CopyDestination, PlacedBody, metrics};
use ringfort_jobs::RateLimiter;
use ringfort_types::data_key::StoredKey;
use ringfort_types::labels;
use ringfort_types::manifest::{BodyList, BodyOwner, ObjectHead};
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Copies the version `source` to this handle's key. Commit the result with [`Self::commit_owned`].
    ///
    /// `source` must have been found through the handle `from`, with `wants_body` set. Copying an SSE-C object does not need the
    /// customer's key.
    pub(crate) async fn duplicate_version(
        &self,
        from: ObjectHandle<'_>,
        source: ObjectVersion,
    ) -> Result<(NewObject, PendingChunks), OperationError> {
        let is_elsewhere = from.bucket.reference.id != self.bucket.reference.id;
        let key = match source.head.body.key().filter(|_| is_elsewhere) {
            Some(key) => Some(self.wrap_anew(key).await?),
            None => None,
        };

        let reason = lack_of_chunks(&source.head);
        let (size, version) = (source.head.size, source.head.version);
        let has_no_chunks = source.head.body.named_chunks().len() == 0;
        let (mut object, chunks) = if has_no_chunks && source.head.tiered().is_none() {
            let owner = BodyOwner::Operation(self.coordinator().operation(None).id);
            let head = ObjectHead {
                owner,
                ..*source.head
            };
            let inline = source.inline;
            (NewObject { head, inline }, PendingChunks::default())
        } else {
            let owner = self.open_hidden_upload(&source.version).await?;
            let copying = match reason {
                None => self.stage_links(from, source, owner).boxed(),
                Some(_) => self.stage_unpaced(from, source, owner).boxed(),
            };
            let staged = self.while_open(owner, copying).await;
            retry_if_gone(staged, from, version)
                .await?
                .into_new_object()
        };
        if let Some(reason) = reason {
            metrics::copy_moved(reason, size);
        }

        if let Some(StoredKey::Wrapped(envelope)) = key
            && let Some(body) = object.head.body.rewrapped(envelope)
        {
            object.head.body = body;
        }
        object.head.set_tier_restore(None);
        Ok((object, chunks))
    }

    /// Copies a body at full speed. The rate limit for background work does not apply, because a replication request from another
    /// site may be waiting and could time out.
    async fn stage_unpaced(
        &self,
        from: ObjectHandle<'_>,
        source: ObjectVersion,
        owner: BodyOwner,
    ) -> Result<StagedBody, OperationError> {
        self.stage_copy(from, source, owner, &RateLimiter::default())
            .await
    }

    /// Copies a body by creating chunks that share their bytes on disk with the source's encrypted chunks. Falls back to copying
    /// bytes if the chunks cannot be read.
    async fn stage_links(
        &self,
        from: ObjectHandle<'_>,
        source: ObjectVersion,
        owner: BodyOwner,
    ) -> Result<StagedBody, OperationError> {
        match self.link_body(&source.head, owner).await {
            Ok((body, placed)) => Ok(StagedBody::of_ciphertext(source.head, owner, body, placed)),
            Err(OperationError::Read(_)) => {
                let staged = self.stage_unpaced(from, source, owner).await?;
                metrics::copy_moved(UNREADABLE, staged.new.size);
                Ok(staged)
            }
            Err(error) => Err(error),
        }
    }

    #[boxed]
    async fn link_body(
        &self,
        head: &ObjectHead,
        owner: BodyOwner,
    ) -> Result<(Body, PlacedBody), OperationError> {
        let coordinator = self.coordinator();
        let to = CopyDestination {
            owner: self.chunk_owner(owner)?,
            class: labels::storage_class(&head.extensions).map(str::to_owned),
            key: None,
        };
        let BodyList { chunks, parts } = coordinator.body_list(&head.body).await?;
        let copied = coordinator.copy_chunks(&chunks, &to).await;
        let body = copied.map_err(copy_failure)?;
        let chunks = body.chunks().to_vec();
        let list = BodyList { chunks, parts };
        let key = head.body.key().cloned();
        let placed = coordinator.body_place(&to.owner, list, key).await?;
        Ok((body, placed))
    }
}
