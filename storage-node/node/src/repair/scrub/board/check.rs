//! Tracks the *check* of a disk that is out: the scrub that it must pass before it comes back in. A restart forgets all checks.
//!
//! A disk passes if the scrub reads all of it. Damaged records that no other disk can supply do not fail it. The disk never serves
//! such a record, and the cluster may need its other records all the more.

use super::ScrubBoard;
use ringfort_ring::id::{BootId, DiskId};
use ringfort_wire::message::{CheckDiskReply, ScrubPass};

#[derive(Clone, Debug)]
pub(super) struct Check {
    /// The number of the first pass that counts. Later ones count too, because an operator's scrub replaces a running pass.
    first: u64,
    outcome: Option<Result<(), String>>,
}

impl ScrubBoard {
    /// Reports on the check of a disk whose current start is `boot`. Orders a pass if there is no check yet. A failure is reported
    /// only once, so that the operator can try again.
    pub(crate) fn poll_check(&mut self, disk: DiskId, boot: BootId) -> CheckDiskReply {
        let known = self.disks.get(&disk).and_then(|it| it.check.clone());
        let check = known.unwrap_or_else(|| Check {
            first: self.order(disk, 0, true),
            outcome: None,
        });
        let entry = self.disks.entry(disk).or_default();
        let running = entry.current.as_ref().filter(|it| it.number >= check.first);

        let reply = match &check.outcome {
            None => CheckDiskReply::Pending(describe_progress(running)),
            Some(Ok(())) => CheckDiskReply::Passed(boot),
            Some(Err(why)) => CheckDiskReply::Failed(format!("its scrub failed ({why})")),
        };
        entry.check = (!matches!(reply, CheckDiskReply::Failed(_))).then_some(check);
        reply
    }

    /// Whether a disk has a check. A pass that begins now must then bypass the page cache, and walk the whole index.
    pub(crate) fn has_check(&self, disk: DiskId) -> bool {
        self.disks.get(&disk).is_some_and(|it| it.check.is_some())
    }

    /// Notes a disk's standing. Returns whether it has come back in, although no check has ended.
    pub(crate) fn owes_check(&mut self, disk: DiskId, is_out: bool) -> bool {
        let Some(entry) = self.disks.get_mut(&disk) else {
            return false;
        };
        let has_ended = entry.check.as_ref().is_some_and(|it| it.outcome.is_some());
        entry.is_unchecked = (is_out || entry.is_unchecked) && !has_ended;
        entry.is_unchecked && !is_out
    }

    pub(crate) fn forget_check(&mut self, disk: DiskId) {
        self.disks.entry(disk).or_default().check = None;
    }

    /// Records whether a pass has read the whole disk, if a check waits for that pass.
    pub(crate) fn end_check(
        &mut self,
        disk: DiskId,
        pass: &ScrubPass,
        outcome: Result<(), String>,
    ) {
        let slot = &mut self.disks.entry(disk).or_default().check;
        let Some(check) = slot.as_mut().filter(|it| pass.number >= it.first) else {
            return;
        };
        if pass.is_mending || pass.counts.found() == 0 {
            check.outcome = Some(outcome);
        } else {
            // This pass has only counted the damage. The next poll orders one that repairs it.
            *slot = None;
        }
    }
}

fn describe_progress(pass: Option<&ScrubPass>) -> String {
    match pass {
        None => "a scrub is about to read all of it".to_owned(),
        Some(pass) if pass.counts.bytes < pass.bytes_expected => format!(
            "a scrub has read {} of {} MiB",
            pass.counts.bytes >> 20,
            pass.bytes_expected.div_ceil(1 << 20)
        ),
        Some(_) => "a scrub is reading its index, and repairing any damage".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::NextAction;
    use super::*;
    use CheckDiskReply::{Failed, Passed, Pending};

    const DISK: DiskId = DiskId([1; 16]);
    const BOOT: BootId = BootId([2; 16]);

    fn begin(board: &mut ScrubBoard) -> ScrubPass {
        match board.next(DISK, 100) {
            NextAction::Run(under_way) => under_way.pass,
            NextAction::Wait(ms) => unreachable!("waits {ms} ms"),
        }
    }

    #[test]
    fn a_disk_that_returns_without_a_check_owes_one() {
        let mut board = ScrubBoard::default();
        begin(&mut board);
        assert!(!board.owes_check(DISK, false) && !board.owes_check(DISK, true));
        assert!(board.owes_check(DISK, false));
        board.poll_check(DISK, BOOT);
        let pass = begin(&mut board);
        assert!(board.owes_check(DISK, false));
        board.end_check(DISK, &pass, Ok(()));
        assert!(!board.owes_check(DISK, false));
    }

    #[test]
    fn only_a_pass_that_began_after_the_request_counts() {
        let mut board = ScrubBoard::default();
        let earlier = begin(&mut board);
        board.poll_check(DISK, BOOT);
        board.end_check(DISK, &earlier, Ok(()));
        let own = begin(&mut board);
        assert!(matches!(board.poll_check(DISK, BOOT), Pending(_)));
        assert!(!board.has_order(DISK), "a poll must not restart the pass");

        board.end_check(DISK, &own, Ok(()));
        for _ in 0..2 {
            assert_eq!(board.poll_check(DISK, BOOT), Passed(BOOT));
        }
    }

    #[test]
    fn a_check_starts_again_after_a_failure_or_a_pass_that_only_counted_damage() {
        let mut board = ScrubBoard::default();
        board.poll_check(DISK, BOOT);
        let pass = begin(&mut board);
        board.end_check(DISK, &pass, Err("EIO".to_owned()));
        assert!(matches!(board.poll_check(DISK, BOOT), Failed(why) if why.contains("EIO")));
        assert!(matches!(board.poll_check(DISK, BOOT), Pending(_)));

        board.order(DISK, 0, false);
        let mut counting = begin(&mut board);
        counting.counts.rotten_rows = 1;
        board.end_check(DISK, &counting, Ok(()));
        assert!(matches!(board.poll_check(DISK, BOOT), Pending(_)));
        let next = begin(&mut board);
        assert!(next.is_ordered && next.is_mending);
    }
}
