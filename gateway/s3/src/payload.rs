//! Decodes and verifies a request's body, and computes its digests.
//!
//! Data passes through in order, without being copied, and memory use is bounded. The data must not be trusted until `finish`
//! succeeds, which requires the length, signatures, SHA-256, `Content-MD5` and checksum to match the request.
//!
//! The caller does the network IO. MD5 is the slowest digest, so the caller may take the MD5 hasher out of the reader and run it
//! on another thread.

mod length;
mod reader;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod verifier;

pub use length::body_length;
pub use reader::PayloadReader;
pub use verifier::{BodyDigests, BodyExpectation, BodyVerifier};
