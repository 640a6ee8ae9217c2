//! Parses the trailer: the lines after a body's last chunk. S3 allows a checksum there, and a signature of that checksum.

use crate::checksum::{ChecksumAlgorithm, ChecksumValue};
use crate::error::{ErrorCode, S3Error};

/// The contents of the trailer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trailers {
    /// The checksum in the trailer. Its algorithm is always the one that `x-amz-trailer` announced.
    pub checksum: Option<ChecksumValue>,
}

/// The maximum size of the trailer section, including line ends.
const SECTION_BYTES_MAX: usize = 8 * 1024;

const SIGNATURE_NAME: &str = "x-amz-trailer-signature";

/// Parses a trailer section byte by byte.
#[derive(Default)]
pub(super) struct TrailerSection {
    announced: Option<ChecksumAlgorithm>,
    is_signed: bool,
    line: Vec<u8>,
    bytes_seen: usize,
    checksum: Option<ChecksumValue>,
    /// The trailer's lines in the form that the signature covers: `name:value\n`.
    canonical: Vec<u8>,
    signature: Option<[u8; 32]>,
    has_blank: bool,
}

/// A fully parsed trailer, with its signature and the text that the signature covers.
pub(super) struct CompleteTrailer {
    pub(super) trailers: Trailers,
    pub(super) canonical: Vec<u8>,
    pub(super) signature: Option<[u8; 32]>,
}

impl TrailerSection {
    pub(super) fn new(announced: Option<ChecksumAlgorithm>, is_signed: bool) -> Self {
        Self {
            announced,
            is_signed,
            ..Self::default()
        }
    }

    /// Consumes one byte, and returns the parsed trailer once it is complete.
    ///
    /// Some clients end a trailer line with a bare LF and put an empty line before the signature. S3 accepts both, and neither
    /// affects the parsed values.
    pub(super) fn push(&mut self, byte: u8) -> Result<Option<CompleteTrailer>, S3Error> {
        self.bytes_seen += 1;
        if self.bytes_seen > SECTION_BYTES_MAX {
            return Err(malformed());
        }
        if byte != b'\n' {
            self.line.push(byte);
            return Ok(None);
        }
        let line = std::mem::take(&mut self.line);
        let line = line.strip_suffix(b"\r").unwrap_or(&line);
        if !line.is_empty() {
            self.take_line(line)?;
            return Ok(None);
        }
        let awaits_signature = self.is_signed && self.signature.is_none();
        if awaits_signature && !self.has_blank && self.checksum.is_some() {
            self.has_blank = true;
            return Ok(None);
        }
        self.complete().map(Some)
    }

    fn take_line(&mut self, line: &[u8]) -> Result<(), S3Error> {
        let text = std::str::from_utf8(line).map_err(|_| malformed())?;
        let (name, value) = text.split_once(':').ok_or_else(malformed)?;
        let name = name.to_ascii_lowercase();
        let value = value.trim_matches([' ', '\t']);

        // The signature must be the last line.
        if self.signature.is_some() {
            return Err(malformed());
        }

        if self.is_signed && name == SIGNATURE_NAME {
            let mut signature = [0; 32];
            hex::decode_to_slice(value, &mut signature)
                .map_err(|_| S3Error::new(ErrorCode::SignatureDoesNotMatch))?;
            self.signature = Some(signature);
            return Ok(());
        }

        let algorithm = ChecksumAlgorithm::from_header_name(&name)
            .filter(|algorithm| {
                self.announced == Some(*algorithm) && self.checksum.is_none() && !self.has_blank
            })
            .ok_or_else(malformed)?;
        let checksum = ChecksumValue::parse(algorithm, value).ok_or_else(|| {
            S3Error::invalid_request(format!("Value for {name} trailing header is invalid."))
        })?;
        self.checksum = Some(checksum);
        self.canonical
            .extend_from_slice(format!("{name}:{value}\n").as_bytes());
        Ok(())
    }

    fn complete(&mut self) -> Result<CompleteTrailer, S3Error> {
        if self.announced.is_some() && self.checksum.is_none() {
            return Err(malformed());
        }
        if self.is_signed && self.announced.is_some() && self.signature.is_none() {
            return Err(S3Error::new(ErrorCode::SignatureDoesNotMatch));
        }
        Ok(CompleteTrailer {
            trailers: Trailers {
                checksum: self.checksum.take(),
            },
            canonical: std::mem::take(&mut self.canonical),
            signature: self.signature,
        })
    }
}

fn malformed() -> S3Error {
    S3Error::new(ErrorCode::MalformedTrailerError)
}
