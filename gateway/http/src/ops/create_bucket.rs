//! CreateBucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CreateBucket.html>).

use super::head_bucket::BUCKET_ARN;
use super::{RequestContext, put_header};
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_access::authorization::identity::{self, IdentityDecision};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AccessKey, CreateOutcome, Role};
use ringfort_minio::extension::Extension;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::unsupported::check_namespace;
use ringfort_s3::xml::read_create_bucket::check_location;
use ringfort_types::locks::BucketLock;

/// The region in which S3 returns 200 if an owner creates its existing bucket again. All other regions return 409.
const LENIENT_REGION: &str = "us-east-1";

const SET_ACL: &str = "s3:PutBucketAcl";
const SET_OWNERSHIP: &str = "s3:PutBucketOwnershipControls";

/// Returns the permissions that a CreateBucket request needs, besides `s3:CreateBucket`. Naming a default needs none.
fn asked_by(
    parameters: &Parameters,
    owner: &str,
    default: ObjectOwnership,
) -> impl Iterator<Item = &'static str> {
    let is_private = parameters.acl.iter().all(|it| it.is_owners_alone(owner));
    let is_default = parameters.ownership.is_none_or(|it| it == default);
    let actions = [
        (!is_private, SET_ACL),
        (!is_default, SET_OWNERSHIP),
        (parameters.locks_bucket, "s3:PutBucketVersioning"),
        (
            parameters.locks_bucket,
            "s3:PutBucketObjectLockConfiguration",
        ),
        (!parameters.bucket_tags.is_empty(), "s3:TagResource"),
    ];
    actions
        .into_iter()
        .filter_map(|(is_asked, action)| is_asked.then_some(action))
}

fn may(request: &RequestContext, key: &AccessKey, action: &str, name: &str) -> bool {
    // If ACLs are off by default, any other ownership enables them.
    let default = request.gateway.config().default_object_ownership;
    let enables_acls = action == SET_OWNERSHIP && default == ObjectOwnership::BucketOwnerEnforced;
    match request.decide_in_account(key, action, name) {
        IdentityDecision::Allowed(_) => true,
        IdentityDecision::ByRole if enables_acls => key.role == Role::Admin,
        IdentityDecision::ByRole => identity::may_create(key, name),
        IdentityDecision::Denied(_) | IdentityDecision::Silent | IdentityDecision::Outside(_) => {
            false
        }
    }
}

fn may_create(request: &RequestContext, key: &AccessKey, name: &str) -> bool {
    let may = |action| may(request, key, action, name);
    let default = request.gateway.config().default_object_ownership;
    let ignores_acl = request.ignores_acl(request.parameters.ownership.or(Some(default)));
    let mut asked = asked_by(&request.parameters, request.account(), default);
    may("s3:CreateBucket") && asked.all(|action| action == SET_ACL && ignores_acl || may(action))
}

/// Creates the bucket. If the requester already owns it, at most its ACL is updated. The request is refused if the existing
/// bucket would then still differ from what the client asked for.
pub(super) async fn create_bucket(request: &RequestContext) -> Result<Response, OperationError> {
    let name = request
        .routed
        .bucket
        .as_ref()
        .ok_or(ErrorCode::InvalidBucketName)?;
    let is_reserved =
        name.is_reserved_by_aws() && !request.gateway.config().allow_reserved_bucket_names;
    if is_reserved || name.alias().is_some() {
        let refusal = S3Error::new(ErrorCode::InvalidBucketName);
        return Err(refusal.with_extra("BucketName", name.as_str()).into());
    }

    let key = request.signer()?;
    if !may_create(request, key, name.as_str()) {
        return Err(ErrorCode::AccessDenied.into());
    }

    check_namespace(request.headers(), name.as_str())?;
    let region = request.gateway.catalog().region();
    let asked = &request.parameters;
    request
        .check_parameters()
        .map_err(|error| match request.unknown_host() {
            // The client may have sent a PutObject to `bucket.domain`, for a domain that is not configured. That looks like a
            // CreateBucket with the object's data as an invalid XML body, so add a hint to the error.
            Some(host) => host.explain(error),
            None => error,
        })?;
    if !request.gateway.config().allow_any_region {
        check_location(asked.location.as_deref(), region)?;
    }
    let catalog = request.gateway.catalog();
    let sharing = request.new_sharing().await?;
    let lock = asked.locks_bucket.then(BucketLock::default);

    let refused = |code: ErrorCode| S3Error::new(code).with_extra("BucketName", name.as_str());
    let owner = &key.owner;
    match catalog
        .create_bucket(name, owner, &asked.bucket_tags, lock.as_ref(), &sharing)
        .await?
    {
        CreateOutcome::New(bucket) => request.note_sharing(&bucket),
        CreateOutcome::AlreadyYours(there) => {
            // Report success only if the existing bucket is what the client asked for. That rules out a request with tags, and a
            // request for object lock that the bucket lacks.
            let is_forced = request.extension == Some(Extension::ForceCreate);
            let is_meant = (region == LENIENT_REGION || is_forced)
                && asked.bucket_tags.is_empty()
                && (lock.is_none() || there.lock.is_some())
                && request.share_again(&there, &sharing).await?;
            if !is_meant {
                return Err(refused(ErrorCode::BucketAlreadyOwnedByYou).into());
            }
        }
        CreateOutcome::Exists => return Err(refused(ErrorCode::BucketAlreadyExists).into()),
    }

    let mut response = empty(StatusCode::OK);
    put_header(
        response.headers_mut(),
        "location",
        &format!("/{}", name.as_str()),
    );
    put_header(response.headers_mut(), BUCKET_ARN, &name.arn());
    Ok(response)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use http::{HeaderMap, Method};
    use ringfort_s3::object_lock::BUCKET_LOCK;
    use ringfort_s3::route::route;

    #[test]
    fn what_is_the_case_anyway_needs_no_permission() {
        let asked = |name: &'static str, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            let routed = route(&Method::PUT, "/bkt", None, &headers, None, &[]).unwrap();
            let parameters = Parameters::parse(&routed, &headers, 0).unwrap();
            asked_by(&parameters, "owner", ObjectOwnership::BucketOwnerEnforced).collect::<Vec<_>>()
        };
        assert!(asked("x-amz-acl", "private").is_empty());
        assert!(asked(BUCKET_LOCK, "False").is_empty());
        assert_eq!(asked("x-amz-acl", "public-read"), ["s3:PutBucketAcl"]);
        assert_eq!(asked("x-amz-grant-read", "id=a"), ["s3:PutBucketAcl"]);
        assert_eq!(asked(BUCKET_LOCK, "true").len(), 2);
        let enforced = asked("x-amz-object-ownership", "BucketOwnerEnforced");
        assert!(enforced.is_empty());
        let writer = asked("x-amz-object-ownership", "ObjectWriter");
        assert_eq!(writer, ["s3:PutBucketOwnershipControls"]);
    }
}
