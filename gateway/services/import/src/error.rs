//! Why a request is refused, and why a piece of work failed.

use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_jobs::Interrupted;
use ringfort_objects::history::{AppendError, BodyClaim};
use ringfort_remote::RemoteError;
use tokio::task::JoinError;

/// Why an operator's request is refused.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// No import has this name.
    #[error("there is no import named {0}: check --name, or begin with `ringfort import start`")]
    NotFound(String),
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The import's state does not allow it.
    #[error("{0}")]
    Conflict(&'static str),
    /// The source cannot be reached, or refuses the key.
    #[error("cannot read the source; check its URL and the key: {0}")]
    Source(String),
    /// Work on a volume has stopped, and can be repeated.
    #[error("{0}")]
    Interrupted(String),
    /// The catalog failed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

/// Why work on a version, a key or a bucket failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WorkError {
    /// It can never be carried over.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The operator has to act.
    #[error("{0}")]
    Rejected(String),
    /// The listings, headers and bodies disagree. Reading them again may help.
    #[error("{0}")]
    Inconsistent(String),
    #[error(transparent)]
    Source(#[from] RemoteError),
    /// This cluster cannot take it now.
    #[error("{0}")]
    Cluster(String),
    #[error("another process has taken over")]
    Superseded,
}

impl From<OperationError> for WorkError {
    fn from(error: OperationError) -> Self {
        // An import only writes, so every object would lack the same encryption key.
        let lacks_key = matches!(&error, OperationError::Catalog(it) if it.is_secret_lost());
        match error.retry_scope() {
            RetryScope::Bucket => Self::Superseded,
            RetryScope::Never if !lacks_key => Self::Rejected(error.describe()),
            RetryScope::Never | RetryScope::Key | RetryScope::Job => {
                Self::Cluster(error.describe())
            }
        }
    }
}

impl From<JoinError> for WorkError {
    fn from(error: JoinError) -> Self {
        Self::Cluster(error.to_string())
    }
}

impl From<CatalogError> for WorkError {
    fn from(error: CatalogError) -> Self {
        OperationError::from(error).into()
    }
}

impl<E: Into<Self>> From<AppendError<E>> for WorkError {
    fn from(error: AppendError<E>) -> Self {
        match error {
            AppendError::Source(error) => error.into(),
            AppendError::Mismatch(why @ BodyClaim::ETag) => Self::Inconsistent(format!(
                "{why}. If the source's ETags are not MD5 digests, repeat `ringfort import start` with --opaque-etags"
            )),
            AppendError::Mismatch(why) => Self::Inconsistent(why.to_string()),
            AppendError::Invalid(why) | AppendError::ChecksumType(why) => Self::Rejected(why),
            AppendError::Outdated => Self::Inconsistent("its history has changed here".to_owned()),
            AppendError::Store(error) => error.into(),
        }
    }
}

impl From<WorkError> for Interrupted {
    fn from(error: WorkError) -> Self {
        match error {
            WorkError::Superseded => Self::Superseded,
            error => Self::Failed(error.to_string()),
        }
    }
}

/// Whether the source has answered with one of these codes.
pub(crate) fn has_code(error: &RemoteError, codes: &[&str]) -> bool {
    matches!(error, RemoteError::Refused { code, .. } if codes.contains(&code.as_str()))
}
