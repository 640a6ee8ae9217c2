//! GetBucketAcl, PutBucketAcl (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketAcl.html>), GetObjectAcl and
//! PutObjectAcl. Also handles the ACL headers of other requests.
//!
//! With `BucketOwnerEnforced`, ACLs are disabled and the bucket's owner has full control. Requesting exactly that ACL succeeds,
//! and any other is refused, as on S3. A gateway that stands in for MinIO ignores the ACL of a new object or bucket instead.

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_s3::access_list::{CANNED, CannedAcl, RequestedAcl, no_access_list, of_new_object};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::xml::access_control::{read_access_control, write_access_control};
use ringfort_types::access_list::{AccessList, set_access_list};
use ringfort_types::manifest::{Extensions, ObjectHead};

/// Returns the bucket's ACL.
pub(super) fn get_bucket_acl(bucket: &Bucket) -> Response {
    xml(write_access_control(&bucket.sharing.list))
}

/// Returns an object's ACL.
pub(super) async fn get_object_acl(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let found = request.find(bucket, false).await?;
    let list = bucket.list_of(&found.head.extensions);
    Ok(xml(write_access_control(&list)))
}

/// Replaces the bucket's ACL.
pub(super) async fn put_bucket_acl(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let Some((owner, asked)) = request.requested_acl(bucket, document).await? else {
        return Ok(empty(StatusCode::OK));
    };
    check_owner(owner.as_deref(), &bucket.owner)?;
    let list = asked.list(&bucket.owner, &bucket.owner)?;
    request.gateway.catalog().set_list(bucket, &list).await?;
    request.audit_change(bucket, &asked.to_string());
    Ok(empty(StatusCode::OK))
}

/// Replaces an object's ACL, and changes nothing else about it.
pub(super) async fn put_object_acl(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let Some((owner, asked)) = request.requested_acl(bucket, document).await? else {
        request.find(bucket, false).await?;
        return Ok(empty(StatusCode::OK));
    };

    let named = request.routed.version.as_ref();
    let object = request.object(bucket)?;
    let invocation = object
        .invocation()
        .with_version(named)
        .with_acl(&asked)
        .digest();

    let access = request.access();
    let context = request.context(bucket, &access, None).await?;
    let change = |head: &mut ObjectHead| {
        let before = bucket.list_of(&head.extensions);
        request.permit(bucket, &access, &before, &context)?;
        check_owner(owner.as_deref(), &before.owner)?;
        request.check_replaced(|| write_access_control(&before))?;
        let list = asked.list(&before.owner, &bucket.owner)?;
        set_access_list(&mut head.extensions, &list, &bucket.owner);
        Ok(list != before)
    };

    let changed = object
        .relabel(named, &WriteCondition::None, invocation, change)
        .await?;
    request.audit_version_change(bucket, object.key, &changed, &asked.to_string());
    Ok(empty(StatusCode::OK))
}

/// Reads the requested ACL from the headers or the document. Also returns the owner, if the document names one.
fn asked(
    in_headers: Option<&RequestedAcl>,
    document: &Bytes,
) -> Result<(Option<String>, RequestedAcl), S3Error> {
    match (in_headers.cloned(), document.is_empty()) {
        (Some(asked), true) => Ok((None, asked)),
        (Some(_), false) => Err(ErrorCode::UnexpectedContent.into()),
        (None, false) => read_access_control(document).map(|(owner, asked)| (Some(owner), asked)),
        (None, true) => {
            Err(S3Error::new(ErrorCode::MissingSecurityHeader)
                .with_extra("MissingHeaderName", CANNED))
        }
    }
}

fn check_owner_only_acl(
    operation: Operation,
    named: Option<&str>,
    asked: &RequestedAcl,
    owner: &str,
) -> Result<(), S3Error> {
    let is_owner = named.is_none_or(|named| named == owner);
    match is_owner && asked.is_owners_alone(owner) {
        true => Ok(()),
        false => Err(no_access_list(operation)),
    }
}

/// Refuses a public ACL if the bucket's public access block forbids those.
pub(super) fn refuse_public(bucket: &Bucket, asked: &RequestedAcl) -> Result<(), S3Error> {
    let is_blocked = bucket.access_block().block_acls;
    match is_blocked && asked.is_public() {
        true => Err(ErrorCode::AccessDenied.into()),
        false => Ok(()),
    }
}

/// Refuses an ACL that names a different owner, because an ACL cannot change the owner.
fn check_owner(named: Option<&str>, owner: &str) -> Result<(), S3Error> {
    match named.is_none_or(|named| named == owner) {
        true => Ok(()),
        false => Err(ErrorCode::AccessDenied.into()),
    }
}

impl RequestContext {
    /// Validates and returns the ACL that the request sets, with the owner if it names one. Returns `None` if there is nothing to
    /// do, because ACLs are disabled and the request asks for what already applies.
    async fn requested_acl(
        &self,
        bucket: &Bucket,
        document: &Bytes,
    ) -> Result<Option<(Option<String>, RequestedAcl)>, OperationError> {
        let (owner, asked) = asked(self.parameters.acl.as_ref(), document)?;
        if !bucket.sharing.has_lists() {
            let operation = self.routed.operation;
            check_owner_only_acl(operation, owner.as_deref(), &asked, &bucket.owner)?;
            return Ok(None);
        }
        if let Some(owner) = &owner {
            self.check_account(owner, &bucket.owner).await?;
        }
        self.check_requested_acl(bucket, &asked).await?;
        Ok(Some((owner, asked)))
    }

