//! Rewinds a versioned bucket to a point in time or to a snapshot, a page of keys at a time.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Rewinds a page of a bucket's keys to a point in time, or to a snapshot.
    pub PostBucketRewind: POST "/admin/v1/bucket-restore",
        body: BucketRestoreRequest, response: BucketRestorePage, timeout: BUCKET_RESTORE_TIMEOUT;
}

/// A page takes seconds, unless it has to copy a huge object.
pub const BUCKET_RESTORE_TIMEOUT: Duration = Duration::from_hours(48);

/// Which keys to rewind, and to when.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketRestoreRequest {
    /// The bucket.
    pub bucket: String,
    /// Milliseconds since 1970. Versions of exactly this time count. Leave it out with `snapshot`.
    #[serde(default)]
    pub to_ms: u64,
    /// The snapshot to return to, instead of a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// Only keys that begin with this.
    #[serde(default)]
    pub prefix: String,
    /// Whether to only report the changes.
    #[serde(default)]
    pub is_preview: bool,
    /// The `next` of the previous page; `None` for the first.
    pub after: Option<String>,
}

/// What became of some consecutive keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BucketRestorePage {
    /// The keys that got a new version.
    pub changes: Vec<KeyChange>,
    /// How many needed none.
    pub unchanged: u64,
    /// The keys that could not be rewound.
    pub failures: Vec<UnrestoredKey>,
    /// On the last page of a preview: the size of all copies.
    pub total_bytes: Option<u64>,
    /// On a last page: why the copies may not fit, or what follows from that.
    pub warning: Option<String>,
    /// A rewind to this time undoes the changes.
    pub undo_ms: Option<u64>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

impl BucketRestorePage {
    /// Adds a key that could not be rewound.
    pub fn fail(&mut self, key: String, reason: String, is_version_gone: bool) {
        self.failures.push(UnrestoredKey {
            key,
            reason,
            is_version_gone,
        });
    }
}

/// A version that a rewind adds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyChange {
    /// Its key.
    pub key: String,
    /// The version that it copies; `None` for a delete marker.
    pub version_id: Option<String>,
    /// Its size.
    pub bytes: u64,
}

/// A key that could not be rewound.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnrestoredKey {
    /// The key.
    pub key: String,
    /// Why.
    pub reason: String,
    /// Whether its version of that time is gone, or may be. Repeating the rewind does not help then.
    #[serde(default)]
    pub is_version_gone: bool,
}
