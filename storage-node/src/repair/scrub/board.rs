//! Which disk is scrubbed next, and the status of the passes. Pure: the caller supplies the time.
//!
//! Ordered passes come before scheduled ones; a scheduled pass yields to another disk's order and resumes later. State that must
//! survive a restart ([`Kept`]) is stored on the disk itself.

use ringfort_engine::scrub::{Corruption, ScrubCursor};
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{DiskScrub, ScrubCounts, ScrubPass};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How soon a pass that ran into trouble is repeated, in milliseconds.
const AGAIN_MS: u64 = 3_600_000;

/// A pass in progress, with its position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnderWay {
    pub(crate) pass: ScrubPass,
    /// Where it resumes: segment and offset.
    pub(crate) at: (u64, u64),
    /// The last segment that it covers.
    pub(crate) until: u64,
    /// The rate limit in bytes per second; 0 lets the node choose.
    pub(crate) bytes_per_s: u64,
    /// Segments to empty, each with the number of bad places in it that held nothing live.
    pub(crate) bad_segments: Vec<(u64, u64)>,
    /// Damage that is not repaired yet. A restart forgets it, so the position is not saved while there is any.
    #[serde(skip)]
    pub(crate) open: Vec<Corruption>,
}

impl UnderWay {
    pub(crate) fn cursor(&self) -> ScrubCursor {
        ScrubCursor {
            segment: self.at.0,
            offset: self.at.1,
        }
    }
}

/// The state that is saved on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept {
    /// The number of the last pass begun or ordered.
    pub(crate) number: u64,
    pub(crate) last: Option<ScrubPass>,
    /// A scheduled pass that was interrupted.
    pub(crate) interrupted: Option<UnderWay>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Order {
    number: u64,
    bytes_per_s: u64,
    is_mending: bool,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    kept: Kept,
    order: Option<Order>,
    current: Option<ScrubPass>,
    /// The totals of the passes that have ended or were abandoned since startup.
    ended: ScrubCounts,
    next_ms: u64,
}

/// What to do now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Start or resume this pass.
    Run(DiskId, Box<UnderWay>),
    /// Wait this many milliseconds.
    Wait(u64),
}

/// Whether a pass continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Going {
    On,
    /// Another disk's order comes first; this pass is kept, and resumes afterwards.
    Interrupted,
    /// A newer order for the same disk takes its place.
    GivenUp,
}

/// The scrub state of all disks.
#[derive(Debug, Default)]
pub(crate) struct Board {
    disks: BTreeMap<DiskId, Entry>,
}

impl Board {
    /// Loads a disk's saved state. Must be the first call for that disk.
    pub(crate) fn take_up(&mut self, disk: DiskId, kept: Kept, every_ms: u64) {
        let entry = self.disks.entry(disk).or_default();
        let last = kept.last.as_ref();
        entry.next_ms = last.map_or(0, |last| last.started_ms.saturating_add(every_ms));
        entry.current = kept.interrupted.as_ref().map(|it| it.pass.clone());
        entry.kept = kept;
    }

    /// Orders a pass, and returns its number.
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

