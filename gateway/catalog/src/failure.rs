//! Why an operation failed, and what the client is told: the one place where the coordinator's and the catalog's errors become
//! S3's.

use crate::CatalogError;
use ringfort_coordinator::{Interruption, ReadError, WriteError};
use ringfort_jobs::Interrupted;
use ringfort_kms::KmsError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_wire::timeline::{Obstacle, Timeline};

/// Why an operation failed.
#[derive(Clone, Debug, derive_more::From)]
pub enum OperationError {
    /// S3's own refusal.
    #[from(S3Error, ErrorCode)]
    Refused(S3Error),
    /// Nothing was done: the bucket has changed since the request was checked against it.
    BucketChanged,
    /// A write went wrong.
    Write(WriteError),
    /// A read went wrong.
    Read(ReadError),
    /// A catalog operation failed.
    #[from]
    Catalog(CatalogError),
}

/// What has to wait when a background job fails on one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryScope {
    /// Waiting does not help this object. Report it, and go on with the others.
    Never,
    /// Its key is busy. Try it again later; other keys are not affected.
    Key,
    /// Its bucket has changed. Look that up again.
    Bucket,
    /// An outage: other objects would probably fail too.
    Job,
}

impl OperationError {
    /// Whether a job skips the object, or waits.
    pub fn retry_scope(&self) -> RetryScope {
        use {CatalogError as C, Interruption as I, ReadError as R, WriteError as W};
        match self {
            Self::Refused(error) => match error.code {
                ErrorCode::SlowDown | ErrorCode::ConditionalRequestConflict => RetryScope::Key,
                ErrorCode::ServiceUnavailable => RetryScope::Job,
                _ => RetryScope::Never,
            },
            // A job's write may always be repeated, so only the cause of an unknown outcome counts.
            Self::Write(W::Conflict | W::OutcomeUnknown(I::Contention(_)))
            | Self::Catalog(C::Busy) => RetryScope::Key,
            Self::BucketChanged
            | Self::Write(W::BucketChanged | W::OutcomeUnknown(I::BucketChanged))
            | Self::Read(R::BucketChanged) => RetryScope::Bucket,
            Self::Catalog(error) if error.is_secret_lost() => RetryScope::Never,
            Self::Write(W::Corrupt(_) | W::Locked)
            | Self::Read(R::Corrupt(_))
            | Self::Catalog(C::Invalid(_) | C::InvalidState(_) | C::BucketNotEmpty)
            | Self::Catalog(C::ListIsShared | C::ListsDoNotCount | C::NoSuchKey | C::KeyExists) => {
                RetryScope::Never
            }
            // A register that cannot be read is not the object's fault, even if it is damaged.
            Self::Catalog(C::Read(_) | C::Write(_) | C::Record { .. })
            | Self::Catalog(C::Kms(_) | C::NoSuchBucket)
            | Self::Write(
                W::NotEnoughReplicas(_) | W::OutcomeUnknown(I::Fault(_)) | W::Full | W::TooOld,
            )
            | Self::Read(R::NotEnoughReplicas(_) | R::TierUnavailable(_)) => RetryScope::Job,
        }
    }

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

    /// The failure of a step that follows the request's write. The client must not hear that nothing was written.
    #[must_use]
    pub fn after_write(self) -> Self {
        match self {
            Self::Write(error) => CatalogError::Write(error).after_write().into(),
            Self::Catalog(error) => error.after_write().into(),
            other => WriteError::OutcomeUnknown(Interruption::Fault(other.describe())).into(),
        }
    }
}

