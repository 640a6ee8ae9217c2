//! Tells background jobs whether they may delete data (docs/internals/design/restores.md).

use crate::Coordinator;
use futures_util::future::join_all;
use ringfort_wire::message::PinRequest;
use ringfort_wire::task::boxed;

/// Why background jobs must not delete data now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionHold {
    /// No operator has released deletions since the last restore or recovery.
    #[error(
        "deletions are held after a restore or a recovery: see `ringfort jobs release --dry-run`"
    )]
    Unreleased,
    /// A node has started while its disks were pinned, so the cluster may be a backup that was started by mistake.
    #[error(
        "deletions are held, because a node has started with a backup's pin: see `ringfort doctor`"
    )]
    BootedPin,
    /// No disk has answered.
    #[error("no node has said whether deletions are held")]
    Unknown,
}

impl Coordinator {
    /// Returns what forbids deletions, if anything. This may ask every node, so call it once for a batch of deletions.
    #[boxed]
    pub async fn deletion_hold(&self) -> Option<DeletionHold> {
        let Some(layout) = self.layout() else {
            return Some(DeletionHold::Unknown);
        };
        if self.awaits_release() {
            return Some(DeletionHold::Unreleased);
        }

        // Silent nodes hold nothing. If the cluster is a backup, all of its disks have the pin, so one answer is enough.
        let nodes = layout.nodes.iter().map(|node| node.id);
        let asked: Vec<_> = nodes
            .filter(|node| !self.inner.health.is_suspect(*node))
            .map(|node| self.ask_node(node, PinRequest::ShowBooted))
            .collect();
        let replies = join_all(asked).await.into_iter().flatten();
        let disks = replies.flat_map(|reply| reply.disks);
        let pins: Vec<_> = disks.filter_map(|(_, pin)| pin.ok()).collect();

        // Read the layout again, because an era may have begun during those calls.
        if self.awaits_release() {
            Some(DeletionHold::Unreleased)
        } else if pins.iter().any(Option::is_some) {
            Some(DeletionHold::BootedPin)
        } else {
            pins.is_empty().then_some(DeletionHold::Unknown)
        }
    }

    /// Whether the layout holds deletions. This asks nobody, so a job can check it before each deletion of a batch.
    pub fn awaits_release(&self) -> bool {
        self.layout()
            .is_some_and(|layout| layout.deletions_held_since_ms.is_some())
    }
}
