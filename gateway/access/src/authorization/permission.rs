//! The permissions that each operation needs, by their names in policies
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/using-with-s3-policy-actions.html>).

use ringfort_s3::configuration::Configuration;
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::replication::ReplicaOperation;
use ringfort_s3::settings::Setting;
use std::slice::from_ref;

/// One of S3's permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permission {
    /// Its name in a policy, after `s3:`.
    pub name: &'static str,
    pub level: AccessLevel,
}

impl Permission {
    /// The permission with this name, such as `s3:GetObject`, if any operation needs it.
    pub fn find(name: &str) -> Option<Self> {
        let name = name.strip_prefix("s3:")?;
        let of_replicas = ReplicaOperation::ALL.map(Operation::Replica);
        let operations = Operation::served()
            .chain(of_replicas)
            .flat_map(|operation| {
                let of = |names_version| needed(operation, names_version, &Parameters::default());
                of(false).into_iter().chain(of(true))
            });
        let mut all = operations.chain([BYPASS]);
        all.find(|permission| permission.name.eq_ignore_ascii_case(name))
    }
}

/// The kind of right. The roles of access keys are defined in these terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessLevel {
    /// Reads or lists.
    Read,
    /// Changes objects or uploads.
    Write,
    /// Creates or removes buckets, and changes their settings.
    ManageBucket,
    /// Overrides what protects data from others: a lock, or who has access.
    Administer,
}

/// An operation's row: the permissions for a key's current object or the bucket, and those for a specific version.
struct OperationPermissions {
    level: AccessLevel,
    current: &'static [&'static str],
    of_version: &'static [&'static str],
}

const fn row(level: AccessLevel, names: &'static [&'static str]) -> OperationPermissions {
    versioned(level, names, names)
}

const fn versioned(
    level: AccessLevel,
    current: &'static [&'static str],
    of_version: &'static [&'static str],
) -> OperationPermissions {
    OperationPermissions {
        level,
        current,
        of_version,
    }
}

const fn level_to_change(setting: Setting) -> AccessLevel {
    if setting.spec().controls_access {
        AccessLevel::Administer
    } else {
        AccessLevel::ManageBucket
    }
}

