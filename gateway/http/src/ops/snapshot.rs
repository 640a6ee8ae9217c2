//! Requests to a snapshot's alias, which is a bucket name that addresses the snapshot. They run against the real bucket, with a
//! `Bucket` value that selects the snapshot.
//!
//! An alias is read-only. It shows only what the requester could also get from the real bucket, by listing versions and reading
//! them by id.

use super::RequestContext;
use super::authorize::RequestedAccess;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_policy::Context;
use ringfort_s3::alias::Alias;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::BucketName;
use ringfort_s3::operation::Operation;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::sync::Arc;

const VERSION_ID: &str = "s3:versionid";
const READ_ONLY: &str = "Access Denied because this bucket is a snapshot, which is read-only.";

/// Refuses the operations that a snapshot does not support. The error does not reveal whether the snapshot exists.
fn check_operation(operation: Operation) -> Result<(), S3Error> {
    match operation {
        Operation::ListParts | Operation::GetPart => Err(ErrorCode::NoSuchUpload.into()),
        Operation::Replica(_) | Operation::ListenBucketNotification => Err(read_only()),
        _ if operation.is_write() => Err(read_only()),
        _ => Ok(()),
    }
}

fn read_only() -> S3Error {
    S3Error::with_message(ErrorCode::AccessDenied, READ_ONLY)
}

impl RequestContext {
    /// Returns the bucket as of the snapshot that the alias `name` addresses, or `None` if there is no such snapshot.
    ///
    /// # Errors
    /// `AccessDenied` for a write. Also `AccessDenied` if the requester may not list the bucket's versions, and either the
    /// request names a key or the snapshot does not exist.
    #[boxed]
    pub(super) async fn find_snapshot<'a>(
        &self,
        name: &'a BucketName,
        alias: Alias<'a>,
        access: &RequestedAccess<'_>,
        is_fresh: bool,
    ) -> Result<Option<Arc<Bucket>>, OperationError> {
        check_operation(access.operation)?;
        let Some(real) = self.gateway.catalog().real_name(name).await? else {
            return Ok(None);
        };
        let Some(bucket) = self.find_bucket(&real, is_fresh).await? else {
            return Ok(None);
        };

        let snapshot = bucket.at_alias(&alias);
        let mut allowed = Ok(());
        // Require permission to list versions. Otherwise a user could read an old version by guessing a snapshot's name, whereas
        // its version id cannot be guessed.
        if snapshot.is_none() || access.key.is_some() {
            let mut list = self.access_for(Operation::ListObjectVersions, None, None);
            list.listed = access.key.map(ObjectKey::as_str);
            allowed = self.authorize(&bucket, &list).await;
        }

        if !is_fresh && (snapshot.is_none() || allowed.is_err()) {
            // Try again without the cache, because the cached bucket may predate the snapshot or a newly granted permission.
            return self.find_snapshot(name, alias, access, true).await;
        }
        allowed.map(|()| snapshot.map(Arc::new))
    }

    /// Sets the condition key `s3:versionid` to the version that the snapshot shows for `key`, if any policy tests it.
    #[boxed]
    pub(super) async fn add_shown_version(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        context: &mut Context,
    ) -> Result<(), OperationError> {
        if self.asks_for(bucket, VERSION_ID) {
            let object = self.gateway.objects().object(self, bucket, key);
            match object.find(None, false).await {
                Ok(found) => context.add(VERSION_ID, found.version.as_str()),
                Err(OperationError::Refused(error)) if error.code == ErrorCode::NoSuchKey => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// The bucket name that the request used, which may be the alias of a snapshot.
    pub(super) fn addressed_name<'a>(&'a self, bucket: &'a Bucket) -> &'a BucketName {
        self.routed.bucket.as_ref().unwrap_or(&bucket.name)
    }
}
