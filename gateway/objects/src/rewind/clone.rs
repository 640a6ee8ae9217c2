//! Copies an object from a snapshot into a new bucket, the clone, which is closed to clients until it is filled.

use super::key::Rewind;
use crate::quota::UsageDelta;
use crate::{Actor, Objects};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

/// The metadata that a cloned object inherits. The source's ACL, lock and replication state only make sense in the original
/// bucket. A compressed body cannot be read without its tag.
const INHERITED: [ExtensionTag; 4] = [
    ExtensionTag::COMPRESSED_BODY,
    ExtensionTag::STORAGE_CLASS,
    ExtensionTag::TAGS,
    ExtensionTag::KMS_LABEL,
];

struct Cloner;

impl Actor for Cloner {
    fn operation(&self) -> Operation {
        Operation::CopyObject
    }

    fn check_writable(&self, bucket: &Bucket) -> Result<(), S3Error> {
        if bucket.is_being_cloned() {
            return Ok(());
        }
        let why = "The bucket is open to clients, so nothing can be cloned into it.";
        Err(S3Error::with_message(ErrorCode::InvalidBucketState, why))
    }
}

impl Objects {
    /// Copies the object that `snapshot` shows under `key` into `clone`, unless an earlier attempt has done so.
    #[boxed]
    pub async fn clone_object(
        &self,
        snapshot: &Bucket,
        clone: &Bucket,
        key: &ObjectKey,
    ) -> Result<(), OperationError> {
        let from = self.object(&Cloner, snapshot, key);
        let to = self.object(&Cloner, clone, key);
        if to.state().await?.head.is_some() {
            return Ok(());
        }

        let source = from.unarchived(from.find(None, true).await?).await?;
        let usage = UsageDelta::of_object(source.head.size);
        to.precheck_quota(usage, async move { Some(usage) }).await?;
        let (mut object, chunks) = to.duplicate_version(from, source).await?;

        let mut inherited = Extensions::new();
        for tag in INHERITED {
            let label = object.head.extensions.bytes(tag);
            inherited.set_bytes(tag, label.map(<[u8]>::to_vec));
        }
        object.head.extensions = inherited;

        let owner = Some(object.head.owner);
        let mut first = Rewind {
            object: Some(object),
            after: None,
        };
        match to.commit_owned(owner, &mut first, chunks).await {
            // The object already exists in the clone, which counts as success. Another gateway that ran this job before us may
            // have copied it in the meantime.
            Err(OperationError::Refused(error)) if error.code == ErrorCode::PreconditionFailed => {
                Ok(())
            }
            committed => committed.map(drop),
        }
    }
}
