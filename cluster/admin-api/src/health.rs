//! The cluster's health, as the admin API reports it: each node's state, and which data lacks replicas. Fields
//! are only ever added.

mod findings;
mod replicas;

pub use replicas::{ReplicationState, pieces};

use crate::claim::{Claim, ClaimKind};
use crate::endpoints;
use crate::message::ClusterStatus;
use crate::step::Step;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Containers run `ringfort status` as their health check, with ten seconds. A slow key store or remote must not fail that.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(7);

endpoints! {
    /// Shows the status and the health report, from one look at the cluster.
    pub GetOverview: GET "/admin/v1/overview",
        response: Overview;

    /// Lists problems and their remedies.
    pub GetDiagnosis: GET "/admin/v1/doctor",
        response: Diagnosis;

    /// Shows the progress and findings of a repair.
    pub GetRepair: GET "/admin/v1/repair",
        response: RepairState;

    /// Starts comparing all replicas.
    pub PostRepair: POST "/admin/v1/repair",
        response: RepairStarted, status: ACCEPTED;
}

/// The feature level: which stored forms may be written, because every process can read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FeatureState {
    /// The cluster's.
    pub level: u8,
    /// The highest that the process that answers can do.
    pub newest: u8,
    /// Who cannot do that one, or may not be able to, in a sentence each; empty: it can be raised to it.
    pub obstacles: Vec<String>,
}

impl FeatureState {
    /// The level, and whether it can be raised.
    pub fn sentence(&self) -> String {
        let Self { level, newest, .. } = self;
        if newest <= level {
            return format!("{level}, the highest of this release");
        }
        if self.obstacles.is_empty() {
            format!(
                "{level}. All processes support {newest}: `ringfort layout apply --level {newest}` raises it, which cannot \
                 be undone"
            )
        } else {
            format!(
                "{level}. It cannot be raised to {newest} yet: {}",
                self.obstacles.join("; ")
            )
        }
    }
}

/// What the layout, the other nodes and its clock say of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeWatchState {
    /// `in`, `maintenance` or `out`, as the layout has it.
    pub standing: String,
    /// `up`, `suspect`, `down` or `returning`, as the other nodes have it; `None`: nobody says.
    pub condition: Option<String>,
    /// Since when, milliseconds since 1970.
    pub since_ms: u64,
    /// When it will be out, if it stays down, or up, if it stays heard, milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// How often it went down lately.
    pub flaps: u64,
    /// What keeps it in although it is down for long.
    pub held: Option<String>,
    /// How far its clock is ahead of that of the process that answers, in milliseconds.
    pub clock_ahead_ms: Option<i64>,
    /// How far that may be wrong: half of the time that the answer took.
    pub clock_error_ms: u64,
    /// How far ahead of its clock it lets a ballot be.
    pub max_clock_skew_ms: Option<u64>,
    /// How far the promise horizon that its disks started with is ahead of its clock, in milliseconds.
    #[serde(default)]
    pub horizon_ahead_ms: u64,
}

impl NodeWatchState {
    /// How it is, in a word; `is_reachable`: whether it answered the process that asks.
    pub fn word(&self, is_reachable: bool) -> String {
        let condition = match (self.condition.as_deref(), is_reachable) {
            (None | Some("up"), false) => "silent",
            (None, true) => "up",
            (Some(condition), _) => condition,
        };
        match self.standing.as_str() {
            "" | "in" => condition.to_owned(),
            standing if condition == "up" => standing.to_owned(),
            standing => format!("{standing}, {condition}"),
        }
    }
}

/// What a node measures of a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskHealthState {
    /// Group commits synced in the last ten seconds.
    pub syncs: u64,
    /// The median time of their syncs, in microseconds.
    pub sync_median_us: u64,
    /// The longest.
    pub sync_max_us: u64,
    /// Below so many free bytes it takes no more bodies.
    pub reserve_bytes: u64,
    /// Whether it takes no more bodies for that.
    pub is_full: bool,
    /// Since when its syncs take long, milliseconds since 1970; `None`: they do not.
    pub slow_since_ms: Option<u64>,
}

/// A disk that an operator has to look at.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BadDisk {
    /// Its node's name.
    pub node: String,
    /// Its id.
    pub disk: String,
    /// What is wrong with it.
    pub why: String,
}

/// Who decides the layout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ControlState {
    /// The names of the nodes that do.
    pub members: Vec<String>,
    /// The members that answered and may decide.
    pub answering: Vec<String>,
    /// The members that have lost what they promised, and decide nothing any more.
    #[serde(default)]
    pub lost: Vec<String>,
    /// Nodes, of the control set or not, that have taken a recovery which is not in effect, and decide nothing until it has
    /// ended.
    #[serde(default)]
    pub recovering: Vec<String>,
}

