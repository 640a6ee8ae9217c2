//! The age of tombstones whose ballots are far ahead of the clock (docs/internals/design/clocks.md). Pure.
//!
//! After a start with a wrong date, all later ballots lie beyond that date and say nothing about age. The floor dates them
//! instead: once it is raised on all members, every new write is above it, so whatever is at or below it is at least as old as
//! the raise. That time is measured by the monotonic clock, and starts over after a restart.

use ringfort_ring::ballot::Ballot;
use std::time::Duration;
use tokio::time::Instant;

/// The floors that a collector has raised above the undated tombstones of one partition.
#[derive(Debug, Default)]
pub(super) struct RaisedFloors {
    /// Tombstones at or below this are old.
    old: Ballot,
    /// A higher floor, and when it was raised.
    young: Option<(Ballot, Instant)>,
}

impl RaisedFloors {
    /// Lets the young floor become old, if it has reached `age`.
    pub(super) fn advance(&mut self, now: Instant, age: Duration) {
        if let Some((floor, _)) = self.young.take_if(|(_, at)| now.duration_since(*at) >= age) {
            self.old = floor;
        }
    }

    pub(super) fn is_old(&self, tombstone: Ballot) -> bool {
        tombstone <= self.old
    }

    /// One floor ages at a time, because each raise makes the writes in flight start over.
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
