//! The state machine that decodes an `aws-chunked` body. It reads a header line, data and CRLF for each chunk, and then the
//! trailer.

use super::header_line::{ChunkHeader, LINE_BYTES_MAX, malformed};
use super::trailer::{TrailerSection, Trailers};
use crate::checksum::ChecksumAlgorithm;
use crate::error::{ErrorCode, S3Error};
use crate::sha256::Sha256;
use crate::sigv4::ChunkSigner;
use bytes::{Buf, Bytes};

/// The variant of `aws-chunked` that a body uses: whether its chunks are signed, and whether a trailer follows them.
#[derive(Clone, Debug)]
pub enum ChunkFraming {
    /// Each chunk is signed, and there is no trailer.
    Signed(ChunkSigner),
    /// Each chunk is signed, and a signed trailer follows. The second field is the algorithm of the checksum announced for the
    /// trailer.
    SignedWithTrailer(ChunkSigner, Option<ChecksumAlgorithm>),
    /// The chunks are unsigned, and a trailer follows. The field is the algorithm of the checksum announced for the trailer.
    UnsignedWithTrailer(Option<ChecksumAlgorithm>),
}

/// Decodes one `aws-chunked` request body.
pub struct ChunkedDecoder {
    signer: Option<ChunkSigner>,
    trailer: Option<TrailerSection>,
    state: State,
    decoded_length: u64,
    decoded: u64,
    chunks_seen: u64,
    /// Set to `(chunk number, size)` once a signed chunk was smaller than the minimum. Only the last chunk with data may be that
    /// short, so any further data is an error.
    short_chunk: Option<(u64, u64)>,
    hasher: Sha256,
}

enum State {
    Line(Vec<u8>),
    Data {
        remaining: u64,
        signature: Option<[u8; 32]>,
    },
    DataCr {
        signature: Option<[u8; 32]>,
    },
    DataLf {
        signature: Option<[u8; 32]>,
    },
    LastCr,
    LastLf,
    Trailer,
    Done {
        trailers: Trailers,
        /// The bytes that may still follow the trailer. Some clients send an extra empty line there, and this is the part of that
        /// line which has not arrived yet. A body that ends in the middle of the line is refused.
        rest: &'static [u8],
    },
    Refused(S3Error),
}

const EMPTY_LINE: &[u8] = b"\r\n";

/// The minimum size of a signed chunk, except for the last one with data. Smaller chunks would cost a signature check for little
/// data.
const SIGNED_CHUNK_BYTES_MIN: u64 = 8192;

impl ChunkedDecoder {
    /// A decoder for a body that holds `decoded_length` bytes of data.
    pub fn new(framing: ChunkFraming, decoded_length: u64) -> Self {
        let (signer, trailer) = match framing {
            ChunkFraming::Signed(signer) => (Some(signer), None),
            ChunkFraming::SignedWithTrailer(signer, announced) => {
                (Some(signer), Some(TrailerSection::new(announced, true)))
            }
            ChunkFraming::UnsignedWithTrailer(announced) => {
                (None, Some(TrailerSection::new(announced, false)))
            }
        };
        Self {
            signer,
            trailer,
            state: State::Line(Vec::new()),
            decoded_length,
            decoded: 0,
            chunks_seen: 0,
            short_chunk: None,
            hasher: Sha256::default(),
        }
    }

    /// Decodes the next bytes of the body. Appends the contents of the chunks to `data`, without their framing and without
    /// copying them.
    ///
    /// # Errors
    /// S3's error for a body that is malformed or does not match its headers. Every later call returns the same error.
    pub fn push(&mut self, mut input: Bytes, data: &mut Vec<Bytes>) -> Result<(), S3Error> {
        if let State::Refused(error) = &self.state {
            return Err(error.clone());
        }
        while !input.is_empty() {
            if let Err(error) = self.step(&mut input, data) {
                self.state = State::Refused(error.clone());
                return Err(error);
            }
        }
        Ok(())
    }

    /// Checks that the body is complete, and returns its trailer.
    ///
    /// # Errors
    /// `IncompleteBody` if the body is truncated, or an earlier error.
    pub fn finish(self) -> Result<Trailers, S3Error> {
        match self.state {
            // An extra empty line may follow the trailer, but the body must not end in the middle of that line.
            State::Done { trailers, rest } if rest.is_empty() || rest == EMPTY_LINE => Ok(trailers),
            State::Refused(error) => Err(error),
            _ => Err(malformed()),
        }
    }

