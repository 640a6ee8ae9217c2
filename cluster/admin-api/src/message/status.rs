//! What the admin API says about the state of the cluster, its nodes and their disks.

use super::DiskScrubState;
use crate::capacity::CapacityState;
use crate::endpoints;
use crate::hardware::DiskHardware;
use crate::health::{
    BadDisk, ControlState, DiskHealthState, FeatureState, NodeWatchState, ReplicationState,
};
use crate::redundancy::{DiskBacklogState, RepairProgress};
use crate::replication::LinkInfo;
use ringfort_wire::message::{DiskFault, ProcessState};
use ringfort_wire::scrub_trouble;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Shows the state of nodes, disks and partitions.
    pub GetStatus: GET "/admin/v1/status",
        response: ClusterStatus;
}

/// The cluster, as one process sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// The cluster's id; `None` until the first layout is there.
    pub cluster_id: Option<String>,
    /// The release of the process that answers.
    pub release: String,
    /// Whether every partition has a quorum.
    pub is_ready: bool,
    /// Why (not), in words.
    pub reason: String,
    /// The layout's era.
    pub era: u32,
    /// The layout's version; 0: none yet.
    pub layout_version: u64,
    /// N.
    pub replicas: u8,
    /// How the partitions are.
    pub partitions: PartitionsStatus,
    /// The nodes.
    pub nodes: Vec<NodeState>,
    /// When the process said so, by its clock, milliseconds since 1970.
    #[serde(default)]
    pub at_ms: u64,
    /// When the server that answers found no store and created this one, milliseconds since 1970; `None` after a day.
    #[serde(default)]
    pub new_since_ms: Option<u64>,
    /// Whether everything is on all its replicas.
    #[serde(default)]
    pub replication: ReplicationState,
    /// Disks that an operator has to look at.
    #[serde(default)]
    pub bad_disks: Vec<BadDisk>,
    /// The replication of buckets to other stores.
    #[serde(default)]
    pub bucket_replication: Vec<LinkInfo>,
    /// Why that could not be read.
    #[serde(default)]
    pub bucket_replication_error: Option<String>,
    /// The buckets that have a role in a pair of sites, or that another Ringfort replicates into.
    #[serde(default)]
    pub bucket_roles: Vec<crate::failover::BucketRoleInfo>,
    /// The pairing with another site.
    #[serde(default)]
    pub site: Option<crate::site::SiteInfo>,
    /// Why that could not be read.
    #[serde(default)]
    pub site_error: Option<String>,
    /// The storage classes that live in other stores.
    #[serde(default)]
    pub tiers: Vec<crate::tier::TierInfo>,
    /// Why they could not be read.
    #[serde(default)]
    pub tiers_error: Option<String>,
    /// Lost versions, and the scheduled verification; `None` if they were not checked.
    #[serde(default)]
    pub damage: Option<crate::damage::DamageState>,
    /// After a recovery: the ids of the buckets that have objects but no record, or why that is not known.
    #[serde(skip)]
    pub vanished_buckets: Option<Result<Vec<String>, String>>,
    /// Who decides the layout.
    #[serde(default)]
    pub control: ControlState,
    /// The feature level, and whether it can be raised.
    #[serde(default)]
    pub features: FeatureState,
    /// The separate gateways that are connected, or were in the last ten minutes.
    #[serde(default)]
    pub gateways: Vec<GatewayState>,
    /// The ids of the processes whose certificates are revoked.
    #[serde(default)]
    pub revoked: Vec<String>,
    /// How much fits, and what else can fail now.
    #[serde(default)]
    pub capacity: CapacityState,
    /// The consumers of change feeds that fail, lag or have missed events: at most 20, the worst first.
    #[serde(default)]
    pub subscriptions_behind: Vec<crate::feed::SubscriptionInfo>,
    /// How many consumers there are, apart from replication.
    #[serde(default)]
    pub subscriptions: u64,
    /// Why some could not be read.
    #[serde(default)]
    pub subscriptions_error: Option<String>,
    /// The imports that have not ended, without dry runs.
    #[serde(default)]
    pub imports: Vec<crate::import::ImportInfo>,
    /// Why they could not be read.
    #[serde(default)]
    pub imports_error: Option<String>,
    /// The clones that are not finished.
    #[serde(default)]
    pub clones: Vec<crate::clone::CloneInfo>,
    /// Why they could not be read.
    #[serde(default)]
    pub clones_error: Option<String>,
    /// The settings that the store has recorded, by the names of their flags.
    #[serde(default)]
    pub protections: std::collections::BTreeMap<String, String>,
    /// Why they could not be read.
    #[serde(default)]
    pub protections_error: Option<String>,
    /// What brings the nodes and disks back to health, in order. Empty if they need nothing.
    #[serde(default)]
    pub steps: Vec<crate::step::Step>,
    /// The layout that this status describes.
    #[serde(skip)]
    pub layout: Option<std::sync::Arc<ringfort_ring::layout::Layout>>,
    /// What this process knows about the encryption keys. Gathered only for the health report.
    #[serde(skip)]
    pub keys: Option<crate::kms::KeyEvidence>,
    /// The last pin of each disk. Gathered only for the health report.
    #[serde(skip)]
    pub pins: Vec<ringfort_wire::message::PinStatus>,
    /// What holds the deletions of background jobs. Gathered only for the health report.
    #[serde(skip)]
    pub deletion_hold: Option<crate::hold::HoldEvidence>,
    /// The snapshots of all buckets. Gathered only for the health report.
    #[serde(skip)]
    pub snapshots: Option<crate::snapshot::SnapshotEvidence>,
    /// The people from a provider, or why they could not be read. Gathered only for the health report.
    #[serde(skip)]
    pub people: Option<Result<crate::people::PeopleEvidence, String>>,
    /// The quotas and the expiring keys, or why they could not be read. Gathered only for the health report.
    #[serde(skip)]
    pub limits: Option<Result<crate::quota::LimitEvidence, String>>,
    /// The jobs of all processes. Gathered only for the health report; `None`: they are unknown.
    #[serde(skip)]
    pub jobs: Option<crate::jobs::JobList>,
    /// The partitions that damaged disks have left without a majority.
    #[serde(skip)]
    pub stranded: Option<crate::redundancy::Stranded>,
    /// The nodes that miss most nodes, although this process reaches most.
    #[serde(skip)]
    pub cut_off: Vec<String>,
    /// What each process has reported about itself.
    #[serde(skip)]
    pub processes: Vec<ProcessState>,
    /// The address from which another cluster keeps calling this process. Gathered only for the health report.
    #[serde(skip)]
    pub foreign_caller: Option<std::net::IpAddr>,
}

