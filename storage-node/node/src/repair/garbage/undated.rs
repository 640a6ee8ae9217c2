//! Measures the age of tombstones whose timestamps (ballots) are far in the future (docs/internals/design/clocks.md). No I/O.
//!
//! Once a process has run with its clock far ahead, all later ballots lie beyond that date, and say nothing about a row's age.
//! The collector then raises the partition's *floor* on all members: every new write must use a ballot above it. So a tombstone
//! at or below the floor was written before the raise, and the time since the raise is its minimum age. That time is measured by
//! the monotonic clock, and starts over after a restart.

use ringfort_ring::ballot::Ballot;
use std::time::Duration;
use tokio::time::Instant;

/// Measures the age of one partition's tombstones that are dated in the future.
///
/// A partition refuses writes with ballots up to its *floor*. So a tombstone at or below a floor was written before that floor
/// was set, and is at least as old.
#[derive(Debug, Default)]
pub(super) struct RaisedFloors {
    /// Tombstones at or below this ballot are old enough to be dropped.
    old: Ballot,
    /// The latest floor (the ballot up to which writes are refused) and when it was set. It moves to `old` once enough time has
    /// passed.
    young: Option<(Ballot, Instant)>,
}

impl RaisedFloors {
    /// Moves the floor in `young` to `old` if it was raised at least `age` ago.
    pub(super) fn advance(&mut self, now: Instant, age: Duration) {
        if let Some((floor, _)) = self.young.take_if(|(_, at)| now.duration_since(*at) >= age) {
            self.old = floor;
        }
    }

    pub(super) fn is_old(&self, tombstone: Ballot) -> bool {
        tombstone <= self.old
    }

    /// Whether the floor (the ballot up to which writes are refused) may be raised again, because the previous raise is old
    /// enough. Raises are kept rare, because each forces the writes in progress to start over.
    pub(super) fn may_raise(&self) -> bool {
        self.young.is_none()
    }

    pub(super) fn note_raised(&mut self, floor: Ballot, now: Instant) {
        self.young = Some((floor, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn a_tombstone_is_as_old_as_the_floor_above_it() {
        let at = |time| Ballot::last_at(Timestamp(time));
        let (raised, age) = (Instant::now(), Duration::from_secs(60));
        let mut floors = RaisedFloors::default();
        floors.note_raised(at(5), raised);
        floors.advance(raised + age / 2, age);
        assert!(!floors.is_old(at(1)) && !floors.may_raise());
        floors.advance(raised + age, age);
        assert!(floors.is_old(at(5)) && !floors.is_old(at(6)) && floors.may_raise());
    }
}
