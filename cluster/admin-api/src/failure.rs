//! Reads the cause back from a recorded error. Nothing else in the health report looks into a sentence.
//!
//! Job reports and the records of links, feeds, tiers and imports hold an error as text, in forms of closed levels that this
//! release still writes. So the words below are part of those forms. A new form must store its cause as a type.

use crate::replication::UNVERSIONED;
use ringfort_jobs::{HANGS, UNDELIVERED};
use ringfort_wire::error::{DISKS_FULL, NO_QUORUM};
use ringfort_wire::foreign::ANOTHER_CLUSTER;

/// A cause that changes what the report says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureCause {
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
    pub(crate) fn of(error: &str) -> Self {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Rewording a constant would change the writers too, so only literals show that older records still decode.
    #[test]
    fn the_words_of_closed_forms_keep_their_causes() {
        use FailureCause::{AnotherCluster, DisksFull, Hang, NoDestination, NoQuorum, Other};
        for (error, cause) in [
            ("bucket a: not enough replicas: n2 is down", NoQuorum),
            ("bucket a: the disks are full", DisksFull),
            ("404 NoSuchBucket", NoDestination),
            (
                "versioning is no longer enabled at the destination",
                NoDestination,
            ),
            (
                "a process of another cluster answers at this address",
                AnotherCluster,
            ),
            ("its current step neither moves data nor fails", Hang),
            ("403 AccessDenied", Other),
        ] {
            assert_eq!(FailureCause::of(error), cause, "{error}");
        }
        let error = "cannot deliver events of photos: the tier GLACIER: 503";
        assert_eq!(undelivered_bucket(error), Some("photos"));
        assert_eq!(unavailable_tier(error), Some("GLACIER"));
    }
}
