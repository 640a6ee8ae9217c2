//! Parses a request's checksum headers: `Content-MD5`, `x-amz-checksum-*`, `x-amz-trailer`, `x-amz-sdk-checksum-algorithm`, and a
//! multipart upload's `x-amz-checksum-algorithm` and `-type`.
//!
//! Each of these headers is either honoured or refused, never ignored. The `payload` module compares the values with the body.

use super::checksum::{ChecksumAlgorithm, ChecksumType, ChecksumValue, unsupported_type};
use super::error::{ErrorCode, S3Error};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::{HeaderMap, HeaderValue};

const CONTENT_MD5: &str = "content-md5";
const TRAILER: &str = "x-amz-trailer";
const SDK_ALGORITHM: &str = "x-amz-sdk-checksum-algorithm";
const CHECKSUM_PREFIX: &str = "x-amz-checksum-";
const ALGORITHM: &str = "x-amz-checksum-algorithm";
const TYPE: &str = "x-amz-checksum-type";
const MODE: &str = "x-amz-checksum-mode";

/// The checksums that a request declares for its body. Invariant: at most one of `declared` and `trailer` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestChecksums {
    content_md5: Option<[u8; 16]>,
    declared: Option<ChecksumValue>,
    trailer: Option<ChecksumAlgorithm>,
}

impl RequestChecksums {
    /// Parses the checksum headers of a request that has a body.
    ///
    /// # Errors
    /// `InvalidDigest` for a malformed `Content-MD5`; `InvalidRequest` for a malformed, unknown or second checksum, and for an
    /// algorithm that is announced without a value.
    pub fn parse(headers: &HeaderMap) -> Result<Self, S3Error> {
        let declared = declared(headers)?;
        let trailer = announced(headers)?;
        if declared.is_some() && trailer.is_some() {
            return Err(multiple_checksums());
        }
        let named = declared.as_ref().map(ChecksumValue::algorithm).or(trailer);
        check_sdk_algorithm(headers, named)?;
        Ok(Self {
            content_md5: content_md5(headers)?,
            declared,
            trailer,
        })
    }

    /// Returns the MD5 from the `Content-MD5` header, if the request has one.
    pub const fn content_md5(&self) -> Option<[u8; 16]> {
        self.content_md5
    }

    /// Returns the checksum in the `x-amz-checksum-<algorithm>` header, if there is one.
    pub const fn declared(&self) -> Option<&ChecksumValue> {
        self.declared.as_ref()
    }

    /// Returns the algorithm of the checksum that the client will send in a trailer, after the body's data.
    pub const fn trailer(&self) -> Option<ChecksumAlgorithm> {
        self.trailer
    }

    /// The algorithm that the client chose, by header or by trailer.
    pub fn algorithm(&self) -> Option<ChecksumAlgorithm> {
        self.declared
            .as_ref()
            .map(ChecksumValue::algorithm)
            .or(self.trailer)
    }

    /// Returns whether the request has `Content-MD5` or another checksum of its body. DeleteObjects and some operations on
    /// settings require one.
    pub fn is_some(&self) -> bool {
        self.content_md5.is_some() || self.algorithm().is_some()
    }
}

/// Returns the checksum algorithm and type that a CreateMultipartUpload request selects, or `None` if it selects none.
///
/// # Errors
/// `InvalidRequest` for an unknown name, a type without an algorithm, or a combination that S3 does not support.
pub fn multipart_checksum(
    headers: &HeaderMap,
) -> Result<Option<(ChecksumAlgorithm, ChecksumType)>, S3Error> {
    let algorithm = asked_algorithm(headers)?;
    let checksum_type = multipart_checksum_type(headers)?;
    match (algorithm, checksum_type) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(S3Error::invalid_request(
            "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
        )),
        (Some(algorithm), named) => {
            let checksum_type = named.unwrap_or(algorithm.default_type());
            if !algorithm.supports(checksum_type) {
                return Err(unsupported_type(algorithm, checksum_type));
            }
            Ok(Some((algorithm, checksum_type)))
        }
    }
}

/// `x-amz-checksum-algorithm`: the algorithm requested for the new object.
///
/// # Errors
/// `InvalidRequest` for an unknown name.
pub fn asked_algorithm(headers: &HeaderMap) -> Result<Option<ChecksumAlgorithm>, S3Error> {
    let Some(name) = single(headers, ALGORITHM)? else {
        return Ok(None);
    };
    let algorithm = ChecksumAlgorithm::from_name(name).ok_or_else(|| {
        S3Error::invalid_request(
            "Checksum algorithm provided is unsupported. Please try again with any of the valid types: \
             [CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH128, XXHASH3, XXHASH64]",
        )
    })?;
    Ok(Some(algorithm))
}

