//! How long the syncs of one disk take, which distinguishes a slow disk from a busy one.
//!
//! Uses the median of the last few seconds, so one long sync among quick ones has no effect. Older syncs are forgotten, so an
//! idle disk reports nothing.

use ringfort_wire::locks::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// How far back the statistics go.
const WINDOW: Duration = Duration::from_secs(10);
/// The maximum number of syncs remembered. On a fast disk they span less than the window.
const REMEMBERED: usize = 256;

/// The sync time of a large commit is divided by the number of whole times that this size fits into the commit: by 2 for 5 MiB,
/// for example. Large commits take longer, so a healthy disk would otherwise look slow whenever it is busy.
const USUAL_COMMIT_BYTES: u64 = 2 << 20;
/// A sync that takes less than this is too quick to have included a seek. On a spinning disk, a single sync may be that quick by
/// luck. After [`QUICK_IN_A_ROW`] quick syncs in a row, the engine concludes that the disk does not spin.
const QUICK: Duration = Duration::from_millis(2);
const QUICK_IN_A_ROW: u32 = 12;
/// A commit of this size may be slow because of its transfer alone, so it does not end a run of quick syncs.
const BULK_BYTES: u64 = 256 << 10;
/// The pause before each sync of a test grows by this much. At a steady pace, each might find a platter at the same lucky angle.
const PAUSE_STEP: Duration = Duration::from_micros(350);

/// How long the syncs of the last ten seconds took.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SyncTimes {
    /// The number of syncs. If 0, the other fields are meaningless.
    pub syncs: usize,
    /// The median duration.
    pub median: Duration,
    /// The longest duration.
    pub longest: Duration,
}

/// The last syncs of one disk: when each ended, and how long it took.
#[derive(Debug, Default)]
pub struct SyncLog {
    recent: Mutex<VecDeque<(Instant, Duration)>>,
    quick_in_a_row: AtomicU32,
    has_passed_test: AtomicBool,
}

impl SyncLog {
    pub fn note(&self, ended: Instant, took: Duration, bytes: u64) {
        let took = took / u32::try_from((bytes / USUAL_COMMIT_BYTES).max(1)).unwrap_or(u32::MAX);
        if !self.rules_out_seeks() && (took < QUICK || bytes < BULK_BYTES) {
            let count = self.quick_in_a_row.load(Relaxed) + 1;
            self.quick_in_a_row
                .store(if took < QUICK { count } else { 0 }, Relaxed);
        }
        let mut syncs = self.recent.lock();
        if syncs.len() >= REMEMBERED {
            syncs.pop_front();
        }
        syncs.push_back((ended, took));
    }

    /// Tests for a run of quick syncs. `sync` pauses as it is told, syncs a small write, and returns how long the device took. The
    /// first slow sync ends the test, so a spinning disk pays for one.
    pub(crate) fn test<E>(
        &self,
        mut sync: impl FnMut(Duration) -> Result<Duration, E>,
    ) -> Result<(), E> {
        for number in 0..QUICK_IN_A_ROW {
            if sync(PAUSE_STEP * number)? >= QUICK {
                return Ok(());
            }
        }
        self.has_passed_test.store(true, Relaxed);
        Ok(())
    }

    /// Whether the disk has ever had a run of syncs that were too fast for a spinning disk.
    pub(crate) fn rules_out_seeks(&self) -> bool {
        self.has_passed_test.load(Relaxed) || self.quick_in_a_row.load(Relaxed) >= QUICK_IN_A_ROW
    }

