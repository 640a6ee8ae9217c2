//! S3's object checksums: the algorithms, their headers, and how an object's checksum is computed from the checksums of its
//! parts.
//!
//! Rules from <https://docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html>. Request headers are handled
//! in `checksum_headers`, and bodies in `payload`.

use super::error::S3Error;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use crc_fast::CrcAlgorithm;
use sha2::Digest as _;
use std::hash::Hasher as _;
use strum::{EnumString, IntoStaticStr, VariantArray};
use twox_hash::{XxHash3_64, XxHash3_128, XxHash64};

/// A checksum algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, IntoStaticStr, EnumString, VariantArray)]
#[strum(serialize_all = "UPPERCASE", const_into_str, ascii_case_insensitive)]
pub enum ChecksumAlgorithm {
    /// CRC-32 as in zip.
    Crc32,
    /// CRC-32C (Castagnoli).
    Crc32c,
    /// CRC-64/NVME, S3's default.
    Crc64Nvme,
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-512.
    Sha512,
    /// MD5, as in `Content-MD5`.
    Md5,
    /// XXH64 with the seed 0.
    XxHash64,
    /// XXH3 with 64 bits.
    XxHash3,
    /// XXH3 with 128 bits.
    XxHash128,
}

impl ChecksumAlgorithm {
    /// Every supported algorithm.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// The algorithm that S3 uses if the client chooses none.
    pub const DEFAULT: Self = Self::Crc64Nvme;

    /// Returns the algorithm's name in headers and documents, such as `CRC32`.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// Returns the name of the HTTP header or trailer that carries a checksum of this algorithm.
    pub const fn header_name(self) -> &'static str {
        match self {
            Self::Crc32 => "x-amz-checksum-crc32",
            Self::Crc32c => "x-amz-checksum-crc32c",
            Self::Crc64Nvme => "x-amz-checksum-crc64nvme",
            Self::Sha1 => "x-amz-checksum-sha1",
            Self::Sha256 => "x-amz-checksum-sha256",
            Self::Sha512 => "x-amz-checksum-sha512",
            Self::Md5 => "x-amz-checksum-md5",
            Self::XxHash64 => "x-amz-checksum-xxhash64",
            Self::XxHash3 => "x-amz-checksum-xxhash3",
            Self::XxHash128 => "x-amz-checksum-xxhash128",
        }
    }

    /// Returns the name of the XML element that carries a checksum of this algorithm.
    pub const fn element_name(self) -> &'static str {
        match self {
            Self::Crc32 => "ChecksumCRC32",
            Self::Crc32c => "ChecksumCRC32C",
            Self::Crc64Nvme => "ChecksumCRC64NVME",
            Self::Sha1 => "ChecksumSHA1",
            Self::Sha256 => "ChecksumSHA256",
            Self::Sha512 => "ChecksumSHA512",
            Self::Md5 => "ChecksumMD5",
            Self::XxHash64 => "ChecksumXXHASH64",
            Self::XxHash3 => "ChecksumXXHASH3",
            Self::XxHash128 => "ChecksumXXHASH128",
        }
    }

    /// The algorithm with this name; case-insensitive, as in S3.
    pub fn from_name(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// Returns the algorithm for a header or trailer name such as `x-amz-checksum-crc32`, ignoring case.
    pub fn from_header_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|a| a.header_name().eq_ignore_ascii_case(name))
    }

    /// Returns the length of this algorithm's checksums, in bytes.
    pub const fn digest_bytes(self) -> usize {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64Nvme | Self::XxHash64 | Self::XxHash3 => 8,
            Self::Md5 | Self::XxHash128 => 16,
            Self::Sha1 => 20,
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }

    /// Returns the checksum type (composite or full-object) to use if a multipart upload selects this algorithm without giving a
    /// type.
    pub const fn default_type(self) -> ChecksumType {
        match self {
            Self::Crc64Nvme => ChecksumType::FullObject,
            _ => ChecksumType::Composite,
        }
    }

    /// Returns whether S3 allows this algorithm with `checksum_type`. A full-object checksum needs a CRC, because only with a CRC
    /// can the checksum of all bytes be computed from the checksums of the parts. CRC-64/NVME is never composite.
    pub const fn supports(self, checksum_type: ChecksumType) -> bool {
        match (self, checksum_type) {
            (Self::Crc64Nvme, ChecksumType::Composite) => false,
            (_, ChecksumType::Composite) => true,
            (_, ChecksumType::FullObject) => self.crc().is_some(),
        }
    }

    const fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            _ => None,
        }
    }
}

