//! Limits a scan by time rather than by entries. An uncached index costs a seek for every few entries, so any fixed number would
//! be too small for a cached index or too slow for an uncached one.

use crate::Engine;
use crate::budget::Account;
use crate::disk::Disk;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The size of the first batch, and of a batch after a slow one: about two pages of the index.
const COLD_ENTRIES: usize = 16;
/// A batch that took this long has waited for the disk.
const COLD_AFTER: Duration = Duration::from_millis(8);

/// The time that a scan may spend on a disk before it must return what it has found.
#[derive(Debug)]
pub struct TimeSlice {
    disk: Arc<dyn Disk>,
    does_seek: bool,
    ends: Instant,
    /// When the last batch began, and its size.
    batch: Option<(Instant, usize)>,
}

pub(crate) fn now(disk: &dyn Disk) -> Instant {
    Instant::now() + disk.simulated_time()
}

impl Engine {
    /// Starts a time slice for one scan.
    pub fn time_slice(&self) -> TimeSlice {
        let store = &self.inner.store;
        // Shorten the slice for background work that has only a small share of the disk's time. The node enforces that share by
        // delaying its reply after the scan, but the delay has a limit. A full slice would need a longer delay than that.
        let percent = Account::current().map_or(100, |(_, percent)| (2 * percent).min(100));
        TimeSlice {
            disk: Arc::clone(&store.disk),
            ends: now(&*store.disk) + store.options.scan_time / 100 * percent,
            does_seek: store.does_seek(),
            batch: None,
        }
    }
}

impl TimeSlice {
    /// Whether the time is up. Call this only after making some progress, or a scan on a slow disk would never advance.
    pub fn is_over(&self) -> bool {
        now(&*self.disk) >= self.ends
    }

    /// How many entries to read next. A batch cannot be interrupted, so batches grow only while they are quick.
    pub fn next_batch(&mut self) -> usize {
        let now = now(&*self.disk);
        let most = if self.does_seek { 64 } else { 256 };
        let quick = self.batch.filter(|(began, _)| now - *began < COLD_AFTER);
        let len = quick.map_or(COLD_ENTRIES, |(_, len)| (4 * len).min(most));
        self.batch = Some((now, len));
        len
    }
}
