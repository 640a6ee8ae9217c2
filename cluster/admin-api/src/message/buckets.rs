//! What the admin API says about buckets.

use super::Deleted;
use crate::endpoints;
use crate::policy::PublicAccess;
use crate::quota::{QuotaInfo, UsageInfo};
use crate::rate_limit::RateLimitInfo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists buckets with their usage and limits.
    pub GetBuckets: GET "/admin/v1/buckets",
        response: BucketList;

    /// Shows a bucket's usage and limits.
    pub GetBucket(name): GET "/admin/v1/buckets/{name}",
        response: BucketInfo;

    /// Creates a bucket with a chosen number of shards.
    pub PostBucket: POST "/admin/v1/buckets",
        body: CreateBucket, response: BucketInfo, status: CREATED;

    /// Deletes an empty bucket, whatever its policy says.
    pub DeleteBucket(name): DELETE "/admin/v1/buckets/{name}",
        response: Deleted;
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BucketInfo {
    /// Its name.
    pub name: String,
    /// Its id: recreating the name gives a new one.
    pub id: String,
    /// The account that owns it.
    pub owner: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The generation of its rules.
    pub generation: u64,
    /// Its index shards.
    pub shards: u16,
    /// How much it holds; `None`: the nodes are still counting.
    #[serde(default)]
    pub usage: Option<UsageInfo>,
    /// How much it may hold.
    #[serde(default)]
    pub quota: QuotaInfo,
    /// How much all buckets of its account may hold together. Lists leave it out.
    #[serde(default)]
    pub account_quota: Option<QuotaInfo>,
    /// What it allows without signing in; `None`: the caller may not read its policy.
    #[serde(default)]
    pub public_access: Option<PublicAccess>,
    /// Rate limits.
    #[serde(default)]
    pub rate_limit: RateLimitInfo,
    /// Which of its new objects are compressed: `off`, `on` or `encrypted-too`; `None`: the release cannot compress.
    #[serde(default)]
    pub compression: Option<String>,
    /// By how much compression has shrunk the bytes of `usage`, before redundancy; `None`: that is not known.
    #[serde(default)]
    pub saved_bytes: Option<u64>,
    /// What is special about it, as far as the caller may read its settings: `public`, `website`, `versioned`, `locked`,
    /// `encrypted`, `replicated`, `has-replicas`, `sends-events`, `importing`, `read-only`.
    #[serde(default)]
    pub traits: Vec<String>,
}

/// The buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BucketList {
    /// By name.
    pub buckets: Vec<BucketInfo>,
}

/// Create a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateBucket {
    /// Its name.
    pub name: String,
    /// The account that owns it; `None`: `root`.
    #[serde(default)]
    pub owner: Option<String>,
    /// How many shards its keys are divided into, from 1 to 256; `None`: 16.
    #[serde(default)]
    pub shards: Option<u16>,
    /// Which of its objects are compressed: `off`, `on` or `encrypted-too`; `None`: the store's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<String>,
}
