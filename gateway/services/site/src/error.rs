//! Why a site could not do what it was asked.

use ringfort_catalog::{CatalogError, DefinitionError};
use ringfort_jobs::Interrupted;
use ringfort_replication::ReplicationError;

const ERROR_CHARS_MAX: usize = 500;

/// A failure, as a sentence for an operator. It contains no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SiteError {
    /// An operator has to change the request or the pairing.
    #[error("{0}")]
    Invalid(String),
    /// The other site has failed or refused.
    #[error("{0}")]
    Peer(String),
    /// This cluster has failed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// A link, a role or the lease could not be changed.
    #[error("{0}")]
    Failed(String),
    /// Another gateway is doing the same work.
    #[error("another gateway is comparing the sites; try again")]
    Busy,
}

impl SiteError {
    pub(crate) fn invalid(why: impl Into<String>) -> Self {
        Self::Invalid(why.into())
    }

    /// The message, short enough to be stored.
    pub(crate) fn brief(&self) -> String {
        self.to_string().chars().take(ERROR_CHARS_MAX).collect()
    }
}

impl From<ReplicationError> for SiteError {
    fn from(error: ReplicationError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<serde_json::Error> for SiteError {
    fn from(error: serde_json::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<DefinitionError> for SiteError {
    fn from(error: DefinitionError) -> Self {
        match error {
            DefinitionError::Catalog(error) => error.into(),
            other => Self::Invalid(other.to_string()),
        }
    }
}

impl From<Interrupted> for SiteError {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::Superseded => Self::Busy,
            Interrupted::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<SiteError> for Interrupted {
    fn from(error: SiteError) -> Self {
        match error {
            SiteError::Busy => Self::Superseded,
            other => Self::Failed(other.to_string()),
        }
    }
}
