//! Verifies a request's signature with the secret of its access key.

use super::MAX_SKEW_S;
use super::canonical::canonical_request;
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
use crate::percent::decode;
use crate::sha256::Sha256;
use http::header::{HOST, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method};
use std::borrow::Cow;
use std::time::SystemTime;
use time::OffsetDateTime;

/// An authenticated or anonymous request. Only this file can create one.
///
/// If there is an access key id, the signature was correct and had not expired. A Version 4 signature also covered `host` and
/// every `x-amz-*` header that `check_all_signed` does not exempt.
pub struct VerifiedRequest {
    access_key_id: Option<String>,
    payload: PayloadMode,
    signed_headers: Vec<HeaderName>,
    is_presigned: bool,
    signing: SignatureInfo,
}

/// The version and time of a verified signature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignatureInfo {
    /// Whether the request used Signature Version 2.
    pub is_version_2: bool,
    /// When the request was signed, in seconds since 1970. `None` for presigned URLs and forms of version 2, which carry no such
    /// time.
    pub unix_s: Option<i64>,
}

impl SignatureInfo {
    pub(super) const VERSION_2: Self = Self {
        is_version_2: true,
        unix_s: None,
    };

    /// Prepares the signing time for the policy condition `s3:signatureAge`. If the time is missing, or further in the future
    /// than clock skew explains, the signature could be of any age. The time is then set to 1970, so that the signature fails any
    /// age limit.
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
    pub const fn signing(&self) -> SignatureInfo {
        self.signing
    }

    /// Returns the id of the access key that signed the request, or `None` for an anonymous request.
    pub fn access_key_id(&self) -> Option<&str> {
        self.access_key_id.as_deref()
    }

    /// How the body is encoded.
    pub const fn payload(&self) -> &PayloadMode {
        &self.payload
    }

    /// The headers that the signature covers, sorted.
    pub fn signed_headers(&self) -> &[HeaderName] {
        &self.signed_headers
    }

    /// Returns whether the request used a presigned URL.
    pub const fn is_presigned(&self) -> bool {
        self.is_presigned
    }

    /// Creates the verified request for a form upload. It has no signed headers: the signature covers the form's policy, which in
    /// turn restricts the fields.
    pub(super) fn of_form(access_key_id: Option<String>, signing: SignatureInfo) -> Self {
        Self {
            access_key_id,
            signing,
            payload: PayloadMode::File(FileSize::ANY),
            signed_headers: Vec::new(),
            is_presigned: false,
        }
    }

    /// Sets the minimum and maximum size of the file in a form upload.
    #[must_use]
    pub fn with_file_size(self, size: FileSize) -> Self {
        Self {
            payload: PayloadMode::File(size),
            ..self
        }
    }

    /// Refuses an `aws-chunked` body. Call this for every operation except PutObject and UploadPart.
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
    /// `Some` if Signature Version 2 is accepted. It holds the gateway's base domains, which that version needs to find the
    /// bucket's name in the `Host`.
    version_2: Option<Vec<String>>,
}

impl Verifier {
    /// A verifier for requests to `region`.
    pub fn new(region: impl Into<String>) -> Self {
        Self {
            region: region.into(),
            allows_any_region: false,
            signing_keys: SigningKeys::new(),
            version_2: None,
        }
    }

    /// Makes the verifier also accept Signature Version 2. That version signs the bucket's name, so `base_domains` are needed to
    /// find the bucket in the `Host`.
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

