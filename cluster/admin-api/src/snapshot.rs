//! A bucket's snapshots and their schedule; what it showed earlier, and what has changed since.

use crate::endpoints;
use crate::quota::UsageInfo;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Lists a bucket's snapshots, with their schedule.
    pub GetSnapshots(name): GET "/admin/v1/buckets/{name}/snapshots",
        response: SnapshotList;

    /// Takes a snapshot.
    pub PostSnapshot(name): POST "/admin/v1/buckets/{name}/snapshots",
        body: CreateSnapshot, response: SnapshotInfo, status: CREATED;

    /// Shows a snapshot.
    pub GetSnapshot(name, snapshot): GET "/admin/v1/buckets/{name}/snapshots/{snapshot}",
        response: SnapshotInfo;

    /// Deletes a snapshot. Its versions stay, but nothing protects them any more.
    pub DeleteSnapshot(name, snapshot): DELETE "/admin/v1/buckets/{name}/snapshots/{snapshot}",
        response: SnapshotList;

    /// Sets the schedule of a bucket's snapshots.
    pub PutSnapshotSchedule(name): PUT "/admin/v1/buckets/{name}/snapshot-schedule",
        body: SnapshotSchedule, response: SnapshotList;

    /// Ends the schedule. Its snapshots stay.
    pub DeleteSnapshotSchedule(name): DELETE "/admin/v1/buckets/{name}/snapshot-schedule",
        response: SnapshotList;

    /// Adds a lifecycle rule that expires the older versions that no snapshot holds.
    pub PutSnapshotExpiry(name): PUT "/admin/v1/buckets/{name}/snapshot-expiry",
        body: OlderVersionExpiry, response: SnapshotList;

    /// Ends the hold that a recovery has put on a bucket's versions.
    pub DeleteSnapshotHold(name): DELETE "/admin/v1/buckets/{name}/snapshot-hold",
        response: SnapshotList;

    /// Counts what each snapshot shows and holds among the next keys.
    pub GetSnapshotSpace(name): GET "/admin/v1/buckets/{name}/snapshot-space",
        query: SpaceQuery, response: SpacePage, timeout: PAGE_TIMEOUT;

    /// Compares the next keys of a bucket at two points of its history.
    pub GetBucketDiff(name): GET "/admin/v1/buckets/{name}/diff",
        query: DiffQuery, response: DiffPage, timeout: PAGE_TIMEOUT;

    /// Lists the next objects and folders that a bucket showed at an earlier time.
    pub GetBucketPast(name): GET "/admin/v1/buckets/{name}/past",
        query: PastQuery, response: PastPage, timeout: PAGE_TIMEOUT;
}

/// A page takes seconds, unless one key has very many versions.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// A bucket's snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnapshotList {
    /// The oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// Their schedule, if there is one.
    pub schedule: Option<SnapshotSchedule>,
    /// When the schedule takes the next one, in milliseconds since 1970.
    pub next_ms: Option<u64>,
    /// Why no snapshot can be taken now, with the remedy.
    pub obstacle: Option<String>,
    /// Whether a lifecycle rule expires the older versions of every key. Otherwise they pile up.
    pub expires_older_versions: bool,
    /// Whether a recovery may have lost snapshots, so that their versions are held until an operator ends the hold.
    pub has_recovery_hold: bool,
}

impl SnapshotList {
    /// Whether the bucket has snapshots or a schedule.
    pub const fn is_in_use(&self) -> bool {
        !self.snapshots.is_empty() || self.schedule.is_some()
    }
}

/// The buckets that have snapshots, a schedule or a hold, by name. Otherwise why they could not be read.
pub type SnapshotEvidence = Result<Vec<(String, SnapshotList)>, String>;

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnapshotInfo {
    /// Its name.
    pub name: String,
    /// The name under which S3 clients read it as a bucket.
    pub alias: String,
    /// When it was taken, in milliseconds since 1970.
    pub created_ms: u64,
    /// Whether it can no longer change. Until then, a write that was under way when it was taken may still join it.
    pub is_final: bool,
    /// Whether the schedule took it, and will delete it.
    pub is_scheduled: bool,
    /// Whether the bucket was receiving replicas, which arrive in no order across keys.
    #[serde(default)]
    pub is_of_copy: bool,
    /// If so: it lacks no write that the source had acknowledged before this time. `None` if no such time is known.
    pub complete_before_ms: Option<u64>,
}

/// A snapshot to take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CreateSnapshot {
    /// Lowercase letters, digits and single hyphens; `None`: the date and time.
    pub name: Option<String>,
}

