//! Recognises a link's own copies in a store that is no Ringfort.

use crate::ReplicationError;
use crate::link::key::KeyTask;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{HistoryEntry, ReplicaDelivery, WHOLE_BYTES};
use ringfort_remote::{ListedVersion, ObjectHead as RemoteHead, RemoteError, StoredObject};
use ringfort_s3::encryption::{SSE_HEADER, SseAlgorithm};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

/// Whether an object at the destination is the copy that was recorded.
pub(crate) fn is_copy(delivery: &ReplicaDelivery, there: &StoredObject) -> bool {
    delivery.labels.is_some()
        && match &delivery.version_id {
            Some(_) => delivery.version_id == there.version_id,
            None => delivery.etag == there.etag,
        }
}

pub(crate) fn stored(listed: &ListedVersion) -> StoredObject {
    StoredObject {
        version_id: listed.version_id.clone().filter(|id| id != "null"),
        generation: None,
        etag: listed.etag.clone(),
    }
}

impl KeyTask<'_> {
    /// Whether the destination's current object is encrypted, and has a version's contents. Its ETag may say nothing about them, so
    /// this reads both up to their first difference. An object that the store refuses to serve is not known to be a copy.
    #[boxed]
    pub(crate) async fn is_encrypted_copy(
        &self,
        (entry, head): (&HistoryEntry, &ObjectHead),
        there: &RemoteHead,
    ) -> Result<bool, ReplicationError> {
        // S3 calls every object encrypted, but keeps its MD5 as the ETag unless it uses KMS.
        let is_opaque = (there.headers.get(SSE_HEADER))
            .is_some_and(|it| head.body.envelope().is_some() || it != SseAlgorithm::Aes256.name());
        if !is_opaque || head.size != there.length {
            return Ok(false);
        }
        if there.length == 0 {
            return Ok(true);
        }
        self.mode.admit(there.length > WHOLE_BYTES)?;
        let Some(version) = self.find(entry).await? else {
            return Ok(false);
        };
        let current = self.link.at(self.key(), None);
        let mut theirs = match self.link.store().get_object(current, None).await {
            Ok((read, body)) if (read.length, &read.etag) == (there.length, &there.etag) => body,
            Ok(_) | Err(RemoteError::Refused { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        };

        let mut ours = self.object().read(&version, 0..there.length).await?;
        let mut their_bytes = Bytes::new();
        while let Some(mut our_bytes) = ours.try_next().await.map_err(OperationError::from)? {
            while !our_bytes.is_empty() {
                if their_bytes.is_empty() {
                    let Some(next) = theirs.try_next().await? else {
                        return Ok(false);
                    };
                    their_bytes = next;
                }
                let length = our_bytes.len().min(their_bytes.len());
                if our_bytes.split_to(length) != their_bytes.split_to(length) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}
