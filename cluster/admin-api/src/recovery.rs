//! Permanently giving up what is lost: the plan and its execution.

use crate::change::resolve::{node_named, what_named};
use crate::effect::PartitionEffect;
use crate::endpoints;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Layout;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

endpoints! {
    /// Lists earlier recoveries.
    pub GetRecoveries: GET "/admin/v1/recovery",
        response: RecoveryHistory;

    /// Shows what a recovery would give up.
    pub PostRecoveryPlan: POST "/admin/v1/recovery/plan",
        body: RecoveryRequest, response: RecoveryPlan;

    /// Gives up lost data for good.
    pub PostRecovery: POST "/admin/v1/recovery",
        body: RecoveryRequest, response: RecoveryDone;
}

/// What is to be given up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoveryRequest {
    /// Nodes by name or id, disks by id or its first 8 digits.
    pub give_up: Vec<String>,
    /// The new control set, by name or id, if the old one has no majority; empty: one is suggested.
    #[serde(default)]
    pub control: Vec<String>,
    /// Whether a recovery that was begun, and cannot come into effect any more, is given up for this one.
    #[serde(default)]
    pub abandon: bool,
    /// Whether all disks are copies that `cluster restore` has prepared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restored: bool,
    /// Has no effect: a restore always raises a store from below feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raise_level: bool,
    /// After a restore: the unconfirmed access keys and roles to make usable again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<String>,
    /// To carry it out: the cluster's id.
    #[serde(default)]
    pub confirm: Option<String>,
    /// The id of the preview that the operator has confirmed. The request is refused if its loss has grown since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
}

/// The effects of giving up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryPlan {
    /// The cluster's id: what confirms it.
    pub cluster_id: String,
    /// The era that would begin.
    pub era: u32,
    /// The version of its first layout.
    pub version: u64,
    /// Names of what is given up.
    pub given_up: Vec<String>,
    /// Every disk that is given up, as `NODE/DISK`, whether or not the request names it.
    #[serde(default)]
    pub disks_given_up: Vec<String>,
    /// The disks that are out but serve, and are taken back in.
    #[serde(default)]
    pub disks_taken_back: Vec<String>,
    /// The partitions with too few intact members, which continue with what damaged disks hold too.
    #[serde(default)]
    pub salvaged: u64,
    /// What the damage may have cost in those partitions, in words.
    #[serde(default)]
    pub salvage_warnings: Vec<String>,
    /// If the partition of the access keys is among them: the ids of all keys that may work afterwards.
    #[serde(default)]
    pub access_keys: Vec<String>,
    /// Whether the control set decides; else every node that is left has to take it.
    pub is_by_control: bool,
    /// Who decides the layout afterwards.
    pub control: Vec<String>,
    /// Partitions.
    pub partitions: u64,
    /// The partitions with a majority left, which keep everything.
    pub untouched: u64,
    /// The partitions that go back to the members that they had before a move; they keep everything.
    pub turned_back: u64,
    /// The partitions that lose what their survivors have missed.
    pub survivors: Vec<SurvivorCount>,
    /// The partitions that were moving, and of which only members are left that were still copying.
    #[serde(default)]
    pub newcomers: u64,
    /// Erasure-coded ones with fewer members left than their code has data fragments.
    #[serde(default)]
    pub too_few_fragments: u64,
    /// The storage classes whose code no longer fits the disks, and is turned off for new objects.
    #[serde(default)]
    pub codes_retired: Vec<String>,
    /// The partitions with no replica left; they start empty.
    pub empty: Vec<u32>,
    /// The storage classes that have partitions without a majority.
    #[serde(default)]
    pub classes: Vec<String>,
    /// Whether only these classes have such partitions, so that no key is affected.
    #[serde(default)]
    pub are_keys_kept: bool,
    /// What becomes of the partition that holds buckets and access keys.
    pub system: String,
    /// Nodes that are left and do not answer.
    pub silent: Vec<String>,
    /// Why it cannot be carried out now.
    pub obstacles: Vec<String>,
    /// Whether it finishes a recovery that was begun.
    pub resumes: bool,
    /// Whether all of it was done before.
    pub is_done: bool,
    /// Only with `restored`.
    #[serde(default)]
    pub restore: Option<RestoreReport>,
    /// The numbers of the partitions that may lose acknowledged writes. A restore can roll back all others too.
    #[serde(default)]
    pub at_risk: Vec<u32>,
    /// What can be read and written, before and after.
    #[serde(default)]
    pub effect: Option<PartitionEffect>,
}

/// What restored copies hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreReport {
    /// About when each `NODE/DISK` was last written before this start, in milliseconds since 1970.
    pub copies: BTreeMap<String, u64>,
    /// The partitions with too few full copies, which may lack older writes too.
    pub incomplete: u64,
    /// What the copies may lack, in words.
    pub warnings: Vec<String>,
    /// Afterwards: what is back, but was perhaps deleted between the copies.
    pub perhaps_deleted: BTreeSet<String>,
    /// Whether that list may lack names: a disk is silent or still merging, or only its node's log has them all.
    pub is_partial: bool,
    /// The access keys and roles that do not work until they are named in `keep`.
    pub unconfirmed: Vec<String>,
}

/// Partitions of which so many replicas are left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SurvivorCount {
    /// Replicas left.
    pub left: u64,
    /// Of how many.
    pub of: u64,
    /// Partitions.
    pub partitions: u64,
}

/// A recovery that is in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryDone {
    /// Its account.
    pub account: RecoveryEntry,
    /// Nodes that know of it.
    pub told: Vec<String>,
    /// Nodes that are left and do not know of it yet.
    pub untold: Vec<String>,
    /// If damaged copies of the access keys are merged: the ids of all keys that may work afterwards.
    #[serde(default)]
    pub access_keys: Vec<String>,
}

/// A recovery that was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryEntry {
    /// The era that it began.
    pub era: u32,
    /// The version of its first layout.
    pub version: u64,
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// What was given up, and the effects.
    pub what: String,
}

/// The recoveries that a node has heard of, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryHistory {
    /// They.
    pub recoveries: Vec<RecoveryEntry>,
}

/// What a request names: nodes, disks, the control set.
pub type Named = (Vec<NodeId>, Vec<DiskId>, Vec<NodeId>);

impl RecoveryRequest {
    /// Finds what it names in a layout.
    ///
    /// # Errors
    /// What is not there, in a sentence.
    pub fn resolve(&self, layout: &Layout) -> Result<Named, String> {
        let (mut nodes, mut disks) = (Vec::new(), Vec::new());
        for name in &self.give_up {
            match what_named(layout, name)? {
                Ok(node) => nodes.push(node),
                Err(disk) => disks.push(disk),
            }
        }
        let control: Result<Vec<NodeId>, String> = self
            .control
            .iter()
            .map(|name| node_named(layout, name))
            .collect();
        Ok((nodes, disks, control?))
    }
}
