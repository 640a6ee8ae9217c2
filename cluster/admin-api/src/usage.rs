//! What takes a bucket's space, a page of keys at a time.

use crate::endpoints;
use crate::quota::UsageInfo;
use derive_more::AddAssign;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Counts the next versions or open uploads of a bucket, by folder.
    pub GetBucketUsage(name): GET "/admin/v1/buckets/{name}/usage",
        query: UsageQuery, response: UsagePage, timeout: Duration::from_secs(120);
}

/// Which keys to count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct UsageQuery {
    /// Only keys that begin with this.
    pub prefix: Option<String>,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

/// The counts of one page. The sums over all pages are the totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsagePage {
    /// By key, up to its first slash after the prefix. Keys without such a slash count under the prefix itself.
    pub prefixes: BTreeMap<String, PrefixUsage>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// What the keys with one prefix hold. Delete markers do not count.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, AddAssign,
)]
pub struct PrefixUsage {
    /// The versions that a listing of objects shows.
    pub current: UsageInfo,
    /// The versions that have been overwritten, or lie behind a delete marker.
    pub old: UsageInfo,
    /// The versions that have been deleted, but are kept for a snapshot.
    pub snapshots: UsageInfo,
    /// Open multipart uploads, and the bytes of their parts.
    pub uploads: UsageInfo,
}

impl PrefixUsage {
    /// The bytes of all four kinds.
    pub const fn bytes(&self) -> u64 {
        self.current.bytes + self.old.bytes + self.snapshots.bytes + self.uploads.bytes
    }
}
