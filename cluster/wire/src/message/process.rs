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
    /// Its nodes. A gateway has none.
    pub nodes: Vec<NodeId>,
    /// `None` if it has no S3 port, or is stopping.
    pub s3: Option<S3Report>,
    /// Why its first node has not finished moving, or replacing another, and what helps.
    pub arrival: Option<String>,
    /// How far its clock is ahead of most replicas' clocks; 0 if they agree, or do not say.
    pub clock_ahead_ms: i64,
    /// The nodes that have not answered it for seconds.
    pub unheard: Vec<NodeId>,
    /// Whether its clock shows a time before this release.
    pub is_clock_unset: bool,
    /// Unless all its TLS certificates are good for weeks: whether the worst is valid now, and its end in seconds since 1970.
    pub certificate: Option<(bool, u64)>,
    /// The age in seconds of each recent start that followed a crash, oldest first.
    pub crashes_s_ago: Vec<u64>,
    /// Why it cannot create files in one of its folders.
    pub folder_error: Option<String>,
    /// The jobs that keep failing: each one's name, whether it has panicked, and its last error.
    pub failing_jobs: Vec<(String, bool, String)>,
    /// The addresses of nodes that have connected to it after their removal.
    pub removed_callers: Vec<String>,
    /// How long its recent calls to disks took.
    pub latencies: Vec<super::DiskLatency>,
}

/// A kind of latency that belongs to no disk. It marks a process that waits for the CPU, and counts no calls.
const CPU_WAIT: &str = "cpu_wait";
/// Begins a similar kind, which goes on with `NAME=VALUE`. A report cannot gain a field, and every release passes these on.
const SETTING: &str = "setting ";

impl ProcessReport {
    /// Records a setting that clients can see. Its name has no `=`, and replaces an earlier one of that name.
    pub fn add_setting(&mut self, name: &str, value: &str) {
        self.latencies.push(super::DiskLatency {
            kind: format!("{SETTING}{name}={value}"),
            ..super::DiskLatency::default()
        });
    }

    /// Those settings, by name.
    pub fn settings(&self) -> std::collections::BTreeMap<String, String> {
        let kinds = self.latencies.iter().map(|it| &it.kind);
        let pairs = kinds.filter_map(|it| it.strip_prefix(SETTING)?.split_once('='));
        pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect()
    }

    /// Records that the process was short of CPU time while it measured its `latencies`.
    pub fn mark_short_of_cpu(&mut self) {
        self.latencies.push(super::DiskLatency {
            kind: CPU_WAIT.to_owned(),
            ..super::DiskLatency::default()
        });
    }

    /// Whether the process was short of CPU time while it measured its `latencies`.
    pub fn is_short_of_cpu(&self) -> bool {
        self.latencies.iter().any(|it| it.kind == CPU_WAIT)
    }
}

/// How requests to a process's S3 port end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3Report {
    /// Whether its last probe has passed.
    pub has_passed: bool,
    /// Whether clients have written lately, and without a failure.
    pub has_written: bool,
    /// Its probes, if they keep failing.
    pub probes: Option<Failures>,
    /// Its clients' reads, if they keep failing.
    pub reads: Option<Failures>,
    /// Its clients' writes, if they keep failing.
    pub writes: Option<Failures>,
}

/// A series of failures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// How many requests have failed.
    pub failed: u64,
    /// How many have succeeded meanwhile.
    pub succeeded: u64,
    /// How long ago the first one failed, in seconds.
    pub since_s: u64,
    /// Why the last one did.
    pub cause: String,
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
    /// The folder of its index is missing or unusable.
    IndexAway = 8,
    /// `cluster restore` has marked it, and no recovery has accepted it yet.
    Restored = 9,
    /// It is merging the restored copies.
    Merging = 10,
}
