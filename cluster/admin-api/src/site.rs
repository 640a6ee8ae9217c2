//! A pair of sites, of which one follows the other's buckets, settings and identities.

use crate::client::REMOTE_TIMEOUT;
use crate::endpoints;
use crate::snapshot::SnapshotSchedule;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

/// The remote that leads to the paired site. It is offered to no account.
pub const SITE_REMOTE: &str = "peer-site";
/// Begins the name of a difference that only notes that the leader's change has replaced the follower's.
pub const REPLACED: &str = "replaced/";

endpoints! {
    /// Shows whether this site leads or follows another, and what differs.
    pub GetSite: GET "/admin/v1/site",
        response: SiteStatus;

    /// Consents to follow whoever presents the invitation. That site then decides who has access here.
    pub PostSiteInvitation: POST "/admin/v1/site/invitation",
        body: InviteSite, response: SiteInvitation, timeout: REMOTE_TIMEOUT;

    /// Makes another site follow this one, or changes how it does.
    pub PutSite: PUT "/admin/v1/site",
        body: AddSite, response: SiteStatus, timeout: REMOTE_TIMEOUT;

    /// Compares both sites now, sends what the follower lacks, and links some buckets. Repeat it while buckets are unlinked.
    pub PostSiteSync: POST "/admin/v1/site/sync",
        body: SyncSite, response: SiteStatus, timeout: REMOTE_TIMEOUT;

    /// Sets the schedule of snapshots for all buckets that follow the other site. That site cannot change it.
    pub PutSiteSchedule: PUT "/admin/v1/site/schedule",
        body: SnapshotSchedule, response: SiteStatus;

    /// Ends that schedule. Its snapshots stay.
    pub DeleteSiteSchedule: DELETE "/admin/v1/site/schedule",
        response: SiteStatus;

    /// Consents to mirror the paired site's locks: while this site follows, the leader may shorten or bypass governance retentions here.
    pub PutSiteMirror: PUT "/admin/v1/site/mirror",
        response: SiteStatus;

    /// Withdraws that consent.
    pub DeleteSiteMirror: DELETE "/admin/v1/site/mirror",
        response: SiteStatus;

    /// Ends the pairing at this site, or withdraws an invitation. Buckets, objects and identities stay.
    pub DeleteSite: DELETE "/admin/v1/site",
        response: SiteStatus, timeout: REMOTE_TIMEOUT;
}

/// What becomes of the identities and buckets that only the follower has. Its layout is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ExistingItems {
    /// They stay.
    Keep,
    /// Identities are removed. So are empty buckets; the others are closed.
    Remove,
}

/// The consent to follow.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct InviteSite {
    /// Needed if the site has objects, or any identity besides one access key.
    pub existing: Option<ExistingItems>,
}

/// What the leading site needs to reach the follower.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct SiteInvitation {
    /// The secret of the pair, for as long as it lasts.
    pub invitation: String,
}

/// How two sites reach each other, and what follows. Its layout is on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SiteOptions {
    /// The other site's S3 endpoint, as this site's gateways reach it.
    pub peer_url: String,
    /// This site's S3 endpoint, as the other's gateways reach it.
    pub own_url: String,
    /// Certificate authorities to trust for both, besides the machine's, in PEM.
    pub ca_pem: Option<String>,
    /// The most bytes per second that each gateway sends to the other site.
    pub bandwidth: Option<u64>,
    /// Whether the deletion of versions for good is replicated.
    pub version_deletes: bool,
    /// Buckets that do not follow. A `*` at the end stands for any rest of the name.
    pub exclude: Vec<String>,
}

impl SiteOptions {
    /// Whether a bucket is left out.
    pub fn excludes(&self, bucket: &str) -> bool {
        let mut patterns = self.exclude.iter();
        patterns.any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => bucket.starts_with(prefix),
            None => bucket == pattern,
        })
    }
}

/// The fields of [`SiteOptions`] that a request states.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StatedOptions(Map<String, Value>);

impl From<SiteOptions> for StatedOptions {
    fn from(options: SiteOptions) -> Self {
        Self(json!(options).as_object().cloned().unwrap_or_default())
    }
}

impl StatedOptions {
    /// Takes what they omit from `earlier`.
    ///
    /// # Errors
    /// If a field is unknown, or has the wrong type.
    pub fn over(&self, earlier: SiteOptions) -> serde_json::Result<SiteOptions> {
        let Self(mut all) = earlier.into();
        all.extend(self.0.clone());
        serde_json::from_value(all.into())
    }
}

