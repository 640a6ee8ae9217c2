//! Computes a body's digests as its data arrives, and compares them at the end with those that the request declared.

use crate::checksum::{ChecksumAlgorithm, ChecksumValue, Hasher};
use crate::checksum_headers::RequestChecksums;
use crate::error::{ErrorCode, S3Error};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringfort_md5::Md5;

/// The length and the digests that a request declares for its body, and against which the body is verified.
#[derive(Clone, Debug)]
pub struct BodyExpectation {
    /// The announced length of the data, in bytes.
    pub length: u64,
    /// The body's expected SHA-256 from `x-amz-content-sha256`, if that header holds a hash.
    pub sha256: Option<[u8; 32]>,
    /// The checksums that the request's headers declare.
    pub checksums: RequestChecksums,
    /// The checksum to compute when the client chose none.
    pub default_checksum: Option<ChecksumAlgorithm>,
}

impl BodyExpectation {
    /// Returns the algorithm that the client chose, or else the default.
    fn checksum_algorithm(&self) -> Option<ChecksumAlgorithm> {
        self.checksums.algorithm().or(self.default_checksum)
    }
}

/// The digests and size of a fully verified body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyDigests {
    /// The MD5, for the entity tag.
    pub md5: [u8; 16],
    /// The length of the data, in bytes.
    pub size: u64,
    /// The body's checksum, computed with the algorithm that the client chose, or otherwise with the default algorithm.
    pub checksum: Option<ChecksumValue>,
    /// The body's CRC-64/NVME. It is set if `checksum` uses that algorithm, or if [`BodyVerifier::compute_crc64`] was called.
    pub crc64: Option<[u8; 8]>,
}

/// Hashes a request's body as it arrives, and checks its length and digests at the end. The MD5 is always computed, and other
/// digests only if they are asked for.
pub struct BodyVerifier {
    expectation: BodyExpectation,
    size: u64,
    /// The MD5 state, or `None` while the caller has [borrowed](Self::lend_md5) it.
    md5: Option<Md5>,
    /// Computes the SHA-256 that the signature covers. If the checksum algorithm is SHA-256 too, this hasher serves both.
    sha256: Option<Hasher>,
    checksum: Option<Hasher>,
    crc64: Option<Hasher>,
}

impl BodyVerifier {
    /// A new verifier.
    pub fn new(expectation: BodyExpectation) -> Self {
        let algorithm = expectation.checksum_algorithm();
        let sha256 = expectation
            .sha256
            .map(|_| Hasher::new(ChecksumAlgorithm::Sha256));
        let is_computed_anyway = match algorithm {
            Some(ChecksumAlgorithm::Md5) => true,
            Some(ChecksumAlgorithm::Sha256) => sha256.is_some(),
            _ => false,
        };
        Self {
            checksum: algorithm.filter(|_| !is_computed_anyway).map(Hasher::new),
            sha256,
            expectation,
            size: 0,
            md5: Some(Md5::default()),
            crc64: None,
        }
    }

    /// Makes the verifier also compute the CRC-64/NVME, whatever checksum the client chose. Call this before passing any data.
    pub fn compute_crc64(&mut self) {
        let algorithm = ChecksumAlgorithm::Crc64Nvme;
        if self.checksum.as_ref().map(Hasher::algorithm) != Some(algorithm) {
            self.crc64 = Some(Hasher::new(algorithm));
        }
    }

    /// Hands the MD5 state to the caller, so that another thread can do the hashing. The caller must feed it all further data,
    /// and [return it](Self::return_md5) before `finish`.
    pub const fn lend_md5(&mut self) -> Option<Md5> {
        self.md5.take()
    }

    /// Takes back the MD5 hasher that `lend_md5` handed to the caller.
    pub const fn return_md5(&mut self, md5: Md5) {
        self.md5 = Some(md5);
    }

