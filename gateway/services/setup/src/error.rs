//! Why a store cannot be read or changed, and where a set-up is wrong.

use ringfort_admin_api::setup::Remark;
use ringfort_catalog::{CatalogError, DefinitionError, IdentityError};
use ringfort_kms::KmsError;
use ringfort_replication::ReplicationError;
use ringfort_s3::error::S3Error;
use std::fmt::Display;

/// A failure, as a sentence for an operator. It contains no secret.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// This change was refused, here or by another store.
    #[error("{0}")]
    Refused(String),
    /// The catalog has failed or refused.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl SetupError {
    pub(crate) fn refused(why: impl Display) -> Self {
        Self::Refused(why.to_string())
    }

    /// Whether the cluster did not answer.
    pub(crate) const fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Catalog(CatalogError::Read(_) | CatalogError::Write(_))
        )
    }
}

impl From<IdentityError> for SetupError {
    fn from(error: IdentityError) -> Self {
        match error {
            IdentityError::Catalog(error) => error.into(),
            other => Self::refused(other),
        }
    }
}

impl From<DefinitionError> for SetupError {
    fn from(error: DefinitionError) -> Self {
        match error {
            DefinitionError::Catalog(error) => error.into(),
            other => Self::refused(other),
        }
    }
}

impl From<ReplicationError> for SetupError {
    fn from(error: ReplicationError) -> Self {
        Self::refused(error)
    }
}

impl From<KmsError> for SetupError {
    fn from(error: KmsError) -> Self {
        Self::Catalog(error.into())
    }
}

impl From<S3Error> for SetupError {
    fn from(error: S3Error) -> Self {
        Self::refused(error.message)
    }
}

impl From<Remark> for SetupError {
    fn from(remark: Remark) -> Self {
        Self::Refused(remark.message)
    }
}

/// A remark about the place at `path`, below whatever is being checked.
pub(crate) fn remark(path: &[&str], message: impl Display) -> Remark {
    Remark {
        path: path.iter().map(|step| (*step).to_owned()).collect(),
        message: message.to_string(),
    }
}

/// The same remark, seen from one level higher.
pub(crate) fn under(key: &str, mut remark: Remark) -> Remark {
    remark.path.insert(0, key.to_owned());
    remark
}

/// Turns the error of a check into a remark.
pub(crate) trait At<T> {
    fn at(self, path: &[&str]) -> Result<T, Remark>;
}

impl<T, E: Display> At<T> for Result<T, E> {
    fn at(self, path: &[&str]) -> Result<T, Remark> {
        self.map_err(|error| remark(path, error))
    }
}