/// What an operation itself needs. The match is exhaustive: a new operation does not compile without its row.
#[rustfmt::skip]
const fn table(operation: Operation) -> OperationPermissions {
    use AccessLevel::{Administer, ManageBucket, Read, Write};
    match operation {
        Operation::ListBuckets => row(Read, &["ListAllMyBuckets"]),
        Operation::CreateBucket => row(ManageBucket, &["CreateBucket"]),
        Operation::HeadBucket | Operation::ListObjects | Operation::ListObjectsV2 => row(Read, &["ListBucket"]),
        Operation::DeleteBucket => row(ManageBucket, &["DeleteBucket"]),
        Operation::GetBucketLocation => row(Read, &["GetBucketLocation"]),
        Operation::GetBucketVersioning => row(Read, &["GetBucketVersioning"]),
        Operation::PutBucketVersioning => row(ManageBucket, &["PutBucketVersioning"]),
        Operation::GetBucketLifecycleConfiguration => row(Read, &["GetLifecycleConfiguration"]),
        Operation::PutBucketLifecycleConfiguration | Operation::DeleteBucketLifecycle =>
            row(ManageBucket, &["PutLifecycleConfiguration"]),
        Operation::GetBucketNotificationConfiguration => row(Read, &["GetBucketNotification"]),
        Operation::PutBucketNotificationConfiguration => row(ManageBucket, &["PutBucketNotification"]),
        Operation::GetSetting(setting) => row(Read, from_ref(&setting.spec().actions[0])),
        Operation::PutSetting(setting) => row(level_to_change(setting), from_ref(&setting.spec().actions[1])),
        Operation::DeleteSetting(setting) => row(level_to_change(setting), from_ref(&setting.spec().actions[2])),
        Operation::GetObjectLockConfiguration => row(Read, &["GetBucketObjectLockConfiguration"]),
        Operation::PutObjectLockConfiguration => row(ManageBucket, &["PutBucketObjectLockConfiguration"]),
        Operation::GetBucketOwnershipControls => row(Read, &["GetBucketOwnershipControls"]),
        Operation::PutBucketOwnershipControls | Operation::DeleteBucketOwnershipControls =>
            row(Administer, &["PutBucketOwnershipControls"]),
        Operation::GetBucketAcl => row(Read, &["GetBucketAcl"]),
        Operation::PutBucketAcl => row(ManageBucket, &["PutBucketAcl"]),
        Operation::GetBucketPolicy => row(Read, &["GetBucketPolicy"]),
        Operation::PutBucketPolicy => row(Administer, &["PutBucketPolicy"]),
        Operation::DeleteBucketPolicy => row(Administer, &["DeleteBucketPolicy"]),
        Operation::GetBucketPolicyStatus => row(Read, &["GetBucketPolicyStatus"]),
        Operation::GetBucketTagging => row(Read, &["GetBucketTagging"]),
        Operation::PutBucketTagging | Operation::DeleteBucketTagging => row(ManageBucket, &["PutBucketTagging"]),
        Operation::ListTagsForResource => row(Read, &["ListTagsForResource"]),
        Operation::TagResource => row(ManageBucket, &["TagResource"]),
        Operation::UntagResource => row(ManageBucket, &["UntagResource"]),
        Operation::ListObjectVersions => row(Read, &["ListBucketVersions"]),
        Operation::ListMultipartUploads => row(Read, &["ListBucketMultipartUploads"]),
        // `s3:List*` includes the first, which must not show keys that a policy hides from listings.
        Operation::ListenBucketNotification => row(Read, &["ListenBucketNotification", "ListBucket"]),
        Operation::GetObject | Operation::HeadObject => versioned(Read, &["GetObject"], &["GetObjectVersion"]),
        Operation::GetObjectAttributes => versioned(
            Read, &["GetObject", "GetObjectAttributes"], &["GetObjectVersion", "GetObjectVersionAttributes"],
        ),
        Operation::GetObjectAcl => versioned(Read, &["GetObjectAcl"], &["GetObjectVersionAcl"]),
        Operation::PutObjectAcl => versioned(Write, &["PutObjectAcl"], &["PutObjectVersionAcl"]),
        Operation::GetObjectTagging => versioned(Read, &["GetObjectTagging"], &["GetObjectVersionTagging"]),
        Operation::PutObjectTagging => versioned(Write, &["PutObjectTagging"], &["PutObjectVersionTagging"]),
        Operation::DeleteObjectTagging => versioned(Write, &["DeleteObjectTagging"], &["DeleteObjectVersionTagging"]),
        Operation::GetObjectRetention => row(Read, &["GetObjectRetention"]),
        Operation::PutObjectRetention => row(Write, &["PutObjectRetention"]),
        Operation::GetObjectLegalHold => row(Read, &["GetObjectLegalHold"]),
        Operation::PutObjectLegalHold => row(Write, &["PutObjectLegalHold"]),
        Operation::RestoreObject => row(Write, &["RestoreObject"]),
        // For DeleteObjects, each entry needs it.
        Operation::DeleteObject | Operation::DeleteObjects =>
            versioned(Write, &["DeleteObject"], &["DeleteObjectVersion"]),
        // A copy also needs permission to read its source.
        Operation::PutObject | Operation::PostObject | Operation::CopyObject | Operation::CreateMultipartUpload
        | Operation::UploadPart
        | Operation::UploadPartCopy | Operation::CompleteMultipartUpload => row(Write, &["PutObject"]),
        Operation::AbortMultipartUpload => row(Write, &["AbortMultipartUpload"]),
        Operation::ListParts => row(Read, &["ListMultipartUploadParts"]),
        // A replica brings its own id and date, which no plain writer may choose.
        Operation::Replica(operation) => row(Administer, operation.actions()),
        Operation::GetPart => row(Read, &["GetObject"]),
        Operation::GetConfiguration(_) | Operation::PutConfiguration(_) | Operation::DeleteConfiguration(_)
        | Operation::Unsupported { .. } => row(Read, &[]),
    }
}

/// Needed to end governance retention early.
const BYPASS: Permission = Permission {
    name: "BypassGovernanceRetention",
    level: AccessLevel::Administer,
};

/// The permissions that an operation needs, for a version if one is named. All must be granted; an empty list allows nobody.
pub fn needed(
    operation: Operation,
    names_version: bool,
    parameters: &Parameters,
) -> Vec<Permission> {
    let row = match operation {
        Operation::GetConfiguration(setting) => {
            return vec![of_setting(setting, AccessLevel::Read)];
        }
        Operation::PutConfiguration(setting) | Operation::DeleteConfiguration(setting) => {
            let is_object = setting.of == ringfort_s3::configuration::SettingScope::Object;
            let level = if is_object {
                AccessLevel::Write
            } else {
                AccessLevel::ManageBucket
            };
            return vec![of_setting(setting, level)];
        }
        other => table(other),
    };
    let names = if names_version {
        row.of_version
    } else {
        row.current
    };
    let level = row.level;
    let mut permissions: Vec<Permission> = names
        .iter()
        .map(|name| Permission { name, level })
        .collect();
    if operation.describes_object() {
        let extras = [
            (!parameters.tags.is_empty(), "PutObjectTagging"),
            (parameters.lock.retention.is_some(), "PutObjectRetention"),
            (parameters.lock.legal_hold.is_some(), "PutObjectLegalHold"),
            (parameters.acl.is_some(), "PutObjectAcl"),
        ];
        let asked = extras.into_iter().filter(|(is_asked, _)| *is_asked);
        permissions.extend(asked.map(|(_, name)| Permission { name, level }));
    }
    if parameters.bypasses_governance {
        permissions.push(BYPASS);
    }
    permissions
}

