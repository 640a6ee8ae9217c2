//! Remotes, and the replication of buckets to them.

mod backlog;
mod check;

pub use backlog::Backlog;
pub use check::{
    Arrival, CheckCopies, CheckedCopies, CopyEvidence, CopyFaults, LAG_MAX_MS, LinkProblem,
    PostCopyCheck,
};

use crate::client::REMOTE_TIMEOUT;
use crate::endpoints;
use crate::feed::FeedPosition;
use crate::figures::{moment, span};
use crate::message::Deleted;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Lists remotes.
    pub GetRemotes: GET "/admin/v1/remotes",
        response: RemoteList;

    /// Tests and defines a remote.
    pub PutRemote(name): PUT "/admin/v1/remotes/{name}",
        body: AddRemote, response: RemoteInfo, timeout: REMOTE_TIMEOUT;

    /// Checks that a remote answers, and accepts its key.
    pub PostRemoteTest(name): POST "/admin/v1/remotes/{name}/test",
        response: RemoteInfo, timeout: REMOTE_TIMEOUT;

    /// Removes a remote to which no bucket is replicated.
    pub DeleteRemote(name): DELETE "/admin/v1/remotes/{name}",
        response: Deleted;

    /// Shows the replication of all buckets.
    pub GetLinks: GET "/admin/v1/replication",
        response: LinkList;

    /// Shows the replication of a bucket.
    pub GetBucketLinks(bucket): GET "/admin/v1/replication/{bucket}",
        response: LinkList;

    /// Replicates a bucket: creates the destination, enables versioning on both sides, and adds a rule.
    pub PostReplicationRule(bucket): POST "/admin/v1/replication/{bucket}/rules",
        body: AddReplication, response: LinkList, timeout: REMOTE_TIMEOUT;

    /// Retries, resumes, repeats, repairs or ends a bucket's replication.
    pub PostLinkAction(bucket): POST "/admin/v1/replication/{bucket}",
        body: ChangeLinks, response: LinkList, timeout: REMOTE_TIMEOUT;

    /// Shows a page of the keys that keep failing.
    pub GetRetryQueue(bucket): GET "/admin/v1/replication/{bucket}/parked",
        query: RetryQueueQuery, response: ParkedPage;

    /// Compares a page of a bucket's keys with its copy, and records the faults. `accept` also needs `admin:ManageReplication`.
    pub PostComparison(bucket): POST "/admin/v1/replication/{bucket}/compare",
        body: CompareRequest, response: ComparePage, timeout: REMOTE_TIMEOUT;
}

/// How to reach another S3 store. It is stored as JSON, so new fields need defaults.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoteDefinition {
    /// A URL without a path.
    pub endpoint: String,
    /// The region to sign for until the store names another.
    pub region: Option<String>,
    /// The id of its access key.
    pub access_key: String,
    /// That key's secret.
    pub secret_key: String,
    /// Certificate authorities to trust besides the machine's, in PEM.
    pub ca_pem: Option<String>,
    /// The most bytes per second that each gateway sends to it.
    pub bandwidth: Option<u64>,
    /// Whether rules may replicate the deletion of versions for good.
    #[serde(default)]
    pub allows_version_deletes: bool,
}

/// Defines a remote.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddRemote {
    /// How to reach it.
    pub definition: RemoteDefinition,
    /// The accounts that may use it; `null`: all. Absent: those that may now, or `root` if it is new.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<Vec<String>>)]
    pub accounts: Option<Option<Vec<String>>>,
    /// Whether to replace a remote of the same name.
    #[serde(default)]
    pub replace: bool,
}

/// Tells a field that is `null` from one that is absent, which its default makes `None`.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// A remote without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoteInfo {
    /// Its name.
    pub name: String,
    /// Its URL.
    pub endpoint: String,
    /// Its region, if one was given.
    pub region: Option<String>,
    /// The id of its access key.
    pub access_key: String,
    /// The most bytes per second that each gateway sends to it.
    pub bandwidth: Option<u64>,
    /// Whether rules may replicate the deletion of versions for good.
    pub allows_version_deletes: bool,
    /// The accounts that may use it; `None`: all.
    pub accounts: Option<Vec<String>>,
    /// Why its definition cannot be read, and what to do. Then only its name and accounts are known.
    pub definition_error: Option<String>,
}

