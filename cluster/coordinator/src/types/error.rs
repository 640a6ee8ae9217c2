//! Why a read or a write fails.

use ringfort_wire::cause::FailureCause::{DisksFull, NoQuorum};
use ringfort_wire::timeline::Obstacle;

/// Why a write failed, or has no known outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Nothing was written: too few replicas answer.
    #[error("{NoQuorum}: {0}")]
    NotEnoughReplicas(String),
    /// Nothing was written: concurrent writes kept winning.
    #[error("nothing was written: concurrent writes kept winning")]
    Conflict,
    /// Nothing was written: the operation began so long ago that its chunks count as abandoned, so it can never succeed. Start
    /// over, with a new operation id and new chunks. An operation also seems that old after the replicas' clocks were set back.
    #[error("the operation took too long, or a clock was ahead")]
    TooOld,
    /// The write may or may not have been applied. It is never applied twice.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(Interruption),
    /// Nothing was written: the bucket has changed since the request was checked. Look the bucket up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// Nothing was written: the replicas' disks are full.
    #[error("{DisksFull}")]
    Full,
    /// Nothing was written: the write would remove a version that is locked, or that a snapshot holds.
    #[error("the version is locked")]
    Locked,
    /// Nothing was written: the stored data is damaged or in an unknown format, or the new data is inconsistent.
    #[error("cannot read stored data: {0}")]
    Corrupt(String),
}

impl WriteError {
    pub(crate) fn not_formed() -> Self {
        Self::NotEnoughReplicas("the cluster has not formed yet".to_owned())
    }
}

/// What ended a write after some replicas may have accepted it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Interruption {
    /// The bucket has changed, for example by a snapshot.
    #[error("the bucket has changed")]
    BucketChanged,
    /// Another write to the same key got in between.
    #[error("{0}")]
    Contention(String),
    /// The cluster has failed the write.
    #[error("{0}")]
    Fault(String),
}

/// Why a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Too few replicas answer.
    #[error("{NoQuorum}: {0}")]
    NotEnoughReplicas(String),
    /// The bucket has changed since the request was checked. Look the bucket up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// No replica has an intact copy.
    #[error("no intact copy: {0}")]
    Corrupt(String),
    /// The tier (external store) that holds the body cannot be reached.
    #[error("{0}")]
    TierUnavailable(String),
}

impl ReadError {
    pub(crate) fn not_formed() -> Self {
        Self::NotEnoughReplicas("the cluster has not formed yet".to_owned())
    }
}

impl From<WriteError> for Interruption {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::OutcomeUnknown(cause) => cause,
            WriteError::BucketChanged => Self::BucketChanged,
            WriteError::Conflict => Self::Contention(Obstacle::Contention.to_string()),
            other => Self::Fault(other.to_string()),
        }
    }
}

impl From<WriteError> for ReadError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::BucketChanged => Self::BucketChanged,
            WriteError::Corrupt(why) => Self::Corrupt(why),
            other => Self::NotEnoughReplicas(other.to_string()),
        }
    }
}

impl From<ReadError> for WriteError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::BucketChanged => Self::BucketChanged,
            ReadError::Corrupt(why) => Self::Corrupt(why),
            ReadError::NotEnoughReplicas(why) | ReadError::TierUnavailable(why) => {
                Self::NotEnoughReplicas(why)
            }
        }
    }
}