/// The permission for an unsupported setting, which is named after that setting.
fn of_setting(setting: &Configuration, level: AccessLevel) -> Permission {
    let (read, write) = match setting.sub_resource {
        "accelerate" => ("GetAccelerateConfiguration", "PutAccelerateConfiguration"),
        "analytics" => ("GetAnalyticsConfiguration", "PutAnalyticsConfiguration"),
        "intelligent-tiering" => (
            "GetIntelligentTieringConfiguration",
            "PutIntelligentTieringConfiguration",
        ),
        "inventory" => ("GetInventoryConfiguration", "PutInventoryConfiguration"),
        "metrics" => ("GetMetricsConfiguration", "PutMetricsConfiguration"),
        _ => {
            let write = setting.put.or(setting.delete);
            (setting.operation, write.unwrap_or(setting.operation))
        }
    };
    let name = if level == AccessLevel::Read {
        read
    } else {
        write
    };
    Permission { name, level }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn names(
        operation: Operation,
        names_version: bool,
        headers: &[(&'static str, &str)],
    ) -> Vec<&'static str> {
        let headers = headers
            .iter()
            .map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap()))
            .collect();
        let routed = ringfort_s3::route::RoutedRequest {
            operation,
            bucket: None,
            key: None,
            version: None,
            query: Default::default(),
        };
        let parameters = Parameters::parse(&routed, &headers, 0).unwrap();
        let needed = needed(operation, names_version, &parameters);
        needed.iter().map(|permission| permission.name).collect()
    }

    #[test]
    fn every_operation_needs_something_and_writes_need_more_than_to_read() {
        for operation in Operation::served() {
            for names_version in [false, true] {
                let needed = needed(operation, names_version, &Parameters::default());
                assert!(!needed.is_empty(), "{operation:?}");
                let reads = needed.iter().all(|it| it.level == AccessLevel::Read);
                assert_eq!(reads, !operation.is_write(), "{operation:?}");
            }
        }
        let unsupported = Operation::Unsupported { name: "torrent" };
        assert!(names(unsupported, false, &[]).is_empty());
    }

    #[test]
    fn a_permission_is_found_by_its_name() {
        let level = |name| Permission::find(name).map(|permission| permission.level);
        assert_eq!(level("s3:getobjectversion"), Some(AccessLevel::Read));
        assert_eq!(level("s3:PutObjectRetention"), Some(AccessLevel::Write));
        assert_eq!(
            level("s3:BypassGovernanceRetention"),
            Some(AccessLevel::Administer)
        );
        assert_eq!((level("GetObject"), level("s3:GetObjct")), (None, None));
    }

    #[test]
    fn a_version_has_permissions_of_its_own() {
        assert_eq!(names(Operation::HeadObject, false, &[]), ["GetObject"]);
        assert_eq!(
            names(Operation::HeadObject, true, &[]),
            ["GetObjectVersion"]
        );
        assert_eq!(
            names(Operation::DeleteObject, true, &[]),
            ["DeleteObjectVersion"]
        );
    }

    #[test]
    fn tags_and_locks_on_a_new_object_need_more() {
        let headers = [
            ("x-amz-tagging", "a=b"),
            ("x-amz-object-lock-mode", "GOVERNANCE"),
            (
                "x-amz-object-lock-retain-until-date",
                "2100-01-01T00:00:00Z",
            ),
        ];
        assert_eq!(
            names(Operation::PutObject, false, &headers),
            ["PutObject", "PutObjectTagging", "PutObjectRetention"]
        );
        let bypass = |value| {
            names(
                Operation::DeleteObject,
                true,
                &[("x-amz-bypass-governance-retention", value)],
            )
        };
        assert_eq!(
            bypass("True"),
            ["DeleteObjectVersion", "BypassGovernanceRetention"]
        );
        assert_eq!(bypass("false"), ["DeleteObjectVersion"]);
    }
}
