//! The forms in which S3's clients send a body.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::ops::Range;

/// As MinIO's client cuts a body.
const SIGNED_CHUNK_BYTES: usize = 64 << 10;
/// As botocore cuts a body.
const UNSIGNED_CHUNK_BYTES: usize = 1 << 20;

const LINE_END: Bytes = Bytes::from_static(b"\r\n");

/// How the body of a PUT travels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    /// As it is, and not signed.
    Unsigned,
    /// As it is, with its SHA-256 signed.
    Signed,
    /// In chunks that are signed one by one: MinIO's client, without TLS.
    SignedChunks,
    /// In unsigned chunks of unknown total length, followed by the checksum header: the aws CLI, with TLS.
    Trailer,
}

/// A range of the pieces' concatenation.
#[must_use]
pub fn cut(pieces: &[Bytes], range: Range<usize>) -> Vec<Bytes> {
    let mut at = 0;
    let within = pieces.iter().filter_map(|piece| {
        let start = range.start.saturating_sub(at);
        let end = range.end.saturating_sub(at).min(piece.len());
        at += piece.len();
        (start < end).then(|| piece.slice(start..end))
    });
    within.collect()
}

pub(crate) fn length(pieces: &[Bytes]) -> usize {
    pieces.iter().map(Bytes::len).sum()
}

pub(crate) fn sha256_of(pieces: &[Bytes]) -> String {
    let hasher = pieces.iter().fold(Sha256::new(), Sha256::chain_update);
    hex::encode(hasher.finalize())
}

/// The body as [`Payload::SignedChunks`]. `sign` takes the SHA-256 of each chunk in turn, and returns its signature.
pub(crate) fn signed_chunks(pieces: &[Bytes], mut sign: impl FnMut(&str) -> String) -> Vec<Bytes> {
    let mut framed = Vec::new();
    for chunk in chunks(pieces, SIGNED_CHUNK_BYTES).chain([Vec::new()]) {
        let signature = sign(&sha256_of(&chunk));
        framed.push(format!("{:x};chunk-signature={signature}\r\n", length(&chunk)).into());
        framed.extend(chunk);
        framed.push(LINE_END);
    }
    framed
}

/// The body as [`Payload::Trailer`].
pub(crate) fn with_trailer(pieces: &[Bytes], (name, value): (&str, &str)) -> Vec<Bytes> {
    let mut framed = Vec::new();
    for chunk in chunks(pieces, UNSIGNED_CHUNK_BYTES) {
        framed.push(format!("{:x}\r\n", length(&chunk)).into());
        framed.extend(chunk);
        framed.push(LINE_END);
    }
    framed.push(format!("0\r\n{name}:{value}\r\n\r\n").into());
    framed
}

fn chunks(pieces: &[Bytes], chunk_bytes: usize) -> impl Iterator<Item = Vec<Bytes>> {
    let starts = (0..length(pieces)).step_by(chunk_bytes);
    starts.map(move |start| cut(pieces, start..start + chunk_bytes))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::sign::Signer;
    use time::OffsetDateTime;

    #[test]
    fn chunks_are_signed_as_in_the_s3_documentation() {
        // "Signature calculations: transferring payload in multiple chunks".
        let mut signer = Signer::new(
            "AKIAIOSFODNN7EXAMPLE",
            "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
            "us-east-1",
        );
        let now = OffsetDateTime::from_unix_timestamp(1_369_353_600).unwrap();
        let seed = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";
        let pieces = [vec![b'a'; 60 << 10].into(), vec![b'a'; 5 << 10].into()];
        let body = signed_chunks(&pieces, signer.chunk_signer(seed.to_owned(), now)).concat();
        assert_eq!(body.len(), 66_824);
        assert!(body.ends_with(
            b"0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9\r\n\r\n"
        ));
    }
}
