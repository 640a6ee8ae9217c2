//! Keeps MinIO's policies away from the versions that MinIO would not have kept.
//!
//! In MinIO, the right to read, list or delete objects covers their versions, and a translation says so. But Ringfort turns versioning
//! on by itself, for a pair of sites for example. What clients then delete or replace must stay out of reach, as it did in MinIO.
//! The current version stays within reach, because clients such as `mc` name it when they read.

use super::context::request_to;
use super::identity::{may_administer, principal_of, verdict};
use super::minio_users::{has_minio_limit, has_minio_policy};
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_policy::{Permission, Request, Verdict};
use ringfort_s3::versioning::Versioning;

/// A request has this key in its context if the version that it names is the current one. No policy can test it.
pub const IS_CURRENT: &str = "names-current-version";
/// Each statement of a bucket's translated policy tests this key.
const CALLER: &str = "aws:principaltype";

/// Whether the bucket may have versions that the requester's translated policies do not cover.
pub fn hides_versions(bucket: &Bucket, requester: Option<&AccessKey>) -> bool {
    if let Some(key) = requester {
        return bucket.has_unasked_versions && has_minio_policy(key);
    }
    // Without a source, nothing shows that MinIO had versions in this bucket.
    let source = bucket.policy_source.as_ref();
    let is_covered = source.is_some_and(|it| it.covers_versions) && !bucket.has_unasked_versions;
    bucket.versioning != Versioning::Unversioned
        && !is_covered
        && bucket
            .policy
            .as_ref()
            .is_some_and(|it| it.rules.asks_for(CALLER))
}

/// Whether a request reaches such versions, and only a translation allows it.
pub(super) fn withholds(
    bucket: &Bucket,
    requester: Option<&AccessKey>,
    asked: &Request<'_>,
) -> bool {
    let is_about_versions =
        asked.action.contains("Version") && !asked.action.ends_with("Versioning");
    if !is_about_versions
        || !hides_versions(bucket, requester)
        || !asked.context.get(IS_CURRENT).is_empty()
    {
        return false;
    }
    match requester {
        Some(key) => !may_keep_versions(bucket, key, asked) && !has_native_grant(key, asked),
        None => !has_native_public_grant(bucket, asked),
    }
}

/// Whoever may turn versioning on could have had these versions in MinIO too.
fn may_keep_versions(bucket: &Bucket, key: &AccessKey, asked: &Request<'_>) -> bool {
    let enabling = request_to(Permission::PutBucketVersioning, bucket, None);
    may_administer(key, &enabling.with(Some(key), asked.context))
}

fn has_native_grant(key: &AccessKey, asked: &Request<'_>) -> bool {
    let mut policies = principal_of(key).into_iter().flat_map(|it| &it.policies);
    !has_minio_limit(key)
        && policies.any(|it| {
            !it.is_from_minio && matches!(verdict(&it.rules, key, asked), Verdict::Allowed(..))
        })
}

fn has_native_public_grant(bucket: &Bucket, asked: &Request<'_>) -> bool {
    let mut context = asked.context.clone();
    context.remove(CALLER);
    let context = &context;
    let policy = bucket.policy.as_ref();
    let verdict = policy.map(|it| it.rules.judge(&Request { context, ..*asked }));
    matches!(verdict, Some(Verdict::Allowed(..)))
}