/// Parses `x-amz-checksum-type`. CompleteMultipartUpload may send this header without an algorithm.
///
/// # Errors
/// `InvalidRequest` for an unknown name.
pub fn multipart_checksum_type(headers: &HeaderMap) -> Result<Option<ChecksumType>, S3Error> {
    single(headers, TYPE)?
        .map(|name| ChecksumType::from_name(name).ok_or_else(|| invalid_value(TYPE)))
        .transpose()
}

/// `Content-MD5`, decoded.
fn content_md5(headers: &HeaderMap) -> Result<Option<[u8; 16]>, S3Error> {
    let mut values = headers.get_all(CONTENT_MD5).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    let invalid = || {
        let shown: String = String::from_utf8_lossy(value.as_bytes())
            .chars()
            .take(64)
            .collect();
        S3Error::new(ErrorCode::InvalidDigest).with_extra("Content-MD5", shown)
    };
    if values.next().is_some() || value.len() > 64 {
        return Err(invalid());
    }
    let bytes = BASE64.decode(value.as_bytes()).map_err(|_| invalid())?;
    bytes.try_into().map(Some).map_err(|_| invalid())
}

/// Parses the request's `x-amz-checksum-<algorithm>` header. A request may have at most one.
fn declared(headers: &HeaderMap) -> Result<Option<ChecksumValue>, S3Error> {
    let mut only = None;
    for (name, value) in headers {
        let name = name.as_str();
        if !name.starts_with(CHECKSUM_PREFIX) || [ALGORITHM, TYPE, MODE].contains(&name) {
            continue;
        }
        let value = ChecksumAlgorithm::from_header_name(name)
            .and_then(|algorithm| ChecksumValue::parse(algorithm, value.to_str().ok()?))
            .ok_or_else(|| invalid_value(name))?;
        if only.replace(value).is_some() {
            return Err(multiple_checksums());
        }
    }
    Ok(only)
}

/// Returns the checksum algorithm that `x-amz-trailer` announces. S3 allows one checksum in a trailer, and nothing else.
fn announced(headers: &HeaderMap) -> Result<Option<ChecksumAlgorithm>, S3Error> {
    let mut announced = None;
    for value in headers.get_all(TRAILER) {
        let text = value.to_str().map_err(|_| unknown_trailer())?;
        for name in text.split(',') {
            let algorithm =
                ChecksumAlgorithm::from_header_name(name.trim()).ok_or_else(unknown_trailer)?;
            if announced.replace(algorithm).is_some() {
                return Err(multiple_checksums());
            }
        }
    }
    Ok(announced)
}

/// Checks `x-amz-sdk-checksum-algorithm` against `named`, the algorithm of the checksum that the request carries.
///
/// SDKs send this header together with a checksum, so if there is no checksum, it was lost on the way. If the algorithms differ,
/// S3's API model says `BadDigest`, but S3 itself returns `InvalidRequest` (<https://github.com/versity/versitygw/issues/1598>).
fn check_sdk_algorithm(
    headers: &HeaderMap,
    named: Option<ChecksumAlgorithm>,
) -> Result<(), S3Error> {
    let Some(name) = single(headers, SDK_ALGORITHM)? else {
        return Ok(());
    };
    let algorithm =
        ChecksumAlgorithm::from_name(name).ok_or_else(|| invalid_value(SDK_ALGORITHM))?;
    match named {
        // The JavaScript SDK sends an MD5 in the traditional `Content-MD5` header.
        None if algorithm == ChecksumAlgorithm::Md5 && headers.contains_key(CONTENT_MD5) => Ok(()),
        None => Err(S3Error::invalid_request(
            "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers \
             were found.",
        )),
        Some(other) if other != algorithm => Err(invalid_value(SDK_ALGORITHM)),
        Some(_) => Ok(()),
    }
}

/// The text of a header that may appear only once.
fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, S3Error> {
    let mut values = headers.get_all(name).iter();
    let first = values.next().map(HeaderValue::to_str).transpose();
    match (first, values.next()) {
        (Ok(value), None) => Ok(value.map(str::trim)),
        _ => Err(invalid_value(name)),
    }
}

fn invalid_value(header: &str) -> S3Error {
    S3Error::invalid_request(format!("Value for {header} header is invalid."))
}

fn multiple_checksums() -> S3Error {
    S3Error::invalid_request(
        "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
    )
}

fn unknown_trailer() -> S3Error {
    S3Error::invalid_request("The value specified in the x-amz-trailer header is not supported")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
