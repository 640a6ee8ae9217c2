//! GetBucketPolicy, PutBucketPolicy
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketPolicy.html>), DeleteBucketPolicy and GetBucketPolicyStatus.

use super::{RequestContext, bucket_error};
use crate::exchange::{Response, ResponseBody, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, BucketPolicy, IdentityError};
use ringfort_minio::bucket_policy as minio_policy;
use ringfort_policy::Policy;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::write_bucket::policy_status;

/// Shows the policy as it was set. MinIO's clients get MinIO's text in place of its translation.
pub(super) fn get(request: &RequestContext, bucket: &Bucket) -> Result<Response, OperationError> {
    let Some(policy) = &bucket.policy else {
        return Err(bucket_error(ErrorCode::NoSuchBucketPolicy, bucket).into());
    };
    let text = minio_policy::shown(request.dialect, bucket).unwrap_or_else(|| policy.text.clone());
    let mut response = Response::new(ResponseBody::Full(text.into()));
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    Ok(response)
}

/// Replaces the policy. Once this returns, it applies to every request.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let malformed = |why: String| S3Error::with_message(ErrorCode::MalformedPolicy, why);
    let text = std::str::from_utf8(document)
        .map_err(|error| malformed(format!("The policy is not UTF-8: {error}")))?;
    let tidied = ringfort_minio::documents::tidy_policy(request.dialect, document);
    let written = tidied.as_deref().unwrap_or(text);
    let follows_minio = request.gateway.config().translates_policies;
    let translated = minio_policy::translate(request.dialect, bucket, written, follows_minio)
        .map_err(malformed)?;
    let text = translated
        .as_ref()
        .map_or(written, |it| it.document.as_str());
    let policy = Policy::parse(text, bucket.name.as_str())
        .map_err(|error| malformed(format!("The policy is not valid. {error}")))?;

    let previous = bucket.policy.as_ref().map(|policy| &policy.rules);
    // MinIO accepts such a denial, and a translation can split one off from a sound statement.
    if let Some(why) = policy
        .new_dead_denial(previous)
        .filter(|_| translated.is_none())
    {
        return Err(malformed(format!("The policy is not valid. {why}")).into());
    }
    let block = bucket.access_block();
    if block.block_policy && policy.is_public() {
        return Err(S3Error::access_denied(
            "The policy is public, and the bucket's public access block refuses public policies.",
        )
        .into());
    }

    let catalog = request.gateway.catalog();
    let rules = match catalog.admit_policy(policy, previous).await {
        Ok(rules) => rules,
        Err(IdentityError::Catalog(error)) => return Err(error.into()),
        Err(error) => return Err(malformed(format!("The policy is not valid. {error}")).into()),
    };

    let policy = BucketPolicy {
        text: text.to_owned(),
        rules,
    };
    match &translated {
        Some(it) => {
            catalog
                .set_translated_policy(bucket, &policy, &it.source)
                .await?
        }
        None => catalog.set_policy(bucket, Some(&policy)).await?,
    }
    request.audit_change(bucket, text);
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Removes the policy. Succeeds even if there is none.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    request.gateway.catalog().set_policy(bucket, None).await?;
    request.audit_change(bucket, "none");
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Says whether the bucket's policy or its ACL makes anything public.
pub(super) fn get_bucket_policy_status(bucket: &Bucket) -> Response {
    let policy = bucket.policy.as_ref();
    let ignores_acls = bucket.access_block().ignore_acls;
    let by_acl = !ignores_acls && bucket.sharing.list.is_public();
    xml(policy_status(
        by_acl || policy.is_some_and(|it| it.rules.is_public()),
    ))
}
