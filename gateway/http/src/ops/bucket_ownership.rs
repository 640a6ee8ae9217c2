//! GetBucketOwnershipControls, PutBucketOwnershipControls
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketOwnershipControls.html>) and DeleteBucketOwnershipControls.
//! Also determines the object ownership and the ACL of a new bucket.

use super::access_control::refuse_public;
use super::authorize::RequestedAccess;
use super::{RequestContext, bucket_error};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Sharing};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::xml::ownership::{read_ownership, write_ownership};

/// Shows who owns the bucket's objects.
pub(super) fn get(bucket: &Bucket) -> Result<Response, OperationError> {
    let ownership = bucket.sharing.ownership.ok_or_else(|| missing(bucket))?;
    Ok(xml(write_ownership(ownership)))
}

/// Changes who owns new objects, and whether ACLs apply.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let ownership = read_ownership(document)?;
    let catalog = request.gateway.catalog();
    catalog.set_ownership(bucket, Some(ownership)).await?;
    request.audit_change(bucket, ownership.name());
    Ok(empty(StatusCode::OK))
}

/// Removes the bucket's ownership controls, and succeeds even if it has none. As on S3, new objects then belong to their writer,
/// and ACLs apply.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let catalog = request.gateway.catalog();
    catalog.set_ownership(bucket, None).await?;
    request.audit_change(bucket, "none");
    Ok(empty(StatusCode::NO_CONTENT))
}

fn missing(bucket: &Bucket) -> S3Error {
    bucket_error(ErrorCode::OwnershipControlsNotFoundError, bucket)
}

impl RequestContext {
    /// Returns the object ownership and the ACL for the bucket that the request creates.
    pub(super) async fn new_sharing(&self) -> Result<Sharing, OperationError> {
        let owner = &self.signer()?.owner;
        let chosen = self.parameters.ownership;
        let default = self.gateway.config().default_object_ownership;
        let mut sharing = Sharing::new(chosen.unwrap_or(default), owner);
        if !sharing.has_lists() {
            self.check_disabled_acl(owner)?;
        } else if let Some(asked) = &self.parameters.acl {
            self.check_accounts(asked, owner).await?;
            sharing.list = asked.list(owner, owner)?;
        }
        Ok(sharing)
    }

    /// Handles CreateBucket for an existing bucket, which gets the requested ACL as on S3. Returns `false` if the bucket's
    /// ownership setting conflicts with the request.
    pub(super) async fn share_again(
        &self,
        there: &Bucket,
        sharing: &Sharing,
    ) -> Result<bool, OperationError> {
        let chosen = self.parameters.ownership;
        if chosen.is_some() && chosen != there.sharing.ownership {
            return Ok(false);
        }
        if !there.sharing.has_lists() {
            return Ok(sharing.list == there.sharing.list);
        }
        let change = RequestedAccess::new(Operation::PutBucketAcl, None, None, &self.parameters);
        self.authorize(there, &change).await?;
        if let Some(asked) = self.parameters.acl.as_ref() {
            refuse_public(there, asked)?;
        }
        let catalog = self.gateway.catalog();
        catalog.set_list(there, &sharing.list).await?;
        self.note_sharing(there);
        Ok(true)
    }

    /// Writes an audit entry with the object ownership and the ACL that CreateBucket has set, if the bucket has ACLs enabled.
    pub(super) fn note_sharing(&self, bucket: &Bucket) {
        if bucket.sharing.has_lists() {
            let ownership = bucket
                .sharing
                .ownership
                .map_or("none", ObjectOwnership::name);
            let acl = self.parameters.acl.as_ref().map(ToString::to_string);
            let acl = acl.as_deref().unwrap_or("private");
            self.audit_change(bucket, &format!("{ownership}, {acl}"));
        }
    }
}
