//! The reader for request bodies, which combines `aws-chunked` decoding with the verification of digests.

use super::length::body_length;
use super::verifier::{BodyDigests, BodyExpectation, BodyVerifier};
use crate::checksum::ChecksumAlgorithm;
use crate::checksum_headers::RequestChecksums;
use crate::chunked::{ChunkFraming, ChunkedDecoder, Trailers};
use crate::error::{ErrorCode, S3Error};
use crate::sigv4::{FileSize, PayloadMode, VerifiedRequest};
use bytes::Bytes;
use http::HeaderMap;
use ringfort_md5::Md5;

/// Decodes and verifies one request body. [`Self::push`] turns raw bytes into data, and [`Self::finish`] returns the digests.
pub struct PayloadReader {
    length: u64,
    checksums: RequestChecksums,
    decoder: Option<ChunkedDecoder>,
    verifier: BodyVerifier,
    /// The size limits if the body is the file of a form upload. Such a file has no announced length.
    file: Option<FileSize>,
    refusal: Option<S3Error>,
}

impl PayloadReader {
    /// A reader for the body of a verified request. Checks the headers before any of the body is read.
    /// `default_checksum` is computed if the client chose none.
    ///
    /// # Errors
    /// S3's error for a missing or invalid length, or for invalid or contradictory checksum headers.
    pub fn new(
        verified: &VerifiedRequest,
        headers: &HeaderMap,
        default_checksum: Option<ChecksumAlgorithm>,
    ) -> Result<Self, S3Error> {
        let checksums = RequestChecksums::parse(headers)?;
        let file = match verified.payload() {
            PayloadMode::File(size) => Some(*size),
            _ => None,
        };
        let length = match file {
            Some(size) => size.most,
            None => body_length(headers, verified.payload().is_streaming())?,
        };

        let (framing, sha256) = match verified.payload() {
            PayloadMode::Hash(hash) => (None, Some(*hash)),
            PayloadMode::Unsigned | PayloadMode::File(_) => (None, None),
            PayloadMode::StreamingSigned(signer) => {
                (Some(ChunkFraming::Signed(signer.clone())), None)
            }
            PayloadMode::StreamingSignedTrailer(signer) => {
                let framing = ChunkFraming::SignedWithTrailer(signer.clone(), checksums.trailer());
                (Some(framing), None)
            }
            PayloadMode::StreamingUnsignedTrailer => (
                Some(ChunkFraming::UnsignedWithTrailer(checksums.trailer())),
                None,
            ),
        };
        let has_trailer = !matches!(framing, None | Some(ChunkFraming::Signed(_)));
        if checksums.trailer().is_some() && !has_trailer {
            return Err(S3Error::invalid_request(
                "x-amz-trailer was sent, but x-amz-content-sha256 does not announce a trailer",
            ));
        }

        Ok(Self {
            length,
            decoder: framing.map(|framing| ChunkedDecoder::new(framing, length)),
            verifier: BodyVerifier::new(BodyExpectation {
                length,
                sha256,
                checksums: checksums.clone(),
                default_checksum,
            }),
            checksums,
            file,
            refusal: None,
        })
    }

    /// Creates a reader for `length` plain bytes, such as the source object of a copy request. It computes their digests, but has
    /// no expected values to compare them with.
    pub fn plain(length: u64, checksum: ChecksumAlgorithm) -> Self {
        let checksums = RequestChecksums::default();
        Self {
            length,
            decoder: None,
            verifier: BodyVerifier::new(BodyExpectation {
                length,
                sha256: None,
                checksums: checksums.clone(),
                default_checksum: Some(checksum),
            }),
            checksums,
            file: None,
            refusal: None,
        }
    }

    /// Returns the length of the body's data. For a form upload, whose length is unknown, returns the maximum allowed.
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// Makes the reader also compute the CRC-64/NVME. See [`BodyVerifier::compute_crc64`].
    pub fn compute_crc64(&mut self) {
        self.verifier.compute_crc64();
    }

    /// Hands the MD5 state to the caller, which must hash all further data. See [`BodyVerifier::lend_md5`].
    pub const fn lend_md5(&mut self) -> Option<Md5> {
        self.verifier.lend_md5()
    }

    /// Takes back the MD5 state that [`Self::lend_md5`] handed out.
    pub const fn return_md5(&mut self, md5: Md5) {
        self.verifier.return_md5(md5);
    }

    /// Returns the checksums that the request's headers declare.
    pub const fn checksums(&self) -> &RequestChecksums {
        &self.checksums
    }

    /// Decodes the next bytes of the body, and appends them to `data` without any chunk framing. The data is unverified until
    /// `finish` succeeds.
    ///
    /// # Errors
    /// S3's error for a body that is malformed or does not match its headers. `data` is then unchanged, and every later call
    /// returns the same error.
    pub fn push(&mut self, input: Bytes, data: &mut Vec<Bytes>) -> Result<(), S3Error> {
        if let Some(error) = &self.refusal {
            return Err(error.clone());
        }
        let before = data.len();
        let pushed = self.decode(input, data).and_then(|()| {
            let mut fresh = data.iter().skip(before);
            fresh.try_for_each(|piece| {
                check_file_size_max(self.file, self.verifier.size(), piece.len())?;
                self.verifier.update(piece)
            })
        });
        pushed.inspect_err(|error| {
            data.truncate(before);
            self.refusal = Some(error.clone());
        })
    }

    fn decode(&mut self, input: Bytes, data: &mut Vec<Bytes>) -> Result<(), S3Error> {
        match &mut self.decoder {
            Some(decoder) => decoder.push(input, data),
            None => {
                if !input.is_empty() {
                    data.push(input);
                }
                Ok(())
            }
        }
    }

    /// Ends the body and verifies it.
    ///
    /// # Errors
    /// S3's error for a body that does not match its headers. The caller must then discard all its data.
    pub fn finish(mut self) -> Result<BodyDigests, S3Error> {
        if let Some(error) = self.refusal {
            return Err(error);
        }
        if let Some(file) = self.file {
            let size = self.verifier.size();
            if size < file.least {
                return Err(S3Error::new(ErrorCode::EntityTooSmall)
                    .with_extra("ProposedSize", size.to_string())
                    .with_extra("MinSizeAllowed", file.least.to_string()));
            }
            self.verifier.end();
        }
        let trailers = self
            .decoder
            .map_or_else(|| Ok(Trailers::default()), ChunkedDecoder::finish)?;
        self.verifier.finish(trailers.checksum.as_ref())
    }
}

fn check_file_size_max(file: Option<FileSize>, size: u64, more: usize) -> Result<(), S3Error> {
    let size = size.saturating_add(more as u64);
    match file {
        Some(file) if size > file.most => Err(S3Error::new(ErrorCode::EntityTooLarge)
            .with_extra("ProposedSize", size.to_string())
            .with_extra("MaxSizeAllowed", file.most.to_string())),
        _ => Ok(()),
    }
}
