//! Why a key cannot be used. No message contains a secret, but those that quote Vault or name paths are only for operators.

use crate::name::KeyName;
use ringfort_coordinator::WriteError;

/// Why an operation with keys failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// No key has this name.
    #[error("the KMS key {0} does not exist: create it with `ringfort kms create {0}`")]
    NoSuchKey(KeyName),
    /// A key has this name already.
    #[error("the KMS key {0} already exists")]
    KeyExists(KeyName),
    /// The envelope needs a customer's key.
    #[error("the object is encrypted with a customer-provided key, but the request has none")]
    CustomerKeyRequired,
    /// The envelope takes no customer's key.
    #[error("the object is not encrypted with a customer-provided key")]
    CustomerKeyNotApplicable,
    /// The customer's key does not open the envelope.
    #[error("the object is encrypted with another customer-provided key")]
    WrongCustomerKey,
    /// The key is known, but this process finds it absent or different. An operator has to act.
    #[error("{0}")]
    KeyMissing(String),
    /// Vault or the key file cannot be used now.
    #[error("{0}")]
    Unavailable(String),
    /// Too few nodes answer.
    #[error("{0}")]
    Cluster(String),
    /// Stored bytes are not what was written.
    #[error("{0}")]
    Corrupt(String),
    /// A key's record could not be written; it may still have changed.
    #[error("cannot change the record of a KMS key: {0}")]
    Write(WriteError),
}
