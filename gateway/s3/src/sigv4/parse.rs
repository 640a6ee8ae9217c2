//! Parses a request's signature fields from the `Authorization` header or the query. Nothing is verified here.

use super::chunk_signer::decode_signature;
use super::payload::PayloadClaim;
use super::query::Query;
use super::request_time::{AMZ_DATE, RequestTime};
use super::scope::{Credential, Service};
use super::version_2::{self, Version2Auth};
use super::{ALGORITHM, ALGORITHM_V4A};
use crate::error::{ErrorCode, S3Error};
use http::HeaderValue;
use http::header::{AUTHORIZATION, HOST, HeaderName};
use http::request::Parts;

/// The credentials that a request presents, not yet verified.
#[derive(Debug)]
pub enum AuthRequest {
    /// No credentials at all.
    Anonymous,
    /// Signed in the `Authorization` header.
    Header(HeaderAuth),
    /// Signed in the query: a presigned URL.
    Presigned(PresignedAuth),
    /// Signed with Signature Version 2, in the header or the query.
    Version2(Version2Auth),
}

impl AuthRequest {
    /// Returns the id of the access key that the request claims to be signed with, or `None` for an anonymous request.
    pub fn access_key_id(&self) -> Option<&str> {
        match self {
            Self::Anonymous => None,
            Self::Version2(auth) => Some(&auth.access_key_id),
            Self::Header(HeaderAuth(claim)) | Self::Presigned(PresignedAuth { claim, .. }) => {
                Some(&claim.credential.access_key_id)
            }
        }
    }
}

/// An unverified signature from the `Authorization` header.
#[derive(Debug)]
pub struct HeaderAuth(pub(super) SignatureClaim);

/// An unverified signature from a presigned URL, and how long the URL is valid.
#[derive(Debug)]
pub struct PresignedAuth {
    pub(super) claim: SignatureClaim,
    pub(super) expires_s: u32,
}

/// The fields of an unverified signature, from either the `Authorization` header or the query.
#[derive(Debug)]
pub(super) struct SignatureClaim {
    pub(super) credential: Credential,
    pub(super) time: RequestTime,
    /// The headers that the signature covers, sorted and without duplicates.
    pub(super) signed_headers: Vec<HeaderName>,
    /// The signature, or `None` if the client sent something other than 64 hex digits.
    pub(super) signature: Option<[u8; 32]>,
    pub(super) payload: PayloadClaim,
}

/// The maximum number of signed headers. No client needs more, and the limit bounds the cost of verification.
const SIGNED_HEADERS_MAX: usize = 100;

const CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

const PRESIGNED_PARAMETERS: [&str; 6] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-SignedHeaders",
    "X-Amz-Signature",
];

/// The longest a presigned URL may live: a week.
const EXPIRES_S_MAX: u32 = 604_800;

/// Parses a request's signature fields, without verifying them.
///
/// # Errors
/// S3's error for missing or malformed fields.
pub fn parse(parts: &Parts) -> Result<AuthRequest, S3Error> {
    let query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let is_presigned = PRESIGNED_PARAMETERS
        .iter()
        .any(|name| query.get(name).is_some());
    let is_presigned_v2 = query.get("AWSAccessKeyId").is_some();
    let mut headers = parts.headers.get_all(AUTHORIZATION).iter();
    match (headers.next(), headers.next()) {
        (Some(_), _) if is_presigned || is_presigned_v2 => Err(only_one_mechanism()),
        (Some(_), Some(_)) => Err(only_one_mechanism()),
        (Some(value), None) => parse_header(value, parts, Service::S3, || {
            payload_header(parts)?.ok_or_else(|| {
                S3Error::invalid_request(
                    "Missing required header for this request: x-amz-content-sha256",
                )
            })
        }),
        (None, _) if is_presigned => parse_presigned(&query, parts).map(AuthRequest::Presigned),
        (None, _) if is_presigned_v2 => Version2Auth::of_query(&query).map(AuthRequest::Version2),
        (None, _) => Ok(AuthRequest::Anonymous),
    }
}

/// Parses the `x-amz-content-sha256` header, if the request has one.
pub(super) fn payload_header(parts: &Parts) -> Result<Option<PayloadClaim>, S3Error> {
    let mut values = parts.headers.get_all(CONTENT_SHA256).iter();
    match (values.next(), values.next()) {
        (Some(_), Some(_)) => Err(S3Error::with_message(
            ErrorCode::InvalidArgument,
            "x-amz-content-sha256 must not be repeated.",
        )),
        (value, _) => value.map(|v| PayloadClaim::parse(v.as_bytes())).transpose(),
    }
}

