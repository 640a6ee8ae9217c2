//! The headers that say when lifecycle rules remove an object or an upload.

use super::put_header;
use http::HeaderMap;
use ringfort_s3::expiration::rule_id_text;
use ringfort_s3::lifecycle::ScheduledExpiry;
use ringfort_s3::time::http_date;

/// Adds the headers that say when a lifecycle rule will abort an upload, if any rule applies.
pub(super) fn put_abort_date(expiration: Option<ScheduledExpiry<'_>>, headers: &mut HeaderMap) {
    if let Some(expiration) = expiration {
        put_header(headers, "x-amz-abort-date", &http_date(expiration.at_ms));
        put_header(headers, "x-amz-abort-rule-id", &rule_id_text(expiration));
    }
}

/// Adds the header that says when an object expires.
pub(super) fn put_expiration(expiration: Option<&str>, headers: &mut HeaderMap) {
    if let Some(expiration) = expiration {
        put_header(headers, "x-amz-expiration", expiration);
    }
}
