//! Request headers that ask for features which Ringfort does not offer.
//!
//! Such headers are refused on every operation. If they were ignored, the client would wrongly believe that its data is
//! encrypted, retained or restricted. A value that only asks for the default behaviour, such as the ACL `private`, is accepted.
//!
//! S3 keeps adding headers, so an unknown header is refused too if its name contains a word like `encryption` or `lock`. Other
//! unknown headers are ignored, because clients and proxies add their own.

use super::access_list::{CannedAcl, no_access_list, takes_list};
use super::encryption::is_encryption_header;
use super::error::{ErrorCode, S3Error};
use super::operation::{Operation, not_implemented};
use super::parameters::is_conditional_write;
use super::query_headers::CONDITIONS;
use super::storage_class;
use http::HeaderMap;
use ringfort_policy::account_id;

/// Words in a header's name which suggest that it asks for secrecy, retention, an access rule or a condition.
const PROTECTIVE_WORDS: [&str; 22] = [
    "acl",
    "block",
    "bypass",
    "encrypt",
    "encrypted",
    "encryption",
    "expected",
    "grant",
    "hold",
    "if",
    "immutable",
    "kms",
    "lock",
    "mfa",
    "ownership",
    "policy",
    "protect",
    "protection",
    "retain",
    "retention",
    "sse",
    "worm",
];

/// Refuses headers that Ringfort cannot honour.
pub fn refuse_unsupported_headers(
    operation: Operation,
    headers: &HeaderMap,
) -> Result<(), S3Error> {
    for (name, value) in headers {
        let name = name.as_str();
        // Skip the checks for these two headers, which are supported and come with every signed request.
        if matches!(name, "x-amz-content-sha256" | "x-amz-date") {
            continue;
        }
        if let Some(feature) = name.strip_prefix("x-amz-") {
            // A non-ASCII value is invalid for all these headers, so replace it with text that matches nothing.
            let value = value.to_str().unwrap_or("\u{fffd}");
            refuse_header(operation, name, feature, value)?;
        } else if CONDITIONS.contains(&name) && ignores_conditions(operation) {
            return Err(not_implemented(name));
        }
    }
    Ok(())
}

fn refuse_header(
    operation: Operation,
    name: &str,
    feature: &str,
    value: &str,
) -> Result<(), S3Error> {
    // Let ACL headers through if the operation accepts them. Whether ACLs are enabled depends on the bucket, and is checked
    // later.
    let is_list = feature == "acl" || feature.starts_with("grant-");
    if is_list && takes_list(operation) {
        return Ok(());
    }
    if feature.starts_with("grant-") {
        return Err(no_access_list(operation));
    }
    if is_encryption_header(name) {
        return Ok(());
    }
    if feature.starts_with("rename-source") {
        return Err(not_implemented(name));
    }

    match feature {
        "acl" => refuse_acl(operation, value),
        "storage-class" => storage_class::parse(value).map(drop),
        "website-redirect-location"
            if !["/", "http://", "https://"]
                .iter()
                .any(|prefix| value.starts_with(prefix)) =>
        {
            Err(ErrorCode::InvalidRedirectLocation.into())
        }
        "tagging"
        | "object-lock-mode"
        | "object-lock-retain-until-date"
        | "object-lock-legal-hold"
        | "website-redirect-location" => match operation {
            Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload => {
                Ok(())
            }
            _ => Err(not_implemented(name)),
        },
        "bucket-object-lock-enabled" if operation == Operation::CreateBucket => Ok(()),
        "bucket-object-lock-enabled" => match value.to_ascii_lowercase().as_str() {
            "false" => Ok(()),
            "true" => Err(not_implemented(name)),
            _ => Err(S3Error::invalid_argument(
                "Invalid value for the object lock header",
                name,
                value,
            )),
        },
        "bypass-governance-retention" if ends_governance(operation) => Ok(()),
        "bypass-governance-retention" => match value.to_ascii_lowercase().as_str() {
            "false" => Ok(()),
            _ => Err(S3Error::invalid_argument(
                "x-amz-bypass-governance-retention is only applicable to Object Lock enabled buckets.",
                name,
                value,
            )),
        },
        "object-ownership" if operation != Operation::CreateBucket => match value {
            "BucketOwnerEnforced" => Ok(()),
            _ => Err(not_implemented(name)),
        },
        // Only UploadPartCopy supports a source range. If the header were ignored, CopyObject would silently copy the whole
        // object, and a PUT that was meant as a copy request would run as a plain upload.
        "copy-source-range" if operation != Operation::UploadPartCopy => {
            Err(S3Error::invalid_argument(
                "A copy source range is only allowed when copying a part",
                name,
                value,
            ))
        }
        "write-offset-bytes" | "create-session-mode" | "client-token" => Err(not_implemented(name)),
        "object-lock-event-hold" if value == "OFF" => Ok(()),
        // Accept and ignore `bucket-object-lock-token`. Clients may send it because S3 once required it to enable object lock on
        // an existing bucket. The other headers in this list are handled by the operations.
        "bucket-object-lock-token"
        | "copy-source-if-match"
        | "copy-source-if-modified-since"
        | "copy-source-if-none-match"
        | "copy-source-if-unmodified-since"
        | "copy-source-range"
        | "expected-bucket-owner"
        | "object-ownership"
        | "source-expected-bucket-owner" => Ok(()),
        _ if asks_for_protection(feature) => Err(not_implemented(name)),
        _ => Ok(()),
    }
}

