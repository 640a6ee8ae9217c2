//! The usage and quotas of buckets and accounts.

use crate::endpoints;
use crate::rate_limit::RateLimitInfo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists accounts with their usage and quotas.
    pub GetAccounts: GET "/admin/v1/accounts",
        response: AccountList;

    /// Sets an account's quota.
    pub PutAccountQuota(name): PUT "/admin/v1/accounts/{name}/quota",
        body: QuotaInfo, response: QuotaInfo;

    /// Sets a bucket's quota.
    pub PutBucketQuota(name): PUT "/admin/v1/buckets/{name}/quota",
        body: QuotaInfo, response: QuotaInfo;
}

/// What can stop a client although the cluster is healthy. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitEvidence {
    /// The buckets that are under a quota, and their accounts.
    pub quotas: Vec<QuotaEvidence>,
    /// The keys, each with the last time at which a request failed because it had expired.
    pub keys: Vec<(crate::message::KeyInfo, Option<u64>)>,
}

/// One quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaEvidence {
    /// Such as `Bucket photos`.
    pub holder: String,
    /// Its limits.
    pub quota: QuotaInfo,
    /// `None`: the nodes are still counting.
    pub usage: Option<UsageInfo>,
    /// When these limits last refused a write.
    pub refused_ms: Option<u64>,
}

/// Objects and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageInfo {
    /// Objects, each version for itself.
    pub objects: u64,
    /// Bytes of their bodies, and of the parts of open uploads.
    pub bytes: u64,
}

impl std::ops::AddAssign for UsageInfo {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

/// How much may be held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaInfo {
    /// Objects; `None`: any number.
    #[serde(default)]
    pub objects: Option<u64>,
    /// Bytes; `None`: any number.
    #[serde(default)]
    pub bytes: Option<u64>,
}

/// An account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountInfo {
    /// Its name.
    pub name: String,
    /// Its buckets.
    pub buckets: u64,
    /// What they hold together; `None`: the nodes are still counting.
    pub usage: Option<UsageInfo>,
    /// How much they may hold together.
    pub quota: QuotaInfo,
    /// The rate limit that all its keys and sessions share.
    #[serde(default)]
    pub rate_limit: RateLimitInfo,
}

/// The accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountList {
    /// By name.
    pub accounts: Vec<AccountInfo>,
}
