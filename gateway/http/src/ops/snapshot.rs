//! Requests to a snapshot's alias. They run as requests to the real bucket, whose value then stands for the snapshot.
//!
//! Promises: an alias changes nothing, and shows nothing that the requester could not find in the real bucket by listing its versions, and read there by id.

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

/// Refuses what has no meaning for a snapshot. The answer does not tell whether it exists.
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
    /// The bucket as the alias `name` shows it; `None` if there is no such snapshot.
    ///
    /// # Errors
    /// `AccessDenied` for a write. For a key, and instead of `None`, also for a requester who may not list the bucket's versions.
    #[boxed]
    pub(super) async fn find_snapshot<'a>(
        &self,
        (name, alias): (&'a BucketName, Alias<'a>),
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
        let (snapshot, mut allowed) = (bucket.at_alias(&alias), Ok(()));
        // A snapshot's name can be guessed, unlike the id of a version that was withdrawn.
        if snapshot.is_none() || access.key.is_some() {
            let mut list = self.access_for(Operation::ListObjectVersions, None, None);
            list.listed = access.key.map(ObjectKey::as_str);
            allowed = self.authorize(&bucket, &list).await;
        }
        if !is_fresh && (snapshot.is_none() || allowed.is_err()) {
            // The cached bucket may predate the snapshot or a grant.
            return self.find_snapshot((name, alias), access, true).await;
        }
        allowed.map(|()| snapshot.map(Arc::new))
    }

    /// Tells policies which version a snapshot shows under a key, if they ask.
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

    /// The name by which the request addresses its own bucket.
    pub(super) fn addressed_name<'a>(&'a self, bucket: &'a Bucket) -> &'a BucketName {
        self.routed.bucket.as_ref().unwrap_or(&bucket.name)
    }
}
