//! From the raw bytes of a request's body to verified data and its digests, in any payload mode.
//!
//! Promises: data passes through in order, without a copy; nothing counts until `finish` succeeds, which it does only if length,
//! signatures, SHA-256, `Content-MD5` and checksum are all as promised. Bounded memory. The caller reads from the network, and
//! may borrow the MD5, the slowest digest, to compute it elsewhere.

mod length;
mod reader;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod verifier;

pub use length::body_length;
pub use reader::PayloadReader;
pub use verifier::{BodyDigests, BodyExpectation, BodyVerifier};
