//! Which site accepts writes to a bucket, the switches between two sites, and what a deposed site never sent.

use crate::client::REMOTE_TIMEOUT;
use crate::endpoints;
use crate::figures::moment;
use crate::site::SITE_REMOTE;
use crate::step::{Step, StepSite};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Shows the buckets that have a role, or that another Ringfort replicates into.
    pub GetBucketRoles: GET "/admin/v1/failover",
        response: BucketRoleList;

    /// Makes copies read-only, names the way back, and lets the primary hand over to them.
    pub PostStandby: POST "/admin/v1/failover/standby",
        body: RoleChange, response: BucketRoleList, timeout: REMOTE_TIMEOUT;

    /// Hands buckets over to their copies without losing a write. Repeat it while it is waiting.
    pub PostHandover: POST "/admin/v1/failover/handover",
        body: RoleChange, response: Handover, timeout: REMOTE_TIMEOUT;

    /// Makes copies the primaries, without asking the other site.
    pub PostPromotion: POST "/admin/v1/failover/promote",
        body: RoleChange, response: BucketRoleList, timeout: REMOTE_TIMEOUT;

    /// Removes the roles of buckets, so that they accept both writes and replicas.
    pub PostRoleRemoval: POST "/admin/v1/failover/clear",
        body: RoleChange, response: BucketRoleList, timeout: REMOTE_TIMEOUT;

    /// Lists a page of the changes that the primary never got. `discard` also needs `admin:ManageReplication` and `admin:Recover`.
    pub PostUnsentPage(bucket): POST "/admin/v1/replication/{bucket}/unsent",
        body: UnsentRequest, response: UnsentPage, timeout: REMOTE_TIMEOUT;

    /// Reads a piece of a version in a bucket that another site has taken over.
    pub PostUnsentRead(bucket): POST "/admin/v1/replication/{bucket}/unsent/read",
        body: UnsentRead, response: UnsentBytes, timeout: REMOTE_TIMEOUT;

    /// Keeps what the primary never got, and makes a deposed bucket a secondary. The next switch back replicates it.
    pub PostUnsentKept(bucket): POST "/admin/v1/replication/{bucket}/unsent/keep",
        response: BucketRoleList;
}

/// Names buckets, and the other site.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RoleChange {
    /// One bucket. Give either this or `all`.
    pub bucket: Option<String>,
    /// Every bucket to which the change applies.
    pub all: bool,
    /// `REMOTE` or `REMOTE/BUCKET`; `None`: the one that the bucket's role or its only link names.
    pub peer: Option<String>,
    /// Only for a handover: switch even if clients could tell the paired sites apart.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Like `force`, but only for these accounts. All their writes must still arrive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub force_accounts: Vec<String>,
}

impl RoleChange {
    /// Whether the operator accepts that an account's clients can tell the sites apart.
    pub fn waives(&self, account: &str) -> bool {
        self.force || self.force_accounts.iter().any(|it| it == account)
    }

    /// Whether it switches a paired site as a whole, and so reverses the flow of identities and settings too.
    pub fn is_of_site(&self) -> bool {
        self.all && self.bucket.is_none() && self.peer.as_deref().is_none_or(|it| it == SITE_REMOTE)
    }
}

/// What a bucket accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BucketRoleKind {
    /// It has no role, and accepts both writes and replicas.
    Copy,
    /// It accepts writes, and no replicas.
    Primary,
    /// It accepts neither, and sends its last changes.
    HandingOver,
    /// It accepts replicas, and no writes.
    Secondary,
    /// The same, but it may hold changes that the primary never got.
    Deposed,
    /// It has handed over to another kind of store.
    Retired,
}

/// A bucket's part in a pair of sites. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BucketRoleInfo {
    /// The bucket here.
    pub bucket: String,
    /// What it accepts.
    pub role: BucketRoleKind,
    /// How many switches it knows of.
    pub term: u64,
    /// The other site's bucket, as `REMOTE/BUCKET`.
    pub peer: Option<String>,
    /// When it got this role.
    pub since_ms: Option<u64>,
    /// Every change that the other site acknowledged before this time, by that site's clocks, is here. `None`: unknown.
    pub complete_before_ms: Option<u64>,
    /// Whether the other site's rules leave out some changes. The time does not cover those.
    pub is_partial: bool,
    /// For how long no primary has reported, unless this is the primary.
    pub silent_ms: Option<u64>,
    /// Whether it is the primary, and another site claims a later term.
    pub is_contested: bool,
    /// What a deposed bucket never sent.
    pub unsent: Option<UnsentCount>,
}

/// How much a deposed bucket never sent. Its layout is on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnsentCount {
    /// Objects, delete markers, and changes of tags or locks.
    pub changes: u64,
    /// The size of those objects.
    pub bytes: u64,
    /// Whether every key has been compared.
    pub is_complete: bool,
    /// Why the comparison cannot go on.
    pub error: Option<String>,
}

impl UnsentCount {
    /// The count in words.
    pub fn sentence(&self) -> String {
        let so_far = match self.is_complete {
            true => "",
            false => " so far; the comparison has not ended",
        };
        let (changes, bytes) = (self.changes, self.bytes);
        format!("changes that were never sent: {changes} ({bytes} bytes){so_far}")
    }
}

