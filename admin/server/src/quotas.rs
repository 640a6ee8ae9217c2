//! The usage and quotas of buckets and accounts.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::rate_limits::{self, in_words};
use ringfort_admin_api::quota::{
    AccountInfo, AccountList, GetAccounts, PutAccountQuota, PutBucketQuota, QuotaInfo, UsageInfo,
};
use ringfort_admin_api::rate_limit::RateLimitInfo;
use ringfort_catalog::{Catalog, Quota};
use ringfort_coordinator::{BucketRef, Coordinator};
use ringfort_ring::level::LevelTooLow;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::message::Usage;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for nodes that are still counting. Ends well before the client times out.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn set_of_bucket(
    state: AdminState,
    caller: Caller,
    PutBucketQuota {
        name,
        body: request,
    }: PutBucketQuota,
) -> Result<QuotaInfo, ApiError> {
    check_level(&state.catalog)?;
    let bucket = state.catalog.require_bucket(&name).await?;
    let quota = of_info(request);
    state.catalog.set_bucket_quota(&bucket, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    caller.changed(&bucket.owner, "SetBucketQuota", name.as_str(), &value);
    Ok(request)
}

pub(crate) async fn set_of_account(
    state: AdminState,
    caller: Caller,
    PutAccountQuota {
        name: account,
        body: request,
    }: PutAccountQuota,
) -> Result<QuotaInfo, ApiError> {
    check_level(&state.catalog)?;
    let quota = of_info(request);
    state.catalog.set_account_quota(&account, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    caller.changed(&account, "SetAccountQuota", &account, &value);
    Ok(request)
}

pub(crate) async fn accounts(
    state: AdminState,
    caller: Caller,
    _: GetAccounts,
) -> Result<AccountList, ApiError> {
    let catalog = &state.catalog;
    let mut accounts: BTreeMap<String, AccountInfo> = BTreeMap::new();
    let of = |accounts: &mut BTreeMap<String, AccountInfo>, name: &str| {
        let begin = || AccountInfo {
            name: name.to_owned(),
            buckets: 0,
            usage: Some(UsageInfo::default()),
            quota: QuotaInfo::default(),
            rate_limit: RateLimitInfo::default(),
        };
        accounts
            .entry(name.to_owned())
            .or_insert_with(begin)
            .clone()
    };
    for key in catalog.list_keys().await? {
        of(&mut accounts, &key.owner);
    }
    for (name, quota, limit) in catalog.account_limits().await? {
        let account = AccountInfo {
            quota: to_info(quota),
            rate_limit: rate_limits::to_info(limit),
            ..of(&mut accounts, &name)
        };
        accounts.insert(name, account);
    }
    for name in catalog.accounts_with_identities().await? {
        of(&mut accounts, &name);
    }
    accounts.retain(|name, _| caller.may_read(name));
    let mut buckets = catalog.list_buckets().await?;
    buckets.retain(|bucket| caller.may_read(&bucket.owner));
    let references: Vec<BucketRef> = buckets.iter().map(|bucket| bucket.reference).collect();
    let usage = usage_of(catalog.coordinator(), &references).await;
    for (bucket, usage) in buckets.iter().zip(usage) {
        let mut account = of(&mut accounts, &bucket.owner);
        account.buckets += 1;
        account.usage = account.usage.zip(usage).map(|(sum, more)| UsageInfo {
            objects: sum.objects.saturating_add(more.objects),
            bytes: sum.bytes.saturating_add(more.bytes),
        });
        accounts.insert(bucket.owner.clone(), account);
    }
    Ok(AccountList {
        accounts: accounts.into_values().collect(),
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

/// Refuses quotas until the cluster can store them.
pub(crate) fn check_level(catalog: &Catalog) -> Result<(), LevelTooLow> {
    catalog.require(ExtensionTag::QUOTA, "a quota")
}

pub(crate) fn to_info(quota: Quota) -> QuotaInfo {
    QuotaInfo {
        objects: quota.objects,
        bytes: quota.bytes,
    }
}

fn of_info(quota: QuotaInfo) -> Quota {
    Quota {
        objects: quota.objects,
        bytes: quota.bytes,
    }
}
