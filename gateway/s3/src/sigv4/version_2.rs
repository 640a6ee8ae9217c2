//! Signature Version 2 (<https://docs.aws.amazon.com/AmazonS3/latest/API/RESTAuthentication.html>). s3cmd still uses it, and so
//! does boto3 for presigned URLs.
//!
//! This version signs neither the body nor most parameters, so a gateway refuses it unless the operator enables it. Despite those
//! gaps, the holder of a presigned URL cannot use the URL for another operation, or add an `x-amz-*` header.

use super::MAX_SKEW_S;
use super::mismatch::mismatch;
use super::parse::invalid_authorization;
use super::query::Query;
use super::request_time::{RequestTime, extended};
use super::session_token::HEADER as SESSION_TOKEN;
use crate::error::{ErrorCode, S3Error};
use crate::host::bucket_label;
use crate::percent;
use crate::query::Query as Parameters;
use crate::query_headers::with_query_headers;
use crate::sub_resource::{NOT_SERVED, SERVED};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::header::{CONTENT_TYPE, DATE, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use sha1::Sha1;
use std::collections::BTreeSet;

/// The scheme in the `Authorization` header.
pub(super) const SCHEME: &str = "AWS";

/// The query parameters that Signature Version 2 signs. It leaves all others unsigned.
const SIGNED: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "defaultObjectAcl",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "select",
    "select-type",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// The ways in which clients write the text to sign.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spelling {
    /// Parameters are signed as they are sent.
    AsSent,
    /// `?location=` is signed as `?location`.
    Bare,
    /// As `Bare`, but minio-go selects other parameters, and signs `Date` even beside `x-amz-date`.
    MinioGo,
}

/// The fields of a Version 2 signature, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version2Auth {
    pub(super) access_key_id: String,
    signature: String,
    /// The `Expires` parameter of a presigned URL, exactly as it was signed. `None` if the signature is in the `Authorization`
    /// header.
    expires: Option<String>,
}

impl Version2Auth {
    /// Parses the `ACCESS_KEY_ID:SIGNATURE` part of an `Authorization` header.
    pub(super) fn of_header(credentials: &str) -> Result<Self, S3Error> {
        let (access_key_id, signature) = credentials.split_once(':').ok_or_else(|| {
            invalid_authorization(
                "AWS authorization header is invalid. Expected AwsAccessKeyId:signature",
            )
        })?;
        Ok(Self {
            access_key_id: access_key_id.to_owned(),
            signature: signature.to_owned(),
            expires: None,
        })
    }

    pub(super) fn of_query(query: &Query) -> Result<Self, S3Error> {
        let text = |name: &str| query.get_text(name).filter(|text| !text.is_empty());
        let fields = text("AWSAccessKeyId").zip(text("Signature"));
        let ((access_key_id, signature), expires) = fields.zip(text("Expires")).ok_or_else(|| {
            S3Error::access_denied(
                "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
            )
        })?;
        Ok(Self {
            access_key_id: access_key_id.to_owned(),
            signature: signature.to_owned(),
            expires: Some(expires.to_owned()),
        })
    }

    pub(super) const fn is_presigned(&self) -> bool {
        self.expires.is_some()
    }

    /// Verifies the signature. Returns the signing time in seconds since 1970, or `None` for a presigned URL, which has none.
    pub(super) fn check(
        &self,
        parts: &Parts,
        secret: &str,
        now_s: i64,
        base_domains: &[String],
    ) -> Result<Option<i64>, S3Error> {
        let signed_s = match &self.expires {
            Some(expires) => {
                check_expiry(expires, now_s)?;
                check_sub_resources(parts)?;
                None
            }
            None => Some(check_time(&parts.headers, now_s)?),
        };

        // Clients may sign `/bucket` as `/bucket/`, so try both. Do not do that for a key, where the slash would name a different
        // object.
        let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok());
        let is_in_host = host.is_some_and(|host| bucket_label(host, base_domains).is_some());
        let has_key = is_in_host || parts.uri.path().trim_start_matches('/').contains('/');
        let ends: &[&str] = if has_key { &[""] } else { &["", "/"] };
        let is_signed = |spelling| {
            ends.iter().any(|end| {
                let text = self.string_to_sign(parts, base_domains, end, spelling);
                text.is_ok_and(|text| is_signature(secret, &text, &self.signature))
            })
        };
        // minio-go does not sign `?object-lock`, so the holder of a presigned URL could add that.
        let is_by_minio_go = || !self.is_presigned() && is_signed(Spelling::MinioGo);
        if is_signed(Spelling::AsSent) || is_signed(Spelling::Bare) || is_by_minio_go() {
            return Ok(signed_s);
        }

