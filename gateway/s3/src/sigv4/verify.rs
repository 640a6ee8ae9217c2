//! Verifies a claim with the signer's secret.

use super::MAX_SKEW_S;
use super::canonical::{canonical_request, decode, is_missing};
use super::chunk_signer::{ChunkSigner, is_signature};
use super::form::FileSize;
use super::mismatch::request_mismatch;
use super::parse::{
    AuthRequest, HeaderAuth, PresignedAuth, SignatureClaim, malformed_header, malformed_query,
    payload_header, use_version_4,
};
use super::payload::{PayloadKind, PayloadMode};
use super::query::Query;
use super::request_time::{RequestTime, extended};
use super::scope::Service;
use super::signing_keys::SigningKeys;
use super::transport::before_proxy;
use super::version_2::Version2Auth;
use crate::encryption::{CUSTOMER_KEY, CUSTOMER_KEY_MD5};
use crate::error::{ErrorCode, S3Error};
use crate::operation::Operation;
use crate::sha256::Sha256;
use http::header::{HOST, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method};
use std::borrow::Cow;
use std::time::SystemTime;
use time::OffsetDateTime;

/// An authenticated or anonymous request. Invariants: only this file creates one; if it has an access key id, the signature was
/// correct, covers `host` and every `x-amz-*` header that `check_all_signed` does not exempt, and is current.
pub struct VerifiedRequest {
    access_key_id: Option<String>,
    payload: PayloadMode,
    signed_headers: Vec<HeaderName>,
    is_presigned: bool,
    signing: SignatureInfo,
}

/// What a signature proves about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignatureInfo {
    /// Whether it is Signature Version 2.
    pub is_version_2: bool,
    /// When it was made, in seconds since 1970. URLs and forms of version 2 do not say.
    pub unix_s: Option<i64>,
}

impl SignatureInfo {
    pub(super) const VERSION_2: Self = Self {
        is_version_2: true,
        unix_s: None,
    };

    /// This signature as policies see it. A signature without a date, or a form that is dated in the future, may be of any age. It
    /// counts as made in 1970, so that it escapes no limit on `s3:signatureAge`.
    #[must_use]
    pub fn with_credible_time(self, now_ms: u64) -> Self {
        let now_s = i64::try_from(now_ms / 1000).unwrap_or(i64::MAX);
        let credible = self
            .unix_s
            .filter(|made_s| *made_s <= now_s.saturating_add(MAX_SKEW_S));
        Self {
            unix_s: Some(credible.unwrap_or(0)),
            ..self
        }
    }

    pub(super) const fn version_4(time: &RequestTime) -> Self {
        Self {
            is_version_2: false,
            unix_s: Some(time.unix_s()),
        }
    }
}

impl VerifiedRequest {
    /// The version and time of the signature.
    #[must_use]
    pub const fn signing(&self) -> SignatureInfo {
        self.signing
    }

    /// Who signed it; `None`: the request is anonymous.
    #[must_use]
    pub fn access_key_id(&self) -> Option<&str> {
        self.access_key_id.as_deref()
    }

    /// How the body is encoded.
    #[must_use]
    pub const fn payload(&self) -> &PayloadMode {
        &self.payload
    }

    /// The headers that the signature covers, sorted.
    #[must_use]
    pub fn signed_headers(&self) -> &[HeaderName] {
        &self.signed_headers
    }

    /// Whether it came as a presigned URL.
    #[must_use]
    pub const fn is_presigned(&self) -> bool {
        self.is_presigned
    }

    /// The sender of a form. The signature covers the form's policy, which in turn covers every field.
    pub(super) fn of_form(access_key_id: Option<String>, signing: SignatureInfo) -> Self {
        Self {
            access_key_id,
            signing,
            payload: PayloadMode::File(FileSize::ANY),
            signed_headers: Vec::new(),
            is_presigned: false,
        }
    }

