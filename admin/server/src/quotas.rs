//! The usage and quotas of buckets and accounts.

use crate::AdminState;
use crate::accounts::require_existing;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::rate_limits::{self, in_words};
use ringfort_admin_api::quota::{
    AccountInfo, AccountList, GetAccounts, PutAccountQuota, PutBucketQuota, QuotaInfo, UsageInfo,
};
use ringfort_admin_api::rate_limit::RateLimitInfo;
use ringfort_catalog::{Bucket, Catalog, CatalogError, Quota};
use ringfort_coordinator::{BucketRef, Coordinator};
use ringfort_wire::message::Usage;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for nodes that are still counting. Ends well before the client times out.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn set_of_bucket(
    state: AdminState,
    caller: Caller,
    PutBucketQuota { name, body }: PutBucketQuota,
) -> Result<QuotaInfo, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let quota = of_info(body);
    state.catalog.set_bucket_quota(&bucket, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    caller.changed(&bucket.owner, "SetBucketQuota", name.as_str(), &value);
    Ok(body)
}

pub(crate) async fn set_of_account(
    state: AdminState,
    caller: Caller,
    PutAccountQuota { name, body }: PutAccountQuota,
) -> Result<QuotaInfo, ApiError> {
    let quota = of_info(body);
    // A removal creates nothing. It may end the account, and must be safe to repeat.
    if quota != Quota::default() {
        require_existing(&state.catalog, &name).await?;
    }
    state.catalog.set_account_quota(&name, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    caller.changed(&name, "SetAccountQuota", &name, &value);
    Ok(body)
}

pub(crate) async fn accounts(
    state: AdminState,
    caller: Caller,
    _: GetAccounts,
) -> Result<AccountList, ApiError> {
    let catalog = &state.catalog;
    let mut buckets = catalog.list_recorded_buckets().await?;
    buckets.retain(|bucket| caller.may_read(&bucket.owner));
    let references: Vec<BucketRef> = buckets.iter().map(|bucket| bucket.reference).collect();
    let usage = usage_of(catalog.coordinator(), &references).await;
    let mut accounts = account_totals(catalog, &buckets, &usage).await?;
    for key in catalog.list_keys().await? {
        entry(&mut accounts, &key.owner);
    }
    for name in catalog.accounts_with_identities().await? {
        entry(&mut accounts, &name);
    }
    accounts.retain(|name, _| caller.may_read(name));
    Ok(AccountList {
        accounts: accounts.into_values().collect(),
    })
}

/// The accounts that have limits or own one of these buckets. `usage` is that of each bucket.
pub(crate) async fn account_totals(
    catalog: &Catalog,
    buckets: &[Arc<Bucket>],
    usage: &[Option<UsageInfo>],
) -> Result<BTreeMap<String, AccountInfo>, CatalogError> {
    let mut accounts = BTreeMap::new();
    for (name, quota, limit) in catalog.account_limits().await? {
        let account = entry(&mut accounts, &name);
        account.quota = to_info(quota);
        account.rate_limit = rate_limits::to_info(limit);
    }
    for (bucket, &usage) in buckets.iter().zip(usage) {
        let account = entry(&mut accounts, &bucket.owner);
        account.buckets += 1;
        account.usage = account.usage.zip(usage).map(|(sum, more)| UsageInfo {
            objects: sum.objects.saturating_add(more.objects),
            bytes: sum.bytes.saturating_add(more.bytes),
        });
    }
    Ok(accounts)
}

fn entry<'a>(accounts: &'a mut BTreeMap<String, AccountInfo>, name: &str) -> &'a mut AccountInfo {
    accounts.entry(name.to_owned()).or_insert(AccountInfo {
        name: name.to_owned(),
        buckets: 0,
        usage: Some(UsageInfo::default()),
        quota: QuotaInfo::default(),
        rate_limit: RateLimitInfo::default(),
    })
}

/// How much each bucket holds; `None`: the nodes are still counting.
pub(crate) async fn usage_of(
    coordinator: &Coordinator,
    buckets: &[BucketRef],
) -> Vec<Option<UsageInfo>> {
    let began = Instant::now();
    loop {
        let usage = coordinator.usage(buckets).await;
        if usage.iter().all(Option::is_some) || began.elapsed() >= USAGE_TIMEOUT {
            let to_info = |Usage { objects, bytes }| UsageInfo { objects, bytes };
            return usage.into_iter().map(|usage| usage.map(to_info)).collect();
        }
        sleep(RETRY_INTERVAL).await;
    }
}

pub(crate) fn to_info(quota: Quota) -> QuotaInfo {
    QuotaInfo {
        objects: quota.objects,
        bytes: quota.bytes,
    }
}

pub(crate) fn of_info(quota: QuotaInfo) -> Quota {
    Quota {
        objects: quota.objects,
        bytes: quota.bytes,
    }
}
