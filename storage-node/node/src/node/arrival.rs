//! Checks that a node is not a clone of a running node. The check is needed when a node starts at a new address, or in another
//! node's place.
//!
//! The node's disks supply the proof. For each disk, the cluster checks that no newer copy of that disk has run.

use super::Node;
use crate::replica::DiskReplica;
use ringfort_control::arrival::{Arrival, DiskProof};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_wire::message::DiskFault;

impl Node {
    /// Records the address at which the node has started. Only called if the cluster has other processes.
    pub(crate) fn set_arrival(&self, arrival: Arrival) {
        self.inner.arrival.get_or_init(|| arrival);
    }

    /// Whether this node is waiting to take over an entry in the layout. That entry still has a different address or node id.
    /// Until the entry is updated, this node could be a clone of a running node.
    pub(crate) fn is_arriving(&self, layout: &Layout) -> bool {
        let former = self.inner.arrival.get().and_then(|it| it.former(layout));
        former.is_some()
    }

    /// Explains to an operator why the node has not taken its place in the layout yet, and what to do about it.
    pub fn arrival_advice(&self) -> Option<String> {
        let arrival = self.inner.arrival.get()?;
        let layout = self.layout()?;
        arrival.advice(&layout, self.disk_proof(&layout))
    }

    pub(crate) fn disk_proof(&self, layout: &Layout) -> DiskProof {
        let former = self.inner.arrival.get().and_then(|it| it.former(layout));
        let proof = |disk: &DiskReplica| {
            let (_, entry) = layout.disk(disk.id())?;
            let counts = entry.standing == DiskStanding::In && layout.node_of(entry.id) == former;
            // The disk passes if the cluster has confirmed its current start. The layout normally shows that, by listing the id
            // of that start. A forced recovery erases these ids, so without one, use the disk's own confirmation status.
            let has_passed = entry
                .boot
                .map_or(disk.is_confirmed(), |it| it == disk.start().id());
            counts.then(|| match disk.fault() {
                _ if has_passed => DiskProof::Passed,
                Some((DiskFault::OldCopy | DiskFault::Superseded, _)) => DiskProof::Outdated,
                _ => DiskProof::Undecided,
            })
        };
        let opening = self.disks_opening().first().map(|_| DiskProof::Undecided);
        let proofs = self.inner.disks.iter().filter_map(proof).chain(opening);
        proofs.max().unwrap_or(DiskProof::Missing)
    }
}
