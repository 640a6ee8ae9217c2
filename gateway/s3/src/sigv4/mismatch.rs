//! Builds `SignatureDoesNotMatch` errors. They show the text that the server signed, so that a client can compare it with its
//! own.
//!
//! Errors end up in logs and bug reports, so the request's credentials and encryption keys are redacted.

use super::canonical::is_missing;
use super::parse::SignatureClaim;
use crate::error::{ErrorCode, S3Error};
use crate::origin::is_forwarded;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, HOST, HeaderName};

const SHOWN_BYTES_MAX: usize = 8 * 1024;

/// The headers and query parameters whose values are redacted in errors.
///
/// Cookies are included because browsers send the web console's session cookie to every port of the host. A script served from an
/// object could otherwise read that cookie from an error.
const SECRETS: [&str; 6] = [
    "authorization",
    "cookie",
    "proxy-authorization",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-security-token",
    "x-amz-server-side-encryption-customer-key",
];

/// Returns the basic `SignatureDoesNotMatch` error, for requests and forms of either signature version.
pub(super) fn mismatch(access_key_id: &str, string_to_sign: &[u8], provided: &str) -> S3Error {
    S3Error::new(ErrorCode::SignatureDoesNotMatch)
        .with_extra("AWSAccessKeyId", access_key_id)
        .with_extra("StringToSign", shown(string_to_sign))
        .with_extra("SignatureProvided", provided)
}

/// Returns `SignatureDoesNotMatch` for a Signature Version 4 request. The likely cause goes into the message, because most
/// clients print nothing else.
pub(super) fn request_mismatch(
    claim: &SignatureClaim,
    headers: &HeaderMap,
    canonical: &[u8],
    string_to_sign: &str,
) -> S3Error {
    let provided = claim.signature.map(hex::encode).unwrap_or_default();
    let id = &claim.credential.access_key_id;
    let mut error = mismatch(id, string_to_sign.as_bytes(), &provided)
        .with_extra("CanonicalRequest", shown(canonical));
    if let Some(cause) = likely_cause(claim, headers) {
        error.message = format!("{} {cause}", error.message).into();
    }
    error
}

fn likely_cause(claim: &SignatureClaim, headers: &HeaderMap) -> Option<String> {
    let signed = claim.signed_headers.iter();
    let missing = signed.filter(|name| is_missing(name, headers));
    let missing: Vec<&str> = missing.map(HeaderName::as_str).collect();
    if !missing.is_empty() {
        let names = missing.join(", ");
        let advice = match names.contains(['_', '.']) {
            true => "nginx removes such names unless it has `ignore_invalid_headers off`.",
            false => "The client must send them, and a proxy must pass them on.",
        };
        return Some(format!(
            "These signed headers did not arrive: {names}. {advice}"
        ));
    }

    if claim.signature.is_none() {
        return Some("The signature is not 64 hexadecimal digits.".to_owned());
    }
    if claim.signed_headers.contains(&CONTENT_LENGTH) && !headers.contains_key(CONTENT_LENGTH) {
        return Some(
            "The signed header content-length did not arrive, and was taken to be 0.".to_owned(),
        );
    }

    let host = headers.get(HOST)?.to_str().ok()?;
    is_forwarded(headers).then(|| {
        format!("The request came through a proxy, with the Host {host}. The proxy must not change the host, port, path or query.")
    })
}

/// Makes the text that a signature covers safe to show in an error. Truncates the text, and redacts secrets in header lines
/// (`name:value`) and queries (`a=b&c=d`).
fn shown(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES_MAX)]);
    let lines = text.split('\n').map(|line| {
        let line = redacted(line, ':');
        let pairs: Vec<_> = line.split('&').map(|pair| redacted(pair, '=')).collect();
        pairs.join("&")
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn redacted(pair: &str, separator: char) -> String {
    match pair.split_once(separator) {
        Some((name, _)) if SECRETS.iter().any(|it| it.eq_ignore_ascii_case(name)) => {
            format!("{name}{separator}REDACTED")
        }
        _ => pair.to_owned(),
    }
}
