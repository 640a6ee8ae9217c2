//! The role of ACLs in authorization: who owns an object, and what its ACL or the bucket's grants the requester.
//!
//! If ACLs or an object's tags matter, a read is authorized once the object is found, using the metadata of exactly the version
//! that the client will get. Other operations that need an object's ACL or tags look them up first.

use super::RequestContext;
use super::authorize::{RequestedAccess, uses_object_acl};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::ObjectVersion;
use ringfort_policy::Context;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_types::access_list::AccessList;
use ringfort_types::manifest::ObjectHead;
use std::borrow::Cow;

impl RequestContext {
    /// Whether authorization depends on the object's ACL or tags, and so is deferred to [`RequestContext::authorize_object`].
    pub(super) fn is_authorized_by_object(&self, bucket: &Bucket) -> bool {
        match self.routed.operation {
            Operation::GetObject
            | Operation::HeadObject
            | Operation::GetObjectAttributes
            | Operation::GetObjectAcl => {
                bucket.sharing.has_lists() || self.policy_uses_tags(bucket)
            }
            Operation::GetObjectTagging
            | Operation::GetObjectRetention
            | Operation::GetObjectLegalHold => self.policy_uses_tags(bucket),
            _ => false,
        }
    }

    /// Authorizes a read against the object that was found.
    pub(super) async fn authorize_object(
        &self,
        bucket: &Bucket,
        found: Result<ObjectVersion, OperationError>,
    ) -> Result<ObjectVersion, OperationError> {
        if !self.is_authorized_by_object(bucket) {
            return found;
        }
        let access = self.access();
        match found {
            Ok(found) => match self.may_read(bucket, &access, &found.head).await? {
                true => Ok(found),
                false => Err(ErrorCode::AccessDenied.into()),
            },
            Err(OperationError::Refused(error)) if is_missing(&error) => {
                let context = self.context(bucket, &access, None).await?;
                self.permit_missing(bucket, &access, &context).await?;
                Err(error.into())
            }
            Err(failure) => Err(failure),
        }
    }

    /// Whether `access` is allowed, given the ACL and tags in `head`.
    pub(super) async fn may_read(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        head: &ObjectHead,
    ) -> Result<bool, OperationError> {
        let context = self.context(bucket, access, Some(head)).await?;
        let list = match uses_object_acl(access) {
            true => &bucket.list_of(&head.extensions),
            false => &bucket.sharing.list,
        };
        Ok(self.permit(bucket, access, list, &context).is_ok())
    }

    /// Returns the ACL that governs an access: the object's or the bucket's. Returns `None` if the object's ACL is needed but the
    /// object does not exist.
    pub(super) async fn acl_for<'a>(
        &self,
        bucket: &'a Bucket,
        access: &RequestedAccess<'_>,
    ) -> Result<Option<Cow<'a, AccessList>>, OperationError> {
        let key = access
            .key
            .filter(|_| bucket.sharing.has_lists() && uses_object_acl(access));
        let Some(key) = key else {
            return Ok(Some(Cow::Borrowed(&bucket.sharing.list)));
        };
        let object = self.gateway.objects().object(self, bucket, key);
        match Box::pin(object.find(access.version, false)).await {
            Ok(found) => Ok(Some(Cow::Owned(bucket.list_of(&found.head.extensions)))),
            Err(OperationError::Refused(error)) if is_missing(&error) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Decides whether the requester may learn that an object is missing. The requester must either be allowed `access`, or be
    /// allowed to list the key.
    pub(super) async fn permit_missing(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        context: &Context,
    ) -> Result<(), OperationError> {
        let of_owner = AccessList::private(&bucket.owner);
        let permitted = self.permit(bucket, access, &of_owner, context);
        // Permission to list is not enough for GetPart. Even if the object is missing, GetPart can return data, from an upload
        // that is still open.
        if permitted.is_ok() || self.routed.operation == Operation::GetPart {
            return Ok(permitted?);
        }
        let look = self.listing(access.key);
        let context = self.context(bucket, &look, None).await?;
        Ok(self.permit(bucket, &look, &bucket.sharing.list, &context)?)
    }
}

fn is_missing(error: &S3Error) -> bool {
    matches!(
        error.code,
        ErrorCode::NoSuchKey | ErrorCode::NoSuchVersion | ErrorCode::MethodNotAllowed
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
