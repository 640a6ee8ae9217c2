//! Decides when each disk is scrubbed, and tracks the status of the passes. No I/O: the caller supplies the time.
//!
//! A pass that an operator requests (an *order*) replaces the disk's current pass. State that must survive a restart
//! ([`SavedScrubState`]) is stored on the disk itself.

mod check;

use check::Check;
use ringfort_engine::EngineError;
use ringfort_engine::scrub::ScrubCursor;
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{DiskScrub, ScrubCounts, ScrubPass};
use ringfort_wire::scrub_trouble::{failure_in, incomplete};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How soon a pass that ran into trouble is repeated, in milliseconds.
const AGAIN_MS: u64 = 3_600_000;

/// A pass in progress, with its position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnderWay {
    pub(crate) pass: ScrubPass,
    /// The segment and offset at which the pass resumes.
    pub(crate) at: (u64, u64),
    /// The last segment that the pass covers.
    pub(crate) until: u64,
    /// The rate limit in bytes per second; 0 lets the node choose.
    pub(crate) bytes_per_s: u64,
    /// The damaged segments that have to be emptied, with one entry per damaged byte range. An entry has the segment's number,
    /// and how many repairs to count once the segment is removed. That is 1 if the range held no live records. Otherwise it is 0,
    /// because those records are counted themselves.
    pub(crate) bad_segments: Vec<(u64, u64)>,
}

impl UnderWay {
    /// Fails, with the reason, if the pass has skipped some of its work.
    pub(crate) fn check_complete(&self) -> Result<(), String> {
        let failure = self
            .pass
            .trouble
            .clone()
            .filter(|it| failure_in(it).is_some());
        failure.map_or(Ok(()), Err)
    }

    /// Records that a step has failed, unless the pass already has trouble to report.
    pub(crate) fn note_failure(&mut self, error: &EngineError) {
        self.pass.trouble.get_or_insert_with(|| incomplete(error));
    }

    pub(crate) fn cursor(&self) -> ScrubCursor {
        ScrubCursor {
            segment: self.at.0,
            offset: self.at.1,
        }
    }
}

/// The state that is saved on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedScrubState {
    /// The number of the latest pass that has begun, or that an operator has requested.
    pub(crate) number: u64,
    pub(crate) last: Option<ScrubPass>,
    /// A scheduled pass that was interrupted.
    pub(crate) interrupted: Option<UnderWay>,
}

#[cfg(test)]
ringfort_pins::pin!("file-scrub", types: [SavedScrubState]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Order {
    number: u64,
    bytes_per_s: u64,
    is_mending: bool,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    kept: SavedScrubState,
    order: Option<Order>,
    check: Option<Check>,
    /// Whether the disk has been out, and no check has ended since.
    is_unchecked: bool,
    current: Option<ScrubPass>,
    /// The totals of the passes that have ended or were abandoned since startup.
    ended: ScrubCounts,
    next_ms: u64,
}

/// What a disk's scrub job should do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextAction {
    /// Start or resume this pass.
    Run(Box<UnderWay>),
    /// No pass is due. Holds the milliseconds until the next one is.
    Wait(u64),
}

/// The scrub state of all disks.
#[derive(Debug, Default)]
pub(crate) struct ScrubBoard {
    disks: BTreeMap<DiskId, Entry>,
}

impl ScrubBoard {
    /// Loads a disk's saved state. Must be the first call for that disk.
    pub(crate) fn load_saved(&mut self, disk: DiskId, kept: SavedScrubState, every_ms: u64) {
        let entry = self.disks.entry(disk).or_default();
        // If the last pass left damaged records unrepaired, scrub again at once to find them. Their list was only in memory, so
        // the restart has lost it.
        let has_left_rot = |last: &ScrubPass| {
            let counts = last.counts;
            counts.unmended() > 0 && counts.rotten_rows + counts.rotten_chunks > 0
        };
        // Also scrub at once after a check-only pass. It has replaced the record of the last repairing pass, which may be long ago.
        let last = kept.last.as_ref();
        let last = last.filter(|last| last.is_mending && !has_left_rot(last));
        entry.next_ms = last.map_or(0, |last| due_after(last, every_ms));
        entry.current = kept.interrupted.as_ref().map(|it| it.pass.clone());
        entry.kept = kept;
    }

    /// Records an operator's request for a pass, and returns the number that the pass will have.
    pub(crate) fn order(&mut self, disk: DiskId, bytes_per_s: u64, is_mending: bool) -> u64 {
        let entry = self.disks.entry(disk).or_default();
        entry.kept.number += 1;
        let number = entry.kept.number;
        entry.order = Some(Order {
            number,
            bytes_per_s,
            is_mending,
        });
        number
    }