        let text = self.string_to_sign(parts, base_domains, "", Spelling::AsSent)?;
        Err(mismatch(&self.access_key_id, &text, &self.signature))
    }

    fn string_to_sign(
        &self,
        parts: &Parts,
        base_domains: &[String],
        end: &str,
        spelling: Spelling,
    ) -> Result<Vec<u8>, S3Error> {
        let raw_query = parts.uri.query().unwrap_or_default();
        // A presigned URL carries headers as query parameters.
        let merged = with_query_headers(&parts.headers, &Parameters::parse(raw_query)?)?;
        let mut headers = merged.unwrap_or_else(|| parts.headers.clone());
        // A session token in the query is also signed as if it were a header.
        let query = Query::parse(raw_query)?;
        if let Some(token) = query.get_in_any_case(SESSION_TOKEN)
            && self.is_presigned()
        {
            let token = HeaderValue::from_bytes(token);
            headers.append(SESSION_TOKEN, token.map_err(|_| ErrorCode::InvalidToken)?);
        }

        let value = |name: &str| headers.get(name).map_or(&b""[..], |value| value.as_bytes());
        let date = match &self.expires {
            Some(expires) => expires.as_bytes(),
            None if headers.contains_key("x-amz-date") && spelling != Spelling::MinioGo => b"",
            None => value(DATE.as_str()),
        };
        let mut text = Vec::new();
        for line in [
            parts.method.as_str().as_bytes(),
            value("content-md5"),
            value(CONTENT_TYPE.as_str()),
            date,
        ] {
            text.extend_from_slice(line);
            text.push(b'\n');
        }

        let names: BTreeSet<&str> = headers.keys().map(http::HeaderName::as_str).collect();
        for name in names.into_iter().filter(|name| name.starts_with("x-amz-")) {
            text.extend_from_slice(name.as_bytes());
            for (i, value) in headers.get_all(name).iter().enumerate() {
                text.push(if i == 0 { b':' } else { b',' });
                text.extend_from_slice(value.as_bytes().trim_ascii());
            }
            text.push(b'\n');
        }

        let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok());
        if let Some(bucket) = host.and_then(|host| bucket_label(host, base_domains)) {
            text.push(b'/');
            text.extend_from_slice(bucket.as_bytes());
        }
        text.extend_from_slice(parts.uri.path().as_bytes());
        text.extend_from_slice(end.as_bytes());
        // If neither `?object-lock` nor the body were signed, a recorded CreateBucket could set any default retention.
        let is_body_fixed = parts.method == http::Method::GET || !value("content-md5").is_empty();
        text.extend_from_slice(&signed_parameters(raw_query, spelling, is_body_fixed)?);
        Ok(text)
    }
}

/// The parameters that the signature covers, sorted, their values decoded.
fn signed_parameters(
    raw_query: &str,
    spelling: Spelling,
    is_body_fixed: bool,
) -> Result<Vec<u8>, S3Error> {
    let decode = |text: &str| {
        percent::decode(text.as_bytes(), false).ok_or_else(|| S3Error::new(ErrorCode::InvalidURI))
    };
    let mut signed = Vec::new();
    for pair in raw_query.split('&') {
        let (name, value) = match pair.split_once('=') {
            None => (pair, None),
            Some((name, "")) if spelling != Spelling::AsSent => (name, None),
            Some((name, value)) => (name, Some(value)),
        };
        // Decode the name first, because the handler does so too: `%61cl` means `acl`.
        let name = decode(name)?;
        let is_signed = match &name[..] {
            b"encryption" | b"legal-hold" | b"retention" => spelling == Spelling::MinioGo,
            b"object-lock" => spelling != Spelling::MinioGo || !is_body_fixed,
            other => SIGNED.iter().any(|known| known.as_bytes() == other),
        };
        if is_signed {
            signed.push((name, value));
        }
    }

    signed.sort_unstable();
    let mut text = Vec::new();
    for (i, (name, value)) in signed.into_iter().enumerate() {
        text.push(if i == 0 { b'?' } else { b'&' });
        text.extend(name);
        if let Some(value) = value {
            text.push(b'=');
            text.extend(decode(value)?);
        }
    }
    Ok(text)
}

/// Returns whether `base64` is the signature of `text` under `secret`. The comparison takes constant time.
pub(super) fn is_signature(secret: &str, text: &[u8], base64: &str) -> bool {
    let mut mac =
        Hmac::<Sha1>::new_from_slice(secret.as_bytes()).expect("HMAC takes a key of any length");
    mac.update(text);
    let signature = BASE64.decode(base64.trim());
    signature.is_ok_and(|signature| mac.verify_slice(&signature).is_ok())
}

/// Refuses sub-resources that Version 2 does not sign. Otherwise the holder of a presigned URL could append `?retention`, for
/// example, and the signature would still match.
fn check_sub_resources(parts: &Parts) -> Result<(), S3Error> {
    let query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let mut known = SERVED.iter().chain(NOT_SERVED);
    match known.find(|name| !SIGNED.contains(name) && query.get(name).is_some()) {
        None => Ok(()),
        Some(name) => Err(S3Error::access_denied(format!(
            "Signature Version 2 does not cover the parameter {name}. Please use AWS4-HMAC-SHA256."
        ))),
    }
}

fn check_expiry(expires: &str, now_s: i64) -> Result<(), S3Error> {
    let denied = |why: String| S3Error::with_message(ErrorCode::AccessDenied, why);
    let expires_s: i64 = expires.parse().map_err(|_| {
        denied(format!(
            "Invalid date (should be seconds since epoch): {expires}"
        ))
    })?;
    if now_s <= expires_s {
        return Ok(());
    }
    Err(denied("Request has expired".to_owned())
        .with_extra("Expires", extended(expires_s))
        .with_extra("ServerTime", extended(now_s)))
}

fn check_time(headers: &HeaderMap, now_s: i64) -> Result<i64, S3Error> {
    let value = headers.get("x-amz-date").or_else(|| headers.get(DATE));
    let time = value.and_then(|value| RequestTime::parse_date(value.to_str().ok()?));
    let time = time.ok_or_else(|| {
        S3Error::access_denied("AWS authentication requires a valid Date or x-amz-date header")
    })?;
    if time.unix_s().abs_diff(now_s) <= MAX_SKEW_S.unsigned_abs() {
        return Ok(time.unix_s());
    }
    Err(S3Error::new(ErrorCode::RequestTimeTooSkewed)
        .with_extra("RequestTime", time.basic())
        .with_extra("ServerTime", extended(now_s)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
