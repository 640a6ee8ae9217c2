//! What each process knows about its own health. Nobody can call a gateway, so gateways send theirs to the control set.

use super::ReportJobsRequest;
use ringfort_ring::id::{DiskId, NodeId};
use serde::{Deserialize, Serialize};

/// List the reports of this node's process, and of the gateways that report to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListProcessesRequest {}

/// The answer to a ListProcesses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListProcessesReply {
    /// The report of the process, which may run several nodes.
    pub own: ProcessReport,
    /// This node's disks that take no writes.
    pub faults: Vec<(DiskId, DiskFault)>,
    /// The latest report of each gateway.
    pub gateways: Vec<ProcessState>,
}

/// Remember the jobs and the health of the calling gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportProcessRequest {
    /// Its name and its jobs.
    pub jobs: ReportJobsRequest,
    /// Its health.
    pub report: ProcessReport,
}

/// A report, and whose it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessState {
    /// The gateway, or the process's first node.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// How long ago the report arrived, in seconds.
    pub age_s: u64,
    /// The report.
    pub report: ProcessReport,
}

/// What a process knows about its own health.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessReport {
    /// Its first node, if it has any.
    pub node: Option<NodeId>,
    /// Why that node has not finished moving, or replacing another, and what helps.
    pub arrival: Option<String>,
    /// Its clock, in milliseconds since 1970.
    pub clock_ms: u64,
}

/// Why a disk takes no writes. Discriminants are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum DiskFault {
    /// A write or a sync has failed, or it cannot be opened.
    Failed = 0,
    /// It hangs, or its files cannot be reached.
    Unresponsive = 1,
    /// Its folder holds no disk of the layout.
    NotMounted = 2,
    /// It is still being opened.
    Opening = 3,
    /// The control set has not confirmed its start yet.
    Unconfirmed = 4,
    /// It has run since this copy was made, and the other disks cannot rebuild it.
    OldCopy = 5,
    /// Another copy of it has started since.
    Superseded = 6,
    /// The layout gives it to another node.
    Misplaced = 7,
    /// `cluster restore` has marked it, and no recovery has accepted it yet.
    Restored = 9,
    /// It is merging the restored copies.
    Merging = 10,
}