/// Something that is wrong, or may be soon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// What kind of thing, for programs.
    pub code: String,
    /// The node or disk that it is about; empty: the cluster.
    pub about: String,
    /// Whether something has to be done; else it passes by itself, and is worth knowing.
    pub is_problem: bool,
    /// Whether it may pass within seconds: look twice before it is believed.
    pub may_pass: bool,
    /// What is wrong.
    pub what: String,
    /// Its first clause; empty: the server's release does not say.
    #[serde(default)]
    pub summary: String,
    /// What to do: the steps as one paragraph.
    pub remedy: String,
    /// What to do, in order; empty: the server's release does not say.
    #[serde(default)]
    pub steps: Vec<Step>,
    /// The kind of claim that it speaks against; `None`: the server's release does not say.
    #[serde(default)]
    pub claim: Option<ClaimKind>,
    /// What is at risk, by it or by its worst consequence; empty: nothing beyond what is wrong.
    #[serde(default)]
    pub risk: String,
    /// The problem that it is a part of, and with which it ends. That one has no cause itself.
    #[serde(default)]
    pub caused_by: Option<Cause>,
}

/// Names the finding that another one follows from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cause {
    /// Its code.
    pub code: String,
    /// What it is about.
    pub about: String,
}

/// The whole report in a word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum HealthState {
    /// No claim needs an operator.
    Healthy,
    /// An operator has to act, but requests are served and nothing is known to be lost.
    Degraded,
    /// Requests fail, or objects cannot be read.
    Critical,
    /// There is no report.
    #[default]
    Unknown,
}

impl HealthState {
    /// Every state.
    pub const ALL: [Self; 4] = [Self::Healthy, Self::Degraded, Self::Critical, Self::Unknown];

    /// Its name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

/// What is wrong with a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The process' release.
    pub release: String,
    /// The line that `status` has on top.
    pub replication: ReplicationState,
    /// The feature level.
    #[serde(default)]
    pub features: FeatureState,
    /// Everything found, what is urgent first. Consequences follow their cause.
    pub findings: Vec<Finding>,
    /// How many more failures every object survives.
    #[serde(default)]
    pub can_fail: Option<crate::capacity::FaultTolerance>,
    /// Which devices and machines hold several replicas or fragments of one object, in words. That is no problem in itself.
    #[serde(default)]
    pub shared_hardware: Option<String>,
    /// Everything that the store promises, with its evidence.
    #[serde(default)]
    pub claims: Vec<Claim>,
    /// The whole report in a word.
    #[serde(default)]
    pub state: HealthState,
    /// The whole report in a line, which names the worst cause.
    #[serde(default)]
    pub headline: String,
    /// When the evidence was gathered, by the clock of the process that answers, in milliseconds since 1970.
    #[serde(default)]
    pub at_ms: u64,
}

/// The status, and the report that rests on it.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Overview {
    /// The status.
    pub status: ClusterStatus,
    /// `None` if its checks have not ended after seven seconds.
    pub report: Option<Diagnosis>,
}

/// Comparisons that were begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepairStarted {
    /// The nodes, with the number of the comparison that each will make.
    pub nodes: Vec<(String, u64)>,
}

/// The comparisons of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepairState {
    /// The nodes.
    pub nodes: Vec<NodeRepairState>,
}

/// The ordered comparisons of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeRepairState {
    /// Its name.
    pub name: String,
    /// Why it did not answer.
    pub error: Option<String>,
    /// The number of the current one.
    pub current: Option<u64>,
    /// Replicas of partitions that it has done.
    pub replicas_done: u64,
    /// The replicas that exist.
    pub replicas_total: u64,
    /// The number of the last one that has ended; 0: none.
    pub last: u64,
    /// Replicas that that one compared, each with one other.
    pub compared: u64,
    /// Of these, those that differed.
    pub differing: u64,
    /// Registers that it repaired.
    pub rows_mended: u64,
    /// Chunks that it let replicas fetch.
    pub chunks_noted: u64,
    /// Comparisons and repairs that did not come to their end.
    pub failed: u64,
    /// Registers on the node's disks.
    pub rows: u64,
    /// Chunks that they owe and are fetching.
    pub missing_chunks: u64,
    /// Replicas and fragments that they lack, and that no disk can supply. They are not among `missing_chunks`.
    #[serde(default)]
    pub lost_chunks: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_what_the_layout_and_the_others_say() {
        let word = |standing: &str, condition: Option<&str>, is_reachable| {
            let state = NodeWatchState {
                standing: standing.to_owned(),
                condition: condition.map(str::to_owned),
                ..NodeWatchState::default()
            };
            state.word(is_reachable)
        };
        assert_eq!(word("in", Some("up"), true), "up");
        assert_eq!(word("in", None, true), "up");
        assert_eq!(word("in", Some("up"), false), "silent");
        assert_eq!(word("in", Some("down"), false), "down");
        assert_eq!(word("maintenance", Some("up"), true), "maintenance");
        assert_eq!(word("out", Some("down"), false), "out, down");
        assert_eq!(word("out", None, false), "out, silent");
    }
}
