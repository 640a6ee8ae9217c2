//! Why a target, a remote or a tier cannot be defined or used.

use crate::CatalogError;
use crate::failure::OperationError;

/// A failure, as a sentence for an operator. It contains no secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// The request must change.
    #[error("{0}")]
    Invalid(String),
    /// No definition of this kind has this name.
    #[error("there is no {0} {1:?}: `ringfort {0} list` shows them")]
    NotFound(&'static str, String),
    /// A definition of this kind has this name already.
    #[error("the {0} {1} exists: add --replace to change it")]
    Exists(&'static str, String),
    /// The account may not use the definition.
    #[error("{0}")]
    NotAllowed(String),
    /// Something needs the definition as it is.
    #[error("{0}")]
    InUse(String),
    /// The other side has not passed its test.
    #[error("{0}")]
    ProbeFailed(String),
    /// The cluster has failed or refused.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl From<OperationError> for DefinitionError {
    fn from(error: OperationError) -> Self {
        Self::Catalog(match error {
            OperationError::Catalog(error) => error,
            OperationError::Read(error) => CatalogError::Read(error),
            OperationError::Write(error) => error.into(),
            OperationError::Refused(_) | OperationError::BucketChanged => CatalogError::Busy,
        })
    }
}
