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

/// What `Content-Encoding` says besides `aws-chunked`, which describes the transfer and not the object; `None`: nothing.
#[must_use]
pub fn without_aws_chunked(content_encoding: &str) -> Option<String> {
    let kept: Vec<&str> = content_encoding
        .split(',')
        .map(str::trim)
        .filter(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case("aws-chunked"))
        .collect();
    (!kept.is_empty()).then(|| kept.join(","))
}
