//! Health messages: a node's disk measurements and comparisons, a conductor's view of all nodes, and on-demand comparisons of all
//! replicas.

use ringfort_ring::id::{DiskId, NodeId};
use serde::{Deserialize, Serialize};

/// Report this node's measurements.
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
    /// The last comparison of all its data with the other replicas. `None` if none has finished since it started.
    pub compared: Option<Compared>,
}

/// A node's measurements of one disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskHealth {
    /// The disk.
    pub disk: DiskId,
    /// Group commits synced in the last seconds; 0: nothing was written, and the two times are meaningless.
    pub syncs: u32,
    /// The median time of their syncs, in microseconds.
    pub sync_median_us: u64,
    /// The longest, in microseconds.
    pub sync_max_us: u64,
    /// Bytes free in its file system.
    pub free_bytes: u64,
    /// Below this many free bytes it takes no more bodies.
    pub reserve_bytes: u64,
    /// Whether it is below the reserve, and so takes no more bodies.
    pub is_full: bool,
}

/// Report the machine and the devices of this node's disks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListHardwareRequest {}

/// The answer to a ListHardware.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListHardwareReply {
    /// Its open disks, unless they are simulated.
    pub disks: Vec<DiskPlace>,
}

/// Where a disk was when its node opened it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskPlace {
    /// The disk.
    pub disk: DiskId,
    /// The kernel's boot id. Empty if it is unknown.
    pub machine: String,
    /// The drives that hold the disk, or its file server, as `//ADDRESS`. Empty if they are unknown.
    pub devices: Vec<String>,
}

/// One comparison of all of a node's data with the other replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// When it began, by the node's clock, milliseconds since 1970.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
    /// Replicas of partitions that were compared, each with one other.
    pub replicas: u64,
    /// Of these, those that differed persistently.
    pub differing: u64,
    /// Registers that differed and were mended.
    pub rows_mended: u64,
    /// Chunks that a replica lacked and was told to fetch.
    pub chunks_noted: u64,
    /// Comparisons and repairs that did not finish.
    pub failed: u64,
}

/// Report this node's view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealthRequest {}

/// The answer to a ClusterHealth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealthReply {
    /// The latest view of the node's conductor. `None` if it has none yet, or the node is not in the control set.
    pub seen: Option<ClusterHealth>,
}

/// The cluster, as one conductor sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// When it looked, by its clock, milliseconds since 1970.
    pub at_ms: u64,
    /// When it started watching.
    pub began_ms: u64,
    /// The version of the layout that it judged.
    pub layout_version: u64,
    /// The nodes of the layout.
    pub nodes: Vec<NodeWatch>,
    /// Disks with slow syncs, and since when, milliseconds since 1970.
    pub slow: Vec<(DiskId, u64)>,
    /// Whether everything has all its replicas.
    pub replication: Replication,
}

/// A node's condition, based on the other nodes' reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum NodeCondition {
    /// It answers.
    Up,
    /// Some nodes get no answer from it.
    Suspect,
    /// Enough nodes have had no answer for a long time.
    Down,
    /// It answers again, but has not done so for long enough.
    Returning,
}

/// A node, as a conductor sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeWatch {
    /// The node.
    pub node: NodeId,
    /// Its condition.
    pub condition: NodeCondition,
    /// Since when, milliseconds since 1970.
    pub since_ms: u64,
    /// When it will be out, if it stays down, or up, if it keeps answering; milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// How often it went down lately.
    pub flaps: u32,
    /// Why it is kept in although it has been down for a long time.
    pub held: Option<String>,
}

/// How much data is under-replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Partitions with fewer replicas that are up and complete than the layout asks for.
    pub partitions_short: u32,
    /// Of these, those that lack a majority.
    pub without_quorum: u32,
    /// Replicas that they lack, all together.
    pub replicas_short: u64,
    /// About how many bytes these replicas hold, estimated from the average of the disks that are up.
    pub bytes_short: u64,
    /// Since when replicas have been missing continuously, milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// Whether that was already so when the conductor started watching, in which case it may have lasted longer.
    pub is_since_start: bool,
    /// Bytes per second that new members copied lately.
    pub bytes_per_s: u64,
    /// About how many seconds the planned copies will take at that rate. `None` if none is in progress. Replicas on absent nodes
    /// that may come back are not counted.
    pub left_s: Option<u64>,
    /// Nodes with partitions that have not yet compared what they hold since the last one was away.
    pub uncompared: Vec<NodeId>,
    /// Nodes whose last comparison found something, which is being mended.
    pub differing: Vec<NodeId>,
    /// The earliest start of the nodes' last comparisons, milliseconds since 1970. `None` if some node has made none.
    pub compared_ms: Option<u64>,
}

/// Compare all of this node's data with the other replicas now, and repair any differences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRepairRequest {}

/// The answer to a StartRepair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRepairReply {
    /// The number of the comparison that will be made for it.
    pub number: u64,
}

/// Report the progress of repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusRequest {}

/// The answer to a RepairStatus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply {
    /// The number of the comparison in progress; `None`: none is.
    pub current: Option<u64>,
    /// Replicas of partitions that it has done.
    pub replicas_done: u64,
    /// The total number of such replicas.
    pub replicas_total: u64,
    /// The number of the last requested comparison that has finished; 0: none.
    pub last: u64,
    /// What that one found and did.
    pub found: Compared,
    /// Registers on the node's disks: what comparisons cover.
    pub rows: u64,
    /// Chunks that the node's disks lack and are fetching.
    pub missing_chunks: u64,
}
