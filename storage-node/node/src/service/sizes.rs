//! Reports how many bytes each partition takes on the node's disks.

use crate::node::Node;
use ringfort_wire::message::PartitionSizesReply;

pub(super) fn partition_sizes(node: &Node) -> PartitionSizesReply {
    // Skip disks whose start the cluster has not confirmed. They may be rolled-back snapshots with outdated data.
    let disks = node.disks_open().into_iter().filter(|it| it.is_confirmed());
    let disks = disks.filter(|disk| disk.engine().unavailable().is_none());
    let counted = disks.filter_map(|disk| Some((disk.id(), disk.engine().partition_sizes()?)));
    PartitionSizesReply {
        disks: counted.collect(),
    }
}
