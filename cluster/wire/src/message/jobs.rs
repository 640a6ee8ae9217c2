//! The status of background jobs. Nobody can call a gateway, so gateways report theirs to the control set.
//!
//! Times are ages, which need no agreement between clocks.

use ringfort_ring::id::NodeId;
use serde::{Deserialize, Serialize};

/// List the jobs of this node's process, and of the gateways that report to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListJobsRequest {}

/// The answer to a ListJobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListJobsReply {
    /// The jobs of the process, which may run several nodes.
    pub jobs: Vec<JobStatus>,
    /// The latest report of each gateway.
    pub gateways: Vec<GatewayJobs>,
}

/// Remember the jobs of the calling gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportJobsRequest {
    /// The gateway's name.
    pub name: String,
    /// Its jobs.
    pub jobs: Vec<JobStatus>,
}

/// The answer to a ReportJobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportJobsReply {}

/// A gateway's latest report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayJobs {
    /// The gateway.
    pub id: NodeId,
    /// How long ago the report arrived, in seconds.
    pub age_s: u64,
    /// The report.
    pub report: ReportJobsRequest,
}

/// One background job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    /// Its name.
    pub name: String,
    /// The node that it belongs to; `None`: the whole process.
    pub node: Option<NodeId>,
    /// The disk or bucket that it works on.
    pub subject: Option<String>,
    /// What it is doing.
    pub state: JobState,
    /// The progress of the current or last pass.
    pub progress: Option<JobProgress>,
    /// How many passes have ended.
    pub passes: u64,
    /// How long ago the last one ended, in seconds.
    pub last_pass_s_ago: Option<u64>,
    /// How often it has panicked.
    pub restarts: u64,
    /// Its last error, and that error's age in seconds.
    pub last_error: Option<(String, u64)>,
}

/// What a job is doing. Discriminants are on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum JobState {
    /// It waits for work.
    #[default]
    Idle = 0,
    /// A pass is in progress.
    Running = 1,
    /// The current pass, or the one that has just ended, had an error.
    Failing = 2,
    /// It has panicked, and starts again after a pause.
    Restarting = 3,
    /// It has nothing more to do in this process.
    Done = 4,
}

/// How far a pass has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProgress {
    /// The count so far.
    pub done: u64,
    /// The count at the end, if it is known.
    pub total: Option<u64>,
    /// What is counted.
    pub unit: String,
}
