//! Checks a disk that is out, before the cluster takes it back in (docs/internals/design/moves.md).
//!
//! The disk must be open, must not be an old copy, and must pass a scrub that bypasses the page cache. Nothing here waits for the
//! disk.

use super::Node;
use super::disks::Slot;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::DiskStanding;
use ringfort_wire::message::{CheckDiskReply, DiskFault};

impl Node {
    /// Reports on the check of a disk, and starts one if necessary.
    pub(crate) fn check_disk(&self, id: DiskId) -> CheckDiskReply {
        let Ok(disk) = self.disk(id) else {
            let mut troubles = self.inner.disks.slots().iter().filter_map(Slot::trouble);
            return match troubles.find(|(found, ..)| *found == Some(id)) {
                Some((_, fault, why)) => reply_for(fault, why),
                None => CheckDiskReply::Failed("none of the node's folders holds it".to_owned()),
            };
        };
        if let Some((fault, why)) = disk.fault() {
            return reply_for(fault, why);
        }
        if !self.is_out(id) {
            return CheckDiskReply::Pending(
                "its node does not have the newest layout yet".to_owned(),
            );
        }

        let reply = self.inner.scrubs.lock().poll_check(id, disk.start().id());
        self.inner.scrub_ordered.notify_waiters();
        reply
    }

    /// Forgets the check of each disk that is back in, hangs or is missing. A disk that flaps is thus checked anew each time.
    ///
    /// A recovery cannot wait for a check, so this starts one for each disk that a recovery has taken back in.
    pub(super) fn expire_checks(&self) {
        for disk in self.inner.disks.iter() {
            let id = disk.id();
            let is_out = self.is_out(id);
            let is_away = disk.engine().unavailable().is_some();
            let mut scrubs = self.inner.scrubs.lock();
            let has_check = scrubs.has_check(id);
            if scrubs.owes_check(id, is_out) && !is_away {
                scrubs.poll_check(id, disk.start().id());
                self.inner.scrub_ordered.notify_waiters();
            } else if has_check && (!is_out || is_away) {
                scrubs.forget_check(id);
            }
        }
    }

    fn is_out(&self, id: DiskId) -> bool {
        let standing = self.layout().and_then(|it| Some(it.disk(id)?.1.standing));
        standing == Some(DiskStanding::Out)
    }
}

/// A check waits only for the faults that end by themselves.
fn reply_for(fault: DiskFault, why: String) -> CheckDiskReply {
    match fault {
        DiskFault::Opening | DiskFault::Unconfirmed | DiskFault::Merging => {
            CheckDiskReply::Pending(why)
        }
        DiskFault::Failed
        | DiskFault::Unresponsive
        | DiskFault::NotMounted
        | DiskFault::IndexAway
        | DiskFault::Restored
        | DiskFault::OldCopy
        | DiskFault::Superseded
        | DiskFault::Misplaced => CheckDiskReply::Failed(why),
    }
}