    /// Refuses an ACL that the bucket does not allow, or that names an unknown grantee.
    async fn check_requested_acl(
        &self,
        bucket: &Bucket,
        asked: &RequestedAcl,
    ) -> Result<(), OperationError> {
        refuse_public(bucket, asked)?;
        self.check_accounts(asked, &bucket.owner).await
    }

    /// Refuses grants to accounts that do not exist. The requester's account and the bucket owner's need no lookup.
    pub(super) async fn check_accounts(
        &self,
        asked: &RequestedAcl,
        bucket_owner: &str,
    ) -> Result<(), OperationError> {
        for account in asked.accounts() {
            self.check_account(account, bucket_owner).await?;
        }
        Ok(())
    }

    async fn check_account(&self, account: &str, bucket_owner: &str) -> Result<(), OperationError> {
        let is_known = [self.account(), bucket_owner].contains(&account);
        match is_known || self.gateway.catalog().has_account(account).await? {
            true => Ok(()),
            false => {
                let refused = S3Error::invalid_argument("Invalid id", "CanonicalUser/ID", account);
                Err(refused.into())
            }
        }
    }

    /// Refuses the ACL in the request's headers if the bucket does not allow it, or if it names an unknown grantee.
    pub(super) async fn check_acl(&self, bucket: &Bucket) -> Result<(), OperationError> {
        let is_guest = |key: &AccessKey| key.owner != bucket.owner && !key.list_grants(bucket);
        match &self.parameters.acl {
            Some(asked) if bucket.sharing.has_lists() => {
                Box::pin(self.check_requested_acl(bucket, asked)).await
            }
            // If a writer from another account asks for the ACL `private`, it wants to keep the bucket's owner from reading the
            // object. That is impossible with ACLs disabled, so refuse the request.
            Some(RequestedAcl::Canned(CannedAcl::Private))
                if self.key.as_deref().is_some_and(is_guest) =>
            {
                Err(no_access_list(self.routed.operation).into())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses the ACL of a new object or bucket with ACLs disabled, unless it changes nothing or the gateway ignores it.
    pub(super) fn check_disabled_acl(&self, owner: &str) -> Result<(), S3Error> {
        match &self.parameters.acl {
            Some(asked) if !self.gateway.config().ignore_disabled_acls => {
                check_owner_only_acl(self.routed.operation, None, asked, owner)
            }
            _ => Ok(()),
        }
    }

    /// Whether the ACL of a new object or bucket is accepted and has no effect, in a bucket with this ownership.
    pub(super) fn ignores_acl(&self, ownership: Option<ObjectOwnership>) -> bool {
        self.gateway.config().ignore_disabled_acls
            && ownership == Some(ObjectOwnership::BucketOwnerEnforced)
    }

    /// Adds a new object's owner and ACL to its metadata, `labels`.
    pub(super) fn add_acl(&self, bucket: &Bucket, labels: &mut Extensions) -> Result<(), S3Error> {
        let asked = self.parameters.acl.as_ref();
        if !bucket.sharing.has_lists() {
            // Reset the ACL, because an earlier call may have set one before the bucket's ACLs were disabled.
            set_access_list(labels, &AccessList::private(&bucket.owner), &bucket.owner);
            return self.check_disabled_acl(&bucket.owner);
        }
        if let Some(asked) = asked {
            refuse_public(bucket, asked)?;
        }
        let ownership = bucket.sharing.ownership;
        // An anonymous upload belongs to the bucket owner.
        let writer = self.key.as_ref().map_or(&bucket.owner, |key| &key.owner);
        let list = of_new_object(ownership, asked, writer, &bucket.owner)?;
        set_access_list(labels, &list, &bucket.owner);
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_in_the_headers_or_in_a_document() {
        let canned = RequestedAcl::Canned(CannedAcl::Private);
        let xml = Bytes::from_static(
            b"<AccessControlPolicy><Owner><ID>me</ID></Owner><AccessControlList/></AccessControlPolicy>",
        );
        let check = |headers: Option<&RequestedAcl>, document: &Bytes| {
            let asked = asked(headers, document).map_err(|error| error.code);
            asked.map(|(owner, _)| owner)
        };
        assert_eq!(check(Some(&canned), &Bytes::new()), Ok(None));
        assert_eq!(check(None, &xml), Ok(Some("me".to_owned())));
        assert_eq!(
            check(Some(&canned), &xml),
            Err(ErrorCode::UnexpectedContent)
        );
        assert_eq!(
            check(None, &Bytes::new()),
            Err(ErrorCode::MissingSecurityHeader)
        );
    }

    #[test]
    fn no_list_names_another_owner() {
        let full = RequestedAcl::Canned(ringfort_s3::access_list::CannedAcl::Private);
        let check = |named| {
            let checked = check_owner_only_acl(Operation::PutBucketAcl, named, &full, "me");
            checked.map_err(|error| error.code)
        };
        assert_eq!((check(None), check(Some("me"))), (Ok(()), Ok(())));
        assert_eq!(
            check(Some("you")),
            Err(ErrorCode::AccessControlListNotSupported)
        );
        assert!(check_owner(Some("me"), "me").is_ok());
        assert!(check_owner(Some("you"), "me").is_err());
    }
}