    fn step(&mut self, input: &mut Bytes, data: &mut Vec<Bytes>) -> Result<(), S3Error> {
        if let State::Data {
            remaining,
            signature,
        } = &mut self.state
        {
            let take = usize::try_from(*remaining).map_or(input.len(), |r| r.min(input.len()));
            let piece = input.split_to(take);
            *remaining -= piece.len() as u64;
            if *remaining == 0 {
                self.state = State::DataCr {
                    signature: *signature,
                };
            }

            if self.signer.is_some() {
                self.hasher.update(&piece);
            }
            data.push(piece);
            return Ok(());
        }

        // Everything but a chunk's data is framing, which is parsed one byte at a time.
        let byte = input.get_u8();
        match &mut self.state {
            State::Line(line) if byte == b'\n' => {
                let line = std::mem::take(line);
                let line = line.strip_suffix(b"\r").ok_or_else(malformed)?;
                let header = ChunkHeader::parse(line, self.signer.is_some())?;
                self.begin_chunk(&header)?;
            }
            // The buffer may exceed the limit by one byte, because it also holds the line's CR.
            State::Line(line) if line.len() > LINE_BYTES_MAX => return Err(malformed()),
            State::Line(line) => line.push(byte),
            State::DataCr { signature } if byte == b'\r' => {
                self.state = State::DataLf {
                    signature: *signature,
                }
            }
            State::DataLf { signature } if byte == b'\n' => {
                let signature = *signature;
                self.check_chunk(signature)?;
                self.state = State::Line(Vec::new());
            }
            State::LastCr if byte == b'\r' => self.state = State::LastLf,
            State::LastLf if byte == b'\n' => {
                self.state = State::Done {
                    trailers: Trailers::default(),
                    rest: &[],
                }
            }
            State::Trailer => self.push_trailer(byte)?,
            State::Done { rest, .. } if rest.first() == Some(&byte) => *rest = &rest[1..],
            // This refuses a misplaced byte, and also any byte after the end of the body.
            _ => return Err(malformed()),
        }
        Ok(())
    }

    fn begin_chunk(&mut self, header: &ChunkHeader) -> Result<(), S3Error> {
        let signature = header.signature;
        if header.size == 0 {
            if self.decoded != self.decoded_length {
                return Err(wrong_length());
            }
            // The final, empty chunk has a signature too.
            self.check_chunk(signature)?;
            self.state = if self.trailer.is_some() {
                State::Trailer
            } else {
                State::LastCr
            };
            return Ok(());
        }

        // Only the last chunk with data may be below the minimum size. This chunk has data, so an earlier short chunk is an
        // error.
        if let Some((chunk, size)) = self.short_chunk {
            return Err(S3Error::new(ErrorCode::InvalidChunkSizeError)
                .with_extra("Chunk", chunk.to_string())
                .with_extra("BadChunkSize", size.to_string()));
        }

        self.decoded = self
            .decoded
            .checked_add(header.size)
            .filter(|decoded| *decoded <= self.decoded_length)
            .ok_or_else(wrong_length)?;
        self.chunks_seen += 1;
        if self.signer.is_some() && header.size < SIGNED_CHUNK_BYTES_MIN {
            self.short_chunk = Some((self.chunks_seen, header.size));
        }

        self.state = State::Data {
            remaining: header.size,
            signature,
        };
        Ok(())
    }

    fn check_chunk(&mut self, signature: Option<[u8; 32]>) -> Result<(), S3Error> {
        let Some(signer) = &mut self.signer else {
            return Ok(());
        };
        let signature = signature.ok_or_else(malformed)?;
        signer.check_chunk(std::mem::take(&mut self.hasher).finalize(), &signature)
    }

    fn push_trailer(&mut self, byte: u8) -> Result<(), S3Error> {
        let section = self.trailer.as_mut().ok_or_else(malformed)?;
        let Some(complete) = section.push(byte)? else {
            return Ok(());
        };
        if let (Some(signer), Some(signature)) = (&mut self.signer, &complete.signature) {
            signer.check_trailer(&complete.canonical, signature)?;
        }
        self.state = State::Done {
            trailers: complete.trailers,
            // minio-go ends an unsigned trailer with an extra empty line, and S3 accepts it.
            rest: if self.signer.is_some() {
                &[]
            } else {
                EMPTY_LINE
            },
        };
        Ok(())
    }
}

/// Returns the error for a body whose decoded data does not have the announced length. Chunk framing does not count.
fn wrong_length() -> S3Error {
    S3Error::with_message(
        ErrorCode::IncompleteBody,
        "You did not provide the number of bytes specified by the x-amz-decoded-content-length HTTP header",
    )
}
