//! What placement learns from a node: the room on its disks, and the sizes of their partitions.

use super::{NodeHealthReply, NodeStatusReply};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::space::{DiskReport, DiskSpace};
use serde::{Deserialize, Serialize};

/// How many bytes does each partition take on this node's disks?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSizesRequest {}

/// The answer to a PartitionSizes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSizesReply {
    /// By disk: the live bytes of each partition that has any. A disk that is still counting is left out.
    pub disks: Vec<(DiskId, Vec<(PartitionId, u64)>)>,
}

/// Combines a node's answers into a report for each disk that the layout lists for it.
pub fn disk_reports(
    layout: &Layout,
    status: &NodeStatusReply,
    health: &NodeHealthReply,
    sizes: Option<&PartitionSizesReply>,
) -> Vec<(DiskId, DiskReport)> {
    let node = layout.node(status.node).map(|(at, _)| at);
    let report = |id: DiskId| {
        let stats = status.disks.iter().find(|it| it.id == id);
        let health = health.disks.iter().find(|it| it.disk == id);
        let counted = sizes.and_then(|sizes| sizes.disks.iter().find(|(of, _)| *of == id));
        let space = match (health, stats) {
            // The disk is still being opened.
            (Some(health), _) if health.free_bytes == 0 && health.reserve_bytes == 0 => {
                return DiskReport::default();
            }
            (Some(health), Some(stats)) if stats.writes_closed.is_none() => DiskSpace {
                free_bytes: health.free_bytes,
                garbage_bytes: stats.garbage_bytes,
                reserve_bytes: health.reserve_bytes,
            },
            _ => DiskSpace::UNUSABLE,
        };
        DiskReport {
            space,
            live_bytes: health.and(stats).map(|it| it.live_bytes),
            partition_bytes: counted.map(|(_, sizes)| sizes.iter().copied().collect()),
        }
    };
    let disks = layout.disks.iter();
    let own = disks.filter(|disk| Some(usize::from(disk.node)) == node);
    own.map(|disk| (disk.id, report(disk.id))).collect()
}
