//! Remotes, and the replication of buckets to them.

use crate::client::{AdminClient, AdminError, segment};
use crate::figures::{moment, span};
use crate::message::Deleted;
use http::Method;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use utoipa::ToSchema;

/// `GET` lists the remotes.
pub const REMOTES_PATH: &str = "/admin/v1/remotes";
/// `GET` lists the links.
pub const REPLICATION_PATH: &str = "/admin/v1/replication";

/// For requests that wait for a remote, which is retried for up to three minutes.
const REMOTE_TIMEOUT: Duration = Duration::from_mins(5);

/// How to reach another S3 store. It is stored as JSON, so new fields need defaults.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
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
    /// The target's KMS key for SSE-KMS objects.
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
    /// It waits for an operator after a recovery.
    Paused,
}

/// The replication of one bucket to one target.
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
    /// Whether the target is a Ringfort, which keeps ids and dates; `None` until it has answered.
    pub is_exact: Option<bool>,
    /// Every change that was acknowledged before this time has arrived. `None` while it copies or is paused.
    pub arrived_before_ms: Option<u64>,
    /// How far it is behind, apart from its parked keys.
    pub lag_ms: Option<u64>,
    /// How many keys a running copy has looked at.
    pub copied_keys: Option<u64>,
    /// How many keys keep failing.
    pub parked_keys: u64,
    /// Why it is failing or paused.
    pub error: Option<String>,
}

impl LinkInfo {
    /// `REMOTE/BUCKET`.
    #[must_use]
    pub fn target(&self) -> String {
        format!("{}/{}", self.remote, self.target_bucket)
    }

    /// Its state in words, without the error.
    #[must_use]
    pub fn sentence(&self) -> String {
        let mut parts = Vec::new();
        match self.state {
            LinkState::Failing => parts.push("FAILING".to_owned()),
            LinkState::Paused => parts.push("PAUSED".to_owned()),
            LinkState::Copying | LinkState::Following => {}
        }
        match (self.arrived_before_ms, self.copied_keys) {
            (Some(ms), _) => parts.push(format!("everything before {} has arrived", moment(ms))),
            (None, _) if self.state == LinkState::Paused => {}
            (None, keys) => parts.push(format!("copying, {} keys so far", keys.unwrap_or(0))),
        }
        parts.extend(self.lag_ms.map(|ms| format!("lag {}", span(ms / 1_000))));
        if self.parked_keys > 0 {
            parts.push(format!("keys that keep failing: {}", self.parked_keys));
        }
        format!("{} to {}: {}", self.bucket, self.target(), parts.join("; "))
    }
}

/// Some links.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LinkList {
    /// By bucket and target.
    pub links: Vec<LinkInfo>,
}

/// A key that keeps failing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ParkedKeyInfo {
    /// The key.
    pub key: String,
    /// Its changes from this time on may be missing at the target.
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
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CompareRequest {
    /// `REMOTE/BUCKET`.
    pub target: String,
    /// The `next` of the previous page; `None` for the first.
    pub after: Option<String>,
}

/// How consecutive keys compare.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ComparePage {
    /// How many keys either side has.
    pub keys: u64,
    /// Those that differ.
    pub differences: Vec<Difference>,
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
    /// The target lacks a version that the rules select.
    Missing,
    /// Another version is current there.
    Current,
    /// The target has versions that this bucket lacks.
    Extra,
    /// Older versions are in another order, because both sides wrote at once.
    Order,
}

impl DifferenceKind {
    /// Whether the target could not stand in for this bucket.
    #[must_use]
    pub const fn is_fault(self) -> bool {
        matches!(self, Self::Missing | Self::Current)
    }
}

impl AdminClient {
    /// Tests and defines a remote.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn add_remote(
        &self,
        name: &str,
        request: &AddRemote,
    ) -> Result<RemoteInfo, AdminError> {
        let path = format!("{REMOTES_PATH}/{}", segment(name));
        self.patient().call(Method::PUT, &path, Some(request)).await
    }

    /// All remotes.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn remotes(&self) -> Result<RemoteList, AdminError> {
        self.call(Method::GET, REMOTES_PATH, None::<&()>).await
    }

    /// Tests a remote.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn test_remote(&self, name: &str) -> Result<RemoteInfo, AdminError> {
        let path = format!("{REMOTES_PATH}/{}/test", segment(name));
        self.patient().call(Method::POST, &path, None::<&()>).await
    }

    /// Removes a remote.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn remove_remote(&self, name: &str) -> Result<Deleted, AdminError> {
        let path = format!("{REMOTES_PATH}/{}", segment(name));
        self.call(Method::DELETE, &path, None::<&()>).await
    }

    /// The links of one bucket, or of all.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn links(&self, bucket: Option<&str>) -> Result<LinkList, AdminError> {
        let path = bucket.map_or(REPLICATION_PATH.to_owned(), |it| path(it, ""));
        self.call(Method::GET, &path, None::<&()>).await
    }

    /// Adds a rule, and returns the bucket's links.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn add_replication(
        &self,
        bucket: &str,
        request: &AddReplication,
    ) -> Result<LinkList, AdminError> {
        self.patient()
            .call(Method::POST, &path(bucket, "/rules"), Some(request))
            .await
    }

    /// Carries out an action, and returns the bucket's links.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn change_links(
        &self,
        bucket: &str,
        request: &ChangeLinks,
    ) -> Result<LinkList, AdminError> {
        self.call(Method::POST, &path(bucket, ""), Some(request))
            .await
    }

    /// A page of a link's parked keys.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn parked_keys(
        &self,
        link: &LinkInfo,
        after: &str,
    ) -> Result<ParkedPage, AdminError> {
        let (target, after) = (segment(&link.target()), segment(after));
        let rest = format!("/parked?target={target}&after={after}");
        self.call(Method::GET, &path(&link.bucket, &rest), None::<&()>)
            .await
    }

    /// Compares a page of keys.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn compare_replica(
        &self,
        bucket: &str,
        request: &CompareRequest,
    ) -> Result<ComparePage, AdminError> {
        self.patient()
            .call(Method::POST, &path(bucket, "/compare"), Some(request))
            .await
    }

    pub(crate) fn patient(&self) -> Self {
        let mut client = self.clone();
        client.timeout = REMOTE_TIMEOUT;
        client
    }
}

fn path(bucket: &str, rest: &str) -> String {
    format!("{REPLICATION_PATH}/{}{rest}", segment(bucket))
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