/// All remotes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RemoteList {
    /// By name.
    pub remotes: Vec<RemoteInfo>,
}

/// Adds a replication rule to a bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AddReplication {
    /// `REMOTE/BUCKET`, or `REMOTE` for a bucket of the same name.
    pub target: String,
    /// Only keys that begin with this.
    pub prefix: String,
    /// Only objects with all these tags. Delete markers are then left out.
    pub tags: BTreeMap<String, String>,
    /// Whether to leave out the versions that exist already.
    pub skip_existing: bool,
    /// Whether to leave out delete markers.
    pub skip_delete_markers: bool,
    /// Whether to replicate the deletion of versions for good.
    pub version_deletes: bool,
    /// The storage class of replicas.
    pub storage_class: Option<String>,
    /// The destination's KMS key for SSE-KMS objects.
    pub kms_key: Option<String>,
}

/// What to do with a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LinkAction {
    /// Try its parked keys now.
    Retry,
    /// Go on after a recovery.
    Resume,
    /// Look at every key again.
    Resync,
    /// Create the destination or enable its versioning again, and look at every key.
    Repair,
    /// Remove its rules. The copy stays.
    Remove,
}

/// An action on a bucket's links.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeLinks {
    /// What to do.
    pub action: LinkAction,
    /// `REMOTE` or `REMOTE/BUCKET`; `None`: all of them.
    pub target: Option<String>,
    /// With `remove`: only the rule that the link's `rules` describe in these words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
}

/// What a link is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LinkState {
    /// It looks at every key, and sends changes meanwhile.
    Copying,
    /// It sends changes.
    Following,
    /// It cannot go on, and keeps trying.
    Failing,
    /// It waits for an operator after a recovery, or for the upgrade of a destination that is too old.
    Paused,
}

/// What a rule without any limit selects.
pub const ALL_OBJECTS: &str = "all objects";

/// The replication of one bucket to one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkInfo {
    /// The bucket here.
    pub bucket: String,
    /// The remote.
    pub remote: String,
    /// The bucket there.
    pub target_bucket: String,
    /// What it is doing.
    pub state: LinkState,
    /// Whether the destination is a Ringfort, which keeps ids and dates; `None` until it has answered.
    #[serde(rename = "is_exact")]
    pub is_ringfort: Option<bool>,
    /// Every change that was acknowledged before this time has arrived. `None` while it copies, while a recovery has
    /// paused it, or after a clock has gone back.
    pub arrived_before_ms: Option<u64>,
    /// How far it is behind, apart from its parked keys.
    pub lag_ms: Option<u64>,
    /// How many keys a running copy has looked at.
    pub copied_keys: Option<u64>,
    /// How many keys keep failing.
    pub parked_keys: u64,
    /// Why it is failing or paused.
    pub error: Option<String>,
    /// Where its unsent events begin, including those of transfers under way; `None` if it has sent the whole log.
    #[serde(default)]
    pub next_unsent: Option<FeedPosition>,
    /// How many bytes wait, and for how long; `None`: the server's release does not say.
    #[serde(default)]
    pub backlog: Option<Backlog>,
    /// What is known about the copy; `None`: the server's release does not say.
    #[serde(default)]
    pub evidence: Option<CopyEvidence>,
    /// What each of its rules selects, in words. Nothing else is sent.
    #[serde(default)]
    pub rules: Vec<String>,
    /// Its state, as `replication show` prints it.
    #[serde(default)]
    pub summary: String,
    /// Whether `doctor` has a remedy for it, or its last check has failed.
    #[serde(default)]
    pub needs_action: bool,
}

impl LinkInfo {
    /// `REMOTE/BUCKET`.
    pub fn destination(&self) -> String {
        format!("{}/{}", self.remote, self.target_bucket)
    }