    /// Refuses Signature Version 2 unless it is enabled. This check needs no secret, so it can run before the access key is
    /// looked up.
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
            // Version 2 does not sign the body, so the body is treated like that of an anonymous request.
            ..admit_anonymous(parts)?
        })
    }

    /// Verifies a request's signature. `auth` must come from [`super::parse()`] on the same request, and `secret` must belong to
    /// its access key.
    ///
    /// # Errors
    /// S3's error for a signature that is wrong, expired or for another region, and for unsigned headers.
    pub fn verify(
        &self,
        auth: &AuthRequest,
        parts: &Parts,
        secret: &str,
        now: SystemTime,
    ) -> Result<VerifiedRequest, S3Error> {
        self.verify_for(None, auth, parts, secret, now)
    }

    /// Like [`Self::verify`], but relaxes the region check for operations that clients send before they know the region, such as
    /// GetBucketLocation.
    ///
    /// # Errors
    /// The errors of [`Self::verify`].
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

    /// Refuses a signature for another region. The error names the right region, and SDKs use it to try again.
    fn check_region(
        &self,
        claim: &SignatureClaim,
        operation: Option<Operation>,
        error: impl Fn(&str) -> S3Error,
    ) -> Result<(), S3Error> {
        let region = &claim.credential.region;
        let is_exempt = match operation {
            Some(Operation::GetBucketLocation) => true,
            // These operations have no existing bucket whose region the client could look up. So clients sign them for
            // `us-east-1`, the region of AWS's global endpoint.
            Some(Operation::ListBuckets | Operation::CreateBucket) => region == "us-east-1",
            _ => false,
        };
        // Check the region only for S3. For services such as IAM, clients sign with the region of AWS's endpoint, not of this
        // cluster.
        if is_exempt || self.accepts_region(region) || claim.credential.service != Service::S3 {
            return Ok(());
        }
        let why = format!(
            "the region '{region}' is wrong; expecting '{}'",
            self.region
        );
        Err(error(&why).with_extra("Region", self.region.clone()))
    }

    /// Checks the signature. Returns the signing key and the signature, which are needed to verify a body with signed chunks.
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
            with_signed_query_headers(&parts.headers, &query, &claim.signed_headers)
        } else {
            Cow::Borrowed(&parts.headers)
        };
        let names = &claim.signed_headers;
        let payload = &claim.payload.text;
        let to_canonical = |query: &Query, headers: &HeaderMap| {
            canonical_request(&parts.method, &path, query, headers, names, payload)
        };

        // Check the signature against the request as it arrived. If that fails, try variants of the request, because some SDKs
        // and proxies send something slightly different from what was signed.
        if let Some(signature) = claim.signature {
            let key = self.signing_keys.of(secret, claim);
            let is_signed = |query: &Query, headers: &HeaderMap| {
                let text = string_to_sign(claim, &to_canonical(query, headers));
                text.is_some_and(|text| is_signature(&key.hmac, &text, &signature))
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

        let canonical = to_canonical(&query, &headers);
        let text = string_to_sign(claim, &canonical).unwrap_or_default();
        Err(request_mismatch(claim, &headers, &canonical, &text))
    }
}

fn string_to_sign(claim: &SignatureClaim, canonical: &[u8]) -> Option<String> {
    // This runs for every request, so avoid `hex::encode`, which pushes one character at a time.
    let mut digits = [0; 64];
    hex::encode_to_slice(Sha256::digest(canonical), &mut digits).ok()?;
    let hash = str::from_utf8(&digits).ok()?;
    let scope = claim.credential.scope();
    Some([super::ALGORITHM, claim.time.basic(), &scope, hash].join("\n"))
}

/// Returns the headers, plus any signed `x-amz-*` headers that are only in the query.
///
/// Some SDKs (JavaScript version 2, .NET) move these headers into a presigned URL, so that its holder need not send them, but
/// still sign them as headers.
fn with_signed_query_headers<'a>(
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

/// Returns the headers with each tab replaced by a space, or `None` if there are no tabs. boto3 and the JavaScript and Java SDKs
/// sign a tab as a space, while the Go SDK signs it unchanged.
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

/// Accepts a request as anonymous, and reads how its body is encoded. Authorization decides later what it may do.
///
/// # Errors
/// `InvalidRequest` for signed chunks, which need a signed request, and for an `aws-chunked` body outside a PUT.
/// `InvalidArgument` or `NotImplemented` for an invalid or unsupported `x-amz-content-sha256`.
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

/// Refuses a request unless its signature covers `host` and every `x-amz-*` header. Otherwise an intermediary could change the
/// request's meaning by adding a header.
///
/// There are three exceptions. `x-amz-content-sha256` is always part of the canonical request, so S3 exempts it too.
/// `x-amz-cf-id` is CloudFront's request id, which nothing reads. And the holder of a presigned URL may add an SSE-C key that the
/// signer never sees. That key is only accepted together with the SSE-C algorithm header, which must be signed.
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
    Err(
        S3Error::access_denied("There were headers present in the request which were not signed")
            .with_extra("HeadersNotSigned", unsigned.join(", ")),
    )
}

/// Checks that the request may have an `aws-chunked` body. Only uploads of objects and parts may have one, so the method must be
/// PUT. Signed chunks also need a seed: the signature in the `Authorization` header, from which their own signatures are chained.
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
    S3Error::invalid_request(
        "A streaming payload is allowed only for uploads of objects and parts.",
    )
}

fn no_seed_signature() -> S3Error {
    S3Error::invalid_request("A signed streaming payload requires an Authorization header.")
}
