//! Decodes `aws-chunked` bodies as the bytes arrive: chunks, their signatures, and the trailer.
//!
//! Promises: bounded memory whatever arrives (a line, a trailer section); a body that is not exactly as announced fails at or
//! before [`ChunkedDecoder::finish`]. A chunk's data is returned before its signature is checked, because the signature precedes
//! the data but covers all of it: callers must not commit to the data until `finish` succeeds. After an error, a decoder always
//! fails.
//! Forms: <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html> and `sigv4-streaming-trailers.html`.

mod decoder;
mod header_line;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod trailer;

pub use decoder::{ChunkFraming, ChunkedDecoder};
pub use trailer::Trailers;
