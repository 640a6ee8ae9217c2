//! Quotas and rate limits.

use serde::{Deserialize, Serialize};

/// How much a bucket, or all buckets of an account, may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Objects; `None`: unlimited.
    pub objects: Option<u64>,
    /// Bytes; `None`: unlimited.
    pub bytes: Option<u64>,
}

impl Quota {
    /// Its limit on objects, and that on bytes, each as a quota of its own.
    pub fn limits(self) -> [Self; 2] {
        [(self.objects, None), (None, self.bytes)].map(|(objects, bytes)| Self { objects, bytes })
    }

    /// Whether it limits nothing.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// Limits per second, for each gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    /// Requests; `None`: unlimited.
    pub requests: Option<u64>,
    /// Body bytes; `None`: unlimited.
    pub bytes: Option<u64>,
}

/// A rate limit, and whose allowance it uses up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLimit {
    /// The id of an access key, which may no longer exist.
    pub holder: String,
    /// The limit.
    pub limit: RateLimit,
}
