//! The permissions that each operation needs, by their names in policies
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/using-with-s3-policy-actions.html>).

use ringfort_policy::Permission::{self, *};
use ringfort_s3::configuration::Configuration;
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use std::slice::from_ref;

/// An operation's row: the permissions for a key's current object or the bucket, and those for a specific version.
struct OperationPermissions {
    current: &'static [Permission],
    of_version: &'static [Permission],
}

const fn row(permissions: &'static [Permission]) -> OperationPermissions {
    versioned(permissions, permissions)
}

const fn versioned(
    current: &'static [Permission],
    of_version: &'static [Permission],
) -> OperationPermissions {
    OperationPermissions {
        current,
        of_version,
    }
}

/// What an operation itself needs. The match is exhaustive: a new operation does not compile without its row.
#[rustfmt::skip]
const fn table(operation: Operation) -> OperationPermissions {
    match operation {
        Operation::ListBuckets => row(&[ListAllMyBuckets]),
        Operation::CreateBucket => row(&[CreateBucket]),
        Operation::HeadBucket | Operation::ListObjects | Operation::ListObjectsV2 => row(&[ListBucket]),
        Operation::DeleteBucket => row(&[DeleteBucket]),
        Operation::GetBucketLocation => row(&[GetBucketLocation]),
        Operation::GetBucketVersioning => row(&[GetBucketVersioning]),
        Operation::PutBucketVersioning => row(&[PutBucketVersioning]),
        Operation::GetBucketLifecycleConfiguration => row(&[GetLifecycleConfiguration]),
        Operation::PutBucketLifecycleConfiguration | Operation::DeleteBucketLifecycle =>
            row(&[PutLifecycleConfiguration]),
        Operation::GetBucketNotificationConfiguration => row(&[GetBucketNotification]),
        Operation::PutBucketNotificationConfiguration => row(&[PutBucketNotification]),
        Operation::GetSetting(setting) => row(from_ref(&setting.spec().actions[0])),
        Operation::PutSetting(setting) => row(from_ref(&setting.spec().actions[1])),
        Operation::DeleteSetting(setting) => row(from_ref(&setting.spec().actions[2])),
        Operation::GetObjectLockConfiguration => row(&[GetBucketObjectLockConfiguration]),
        Operation::PutObjectLockConfiguration => row(&[PutBucketObjectLockConfiguration]),
        Operation::GetBucketOwnershipControls => row(&[GetBucketOwnershipControls]),
        Operation::PutBucketOwnershipControls | Operation::DeleteBucketOwnershipControls =>
            row(&[PutBucketOwnershipControls]),
        Operation::GetBucketAcl => row(&[GetBucketAcl]),
        Operation::PutBucketAcl => row(&[PutBucketAcl]),
        Operation::GetBucketPolicy => row(&[GetBucketPolicy]),
        Operation::PutBucketPolicy => row(&[PutBucketPolicy]),
        Operation::DeleteBucketPolicy => row(&[DeleteBucketPolicy]),
        Operation::GetBucketPolicyStatus => row(&[GetBucketPolicyStatus]),
        Operation::GetBucketTagging => row(&[GetBucketTagging]),
        Operation::PutBucketTagging | Operation::DeleteBucketTagging => row(&[PutBucketTagging]),
        Operation::ListTagsForResource => row(&[ListTagsForResource]),
        Operation::TagResource => row(&[TagResource]),
        Operation::UntagResource => row(&[UntagResource]),
        Operation::ListObjectVersions => row(&[ListBucketVersions]),
        Operation::ListMultipartUploads => row(&[ListBucketMultipartUploads]),
        // `s3:List*` includes the first, which must not show keys that a policy hides from listings.
        Operation::ListenBucketNotification => row(&[ListenBucketNotification, ListBucket]),
        Operation::GetObject | Operation::HeadObject => versioned(&[GetObject], &[GetObjectVersion]),
        Operation::GetObjectAttributes => versioned(
            &[GetObject, GetObjectAttributes], &[GetObjectVersion, GetObjectVersionAttributes],
        ),
        Operation::GetObjectAcl => versioned(&[GetObjectAcl], &[GetObjectVersionAcl]),
        Operation::PutObjectAcl => versioned(&[PutObjectAcl], &[PutObjectVersionAcl]),
        Operation::GetObjectTagging => versioned(&[GetObjectTagging], &[GetObjectVersionTagging]),
        Operation::PutObjectTagging => versioned(&[PutObjectTagging], &[PutObjectVersionTagging]),
        Operation::DeleteObjectTagging => versioned(&[DeleteObjectTagging], &[DeleteObjectVersionTagging]),
        Operation::GetObjectRetention => row(&[GetObjectRetention]),
        Operation::PutObjectRetention => row(&[PutObjectRetention]),
        Operation::GetObjectLegalHold => row(&[GetObjectLegalHold]),
        Operation::PutObjectLegalHold => row(&[PutObjectLegalHold]),
        Operation::RestoreObject => row(&[RestoreObject]),
        // For DeleteObjects, each entry needs it.
        Operation::DeleteObject | Operation::DeleteObjects =>
            versioned(&[DeleteObject], &[DeleteObjectVersion]),
        // A copy also needs permission to read its source.
        Operation::PutObject | Operation::PostObject | Operation::CopyObject | Operation::CreateMultipartUpload
        | Operation::UploadPart
        | Operation::UploadPartCopy | Operation::CompleteMultipartUpload => row(&[PutObject]),
        Operation::AbortMultipartUpload => row(&[AbortMultipartUpload]),
        Operation::ListParts => row(&[ListMultipartUploadParts]),
        Operation::Replica(operation) => row(operation.actions()),
        Operation::GetPart => row(&[GetObject]),
        Operation::GetConfiguration(_) | Operation::PutConfiguration(_) | Operation::DeleteConfiguration(_)
        | Operation::Unsupported { .. } => row(&[]),
    }
}

