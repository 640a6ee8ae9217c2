//! Rate limits.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Sets the rate limit that all keys and sessions of an account share.
    pub PutAccountRateLimit(name): PUT "/admin/v1/accounts/{name}/limit",
        body: RateLimitInfo, response: RateLimitInfo;

    /// Sets a bucket's rate limit.
    pub PutBucketRateLimit(name): PUT "/admin/v1/buckets/{name}/limit",
        body: RateLimitInfo, response: RateLimitInfo;

    /// Sets an access key's rate limit.
    pub PutKeyRateLimit(id): PUT "/admin/v1/keys/{id}/limit",
        body: RateLimitInfo, response: RateLimitInfo;
}

/// How much may pass in a second, through each gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RateLimitInfo {
    /// Requests; `None`: any number.
    #[serde(default)]
    pub requests: Option<u64>,
    /// Bytes of bodies, in both directions; `None`: any number.
    #[serde(default)]
    pub bytes: Option<u64>,
}