/// Pairs this site with a follower.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddSite {
    /// The follower's invitation; `None` keeps the current follower.
    #[serde(default)]
    pub invitation: Option<String>,
    /// An omitted option keeps its value. In a new pair, erasures follow.
    #[schema(value_type = SiteOptions)]
    pub options: StatedOptions,
    /// Whether erasures may begin to follow only with a schedule of snapshots at both sites. A new follower and this site get
    /// one if they have none. An existing follower without one refuses.
    #[serde(default = "yes")]
    pub requires_schedule: bool,
}

const fn yes() -> bool {
    true
}

/// Asks for a comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SyncSite {
    /// Whether to undo the changes to settings that were made at the follower. Changes to rights stay.
    pub overwrite: bool,
    /// With `overwrite`: the keys, identities and buckets whose changes are undone too, named as in the differences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revive: Vec<String>,
    /// At the follower, in place of a comparison: a bucket that has the name of another one at the leader. It is closed, and moves
    /// to a new name with all that it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_aside: Option<String>,
}

/// This site's part in a pair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteStatus {
    /// The id of this cluster.
    pub cluster_id: String,
    /// `None`: it is not paired, and has invited nobody.
    pub site: Option<SiteInfo>,
    /// The schedule of snapshots for the buckets here that follow the other site.
    pub schedule: Option<SnapshotSchedule>,
    /// Whether this site's consent to mirror the other's locks is in force. It is not while this site has no schedule.
    #[serde(default)]
    pub is_mirror: bool,
}

/// Which way identities and settings flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SiteRole {
    /// It waits for a site that has its invitation.
    Invited,
    /// It sends them, and accepts none.
    Leading,
    /// It accepts them.
    Following,
}

/// A paired site. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteInfo {
    /// Which way identities and settings flow.
    pub role: SiteRole,
    /// How many switches it knows of.
    pub term: u64,
    /// The id of the other cluster.
    pub peer_cluster_id: Option<String>,
    /// How the sites reach each other, and what follows.
    pub options: SiteOptions,
    /// Whether it has lost some of its past, by a recovery or a rollback. Nothing flows until it is paired again.
    pub is_rolled_back: bool,
    /// When the last complete comparison ended.
    pub compared_ms: Option<u64>,
    /// How long ago that was, or else the pairing. `None` if that time is in the future.
    pub age_ms: Option<u64>,
    /// How often the sites are compared while nothing changes.
    pub compare_every_ms: u64,
    /// Why the leader's last attempt failed. A follower learns only of a rollback.
    pub error: Option<String>,
    /// How many buckets follow.
    pub buckets: u64,
    /// How many of them still wait for their link.
    pub buckets_unlinked: u64,
    /// How many keys, users, groups, roles, policies and quotas of accounts follow.
    pub identities: u64,
    /// What differs, the problems first: at most 100.
    pub differences: Vec<SiteDifference>,
    /// How many further differences there are.
    pub differences_omitted: u64,
}

/// Why the follower differs. Its layout is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SiteDifferenceKind {
    /// The follower has something else under this name, which must stay.
    Conflict,
    /// It was changed at the follower, perhaps while that site still led.
    Changed,
    /// The leader cannot read it, or the follower has refused it.
    Refused,
    /// The copy of a bucket that no longer follows. The site keeps it closed because it holds objects or snapshots.
    Closed,
    /// Only the follower has it.
    Own,
}

impl SiteDifferenceKind {
    /// Whether clients would miss something at the follower.
    pub const fn is_problem(self) -> bool {
        matches!(self, Self::Conflict | Self::Changed | Self::Refused)
    }
}

/// Something that is not the same at both sites. Its layout is on disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct SiteDifference {
    /// Why it differs.
    pub kind: SiteDifferenceKind,
    /// Such as `key/ID`, `identity/ACCOUNT/user/NAME`, `account/NAME`, `bucket/NAME` or `settings/BUCKET`.
    /// `replaced/ITEM` notes that both sites had changed the item. Its kind is `changed` if a revocation may be lost, or else `own`.
    pub name: String,
    /// The reason for a refusal. For a change: `deleted`, `disabled` or `edited`. Otherwise empty.
    pub detail: String,
}
