//! Notices that a disk hangs, and keeps async tasks from waiting for it for ever.
//!
//! The duration of each disk call is counted in the watchdog's ticks, not read from a clock. Ticks stop while the process is
//! suspended, so a suspension is not mistaken for a hung disk. Nothing is cancelled: when the calls return, the disk serves
//! again.

use crate::budget::Budget;
use ringfort_wire::blocking::{spawn_blocking, wait_in_place};
use ringfort_wire::disk_waits::note_wait;
use ringfort_wire::locks::Mutex;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

/// The time between two ticks.
pub const TICK: Duration = Duration::from_secs(1);
/// An [`IoKind::Bulk`] call may take this many times as long as other calls before the disk counts as hung.
const BULK_FACTOR: u64 = 10;
/// How often a thread that waits for an offloaded call checks whether the disk has been declared hung.
const CHECK_EVERY: Duration = Duration::from_millis(100);

thread_local! {
    static IS_IN_TASK: Cell<bool> = const { Cell::new(false) };
}

/// The kinds of calls to a disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IoKind {
    /// Reads a file.
    Read,
    /// Writes, syncs, or uses the folder.
    Other,
    /// Syncs scattered pages, which can take a healthy spinning disk a minute.
    Bulk,
}

/// Whether a disk responds, as of the watchdog's last tick.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskCondition {
    Responsive,
    /// A write does not return. Reads may still work, as on a frozen file system.
    WritesHang,
    ReadsHang,
    /// The disk's files cannot be reached, for the given reason.
    Missing(String),
}

impl DiskCondition {
    /// Why the disk is unavailable, for an operator.
    pub fn reason(&self) -> Option<String> {
        match self {
            Self::Responsive => None,
            Self::WritesHang => Some("the disk hangs: a write does not return".to_owned()),
            Self::ReadsHang => Some("the disk hangs: a read does not return".to_owned()),
            Self::Missing(why) => Some(why.clone()),
        }
    }
}

/// The watchdog of one disk.
#[derive(Debug)]
pub struct Watchdog {
    limit_ticks: u64,
    state: Mutex<State>,
    condition: watch::Sender<DiskCondition>,
    offloaded: AtomicUsize,
    /// How many ticks the oldest read in progress has seen.
    read_ticks: AtomicU64,
    /// For how many ticks the write queue has not moved.
    stalled_ticks: AtomicU64,
    pub(crate) budget: Budget,
}

#[derive(Debug, Default)]
struct State {
    now: u64,
    /// The number of calls in progress, by their deadline (a tick) and their kind.
    calls: BTreeMap<(u64, IoKind), usize>,
    missing: Option<String>,
}

/// Runs a function when dropped, so also after a panic.
struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

impl Watchdog {
    pub fn new(hung_after: Duration) -> Arc<Self> {
        Arc::new(Self {
            limit_ticks: (hung_after.as_secs() / TICK.as_secs()).max(1),
            state: Mutex::default(),
            condition: watch::Sender::new(DiskCondition::Responsive),
            offloaded: AtomicUsize::new(0),
            read_ticks: AtomicU64::new(0),
            stalled_ticks: AtomicU64::new(0),
            budget: Budget::default(),
        })
    }

    /// Runs a disk call on this thread, and tracks it so that a tick notices if it takes too long.
    pub fn watch<T>(&self, kind: IoKind, call: impl FnOnce() -> T) -> T {
        note_wait();
        let _finished = self.begin(kind);
        call()
    }

    /// Tracks a call until the returned value is dropped.
    pub(crate) fn begin(&self, kind: IoKind) -> impl Sized {
        let allowed = match kind {
            IoKind::Read | IoKind::Other => self.limit_ticks,
            IoKind::Bulk => self.limit_ticks.saturating_mul(BULK_FACTOR),
        };
        let mut state = self.state.lock();
        let key = (state.now.saturating_add(allowed), kind);
        *state.calls.entry(key).or_default() += 1;
        drop(state);
        OnDrop(move || {
            if let Some(count) = self.state.lock().calls.get_mut(&key) {
                *count -= 1;
            }
        })
    }

    /// Advances the watchdog by one tick, and checks for overdue calls. Returns the disk's new condition, or `None` if it is
    /// unchanged.
    pub fn tick(&self, is_queue_stalled: bool) -> Option<DiskCondition> {
        let mut state = self.state.lock();
        state.now += 1;
        state.calls.retain(|_, count| *count > 0);
        let stalled_ticks = if is_queue_stalled {
            self.stalled_ticks() + 1
        } else {
            0
        };
        self.stalled_ticks.store(stalled_ticks, Ordering::Relaxed);
        let oldest_read = state.calls.keys().find(|(_, kind)| *kind == IoKind::Read);
        let began = oldest_read.map_or(state.now, |(due, _)| due - self.limit_ticks);
        self.read_ticks.store(state.now - began, Ordering::Relaxed);

        let overdue = state.calls.keys().filter(|(due, _)| *due < state.now);
        let next = match overdue.map(|(_, kind)| *kind).min() {
            Some(IoKind::Read) => DiskCondition::ReadsHang,
            Some(IoKind::Other | IoKind::Bulk) => DiskCondition::WritesHang,
            None if stalled_ticks > self.limit_ticks => DiskCondition::WritesHang,
            None => state
                .missing
                .clone()
                .map_or(DiskCondition::Responsive, DiskCondition::Missing),
        };
        let replace =
            |current: &mut DiskCondition| std::mem::replace(current, next.clone()) != next;
        self.condition.send_if_modified(replace).then_some(next)
    }