    /// The same request, with limits on the size of its form's file.
    #[must_use]
    pub fn with_file_size(self, size: FileSize) -> Self {
        Self {
            payload: PayloadMode::File(size),
            ..self
        }
    }

    /// For every operation but PutObject and UploadPart: refuses a body in chunks.
    ///
    /// # Errors
    /// `InvalidRequest`.
    pub fn refuse_streaming(&self) -> Result<(), S3Error> {
        if self.payload.is_streaming() {
            return Err(streaming_not_allowed());
        }
        Ok(())
    }
}

/// Verifies signatures for one region. Caches recent signing keys, which are valid for a day.
pub struct Verifier {
    region: String,
    allows_any_region: bool,
    signing_keys: SigningKeys,
    /// The base domains for virtual-hosted buckets; `None` if Signature Version 2 is refused.
    version_2: Option<Vec<String>>,
}

impl Verifier {
    /// A verifier for requests to `region`.
    #[must_use]
    pub fn new(region: impl Into<String>) -> Self {
        Self {
            region: region.into(),
            allows_any_region: false,
            signing_keys: SigningKeys::new(),
            version_2: None,
        }
    }

    /// Also accepts Signature Version 2. That version signs the bucket in the Host, which is found with these domains.
    #[must_use]
    pub fn allowing_version_2(self, base_domains: Vec<String>) -> Self {
        Self {
            version_2: Some(base_domains),
            ..self
        }
    }

    /// Also accepts signatures that name another region.
    #[must_use]
    pub fn allowing_any_region(self) -> Self {
        Self {
            allows_any_region: true,
            ..self
        }
    }

    pub(super) fn accepts_region(&self, region: &str) -> bool {
        self.allows_any_region || region == self.region
    }

    /// Refuses a disallowed signature version before the access key is looked up.
    ///
    /// # Errors
    /// `InvalidRequest`.
    pub fn check_allowed(&self, auth: &AuthRequest) -> Result<(), S3Error> {
        match auth {
            AuthRequest::Version2(_) => self.version_2().map(drop),
            _ => Ok(()),
        }
    }

    pub(super) fn version_2(&self) -> Result<&[String], S3Error> {
        self.version_2.as_deref().ok_or_else(use_version_4)
    }

    pub(super) fn region(&self) -> &str {
        &self.region
    }

    fn verify_version_2(
        &self,
        auth: &Version2Auth,
        parts: &Parts,
        secret: &str,
        now_s: i64,
    ) -> Result<VerifiedRequest, S3Error> {
        let unix_s = auth.check(parts, secret, now_s, self.version_2()?)?;
        Ok(VerifiedRequest {
            signing: SignatureInfo {
                unix_s,
                ..SignatureInfo::VERSION_2
            },
            access_key_id: Some(auth.access_key_id.clone()),
            is_presigned: auth.is_presigned(),
            // It says no more about the body than an anonymous request does.
            ..admit_anonymous(parts)?
        })
    }

    /// Verifies what [`super::parse()`] read from the same request, with the secret of the access key id it named.
    ///
    /// # Errors
    /// S3's error for a claim that is false, expired, or for another region, and for unsigned headers.
    pub fn verify(
        &self,
        auth: &AuthRequest,
        parts: &Parts,
        secret: &str,
        now: SystemTime,
    ) -> Result<VerifiedRequest, S3Error> {
        self.verify_for(None, auth, parts, secret, now)
    }

