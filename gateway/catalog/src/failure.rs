//! Why an operation failed, and what the client is told: the one place where the coordinator's and the catalog's errors become
//! S3's.

use crate::CatalogError;
use ringfort_coordinator::{ReadError, WriteError};
use ringfort_s3::error::{ErrorCode, S3Error};

/// Why an operation failed.
#[derive(Clone, Debug)]
pub enum OperationError {
    /// S3's own refusal.
    Refused(S3Error),
    /// Nothing was done: the bucket has changed since the request was checked against it.
    BucketChanged,
    /// A write went wrong.
    Write(WriteError),
    /// A read went wrong.
    Read(ReadError),
    /// A catalog operation failed.
    Catalog(CatalogError),
}

impl OperationError {
    /// Details to log in addition to the error code.
    pub fn to_log(&self) -> Option<String> {
        match self {
            Self::Refused(_) | Self::BucketChanged => None,
            Self::Write(error) => Some(error.to_string()),
            Self::Read(error) => Some(error.to_string()),
            Self::Catalog(
                CatalogError::Busy
                | CatalogError::NoSuchBucket
                | CatalogError::BucketNotEmpty
                | CatalogError::InvalidState(_)
                | CatalogError::ListIsShared
                | CatalogError::ListsDoNotCount
                | CatalogError::NoSuchKey
                | CatalogError::KeyExists
                | CatalogError::Invalid(_),
            ) => None,
            Self::Catalog(error) => Some(error.to_string()),
        }
    }

    /// The cause, for an operator.
    #[must_use]
    pub fn describe(&self) -> String {
        self.to_log().unwrap_or_else(|| match self {
            Self::Catalog(error) => error.to_string(),
            _ => refusal(self).message.into_owned(),
        })
    }

    /// The failure of a conditional request, where losing a race has its own code.
    pub fn of_conditional(error: WriteError) -> Self {
        match error {
            WriteError::Conflict => ErrorCode::ConditionalRequestConflict.into(),
            other => other.into(),
        }
    }
}

impl From<S3Error> for OperationError {
    fn from(error: S3Error) -> Self {
        Self::Refused(error)
    }
}

impl From<ErrorCode> for OperationError {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code.into())
    }
}

impl From<WriteError> for OperationError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::BucketChanged => Self::BucketChanged,
            // Not a fault: the lock is doing its job.
            WriteError::Locked => Self::Refused(ErrorCode::AccessDenied.into()),
            other => Self::Write(other),
        }
    }
}

impl From<ReadError> for OperationError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::BucketChanged => Self::BucketChanged,
            other => Self::Read(other),
        }
    }
}

impl From<CatalogError> for OperationError {
    fn from(error: CatalogError) -> Self {
        Self::Catalog(error)
    }
}

/// What the client is told.
pub fn refusal(failure: &OperationError) -> S3Error {
    match failure {
        OperationError::Refused(error) => error.clone(),
        OperationError::BucketChanged => ErrorCode::SlowDown.into(),
        OperationError::Write(error) => write_refusal(error),
        OperationError::Read(error) => read_refusal(error),
        OperationError::Catalog(error) => catalog_refusal(error),
    }
}

/// On a 5xx, the write was applied either once or not at all. SDKs retry in both cases.
fn write_refusal(error: &WriteError) -> S3Error {
    match error {
        WriteError::NotEnoughReplicas(_) => S3Error::with_message(
            ErrorCode::ServiceUnavailable,
            "Not enough replicas answer. Nothing was written. Please try again.",
        ),
        WriteError::OutcomeUnknown(_) => S3Error::with_message(
            ErrorCode::ServiceUnavailable,
            "Not enough replicas confirmed the write. It may have been applied. Please try again.",
        ),
        WriteError::Full => S3Error::with_message(
            ErrorCode::SlowDown,
            "The storage nodes' disks are full. Nothing was written.",
        ),
        WriteError::Conflict | WriteError::BucketChanged | WriteError::TooOld => {
            ErrorCode::SlowDown.into()
        }
        WriteError::Locked => ErrorCode::AccessDenied.into(),
        WriteError::Corrupt(_) => ErrorCode::InternalError.into(),
    }
}

fn read_refusal(error: &ReadError) -> S3Error {
    match error {
        ReadError::NotEnoughReplicas(_) => S3Error::with_message(
            ErrorCode::ServiceUnavailable,
            "Not enough replicas answer. Please try again.",
        ),
        ReadError::TierUnavailable(_) => S3Error::with_message(
            ErrorCode::ServiceUnavailable,
            "The store that holds this object's storage class does not answer. Please try again.",
        ),
        ReadError::BucketChanged => ErrorCode::SlowDown.into(),
        ReadError::Corrupt(_) => S3Error::with_message(
            ErrorCode::InternalError,
            "The stored data is missing or damaged. If a retry does not help, it is lost.",
        ),
    }
}

fn catalog_refusal(error: &CatalogError) -> S3Error {
    match error {
        CatalogError::Read(error) => read_refusal(error),
        CatalogError::Write(error) => write_refusal(error),
        CatalogError::Kms(error) => S3Error::with_message(
            ErrorCode::ServiceUnavailable,
            format!("A key is not available: {error}."),
        ),
        CatalogError::Busy => ErrorCode::SlowDown.into(),
        CatalogError::NoSuchBucket => ErrorCode::NoSuchBucket.into(),
        CatalogError::BucketNotEmpty => ErrorCode::BucketNotEmpty.into(),
        CatalogError::InvalidState(why) => {
            S3Error::with_message(ErrorCode::InvalidBucketState, *why)
        }
        CatalogError::ListIsShared => ErrorCode::InvalidBucketAclWithObjectOwnership.into(),
        CatalogError::ListsDoNotCount => ErrorCode::AccessControlListNotSupported.into(),
        CatalogError::Record { .. } => ErrorCode::InternalError.into(),
        // These belong to the admin API; no S3 request creates or deletes a key.
        CatalogError::NoSuchKey | CatalogError::KeyExists | CatalogError::Invalid(_) => {
            ErrorCode::InvalidRequest.into()
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_may_have_happened_is_never_a_4xx() {
        for error in [
            WriteError::OutcomeUnknown(String::new()),
            WriteError::NotEnoughReplicas(String::new()),
            WriteError::Full,
            WriteError::Conflict,
            WriteError::TooOld,
        ] {
            assert_eq!(refusal(&error.into()).status(), 503);
        }
    }

    #[test]
    fn only_a_conditional_request_is_told_of_a_conflict() {
        let conditional = refusal(&OperationError::of_conditional(WriteError::Conflict));
        assert_eq!(conditional.code, ErrorCode::ConditionalRequestConflict);
        assert_eq!(
            refusal(&WriteError::Conflict.into()).code,
            ErrorCode::SlowDown
        );
        let unknown = refusal(&OperationError::of_conditional(WriteError::OutcomeUnknown(
            String::new(),
        )));
        assert_eq!(unknown.status(), 503);
    }

    #[test]
    fn what_replicas_said_stays_in_the_log() {
        let failure =
            OperationError::from(ReadError::Corrupt("node 10.0.0.7 disk /data".to_owned()));
        assert!(
            !refusal(&failure)
                .to_xml("/b/k", "r", "h")
                .contains("10.0.0.7")
        );
        assert!(failure.to_log().unwrap().contains("10.0.0.7"));
    }
}
