//! The usage and quotas of buckets and accounts.

use super::Context;
use super::origin::AdminPeer;
use super::problem::{Body, ProblemAnswer};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use ringfort_admin::quota::{AccountInfo, AccountList, QuotaInfo, UsageInfo};
use ringfort_catalog::{Catalog, CatalogError, Quota};
use ringfort_coordinator::{BucketRef, Coordinator};
use ringfort_s3::names::BucketName;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::message::Usage;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for nodes that are still counting. Ends well before the client times out.
const PATIENCE: Duration = Duration::from_secs(5);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

pub(super) async fn set_of_bucket(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(name): Path<String>,
    Body(wanted): Body<QuotaInfo>,
) -> Result<Json<QuotaInfo>, ProblemAnswer> {
    check_level(&context.catalog)?;
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    let bucket = context.catalog.bucket_fresh(&name).await?;
    let bucket = bucket.ok_or(CatalogError::NoSuchBucket)?;
    let quota = of_info(wanted);
    context.catalog.set_bucket_quota(&bucket, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    peer.changed(&bucket.owner, "SetBucketQuota", name.as_str(), &value);
    Ok(Json(wanted))
}

pub(super) async fn set_of_account(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(account): Path<String>,
    Body(wanted): Body<QuotaInfo>,
) -> Result<Json<QuotaInfo>, ProblemAnswer> {
    check_level(&context.catalog)?;
    let quota = of_info(wanted);
    context.catalog.set_account_quota(&account, quota).await?;
    let value = in_words(quota.objects, "objects", quota.bytes);
    peer.changed(&account, "SetAccountQuota", &account, &value);
    Ok(Json(wanted))
}

pub(super) async fn accounts(
    State(context): State<Context>,
) -> Result<Json<AccountList>, ProblemAnswer> {
    let catalog = &context.catalog;
    let mut accounts: BTreeMap<String, AccountInfo> = BTreeMap::new();
    let of = |accounts: &mut BTreeMap<String, AccountInfo>, name: &str| {
        let begin = || AccountInfo {
            name: name.to_owned(),
            buckets: 0,
            usage: Some(UsageInfo::default()),
            quota: QuotaInfo::default(),
        };
        accounts
            .entry(name.to_owned())
            .or_insert_with(begin)
            .clone()
    };
    for key in catalog.list_keys().await? {
        of(&mut accounts, &key.owner);
    }
    for (name, quota) in catalog.account_quotas().await? {
        let account = of(&mut accounts, &name);
        let quota = to_info(quota);
        accounts.insert(name, AccountInfo { quota, ..account });
    }
    let buckets = catalog.list_buckets().await?;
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
    Ok(Json(AccountList {
        accounts: accounts.into_values().collect(),
    }))
}

/// How much each bucket holds; `None`: the nodes are still counting.
pub(super) async fn usage_of(
    coordinator: &Coordinator,
    buckets: &[BucketRef],
) -> Vec<Option<UsageInfo>> {
    let began = Instant::now();
    loop {
        let usage = coordinator.usage(buckets).await;
        if usage.iter().all(Option::is_some) || began.elapsed() >= PATIENCE {
            let to_info = |Usage { objects, bytes }| UsageInfo { objects, bytes };
            return usage.into_iter().map(|usage| usage.map(to_info)).collect();
        }
        sleep(AGAIN_AFTER).await;
    }
}

/// Why quotas are not available yet, if they are not.
pub(super) fn why_none(catalog: &Catalog) -> Option<&'static str> {
    let may_be = catalog.supports(ExtensionTag::QUOTA);
    (!may_be).then_some("quotas need feature level 1: ringfort layout apply --level 1")
}

fn check_level(catalog: &Catalog) -> Result<(), ProblemAnswer> {
    let refuse = |why| ProblemAnswer::new(StatusCode::CONFLICT, "FeatureLevel", why);
    why_none(catalog).map_or(Ok(()), |why| Err(refuse(why)))
}

/// A quota or a rate limit, formatted for the audit log.
pub(super) fn in_words(count: Option<u64>, of: &str, bytes: Option<u64>) -> String {
    let count = count.map(|count| format!("{count} {of}"));
    let bytes = bytes.map(|bytes| format!("{bytes} bytes"));
    let limits: Vec<String> = count.into_iter().chain(bytes).collect();
    match limits.is_empty() {
        true => "none".to_owned(),
        false => limits.join(", "),
    }
}

pub(super) fn to_info(quota: Quota) -> QuotaInfo {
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
