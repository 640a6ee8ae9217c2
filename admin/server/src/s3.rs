//! S3 and IAM for callers that hold a session instead of a secret key.

pub(crate) mod proxy;
pub(crate) mod share;
mod signer;
