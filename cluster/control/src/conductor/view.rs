//! What a conductor saw at its last check, for others to read.

use ringfort_ring::id::DiskId;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::ClusterHealth;
use std::collections::BTreeSet;

/// The last check by a node's conductor. Empty before the first, and while the node is not in the control set.
#[derive(Debug, Default)]
pub struct ConductorView {
    seen: Mutex<Option<ClusterHealth>>,
    overdue: Mutex<BTreeSet<DiskId>>,
}

impl ConductorView {
    pub(super) fn show(&self, seen: Option<ClusterHealth>) {
        *self.seen.lock() = seen;
    }

    pub(super) fn show_overdue(&self, disks: &BTreeSet<DiskId>) {
        self.overdue.lock().clone_from(disks);
    }

    /// The disks whose replicas were being rebuilt at the last check, although the disks were not out.
    pub(crate) fn overdue(&self) -> BTreeSet<DiskId> {
        self.overdue.lock().clone()
    }

    /// The result of the last check.
    pub fn seen(&self) -> Option<ClusterHealth> {
        self.seen.lock().clone()
    }
}
