//! AWS Signature Version 4, as S3 reads it: who signed this request, and for which body.
//!
//! Two steps, with the look-up of the secret between them: [`parse()`] reads what the client claims, [`Verifier::verify`] verifies
//! it. A [`VerifiedRequest`] is created nowhere else, so a handler that has one needs no further check. Pure: the caller passes in the
//! time. Rules from <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html>. `version_2`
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

/// The only algorithm.
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The asymmetric one, which S3 has for multi-region access points only.
const ALGORITHM_V4A: &str = "AWS4-ECDSA-P256-SHA256";