    /// As [`Self::verify`], but admits the operations that clients send before they know the region.
    ///
    /// # Errors
    /// As [`Self::verify`].
    pub fn verify_for(
        &self,
        operation: Option<Operation>,
        auth: &AuthRequest,
        parts: &Parts,
        secret: &str,
        now: SystemTime,
    ) -> Result<VerifiedRequest, S3Error> {
        let now_s = OffsetDateTime::from(now).unix_timestamp();
        let (claim, is_presigned) = match auth {
            AuthRequest::Anonymous => return Err(S3Error::new(ErrorCode::AccessDenied)),
            AuthRequest::Version2(auth) => {
                return self.verify_version_2(auth, parts, secret, now_s);
            }
            AuthRequest::Header(HeaderAuth(claim)) => {
                self.check_region(claim, operation, malformed_header)?;
                check_skew(claim, now_s)?;
                (claim, false)
            }
            AuthRequest::Presigned(PresignedAuth { claim, expires_s }) => {
                self.check_region(claim, operation, |why| {
                    malformed_query(format!(
                        "Error parsing the X-Amz-Credential parameter; {why}"
                    ))
                })?;
                check_lifetime(claim, *expires_s, now_s)?;
                (claim, true)
            }
        };
        let (signing_key, signature) = self.check_signature(claim, parts, is_presigned, secret)?;
        check_all_signed(&parts.headers, &claim.signed_headers, is_presigned)?;
        check_streaming(claim.payload.kind, &parts.method, is_presigned)?;
        let signer = || {
            let time = claim.time.basic().to_owned();
            ChunkSigner::new(signing_key, claim.credential.scope(), time, &signature)
        };
        Ok(VerifiedRequest {
            signing: SignatureInfo::version_4(&claim.time),
            access_key_id: Some(claim.credential.access_key_id.clone()),
            payload: match claim.payload.kind {
                PayloadKind::Hash(hash) => PayloadMode::Hash(hash),
                PayloadKind::Unsigned => PayloadMode::Unsigned,
                PayloadKind::StreamingSigned => PayloadMode::StreamingSigned(signer()),
                PayloadKind::StreamingSignedTrailer => {
                    PayloadMode::StreamingSignedTrailer(signer())
                }
                PayloadKind::StreamingUnsignedTrailer => PayloadMode::StreamingUnsignedTrailer,
            },
            signed_headers: claim.signed_headers.clone(),
            is_presigned,
        })
    }

    /// SDKs read the region from the error and try again there.
    fn check_region(
        &self,
        claim: &SignatureClaim,
        operation: Option<Operation>,
        error: impl Fn(&str) -> S3Error,
    ) -> Result<(), S3Error> {
        let region = &claim.credential.region;
        let is_exempt = match operation {
            Some(Operation::GetBucketLocation) => true,
            // There is no bucket to ask about, so clients sign as for AWS's global endpoint.
            Some(Operation::ListBuckets | Operation::CreateBucket) => region == "us-east-1",
            _ => false,
        };
        // The other services have no regions: clients send the region of AWS's endpoint.
        if is_exempt || self.accepts_region(region) || claim.credential.service != Service::S3 {
            return Ok(());
        }
        let why = format!(
            "the region '{region}' is wrong; expecting '{}'",
            self.region
        );
        Err(error(&why).with_extra("Region", self.region.clone()))
    }

    /// Returns the signing key and the signature, which seed a chain of chunk signatures.
    fn check_signature(
        &self,
        claim: &SignatureClaim,
        parts: &Parts,
        is_presigned: bool,
        secret: &str,
    ) -> Result<([u8; 32], [u8; 32]), S3Error> {
        let invalid_uri = || S3Error::new(ErrorCode::InvalidURI);
        let path = decode(parts.uri.path().as_bytes(), false).ok_or_else(invalid_uri)?;
        let query = Query::parse(parts.uri.query().unwrap_or_default())?;
        let headers = if is_presigned {
            with_moved(&parts.headers, &query, &claim.signed_headers)
        } else {
            Cow::Borrowed(&parts.headers)
        };
        let (names, payload) = (&claim.signed_headers, &claim.payload.text);
        let spell = |query: &Query, headers: &HeaderMap| {
            canonical_request(&parts.method, &path, query, headers, names, payload)
        };
        if let Some(signature) = claim.signature {
            let key = self.signing_keys.of(secret, claim);
            let is_signed = |query: &Query, headers: &HeaderMap| {
                let text = string_to_sign(claim, &spell(query, headers));
                text.is_some_and(|text| is_signature(&key.hmac, &text, &signature))
                    && !names.iter().any(|name| is_missing(name, headers))
            };
            let is_signed_with_spaces =
                || with_spaces_for_tabs(&headers).is_some_and(|it| is_signed(&query, &it));
            let is_signed_unsorted = || {
                let unsorted = query.with_unsorted_lists(claim.credential.service);
                unsorted.is_some_and(|it| is_signed(&it, &headers))
            };
            if is_signed(&query, &headers)
                || is_signed_with_spaces()
                || is_signed_unsorted()
                || before_proxy(&headers, names).any(|it| is_signed(&query, &it))
            {
                return Ok((key.bytes, signature));
            }
        }
        let canonical = spell(&query, &headers);
        let text = string_to_sign(claim, &canonical).unwrap_or_default();
        Err(request_mismatch(claim, &headers, &canonical, &text))
    }
}

