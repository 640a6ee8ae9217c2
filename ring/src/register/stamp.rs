//! Which snapshots show a version, and so keep it from being removed.
//!
//! A bucket's generation is a counter, and each snapshot is identified by one value of it. The snapshot shows each key's newest
//! version that was written under an earlier generation.

use crate::ballot::Ballot;
use crate::id::Generation;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The bucket's generations (values of a counter that each snapshot raises) when a version was written and when it was replaced.
/// Either is 0 if the bucket had no snapshots then, which works because every later snapshot has a higher generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Stamp {
    /// The generation under which the version was written.
    pub generation: Generation,
    /// The generation under which the version was replaced. A proposal that failed can leave it too high, but never too low.
    pub until: Generation,
    /// The id of the first in a run of versions that ends with this one. None of them was written under an earlier generation, so
    /// a reader that looks for an earlier generation can skip the whole run.
    pub run_start: Option<Ballot>,
    /// Whether the version is [`Hidden`]. This is stored in the key's register, not with the stamp.
    #[serde(skip)]
    pub is_hidden: bool,
}

/// The versions that were removed from a key, but stay stored because snapshots hold them. Later snapshots do not show them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Hidden(Vec<(Ballot, Generation, Generation)>);

impl Hidden {
    /// Hides a version that is removed while the bucket's generation is `now`.
    pub fn add(&mut self, id: Ballot, stamp: Stamp, now: Generation) {
        self.0.push((id, stamp.generation, stamp.until.min(now)));
    }

    /// Drops the entry of a version.
    pub fn forget(&mut self, id: Ballot) {
        self.0.retain(|it| it.0 != id);
    }

    /// Returns the ids of the hidden versions.
    pub fn ids(&self) -> impl Iterator<Item = Ballot> {
        self.0.iter().map(|it| it.0)
    }

    /// The stamp of a version, if it is hidden.
    #[must_use]
    pub fn stamp(&self, id: Ballot) -> Option<Stamp> {
        let &(_, generation, until) = self.0.iter().find(|it| it.0 == id)?;
        Some(Stamp {
            generation,
            until,
            run_start: None,
            is_hidden: true,
        })
    }

    /// Returns the newest hidden version that `snapshot` holds. The snapshot shows no older version of the key.
    #[must_use]
    pub fn held_by(&self, snapshot: Generation) -> Option<Ballot> {
        let held =
            (self.0.iter()).filter(|(_, from, until)| *from < snapshot && snapshot <= *until);
        held.map(|it| it.0).max()
    }

    /// Whether no version is hidden.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Stamp {
    /// Returns the stamp of the new version `id`. `before` is the stamp of the version that it supersedes.
    #[must_use]
    pub fn on_top(id: Ballot, generation: Generation, before: Self) -> Self {
        let run_start = before.run_start.filter(|_| before.generation == generation);
        Self {
            generation,
            until: Generation(0),
            run_start: run_start.or(Some(id)),
            is_hidden: false,
        }
    }

    /// The stamp of a version that is replaced under this generation.
    #[must_use]
    pub const fn replaced(self, until: Generation) -> Self {
        Self { until, ..self }
    }

    /// The stamp of a version that is the newest of its key, and so belongs to every later snapshot.
    #[must_use]
    pub const fn current(self) -> Self {
        self.replaced(Generation(u64::MAX))
    }

    /// Returns the generation under which the version was replaced or, if it is still the newest, written.
    #[must_use]
    pub fn last_generation(self) -> Generation {
        match self == self.current() {
            true => self.generation,
            false => self.until,
        }
    }

    /// Whether the version was written before a snapshot was taken.
    #[must_use]
    pub fn precedes(self, snapshot: Generation) -> bool {
        self.generation < snapshot
    }

    /// Whether the key had the version when a snapshot was taken. The snapshot shows the newest such version.
    #[must_use]
    pub fn existed_at(self, snapshot: Generation) -> bool {
        self.precedes(snapshot) && (!self.is_hidden || snapshot <= self.until)
    }

    /// Whether a snapshot holds the version.
    #[must_use]
    pub fn is_held_by(self, snapshot: Generation) -> bool {
        self.precedes(snapshot) && snapshot <= self.until
    }

    /// The first of these snapshots that holds the version.
    pub fn holder(self, snapshots: impl IntoIterator<Item = Generation>) -> Option<Generation> {
        snapshots.into_iter().find(|it| self.is_held_by(*it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Timestamp;

    fn id(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    #[test]
    fn a_version_is_held_from_the_next_generation_to_the_one_that_replaces_it() {
        let stamp = Stamp::on_top(id(1), Generation(4), Stamp::default());
        let holder = |stamp: Stamp, snapshot| stamp.holder([Generation(snapshot)]).is_some();
        let replaced = stamp.replaced(Generation(6));
        let held = [4, 5, 6, 7].map(|snapshot| holder(replaced, snapshot));
        assert_eq!(held, [false, true, true, false]);
        assert!(holder(stamp.current(), 7) && !holder(stamp.current(), 4));
        assert!(holder(Stamp::default().current(), 1) && !holder(Stamp::default(), 1));
    }

    #[test]
    fn a_run_ends_with_its_generation() {
        let first = Stamp::on_top(id(1), Generation(4), Stamp::default());
        let second = Stamp::on_top(id(2), Generation(4), first);
        assert_eq!(second.run_start, Some(id(1)));
        let third = Stamp::on_top(id(3), Generation(5), second);
        assert_eq!(third.run_start, Some(id(3)));
    }
}