    /// Its state in words, without the error.
    pub fn sentence(&self) -> String {
        let mut parts = Vec::new();
        match self.state {
            LinkState::Failing => parts.push("FAILING".to_owned()),
            LinkState::Paused => parts.push("PAUSED".to_owned()),
            LinkState::Copying | LinkState::Following => {}
        }
        let evidence = self.evidence.clone().unwrap_or_default();
        if !evidence.faults.is_empty() {
            parts.push(format!("INCOMPLETE: {}", evidence.faults.sentence()));
        } else if self.state == LinkState::Following && evidence.error.is_some() {
            parts.push("NOT CONFIRMED".to_owned());
        }
        if evidence.is_shared {
            parts
                .push("SHARED: another bucket's objects of the same name replace these".to_owned());
        }
        let is_in_doubt = self.needs_repair()
            || evidence.is_shared
            || evidence.error.is_some()
            || evidence.gap_ms.is_some()
            || !evidence.faults.is_empty();
        let verb = if is_in_doubt {
            "was sent"
        } else {
            "has arrived"
        };
        match (self.arrived_before_ms, self.copied_keys) {
            (Some(ms), _) => parts.push(format!("everything before {} {verb}", moment(ms))),
            (None, _) if self.state == LinkState::Paused => {}
            (None, None) if self.state != LinkState::Copying => {
                parts.push("changes are waiting".to_owned())
            }
            (None, keys) => parts.push(format!("copying, {} keys so far", keys.unwrap_or(0))),
        }
        parts.extend(self.lag_ms.map(|ms| format!("lag {}", span(ms / 1_000))));
        parts.extend(self.backlog.as_ref().and_then(Backlog::sentence));
        if self.parked_keys > 0 {
            parts.push(format!("keys that keep failing: {}", self.parked_keys));
        }
        if evidence.gap_ms.is_some() || evidence.withholds_deletes {
            parts.push("DELETIONS MAY BE MISSING".to_owned());
        }
        if evidence.extra_keys > 0 {
            parts.push(format!(
                "keys whose current version there is not here: {}",
                evidence.extra_keys
            ));
        }
        parts.extend(self.limits());
        format!(
            "{} to {}: {}",
            self.bucket,
            self.destination(),
            parts.join("; ")
        )
    }

    /// What the rules limit the copy to, in words. `None` if one of them covers all objects.
    pub fn limits(&self) -> Option<String> {
        let is_limited = !self.rules.is_empty() && self.rules.iter().all(|it| it != ALL_OBJECTS);
        is_limited.then(|| format!("this covers only {}", self.rules.join(", and ")))
    }
}

/// Some links.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LinkList {
    /// By bucket and destination.
    pub links: Vec<LinkInfo>,
}

/// A key that keeps failing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ParkedKeyInfo {
    /// The key.
    pub key: String,
    /// Its changes from this time on may be missing at the destination.
    pub since_ms: u64,
    /// Why the last try failed.
    pub error: String,
}

/// Some keys that keep failing, in no useful order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ParkedPage {
    /// The keys.
    pub keys: Vec<ParkedKeyInfo>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// Asks for a page of a comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CompareRequest {
    /// `REMOTE/BUCKET`.
    pub target: String,
    /// The `next` of the previous page; `None` for the first.
    pub after: Option<String>,
    /// Whether to accept the faults that a copy cannot mend, and deletions that may be missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept: bool,
}

/// How consecutive keys compare.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ComparePage {
    /// How many keys the destination has, or should have.
    pub keys: u64,
    /// The keys that differ.
    pub differences: Vec<Difference>,
    /// The keys whose faults were accepted.
    #[serde(default)]
    pub accepted: Vec<String>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// A key that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Difference {
    /// The key.
    pub key: String,
    /// Its most serious difference.
    pub kind: DifferenceKind,
}

/// How a key differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceKind {
    /// The destination lacks a version that the rules select.
    Missing,
    /// Another version is current there.
    Current,
    /// The destination has versions that this bucket lacks.
    Extra,
    /// Older versions are in another order, because both sides wrote at once.
    Order,
}

impl DifferenceKind {
    /// Whether the destination could not stand in for this bucket.
    pub const fn is_fault(self) -> bool {
        matches!(self, Self::Missing | Self::Current)
    }
}

/// Selects a page of a link's retry queue.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RetryQueueQuery {
    /// `REMOTE/BUCKET`.
    pub target: String,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_accounts_are_neither_all_nor_none() {
        for accounts in [None, Some(None), Some(Some(Vec::new()))] {
            let request = AddRemote {
                definition: RemoteDefinition::default(),
                accounts: accounts.clone(),
                replace: true,
            };
            let json = serde_json::to_value(&request).unwrap();
            assert_eq!(json.get("accounts").is_some(), accounts.is_some());
            let read: AddRemote = serde_json::from_value(json).unwrap();
            assert_eq!(read.accounts, accounts);
        }
    }
}