/// What a multipart object's checksum covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, IntoStaticStr, EnumString)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
#[strum(const_into_str, ascii_case_insensitive)]
pub enum ChecksumType {
    /// The checksum of the parts' checksums.
    Composite,
    /// The checksum of all bytes.
    FullObject,
}

impl ChecksumType {
    /// Returns the name of this checksum type, as it appears in headers and XML.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// Parses `COMPOSITE` or `FULL_OBJECT`, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        name.parse().ok()
    }
}

/// A checksum and its algorithm. Invariant: `bytes` has the algorithm's digest length.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ChecksumValue {
    algorithm: ChecksumAlgorithm,
    bytes: Vec<u8>,
}

impl ChecksumValue {
    /// Parses a checksum from base64. Returns `None` if the text is not base64, or has the wrong length for the algorithm.
    pub fn parse(algorithm: ChecksumAlgorithm, text: &str) -> Option<Self> {
        // The longest checksum, SHA-512, has 88 characters in base64. Reject longer text without decoding it.
        if text.len() > 88 {
            return None;
        }
        Self::from_bytes(algorithm, BASE64.decode(text).ok()?)
    }

    /// The value with these raw bytes; `None` if the length is wrong for the algorithm.
    pub fn from_bytes(algorithm: ChecksumAlgorithm, bytes: impl Into<Vec<u8>>) -> Option<Self> {
        let bytes = bytes.into();
        (bytes.len() == algorithm.digest_bytes()).then_some(Self { algorithm, bytes })
    }

    fn from_crc(algorithm: ChecksumAlgorithm, crc: u64) -> Self {
        let all = crc.to_be_bytes();
        let bytes = all[all.len() - algorithm.digest_bytes()..].to_vec();
        Self { algorithm, bytes }
    }

    fn to_crc(&self) -> u64 {
        self.bytes
            .iter()
            .fold(0, |crc, byte| (crc << 8) | u64::from(*byte))
    }

    /// Returns the algorithm that produced this checksum.
    pub const fn algorithm(&self) -> ChecksumAlgorithm {
        self.algorithm
    }

    /// The raw bytes, the most significant first.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the checksum in base64, as it appears in headers and documents.
    pub fn to_base64(&self) -> String {
        BASE64.encode(&self.bytes)
    }
}

/// A part's checksum and size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartChecksum {
    /// The checksum of the part's bytes.
    pub value: ChecksumValue,
    /// How many bytes the part has.
    pub size: u64,
}

/// Computes an object's checksum from the checksums of its parts, which must be in order.
///
/// # Errors
/// `InvalidRequest` if S3 does not support the type with this algorithm, or a part uses a different algorithm.
pub fn combine(
    algorithm: ChecksumAlgorithm,
    checksum_type: ChecksumType,
    parts: &[PartChecksum],
) -> Result<ChecksumValue, S3Error> {
    if !algorithm.supports(checksum_type) {
        return Err(unsupported_type(algorithm, checksum_type));
    }
    if let Some(part) = parts.iter().find(|p| p.value.algorithm != algorithm) {
        return Err(S3Error::invalid_request(format!(
            "The upload was created using the {} checksum algorithm, but a part has a {} checksum.",
            algorithm.name(),
            part.value.algorithm.name()
        )));
    }

    Ok(match (checksum_type, algorithm.crc()) {
        (ChecksumType::FullObject, Some(crc)) => {
            let empty = crc_fast::checksum(crc, b"");
            let whole = parts.iter().fold(empty, |whole, part| {
                crc_fast::checksum_combine(crc, whole, part.value.to_crc(), part.size)
            });
            ChecksumValue::from_crc(algorithm, whole)
        }
        (ChecksumType::FullObject, None) => return Err(unsupported_type(algorithm, checksum_type)),
        (ChecksumType::Composite, _) => {
            let mut hasher = Hasher::new(algorithm);
            for part in parts {
                hasher.update(&part.value.bytes);
            }
            hasher.finish()
        }
    })
}