/// A gateway that runs as a separate process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GatewayState {
    /// Its id.
    pub id: String,
    /// Where it calls from.
    pub address: String,
    /// Whether it has a connection to a node.
    pub is_connected: bool,
}

/// How many partitions have how much of what they need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionsStatus {
    /// All.
    pub total: u64,
    /// All members serve.
    pub whole: u64,
    /// A quorum serves, but not all members.
    pub degraded: u64,
    /// No quorum serves: their keys answer 503.
    pub without_quorum: u64,
    /// A quorum serves, but too few of its disks have room: writes to their keys answer 503. Only the health report shows it.
    #[serde(skip)]
    pub without_room: u64,
    /// In the middle of a move.
    pub moving: u64,
}

/// A storage node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeState {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its internode address.
    pub address: String,
    /// Its failure domain.
    pub zone: String,
    /// Whether it answered just now.
    pub is_reachable: bool,
    /// Why not.
    pub error: Option<String>,
    /// Its release.
    pub release: Option<String>,
    /// Seconds since its start.
    pub uptime_s: Option<u64>,
    /// The version of its layout.
    pub layout_version: Option<u64>,
    /// Its disks; those of the layout, if it did not answer.
    pub disks: Vec<DiskState>,
    /// What it has collected; `None`, if it did not say.
    #[serde(default)]
    pub garbage: Option<GarbageState>,
    /// What the layout, the others and its clock say of it.
    #[serde(default)]
    pub watch: NodeWatchState,
    /// Whether its sweeps and moves advance; `None`: it did not say.
    #[serde(default)]
    pub repair: Option<RepairProgress>,
}