fn string_to_sign(claim: &SignatureClaim, canonical: &[u8]) -> Option<String> {
    // Every request comes here, and `hex::encode` pushes one character at a time.
    let mut digits = [0; 64];
    hex::encode_to_slice(Sha256::digest(canonical), &mut digits).ok()?;
    let (hash, scope) = (str::from_utf8(&digits).ok()?, claim.credential.scope());
    Some([super::ALGORITHM, claim.time.basic(), &scope, hash].join("\n"))
}

/// The headers as the presigner of a URL saw them. Some SDKs (version 2 of JavaScript's, .NET's) move `x-amz-*` headers into the
/// query but still sign them by name, so that whoever holds the URL need not send them.
fn with_moved<'a>(
    headers: &'a HeaderMap,
    query: &Query,
    signed: &[HeaderName],
) -> Cow<'a, HeaderMap> {
    let mut all = Cow::Borrowed(headers);
    let absent = signed
        .iter()
        .filter(|name| name.as_str().starts_with("x-amz-") && !headers.contains_key(*name));
    for name in absent {
        let value = query.get_in_any_case(name.as_str());
        if let Some(Ok(value)) = value.map(HeaderValue::from_bytes) {
            all.to_mut().insert(name.clone(), value);
        }
    }
    all
}

/// The headers as boto3 and the SDKs of JavaScript and Java sign them, for which a tab inside a value is a blank like any
/// other; Go's signs it as it is sent. `None` where there is no tab.
fn with_spaces_for_tabs(headers: &HeaderMap) -> Option<HeaderMap> {
    let has_tab = |value: &HeaderValue| value.as_bytes().contains(&b'\t');
    if !headers.values().any(has_tab) {
        return None;
    }
    let mut spaced = headers.clone();
    for value in spaced.values_mut() {
        let bytes = value.as_bytes().iter();
        let bytes: Vec<u8> = bytes
            .map(|byte| if *byte == b'\t' { b' ' } else { *byte })
            .collect();
        *value = HeaderValue::from_bytes(&bytes).ok()?;
    }
    Some(spaced)
}

/// Admits an anonymous request, subject to policies, and reads how its body is encoded.
///
/// # Errors
/// `InvalidRequest` for signed chunks, which have no seed, and for chunks where no object is uploaded;
/// `InvalidArgument` and `NotImplemented` as for a signed request.
pub fn admit_anonymous(parts: &Parts) -> Result<VerifiedRequest, S3Error> {
    let kind = payload_header(parts)?.map_or(PayloadKind::Unsigned, |claim| claim.kind);
    check_streaming(kind, &parts.method, true)?;
    let payload = match kind {
        PayloadKind::Hash(hash) => PayloadMode::Hash(hash),
        PayloadKind::Unsigned => PayloadMode::Unsigned,
        PayloadKind::StreamingUnsignedTrailer => PayloadMode::StreamingUnsignedTrailer,
        PayloadKind::StreamingSigned | PayloadKind::StreamingSignedTrailer => {
            return Err(no_seed_signature());
        }
    };
    Ok(VerifiedRequest {
        signing: SignatureInfo::default(),
        access_key_id: None,
        payload,
        signed_headers: Vec::new(),
        is_presigned: false,
    })
}

