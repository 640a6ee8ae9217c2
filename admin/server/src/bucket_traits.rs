//! What is special about a bucket, in a word each.

use crate::caller::Caller;
use crate::{AdminState, policy};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::Bucket;
use ringfort_s3::versioning::Versioning;

/// The traits that the caller could also learn from S3.
pub(crate) fn visible(state: &AdminState, caller: &Caller, bucket: &Bucket) -> Vec<String> {
    let (settings, block) = (&bucket.settings, bucket.access_block());
    let rules = bucket.policy.as_ref().map(|it| &it.rules);
    let is_public = (!block.restrict && rules.is_some_and(|it| it.is_public()))
        || (!block.ignore_acls && bucket.sharing.has_lists() && bucket.sharing.list.is_public());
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
    let key = caller
        .key
        .as_deref()
        .filter(|_| !caller.has(Right::ReadAccounts));
    let facts = key.map(|key| caller.client.facts(state, key));
    let may = |action| {
        facts
            .as_ref()
            .is_none_or(|it| policy::allows(it, bucket, action))
    };
    let shown = traits
        .into_iter()
        .filter(|(_, applies, action)| *applies && may(*action));
    shown.map(|(name, ..)| name.to_owned()).collect()
}