/// Whether ignoring the header `x-amz-FEATURE` could expose, lose or mix up data.
pub(crate) fn asks_for_protection(feature: &str) -> bool {
    let is_protective = |word: &str| PROTECTIVE_WORDS.contains(&word);
    !feature.starts_with("meta-")
        && (feature.starts_with("copy-source-") || feature.split('-').any(is_protective))
}

/// Returns whether the operation is a write that does not evaluate conditional headers such as `If-Match`. The caller refuses
/// those headers, so that they are not silently ignored.
///
/// The steps of a multipart upload are exempt: clients repeat the condition on each request, and CompleteMultipartUpload applies
/// it. CreateBucket is exempt because it never replaces anything.
const fn ignores_conditions(operation: Operation) -> bool {
    operation.is_write()
        && !is_conditional_write(operation)
        && !operation.continues_upload()
        && !matches!(
            operation,
            Operation::CreateMultipartUpload | Operation::CreateBucket
        )
}

/// Returns whether the operation can bypass retention in governance mode.
const fn ends_governance(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::DeleteObject | Operation::DeleteObjects | Operation::PutObjectRetention
    )
}

/// Checks `x-amz-acl` on an operation that cannot set an ACL. Accepts only `private` and `bucket-owner-full-control`, which are
/// safe to ignore.
fn refuse_acl(operation: Operation, name: &str) -> Result<(), S3Error> {
    match CannedAcl::parse(name)? {
        CannedAcl::Private | CannedAcl::BucketOwnerFullControl => Ok(()),
        _ => Err(no_access_list(operation)),
    }
}

/// Checks the `x-amz-bucket-namespace` header of CreateBucket
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/gpbucketnamespaces.html>). A cluster has a single namespace, so
/// `global` and `account-regional` behave alike. The only difference is that `account-regional` requires a bucket name that ends
/// with `-an`.
pub fn check_namespace(headers: &HeaderMap, bucket: &str) -> Result<(), S3Error> {
    const NAME: &str = "x-amz-bucket-namespace";
    let Some(value) = headers.get(NAME) else {
        return Ok(());
    };
    match value.as_bytes() {
        b"global" => Ok(()),
        b"account-regional" if bucket.ends_with("-an") => Ok(()),
        b"account-regional" => Err(S3Error::with_message(
            ErrorCode::InvalidBucketName,
            "The name of a bucket in the account regional namespace must end with -an.",
        )
        .with_extra("BucketName", bucket)),
        other => Err(S3Error::invalid_argument(
            "Invalid bucket namespace",
            NAME,
            String::from_utf8_lossy(other),
        )),
    }
}

/// Refuses the request if it has `x-amz-expected-bucket-owner` with a value other than the name or account id of `owner`. For a
/// copy request, `x-amz-source-expected-bucket-owner` is checked against `source_owner` in the same way.
///
/// The check protects a client from writing into a stranger's bucket, so a malformed value is refused too.
pub fn check_expected_owner(
    headers: &HeaderMap,
    owner: &str,
    source_owner: Option<&str>,
) -> Result<(), S3Error> {
    check_named_owner(headers, "x-amz-expected-bucket-owner", owner)?;
    source_owner.map_or(Ok(()), |owner| {
        check_named_owner(headers, "x-amz-source-expected-bucket-owner", owner)
    })
}

