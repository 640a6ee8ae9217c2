//! The usage and quotas of buckets and accounts.

use crate::client::{AdminClient, AdminError, segment};
use crate::message::BUCKETS_PATH;
use http::Method;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The path of the accounts.
pub const ACCOUNTS_PATH: &str = "/admin/v1/accounts";
/// What follows the path of a bucket or an account: PUT sets its quota.
pub const QUOTA_PATH: &str = "quota";

/// Objects and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageInfo {
    /// Objects, each version for itself.
    pub objects: u64,
    /// Bytes of their bodies, and of the parts of open uploads.
    pub bytes: u64,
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
}

/// The accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountList {
    /// By name.
    pub accounts: Vec<AccountInfo>,
}

impl AdminClient {
    /// The accounts that have buckets, access keys or a quota.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn list_accounts(&self) -> Result<AccountList, AdminError> {
        self.call(Method::GET, ACCOUNTS_PATH, None::<&()>).await
    }

    /// Gives a bucket a quota in place of the one that it has; answers the new one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_bucket_quota(
        &self,
        bucket: &str,
        quota: &QuotaInfo,
    ) -> Result<QuotaInfo, AdminError> {
        let path = format!("{BUCKETS_PATH}/{}/{QUOTA_PATH}", segment(bucket));
        self.call(Method::PUT, &path, Some(quota)).await
    }

    /// Gives an account a quota in place of the one that it has; answers the new one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_account_quota(
        &self,
        account: &str,
        quota: &QuotaInfo,
    ) -> Result<QuotaInfo, AdminError> {
        let path = format!("{ACCOUNTS_PATH}/{}/{QUOTA_PATH}", segment(account));
        self.call(Method::PUT, &path, Some(quota)).await
    }
}
