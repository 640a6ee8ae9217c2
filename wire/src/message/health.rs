//! The cluster's truth about itself: what a node measures of its disks and has compared, what a conductor sees of all
//! of them, and comparisons of all replicas on demand.

use ringfort_ring::id::{DiskId, NodeId};
use serde::{Deserialize, Serialize};

/// What do you measure of yourself?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHealthRequest {}

/// The answer to a NodeHealth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHealthReply {
    /// The node's wall clock, milliseconds since 1970.
    pub clock_ms: u64,
    /// How far ahead of that clock it lets a ballot be, in milliseconds.
    pub max_clock_skew_ms: u64,
    /// Its open disks.
    pub disks: Vec<DiskHealth>,
    /// The last comparison of all that it holds with the replicas beside it; `None`: none has ended since it started.
    pub compared: Option<Compared>,
}

/// What a node measures of one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskHealth {
    /// The disk.
    pub disk: DiskId,
    /// Group commits synced in the last seconds; 0: nothing was written, and the two times say nothing.
    pub syncs: u32,
    /// The median time of their syncs, in microseconds.
    pub sync_median_us: u64,
    /// The longest, in microseconds.
    pub sync_max_us: u64,
    /// Bytes free in its file system.
    pub free_bytes: u64,
    /// Below this many free bytes it takes no more bodies.
    pub reserve_bytes: u64,
    /// Whether it takes no more bodies for that.
    pub is_full: bool,
}

/// One comparison of all that a node holds with the replicas beside it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// When it began, by the node's clock, milliseconds since 1970.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
    /// Replicas of partitions that were compared, each with one other.
    pub replicas: u64,
    /// Of these, those that differed for good.
    pub differing: u64,
    /// Registers that differed and were mended.
    pub rows_mended: u64,
    /// Chunks that a replica lacked and was told to fetch.
    pub chunks_noted: u64,
    /// Comparisons and repairs that did not come to their end.
    pub failed: u64,
}

/// What do you see of the cluster?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealthRequest {}

/// The answer to a ClusterHealth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealthReply {
    /// The last look of the node's conductor; `None`: it has not looked yet, or is not of the control set.
    pub seen: Option<ClusterHealth>,
}

/// The cluster, as one conductor sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// When it looked, by its clock, milliseconds since 1970.
    pub at_ms: u64,
    /// Since when it watches.
    pub began_ms: u64,
    /// The version of the layout that it judged.
    pub layout_version: u64,
    /// The nodes of the layout.
    pub nodes: Vec<NodeWatch>,
    /// Disks whose syncs take long, and since when, milliseconds since 1970.
    pub slow: Vec<(DiskId, u64)>,
    /// Whether everything has all its replicas.
    pub replication: Replication,
}

/// How a node is, by what the others say of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeCondition {
    /// Heard.
    Up,
    /// Missed by some.
    Suspect,
    /// Missed for long, by enough.
    Down,
    /// Heard again, not for long enough yet.
    Returning,
}

/// A node, as a conductor sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeWatch {
    /// The node.
    pub node: NodeId,
    /// How it is.
    pub condition: NodeCondition,
    /// Since when, milliseconds since 1970.
    pub since_ms: u64,
    /// When it will be out, if it stays down, or up, if it stays heard; milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// How often it went down lately.
    pub flaps: u32,
    /// What keeps it in although it is down for long.
    pub held: Option<String>,
}

/// How much is not on all its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Partitions with fewer replicas that are there and complete than the layout asks for.
    pub partitions_short: u32,
    /// Of these, those that lack a majority.
    pub without_quorum: u32,
    /// Replicas that they lack, all together.
    pub replicas_short: u64,
    /// About how many bytes these replicas hold: by what the disks that are there hold on average.
    pub bytes_short: u64,
    /// Since when something is lacking without a break, milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// Whether it was so already when the conductor began to watch: then it may be so for longer.
    pub is_since_start: bool,
    /// Bytes a second that new members copied lately.
    pub bytes_per_s: u64,
    /// In about how many seconds the replicas are made that are to be made, at that rate; `None`: none is being made. Those
    /// of nodes that are away and may come back are not among them.
    pub left_s: Option<u64>,
    /// Nodes with partitions that have not yet compared what they hold since the last one was away.
    pub uncompared: Vec<NodeId>,
    /// Nodes whose last comparison found something, which is being mended.
    pub differing: Vec<NodeId>,
    /// The earliest begin of the last comparisons, milliseconds since 1970; `None`: somebody has made none.
    pub compared_ms: Option<u64>,
}

/// Compare everything that you hold with the replicas beside it, now, and mend what differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRepairRequest {}

/// The answer to a StartRepair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRepairReply {
    /// The number of the comparison that will be made for it.
    pub number: u64,
}

/// How far is that?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusRequest {}

/// The answer to a RepairStatus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply {
    /// The number of the comparison in progress; `None`: none is.
    pub current: Option<u64>,
    /// Replicas of partitions that it has done.
    pub replicas_done: u64,
    /// Those that there are.
    pub replicas_total: u64,
    /// The number of the last ordered comparison that has ended; 0: none.
    pub last: u64,
    /// What that one found and did.
    pub found: Compared,
    /// Registers on the node's disks: what comparisons cover.
    pub rows: u64,
    /// Chunks that the node's disks owe and are fetching.
    pub missing_chunks: u64,
}