/// The error for a checksum type that S3 does not support with this algorithm.
pub(super) fn unsupported_type(
    algorithm: ChecksumAlgorithm,
    checksum_type: ChecksumType,
) -> S3Error {
    S3Error::invalid_request(format!(
        "The {} checksum type cannot be used with the {} checksum algorithm.",
        checksum_type.name(),
        algorithm.name().to_ascii_lowercase()
    ))
}

/// Computes one checksum as bytes arrive.
pub struct Hasher {
    algorithm: ChecksumAlgorithm,
    state: HasherState,
}

enum HasherState {
    Crc(Box<crc_fast::Digest>),
    Sha1(Box<sha1::Sha1>),
    Sha256(Box<super::sha256::Sha256>),
    Sha512(Box<sha2::Sha512>),
    Md5(Box<md5::Md5>),
    XxHash64(Box<XxHash64>),
    XxHash3(Box<XxHash3_64>),
    XxHash128(Box<XxHash3_128>),
}

impl Hasher {
    /// A new hasher.
    pub fn new(algorithm: ChecksumAlgorithm) -> Self {
        let crc = |crc| HasherState::Crc(Box::new(crc_fast::Digest::new(crc)));
        let state = match algorithm {
            ChecksumAlgorithm::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc),
            ChecksumAlgorithm::Crc32c => crc(CrcAlgorithm::Crc32Iscsi),
            ChecksumAlgorithm::Crc64Nvme => crc(CrcAlgorithm::Crc64Nvme),
            ChecksumAlgorithm::Sha1 => HasherState::Sha1(Box::default()),
            ChecksumAlgorithm::Sha256 => HasherState::Sha256(Box::default()),
            ChecksumAlgorithm::Sha512 => HasherState::Sha512(Box::default()),
            ChecksumAlgorithm::Md5 => HasherState::Md5(Box::default()),
            ChecksumAlgorithm::XxHash64 => HasherState::XxHash64(Box::default()),
            ChecksumAlgorithm::XxHash3 => HasherState::XxHash3(Box::default()),
            ChecksumAlgorithm::XxHash128 => HasherState::XxHash128(Box::default()),
        };
        Self { algorithm, state }
    }

    /// Returns the algorithm that this hasher computes.
    pub const fn algorithm(&self) -> ChecksumAlgorithm {
        self.algorithm
    }

    /// Hashes more bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.state {
            HasherState::Crc(digest) => digest.update(bytes),
            HasherState::Sha1(digest) => digest.update(bytes),
            HasherState::Sha256(digest) => digest.update(bytes),
            HasherState::Sha512(digest) => digest.update(bytes),
            HasherState::Md5(digest) => digest.update(bytes),
            HasherState::XxHash64(digest) => digest.write(bytes),
            HasherState::XxHash3(digest) => digest.write(bytes),
            HasherState::XxHash128(digest) => digest.write(bytes),
        }
    }

    /// The checksum of all bytes fed in.
    pub fn finish(self) -> ChecksumValue {
        let bytes = match self.state {
            HasherState::Crc(digest) => {
                return ChecksumValue::from_crc(self.algorithm, digest.finalize());
            }
            HasherState::Sha1(digest) => digest.finalize().to_vec(),
            HasherState::Sha256(digest) => digest.finalize().to_vec(),
            HasherState::Sha512(digest) => digest.finalize().to_vec(),
            HasherState::Md5(digest) => digest.finalize().to_vec(),
            HasherState::XxHash64(digest) => digest.finish().to_be_bytes().to_vec(),
            HasherState::XxHash3(digest) => digest.finish().to_be_bytes().to_vec(),
            HasherState::XxHash128(digest) => digest.finish_128().to_be_bytes().to_vec(),
        };
        ChecksumValue {
            algorithm: self.algorithm,
            bytes,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