/// What a node has collected since it started, but for what says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GarbageState {
    /// Passes over all that it holds.
    pub passes: u64,
    /// Deleted rows that are kept yet, as the last pass met them; a row counts at one node.
    pub tombstones: u64,
    /// Partitions that the last pass left alone because a member was away or behind.
    pub partitions_waiting: u64,
    /// Deleted rows that were dropped from all replicas.
    pub rows_dropped: u64,
    /// Registers of ended parts and in removed buckets that were emptied.
    pub rows_emptied: u64,
    /// Writes and uploads that nothing names, whose chunks were found.
    pub orphans: u64,
    /// Their chunks, sent to be deleted.
    pub chunks_deleted: u64,
    /// Bytes of those chunks, of one replica each.
    pub chunk_bytes_deleted: u64,
    /// Steps of the last pass that did not come to their end.
    pub failed: u64,
}

/// A disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskState {
    /// Its id.
    pub id: String,
    /// Whether the layout names it.
    pub is_in_layout: bool,
    /// Whether its node answered and does not have it (any more).
    #[serde(default)]
    pub is_absent: bool,
    /// Partitions that it is a member of.
    pub partitions: u64,
    /// Why it takes no writes; `None`: it does, or its node did not answer.
    pub writes_closed: Option<String>,
    /// What kind of reason that is.
    #[serde(skip)]
    pub fault: Option<DiskFault>,
    /// Whether it takes no writes, but must not be replaced: it is intact, or may hold the last copy of some data.
    #[serde(default)]
    pub must_be_kept: bool,
    /// Whether `unsafe-recover` has given it up.
    #[serde(skip)]
    pub is_given_up: bool,
    /// Registers.
    pub rows: u64,
    /// Chunks.
    pub chunks: u64,
    /// Bytes that count.
    pub live_bytes: u64,
    /// Bytes that compaction will free.
    pub garbage_bytes: u64,
    /// Bytes free in its file system.
    pub free_bytes: u64,
    /// Bytes of its file system.
    pub total_bytes: u64,
    /// Chunks that it owes and is fetching.
    pub missing_chunks: u64,
    /// What the last start found, in words.
    pub recovery: Vec<String>,
    /// Its scrubs; `None`: its node did not say.
    #[serde(default)]
    pub scrub: Option<DiskScrubState>,
    /// `in` or `out`; empty where the layout does not name it.
    #[serde(default)]
    pub standing: String,
    /// If it is out: a storage class of which it held only replicas, which cannot be rebuilt.
    #[serde(default)]
    pub lost_class: Option<String>,
    /// Its weight: it gets partitions in proportion to it; 0: none.
    #[serde(default)]
    pub weight_bytes: u64,
    /// What its node measures of it; `None`: it did not say.
    #[serde(default)]
    pub health: Option<DiskHealthState>,
    /// What it has left to repair; `None`: its node did not say.
    #[serde(default)]
    pub backlog: Option<DiskBacklogState>,
    /// Its machine and its devices; `None`: its node did not say.
    #[serde(default)]
    pub hardware: Option<DiskHardware>,
}

impl DiskState {
    /// What clients can still store on it, with the garbage that compaction frees when the space is needed.
    pub fn room_bytes(&self) -> Option<u64> {
        let health = self.health.as_ref()?;
        let garbage = if health.is_full {
            0
        } else {
            self.garbage_bytes / 4 * 3
        };
        Some(
            self.free_bytes
                .saturating_add(garbage)
                .saturating_sub(health.reserve_bytes),
        )
    }

    /// The first digits of its id, which commands accept.
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// Whether it is out, but works, so that an operator can bring it back in. `node` is its node.
    pub fn can_return(&self, node: &NodeState) -> bool {
        self.standing == "out"
            && !self.is_given_up
            && node.is_reachable
            && self.writes_closed.is_none()
    }

    /// The error that kept its last scrub from reading all of it.
    pub fn scrub_failure(&self) -> Option<&str> {
        let trouble = self.scrub.as_ref()?.last.as_ref()?.trouble.as_ref()?;
        scrub_trouble::failure_in(trouble)
    }

    /// Whether it was replaced or lost, and no partition names it any more.
    pub fn is_forgotten(&self) -> bool {
        self.is_replaced() && self.partitions == 0
    }

    /// Whether it was replaced or lost, and the layout knows.
    pub fn is_replaced(&self) -> bool {
        self.is_absent && self.standing == "out"
    }
}
