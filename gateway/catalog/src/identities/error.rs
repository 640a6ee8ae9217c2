//! Why a change to a user, a group or a policy failed. The kinds are those of IAM.

use crate::CatalogError;

/// Why a user, a group or a policy could not be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The named entity does not exist.
    #[error("{0}")]
    NoSuchEntity(String),
    /// An entity with this name already exists.
    #[error("{0}")]
    AlreadyExists(String),
    /// Something still depends on the entity to be deleted.
    #[error("{0}")]
    DeleteConflict(String),
    /// A limit on size or number would be exceeded.
    #[error("{0}")]
    LimitExceeded(String),
    /// The document is not a valid policy.
    #[error("{0}")]
    MalformedPolicy(String),
    /// A name, a path or another value is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A register could not be read or changed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}