    pub fn times(&self, now: Instant) -> SyncTimes {
        let syncs = self.recent.lock();
        let recent = syncs
            .iter()
            .filter(|(ended, _)| now.saturating_duration_since(*ended) <= WINDOW);
        let mut recent: Vec<Duration> = recent.map(|(_, took)| *took).collect();
        drop(syncs);
        recent.sort_unstable();
        SyncTimes {
            syncs: recent.len(),
            median: recent
                .get(recent.len().saturating_sub(1) / 2)
                .copied()
                .unwrap_or_default(),
            longest: recent.last().copied().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_long_sync_among_quick_ones_moves_the_longest_only() {
        let (log, now) = (SyncLog::default(), Instant::now());
        assert_eq!(log.times(now), SyncTimes::default());
        for ms in [3, 900, 4, 5] {
            log.note(now, Duration::from_millis(ms), 512);
        }
        let times = log.times(now);
        assert_eq!((times.syncs, times.median), (4, Duration::from_millis(4)));
        assert_eq!(times.longest, Duration::from_millis(900));
    }

    #[test]
    fn a_full_commit_is_slow_only_if_its_transfer_is() {
        for (took_ms, counted_ms) in [(136, 17), (1_600, 200)] {
            let (log, now) = (SyncLog::default(), Instant::now());
            log.note(now, Duration::from_millis(took_ms), 16 << 20);
            assert_eq!(log.times(now).median, Duration::from_millis(counted_ms));
        }
    }

    #[test]
    fn what_is_older_than_the_window_or_too_much_is_forgotten() {
        let (log, now) = (SyncLog::default(), Instant::now());
        for _ in 0..REMEMBERED {
            log.note(now, Duration::from_secs(1), 512);
        }
        assert_eq!(log.times(now).median, Duration::from_secs(1));
        let later = now + WINDOW + Duration::from_millis(1);
        assert_eq!(log.times(later).syncs, 0);
        for _ in 0..REMEMBERED {
            log.note(later, Duration::from_millis(1), 512);
        }
        let times = log.times(later);
        assert_eq!(
            (times.syncs, times.longest),
            (REMEMBERED, Duration::from_millis(1))
        );
    }

    #[test]
    fn bulk_uploads_do_not_make_a_disk_seem_to_seek() {
        let log = SyncLog::default();
        for _ in 0..QUICK_IN_A_ROW {
            log.note(Instant::now(), Duration::from_millis(8), 1 << 20);
            assert!(!log.rules_out_seeks());
            log.note(Instant::now(), Duration::from_millis(1), 512);
        }
        assert!(log.rules_out_seeks());
    }

    /// Tests a disk whose syncs take `took_us(pause)`. Returns the verdict, and the number of syncs.
    fn tested(log: &SyncLog, took_us: impl Fn(u128) -> u128) -> (bool, u32) {
        let mut syncs = 0;
        let sync = |pause: Duration| {
            syncs += 1;
            u64::try_from(took_us(pause.as_micros())).map(Duration::from_micros)
        };
        assert_eq!(log.test(sync), Ok(()));
        (log.rules_out_seeks(), syncs)
    }

    /// Large uploads alone never produce a quick sync, so a virtual disk used to count as spinning for as long as they lasted.
    #[test]
    fn a_test_clears_a_disk_whose_commits_are_all_slow() {
        let log = SyncLog::default();
        assert_eq!(tested(&log, |_| 300), (true, QUICK_IN_A_ROW));
        log.note(Instant::now(), Duration::from_millis(50), 16 << 20);
        log.note(Instant::now(), Duration::from_millis(4), 512);
        assert!(log.rules_out_seeks());
    }

    #[test]
    fn a_spinning_disk_fails_the_test_however_long_the_thread_waits_for_a_processor() {
        assert_eq!(tested(&SyncLog::default(), |_| 8_333), (false, 1));
        for rotation_us in [4_000, 6_000, 8_333, 11_111] {
            for delay_us in (0..rotation_us).step_by(50) {
                let until_sector = |pause_us| rotation_us - (delay_us + pause_us) % rotation_us;
                assert!(!tested(&SyncLog::default(), until_sector).0, "{delay_us}");
            }
        }
    }

    #[test]
    fn only_a_run_of_quick_syncs_shows_that_a_disk_does_not_seek() {
        let log = SyncLog::default();
        for (count, ms, expected) in [
            (11, 1, false),
            (1, 8, false),
            (11, 1, false),
            (1, 1, true),
            (300, 90, true),
        ] {
            (0..count).for_each(|_| log.note(Instant::now(), Duration::from_millis(ms), 512));
            assert_eq!(log.rules_out_seeks(), expected);
        }
    }
}
