//! Parses `x-amz-content-sha256`, which says how a request's body is encoded and signed.

use super::chunk_signer::ChunkSigner;
use super::form::FileSize;
use crate::error::{ErrorCode, S3Error};
use crate::sha256::from_hex;

/// The unverified value of `x-amz-content-sha256`. `text` keeps it exactly as it was sent, because the signature covers that
/// text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PayloadClaim {
    pub(super) text: String,
    pub(super) kind: PayloadKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PayloadKind {
    Hash([u8; 32]),
    Unsigned,
    StreamingSigned,
    StreamingSignedTrailer,
    StreamingUnsignedTrailer,
}

/// How the body of a verified request is encoded, and how it must be verified.
#[derive(Clone)]
pub enum PayloadMode {
    /// Plain bytes with this SHA-256.
    Hash([u8; 32]),
    /// Plain bytes that the signature does not cover.
    Unsigned,
    /// The body is the file of a form upload. Its length is not announced, but must be within these limits.
    File(FileSize),
    /// `aws-chunked`, each chunk signed.
    StreamingSigned(ChunkSigner),
    /// `aws-chunked`, each chunk and the trailer signed.
    StreamingSignedTrailer(ChunkSigner),
    /// `aws-chunked`, nothing signed, with a trailer.
    StreamingUnsignedTrailer,
}

impl PayloadMode {
    /// Returns the value of `x-amz-content-sha256` for this mode, or `None` for a form upload, which has no such header.
    pub fn content_sha256(&self) -> Option<String> {
        let keyword = match self {
            Self::Hash(hash) => return Some(hex::encode(hash)),
            Self::File(_) => return None,
            Self::Unsigned => "UNSIGNED-PAYLOAD",
            Self::StreamingSigned(_) => "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
            Self::StreamingSignedTrailer(_) => "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
            Self::StreamingUnsignedTrailer => "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        };
        Some(keyword.to_owned())
    }

    /// Whether the body is `aws-chunked`.
    pub const fn is_streaming(&self) -> bool {
        !matches!(self, Self::Hash(_) | Self::Unsigned | Self::File(_))
    }
}

impl PayloadKind {
    pub(super) const fn is_streaming(self) -> bool {
        !matches!(self, Self::Hash(_) | Self::Unsigned)
    }
}

impl PayloadClaim {
    /// `UNSIGNED-PAYLOAD`, which is also the default for a presigned URL.
    pub(super) fn unsigned() -> Self {
        Self {
            text: "UNSIGNED-PAYLOAD".to_owned(),
            kind: PayloadKind::Unsigned,
        }
    }

    /// Creates the value that `x-amz-content-sha256` would have for a body with this SHA-256. This is for requests that do not
    /// send the header.
    pub(super) fn hash(hash: [u8; 32]) -> Self {
        Self {
            text: hex::encode(hash),
            kind: PayloadKind::Hash(hash),
        }
    }

    /// Parses the value of `x-amz-content-sha256`, from a header or a query parameter.
    ///
    /// # Errors
    /// `NotImplemented` for Signature Version 4A's keywords, `InvalidArgument` for anything but a keyword or hash.
    pub(super) fn parse(value: &[u8]) -> Result<Self, S3Error> {
        let text = String::from_utf8_lossy(value);
        let kind = match &*text {
            "UNSIGNED-PAYLOAD" => PayloadKind::Unsigned,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => PayloadKind::StreamingSigned,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => PayloadKind::StreamingSignedTrailer,
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => PayloadKind::StreamingUnsignedTrailer,
            ecdsa if ecdsa.starts_with("STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD") => {
                return Err(S3Error::new(ErrorCode::NotImplemented));
            }
            other => PayloadKind::Hash(from_hex(value).ok_or_else(|| {
                S3Error::invalid_argument(
                    "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, \
                     STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER or a valid sha256 \
                     value.",
                    "x-amz-content-sha256",
                    other.chars().take(128).collect::<String>(),
                )
            })?),
        };

        Ok(Self {
            text: text.into_owned(),
            kind,
        })
    }
}
