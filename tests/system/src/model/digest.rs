//! Digests of bodies, the slow and obvious way.

use super::expected::Refusal;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::Md5;
use sha2::{Digest as _, Sha256};

/// What a client says of its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Promise {
    /// Nothing.
    None,
    /// `Content-MD5`: right or wrong.
    Md5(bool),
    /// A checksum: right or wrong.
    Checksum(Algorithm, bool),
}

impl Promise {
    /// Why the body is refused, if it is.
    #[must_use]
    pub fn refusal(self) -> Option<Refusal> {
        let is_broken = matches!(self, Self::Md5(false) | Self::Checksum(_, false));
        is_broken.then_some((400, "BadDigest"))
    }

    /// The algorithm that it names.
    #[must_use]
    pub fn algorithm(self) -> Option<Algorithm> {
        match self {
            Self::Checksum(algorithm, _) => Some(algorithm),
            Self::None | Self::Md5(_) => None,
        }
    }
}

/// A checksum's algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Algorithm {
    /// `CRC32`.
    Crc32,
    /// `CRC32C`.
    Crc32c,
    /// `CRC64NVME`.
    Crc64,
    /// `SHA256`.
    Sha256,
}

impl Algorithm {
    /// As documents name it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64 => "CRC64NVME",
            Self::Sha256 => "SHA256",
        }
    }

    /// The header that carries it.
    #[must_use]
    pub fn header(self) -> String {
        format!("x-amz-checksum-{}", self.name().to_ascii_lowercase())
    }

    /// The element that shows it.
    #[must_use]
    pub fn element(self) -> String {
        format!("Checksum{}", self.name())
    }

    /// The checksum, as S3 writes it.
    #[must_use]
    pub fn of(self, body: &[u8]) -> String {
        STANDARD.encode(self.digest(body))
    }

    /// The checksum of the parts' checksums.
    #[must_use]
    pub fn of_parts(self, parts: &[&[u8]]) -> String {
        let digests: Vec<u8> = parts.iter().flat_map(|part| self.digest(part)).collect();
        self.of(&digests)
    }

    fn digest(self, body: &[u8]) -> Vec<u8> {
        match self {
            Self::Crc32 => crc(body, 0xedb8_8320, 32).to_be_bytes()[4..].to_vec(),
            Self::Crc32c => crc(body, 0x82f6_3b78, 32).to_be_bytes()[4..].to_vec(),
            Self::Crc64 => crc(body, 0x9a6c_9329_ac4b_c9b5, 64).to_be_bytes().to_vec(),
            Self::Sha256 => Sha256::digest(body).to_vec(),
        }
    }
}

/// What an object's checksum is computed of, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kind {
    /// The algorithm.
    pub algorithm: Algorithm,
    /// Of the checksums of its parts, not of its bytes.
    pub is_composite: bool,
}

impl Kind {
    /// What is computed where nobody asks for another.
    pub const DEFAULT: Self = Self::whole(Algorithm::Crc64);

    /// Of all bytes.
    #[must_use]
    pub const fn whole(algorithm: Algorithm) -> Self {
        Self {
            algorithm,
            is_composite: false,
        }
    }

    /// As headers and documents name the type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self.is_composite {
            true => "COMPOSITE",
            false => "FULL_OBJECT",
        }
    }

    /// Whether an upload that names the algorithm alone gets this.
    #[must_use]
    pub fn is_implied(self) -> bool {
        self.is_composite == (self.algorithm != Algorithm::Crc64)
    }

    /// Whether S3 has it: the SHA of a whole does not follow from those of its parts.
    #[must_use]
    pub fn is_known(self) -> bool {
        match self.algorithm {
            Algorithm::Crc32 | Algorithm::Crc32c => true,
            Algorithm::Crc64 => !self.is_composite,
            Algorithm::Sha256 => self.is_composite,
        }
    }
}

/// A reflected cyclic redundancy check that begins and ends with all bits turned.
fn crc(body: &[u8], polynomial: u64, bits: u32) -> u64 {
    let table: Vec<u64> = (0..256)
        .map(|byte| {
            (0..8).fold(byte, |rest, _| match rest & 1 {
                0 => rest >> 1,
                _ => (rest >> 1) ^ polynomial,
            })
        })
        .collect();
    let all = u64::MAX >> (64 - bits);
    let rest = body.iter().fold(all, |rest, byte| {
        (rest >> 8) ^ table[usize::from(rest.to_le_bytes()[0] ^ byte)]
    });
    rest ^ all
}

/// MD5, as `Content-MD5` has it.
#[must_use]
pub fn md5_base64(body: &[u8]) -> String {
    STANDARD.encode(Md5::digest(body))
}

/// The tag of an object that was stored in one piece, without quotes.
#[must_use]
pub fn etag(body: &[u8]) -> String {
    hex::encode(Md5::digest(body))
}

/// The tag of an object made of parts, without quotes.
#[must_use]
pub fn etag_of_parts(parts: &[&[u8]]) -> String {
    let digests: Vec<u8> = parts.iter().flat_map(Md5::digest).collect();
    format!("{}-{}", etag(&digests), parts.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_are_those_of_their_specifications() {
        // The check values of the catalogue of CRC algorithms (CRC-32/ISO-HDLC, CRC-32/ISCSI, CRC-64/NVME), and FIPS
        // 180-2.
        let of = |algorithm: Algorithm| algorithm.of(b"123456789");
        assert_eq!(
            of(Algorithm::Crc32),
            STANDARD.encode(0xcbf4_3926_u32.to_be_bytes())
        );
        assert_eq!(
            of(Algorithm::Crc32c),
            STANDARD.encode(0xe306_9283_u32.to_be_bytes())
        );
        assert_eq!(
            of(Algorithm::Crc64),
            STANDARD.encode(0xae8b_1486_0a79_9888_u64.to_be_bytes())
        );
        assert_eq!(
            Algorithm::Sha256.of(b"abc"),
            "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0="
        );
    }
}
