//! For each of Ringfort's permissions, the actions that MinIO checks for the same requests.

use super::Reading;
use super::document::{Effect, Statement};
use ringfort_policy::{ResourceType, matches_wildcards};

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
    counterpart: Counterpart,
}

/// The actions that MinIO checks for the requests that need a permission here. It needs all of them.
#[derive(Clone, Copy)]
enum Counterpart {
    /// The one of the same name.
    Same,
    Actions(&'static [&'static str]),
    /// These, for the object's bucket.
    BucketActions(&'static [&'static str]),
    /// These, for a request that here shows policies nothing but the object's name.
    Replica(&'static [&'static str]),
}

/// The match is exhaustive: a new permission does not compile until it says what MinIO asks for instead. Otherwise, an
/// `Allow s3:*` would grant it, and no `Deny` would take it away.
#[rustfmt::skip]
const fn counterpart(permission: ringfort_policy::Permission) -> Counterpart {
    use Counterpart::{Actions, BucketActions, Replica, Same};
    use ringfort_policy::Permission::*;
    match permission {
        CreateBucket | DeleteBucket | DeleteBucketPolicy | GetBucketLocation | GetBucketNotification
        | GetBucketObjectLockConfiguration | GetBucketPolicy | GetBucketPolicyStatus | GetBucketTagging | GetBucketVersioning
        | GetEncryptionConfiguration | GetLifecycleConfiguration | GetReplicationConfiguration | ListAllMyBuckets | ListBucket
        | ListBucketMultipartUploads | PutBucketNotification | PutBucketObjectLockConfiguration | PutBucketPolicy
        | PutBucketTagging | PutBucketVersioning | PutEncryptionConfiguration | PutLifecycleConfiguration
        | PutReplicationConfiguration | ListenBucketNotification
        | AbortMultipartUpload | BypassGovernanceRetention | DeleteObject | DeleteObjectTagging | GetObject
        | GetObjectAttributes | GetObjectLegalHold | GetObjectRetention | GetObjectTagging | ListMultipartUploadParts
        | PutObject | PutObjectLegalHold | PutObjectRetention | PutObjectTagging | RestoreObject => Same,
        GetObjectVersion | ListObjectAnnotations => Actions(&["GetObject"]),
        DeleteObjectAnnotation => Actions(&["PutObject"]),
        DeleteObjectVersion => Actions(&["DeleteObject"]),
        GetObjectVersionTagging => Actions(&["GetObjectTagging"]),
        PutObjectVersionTagging => Actions(&["PutObjectTagging"]),
        DeleteObjectVersionTagging => Actions(&["DeleteObjectTagging"]),
        GetObjectVersionAttributes => Actions(&["GetObjectVersion", "GetObjectVersionAttributes"]),
        GetObjectAcl | GetObjectVersionAcl => BucketActions(&["GetBucketPolicy"]),
        PutObjectAcl | PutObjectVersionAcl => BucketActions(&["PutBucketPolicy"]),
        // One of the two is often enough: see `Listings`.
        ListBucketVersions => Actions(&["ListBucket", "ListBucketVersions"]),
        GetBucketCORS => Actions(&["GetBucketCors"]),
        PutBucketCORS => Actions(&["PutBucketCors", "DeleteBucketCors"]),
        ListTagsForResource => Actions(&["GetBucketTagging"]),
        TagResource | UntagResource => Actions(&["PutBucketTagging"]),
        // To MinIO, a replica is a plain write with further headers. Here, these alone show a key's versions, and set their locks.
        ReplicateObject => Replica(&["ReplicateObject", "PutObject", "GetObject", "PutObjectRetention", "PutObjectLegalHold"]),
        ReplicateTags => Replica(&["ReplicateTags", "PutObjectTagging", "DeleteObjectTagging"]),
        ReplicateDelete => Replica(&["ReplicateDelete", "DeleteObject"]),
        // Settings that MinIO lacks go with the bucket's policy.
        GetAccelerateConfiguration | GetAnalyticsConfiguration | GetBucketAbac | GetBucketAcl | GetBucketDefaultStorageClass
        | GetBucketLogging | GetBucketOwnershipControls | GetBucketPublicAccessBlock | GetBucketRequestPayment | GetBucketWebsite
        | GetIntelligentTieringConfiguration | GetInventoryConfiguration | GetMetricsConfiguration => Actions(&["GetBucketPolicy"]),
        DeleteBucketWebsite | PutAccelerateConfiguration | PutAnalyticsConfiguration | PutBucketAbac | PutBucketAcl
        | PutBucketDefaultStorageClass | PutBucketLogging | PutBucketOwnershipControls | PutBucketPublicAccessBlock
        | PutBucketRequestPayment | PutBucketWebsite | PutIntelligentTieringConfiguration | PutInventoryConfiguration
        | PutMetricsConfiguration => Actions(&["PutBucketPolicy"]),
    }
}

