//! Decides which bucket snapshots include an object version, and so keep it from being removed.
//!
//! A bucket's generation is a counter, and each snapshot is identified by one value of it. The snapshot shows each key's newest
//! version that was written under an earlier generation.

use crate::ballot::Ballot;
use crate::id::Generation;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Records when an object version was written and when it was replaced, to decide which snapshots include it.
///
/// Each moment is recorded as the bucket's generation, a counter that rises with each snapshot. While a bucket has no snapshots,
/// 0 is recorded instead. Zero correctly places the moment before all future snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Stamp {
    /// The bucket's generation (a counter that each snapshot raises) when the version was written.
    pub generation: Generation,
    /// The bucket's generation at the time when a newer version replaced this one. The generation is a counter that rises with
    /// each snapshot.
    ///
    /// A write that tried to replace the version and failed can leave this value too high. At worst, the version is then kept for
    /// too long. The value is never too low.
    pub until: Generation,
    /// Lets the reader of a snapshot skip many object versions at once.
    ///
    /// All versions from the id `run_start` up to this version were written in `generation` or later. So if this version is too
    /// new for a snapshot, all of them are.
    pub run_start: Option<Ballot>,
    /// Whether the version was deleted, and is kept only for snapshots. This flag is not serialised: it comes from the key's
    /// [`Hidden`] list.
    #[serde(skip)]
    pub is_hidden: bool,
}

/// The versions that were removed from a key, but stay stored because snapshots hold them. Later snapshots do not show them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Hidden(Vec<(Ballot, Generation, Generation)>);

impl Hidden {
    /// Records that object version `id` is deleted, but kept for existing snapshots.
    ///
    /// `now` is the bucket's current generation, a counter that rises with each snapshot. The version counts as replaced by `now`
    /// at the latest, so that future snapshots do not include it.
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

    /// Returns when version `id` was written and replaced, or `None` if it is not in this list.
    pub fn stamp(&self, id: Ballot) -> Option<Stamp> {
        let &(_, generation, until) = self.0.iter().find(|it| it.0 == id)?;
        Some(Stamp {
            generation,
            until,
            run_start: None,
            is_hidden: true,
        })
    }

    /// Returns the newest of these deleted versions that was current when `snapshot` was taken. A reader of the snapshot need not
    /// look at older versions.
    pub fn held_by(&self, snapshot: Generation) -> Option<Ballot> {
        let held =
            (self.0.iter()).filter(|(_, from, until)| *from < snapshot && snapshot <= *until);
        held.map(|it| it.0).max()
    }

    /// Whether no version is hidden.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Stamp {
    /// Returns the stamp for a new version `id`, written while the bucket is at `generation`. `before` is the stamp of the key's
    /// previous version.
    pub fn on_top(id: Ballot, generation: Generation, before: Self) -> Self {
        let run_start = before.run_start.filter(|_| before.generation == generation);
        Self {
            generation,
            until: Generation(0),
            run_start: run_start.or(Some(id)),
            is_hidden: false,
        }
    }

    /// Returns this stamp, marked as replaced by a newer version when the bucket's generation was `until`.
    #[must_use]
    pub const fn replaced(self, until: Generation) -> Self {
        Self { until, ..self }
    }

    /// Returns this stamp, marked as not replaced yet. Such a version is the newest of its key, so every later snapshot includes
    /// it.
    #[must_use]
    pub const fn current(self) -> Self {
        self.replaced(Generation(u64::MAX))
    }

    /// Returns the bucket's generation when the version was replaced. For a version that has not been replaced, returns the
    /// generation when it was written.
    pub fn last_generation(self) -> Generation {
        match self == self.current() {
            true => self.generation,
            false => self.until,
        }
    }

    /// Whether the version was written before a snapshot was taken.
    pub fn precedes(self, snapshot: Generation) -> bool {
        self.generation < snapshot
    }

    /// Whether the key had the version when a snapshot was taken. The snapshot shows the newest such version.
    pub fn existed_at(self, snapshot: Generation) -> bool {
        self.precedes(snapshot) && (!self.is_hidden || snapshot <= self.until)
    }

    /// Whether `snapshot` needs this version: the version was written before the snapshot, and not replaced until after it.
    pub fn is_held_by(self, snapshot: Generation) -> bool {
        self.precedes(snapshot) && snapshot <= self.until
    }

    /// Returns the first of `snapshots` that needs this version, and so keeps it from being removed.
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