    /// Returns the pass that a disk should start or resume now, or how long to wait for the next one.
    pub(crate) fn next(&mut self, disk: DiskId, now_ms: u64) -> NextAction {
        let entry = self.disks.entry(disk).or_default();
        if let Some(order) = entry.order.take() {
            let begun = UnderWay {
                pass: ScrubPass {
                    number: order.number,
                    is_ordered: true,
                    is_mending: order.is_mending,
                    started_ms: now_ms,
                    ..ScrubPass::default()
                },
                bytes_per_s: order.bytes_per_s,
                ..UnderWay::default()
            };
            // This pass starts from the beginning, so it replaces an interrupted one on the same disk.
            if let Some(old) = entry.kept.interrupted.take() {
                entry.ended.add(&old.pass.counts);
            }
            return NextAction::Run(Box::new(begun));
        }

        if let Some(pass) = entry.kept.interrupted.take() {
            return NextAction::Run(Box::new(pass));
        }

        // If the last pass is dated in the future, the clock was wrong then. Start a pass now, instead of waiting for that date.
        // A small error is not worth a pass: up to an hour, but never more than the interval.
        let is_misdated = entry.kept.last.as_ref().is_some_and(|last| {
            let interval_ms = entry.next_ms.saturating_sub(last.started_ms);
            last.started_ms.saturating_sub(now_ms) > interval_ms.min(AGAIN_MS)
        });
        if entry.next_ms > now_ms && !is_misdated {
            return NextAction::Wait(entry.next_ms - now_ms);
        }

        entry.kept.number += 1;
        let begun = UnderWay {
            pass: ScrubPass {
                number: entry.kept.number,
                is_mending: true,
                started_ms: now_ms,
                ..ScrubPass::default()
            },
            ..UnderWay::default()
        };
        NextAction::Run(Box::new(begun))
    }

    /// Whether an operator has requested a pass that has not begun yet. It will replace the disk's current pass.
    pub(crate) fn has_order(&self, disk: DiskId) -> bool {
        self.disks.get(&disk).is_some_and(|it| it.order.is_some())
    }

    /// Publishes a pass's progress.
    pub(crate) fn show(&mut self, disk: DiskId, pass: &ScrubPass) {
        self.disks.entry(disk).or_default().current = Some(pass.clone());
    }

    /// The state to save for a disk whose pass is in progress.
    pub(crate) fn kept_with(&self, disk: DiskId, under_way: &UnderWay) -> SavedScrubState {
        let kept = self.disks.get(&disk).map(|it| it.kept.clone());
        SavedScrubState {
            interrupted: (!under_way.pass.is_ordered).then(|| under_way.clone()),
            ..kept.unwrap_or_default()
        }
    }

    /// Records a pass that was abandoned, or that stopped before it had a result for the whole disk.
    pub(crate) fn give_up(&mut self, disk: DiskId, pass: &ScrubPass) {
        let entry = self.disks.entry(disk).or_default();
        entry.ended.add(&pass.counts);
        entry.current = None;
    }

    /// Records the end of a pass, and returns the state to save.
    pub(crate) fn end(&mut self, disk: DiskId, pass: ScrubPass, every_ms: u64) -> SavedScrubState {
        let entry = self.disks.entry(disk).or_default();
        entry.ended.add(&pass.counts);
        entry.current = None;
        // Only a pass that repairs damage resets the schedule. A check-only pass does not.
        if pass.is_mending {
            entry.next_ms = due_after(&pass, every_ms);
        }
        entry.kept.last = Some(pass);
        entry.kept.clone()
    }

    /// Counts records that were repaired or deleted after the last pass had ended, and returns the state to save.
    pub(crate) fn mend_last(&mut self, disk: DiskId, mended: u64) -> SavedScrubState {
        let entry = self.disks.entry(disk).or_default();
        entry.ended.mended += mended;
        if let Some(last) = &mut entry.kept.last {
            last.counts.mended += mended;
            if last.counts.unmended() == 0 {
                last.trouble.take_if(|it| failure_in(it).is_none());
            }
        }
        entry.kept.clone()
    }

    /// The status of all disks.
    pub(crate) fn status(&self) -> Vec<DiskScrub> {
        let disks = self.disks.iter().map(|(disk, entry)| {
            let mut total = entry.ended;
            if let Some(current) = &entry.current {
                total.add(&current.counts);
            }
            DiskScrub {
                disk: *disk,
                current: entry.current.clone(),
                last: entry.kept.last.clone(),
                total,
                next_ms: entry.next_ms,
            }
        });
        disks.collect()
    }
}

