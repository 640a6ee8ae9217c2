//! The age of tombstones whose ballots are far ahead of the clock (docs/internals/design/clocks.md). Pure.
//!
//! After a start with a date in the future, all later ballots lie beyond that date, and say nothing about a row's age. The
//! collector then raises the partition's floor on all members, which forces every new write to use a higher ballot. So a
//! tombstone at or below the floor is at least as old as that raise. The time since the raise is measured by the monotonic
//! clock, and starts over after a restart.

use ringfort_ring::ballot::Ballot;
use std::time::Duration;
use tokio::time::Instant;

/// The floors that were raised in one partition to measure the age of tombstones that are dated in the future. A tombstone at
/// or below a floor was written before that floor was raised.
#[derive(Debug, Default)]
pub(super) struct RaisedFloors {
    /// Tombstones at or below this ballot are old enough to be dropped.
    old: Ballot,
    /// A higher floor that is not old enough yet, and when it was raised.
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

    /// Whether the last floor has become old, so that another may be raised. Raises are kept rare, because each makes the
    /// writes in progress start over.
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
