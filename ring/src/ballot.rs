//! The ballot: it orders the proposals on one register (Rystsov, CASPaxos, 2018; docs/internals/design/register.md).

use crate::hlc::Timestamp;
use crate::id::Incarnation;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A Paxos ballot: the number that orders the attempts to write a register. No two attempts have the same ballot.
///
/// Orders by time, then by the proposing process's `incarnation`. [`Ballot::ZERO`] is the ballot of the empty register.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Ballot {
    /// When the attempt began, by the proposer's hybrid logical clock.
    pub time: Timestamp,
    /// Identifies this run of the proposing process.
    pub incarnation: Incarnation,
}

impl Ballot {
    /// The ballot of an empty register, in which nothing was ever accepted.
    pub const ZERO: Self = Self {
        time: Timestamp::ZERO,
        incarnation: Incarnation([0; 16]),
    };

    /// Length of [`Ballot::to_bytes`].
    pub const BYTES: usize = 24;

    /// The prefix of `incarnation` that marks a ballot made by [`Ballot::asked_past`].
    const ASKED: [u8; 6] = *b"\xffasked";

    /// Returns a ballot just above `past`, even if `past` is far ahead of all clocks.
    ///
    /// Suppose that a fast clock issued `past`, and was then corrected. Replicas still refuse every ballot below `past`, so
    /// ballots from correct clocks fail. This function keeps the register writable.
    ///
    /// Two proposers may compute the same time from `past`. `random` keeps their ballots distinct.
    pub const fn asked_past(past: Self, random: [u8; 10]) -> Self {
        let mut incarnation = [0; 16];
        let (head, tail) = incarnation.split_at_mut(Self::ASKED.len());
        head.copy_from_slice(&Self::ASKED);
        tail.copy_from_slice(&random);
        Self {
            time: past.time.next(),
            incarnation: Incarnation(incarnation),
        }
    }

    /// Whether this ballot was made by [`Ballot::asked_past`], in which case its time does not come from a clock.
    pub fn is_asked(&self) -> bool {
        self.incarnation.0.starts_with(&Self::ASKED)
    }

    /// Returns the least ballot above this one. No other process uses it, because incarnations are random.
    pub fn successor(self) -> Option<Self> {
        let next = u128::from_be_bytes(self.incarnation.0).checked_add(1)?;
        let incarnation = Incarnation(next.to_be_bytes());
        Some(Self {
            incarnation,
            ..self
        })
    }

    /// Whether this is the empty register's ballot.
    pub fn is_zero(&self) -> bool {
        *self == Self::ZERO
    }

    /// Returns the greatest possible ballot with this timestamp.
    pub const fn last_at(time: Timestamp) -> Self {
        Self {
            time,
            incarnation: Incarnation([0xff; 16]),
        }
    }

    /// Sortable bytes: time then incarnation, most significant first.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.time.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.incarnation.0);
        bytes
    }

    /// Reads what [`Ballot::to_bytes`] wrote.
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let mut time = [0; 8];
        let mut incarnation = [0; 16];
        time.copy_from_slice(&bytes[..8]);
        incarnation.copy_from_slice(&bytes[8..]);
        Self {
            time: Timestamp(u64::from_be_bytes(time)),
            incarnation: Incarnation(incarnation),
        }
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}@{}", self.time, self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_sort_as_ballots_do() {
        let low = Ballot {
            time: Timestamp::from_ms(1),
            incarnation: Incarnation([9; 16]),
        };
        let high = Ballot {
            time: Timestamp::from_ms(2),
            incarnation: Incarnation([0; 16]),
        };
        assert!(low < high && low.to_bytes() < high.to_bytes());
        assert!(low <= Ballot::last_at(low.time));
        assert_eq!(Ballot::from_bytes(low.to_bytes()), low);
    }

    #[test]
    fn no_ballot_lies_before_the_successor() {
        let ballot = |last: [u8; 2]| {
            let mut bytes = [7; Ballot::BYTES];
            bytes[Ballot::BYTES - 2..].copy_from_slice(&last);
            Ballot::from_bytes(bytes)
        };
        assert_eq!(ballot([3, 4]).successor(), Some(ballot([3, 5])));
        assert_eq!(ballot([3, 255]).successor(), Some(ballot([4, 0])));
        assert_eq!(Ballot::last_at(Timestamp::from_ms(7)).successor(), None);
    }

    #[test]
    fn a_ballot_that_was_asked_for_is_above_and_known_as_such() {
        let past = Ballot::last_at(Timestamp::from_ms(7));
        let asked = Ballot::asked_past(past, [0; 10]);
        assert!(asked > past && asked.is_asked() && !past.is_asked());
        assert!(Ballot::asked_past(asked, [0; 10]) > asked);
    }
}