/// Returns when the pass after `last` is due.
fn due_after(last: &ScrubPass, every_ms: u64) -> u64 {
    match last.trouble {
        None => last.started_ms.saturating_add(every_ms),
        Some(_) => last.ended_ms.saturating_add(every_ms.min(AGAIN_MS)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY: u64 = 1_000_000;
    const ONE: DiskId = DiskId([1; 16]);
    const OTHER: DiskId = DiskId([2; 16]);

    fn run(next: NextAction) -> UnderWay {
        match next {
            NextAction::Run(under_way) => *under_way,
            NextAction::Wait(ms) => unreachable!("waits {ms} ms"),
        }
    }

    fn restarted(kept: SavedScrubState) -> ScrubBoard {
        let mut board = ScrubBoard::default();
        board.load_saved(ONE, kept, EVERY);
        board
    }

    #[test]
    fn disks_are_read_side_by_side_and_again_after_the_interval() {
        let mut board = ScrubBoard::default();
        for (disk, begun) in [ONE, OTHER].map(|disk| (disk, run(board.next(disk, 100)))) {
            assert!(begun.pass.is_mending && !begun.pass.is_ordered);
            let kept = board.end(disk, begun.pass, EVERY);
            assert_eq!((kept.number, kept.interrupted), (1, None));
            assert_eq!(board.next(disk, 600), NextAction::Wait(EVERY - 500));
            assert_eq!(run(board.next(disk, 100 + EVERY)).pass.number, 2);
        }
    }

    #[test]
    fn a_clock_that_was_ahead_delays_a_pass_by_at_most_an_hour_or_the_interval() {
        for (every_ms, tolerated_ms) in [(EVERY, EVERY), (10 * AGAIN_MS, AGAIN_MS)] {
            let mut board = ScrubBoard::default();
            let begun = run(board.next(ONE, 100 + tolerated_ms));
            board.end(ONE, begun.pass, every_ms);
            let wait = NextAction::Wait(tolerated_ms + every_ms);
            assert_eq!(board.next(ONE, 100), wait);
            assert_eq!(run(board.next(ONE, 99)).pass.number, 2);
        }
    }

    #[test]
    fn a_restart_keeps_the_position_and_the_schedule() {
        let mut board = ScrubBoard::default();
        let mut begun = run(board.next(ONE, 500));
        begun.at = (3, 4096);
        let mut board = restarted(board.kept_with(ONE, &begun));
        assert_eq!(run(board.next(ONE, 550)), begun);
        let mut board = restarted(board.end(ONE, begun.pass, EVERY));
        assert_eq!(board.next(ONE, 600), NextAction::Wait(EVERY - 100));
        assert_eq!(board.order(ONE, 0, true), 2);
    }

    #[test]
    fn damage_that_is_left_is_sought_again_after_a_restart_unless_it_has_gone() {
        let mut board = ScrubBoard::default();
        let mut begun = run(board.next(ONE, 100));
        begun.pass.counts.rotten_chunks = 1;
        begun.pass.trouble = Some("no other disk has it".to_owned());
        run(restarted(board.end(ONE, begun.pass, EVERY)).next(ONE, 200));
        let mut board = restarted(board.mend_last(ONE, 1));
        assert_eq!(board.next(ONE, 200), NextAction::Wait(EVERY - 100));
        assert_eq!(
            board.status()[0].last.as_ref().map(|it| &it.trouble),
            Some(&None)
        );
    }

    #[test]
    fn a_check_only_pass_postpones_no_repair_across_a_restart() {
        let mut board = ScrubBoard::default();
        board.order(ONE, 0, false);
        let checked = run(board.next(ONE, 100));
        let mut board = restarted(board.end(ONE, checked.pass, EVERY));
        assert!(run(board.next(ONE, 200)).pass.is_mending);
    }

    #[test]
    fn neither_a_repair_nor_a_restart_completes_an_incomplete_pass() {
        let mut board = ScrubBoard::default();
        let mut begun = run(board.next(ONE, 0));
        begun.pass.counts.rotten_chunks = 1;
        begun.note_failure(&EngineError::Full);
        assert!(begun.check_complete().is_err());
        board.end(ONE, begun.pass, 100 * AGAIN_MS);
        let kept = board.mend_last(ONE, 1);
        let mut board = ScrubBoard::default();
        board.load_saved(ONE, kept, 100 * AGAIN_MS);
        assert_eq!(board.next(ONE, 0), NextAction::Wait(AGAIN_MS));
    }

    #[test]
    fn an_order_replaces_only_the_pass_of_its_disk() {
        let mut board = ScrubBoard::default();
        let mut begun = run(board.next(ONE, 100));
        let number = board.order(ONE, 5, false);
        assert!(board.has_order(ONE) && !board.has_order(OTHER));
        begun.pass.counts.records = 9;
        board.give_up(ONE, &begun.pass);
        let ordered = run(board.next(ONE, 100));
        assert_eq!((ordered.pass.number, ordered.bytes_per_s), (number, 5));
        board.show(ONE, &ordered.pass);
        let shown = board.status();
        assert_eq!((shown[0].total.records, &shown[0].last), (9, &None));
        assert_eq!(shown[0].current.as_ref(), Some(&ordered.pass));
        board.end(ONE, ordered.pass, EVERY);
        // The requested pass was check-only, so the scheduled pass, which also repairs, is still due.
        assert!(run(board.next(ONE, 103)).pass.is_mending);
    }

    #[test]
    fn a_pass_that_broke_off_is_tried_again_before_its_time() {
        let mut board = ScrubBoard::default();
        let mut begun = run(board.next(ONE, 100));
        begun.pass.trouble = Some("the disk does not answer".to_owned());
        begun.pass.ended_ms = 200;
        board.end(ONE, begun.pass, 100 * AGAIN_MS);
        assert_eq!(board.next(ONE, 200), NextAction::Wait(AGAIN_MS));
    }
}