fn check_skew(claim: &SignatureClaim, now_s: i64) -> Result<(), S3Error> {
    if claim.time.unix_s().abs_diff(now_s) <= MAX_SKEW_S.unsigned_abs() {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::RequestTimeTooSkewed)
        .with_extra("RequestTime", claim.time.basic())
        .with_extra("ServerTime", extended(now_s))
        .with_extra(
            "MaxAllowedSkewMilliseconds",
            (MAX_SKEW_S * 1000).to_string(),
        ))
}

fn check_lifetime(claim: &SignatureClaim, expires_s: u32, now_s: i64) -> Result<(), S3Error> {
    let expiry_unix_s = claim.time.unix_s().saturating_add(i64::from(expires_s));
    if claim.time.unix_s() > now_s.saturating_add(MAX_SKEW_S) {
        return Err(
            S3Error::with_message(ErrorCode::AccessDenied, "Request is not valid yet")
                .with_extra("ServerTime", extended(now_s)),
        );
    }
    if now_s > expiry_unix_s {
        return Err(
            S3Error::with_message(ErrorCode::AccessDenied, "Request has expired")
                .with_extra("X-Amz-Expires", expires_s.to_string())
                .with_extra("Expires", extended(expiry_unix_s))
                .with_extra("ServerTime", extended(now_s)),
        );
    }
    Ok(())
}

/// An intermediary could change a signed request's meaning by adding a header that the signature does not cover.
/// `x-amz-content-sha256` is exempt, as in S3, because its value is always part of the canonical request. So is the request id
/// that CloudFront adds, which nothing reads.
///
/// The holder of a URL may also bring an SSE-C key that its signer never sees. Such a key is refused without the algorithm's
/// header, which must be signed.
fn check_all_signed(
    headers: &HeaderMap,
    signed: &[HeaderName],
    is_presigned: bool,
) -> Result<(), S3Error> {
    let must_be_signed = |name: &HeaderName| match name.as_str() {
        "x-amz-content-sha256" | "x-amz-cf-id" => false,
        CUSTOMER_KEY | CUSTOMER_KEY_MD5 => !is_presigned,
        name => name == HOST.as_str() || name.starts_with("x-amz-"),
    };
    let mut unsigned: Vec<&str> = headers
        .keys()
        .chain([&HOST])
        .filter(|name| must_be_signed(name) && !signed.contains(name))
        .map(HeaderName::as_str)
        .collect();
    if unsigned.is_empty() {
        return Ok(());
    }
    unsigned.sort_unstable();
    unsigned.dedup();
    Err(S3Error::with_message(
        ErrorCode::AccessDenied,
        "There were headers present in the request which were not signed",
    )
    .with_extra("HeadersNotSigned", unsigned.join(", ")))
}

/// Only objects and parts may be chunked, and both use PUT. Signed chunks need an `Authorization` header to seed them.
fn check_streaming(kind: PayloadKind, method: &Method, has_no_seed: bool) -> Result<(), S3Error> {
    if kind.is_streaming() && method != Method::PUT {
        return Err(streaming_not_allowed());
    }
    match kind {
        PayloadKind::StreamingSigned | PayloadKind::StreamingSignedTrailer if has_no_seed => {
            Err(no_seed_signature())
        }
        _ => Ok(()),
    }
}

fn streaming_not_allowed() -> S3Error {
    S3Error::with_message(
        ErrorCode::InvalidRequest,
        "A streaming payload is allowed only for uploads of objects and parts.",
    )
}

fn no_seed_signature() -> S3Error {
    S3Error::with_message(
        ErrorCode::InvalidRequest,
        "A signed streaming payload requires an Authorization header.",
    )
}