/// Refuses the request if the header `name` is present and is neither the name nor the account id of `owner`.
pub fn check_named_owner(headers: &HeaderMap, name: &str, owner: &str) -> Result<(), S3Error> {
    let differs = headers.get_all(name).iter().any(|value| {
        value.as_bytes() != owner.as_bytes() && value.as_bytes() != account_id(owner).as_bytes()
    });
    if differs {
        return Err(ErrorCode::AccessDenied.into());
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn check(operation: Operation, name: &'static str, value: &str) -> Result<(), ErrorCode> {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        refuse_unsupported_headers(operation, &headers).map_err(|e| e.code)
    }

    #[test]
    fn row_105_unknown_values_are_refused() {
        for (name, value, code) in [
            (
                "x-amz-storage-class",
                "PURPLE",
                ErrorCode::InvalidStorageClass,
            ),
            (
                "x-amz-storage-class",
                "standard",
                ErrorCode::InvalidStorageClass,
            ),
        ] {
            assert_eq!(
                check(Operation::PutObject, name, value),
                Err(code),
                "{name}: {value}"
            );
            assert_eq!(
                check(Operation::CreateMultipartUpload, name, value),
                Err(code),
                "{name}: {value}"
            );
        }
    }

    #[test]
    fn row_107_a_script_is_no_redirect() {
        let name = "x-amz-website-redirect-location";
        assert_eq!(
            check(Operation::PutObject, name, "javascript:alert(1)"),
            Err(ErrorCode::InvalidRedirectLocation)
        );
        assert_eq!(check(Operation::PutObject, name, "/a"), Ok(()));
        assert_eq!(
            check(Operation::UploadPart, name, "/a"),
            Err(ErrorCode::NotImplemented)
        );
    }

    #[test]
    fn row_108_another_owner_is_denied() {
        let mut headers = HeaderMap::new();
        assert!(check_expected_owner(&headers, "111122223333", Some("1")).is_ok());
        headers.insert(
            "x-amz-expected-bucket-owner",
            "111122223333".parse().unwrap(),
        );
        assert!(check_expected_owner(&headers, "111122223333", None).is_ok());
        assert_eq!(
            check_expected_owner(&headers, "999", None)
                .unwrap_err()
                .code,
            ErrorCode::AccessDenied
        );

        headers.insert("x-amz-source-expected-bucket-owner", "2".parse().unwrap());
        assert!(check_expected_owner(&headers, "111122223333", Some("2")).is_ok());
        assert_eq!(
            check_expected_owner(&headers, "111122223333", Some("1"))
                .unwrap_err()
                .code,
            ErrorCode::AccessDenied
        );

        // The owner can also be given by the account id that GetCallerIdentity returns.
        let mut numbered = HeaderMap::new();
        let number = account_id("root").parse().unwrap();
        numbered.insert("x-amz-expected-bucket-owner", number);
        assert!(check_expected_owner(&numbered, "root", None).is_ok());
        assert!(check_expected_owner(&numbered, "other", None).is_err());
        headers.append("x-amz-expected-bucket-owner", "999".parse().unwrap());
        assert_eq!(
            check_expected_owner(&headers, "111122223333", None)
                .unwrap_err()
                .code,
            ErrorCode::AccessDenied
        );
    }

    #[test]
    fn row_109_a_feature_that_is_not_offered_is_not_dropped_in_silence() {
        for (name, value) in [
            ("x-amz-bucket-object-lock-enabled", "true"),
            ("x-amz-mfa", "1 2"),
            ("x-amz-write-offset-bytes", "0"),
        ] {
            assert_eq!(
                check(Operation::PutObject, name, value),
                Err(ErrorCode::NotImplemented),
                "{name}"
            );
        }
        for (name, value) in [
            ("x-amz-tagging", "a=b"),
            ("x-amz-object-lock-legal-hold", "ON"),
        ] {
            assert_eq!(check(Operation::PutObject, name, value), Ok(()));
            let refused = Err(ErrorCode::NotImplemented);
            assert_eq!(check(Operation::UploadPart, name, value), refused);
        }

        let bypass = |operation| check(operation, "x-amz-bypass-governance-retention", "true");
        assert_eq!(bypass(Operation::DeleteObject), Ok(()));
        assert_eq!(
            bypass(Operation::PutObject),
            Err(ErrorCode::InvalidArgument)
        );
        for name in ["x-amz-if-match-size", "x-amz-if-match-last-modified-time"] {
            assert_eq!(
                check(Operation::DeleteObject, name, "1"),
                Err(ErrorCode::NotImplemented)
            );
        }
    }

    #[test]
    fn an_unknown_header_that_asks_for_protection_is_refused() {
        for name in [
            "x-amz-object-lock-event-hold",
            "x-amz-object-lock-event-hold-duration-years",
            "x-amz-bucket-object-lock-mode",
            "x-amz-server-side-encryption-quantum",
            "x-amz-client-encryption",
            "x-amz-retention-class",
            "x-amz-if-match-version",
            "x-amz-expected-object-owner",
            "x-amz-copy-source-version-id",
        ] {
            for operation in Operation::served() {
                assert_eq!(
                    check(operation, name, "ON"),
                    Err(ErrorCode::NotImplemented),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn a_write_that_cannot_apply_a_condition_refuses_it() {
        for operation in [
            Operation::PutObjectRetention,
            Operation::PutObjectAcl,
            Operation::DeleteObjects,
            Operation::PutBucketPolicy,
        ] {
            assert_eq!(
                check(operation, "if-match", "e"),
                Err(ErrorCode::NotImplemented)
            );
        }
        for operation in [
            Operation::PutObject,
            Operation::CreateMultipartUpload,
            Operation::UploadPart,
            Operation::GetObjectAcl,
        ] {
            assert_eq!(check(operation, "if-none-match", "*"), Ok(()));
        }
    }

    #[test]
    fn a_list_is_refused_where_nothing_could_have_it() {
        let refused = Err(ErrorCode::AccessControlListNotSupported);
        for (name, value) in [("x-amz-acl", "public-read"), ("x-amz-grant-read", "id=1")] {
            assert_eq!(check(Operation::UploadPart, name, value), refused);
            assert_eq!(check(Operation::PutObject, name, value), Ok(()));
        }
        let unknown = check(Operation::UploadPart, "x-amz-acl", "everyone");
        assert_eq!(unknown, Err(ErrorCode::InvalidArgument));
        assert_eq!(check(Operation::UploadPart, "x-amz-acl", "private"), Ok(()));
    }

    #[test]
    fn a_namespace_is_the_clusters_own_and_the_name_fits_it() {
        let named = |namespace: &str, bucket| {
            let mut headers = HeaderMap::new();
            headers.insert("x-amz-bucket-namespace", namespace.parse().unwrap());
            check_namespace(&headers, bucket).map_err(|error| error.code)
        };
        assert_eq!(named("global", "photos"), Ok(()));
        assert_eq!(named("global", "photos-1-eu-west-1-an"), Ok(()));
        assert_eq!(named("account-regional", "photos-1-eu-west-1-an"), Ok(()));
        assert_eq!(
            named("account-regional", "photos"),
            Err(ErrorCode::InvalidBucketName)
        );
        assert_eq!(named("mine", "photos"), Err(ErrorCode::InvalidArgument));
        assert!(check_namespace(&HeaderMap::new(), "photos-an").is_ok());
    }

    #[test]
    fn row_125_a_range_is_only_for_copies_of_a_part() {
        let name = "x-amz-copy-source-range";
        for operation in [
            Operation::CopyObject,
            Operation::PutObject,
            Operation::UploadPart,
            Operation::GetObject,
        ] {
            assert_eq!(
                check(operation, name, "bytes=0-1"),
                Err(ErrorCode::InvalidArgument)
            );
        }
        assert_eq!(check(Operation::UploadPartCopy, name, "bytes=0-1"), Ok(()));
    }

    #[test]
    fn what_holds_anyway_is_taken() {
        for (name, value) in [
            ("x-amz-acl", "private"),
            ("x-amz-acl", "bucket-owner-full-control"),
            ("x-amz-storage-class", "STANDARD"),
            ("x-amz-storage-class", "GLACIER"),
            ("x-amz-bucket-object-lock-enabled", "false"),
            ("x-amz-object-ownership", "BucketOwnerEnforced"),
            ("x-amz-tagging", "a=b"),
            ("x-amz-meta-acl", "anything"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
            ("x-amz-request-payer", "requester"),
            ("x-amz-object-lock-event-hold", "OFF"),
            ("x-amz-user-agent", "aws-sdk-js"),
            ("x-amz-api-version", "2006-03-01"),
            ("x-amz-te", "append-md5"),
            ("x-amz-unencrypted-content-length", "1"),
            ("content-type", "x"),
        ] {
            assert_eq!(check(Operation::PutObject, name, value), Ok(()), "{name}");
        }
    }
}