    /// Hashes the next bytes of the body.
    ///
    /// # Errors
    /// `IncompleteBody` if the body exceeds its announced length.
    pub fn update(&mut self, data: &[u8]) -> Result<(), S3Error> {
        self.size = u64::try_from(data.len())
            .ok()
            .and_then(|len| self.size.checked_add(len))
            .filter(|size| *size <= self.expectation.length)
            .ok_or_else(|| S3Error::new(ErrorCode::IncompleteBody))?;
        if let Some(md5) = &mut self.md5 {
            md5.update(data);
        }
        let hashers = [&mut self.sha256, &mut self.checksum, &mut self.crc64];
        for hasher in hashers.into_iter().flatten() {
            hasher.update(data);
        }
        Ok(())
    }

    /// How many bytes have arrived.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Takes the bytes received so far as the expected length. Call this before `finish` if the body had no announced length.
    pub const fn end(&mut self) {
        self.expectation.length = self.size;
    }

    /// Verifies the whole body; `trailing` is the checksum that followed the data.
    ///
    /// # Errors
    /// `IncompleteBody`, `XAmzContentSHA256Mismatch` or `BadDigest`; `MalformedTrailerError` for an announced checksum
    /// that did not come.
    pub fn finish(self, trailing: Option<&ChecksumValue>) -> Result<BodyDigests, S3Error> {
        let Self {
            expectation,
            size,
            md5,
            sha256,
            checksum,
            crc64,
        } = self;
        if size != expectation.length {
            return Err(S3Error::new(ErrorCode::IncompleteBody));
        }

        let sha256 = sha256.map(Hasher::finish);
        if let (Some(expected), Some(computed)) = (expectation.sha256, &sha256)
            && computed.as_bytes() != expected
        {
            return Err(S3Error::new(ErrorCode::XAmzContentSHA256Mismatch)
                .with_extra("ClientComputedContentSHA256", hex::encode(expected))
                .with_extra("S3ComputedContentSHA256", hex::encode(computed.as_bytes())));
        }

        // If the caller borrowed the MD5 state and did not feed it every byte, fail rather than produce a wrong ETag.
        let md5 = md5.filter(|md5| md5.hashed_bytes() == size);
        let md5 = md5.ok_or(ErrorCode::InternalError)?.finish();
        if let Some(expected) = expectation.checksums.content_md5()
            && expected != md5
        {
            return Err(S3Error::new(ErrorCode::BadDigest)
                .with_extra("ExpectedDigest", BASE64.encode(expected))
                .with_extra("CalculatedDigest", BASE64.encode(md5)));
        }

        // Avoid hashing twice. If the checksum algorithm is MD5 or SHA-256, reuse the digest that was computed for the ETag or
        // for the signature.
        let checksum = match expectation.checksum_algorithm() {
            Some(ChecksumAlgorithm::Md5) => ChecksumValue::from_bytes(ChecksumAlgorithm::Md5, md5),
            Some(ChecksumAlgorithm::Sha256) if sha256.is_some() => sha256,
            _ => checksum.map(Hasher::finish),
        };
        if expectation.checksums.trailer().is_some() && trailing.is_none() {
            return Err(S3Error::new(ErrorCode::MalformedTrailerError));
        }
        for expected in [expectation.checksums.declared(), trailing]
            .into_iter()
            .flatten()
        {
            if checksum.as_ref() != Some(expected) {
                return Err(S3Error::with_message(
                    ErrorCode::BadDigest,
                    format!(
                        "The {} you specified did not match the calculated checksum.",
                        expected.algorithm().name()
                    ),
                ));
            }
        }

        let crc64 = crc64.map(Hasher::finish);
        let crc64 = (crc64.as_ref().or(checksum.as_ref()))
            .filter(|it| it.algorithm() == ChecksumAlgorithm::Crc64Nvme)
            .and_then(|it| it.as_bytes().try_into().ok());
        Ok(BodyDigests {
            md5,
            size,
            checksum,
            crc64,
        })
    }
}