impl CatalogError {
    /// Like [`OperationError::after_write`]. An error that says how the change has ended, such as `BucketNotEmpty`, stays.
    pub(crate) fn after_write(self) -> Self {
        let cause = match self {
            Self::Write(WriteError::Full) => Interruption::Fault(Obstacle::DisksFull.record()),
            Self::Write(WriteError::Conflict) | Self::Busy => {
                Interruption::Contention(Obstacle::Contention.record())
            }
            Self::Write(error) => error.into(),
            other => return other,
        };
        Self::Write(WriteError::OutcomeUnknown(cause))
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

impl From<OperationError> for Interrupted {
    fn from(error: OperationError) -> Self {
        match error.retry_scope() {
            RetryScope::Bucket => Self::Superseded,
            RetryScope::Never | RetryScope::Key | RetryScope::Job => Self::Failed(error.describe()),
        }
    }
}

/// What the client is told. The details go to the request's trace.
pub fn refusal(failure: &OperationError) -> S3Error {
    let error = match failure {
        OperationError::Refused(error) => error.clone(),
        OperationError::BucketChanged => S3Error::kept_changing(),
        OperationError::Write(error) => write_refusal(error),
        OperationError::Read(error) => read_refusal(error),
        OperationError::Catalog(error) => catalog_refusal(error),
    };
    if let Some(timeline) = Timeline::current() {
        let mut timings = timeline.0.lock();
        let busy = (error.code == ErrorCode::SlowDown).then_some(Obstacle::Busy);
        timings.obstacle = timings.obstacle.or(busy);
        timings.cause = failure.to_log().or(timings.cause.take());
    }
    error
}

/// Tells the client the cause, but none of the nodes' own words, which name addresses and paths.
fn unavailable(effect: &str) -> S3Error {
    match Timeline::current().and_then(|it| it.0.lock().obstacle) {
        Some(cause) => outage(&format!("The request failed because {cause}.{effect}")),
        None => outage(&format!("Not enough replicas answer.{effect}")),
    }
}

fn outage(cause: &str) -> S3Error {
    let message = format!("{cause} Please try again.");
    S3Error::with_message(ErrorCode::ServiceUnavailable, message)
}

/// On a 5xx, the write was applied either once or not at all. SDKs retry in both cases.
fn write_refusal(error: &WriteError) -> S3Error {
    match error {
        WriteError::NotEnoughReplicas(_) => unavailable(" Nothing was written."),
        WriteError::OutcomeUnknown(_) => unavailable(" The write may have been applied."),
        WriteError::Full => {
            Obstacle::DisksFull.record();
            let message = "The storage nodes' disks are full. Nothing was written. Delete objects to free space. In a bucket with \
                           versioning, delete versions by their ids: a delete marker frees nothing, and is refused.";
            S3Error::with_message(ErrorCode::SlowDown, message)
        }
        WriteError::Conflict | WriteError::BucketChanged | WriteError::TooOld => {
            S3Error::slow_down(&error.to_string())
        }
        WriteError::Locked => ErrorCode::AccessDenied.into(),
        WriteError::Corrupt(_) => ErrorCode::InternalError.into(),
    }
}

fn read_refusal(error: &ReadError) -> S3Error {
    match error {
        ReadError::NotEnoughReplicas(_) => unavailable(""),
        ReadError::TierUnavailable(_) => {
            outage("The store that holds this object's storage class does not answer.")
        }
        ReadError::BucketChanged => S3Error::kept_changing(),
        ReadError::Corrupt(_) => S3Error::with_message(
            ErrorCode::InternalError,
            "The stored data is missing or damaged. If a retry does not help, it is lost.",
        ),
    }
}

fn catalog_refusal(error: &CatalogError) -> S3Error {
    match error {
        CatalogError::Read(error) => read_refusal(error),
        CatalogError::Write(it) | CatalogError::Kms(KmsError::Write(it)) => write_refusal(it),
        CatalogError::Kms(KmsError::Cluster(_)) => unavailable(""),
        CatalogError::Kms(KmsError::Unavailable(_)) => outage("The key store is not available."),
        CatalogError::Kms(_) => outage("An encryption key is missing or damaged."),
        CatalogError::Busy => S3Error::slow_down("too many changes or key lookups at once"),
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
    fn a_job_skips_only_what_waiting_cannot_help() {
        use RetryScope::{Bucket, Job, Key, Never};
        let why = String::new;
        let unknown = |cause| WriteError::OutcomeUnknown(cause).into();
        let cases: [(OperationError, RetryScope); 16] = [
            (WriteError::Conflict.into(), Key),
            (ErrorCode::SlowDown.into(), Key),
            (CatalogError::Busy.into(), Key),
            (ReadError::BucketChanged.into(), Bucket),
            (WriteError::Full.into(), Job),
            (unknown(Interruption::Contention(why())), Key),
            (unknown(Interruption::BucketChanged), Bucket),
            (unknown(Interruption::Fault(why())), Job),
            (ReadError::TierUnavailable(why()).into(), Job),
            (CatalogError::Kms(KmsError::Unavailable(why())).into(), Job),
            (CatalogError::Read(ReadError::Corrupt(why())).into(), Job),
            (CatalogError::Kms(KmsError::KeyMissing(why())).into(), Never),
            (ReadError::Corrupt(why()).into(), Never),
            (WriteError::Corrupt(why()).into(), Never),
            (WriteError::Locked.into(), Never),
            (ErrorCode::InvalidRequest.into(), Never),
        ];
        for (error, scope) in cases {
            assert_eq!(error.retry_scope(), scope, "{error:?}");
        }
    }

    #[test]
    fn a_write_that_may_have_happened_is_never_a_4xx() {
        for error in [
            WriteError::OutcomeUnknown(Interruption::BucketChanged),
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
            Interruption::Contention(String::new()),
        )));
        assert_eq!(unknown.status(), 503);
    }

    #[test]
    fn what_the_key_store_said_goes_only_to_the_trace() {
        let said = || "https://10.0.0.7/v1/transit".to_owned();
        for (error, cause) in [
            (KmsError::Unavailable(said()), "key store"),
            (KmsError::KeyMissing(said()), "key is missing"),
            (KmsError::Cluster(said()), "replicas"),
            (
                KmsError::Write(WriteError::OutcomeUnknown(Interruption::Fault(said()))),
                "replicas",
            ),
        ] {
            let (timeline, failure) = (
                Timeline::default(),
                OperationError::from(CatalogError::Kms(error)),
            );
            let told = timeline.clone().enter(|| refusal(&failure));
            assert_eq!(told.status(), 503);
            assert!(
                told.message.contains(cause) && !told.message.contains(&said()),
                "{told:?}"
            );
            assert!(timeline.0.lock().cause.take().unwrap().contains(&said()));
        }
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