    /// The entries of these disks.
    fn among<'a>(
        &'a mut self,
        disks: &'a [DiskId],
    ) -> impl Iterator<Item = (&'a DiskId, &'a mut Entry)> {
        self.disks
            .iter_mut()
            .filter(move |(id, _)| disks.contains(id))
    }

    /// What to do at this time. A disk is on the board a moment before it is `open`, and its passes wait until then.
    pub(crate) fn next(&mut self, now_ms: u64, open: &[DiskId]) -> Next {
        let ordered = self.among(open).find(|(_, it)| it.order.is_some());
        if let Some((disk, entry)) = ordered
            && let Some(order) = entry.order.take()
        {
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
            return Next::Run(*disk, Box::new(begun));
        }
        for (disk, entry) in self.among(open) {
            if let Some(pass) = entry.kept.interrupted.take() {
                return Next::Run(*disk, Box::new(pass));
            }
        }
        let next = self.among(open).min_by_key(|(_, it)| it.next_ms);
        let Some((disk, entry)) = next else {
            return Next::Wait(u64::MAX);
        };
        if entry.next_ms > now_ms {
            return Next::Wait(entry.next_ms - now_ms);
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
        Next::Run(*disk, Box::new(begun))
    }

    /// Whether a disk's pass continues.
    pub(crate) fn going(&self, disk: DiskId, pass: &ScrubPass) -> Going {
        if self.disks.get(&disk).is_some_and(|it| it.order.is_some()) {
            return Going::GivenUp;
        }
        let are_others_ordered = self.disks.values().any(|it| it.order.is_some());
        if are_others_ordered && !pass.is_ordered {
            return Going::Interrupted;
        }
        Going::On
    }

    /// Publishes a pass's progress.
    pub(crate) fn show(&mut self, disk: DiskId, pass: &ScrubPass) {
        self.disks.entry(disk).or_default().current = Some(pass.clone());
    }

    /// The state to save for a disk whose pass is in progress.
    pub(crate) fn kept_with(&self, disk: DiskId, under_way: &UnderWay) -> Kept {
        let kept = self.disks.get(&disk).map(|it| it.kept.clone());
        Kept {
            interrupted: (!under_way.pass.is_ordered).then(|| under_way.clone()),
            ..kept.unwrap_or_default()
        }
    }

    /// Keeps an interrupted pass, to resume it later.
    pub(crate) fn interrupt(&mut self, disk: DiskId, under_way: UnderWay) {
        self.disks.entry(disk).or_default().kept.interrupted = Some(under_way);
    }

    /// Records a pass that was abandoned, or that stopped before it had a result for the whole disk.
    pub(crate) fn give_up(&mut self, disk: DiskId, pass: &ScrubPass) {
        let entry = self.disks.entry(disk).or_default();
        entry.ended.add(&pass.counts);
        entry.current = None;
    }

    /// Records the end of a pass, and returns the state to save.
    pub(crate) fn end(&mut self, disk: DiskId, pass: ScrubPass, every_ms: u64) -> Kept {
        let entry = self.disks.entry(disk).or_default();
        entry.ended.add(&pass.counts);
        entry.current = None;
        let until_next = match &pass.trouble {
            None => every_ms,
            Some(_) => every_ms.min(AGAIN_MS),
        };
        let from = match &pass.trouble {
            None => pass.started_ms,
            Some(_) => pass.ended_ms,
        };
        // A pass that only checks does not postpone the next one that repairs.
        if pass.is_mending {
            entry.next_ms = from.saturating_add(until_next);
        }
        entry.kept.last = Some(pass);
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

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY: u64 = 1_000_000;
    const BOTH: [DiskId; 2] = [DiskId([1; 16]), DiskId([2; 16])];

    fn disk(n: u8) -> DiskId {
        DiskId([n; 16])
    }

    fn run(next: Next) -> (DiskId, UnderWay) {
        match next {
            Next::Run(disk, under_way) => (disk, *under_way),
            Next::Wait(ms) => unreachable!("waits {ms} ms"),
        }
    }

    fn two() -> Board {
        let mut board = Board::default();
        board.take_up(disk(1), Kept::default(), EVERY);
        board.take_up(disk(2), Kept::default(), EVERY);
        board
    }

    #[test]
    fn each_disk_has_its_turn_and_then_waits_for_its_time() {
        let mut board = two();
        for n in [1, 2] {
            let (at, begun) = run(board.next(100, &BOTH));
            assert_eq!((at, begun.pass.number), (disk(n), 1));
            assert!(begun.pass.is_mending && !begun.pass.is_ordered);
            let kept = board.end(at, begun.pass, EVERY);
            assert_eq!((kept.number, kept.interrupted), (1, None));
        }
        assert_eq!(board.next(600, &BOTH), Next::Wait(EVERY - 500));
        assert_eq!(run(board.next(100 + EVERY, &BOTH)).0, disk(1));
    }

    #[test]
    fn a_disk_that_was_read_lately_is_not_read_again_after_a_restart() {
        let mut board = Board::default();
        let last = ScrubPass {
            started_ms: 500,
            ..ScrubPass::default()
        };
        let kept = Kept {
            number: 7,
            last: Some(last),
            interrupted: None,
        };
        board.take_up(disk(1), kept, EVERY);
        assert_eq!(board.next(600, &BOTH), Next::Wait(EVERY - 100));
        assert_eq!(board.order(disk(1), 0, true), 8);
    }

    #[test]
    fn saved_progress_waits_until_its_disk_is_open() {
        let saved = UnderWay {
            at: (3, 4096),
            ..UnderWay::default()
        };
        let kept = Kept {
            interrupted: Some(saved.clone()),
            ..Kept::default()
        };
        let mut board = Board::default();
        board.take_up(disk(1), kept, EVERY);
        assert_eq!(board.next(100, &[]), Next::Wait(u64::MAX));
        assert_eq!(run(board.next(100, &BOTH)), (disk(1), saved));
    }

    #[test]
    fn an_order_interrupts_what_runs_by_itself_elsewhere_and_that_goes_on_later() {
        let mut board = two();
        let (at, mut begun) = run(board.next(100, &BOTH));
        assert_eq!(board.going(at, &begun.pass), Going::On);
        let number = board.order(disk(2), 5, false);
        assert_eq!(board.going(at, &begun.pass), Going::Interrupted);
        begun.at = (3, 4096);
        assert_eq!(board.kept_with(at, &begun).interrupted, Some(begun.clone()));
        board.interrupt(at, begun.clone());
        let (ordered_at, ordered) = run(board.next(101, &BOTH));
        assert_eq!((ordered_at, ordered.pass.number), (disk(2), number));
        assert_eq!((ordered.bytes_per_s, ordered.pass.is_mending), (5, false));
        board.end(ordered_at, ordered.pass, EVERY);
        assert_eq!(run(board.next(102, &BOTH)), (at, begun.clone()));
        board.end(at, begun.pass, EVERY);
        // The pass that only looked was none: the disk is still due.
        assert_eq!(run(board.next(103, &BOTH)).0, disk(2));
    }

    #[test]
    fn an_order_for_the_same_disk_takes_the_place_of_what_runs() {
        let mut board = two();
        let (at, mut begun) = run(board.next(100, &BOTH));
        let number = board.order(at, 0, true);
        assert_eq!(board.going(at, &begun.pass), Going::GivenUp);
        begun.pass.counts.records = 9;
        board.give_up(at, &begun.pass);
        let (again, ordered) = run(board.next(100, &BOTH));
        assert_eq!((again, ordered.pass.number), (at, number));
        // Nobody else's order interrupts what was ordered.
        board.order(disk(2), 0, true);
        assert_eq!(board.going(at, &ordered.pass), Going::On);
        board.show(at, &ordered.pass);
        let shown = board.status();
        assert_eq!((shown[0].total.records, &shown[0].last), (9, &None));
        assert_eq!(shown[0].current.as_ref(), Some(&ordered.pass));
    }

    #[test]
    fn a_pass_that_broke_off_is_tried_again_before_its_time() {
        let mut board = two();
        let (at, mut begun) = run(board.next(100, &BOTH));
        begun.pass.trouble = Some("the disk does not answer".to_owned());
        begun.pass.ended_ms = 200;
        board.end(at, begun.pass, 100 * AGAIN_MS);
        let (other, begun) = run(board.next(300, &BOTH));
        board.end(other, begun.pass, 100 * AGAIN_MS);
        assert_eq!(board.next(200, &BOTH), Next::Wait(AGAIN_MS));
    }
}
