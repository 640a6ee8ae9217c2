//! Reads the cause back from a recorded error. Nothing else in the health report looks into a sentence.
//!
//! Job reports and the records of links, feeds, tiers and imports hold an error as text, and their forms cannot change. So the
//! words below are part of those forms, in every release.

use crate::replication::UNVERSIONED;
use ringfort_jobs::{HANGS, UNDELIVERED};
use ringfort_wire::error::{DISKS_FULL, NO_QUORUM};
use ringfort_wire::foreign::ANOTHER_CLUSTER;

/// A cause that changes what the report says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// Too few replicas answer.
    NoQuorum,
    /// A write has found no room.
    DisksFull,
    /// A link's destination is gone or unversioned.
    NoDestination,
    /// Another cluster answers at a node's address.
    AnotherCluster,
    /// A step neither advances nor fails.
    Hang,
    /// Anything else.
    Other,
}

impl FailureCause {
    /// The cause of a recorded error.
    #[must_use]
    pub fn of(error: &str) -> Self {
        match error {
            HANGS => Self::Hang,
            UNVERSIONED => Self::NoDestination,
            _ if error.contains("NoSuchBucket") => Self::NoDestination,
            _ if error.contains(NO_QUORUM) => Self::NoQuorum,
            _ if error.contains(DISKS_FULL) => Self::DisksFull,
            _ if error.contains(ANOTHER_CLUSTER) => Self::AnotherCluster,
            _ => Self::Other,
        }
    }
}

/// The bucket whose events a subscription could not deliver.
pub(crate) fn undelivered_bucket(error: &str) -> Option<&str> {
    word_after(error, UNDELIVERED)
}

/// The tier from which a job could not read.
pub(crate) fn unavailable_tier(error: &str) -> Option<&str> {
    word_after(error, "the tier")
}

fn word_after<'a>(error: &'a str, words: &str) -> Option<&'a str> {
    let (_, rest) = error.split_once(words)?;
    rest.strip_prefix(' ')?.split([' ', ':']).next()
}