impl BucketRoleInfo {
    /// The role in words.
    pub fn sentence(&self) -> String {
        let peer = self.peer.as_deref().unwrap_or("the other site");
        let mut parts = vec![match self.role {
            BucketRoleKind::Copy => "a copy without a role".to_owned(),
            BucketRoleKind::Primary => "leader".to_owned(),
            BucketRoleKind::HandingOver => format!("read-only, handing over to {peer}"),
            BucketRoleKind::Secondary => format!("read-only follower of {peer}"),
            BucketRoleKind::Deposed => format!("read-only, because {peer} HAS TAKEN OVER"),
            BucketRoleKind::Retired => format!("read-only, handed over to {peer}"),
        }];
        match (self.complete_before_ms, self.role) {
            (_, BucketRoleKind::HandingOver | BucketRoleKind::Retired) => {}
            (Some(ms), _) => parts.push(format!(
                "has everything that {peer} acknowledged before {}",
                moment(ms)
            )),
            (None, _) => parts.push("it is not known up to when the copy is complete".to_owned()),
        }
        if self.is_partial {
            parts.push("the rules there leave out some changes".to_owned());
        }
        if self.is_contested {
            parts.push("ANOTHER SITE CLAIMS THE LEAD".to_owned());
        }
        parts.extend(self.unsent.as_ref().map(UnsentCount::sentence));
        format!("{}: {}", self.bucket, parts.join("; "))
    }
}

/// The roles of some buckets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BucketRoleList {
    /// By bucket.
    pub roles: Vec<BucketRoleInfo>,
}

/// How far a planned switch has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HandoverOutcome {
    /// The other site accepts writes.
    Done,
    /// The copy is catching up.
    #[default]
    Waiting,
    /// Something holds it up.
    Blocked,
}

/// The result of one try at a planned switch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Handover {
    /// How far it has got.
    pub outcome: HandoverOutcome,
    /// What it waits for, with the steps in words. One that is done has this only if it has left buckets behind.
    pub why: Option<String>,
    /// What to do before the next try.
    #[serde(default)]
    pub steps: Vec<Step>,
    /// For how long this try has stopped writes.
    pub paused_ms: Option<u64>,
    /// In a switch of all buckets, those that are not replicated there, and still accept writes here.
    pub staying: Vec<String>,
    /// Whether it is blocked until an operator acts.
    #[serde(default)]
    pub is_refused: bool,
    /// What clients may notice after the switch.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The buckets that have a role by now.
    pub roles: Vec<BucketRoleInfo>,
}

/// Asks for a page of unsent changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UnsentRequest {
    /// The `next` of the previous page; `None` for the first.
    pub after: Option<String>,
    /// Whether to delete the page's objects and delete markers for good, and to take the leader's tags, locks and ACLs.
    pub discard: bool,
    /// Selects the kept copies instead: versions that were erased only at the leader of the pair.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub erased: bool,
    /// Selects locks instead: those that differ from the leader's. `discard` then takes the leader's lock, and deletes nothing.
    /// With `erased`, or if the pair replicates erasures, it also selects the locks of kept copies, which `discard` lifts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub locks: bool,
    /// Limits `locks` to this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Limits `locks` to this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
    /// Whether the caller has saved all kept copies. Discarding them needs this or `saved`, because the leader may have lost some.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_saved: bool,
    /// The receipts of the keys that the caller has saved. No other key is discarded, so prefer it to `is_saved`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved: Option<Vec<String>>,
}

/// What ends a difference between the locks of a bucket and those of its copy.
pub fn lock_steps(bucket: &str) -> Vec<Step> {
    let text = format!(
        "Run `ringfort replication unsent {bucket} --locks --discard` to accept the leader's locks. Without `--discard`, it only lists them; `--key` and `--version-id` select some."
    );
    vec![StepSite::Follower.run(text).giving_up_data()]
}

/// What the primary never got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UnsentKind {
    /// An object.
    Object,
    /// A delete marker.
    DeleteMarker,
    /// The latest tags, retention, legal hold or ACL of a version that it has.
    Labels,
}

/// A change that the primary never got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnsentChange {
    /// Its key.
    pub key: String,
    /// Its version.
    pub version_id: String,
    /// What it is.
    pub kind: UnsentKind,
    /// The version's date, in milliseconds since 1970.
    pub modified_ms: u64,
    /// The bytes that were not sent.
    pub size: u64,
    /// Identifies all listed changes of its key, or the two locks of its version.
    #[serde(default)]
    pub receipt: String,
    /// For a request with `locks`: the lock at each site, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locks: Option<String>,
    /// Why it could not be discarded.
    pub error: Option<String>,
}

/// The unsent changes of consecutive keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UnsentPage {
    /// By key, oldest first.
    pub changes: Vec<UnsentChange>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// Names a piece of a version.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UnsentRead {
    /// Its key.
    pub key: String,
    /// Its version.
    pub version_id: String,
    /// Where the piece begins.
    pub offset: u64,
}

/// Up to 4 MiB of a version.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct UnsentBytes {
    /// The bytes, in Base64. Empty at the version's end.
    pub base64: String,
}
