//! Estimates how much a bucket or an account stores. The estimate is the usage that the storage nodes last counted, plus what
//! this gateway has written since that count began.

use ringfort_catalog::Quota;
use ringfort_wire::message::Usage;
use std::ops::{AddAssign, Neg};
use std::time::Duration;
use tokio::time::Instant;

/// How much a write changes the usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsageDelta {
    pub(crate) objects: i64,
    pub(crate) bytes: i64,
}

impl UsageDelta {
    /// The growth from a body of `size` bytes.
    pub(crate) fn of_bytes(size: u64) -> Self {
        Self {
            objects: 0,
            bytes: i64::try_from(size).unwrap_or(i64::MAX),
        }
    }

    /// The growth from a new object.
    pub(crate) fn of_object(size: u64) -> Self {
        Self {
            objects: 1,
            ..Self::of_bytes(size)
        }
    }
}

impl AddAssign for UsageDelta {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

impl Neg for UsageDelta {
    type Output = Self;

    fn neg(self) -> Self {
        Self {
            objects: -self.objects,
            bytes: -self.bytes,
        }
    }
}

/// This gateway's running estimate of how much one bucket or account stores.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The usage that the storage nodes last reported, or `None` if they have not reported any yet.
    counted: Option<Usage>,
    /// The usage that this gateway has added since it requested `counted` from the storage nodes.
    ///
    /// `counted` may already include some of these writes, so `counted` plus `since` can overestimate the usage.
    since: UsageDelta,
    /// The usage that this gateway has added since the storage nodes began their current recount. When the recount succeeds, this
    /// value becomes the new `since`.
    during: UsageDelta,
    /// The usage reserved by writes in progress.
    open: UsageDelta,
    began: Option<Instant>,
}

impl Ledger {
    /// Records that the storage nodes are being asked to count the usage.
    pub(super) fn begin(&mut self, now: Instant) {
        self.began = Some(now);
        self.during = UsageDelta::default();
    }

    /// Records the usage that the storage nodes have counted. Pass `None` if the count failed.
    pub(super) fn end(&mut self, counted: Option<Usage>) {
        if counted.is_some() {
            self.counted = counted;
            self.since = self.during;
        }
    }

    /// Records that the estimate misses a write, so that the next write waits for a new count.
    pub(super) fn expire(&mut self) {
        self.began = None;
    }

    /// Whether no count has begun since the ledger was created, or since it [expired](Ledger::expire).
    pub(super) fn is_expired(&self) -> bool {
        self.began.is_none()
    }

    pub(super) fn is_counted(&self) -> bool {
        self.counted.is_some()
    }

    /// Whether the storage nodes were last asked for the usage at least `age` ago, or never.
    pub(super) fn is_older_than(&self, age: Duration, now: Instant) -> bool {
        self.began
            .is_none_or(|began| now.saturating_duration_since(began) >= age)
    }

    /// Whether a write fits into a quota. A write that increases nothing always fits, and so does every write while the usage is
    /// unknown.
    pub(super) fn fits(&self, quota: Quota, growth: UsageDelta) -> bool {
        let Some(counted) = self.counted else {
            return true;
        };
        let fits = |limit: Option<u64>, counted: u64, more: [i64; 2], growth: i64| {
            let sum = i128::from(counted) + more.map(i128::from).iter().sum::<i128>();
            let is_within = |limit| sum + i128::from(growth) <= i128::from(limit);
            growth <= 0 || limit.is_none_or(is_within)
        };
        let since = self.since;
        let open = self.open;
        let objects = [since.objects, open.objects];
        fits(quota.objects, counted.objects, objects, growth.objects)
            && fits(
                quota.bytes,
                counted.bytes,
                [since.bytes, open.bytes],
                growth.bytes,
            )
    }

    /// Reserves room for a write, if it fits.
    pub(super) fn take(&mut self, quota: Quota, growth: UsageDelta) -> bool {
        let fits = self.fits(quota, growth);
        if fits {
            self.open += growth;
        }
        fits
    }

    /// Releases the room that a write reserved.
    pub(super) fn release(&mut self, growth: UsageDelta) {
        self.open += -growth;
    }

    /// Records a write or a deletion.
    pub(super) fn record(&mut self, growth: UsageDelta) {
        self.since += growth;
        self.during += growth;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Quota = Quota {
        objects: Some(3),
        bytes: Some(100),
    };

    fn counted(objects: u64, bytes: u64) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.begin(Instant::now());
        ledger.end(Some(Usage { objects, bytes }));
        ledger
    }

    #[test]
    fn a_write_has_to_fit_in_both_and_one_that_makes_nothing_larger_always_does() {
        let ledger = counted(2, 90);
        assert!(ledger.fits(QUOTA, UsageDelta::of_object(10)));
        assert!(!ledger.fits(QUOTA, UsageDelta::of_object(11)));
        let full = counted(5, 200);
        assert!(!full.fits(QUOTA, UsageDelta::of_object(0)));
        assert!(full.fits(QUOTA, UsageDelta::of_bytes(0)));
        assert!(full.fits(QUOTA, -UsageDelta::of_object(5)));
        assert!(full.fits(Quota::default(), UsageDelta::of_object(u64::MAX)));
        assert!(Ledger::default().fits(QUOTA, UsageDelta::of_object(1_000)));
    }

    #[test]
    fn writes_under_way_at_once_do_not_share_room() {
        let mut ledger = counted(0, 0);
        let growth = UsageDelta::of_object(60);
        assert!(ledger.take(QUOTA, growth));
        assert!(!ledger.take(QUOTA, growth));
        ledger.release(growth);
        assert!(ledger.take(QUOTA, growth));
    }

    #[test]
    fn what_was_written_while_a_count_was_under_way_counts_until_the_next() {
        let mut ledger = counted(0, 0);
        ledger.record(UsageDelta::of_object(50));
        ledger.begin(Instant::now());
        ledger.record(UsageDelta::of_object(30));
        assert!(!ledger.fits(QUOTA, UsageDelta::of_object(21)));
        ledger.end(Some(Usage {
            objects: 1,
            bytes: 50,
        }));
        assert!(ledger.fits(QUOTA, UsageDelta::of_object(20)));
        assert!(!ledger.fits(QUOTA, UsageDelta::of_object(21)));
        ledger.begin(Instant::now());
        // A failed count leaves the previous figures in place.
        ledger.end(None);
        assert!(!ledger.fits(QUOTA, UsageDelta::of_object(21)));
        ledger.record(-UsageDelta::of_object(30));
        assert!(ledger.fits(QUOTA, UsageDelta::of_object(50)));
    }
}
