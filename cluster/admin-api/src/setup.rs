//! Applies and exports a store's set-up. `ringfort-setup` defines the set-up's form, so it is plain JSON here.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::time::Duration;
use utoipa::{IntoParams, ToSchema};

/// A set-up can have many thousands of users and buckets.
const SETUP_TIMEOUT: Duration = Duration::from_hours(1);

endpoints! {
    /// Exports the set-up. Secrets need `admin:Backup`, and targets, remotes, tiers and KMS keys `admin:ReadCluster`.
    pub GetSetup: GET "/admin/v1/setup",
        query: ExportQuery, response: ExportedSetup, timeout: SETUP_TIMEOUT;
    /// Plans or applies a set-up. It also needs `admin:ReadCluster`, and the right for each change.
    pub PostSetup: POST "/admin/v1/setup",
        body: ApplySetup, response: SetupReport, timeout: SETUP_TIMEOUT;
}

/// What to export.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ExportQuery {
    /// Includes the secrets, in the clear.
    pub secrets: Option<bool>,
    /// Includes the field `operator` of keys.
    pub operator: Option<bool>,
}

/// A store's set-up. It may hold secrets, so it has no `Debug`.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ExportedSetup {
    /// The set-up, with every account under `accounts`.
    #[schema(value_type = Object)]
    pub setup: Value,
    /// What it lacks, or would do differently in another store.
    pub warnings: Vec<String>,
}

/// A set-up to plan or apply. It may hold secrets, so it has no `Debug`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplySetup {
    /// The set-up, in the form of an export.
    #[schema(value_type = Object)]
    pub setup: Value,
    /// Removes what the set-up leaves out.
    #[serde(default)]
    pub prune: bool,
    /// Only plans.
    #[serde(default)]
    pub dry_run: bool,
    /// The changes that somebody has agreed to. If the plan has others by now, nothing is changed.
    #[serde(default)]
    pub agreed: Option<Vec<SetupChange>>,
}

/// A plan, and what has become of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SetupReport {
    /// What is wrong with the set-up. If there is anything, nothing was changed.
    pub mistakes: Vec<Remark>,
    /// What differs between the store and the set-up.
    pub changes: Vec<SetupChange>,
    /// What stays in spite of the set-up, or cannot be undone.
    pub notes: Vec<Remark>,
    /// The changes that widen access or delete objects; `None`: the server is too old to tell.
    #[serde(default)]
    pub risks: Option<Vec<SetupRisk>>,
    /// The items and fields that stay although the set-up leaves them out. Those that give access come first.
    #[serde(default)]
    pub undeclared: Vec<Remark>,
    /// Whether the changes were attempted.
    pub is_applied: bool,
    /// The changes that have failed. All others were made.
    pub failures: Vec<Remark>,
}

/// Why a change deserves a second look.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetupRisk {
    /// What is at stake.
    pub kind: RiskKind,
    /// The `path` of the change.
    pub path: Vec<String>,
    /// What the change does.
    pub message: String,
}

/// What a change puts at stake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RiskKind {
    /// Somebody may be able to do or see more than before.
    WidensAccess,
    /// Objects or versions may be deleted that would have stayed.
    DeletesObjects,
}

impl fmt::Display for SetupRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            RiskKind::WidensAccess => write!(f, "widens access: {}", self.message),
            RiskKind::DeletesObjects => write!(f, "deletes objects: {}", self.message),
        }
    }
}

/// A sentence about a place in a set-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Remark {
    /// The keys, and the positions in lists, that lead there.
    pub path: Vec<String>,
    /// The sentence.
    pub message: String,
}

/// What happens to one user, bucket or other item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetupChange {
    /// What is done.
    pub action: SetupAction,
    /// The item in words, such as `bucket photos`.
    pub item: String,
    /// The keys that lead to it in a set-up.
    pub path: Vec<String>,
    /// Its fields that differ; none for a removal.
    pub fields: Vec<FieldChange>,
}

/// What is done to an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum SetupAction {
    /// It is new.
    Create,
    /// Some fields change.
    Update,
    /// It is removed.
    Remove,
}

/// A field that differs. Its values are JSON or plain text, and never show a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldChange {
    /// Its key.
    pub name: String,
    /// Its value in the store, if it has one.
    pub from: Option<String>,
    /// Its new value, if it gets one.
    pub to: Option<String>,
}
