//! Finds out how old a tombstone is if its ballot (timestamp) comes from a wrong clock (docs/internals/design/clocks.md). No I/O.
//!
//! Suppose that a process wrote a key while its clock was a year ahead. Each later write to that key needs a still higher ballot.
//! So for a year, the key's ballots say nothing about when it was written.
//!
//! The collector uses the partition's *floor* instead. Every new write must have a ballot above the floor. The collector raises
//! the floor on all members, and starts a timer. A tombstone at or below the floor must have been written before the timer
//! started.
//!
//! The timer uses the monotonic clock, and starts over after a restart.

use ringfort_ring::ballot::Ballot;
use std::time::Duration;
use tokio::time::Instant;

/// Tells when one partition's tombstones are old enough to drop, without reading their ballots as dates. This is needed for
/// ballots that come from a clock that ran far ahead.
///
/// Every new write must have a ballot above the partition's *floor*. Suppose that the floor was raised an hour ago. Then every
/// tombstone at or below that floor is at least an hour old.
#[derive(Debug, Default)]
pub(super) struct RaisedFloors {
    /// Tombstones at or below this ballot are old enough to be dropped.
    old: Ballot,
    /// The floor that was raised most recently, and when. Tombstones at or below this ballot were written before that moment.
    /// Once they are old enough, the ballot moves to the field `old`.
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

    /// Whether enough time has passed to raise the partition's floor again.
    ///
    /// Writes with ballots up to the floor are refused, so each raise forces the writes in progress to start over. Raises are
    /// therefore kept rare.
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
