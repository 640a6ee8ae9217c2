//! Continues a download whose chunks a rewrite has replaced. The version is the same, so its bytes are too.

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
    /// The owner of the chunks that `body` reads.
    owner: BodyOwner,
    /// A relocation keeps the key, and with SSE-C only the client can unwrap it.
    data_key: Option<(StoredKey, DataKey)>,
    /// Whether `body` reads a restored copy, so that the tier is left to try.
    is_restored_copy: bool,
    remaining: Range<u64>,
    body: BodyStream,
}

impl ObjectHandle<'_> {
    /// Makes `body`, which is this range of `head`, outlast rewrites.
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
            // If the manifest cannot be read either, the first error says more.
            if !self.reopen().await.unwrap_or(false) {
                return Err(error);
            }
        }
    }

    /// Returns whether the version has other chunks by now, or another copy in its tier.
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
        // A rewrite never turns chunks into an inline body.
        self.body = object.plaintext(&head, Bytes::new(), self.remaining.clone(), key);
        self.owner = head.owner;
        Ok(true)
    }
}
