//! Builds the canonical request: the standardised text of a request, from which client and server both compute the signature.
//!
//! As S3 requires, the path and the query are decoded once and encoded once, and the path is not normalised
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html#canonical-request>).

use super::query::Query;
use super::transport::implied_value;
use crate::percent::encode;
use http::HeaderMap;
use http::header::HeaderName;

/// Builds the canonical request: the standardised text of a request from which its signature is computed. The result is bytes,
/// because header values need not be UTF-8. A signed header that is [missing](is_missing) gets an empty value: curl does not send
/// the empty headers that its caller has signed.
pub(super) fn canonical_request(
    method: &http::Method,
    path: &[u8],
    query: &Query,
    headers: &HeaderMap,
    signed_headers: &[HeaderName],
    payload: &str,
) -> Vec<u8> {
    let mut text = String::with_capacity(512);
    text.push_str(method.as_str());
    text.push('\n');
    encode(&mut text, path, true);
    text.push('\n');
    text.push_str(&query.canonical());
    text.push('\n');

    let mut bytes = text.into_bytes();
    for name in signed_headers {
        canonical_header(&mut bytes, headers, name);
    }
    bytes.push(b'\n');

    for (i, name) in signed_headers.iter().enumerate() {
        if i > 0 {
            bytes.push(b';');
        }
        bytes.extend_from_slice(name.as_str().as_bytes());
    }
    bytes.push(b'\n');

    bytes.extend_from_slice(payload.as_bytes());
    bytes
}

/// Returns whether a header that the client signed is absent, and its value cannot be inferred. For example, a proxy may remove
/// `Expect`, but that header does not count as missing, because it can only have been `100-continue`.
pub(super) fn is_missing(name: &HeaderName, headers: &HeaderMap) -> bool {
    !headers.contains_key(name) && implied_value(name, headers).is_none()
}

/// Appends a header as `name:value\n`. The values of a repeated header are joined with commas.
fn canonical_header(out: &mut Vec<u8>, headers: &HeaderMap, name: &HeaderName) {
    out.extend_from_slice(name.as_str().as_bytes());
    out.push(b':');
    let mut values = headers.get_all(name).iter().peekable();
    if values.peek().is_none() {
        out.extend_from_slice(implied_value(name, headers).unwrap_or_default().as_bytes());
    }
    for (i, value) in values.enumerate() {
        if i > 0 {
            out.push(b',');
        }
        squeeze(out, value.as_bytes().trim_ascii());
    }
    out.push(b'\n');
}

/// Appends a value with each run of spaces collapsed to one.
fn squeeze(out: &mut Vec<u8>, value: &[u8]) {
    if !value.contains(&b' ') {
        return out.extend_from_slice(value);
    }
    let mut after_space = false;
    for &byte in value {
        if byte != b' ' || !after_space {
            out.push(byte);
        }
        after_space = byte == b' ';
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn header_values_are_trimmed_squeezed_and_joined() {
        let mut headers = HeaderMap::new();
        let name = HeaderName::from_static("x-amz-meta-a");
        headers.append(&name, "  one   two ".parse().unwrap());
        headers.append(&name, "three".parse().unwrap());
        let mut out = Vec::new();
        canonical_header(&mut out, &headers, &name);
        assert_eq!(out, b"x-amz-meta-a:one two,three\n");
    }
}
