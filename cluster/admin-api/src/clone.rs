//! Clones: new buckets that a background job fills from a snapshot.

use crate::endpoints;
use crate::figures::{bytes, quoted};
use crate::step::{Step, StepAction};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists the clones that are not finished, without the names of objects.
    pub GetClones: GET "/admin/v1/clones",
        response: CloneList;

    /// Creates a bucket, and starts to fill it from a snapshot. Repeating the request resumes an incomplete clone.
    pub PostClone: POST "/admin/v1/clones",
        body: StartClone, response: CloneInfo;

    /// Shows the clone that fills a bucket, or has filled it.
    pub GetClone(name): GET "/admin/v1/clones/{name}",
        response: CloneInfo;

    /// Gives up an unfinished clone, and opens or deletes its bucket.
    pub PostCloneCancel(name): POST "/admin/v1/clones/{name}/cancel",
        body: CancelClone, response: CloneInfo;
}

/// Starts a clone. It belongs to the source's account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartClone {
    /// The bucket that has the snapshot.
    pub source: String,
    /// The snapshot's name.
    pub snapshot: String,
    /// The new bucket.
    pub bucket: String,
    /// Only keys that begin with this.
    #[serde(default)]
    pub prefix: String,
}

/// Gives up a clone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelClone {
    /// Whether the bucket opens with what it has. Otherwise it is deleted with its contents.
    pub keeps_bucket: bool,
}

/// How far a clone is. Its bucket is read-only until it is `done` or `cancelled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum CloneState {
    /// The gateways work on it, or wait for the end of an outage.
    Running,
    /// It has stopped without some objects, and needs an operator.
    Incomplete,
    /// The bucket has got every object of the snapshot.
    Done,
    /// An operator has given it up.
    Cancelled,
}

/// Some clones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CloneList {
    /// By the name of the new bucket.
    pub clones: Vec<CloneInfo>,
}

/// A clone, as of its last checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CloneInfo {
    /// The new bucket.
    pub bucket: String,
    /// The bucket that has the snapshot.
    pub source: String,
    /// The snapshot's name.
    pub snapshot: String,
    /// It copies only keys that begin with this.
    pub prefix: String,
    /// How far it is.
    pub state: CloneState,
    /// When it was started, in milliseconds since 1970.
    pub started_ms: u64,
    /// How many objects it has to copy; `None` until they are counted.
    pub objects_total: Option<u64>,
    /// Their bytes.
    pub bytes_total: Option<u64>,
    /// The objects that it has copied.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// How many objects it could not copy.
    pub failed: u64,
    /// The first 50 of them. The gateways' logs name all.
    pub failures: Vec<UncopiedKey>,
    /// Why it is incomplete, or what it waits for.
    pub error: Option<String>,
}

impl CloneInfo {
    /// How much it has copied, in words.
    pub fn progress(&self) -> String {
        let (objects, copied) = (self.objects, bytes(self.bytes));
        match self.objects_total.zip(self.bytes_total) {
            Some((all, size)) => format!("{objects} of {all} objects, {copied} of {}", bytes(size)),
            None => "its objects are not counted yet".to_owned(),
        }
    }

    /// What an operator can do about it while it is incomplete.
    pub fn steps(&self) -> Vec<Step> {
        let (name, source, snapshot) = (&self.bucket, &self.source, &self.snapshot);
        let prefix = match self.prefix.as_str() {
            "" => String::new(),
            prefix => format!(" --prefix={}", quoted(prefix)),
        };
        let show = format!("`ringfort bucket clones show {name}` says what is missing.");
        let repeat = format!(
            "Remove the cause, and run `ringfort bucket clone {source} {name} --snapshot {snapshot}{prefix}` again."
        );
        let cancel = format!(
            "Or give it up: `ringfort bucket clones cancel {name} --keep` opens the bucket as it is, and `--delete` deletes it."
        );
        vec![
            Step::new(StepAction::Inspect, show),
            Step::new(StepAction::Run, repeat),
            Step::new(StepAction::Run, cancel).fallback(),
        ]
    }
}

/// An object that a clone could not copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UncopiedKey {
    /// Its key.
    pub key: String,
    /// Why.
    pub reason: String,
}