/// Parses the signature fields of a request to another service, such as IAM or STS. Such a request signs its body's hash without
/// declaring it in a header, so the caller supplies `body_hash`.
///
/// # Errors
/// The errors of [`parse`]. Also fails unless the request has exactly one `Authorization` header.
pub fn parse_for(
    service: Service,
    parts: &Parts,
    body_hash: [u8; 32],
) -> Result<AuthRequest, S3Error> {
    let mut headers = parts.headers.get_all(AUTHORIZATION).iter();
    let (Some(value), None) = (headers.next(), headers.next()) else {
        return Err(only_one_mechanism());
    };
    parse_header(value, parts, service, || Ok(PayloadClaim::hash(body_hash)))
}

/// Returns IAM or STS if the `Authorization` header is signed for that service. Returns `None` for S3, and for a missing or
/// malformed header.
pub fn other_service(parts: &Parts) -> Option<Service> {
    let text = parts.headers.get(AUTHORIZATION)?.to_str().ok()?;
    let fields = text.strip_prefix(ALGORITHM)?;
    let (_, credential) = fields.split_once("Credential=")?;
    let credential = credential.split([',', ' ']).next()?;
    let name = credential.rsplit('/').nth(1)?;
    let mut others = [Service::Iam, Service::Sts].into_iter();
    others.find(|service| service.name() == name)
}

fn parse_header(
    value: &HeaderValue,
    parts: &Parts,
    service: Service,
    payload: impl FnOnce() -> Result<PayloadClaim, S3Error>,
) -> Result<AuthRequest, S3Error> {
    let text = value
        .to_str()
        .map_err(|_| invalid_authorization("Authorization header is invalid."))?;
    let Some((scheme, fields)) = text.split_once(' ') else {
        return Err(invalid_authorization(
            "Authorization header is invalid -- one and only one ' ' (space) required",
        ));
    };
    match scheme {
        ALGORITHM => {}
        ALGORITHM_V4A => return Err(S3Error::new(ErrorCode::NotImplemented)),
        version_2::SCHEME => return Version2Auth::of_header(fields).map(AuthRequest::Version2),
        _ => return Err(invalid_authorization("Unsupported Authorization Type")),
    }

    let fields = HeaderFields::parse(fields)?;
    let credential = Credential::parse_for(service, fields.credential).map_err(malformed_header)?;
    let signed_headers = signed_headers(fields.signed_headers).map_err(malformed_header)?;
    let time = RequestTime::from_headers(&parts.headers).ok_or_else(|| {
        S3Error::access_denied("AWS authentication requires a valid Date or x-amz-date header")
    })?;
    if time.day() != credential.day {
        return Err(malformed_header(&format!(
            "Invalid credential date \"{}\". This date is not the same as X-Amz-Date: \"{}\".",
            credential.day,
            time.day()
        )));
    }

    let payload = payload()?;
    Ok(AuthRequest::Header(HeaderAuth(SignatureClaim {
        credential,
        time,
        signed_headers,
        signature: decode_signature(fields.signature.as_bytes()),
        payload,
    })))
}

/// The fields of an `Authorization` header. Each must appear exactly once, in any order, and no others are allowed.
struct HeaderFields<'a> {
    credential: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
}

impl<'a> HeaderFields<'a> {
    fn parse(text: &'a str) -> Result<Self, S3Error> {
        let mut credential = None;
        let mut signed_headers = None;
        let mut signature = None;
        for field in text.split(',') {
            let field = field.trim();
            let (name, value) = field.split_once('=').unwrap_or((field, ""));
            let slot = match name {
                "Credential" => &mut credential,
                "SignedHeaders" => &mut signed_headers,
                "Signature" => &mut signature,
                _ => return Err(malformed_header("it has an unknown field.")),
            };
            if slot.replace(value).is_some() {
                return Err(malformed_header("it repeats a field."));
            }
        }
        Ok(Self {
            credential: credential.ok_or_else(|| malformed_header("missing Credential."))?,
            signed_headers: signed_headers
                .ok_or_else(|| malformed_header("missing SignedHeaders."))?,
            signature: signature.ok_or_else(|| malformed_header("missing Signature."))?,
        })
    }
}