    /// For how many ticks the oldest read in progress has waited, as of the last tick.
    pub(crate) fn read_ticks(&self) -> u64 {
        self.read_ticks.load(Ordering::Relaxed)
    }

    /// For how many ticks the write queue has not moved, as of the last tick.
    pub(crate) fn stalled_ticks(&self) -> u64 {
        self.stalled_ticks.load(Ordering::Relaxed)
    }

    /// Records whether the disk's files can be reached. Takes effect at the next tick.
    pub(crate) fn set_missing(&self, why: Option<String>) {
        self.state.lock().missing = why;
    }

    pub fn condition(&self) -> DiskCondition {
        self.condition.borrow().clone()
    }

    /// Resolves, with the reason, when the disk is unavailable.
    pub(crate) async fn when_unavailable(&self) -> String {
        let mut conditions = self.condition.subscribe();
        let found = conditions
            .wait_for(|it| *it != DiskCondition::Responsive)
            .await;
        found.ok().and_then(|it| it.reason()).unwrap_or_default()
    }

    /// Returns how many calls [`Self::offload`] currently has running on other threads.
    pub(crate) fn offloaded(&self) -> usize {
        self.offloaded.load(Ordering::Relaxed)
    }

    /// Runs work that waits for the disk. Inside [`in_task`], the work runs on another thread, so that the calling thread can
    /// stop waiting if the disk hangs.
    ///
    /// # Errors
    /// If this thread has given up ([`is_abandoned`]). The work may still complete.
    pub(crate) fn offload<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        if !is_in_task() {
            return Ok(wait_in_place(work));
        }

        let abandoned = || io::Error::new(io::ErrorKind::TimedOut, "the disk hangs");
        if self.condition() == DiskCondition::ReadsHang {
            return Err(abandoned());
        }

        let watchdog = Arc::clone(self);
        let (sender, result) = mpsc::sync_channel(1);
        self.offloaded.fetch_add(1, Ordering::Relaxed);
        spawn_blocking(move || {
            let _finished = OnDrop(|| {
                watchdog.offloaded.fetch_sub(1, Ordering::Relaxed);
            });
            // The receiver may have given up.
            drop(sender.send(watchdog.watch(IoKind::Read, work)));
        });

        wait_in_place(|| {
            loop {
                match result.recv_timeout(CHECK_EVERY) {
                    Ok(done) => return Ok(done),
                    Err(RecvTimeoutError::Timeout)
                        if self.condition() != DiskCondition::ReadsHang => {}
                    Err(_) => return Err(abandoned()),
                }
            }
        })
    }
}

/// Runs `work` and marks this thread as belonging to an async task meanwhile. Disk reads inside `work` are then handed to another
/// thread, and fail if the disk hangs.
pub(crate) fn in_task<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_IN_TASK.replace(true);
    let _reset = OnDrop(|| IS_IN_TASK.set(before));
    work()
}

/// Whether this thread is within [`in_task`], on a runtime that has other threads.
pub(super) fn is_in_task() -> bool {
    IS_IN_TASK.get()
        && Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Whether an error only means that [`Watchdog::offload`] gave up. It says nothing about the data.
pub(crate) fn is_abandoned(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::TimedOut && error.raw_os_error().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_change(watchdog: &Watchdog, is_stalled: bool) -> Option<(u32, DiskCondition)> {
        (1..1_000).find_map(|ticks| Some((ticks, watchdog.tick(is_stalled)?)))
    }

    #[test]
    fn a_disk_hangs_from_the_limit_until_the_call_returns() {
        let watchdog = Watchdog::new(30 * TICK);
        for (kind, expected) in [
            (IoKind::Read, (31, DiskCondition::ReadsHang)),
            (IoKind::Other, (31, DiskCondition::WritesHang)),
            (IoKind::Bulk, (301, DiskCondition::WritesHang)),
        ] {
            assert_eq!(
                watchdog.watch(kind, || first_change(&watchdog, false)),
                Some(expected)
            );
            assert_eq!(watchdog.tick(false), Some(DiskCondition::Responsive));
        }
        assert_eq!(
            first_change(&watchdog, true),
            Some((31, DiskCondition::WritesHang))
        );
    }

    #[test]
    fn only_a_read_in_progress_counts_as_waiting() {
        let watchdog = Watchdog::new(30 * TICK);
        let tick = || {
            watchdog.tick(false);
            watchdog.read_ticks()
        };
        assert_eq!(watchdog.watch(IoKind::Read, || [tick(), tick()]), [1, 2]);
        assert_eq!(watchdog.watch(IoKind::Other, tick), 0);
    }

    #[test]
    fn a_disk_that_is_always_busy_does_not_hang() {
        let watchdog = Watchdog::new(2 * TICK);
        for tick in 0..100 {
            assert_eq!(
                watchdog.watch(IoKind::Read, || watchdog.tick(tick % 2 == 0)),
                None
            );
        }
    }
}