/// How often snapshots are taken, and how many of them stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSchedule {
    /// The time between two snapshots: 10 seconds to 366 days.
    pub every_seconds: u64,
    /// How many of the schedule's own snapshots stay: 1 to 250.
    pub keep: u16,
}

impl SnapshotSchedule {
    const EVERY_SECONDS_MIN: u64 = 10;
    const EVERY_SECONDS_MAX: u64 = 366 * 86_400;
    /// The next snapshot is taken before the oldest goes, so the bucket needs room for more.
    const KEEP_MAX: u16 = 250;

    /// Checks the limits.
    ///
    /// # Errors
    /// A sentence that names the limit.
    pub fn check(&self) -> Result<(), String> {
        let (min, max) = (Self::EVERY_SECONDS_MIN, Self::KEEP_MAX);
        if !(min..=Self::EVERY_SECONDS_MAX).contains(&self.every_seconds) {
            Err(format!(
                "the time between snapshots must be {min} seconds to 366 days"
            ))
        } else if !(1..=max).contains(&self.keep) {
            Err(format!("a schedule keeps 1 to {max} snapshots"))
        } else {
            Ok(())
        }
    }
}

/// When older versions expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OlderVersionExpiry {
    /// This many days after they were replaced.
    pub days: u32,
}

/// Where to continue counting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SpaceQuery {
    /// The `next` of the previous page.
    pub after: Option<String>,
}

/// What the snapshots show and hold among some consecutive keys. The sums over all pages are the totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpacePage {
    /// The oldest first.
    pub snapshots: Vec<SnapshotSpace>,
    /// The versions that are no longer current, and that any snapshot shows.
    pub held: UsageInfo,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

impl SpacePage {
    /// Adds the page that follows. A snapshot that only one of them has was taken or deleted meanwhile, and is left out.
    pub fn add(&mut self, page: Self) {
        self.snapshots.retain_mut(|total| {
            let Some(more) = page.snapshots.iter().find(|it| it.name == total.name) else {
                return false;
            };
            total.shown += more.shown;
            total.held += more.held;
            total.exclusive += more.exclusive;
            true
        });
        self.held += page.held;
        self.next = page.next;
    }
}

/// What one snapshot shows and holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnapshotSpace {
    /// The snapshot.
    pub name: String,
    /// Its objects.
    pub shown: UsageInfo,
    /// Those that the bucket has replaced or deleted since.
    pub held: UsageInfo,
    /// Those of them that no other snapshot shows. They can expire once this one is deleted.
    pub exclusive: UsageInfo,
}

/// Two points in a bucket's history. Give either `from` or `from_ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct DiffQuery {
    /// The snapshot to start from.
    pub from: Option<String>,
    /// The time to start from, in milliseconds since 1970.
    pub from_ms: Option<u64>,
    /// The snapshot to compare it with; without one, the present.
    pub to: Option<String>,
    /// Only keys that begin with this.
    pub prefix: Option<String>,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

/// The differences among some consecutive keys. A page without any need not be the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiffPage {
    /// In the order of their keys.
    pub changes: Vec<KeyDifference>,
    /// The keys whose version at `from_ms` is gone, or may be. `changes` judges them by the versions that are left.
    #[serde(default)]
    pub unknown: Vec<String>,
    /// How many objects are the same at both points.
    pub unchanged: u64,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// A key that shows different versions at two points.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyDifference {
    /// The key.
    pub key: String,
    /// What happened to it.
    pub kind: KeyChangeKind,
    /// Its object at the first point.
    pub from: Option<ShownVersion>,
    /// Its object at the second point.
    pub to: Option<ShownVersion>,
}

/// What happened to a key between two points.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyChangeKind {
    /// Only the second point has an object.
    Added,
    /// They have different versions, possibly with the same content.
    Changed,
    /// Only the first point has an object.
    Deleted,
}

/// The version that a key shows at some point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShownVersion {
    /// Its id, with which S3 clients read it.
    pub version_id: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Its ETag, without quotes.
    pub etag: String,
}

/// A folder at an earlier time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PastQuery {
    /// Milliseconds since 1970. Versions of exactly this time count.
    pub at_ms: u64,
    /// Only keys that begin with this. Those with a further slash are grouped into folders.
    pub prefix: Option<String>,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

/// What some consecutive keys showed, as far as their remaining versions tell. An empty page need not be the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastPage {
    /// In the order of their keys.
    pub objects: Vec<PastObject>,
    /// The folders that held an object, each with the prefix and a final slash.
    pub folders: Vec<String>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// An object at an earlier time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastObject {
    /// Its key.
    pub key: String,
    /// Its version of that time.
    pub version: ShownVersion,
    /// What has happened to it since; `None` if that version is still current.
    pub since: Option<KeyChangeKind>,
}