fn parse_presigned(query: &Query, parts: &Parts) -> Result<PresignedAuth, S3Error> {
    // Refuse repeated parameters. Otherwise a second `X-Amz-Expires` could revive an expired URL, if the signature check read one
    // value and the expiry check the other.
    if query.has_repeated_amz_parameter() {
        return Err(S3Error::new(ErrorCode::SignatureDoesNotMatch));
    }
    if PRESIGNED_PARAMETERS
        .iter()
        .any(|name| query.get(name).is_none())
    {
        return Err(malformed_query(
            "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, X-Amz-Signature, \
             X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.",
        ));
    }

    let text = |name: &str| query.get_text(name).unwrap_or_default();
    match text("X-Amz-Algorithm") {
        ALGORITHM => {}
        ALGORITHM_V4A => return Err(S3Error::new(ErrorCode::NotImplemented)),
        _ => {
            return Err(malformed_query(
                "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"",
            ));
        }
    }

    let credential = Credential::parse(text("X-Amz-Credential")).map_err(|why| {
        malformed_query(format!(
            "Error parsing the X-Amz-Credential parameter; {why}"
        ))
    })?;
    let time = RequestTime::parse_basic(text("X-Amz-Date")).ok_or_else(|| {
        malformed_query("X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\"")
    })?;
    if time.day() != credential.day {
        return Err(malformed_query(format!(
            "Invalid credential date \"{}\". This date is not the same as X-Amz-Date: \"{}\".",
            credential.day,
            time.day()
        )));
    }

    let expires_s = parse_expires(text("X-Amz-Expires"))?;
    let signed_headers = signed_headers(text("X-Amz-SignedHeaders")).map_err(|why| {
        malformed_query(format!(
            "Error parsing the X-Amz-SignedHeaders parameter; {why}"
        ))
    })?;

    // Some SDKs move x-amz-content-sha256 into the query like any other header.
    let payload = match (payload_header(parts)?, query.get("X-Amz-Content-Sha256")) {
        (Some(claim), _) => claim,
        (None, Some(value)) => PayloadClaim::parse(value)?,
        (None, None) => PayloadClaim::unsigned(),
    };

    Ok(PresignedAuth {
        claim: SignatureClaim {
            credential,
            time,
            signed_headers,
            signature: query.get("X-Amz-Signature").and_then(decode_signature),
            payload,
        },
        expires_s,
    })
}

fn parse_expires(text: &str) -> Result<u32, S3Error> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(malformed_query("X-Amz-Expires should be a number"));
    }
    match text.parse() {
        Ok(expires_s @ 1..=EXPIRES_S_MAX) => Ok(expires_s),
        Ok(0) => Err(malformed_query("X-Amz-Expires must be positive")),
        _ => Err(malformed_query(
            "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than \
             604800 seconds",
        )),
    }
}

/// Parses a `SignedHeaders` list such as `a;b;c`. The names must be lower case, sorted and unique, so that client and server sign
/// the same text.
fn signed_headers(text: &str) -> Result<Vec<HeaderName>, &'static str> {
    let mut names: Vec<HeaderName> = Vec::new();
    for name in text.split(';') {
        let name = signed_header(name)?;
        if names
            .last()
            .is_some_and(|last| last.as_str() >= name.as_str())
        {
            return Err("SignedHeaders must be sorted, and name each header once.");
        }
        if names.len() == SIGNED_HEADERS_MAX {
            return Err("SignedHeaders names too many headers.");
        }
        names.push(name);
    }
    Ok(names)
}

fn signed_header(name: &str) -> Result<HeaderName, &'static str> {
    match name {
        // Nearly every request signs these three headers. Using constants for their names avoids allocating.
        "host" => Ok(HOST),
        "x-amz-content-sha256" => Ok(CONTENT_SHA256),
        "x-amz-date" => Ok(AMZ_DATE),
        _ if name.is_empty() || name.bytes().any(|b| b.is_ascii_uppercase()) => {
            Err("SignedHeaders must name headers in lower case.")
        }
        _ => HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| "SignedHeaders must list valid header names."),
    }
}

fn only_one_mechanism() -> S3Error {
    S3Error::with_message(
        ErrorCode::InvalidArgument,
        "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string parameter \
         or the Authorization header should be specified",
    )
}

pub(super) fn invalid_authorization(message: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidArgument, message)
        .with_extra("ArgumentName", "Authorization")
}

pub(super) fn use_version_4() -> S3Error {
    S3Error::invalid_request(
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256. \
         (Gateways take Signature Version 2 if they are started with --allow-signature-v2.)",
    )
}

pub(super) fn malformed_header(why: &str) -> S3Error {
    S3Error::with_message(
        ErrorCode::AuthorizationHeaderMalformed,
        format!("The authorization header is malformed; {why}"),
    )
}

pub(super) fn malformed_query(why: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::with_message(ErrorCode::AuthorizationQueryParametersError, why)
}