pub(super) fn permissions() -> impl Iterator<Item = Permission> {
    let of_s3 = ringfort_policy::Permission::ALL.iter().map(|&permission| {
        let counterpart = counterpart(permission);
        let scope = match (counterpart, permission.resource()) {
            (Counterpart::BucketActions(_), _) => Scope::ObjectByBucket,
            (_, ResourceType::Bucket) => Scope::Bucket,
            (_, ResourceType::Object) => Scope::Object,
        };
        Permission {
            name: permission.name(),
            scope,
            counterpart,
        }
    });
    of_s3.chain([Permission {
        name: "ForceDeleteBucket",
        scope: Scope::Bucket,
        counterpart: Counterpart::Same,
    }])
}

/// Whether a translation grants this action for the sake of others that MinIO checks instead.
pub(crate) fn is_derived(action: &str) -> bool {
    let mut derived = permissions().filter(|it| !matches!(it.counterpart, Counterpart::Same));
    derived.any(|it| action.strip_prefix("s3:") == Some(it.name))
}

impl Permission {
    fn checked_as(&self) -> &[&'static str] {
        match self.counterpart {
            Counterpart::Same => std::slice::from_ref(&self.name),
            Counterpart::Actions(actions)
            | Counterpart::BucketActions(actions)
            | Counterpart::Replica(actions) => actions,
        }
    }

    pub(super) const fn is_for_replicas(self) -> bool {
        matches!(self.counterpart, Counterpart::Replica(_))
    }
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
    /// Stands for any policies: listing versions then needs both actions.
    pub(super) const UNKNOWN: Self = Self {
        only_current: true,
        only_versions: true,
    };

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
    pub(super) fn covers(
        &self,
        permission: Permission,
        parent: Listings,
        reading: Reading,
    ) -> bool {
        let mut checked = permission.checked_as().iter();
        if self.effect == Effect::Deny {
            // MinIO looks for a denial of this action, also by `NotAction`, although it needs no `Allow`.
            let is_checked_too = permission.name == "DeleteObjectVersion";
            return checked.any(|action| self.names(action))
                || is_checked_too && self.names(permission.name)
                || includes(&self.action, permission.name);
        }
        if reading.is_silo && permission.name == "DeleteObjectVersion" {
            return self.names(permission.name);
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

    /// The permissions for replicas that the statement spells out, each with a sentence for the case that it is not granted.
    pub(super) fn replica_permissions(&self) -> impl Iterator<Item = (Permission, String)> {
        let is_spelled_out = |it: &Permission| {
            let mut patterns = self
                .action
                .iter()
                .filter(|it| it.starts_with("s3:Replicate"));
            patterns.any(|pattern| matches_wildcards(pattern, &format!("s3:{}", it.name)))
        };
        permissions().filter(is_spelled_out).map(|it| {
            let (name, others) = (it.name, it.checked_as()[1..].join(", s3:"));
            let reason = format!(
                "left out s3:{name}, which allows more here: it needs s3:{others} in the same statement, without a condition on the object"
            );
            (it, reason)
        })
    }

    /// The actions that stand for nothing here.
    pub(super) fn foreign_actions(&self) -> Vec<&str> {
        // Other actions decide these requests, in MinIO as in the translation.
        let is_idle = |pattern: &str| pattern == "s3:HeadBucket" || pattern.starts_with("sts:");
        let is_known = |pattern: &str| {
            permissions().any(|it| {
                let mut names = it.checked_as().iter().chain([&it.name]);
                names.any(|name| matches_wildcards(pattern, &format!("s3:{name}")))
            })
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
