//! The background jobs of all processes.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists the background jobs of all processes, with their progress and last errors.
    pub GetJobs: GET "/admin/v1/jobs",
        response: JobList;
}

/// The background jobs of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobList {
    /// Nodes first, then gateways.
    pub processes: Vec<ProcessJobs>,
}

/// The jobs of one process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessJobs {
    /// The name of its gateway or its first node.
    pub name: String,
    /// `node` or `gateway`.
    pub role: String,
    /// `up`, `unreachable`, or `unsupported` for a gateway that has not reported yet. Only a process that is up lists its jobs.
    pub state: String,
    /// Why its jobs are unknown.
    pub detail: Option<String>,
    /// Its jobs.
    pub jobs: Vec<JobInfo>,
}

/// One job, since its process started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobInfo {
    /// Its name.
    pub name: String,
    /// The node, disk or bucket that it works on.
    pub subject: Option<String>,
    /// `idle`, `running`, `failing`, `restarting` or `done`.
    pub state: String,
    /// The progress of its current or last pass.
    pub progress: Option<JobProgress>,
    /// How many passes have ended.
    pub passes: u64,
    /// How many seconds ago the last one ended.
    pub last_pass_s_ago: Option<u64>,
    /// How often it has panicked.
    pub restarts: u64,
    /// Its last error, even if it has recovered since.
    pub last_error: Option<JobError>,
}

/// How far a job has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobProgress {
    /// The count so far.
    pub done: u64,
    /// The count at the end, if it is known.
    pub total: Option<u64>,
    /// What is counted. It begins with `bytes` for sizes.
    pub unit: String,
}

/// An error of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobError {
    /// What went wrong.
    pub message: String,
    /// How many seconds ago.
    pub s_ago: u64,
}
