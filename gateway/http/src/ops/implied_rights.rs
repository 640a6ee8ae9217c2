//! The rights that a request needs only in name: for a header that changes nothing, and for what MinIO's policies imply.
//!
//! These rules apply when a request is authorized, so they hold for every stored translation.

use super::RequestContext;
use super::authorize::RequestedAccess;
use ringfort_access::authorization::minio_users::{has_minio_policy, has_native_denial};
use ringfort_access::authorization::{AccessList, Decision, Permission, request_to};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_policy::Context;
use ringfort_s3::error::ErrorCode;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;

impl RequestContext {
    /// Whether an upload or a copy may do without this permission.
    pub(super) fn is_implied(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        permission: Permission,
        list: &AccessList<'_>,
        context: &Context,
    ) -> bool {
        use Permission::{GetObjectTagging, GetObjectVersionTagging, PutObjectTagging};
        let decide = |it, context: &Context| self.decide(bucket, access, it, list, context);
        match (permission, &self.parameters.acl) {
            _ if !self.routed.operation.describes_object() => false,
            // This ACL shows the object to nobody but its writer and the bucket's owner. MinIO has no `s3:PutObjectAcl`: in a
            // translated policy, its denial stands for one of `s3:PutBucketPolicy`, which never stopped an upload.
            (Permission::PutObjectAcl, Some(acl))
                if acl.is_owners_alone(&bucket.owner)
                    || self.ignores_acl(bucket.sharing.ownership) =>
            {
                match (decide(permission, context), self.key.as_deref()) {
                    (Decision::DeniedByOwn(_), Some(key)) if self.follows_minio(bucket) => {
                        let asked =
                            request_to(permission, bucket, access.key.map(ObjectKey::as_str));
                        !has_native_denial(key, &asked.with(Some(key), context))
                    }
                    (other, _) => !other.is_explicit_denial(),
                }
            }
            // A translated policy allows tags in PutObject. MinIO asks no more of a multipart upload, or of a copy with tags.
            (PutObjectTagging | GetObjectTagging | GetObjectVersionTagging, _) => {
                let mut as_upload = context.clone();
                as_upload.remove("s3:ObjectCreationOperation");
                as_upload.add("s3:ObjectCreationOperation", "true");
                self.follows_minio(bucket)
                    && !decide(permission, context).is_explicit_denial()
                    && decide(PutObjectTagging, &as_upload).is_allowed()
            }
            _ => false,
        }
    }

    /// Whether the requester's rights in this bucket were translated from MinIO. For an anonymous request, the sign is the
    /// condition that the import adds to a bucket's policy.
    pub(super) fn follows_minio(&self, bucket: &Bucket) -> bool {
        match &self.key {
            Some(key) => key.owner == bucket.owner && has_minio_policy(key),
            None => self.asks_for(bucket, "aws:principaltype"),
        }
    }

    /// Whether the access names the version that a request without a version id would reach.
    #[boxed]
    pub(super) async fn names_current(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
    ) -> Result<bool, OperationError> {
        let (Some(key), Some(version), None) = (access.key, access.version, bucket.as_of) else {
            return Ok(false);
        };
        let object = self.gateway.objects().object(self, bucket, key);
        match object.find(None, false).await {
            Ok(found) => Ok(found.version.as_str() == version.as_str()),
            Err(OperationError::Refused(error)) if error.code != ErrorCode::SlowDown => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Whether the request asks to bypass governance retention in this access, and has the right to. Many clients ask with
    /// every deletion, so only a retention in the way makes the request fail without that right.
    pub(super) async fn may_bypass(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
    ) -> Result<bool, OperationError> {
        if !self.parameters.bypasses_governance {
            return Ok(false);
        }
        let mut bypass = access.clone();
        bypass.permissions = vec![Permission::BypassGovernanceRetention];
        match Box::pin(self.authorize(bucket, &bypass)).await {
            Err(OperationError::Refused(_)) => Ok(false),
            decided => decided.map(|()| true),
        }
    }
}
