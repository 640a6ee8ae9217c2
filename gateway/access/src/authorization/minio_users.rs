//! What MinIO's users may do although no policy says so. It depends on where the user or its policies came from, never
//! on the client.

use super::context::request_to;
use super::identity::{IdentityDecision, ask, may_administer, principal_of, verdict};
use ringfort_catalog::identity_rules::{IMPORT_PATH_PREFIX, SELF_SERVICE_TAG};
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_policy::{Context, Permission, Request, Verdict};

/// Whether the key belongs to a user from `mc` or from an import, or is a service account of a standalone key.
pub fn is_from_minio(key: &AccessKey) -> bool {
    if key.terms.user.is_none() {
        let notes = key.terms.notes.as_ref();
        return notes.is_some_and(|it| it.parent.is_some());
    }
    // An import's users are one level below the prefix.
    let is_imported = |arn: &str| {
        let path = arn.split_once(":user").map(|(_, path)| path);
        let rest = path.and_then(|it| it.strip_prefix(IMPORT_PATH_PREFIX));
        let digest = rest.and_then(|it| it.split_once('/'));
        digest.is_some_and(|(digest, _)| hex::decode(digest).is_ok())
    };
    has_tag(key) || principal_of(key).is_some_and(|user| is_imported(&user.arn))
}

/// Whether a policy from MinIO governs the key: one of its user's, or its own as a service account or a session.
pub fn has_minio_policy(key: &AccessKey) -> bool {
    let mut policies = principal_of(key).into_iter().flat_map(|it| &it.policies);
    policies.any(|it| it.is_from_minio) || has_minio_limit(key)
}

/// Whether a policy from MinIO limits what the key's other policies allow.
pub(super) fn has_minio_limit(key: &AccessKey) -> bool {
    let mut limits = principal_of(key).into_iter().flat_map(|it| &it.limits);
    limits.any(|it| it.is_from_minio) || has_own_minio_policy(key)
}

/// Whether the key is a service account with a policy of its own.
fn has_own_minio_policy(key: &AccessKey) -> bool {
    key.terms.policy.is_some() && is_from_minio(key)
}

/// Whether one of the key's policies that did not come from MinIO denies the request.
pub fn has_native_denial(key: &AccessKey, request: &Request<'_>) -> bool {
    // A service account's own policy is its first limit.
    let translated = usize::from(has_own_minio_policy(key));
    principal_of(key).is_some_and(|own| {
        let mut all = own.limits.iter().skip(translated).chain(&own.policies);
        all.any(|it| {
            !it.is_from_minio && matches!(verdict(&it.rules, key, request), Verdict::Denied(_))
        })
    })
}

/// Whether the key's user has [`SELF_SERVICE_TAG`], and nothing denies or limits this request. The caller checks that the request is
/// about that user.
pub fn serves_itself(key: &AccessKey, request: &Request<'_>) -> bool {
    has_tag(key) && ask(key, request) == IdentityDecision::Silent
}

fn has_tag(key: &AccessKey) -> bool {
    let user = principal_of(key).filter(|_| key.terms.user.is_some());
    user.is_some_and(|user| user.tags.iter().any(|(name, _)| name == SELF_SERVICE_TAG))
}

/// Picks the buckets that MinIO shows to a key without `s3:ListAllMyBuckets`.
pub struct BucketFilter<'a> {
    key: &'a AccessKey,
    context: Context,
}

impl<'a> BucketFilter<'a> {
    /// `context`: that of a request without parameters. Conditions see a listing of a bucket's top folder.
    pub fn new(key: &'a AccessKey, context: Context) -> Self {
        let context = context.with("s3:prefix", "").with("s3:delimiter", "/");
        Self { key, context }
    }

    /// Whether the key may list or locate the bucket.
    pub fn reads(&self, bucket: &Bucket) -> bool {
        self.allows(Permission::ListBucket, bucket, None)
            || self.allows(Permission::GetBucketLocation, bucket, None)
    }

    /// Whether it may upload to the bucket's top folder.
    pub fn writes(&self, bucket: &Bucket) -> bool {
        self.allows(Permission::PutObject, bucket, Some(""))
    }

    /// A bucket's policy can hide the bucket, but not reveal it.
    fn allows(&self, permission: Permission, bucket: &Bucket, object: Option<&str>) -> bool {
        let asked = request_to(permission, bucket, object);
        let asked = asked.with(Some(self.key), &self.context);
        let verdict = bucket.policy.as_ref().map(|it| it.rules.judge(&asked));
        bucket.owner == self.key.owner
            && may_administer(self.key, &asked)
            && !matches!(verdict, Some(Verdict::Denied(_)))
    }
}
