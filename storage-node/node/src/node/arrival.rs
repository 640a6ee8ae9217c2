//! What a node's disks prove when it starts at a new address, or in another node's place.

use super::Node;
use crate::replica::DiskReplica;
use ringfort_control::arrival::{Arrival, DiskProof};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_wire::message::DiskFault;

impl Node {
    /// Says where the node has started, if other processes reach it.
    pub(crate) fn set_arrival(&self, arrival: Arrival) {
        self.inner.arrival.get_or_init(|| arrival);
    }

    /// Whether the layout has another address or node in its place, so that it may be a copy of a live node.
    pub(crate) fn is_arriving(&self, layout: &Layout) -> bool {
        let former = self.inner.arrival.get().and_then(|it| it.former(layout));
        former.is_some()
    }

    /// Why the node has not taken its place in the layout yet, and what helps.
    #[must_use]
    pub fn arrival_advice(&self) -> Option<String> {
        let (arrival, layout) = (self.inner.arrival.get()?, self.layout()?);
        arrival.advice(&layout, self.disk_proof(&layout))
    }

    pub(crate) fn disk_proof(&self, layout: &Layout) -> DiskProof {
        let former = self.inner.arrival.get().and_then(|it| it.former(layout));
        let proof = |disk: &DiskReplica| {
            let (_, entry) = layout.disk(disk.id())?;
            let counts = entry.standing == DiskStanding::In && layout.node_of(entry.id) == former;
            // A recovery forgets the starts.
            let has_passed = entry
                .boot
                .map_or(disk.is_taken(), |it| it == disk.start().id());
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
