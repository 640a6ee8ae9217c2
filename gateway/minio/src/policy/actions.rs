//! For each of Ringfort's permissions, the actions that MinIO checks for the same requests.

use super::document::{Effect, Statement};
use ringfort_policy::matches_wildcards;

/// The resource that a permission is checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Bucket,
    Object,
    /// Ringfort checks the object, but MinIO its bucket.
    ObjectByBucket,
}

/// One of Ringfort's permissions.
#[derive(Clone, Copy)]
pub(super) struct Permission {
    pub(super) name: &'static str,
    pub(super) scope: Scope,
    /// MinIO needs all of these.
    checked_as: &'static [&'static str],
}

/// MinIO checks these under their own names.
#[rustfmt::skip]
const SAME: &[(Scope, &[&str])] = &[
    (Scope::Bucket, &[
        "CreateBucket", "DeleteBucket", "DeleteBucketPolicy", "GetBucketLocation", "GetBucketNotification",
        "GetBucketObjectLockConfiguration", "GetBucketPolicy", "GetBucketPolicyStatus", "GetBucketTagging", "GetBucketVersioning",
        "GetEncryptionConfiguration", "GetLifecycleConfiguration", "GetReplicationConfiguration", "ListAllMyBuckets", "ListBucket",
        "ListBucketMultipartUploads", "PutBucketNotification", "PutBucketObjectLockConfiguration", "PutBucketPolicy",
        "PutBucketTagging", "PutBucketVersioning", "PutEncryptionConfiguration", "PutLifecycleConfiguration",
        "PutReplicationConfiguration", "ListenBucketNotification",
    ]),
    (Scope::Object, &[
        "AbortMultipartUpload", "BypassGovernanceRetention", "DeleteObject", "DeleteObjectTagging", "GetObject",
        "GetObjectAttributes", "GetObjectLegalHold", "GetObjectRetention", "GetObjectTagging", "ListMultipartUploadParts",
        "PutObject", "PutObjectLegalHold", "PutObjectRetention", "PutObjectTagging",
    ]),
];

/// MinIO's actions, and the permissions that they stand for. Settings that MinIO lacks go with the bucket's policy.
#[rustfmt::skip]
const RENAMED: &[(Scope, &[&str], &[&str])] = &[
    (Scope::Object, &["GetObject"], &["GetObjectVersion"]),
    (Scope::Object, &["DeleteObject"], &["DeleteObjectVersion"]),
    (Scope::Object, &["GetObjectTagging"], &["GetObjectVersionTagging"]),
    (Scope::Object, &["PutObjectTagging"], &["PutObjectVersionTagging"]),
    (Scope::Object, &["DeleteObjectTagging"], &["DeleteObjectVersionTagging"]),
    (Scope::Object, &["GetObjectVersion", "GetObjectVersionAttributes"], &["GetObjectVersionAttributes"]),
    (Scope::ObjectByBucket, &["GetBucketPolicy"], &["GetObjectAcl", "GetObjectVersionAcl"]),
    (Scope::ObjectByBucket, &["PutBucketPolicy"], &["PutObjectAcl", "PutObjectVersionAcl"]),
    // One of the two is often enough: see `Listings`.
    (Scope::Bucket, &["ListBucket", "ListBucketVersions"], &["ListBucketVersions"]),
    (Scope::Bucket, &["GetBucketCors"], &["GetBucketCORS"]),
    (Scope::Bucket, &["PutBucketCors", "DeleteBucketCors"], &["PutBucketCORS"]),
    (Scope::Bucket, &["GetBucketTagging"], &["ListTagsForResource"]),
    (Scope::Bucket, &["PutBucketTagging"], &["TagResource", "UntagResource"]),
    (Scope::Bucket, &["GetBucketPolicy"], &[
        "GetAccelerateConfiguration", "GetBucketAcl", "GetBucketLogging", "GetBucketOwnershipControls",
        "GetBucketPublicAccessBlock", "GetBucketRequestPayment", "GetBucketWebsite",
    ]),
    (Scope::Bucket, &["PutBucketPolicy"], &[
        "DeleteBucketWebsite", "PutBucketAcl", "PutBucketOwnershipControls", "PutBucketPublicAccessBlock", "PutBucketWebsite",
    ]),
];

pub(super) fn permissions() -> impl Iterator<Item = Permission> {
    let same = SAME.iter().flat_map(|&(scope, names)| {
        names.iter().map(move |name| Permission {
            name,
            scope,
            checked_as: std::slice::from_ref(name),
        })
    });
    let renamed = RENAMED.iter().flat_map(|&(scope, checked_as, names)| {
        names.iter().map(move |name| Permission {
            name,
            scope,
            checked_as,
        })
    });
    same.chain(renamed)
}

/// Whether policies allow one listing action without the other.
///
/// MinIO lists versions for either action, but a service account and its parent must have the same one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Listings {
    only_current: bool,
    only_versions: bool,
}

impl Listings {
    pub(crate) fn add(&mut self, other: Self) {
        self.only_current |= other.only_current;
        self.only_versions |= other.only_versions;
    }
}

impl Statement {
    /// Whether MinIO applies the statement to this action.
    pub(super) fn names(&self, action: &str) -> bool {
        let has_actions = !self.action.is_empty() || !self.not_action.is_empty();
        has_actions
            && (self.action.is_empty() || includes(&self.action, action))
            && !includes(&self.not_action, action)
    }

    pub(super) fn listings(&self) -> Listings {
        let (current, versions) = (self.names("ListBucket"), self.names("ListBucketVersions"));
        Listings {
            only_current: current && !versions,
            only_versions: versions && !current,
        }
    }

    /// Whether the translation names this permission. `parent` describes the policies of a service account's user.
    pub(super) fn covers(&self, permission: Permission, parent: Listings) -> bool {
        let mut checked = permission.checked_as.iter();
        if self.effect == Effect::Deny {
            return checked.any(|action| self.names(action))
                || includes(&self.action, permission.name);
        }
        let lists_alike = || {
            let own = self.listings();
            own.only_current && !parent.only_versions || own.only_versions && !parent.only_current
        };
        checked.all(|action| self.names(action))
            || permission.name == "ListBucketVersions" && lists_alike()
    }

    /// MinIO ignores the resources of a statement whose actions match one of its admin API, as `*` does.
    pub(super) fn may_be_administrative(&self) -> bool {
        self.action.iter().any(|action| !action.starts_with("s3:"))
    }

    /// The actions that stand for nothing here.
    pub(super) fn foreign_actions(&self) -> Vec<&str> {
        // Other actions decide these requests, in MinIO as in the translation.
        let is_idle = |pattern: &str| pattern == "s3:HeadBucket" || pattern.starts_with("sts:");
        let is_known = |pattern: &str| {
            let mut names =
                permissions().flat_map(|it| it.checked_as.iter().copied().chain([it.name]));
            names.any(|name| matches_wildcards(pattern, &format!("s3:{name}")))
        };
        self.action
            .iter()
            .map(String::as_str)
            .filter(|it| !is_idle(it) && !is_known(it))
            .collect()
    }
}

/// MinIO compares with case, and takes `s3:GetObjectVersion` to include `s3:GetObject`.
fn includes(patterns: &[String], action: &str) -> bool {
    let full = format!("s3:{action}");
    patterns.iter().any(|pattern| {
        matches_wildcards(pattern, &full)
            || action == "GetObject" && pattern == "s3:GetObjectVersion"
    })
}
