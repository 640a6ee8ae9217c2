//! Encryption keys, and the envelopes that they seal.
//!
//! A named key has generations. Each is 32 bytes that the nodes, a file or Vault keep. Bucket keys and the key for credentials
//! are derived from them. An [`Envelope`] names its generation by fingerprint and needs no other record to be opened. The
//! [`Registry`] only decides which generation new envelopes use. Nothing here removes a key, and only an operator replaces a
//! missing one.

mod built_in;
mod cache;
mod check;
mod config;
mod envelope;
mod error;
mod export;
mod key_file;
mod kms;
mod manage;
pub mod metrics;
mod name;
mod offline;
mod registry;
mod retire;
mod secret_key;
mod sources;
mod status;
#[cfg(test)]
mod tests;
mod transit_keys;
mod vault;
mod verifier;
mod watch;

pub use check::{CHECK_KEYS_JOB, Freshness};
pub use config::{KmsConfig, SecretText, VaultConfig};
pub use envelope::{Encryption, Envelope, Scheme, SealedSecret};
pub use error::KmsError;
pub use key_file::KeyFile;
pub use kms::Kms;
pub use name::KeyName;
pub use offline::OfflineKeys;
pub use registry::{Generation, KeyVersion, NamedKey, Registry, Source};
pub use secret_key::{Fingerprint, SecretKey};
pub use status::{GenerationStatus, KmsStatus};
pub use verifier::EnvelopeVerifier;
pub use watch::{RENEW_TOKEN_JOB, WATCH_KEYS_JOB};
