//! Why replication, or a request about it, has failed.

use ringfort_admin_api::step::Step;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::MaybeDamage;
use ringfort_catalog::{CatalogError, DefinitionError};
use ringfort_jobs::Interrupted;
use ringfort_remote::RemoteError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_wire::cause::FailureCause;

/// A failure, as a sentence for an operator. It contains no secret.
#[derive(Debug, thiserror::Error)]
pub enum ReplicationError {
    /// Somebody has to change the request, a setting or an object.
    #[error("{0}")]
    Invalid(String),
    /// Buckets cannot change their roles until an operator has taken these steps.
    #[error("{0}")]
    Unready(String, Vec<Step>),
    /// There is no such link.
    #[error("{0}")]
    NotFound(String),
    /// The destination has lost its versioning.
    #[error("{}", FailureCause::Unversioned)]
    Unversioned,
    /// The destination is a Ringfort below feature level 6.
    #[error("{}", FailureCause::SiteTooOld)]
    SiteTooOld,
    /// The remote has failed or refused.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// The remote has all versions of a key, but refuses to delete some, or to change their retention.
    #[error(transparent)]
    DeletionRefused(RemoteError),
    /// This cluster has failed or refused.
    #[error("{}", .0.describe())]
    Local(OperationError),
    /// A link's run leaves the key to the background, because it is large or slow.
    #[error("it is sent in the background")]
    Deferred,
}

impl ReplicationError {
    pub(crate) fn invalid(why: impl Into<String>) -> Self {
        Self::Invalid(why.into())
    }

    /// What an operator does about it, if that is known.
    pub(crate) fn steps(&self) -> &[Step] {
        match self {
            Self::Unready(_, steps) => steps,
            _ => &[],
        }
    }

    /// Whether the destination is gone or unversioned.
    pub(crate) fn needs_repair(&self) -> bool {
        match self {
            Self::Remote(RemoteError::Refused { code, .. }) => code == "NoSuchBucket",
            other => matches!(other, Self::Unversioned),
        }
    }

    /// Whether the remote has not answered, or has failed in a way that may pass.
    pub(crate) const fn is_unavailable(&self) -> bool {
        matches!(self, Self::Remote(RemoteError::Unavailable(_)))
    }
}

impl MaybeDamage for ReplicationError {
    fn damage(&self) -> Option<String> {
        match self {
            Self::Local(error) => error.damage(),
            _ => None,
        }
    }
}

impl From<OperationError> for ReplicationError {
    fn from(error: OperationError) -> Self {
        Self::Local(error)
    }
}

impl From<CatalogError> for ReplicationError {
    fn from(error: CatalogError) -> Self {
        Self::Local(error.into())
    }
}

impl From<ReplicationError> for Interrupted {
    fn from(error: ReplicationError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<ReplicationError> for DefinitionError {
    fn from(error: ReplicationError) -> Self {
        match error {
            ReplicationError::Local(error) => error.into(),
            other => Self::Invalid(other.to_string()),
        }
    }
}

impl From<ReplicationError> for OperationError {
    fn from(error: ReplicationError) -> Self {
        let code = match error {
            ReplicationError::Local(error) => return error,
            ReplicationError::Remote(RemoteError::Unavailable(_)) => ErrorCode::ServiceUnavailable,
            _ => ErrorCode::InvalidRequest,
        };
        S3Error::with_message(code, error.to_string()).into()
    }
}

const ERROR_CHARS_MAX: usize = 500;

pub(crate) fn shorten(error: &ReplicationError) -> String {
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_error_keeps_its_cause() {
        let refused = |status, code: &str| {
            ReplicationError::Remote(RemoteError::Refused {
                status,
                code: code.to_owned(),
                message: "x".repeat(ERROR_CHARS_MAX),
            })
        };
        for (error, cause) in [
            (
                ReplicationError::Unversioned,
                Some(FailureCause::Unversioned),
            ),
            (
                refused(404, "NoSuchBucket"),
                Some(FailureCause::NoSuchBucket),
            ),
            (refused(403, "AccessDenied"), None),
        ] {
            assert_eq!(FailureCause::of(&shorten(&error)), cause);
            assert_eq!(error.needs_repair(), cause.is_some());
        }
    }
}
