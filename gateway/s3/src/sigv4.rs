//! Authenticates requests with S3's variant of AWS Signature Version 4.
//!
//! First, [`parse()`] reads the client's *claim*: the access key, the signature and what it covers. The caller then looks up the
//! key's secret, and [`Verifier::verify`] checks the claim. Only this module can create a [`VerifiedRequest`], so a handler that
//! has one need not check the signature again. The caller passes in the time.
//!
//! The rules come from <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html>. `version_2`
//! implements the previous version, which must be enabled explicitly. Signature Version 4A is refused. Permissions and the
//! contents of a [`session_token()`] are checked elsewhere.

mod canonical;
mod chunk_signer;
mod form;
mod mismatch;
mod parse;
mod payload;
mod policy;
mod query;
mod request_time;
mod scope;
mod session_token;
mod signing_keys;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod test_signer;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod transport;
mod verify;
mod version_2;

pub use chunk_signer::ChunkSigner;
pub use form::{FileSize, FormAuth, admit_anonymous_form};
pub use parse::{AuthRequest, HeaderAuth, PresignedAuth, other_service, parse, parse_for};
pub use payload::PayloadMode;
pub use policy::verify_policy_signature;
pub use scope::Service;
pub use session_token::session_token;
pub use verify::{SignatureInfo, VerifiedRequest, Verifier, admit_anonymous};

#[cfg(test)]
pub(crate) use test_signer::{
    Client, sign_chunk, sign_trailer, streaming_signer, verify as verify_for_test,
};

const MAX_SKEW_S: i64 = ringfort_ring::hlc::CLIENT_SKEW_MAX_MS.cast_signed() / 1_000;

/// The only supported algorithm of Signature Version 4.
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The asymmetric algorithm of Signature Version 4A, which S3 uses only for multi-region access points. Ringfort refuses it.
const ALGORITHM_V4A: &str = "AWS4-ECDSA-P256-SHA256";
