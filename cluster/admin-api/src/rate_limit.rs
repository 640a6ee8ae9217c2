//! Rate limits.

use crate::client::{AdminClient, AdminError, segment};
use crate::message::{BUCKETS_PATH, KEYS_PATH};
use http::Method;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What follows the path of an access key or a bucket: PUT sets its rate limit.
pub const RATE_LIMIT_PATH: &str = "limit";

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

impl AdminClient {
    /// Gives an access key a rate limit in place of the one that it has; answers the new one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_key_rate_limit(
        &self,
        access_key: &str,
        limit: &RateLimitInfo,
    ) -> Result<RateLimitInfo, AdminError> {
        let path = format!("{KEYS_PATH}/{}/{RATE_LIMIT_PATH}", segment(access_key));
        self.call(Method::PUT, &path, Some(limit)).await
    }

    /// Gives a bucket a rate limit in place of the one that it has; answers the new one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_bucket_rate_limit(
        &self,
        bucket: &str,
        limit: &RateLimitInfo,
    ) -> Result<RateLimitInfo, AdminError> {
        let path = format!("{BUCKETS_PATH}/{}/{RATE_LIMIT_PATH}", segment(bucket));
        self.call(Method::PUT, &path, Some(limit)).await
    }
}
