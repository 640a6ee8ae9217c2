//! S3's errors for a key, a version or an upload that is not there.

use crate::error::{ErrorCode, S3Error};
use crate::names::VersionId;
use crate::operation::Operation;
use crate::time::http_date;
use http::header::{ALLOW, HeaderName, LAST_MODIFIED};
use ringfort_types::id::ObjectKey;

/// The header that names a version.
pub const VERSION_ID: &str = "x-amz-version-id";
/// The header that says that a version is a delete marker.
pub const DELETE_MARKER: &str = "x-amz-delete-marker";

/// Returns the `NoSuchKey` error for `key`.
pub fn no_such_key(key: &ObjectKey) -> S3Error {
    S3Error::new(ErrorCode::NoSuchKey).with_extra("Key", key.as_str())
}

/// Returns the `NoSuchUpload` error, with at most 128 characters of the id.
pub fn no_such_upload(id: &str) -> S3Error {
    let shown: String = id.chars().take(128).collect();
    S3Error::new(ErrorCode::NoSuchUpload).with_extra("UploadId", shown)
}

/// Returns the error for a request that finds a delete marker instead of an object. `is_named` says whether the request gave the
/// marker's version id.
pub fn found_marker(
    operation: Operation,
    key: &ObjectKey,
    marker: &VersionId,
    modified_ms: u64,
    is_named: bool,
) -> S3Error {
    let method = sub_resource_method(operation);
    if !is_named && method.is_none() {
        return with_marker_headers(no_such_key(key), marker);
    }
    let refused = S3Error::new(ErrorCode::MethodNotAllowed)
        .with_extra("Method", method.unwrap_or("GET"))
        .with_extra("ResourceType", "DeleteMarker")
        .with_header(ALLOW, "DELETE")
        .with_header(LAST_MODIFIED, http_date(modified_ms));
    with_marker_headers(refused, marker)
}

/// Returns the HTTP method of an operation on an object's tags, retention, legal hold or ACL, and `None` for other operations. A
/// delete marker has none of these, so the operation fails on it with a `MethodNotAllowed` error that names the method.
///
/// GetObjectAcl gives `None`, because S3 treats it as a read of the object itself.
const fn sub_resource_method(operation: Operation) -> Option<&'static str> {
    match operation {
        Operation::GetObjectTagging
        | Operation::GetObjectRetention
        | Operation::GetObjectLegalHold => Some("GET"),
        Operation::PutObjectTagging
        | Operation::PutObjectRetention
        | Operation::PutObjectLegalHold
        | Operation::PutObjectAcl => Some("PUT"),
        Operation::DeleteObjectTagging => Some("DELETE"),
        _ => None,
    }
}

fn with_marker_headers(error: S3Error, marker: &VersionId) -> S3Error {
    error
        .with_header(HeaderName::from_static(DELETE_MARKER), "true")
        .with_header(HeaderName::from_static(VERSION_ID), marker.as_str())
}
