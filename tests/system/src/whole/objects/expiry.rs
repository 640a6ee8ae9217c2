//! The earliest time at which lifecycle rules of one day may act on a key, by its writer's clock. Pure.

use super::entry::{Entry, Listed, Presence};
use crate::whole::settings::LIFECYCLE_DAY;

const DAY_MS: u64 = LIFECYCLE_DAY.as_secs() * 1_000;

/// A key's history, as far as ages depend on it.
pub(super) struct Expiry<'a> {
    pub(super) entries: &'a [Entry],
    pub(super) is_versioned: bool,
    /// From when on a rewind may have added versions.
    pub(super) rewound_ms: Option<u64>,
    /// How far the cluster's time may be from the writer's.
    pub(super) slack_ms: u64,
}

impl Expiry<'_> {
    /// When a version may go. `left`: the versions that were seen to stay.
    pub(super) fn of_version_ms(&self, entry: &Entry, left: &[Listed]) -> u64 {
        let aged_ms = self.day_after_ms(entry.sent_ms);
        if !self.is_versioned {
            // An older write in doubt may have replaced the object, and expired.
            let late = self
                .entries
                .iter()
                .filter(|it| it.presence == Presence::InDoubt);
            return late
                .map(|it| self.day_after_ms(it.sent_ms))
                .fold(aged_ms, u64::min);
        }
        let replaced_ms = self.replaced_ms(entry);
        if entry.body.is_some() {
            return self.day_after_ms(replaced_ms.min(aged_ms));
        }
        let is_below =
            |it: &Entry| it.decided_ms.is_some_and(|it| it < entry.sent_ms) && it.is_among(left);
        match self.entries.iter().any(is_below) {
            true => self.day_after_ms(replaced_ms),
            // It may have been the key's only version.
            false => aged_ms,
        }
    }

    /// When a rule may put a marker on top of these versions. The object that expires is no older than any of them.
    pub(super) fn of_new_marker_ms(&self, below: &[Listed]) -> u64 {
        let objects = self.entries.iter().filter(|it| it.body.is_some());
        let newest_ms = objects
            .clone()
            .filter(|it| it.is_among(below))
            .map(|it| it.sent_ms)
            .max();
        let made_ms = newest_ms.or(objects.map(|it| it.sent_ms).min());
        self.day_after_ms(made_ms.unwrap_or(u64::MAX))
    }

    /// When a request may first have put a version on top of this one.
    fn replaced_ms(&self, entry: &Entry) -> u64 {
        let may_be_above = |it: &&Entry| {
            it.write != entry.write && it.decided_ms.is_none_or(|it| it >= entry.sent_ms)
        };
        let times = self
            .entries
            .iter()
            .filter(may_be_above)
            .map(|it| it.sent_ms);
        times
            .chain(self.rewound_ms)
            .min()
            .unwrap_or(u64::MAX)
            .max(entry.sent_ms)
    }

    /// S3 adds the day, and rounds up to midnight.
    fn day_after_ms(&self, time_ms: u64) -> u64 {
        let day = time_ms.saturating_sub(self.slack_ms) / DAY_MS;
        (day + 2).saturating_mul(DAY_MS) - self.slack_ms
    }
}
