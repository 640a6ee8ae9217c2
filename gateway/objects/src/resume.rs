//! Continues a download if a background rewrite replaces the object's chunks in the middle of it. The version stays the same, so
//! the new chunks hold the same content.

use crate::{ObjectHandle, Objects, System};
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyStream, ReadError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_types::data_key::{DataKey, StoredKey};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::{BodyOwner, ObjectHead};
use std::ops::Range;

struct ResumableRead {
    objects: Objects,
    bucket: BucketName,
    key: ObjectKey,
    version: Ballot,
    /// The id of the write that stored the chunks being read. A rewrite gives the version a new owner, so comparing owners
    /// detects the rewrite.
    owner: BodyOwner,
    /// The body's data key, in its stored form and in its unwrapped form.
    ///
    /// If the body moves without being re-encrypted, the read continues with the unwrapped key. With SSE-C there is no
    /// alternative, because unwrapping again would need the client's key.
    data_key: Option<(StoredKey, DataKey)>,
    /// Whether `body` reads a local copy made by RestoreObject. If the local copy is unreadable, the read can fall back to the
    /// original in the remote store.
    is_restored_copy: bool,
    remaining: Range<u64>,
    body: BodyStream,
}

impl ObjectHandle<'_> {
    /// Makes a download survive a background rewrite of its version. `body` streams the bytes `range` of the version `head`. If
    /// the version's chunks are replaced, the returned stream continues from the new chunks.
    pub(crate) fn resumable(
        &self,
        head: &ObjectHead,
        data_key: Option<DataKey>,
        range: Range<u64>,
        body: BodyStream,
    ) -> BodyStream {
        if head.body.is_inline() {
            return body;
        }
        let read = Box::new(ResumableRead {
            objects: self.objects.clone(),
            bucket: self.bucket.name.clone(),
            key: self.key.clone(),
            version: head.version,
            owner: head.owner,
            data_key: head.body.key().cloned().zip(data_key),
            is_restored_copy: head.has_restored_copy(),
            remaining: range,
            body,
        });
        Box::pin(stream::try_unfold(read, ResumableRead::next))
    }
}

impl ResumableRead {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, ReadError> {
        loop {
            let error = match self.body.try_next().await {
                Ok(None) => return Ok(None),
                Ok(Some(bytes)) => {
                    self.remaining.start += bytes.len() as u64;
                    return Ok(Some((bytes, self)));
                }
                Err(error) => error,
            };
            // If reopening fails too, report the original error, which is more informative.
            if !self.reopen().await.unwrap_or(false) {
                return Err(error);
            }
        }
    }

    /// Points the stream at the version's new chunks, or at its copy in a tier. Returns `false` if there is nothing else to try.
    async fn reopen(&mut self) -> Result<bool, OperationError> {
        let Some(bucket) = self.objects.catalog.bucket_fresh(&self.bucket).await? else {
            return Ok(false);
        };
        let object = self.objects.object(&System, &bucket, &self.key);
        let Some(mut head) = object.find_at(self.version, false).await?.map(|it| it.head) else {
            return Ok(false);
        };
        if head.owner == self.owner {
            if !self.is_restored_copy {
                return Ok(false);
            }
            head.set_tier_restore(None);
        }
        self.is_restored_copy = head.has_restored_copy();
        let key = match &self.data_key {
            Some((stored, key)) if head.body.key() == Some(stored) => Some(key.clone()),
            _ => object.data_key_of(&head).await?,
        };
        // Pass no inline bytes, because a body that was stored in chunks is never rewritten as an inline body.
        self.body = object.plaintext(&head, Bytes::new(), self.remaining.clone(), key);
        self.owner = head.owner;
        Ok(true)
    }
}
