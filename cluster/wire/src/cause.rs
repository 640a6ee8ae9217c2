//! The one table that writes a cause into a recorded error, and reads it back.
//!
//! Job reports and the records of links, feeds, tiers and imports hold an error as text, in forms of closed levels that this
//! release still writes. So the words below are part of those forms. A new form must store its cause as a type.

/// A cause that changes what the health report says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}", self.words())]
pub enum FailureCause {
    /// A step neither advances nor fails.
    Hang,
    /// A link's destination has lost its versioning.
    Unversioned,
    /// A link's destination, or the paired site, is a Ringfort below feature level 6.
    SiteTooOld,
    /// Too few replicas answer.
    NoQuorum,
    /// A write has found no room.
    DisksFull,
    /// Another cluster answers at a node's address.
    AnotherCluster,
    /// A tier cannot be used. Its name follows.
    Tier,
    /// Another store has answered with this code.
    NoSuchBucket,
    /// A subscription is stuck. Its bucket follows.
    Undelivered,
    /// A gateway has refused a request, because it has too many in progress.
    Overload,
}

impl FailureCause {
    /// Errors quote each other, so one may name several causes. The first in this list counts.
    const ALL: [Self; 10] = [
        Self::Overload,
        Self::Hang,
        Self::Unversioned,
        Self::SiteTooOld,
        Self::NoQuorum,
        Self::DisksFull,
        Self::AnotherCluster,
        Self::Tier,
        Self::NoSuchBucket,
        Self::Undelivered,
    ];

    const fn words(self) -> &'static str {
        match self {
            Self::Hang => "its current step neither moves data nor fails",
            Self::Unversioned => "versioning is no longer enabled at the destination",
            Self::SiteTooOld => {
                "the other site is too old: upgrade it, and raise it to feature level 6 or higher"
            }
            Self::NoQuorum => "not enough replicas",
            Self::DisksFull => "the disks are full",
            Self::AnotherCluster => "a process of another cluster answers at this address",
            Self::Overload => "the gateway is at its limit of concurrent requests",
            Self::Tier => "the tier",
            Self::NoSuchBucket => "NoSuchBucket",
            Self::Undelivered => "cannot deliver events of",
        }
    }

    /// The cause of a recorded error.
    pub fn of(error: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| match cause {
            Self::Hang | Self::Unversioned => error == cause.words(),
            Self::Overload => error.starts_with(cause.words()),
            _ => error.contains(cause.words()),
        })
    }

    /// The name that follows this cause in a recorded error.
    pub fn subject_in(self, error: &str) -> Option<&str> {
        let (_, rest) = error.split_once(self.words())?;
        rest.strip_prefix(' ')?.split([' ', ':']).next()
    }
}

#[cfg(test)]
mod tests {
    use super::FailureCause::{self, NoQuorum, NoSuchBucket, Tier, Undelivered};

    /// Rewording a row would change its writers too, so only literals show that older records still decode.
    #[test]
    fn each_cause_reads_back_and_keeps_its_words() {
        let released = [
            "the gateway is at its limit of concurrent requests",
            "its current step neither moves data nor fails",
            "versioning is no longer enabled at the destination",
            "the other site is too old: upgrade it, and raise it to feature level 6 or higher",
            "not enough replicas",
            "the disks are full",
            "a process of another cluster answers at this address",
            "the tier",
            "NoSuchBucket",
            "cannot deliver events of",
        ];
        assert_eq!(FailureCause::ALL.map(|it| it.to_string()), released);
        assert_eq!(released.map(FailureCause::of), FailureCause::ALL.map(Some));
        assert_eq!(FailureCause::of("403 AccessDenied"), None);
    }

    #[test]
    fn an_error_that_quotes_another_has_one_cause() {
        let gone = format!("{Undelivered} photos: 404 NoSuchBucket");
        assert_eq!(FailureCause::of(&gone), Some(NoSuchBucket));
        let unread = format!("{Tier} GLACIER cannot be looked up: {NoQuorum}: n2 is down");
        assert_eq!(FailureCause::of(&unread), Some(NoQuorum));
        assert_eq!(Tier.subject_in(&unread), Some("GLACIER"));
        // The bucket that is gone is the tier's, and not a link's destination.
        let tiered = format!("{Undelivered} photos: {Tier} GLACIER: 404 NoSuchBucket");
        assert_eq!(FailureCause::of(&tiered), Some(Tier));
        assert_eq!(Undelivered.subject_in(&tiered), Some("photos"));
        assert_eq!(Tier.subject_in(&tiered), Some("GLACIER"));
    }
}
