//! The compression of buckets.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Sets which of a bucket's new objects are compressed.
    pub PutBucketCompression(name): PUT "/admin/v1/buckets/{name}/compression",
        body: CompressionSetting, response: CompressionSetting;

    /// Sets the compression that new buckets get. The status shows it among the protections.
    pub PutDefaultCompression: PUT "/admin/v1/default-compression",
        body: CompressionSetting, response: CompressionSetting;
}

/// Which new objects are compressed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CompressionSetting {
    /// `off`, `on`, or `encrypted-too`, which includes objects with SSE-S3 and SSE-KMS.
    pub compression: String,
}
