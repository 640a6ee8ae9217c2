//! Why a change to a user, a group or a policy failed. The kinds are those of IAM.

use crate::catalog::CatalogError;

/// Why a user, a group or a policy could not be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// What is named is not there.
    #[error("{0}")]
    NoSuchEntity(String),
    /// Something of this name is there already.
    #[error("{0}")]
    AlreadyExists(String),
    /// Something still hangs on what is to be deleted.
    #[error("{0}")]
    DeleteConflict(String),
    /// There would be more than a record holds.
    #[error("{0}")]
    LimitExceeded(String),
    /// The document is no policy.
    #[error("{0}")]
    MalformedPolicy(String),
    /// A name, a path or another value cannot be.
    #[error("{0}")]
    Invalid(String),
    /// A register could not be read or changed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}
