//! The status of sweeps: the current one and its progress, what the last ones found, and whether one is requested.

use ringfort_jobs::report;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{Compared, RepairStatusReply};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// What a sweep found and did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// The number of pairs of replicas that were compared. Includes pairs that were skipped because they were equal and have
    /// not changed.
    pub compared: u64,
    /// The number of compared pairs that differed.
    pub differing: u64,
    /// Differing rows that were repaired.
    pub rows_mended: u64,
    /// Chunks that one replica lacked and was told to fetch.
    pub chunks_noted: u64,
    /// Chunks that one replica lacked, but that were not fetched because nothing refers to them.
    pub chunks_unnamed: u64,
    /// Comparisons and repairs that failed; the next sweep tries again.
    pub failed: u64,
}

impl SweepReport {
    /// Adds what another disk's sweep found.
    pub(crate) fn add(&mut self, other: &Self) {
        self.compared += other.compared;
        self.differing += other.differing;
        self.rows_mended += other.rows_mended;
        self.chunks_noted += other.chunks_noted;
        self.chunks_unnamed += other.chunks_unnamed;
        self.failed += other.failed;
    }
}

/// The status of a node's sweeps (comparisons with other replicas), and any operator's request for one.
#[derive(Debug, Default)]
pub(crate) struct SweepBoard {
    state: Mutex<State>,
    ordered: Notify,
    progress: SweepProgress,
}

/// How many of the node's partition replicas the current sweep has compared, and how many it has to compare in total.
#[derive(Debug, Default)]
pub(crate) struct SweepProgress {
    done: AtomicU64,
    total: AtomicU64,
}

impl SweepProgress {
    /// Adds replicas to be compared.
    pub(crate) fn expect(&self, replicas: usize) {
        let replicas = u64::try_from(replicas).unwrap_or(u64::MAX);
        let before = self.total.fetch_add(replicas, Ordering::Relaxed);
        report::progress(
            0,
            Some(before.saturating_add(replicas)),
            "replicas compared",
        );
    }

    /// Counts replicas as compared.
    pub(crate) fn advance(&self, replicas: usize) {
        let replicas = u64::try_from(replicas).unwrap_or(u64::MAX);
        self.done.fetch_add(replicas, Ordering::Relaxed);
        report::advance(replicas);
    }
}

#[derive(Debug, Default)]
struct State {
    /// How many sweeps have begun at an operator's request.
    begun: u64,
    /// Whether an operator has requested a sweep that has not begun yet.
    is_ordered: bool,
    /// The number of the running sweep, if an operator requested it.
    current: Option<u64>,
    started_ms: u64,
    /// The sequence number of the most recently finished sweep. Only sweeps that an operator requested are numbered.
    last: u64,
    found: Compared,
    /// The result of the last sweep, whether it was requested or scheduled.
    compared: Option<Compared>,
}

impl SweepBoard {
    /// Requests a sweep and returns its number. All requests made before that sweep begins get the same number.
    pub(crate) fn order(&self) -> u64 {
        let mut state = self.state.lock();
        state.is_ordered = true;
        let number = state.begun + 1;
        drop(state);
        self.ordered.notify_one();
        number
    }

    /// Resolves when an operator has requested a sweep. Cancelling the wait does not lose the request.
    pub(crate) async fn wait_for_order(&self) {
        while !self.state.lock().is_ordered {
            self.ordered.notified().await;
        }
    }

    /// Records the start of a sweep, and returns whether an operator requested it.
    pub(crate) fn begin(&self, now_ms: u64) -> bool {
        self.progress.done.store(0, Ordering::Relaxed);
        self.progress.total.store(0, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.started_ms = now_ms;
        let is_ordered = std::mem::take(&mut state.is_ordered);
        if is_ordered {
            state.begun += 1;
            state.current = Some(state.begun);
        }
        is_ordered
    }

    /// Records the end of the sweep.
    pub(crate) fn end(&self, now_ms: u64, report: &SweepReport) {
        let mut state = self.state.lock();
        let compared = Compared {
            started_ms: state.started_ms,
            ended_ms: now_ms,
            replicas: report.compared,
            differing: report.differing,
            rows_mended: report.rows_mended,
            chunks_noted: report.chunks_noted,
            failed: report.failed,
        };
        state.compared = Some(compared);
        if let Some(number) = state.current.take() {
            state.last = number;
            state.found = compared;
        }
    }

    /// The progress of the current sweep.
    pub(crate) fn progress(&self) -> &SweepProgress {
        &self.progress
    }

    /// What the last sweep found; `None` if none has ended.
    pub(crate) fn compared(&self) -> Option<Compared> {
        self.state.lock().compared
    }

    /// Returns the status of the sweeps that an operator has requested. `rows` and `missing_chunks` are the node's totals, to
    /// include in the reply.
    pub(crate) fn status(&self, rows: u64, missing_chunks: u64) -> RepairStatusReply {
        let state = self.state.lock();
        RepairStatusReply {
            current: state.current,
            replicas_done: self.progress.done.load(Ordering::Relaxed),
            replicas_total: self.progress.total.load(Ordering::Relaxed),
            last: state.last,
            found: state.found,
            rows,
            missing_chunks,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_during_a_sweep_is_the_next_ones() {
        let board = SweepBoard::default();
        assert!(!board.begin(5));
        assert_eq!((board.order(), board.order()), (1, 1));
        board.end(6, &SweepReport::default());
        let status = board.status(0, 0);
        assert_eq!((status.current, status.last), (None, 0));
        assert!(board.begin(7));
        assert_eq!(board.order(), 2);
        assert_eq!(board.status(0, 0).current, Some(1));
        let report = SweepReport {
            rows_mended: 3,
            ..SweepReport::default()
        };
        board.end(8, &report);
        let status = board.status(0, 0);
        assert_eq!((status.current, status.last), (None, 1));
        assert_eq!((status.found.started_ms, status.found.rows_mended), (7, 3));
        // A scheduled sweep does not overwrite the result of the last requested one.
        assert!(board.begin(9));
        board.end(10, &SweepReport::default());
        assert!(!board.begin(11));
        board.end(12, &report);
        assert_eq!(board.status(0, 0).found.rows_mended, 0);
        assert_eq!(board.compared().map(|one| one.rows_mended), Some(3));
    }

    #[tokio::test]
    async fn an_order_is_heard_by_who_waits_later() {
        let board = SweepBoard::default();
        board.order();
        board.wait_for_order().await;
        assert!(board.begin(1));
    }
}
