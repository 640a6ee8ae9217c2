//! What is special about a bucket, in a word each.

use ringfort_admin_api::policy::PublicAccess;
use ringfort_catalog::Bucket;
use ringfort_s3::versioning::Versioning;

/// The traits that the caller could also learn from S3.
pub(crate) fn visible(
    bucket: &Bucket,
    access: &PublicAccess,
    may: impl Fn(&str) -> bool,
) -> Vec<String> {
    let settings = &bucket.settings;
    // An ACL for all who have signed in counts as public too.
    let is_public =
        !access.rules.is_empty() || access.honours_acls && bucket.sharing.list.is_public();
    let mut replication = settings.replication.iter().flat_map(|it| &it.rules);
    #[rustfmt::skip]
    let traits = [
        ("public", is_public, "s3:GetBucketPolicyStatus"),
        ("website", settings.website.is_some(), "s3:GetBucketWebsite"),
        ("versioned", bucket.versioning == Versioning::Enabled, "s3:GetBucketVersioning"),
        ("locked", bucket.lock.is_some(), "s3:GetBucketObjectLockConfiguration"),
        ("encrypted", settings.encryption.is_some(), "s3:GetEncryptionConfiguration"),
        ("replicated", replication.any(|it| it.is_enabled), "s3:GetReplicationConfiguration"),
        ("has-replicas", bucket.has_replicas, "s3:GetReplicationConfiguration"),
        ("sends-events", !bucket.notifications.rules.is_empty(), "s3:GetBucketNotification"),
        ("importing", bucket.is_closed() && !bucket.is_being_cloned(), "s3:ListBucket"),
        ("cloning", bucket.is_being_cloned(), "s3:ListBucket"),
        ("read-only", !bucket.accepts_writes(), "s3:ListBucket"),
    ];
    let shown = traits
        .into_iter()
        .filter(|(_, applies, action)| *applies && may(action));
    shown.map(|(name, ..)| name.to_owned()).collect()
}
