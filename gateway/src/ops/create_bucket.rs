//! CreateBucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CreateBucket.html>).

use super::bucket_lock::require_locks;
use super::head_bucket::BUCKET_ARN;
use super::{Call, put_header};
use crate::authorization::identity::{self, Own};
use crate::catalog::{AccessKey, Created};
use crate::exchange::{Answer, Failure, empty};
use crate::s3::error::{ErrorCode, S3Error};
use crate::s3::object_lock::{BUCKET_LOCK, is_on};
use crate::s3::unsupported::check_namespace;
use crate::s3::xml::read_create_bucket::{check_location, read_create_bucket};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use ringfort_wire::locks::BucketLock;

/// In this region S3 answers a second creation by the same owner with 200, elsewhere with 409.
const LENIENT_REGION: &str = "us-east-1";

/// Headers that need an extra permission from requesters governed by policies: the header, the value that asks for nothing, and
/// the action.
const BY_HEADER: [(&str, &str, &str); 4] = [
    ("x-amz-acl", "private", "s3:PutBucketAcl"),
    (
        "x-amz-object-ownership",
        "",
        "s3:PutBucketOwnershipControls",
    ),
    (BUCKET_LOCK, "false", "s3:PutBucketVersioning"),
    (BUCKET_LOCK, "false", "s3:PutBucketObjectLockConfiguration"),
];

/// The actions that the headers need.
fn asked_by(headers: &HeaderMap) -> impl Iterator<Item = &'static str> {
    let is_asked = |name: &str, nothing: &str| {
        let mut values = headers.get_all(name).iter();
        values.any(|value| !value.as_bytes().eq_ignore_ascii_case(nothing.as_bytes()))
    };
    let asked = BY_HEADER
        .iter()
        .filter(move |(name, nothing, _)| is_asked(name, nothing));
    let mut names = headers.keys().map(http::HeaderName::as_str);
    let has_grants = names.any(|name| name.starts_with("x-amz-grant-"));
    let asked = asked.map(|(_, _, action)| *action);
    asked.chain(has_grants.then_some("s3:PutBucketAcl"))
}

fn may(call: &Call, key: &AccessKey, action: &str, name: &str) -> bool {
    match call.ask_in_account(key, action, name) {
        Own::Allowed(_) => true,
        Own::ByRole => identity::may_create(key, name),
        Own::Denied(_) | Own::Silent | Own::Outside(_) => false,
    }
}

fn may_create(call: &Call, key: &AccessKey, name: &str) -> bool {
    let may = |action| may(call, key, action, name);
    may("s3:CreateBucket") && asked_by(call.headers()).all(may)
}

/// Creates the bucket. If its owner creates it again, only its ACL changes; if the result would differ from what the client asks
/// for, the request is refused.
pub(super) async fn create_bucket(call: &Call, document: &Bytes) -> Result<Answer, Failure> {
    let name = call
        .routed
        .bucket
        .as_ref()
        .ok_or(ErrorCode::InvalidBucketName)?;
    let key = call.signer()?;
    if !may_create(call, key, name.as_str()) {
        return Err(ErrorCode::AccessDenied.into());
    }
    check_namespace(call.headers(), name.as_str())?;
    let region = &call.gateway.config().region;
    let asked = read_create_bucket(document).map_err(|error| match call.unknown_host() {
        // The document may be an object's body.
        Some(host) => host.explain(error),
        None => error,
    })?;
    check_location(asked.location.as_deref(), region)?;
    if !asked.tags.is_empty() && !may(call, key, "s3:TagResource", name.as_str()) {
        return Err(ErrorCode::AccessDenied.into());
    }
    call.require_tags(&asked.tags)?;
    let catalog = call.gateway.catalog();
    let sharing = call.new_sharing().await?;
    let lock = is_on(call.headers(), BUCKET_LOCK)?.then(BucketLock::default);
    if lock.is_some() {
        require_locks(catalog)?;
    }
    let refused = |code: ErrorCode| S3Error::new(code).with_extra("BucketName", name.as_str());
    let owner = &key.owner;
    match catalog
        .create_bucket(name, owner, &asked.tags, lock.as_ref(), &sharing)
        .await?
    {
        Created::New(_) => {}
        Created::AlreadyYours(there) => {
            // A bucket with other tags, or without the requested object lock, is not what the client expects.
            let is_meant = region == LENIENT_REGION
                && asked.tags.is_empty()
                && (lock.is_none() || there.lock.is_some())
                && call.share_again(&there, &sharing).await?;
            if !is_meant {
                return Err(refused(ErrorCode::BucketAlreadyOwnedByYou).into());
            }
        }
        Created::Exists => return Err(refused(ErrorCode::BucketAlreadyExists).into()),
    }
    let mut answer = empty(StatusCode::OK);
    put_header(
        answer.headers_mut(),
        "location",
        &format!("/{}", name.as_str()),
    );
    put_header(answer.headers_mut(), BUCKET_ARN, &name.arn());
    Ok(answer)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn what_is_the_case_anyway_needs_no_permission() {
        let asked = |name: &'static str, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            asked_by(&headers).collect::<Vec<_>>()
        };
        assert!(asked("x-amz-acl", "private").is_empty());
        assert!(asked(BUCKET_LOCK, "False").is_empty());
        assert_eq!(asked("x-amz-acl", "public-read"), ["s3:PutBucketAcl"]);
        assert_eq!(asked("x-amz-grant-read", "id=a"), ["s3:PutBucketAcl"]);
        assert_eq!(asked(BUCKET_LOCK, "true").len(), 2);
        let enforced = asked("x-amz-object-ownership", "BucketOwnerEnforced");
        assert_eq!(enforced, ["s3:PutBucketOwnershipControls"]);
    }
}