/// The permissions that an operation needs, for a version if one is named. All must be granted; an empty list allows nobody.
///
/// `s3:BypassGovernanceRetention` is never among them. Without it, a request goes on, but bypasses nothing.
pub fn needed(
    operation: Operation,
    names_version: bool,
    parameters: &Parameters,
) -> Vec<Permission> {
    let row = match operation {
        Operation::GetConfiguration(setting) => {
            return Vec::from_iter(of_setting(setting).map(|(read, _)| read));
        }
        Operation::PutConfiguration(setting) | Operation::DeleteConfiguration(setting) => {
            return Vec::from_iter(of_setting(setting).map(|(_, write)| write));
        }
        other => table(other),
    };
    let listed = if names_version {
        row.of_version
    } else {
        row.current
    };
    let mut permissions = listed.to_vec();
    if operation.describes_object() {
        let extras = [
            (!parameters.tags.is_empty(), PutObjectTagging),
            (parameters.lock.retention.is_some(), PutObjectRetention),
            (parameters.lock.legal_hold == Some(true), PutObjectLegalHold),
            (parameters.acl.is_some(), PutObjectAcl),
        ];
        let asked = extras.into_iter().filter(|(is_asked, _)| *is_asked);
        permissions.extend(asked.map(|(_, permission)| permission));
    }
    permissions
}

/// What a read of a snapshot needs in the place of a permission: a snapshot shows versions that may no longer be current.
pub const fn in_snapshot(permission: Permission) -> Permission {
    match permission {
        ListBucket => ListBucketVersions,
        GetObject => GetObjectVersion,
        GetObjectAttributes => GetObjectVersionAttributes,
        GetObjectAcl => GetObjectVersionAcl,
        GetObjectTagging => GetObjectVersionTagging,
        other => other,
    }
}

