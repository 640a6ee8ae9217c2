//! The headers that describe an object in responses to GET and HEAD.

use super::{RequestContext, put_header};
use http::header::{ACCEPT_RANGES, CACHE_CONTROL, ETAG, EXPIRES, HeaderValue, LAST_MODIFIED};
use http::{HeaderMap, HeaderName};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::{ResponseOverrides, write_stored};
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::storage_class::STORAGE_CLASS;
use ringfort_s3::time::http_date;
use ringfort_s3::{object_lock, stored_checksums};
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::locks::lock;
use ringfort_types::manifest::{ObjectHead, StoredChecksum};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const CHECKSUM_MODE: HeaderName = HeaderName::from_static("x-amz-checksum-mode");
pub(super) const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");

/// Headers that S3 shows only if the requester may also call the operation listed with them
/// (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_HeadObject.html>).
static RESTRICTED: [(HeaderName, Operation); 4] = [
    (object_lock::MODE, Operation::GetObjectRetention),
    (object_lock::UNTIL, Operation::GetObjectRetention),
    (object_lock::LEGAL_HOLD, Operation::GetObjectLegalHold),
    (TAGGING_COUNT, Operation::GetObjectTagging),
];

impl RequestContext {
    /// Removes the headers that the requester may not see.
    pub(super) async fn hide_restricted(
        &self,
        bucket: &Bucket,
        head: &ObjectHead,
        headers: &mut HeaderMap,
    ) -> Result<(), OperationError> {
        let key = self.routed.key.as_ref();
        let version = self.routed.version.as_ref();
        self.hide_restricted_of(bucket, key, version, head, headers)
            .await
    }

    /// Like [`Self::hide_restricted`], for an object other than the one that the request names.
    pub(super) async fn hide_restricted_of(
        &self,
        bucket: &Bucket,
        key: Option<&ObjectKey>,
        version: Option<&VersionId>,
        head: &ObjectHead,
        headers: &mut HeaderMap,
    ) -> Result<(), OperationError> {
        for (name, operation) in &RESTRICTED {
            if !headers.contains_key(name) {
                continue;
            }
            let read = self.access_for(*operation, key, version);
            let context = Box::pin(self.context(bucket, &read, Some(head))).await?;
            if self
                .permit(bucket, &read, &bucket.sharing.list, &context)
                .is_err()
            {
                headers.remove(name);
            }
        }
        Ok(())
    }
}

/// Writes the headers that a 304 must repeat from the full response (RFC 9110, 15.4.5). The caching headers matter, because
/// copying an object onto itself can change them without changing its ETag.
pub(super) fn write_not_modified(
    head: &ObjectHead,
    overrides: &ResponseOverrides,
    headers: &mut HeaderMap,
) {
    let mut whole = HeaderMap::new();
    write_object(head, overrides, &mut whole);
    for name in [ETAG, LAST_MODIFIED, CACHE_CONTROL, EXPIRES] {
        if let Some(value) = whole.remove(&name) {
            headers.insert(name, value);
        }
    }
}

/// Writes the ETag and Last-Modified headers.
fn write_validators(head: &ObjectHead, headers: &mut HeaderMap) {
    put_header(headers, ETAG, &ETag::from_text(&head.etag).quoted());
    put_header(headers, LAST_MODIFIED, &http_date(head.modified_ms));
}

/// Writes the headers that describe an object, except for its length, range and checksums.
pub(super) fn write_object(
    head: &ObjectHead,
    overrides: &ResponseOverrides,
    headers: &mut HeaderMap,
) {
    write_stored(&head.headers, &head.metadata, headers);
    write_validators(head, headers);
    if let Some(class) = labels::storage_class(&head.extensions) {
        put_header(headers, STORAGE_CLASS, class);
    }
    let tags = labels::tags(&head.extensions);
    if !tags.is_empty() {
        headers.insert(TAGGING_COUNT, HeaderValue::from(tags.len()));
    }
    object_lock::write_headers(&lock(&head.extensions), headers);
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    overrides.apply(headers);
}

/// Whether the client asks for checksums.
pub(super) fn wants_checksums(request: &HeaderMap) -> bool {
    request
        .get(CHECKSUM_MODE)
        .is_some_and(|mode| mode.as_bytes().eq_ignore_ascii_case(b"enabled"))
}

/// Writes the checksum headers, if the client asked for them.
pub(super) fn write_checksums(
    request: &HeaderMap,
    stored: &[StoredChecksum],
    part_count: u16,
    headers: &mut HeaderMap,
) {
    if wants_checksums(request) {
        stored_checksums::write_headers(stored, part_count, headers);
    }
}

/// Returns the object's modification time, for evaluating conditional requests.
pub(super) fn modified(head: &ObjectHead) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(head.modified_ms)
}
