//! Replaces a body that this site has lost with the paired site's (docs/internals/design/site.md#lost-bodies).
//!
//! The body arrives like any replica's, and is then swapped in like a rewrite's. So the version keeps its id, date and labels.

use super::{ForeignVersion, Merge, ReplicaObject};
use crate::{BodySource, NewObject, ObjectHandle, PendingChunks};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, BodySwap, PlacedBody};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Gives a version this body, if the damage log lists its own. No other version changes, so a lock still protects its bytes.
    ///
    /// # Errors
    /// `InvalidRequest` if the version is another object; otherwise as [`Self::receive_object`].
    pub async fn receive_lost_body(
        &self,
        id: VersionId,
        replica: &ReplicaObject,
        source: &mut impl BodySource,
    ) -> Result<(), OperationError> {
        let (objects, bucket) = (self.objects, self.bucket.reference.id);
        let Some(old) = self.find_if_present(&id, false).await?.map(|it| it.head) else {
            return Ok(());
        };
        if (old.size, &old.etag) != (replica.size, &replica.etag) {
            return Err(S3Error::invalid_request("The damaged version is another object.").into());
        }
        if (objects.logged_damage(bucket, self.key, &old).await?).is_none() {
            return Ok(());
        }
        let version = ForeignVersion {
            id,
            modified_ms: old.modified_ms,
            after: None,
            merge: Some(Box::new(Merge {
                replaces: Some(old.clone()),
                ..Merge::default()
            })),
        };
        self.receive_object(&version, replica, source).await?;
        Ok(objects.forget_loss(bucket, self.key, &old).await?)
    }

    /// Makes the version `old` use the body of `object`, whose internal upload must be open.
    #[boxed]
    pub(super) async fn swap_received(
        &self,
        old: &ObjectHead,
        NewObject { mut head, inline }: NewObject,
        mut chunks: PendingChunks,
    ) -> Result<Ballot, OperationError> {
        // Each site's lifecycle rules choose the class.
        let tag = ExtensionTag::STORAGE_CLASS;
        let class = old.extensions.bytes(tag).map(<[u8]>::to_vec);
        head.extensions.set_bytes(tag, class);
        head.version = old.version;
        // From here on the version may refer to the new chunks. If it does not, garbage collection deletes them.
        chunks.body.iter_mut().for_each(Body::keep);
        chunks.list.iter_mut().for_each(PlacedBody::keep);
        let swap = BodySwap {
            old,
            new: &head,
            inline,
            class_change: None,
        };
        self.swap_and_release(&swap, head.owner).await??;
        self.announce_arrival(&head);
        Ok(old.version)
    }
}
