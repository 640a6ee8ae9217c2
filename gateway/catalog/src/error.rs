//! The catalog's errors.

use super::record::RecordError;
use ringfort_coordinator::{Loss, ReadError, WriteError};
use ringfort_jobs::Interrupted;
use ringfort_kms::KmsError;
use ringfort_ring::level::LevelTooLow;

/// Why a catalog operation failed or was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    /// A register of the system bucket could not be read.
    #[error("cannot read the catalog: {0}")]
    Read(#[from] ReadError),
    /// A write to a register of the system bucket failed; it may still have been applied.
    #[error("cannot change the catalog: {0}")]
    Write(#[from] WriteError),
    /// This release cannot decode a register's contents.
    #[error("cannot read the catalog's record {register:?}: {source}")]
    Record {
        /// Which register.
        register: String,
        /// Why.
        source: RecordError,
    },
    /// A credential could not be sealed or opened.
    #[error("{0}")]
    Kms(KmsError),
    /// Concurrent changes kept winning. This request changed nothing.
    #[error("nothing was changed: concurrent changes kept winning; try again")]
    Busy,
    /// The bucket does not exist.
    #[error("no such bucket")]
    NoSuchBucket,
    /// The bucket holds objects.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// The bucket's versioning or object lock does not allow it.
    #[error("{0}")]
    InvalidState(&'static str),
    /// The bucket's access control list grants access to others, so it cannot be disabled.
    #[error("the bucket's access control list grants access to others")]
    ListIsShared,
    /// Access control lists are disabled for the bucket.
    #[error("access control lists are disabled for the bucket")]
    ListsDoNotCount,
    /// The access key does not exist.
    #[error("no such access key")]
    NoSuchKey,
    /// An access key with this id exists, but with a different secret or different rights.
    #[error("an access key with this id already exists, with another secret or other rights")]
    KeyExists,
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
}

/// The error for a register whose contents cannot be decoded.
pub(crate) fn corrupt(register: impl Into<String>, source: RecordError) -> CatalogError {
    let register = register.into();
    CatalogError::Record { register, source }
}

impl CatalogError {
    /// Whether no replica can read the register. Waiting does not help, and the damage log names it.
    pub fn is_lost(&self) -> bool {
        let losses = [Loss::Body, Loss::Value];
        losses.into_iter().any(|it| *self == Self::Read(it.into()))
    }

    /// Whether a sealed secret is damaged, or its key is missing. Unlike with an outage, waiting does not help.
    pub const fn is_secret_lost(&self) -> bool {
        matches!(
            self,
            Self::Kms(KmsError::KeyMissing(_) | KmsError::Corrupt(_))
        )
    }
}

impl From<CatalogError> for Interrupted {
    fn from(error: CatalogError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<LevelTooLow> for CatalogError {
    fn from(refusal: LevelTooLow) -> Self {
        Self::Invalid(refusal.to_string())
    }
}

impl From<KmsError> for CatalogError {
    fn from(error: KmsError) -> Self {
        match error {
            KmsError::Write(error) => Self::Write(error),
            other => Self::Kms(other),
        }
    }
}
