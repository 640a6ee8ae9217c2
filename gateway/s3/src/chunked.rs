//! Decodes `aws-chunked` bodies as the bytes arrive: chunks, their signatures, and the trailer.
//!
//! The decoder buffers at most one header line or one trailer section, so its memory is bounded. A body that does not match its
//! headers fails in [`ChunkedDecoder::finish`] at the latest. After an error, every further call fails.
//!
//! A chunk's signature can only be checked once all its data has arrived, but the data is returned as it arrives. So callers must
//! not commit the data until `finish` succeeds.
//!
//! The format is described in <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html> and
//! `sigv4-streaming-trailers.html`.

mod decoder;
mod header_line;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod trailer;

pub use decoder::{ChunkFraming, ChunkedDecoder};
pub use trailer::Trailers;