/// The permissions to read and to change an unsupported setting.
#[rustfmt::skip]
fn of_setting(setting: &Configuration) -> Option<(Permission, Permission)> {
    Some(match setting.sub_resource {
        "abac" => (GetBucketAbac, PutBucketAbac),
        "accelerate" => (GetAccelerateConfiguration, PutAccelerateConfiguration),
        "analytics" => (GetAnalyticsConfiguration, PutAnalyticsConfiguration),
        "annotation" => (ListObjectAnnotations, DeleteObjectAnnotation),
        "default-storage-class" => (GetBucketDefaultStorageClass, PutBucketDefaultStorageClass),
        "intelligent-tiering" => (GetIntelligentTieringConfiguration, PutIntelligentTieringConfiguration),
        "inventory" => (GetInventoryConfiguration, PutInventoryConfiguration),
        "logging" => (GetBucketLogging, PutBucketLogging),
        "metrics" => (GetMetricsConfiguration, PutMetricsConfiguration),
        "requestPayment" => (GetBucketRequestPayment, PutBucketRequestPayment),
        _ => return None,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::authorization::{add_condition, add_parameters};
    use ringfort_policy::{AccessLevel, Audience, Context, KeyGroup, ResourceType};
    use ringfort_s3::access_list::allows::{AclRequester, granted_by_bucket, granted_by_object};
    use ringfort_s3::replication::ReplicaOperation;
    use ringfort_s3::settings::Setting;
    use ringfort_types::access_list::{AccessList, Grant};
    use std::collections::BTreeSet;

    fn operations() -> impl Iterator<Item = Operation> {
        let unsupported = Configuration::all().iter().flat_map(|it| {
            [
                Operation::GetConfiguration(it),
                Operation::PutConfiguration(it),
            ]
        });
        let of_replicas = ReplicaOperation::ALL
            .iter()
            .copied()
            .map(Operation::Replica);
        Operation::served().chain(of_replicas).chain(unsupported)
    }

    /// `None`: the operation refuses these headers.
    fn parameters(operation: Operation, headers: &[(&'static str, &str)]) -> Option<Parameters> {
        let headers = headers
            .iter()
            .map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap()))
            .collect();
        let routed = ringfort_s3::route::RoutedRequest {
            operation,
            bucket: None,
            key: None,
            version: None,
            query: ringfort_s3::query::Query::parse("prefix=a").unwrap(),
        };
        Parameters::parse(&routed, &headers, 0).ok()
    }

    fn names(
        operation: Operation,
        names_version: bool,
        headers: &[(&'static str, &str)],
    ) -> Vec<&'static str> {
        let parameters = parameters(operation, headers).unwrap();
        let needed = needed(operation, names_version, &parameters);
        needed.iter().map(|permission| permission.name()).collect()
    }

    #[test]
    fn every_operation_needs_something_and_writes_need_more_than_to_read() {
        for operation in Operation::served() {
            for names_version in [false, true] {
                let needed = needed(operation, names_version, &Parameters::default());
                assert!(!needed.is_empty(), "{operation:?}");
                let reads = needed.iter().all(|it| it.level() == AccessLevel::Read);
                assert_eq!(reads, !operation.is_write(), "{operation:?}");
            }
        }
        let unsupported = Operation::Unsupported { name: "torrent" };
        assert!(names(unsupported, false, &[]).is_empty());
    }

    #[test]
    fn the_table_has_exactly_what_operations_need() {
        let mut used = BTreeSet::from([BypassGovernanceRetention]);
        for operation in operations() {
            for names_version in [false, true] {
                let needed = needed(operation, names_version, &Parameters::default());
                assert!(!needed.is_empty(), "{operation:?}");
                used.extend(needed);
            }
        }
        assert_eq!(Vec::from_iter(used), Permission::ALL);
    }

    #[test]
    fn a_setting_that_controls_access_is_for_the_accounts_administrators() {
        for setting in Setting::ALL {
            for permission in &setting.spec().actions[1..] {
                let is_reserved = permission.level() == AccessLevel::Administer
                    && permission.audience() == Audience::Account;
                assert_eq!(is_reserved, setting.spec().controls_access, "{setting:?}");
            }
        }
    }

    #[test]
    fn an_acl_grants_only_what_other_accounts_may_have() {
        let list = AccessList::new("owner", vec![Grant::full("guest")]);
        let guest = AclRequester::Account("guest");
        let find = |name: &str| Permission::find(&format!("s3:{name}")).unwrap();
        let by_object = granted_by_object(&list, guest);
        for name in granted_by_bucket(&list, guest).iter().chain(&by_object) {
            assert_eq!(find(name).audience(), Audience::Anyone, "{name}");
            assert_ne!(find(name).level(), AccessLevel::Administer, "{name}");
        }
        assert!(!by_object.is_empty());
        for name in by_object {
            assert_eq!(find(name).resource(), ResourceType::Object, "{name}");
        }
    }

    /// Otherwise a bucket policy would be refused although its condition works.
    #[test]
    fn the_table_knows_the_condition_keys_of_every_operation() {
        let customer = [
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            (
                "x-amz-server-side-encryption-customer-key",
                "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
            ),
            (
                "x-amz-server-side-encryption-customer-key-md5",
                "cLyPS3KoaSFGi/joRB3OUQ==",
            ),
        ];
        let common = [
            ("x-amz-acl", "private"),
            ("x-amz-tagging", "a=b"),
            ("x-amz-tagging-directive", "REPLACE"),
            ("x-amz-copy-source", "bucket/key"),
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-object-ownership", "ObjectWriter"),
            ("x-amz-bypass-governance-retention", "true"),
            ("if-match", "*"),
        ];
        let keys = [
            "s3:prefix",
            "s3:x-amz-acl",
            "s3:RequestObjectTagKeys",
            "s3:x-amz-copy-source",
            "s3:object-lock-legal-hold",
            "s3:x-amz-object-ownership",
            "s3:if-match",
            "s3:x-amz-server-side-encryption-customer-algorithm",
        ];
        let mut seen = BTreeSet::new();
        for operation in operations() {
            let sent = [&common[..], &customer[..]].map(|it| parameters(operation, it));
            for parameters in sent.iter().flatten() {
                let mut context = Context::default();
                add_parameters(&mut context, parameters, 0);
                add_condition(&mut context, &parameters.condition);
                let needed = [false, true].map(|it| needed(operation, it, parameters));
                for key in keys {
                    if context.get(&key.to_ascii_lowercase()).is_empty() {
                        continue;
                    }
                    seen.insert(key);
                    for permission in needed.iter().flatten() {
                        let group = KeyGroup::of(key).unwrap();
                        assert!(permission.has_keys(group), "{permission:?} {key}");
                    }
                }
            }
        }
        assert_eq!(seen, BTreeSet::from(keys));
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
    fn a_read_of_a_snapshot_needs_what_a_read_of_a_version_does() {
        for operation in Operation::served().filter(|it| !it.is_write()) {
            let [current, of_version] =
                [false, true].map(|it| needed(operation, it, &Parameters::default()));
            let mapped = |all: Vec<_>| Vec::from_iter(all.into_iter().map(in_snapshot));
            assert_eq!(mapped(current), mapped(of_version), "{operation:?}");
        }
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
        let hold = |value| {
            let headers = [("x-amz-object-lock-legal-hold", value)];
            names(Operation::PutObject, false, &headers)
        };
        assert_eq!(hold("ON"), ["PutObject", "PutObjectLegalHold"]);
        assert_eq!(hold("OFF"), ["PutObject"]);
    }
}
