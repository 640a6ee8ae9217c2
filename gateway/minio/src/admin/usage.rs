//! What each bucket holds: `datausageinfo`, which `mc stat` reads, and `accountinfo`. Every version counts as an object.

use super::call::Call;
use super::{AdminError, AdminResult, Reply, quotas, service_accounts};
use ringfort_access::authorization::minio_users::BucketFilter;
use ringfort_catalog::Bucket;
use ringfort_s3::time::iso8601;
use ringfort_s3::versioning::Versioning;
use ringfort_wire::{task::boxed, timeline::Obstacle};
use serde_json::{Map, json};
use std::sync::Arc;

/// The buckets of the caller's account.
#[boxed]
pub(super) async fn of_account(call: &mut Call) -> AdminResult {
    let buckets = call.catalog.buckets_of(call.account()).await?;
    let (mut all_objects, mut all_bytes, mut by_name) = (0_u64, 0_u64, Map::new());
    for (bucket, (objects, bytes)) in buckets.iter().zip(count(call, &buckets).await?) {
        all_objects = all_objects.saturating_add(objects);
        all_bytes = all_bytes.saturating_add(bytes);
        let versions = match bucket.versioning {
            Versioning::Unversioned => 0,
            Versioning::Enabled | Versioning::Suspended => objects,
        };
        let usage = json!({"size": bytes, "objectsCount": objects, "versionsCount": versions});
        by_name.insert(bucket.name.as_str().to_owned(), usage);
    }
    Ok(Reply::json(&json!({
        "lastUpdate": iso8601(call.now_ms()),
        "objectsCount": all_objects,
        "objectsTotalSize": all_bytes,
        "bucketsCount": buckets.len(),
        "bucketsUsageInfo": by_name,
    })))
}

/// The caller's policies, and the buckets that it may use.
#[boxed]
pub(super) async fn of_caller(call: &mut Call) -> AdminResult {
    let filter = BucketFilter::new(call.key(), call.context.clone());
    let mut buckets = call.catalog.buckets_of(call.account()).await?;
    buckets.retain(|bucket| filter.reads(bucket) || filter.writes(bucket));
    let mut described = Vec::new();
    for (bucket, (objects, bytes)) in buckets.iter().zip(count(call, &buckets).await?) {
        described.push(json!({
            "name": bucket.name.as_str(),
            "created": iso8601(bucket.created_ms),
            "size": bytes,
            "objects": objects,
            "access": {"read": filter.reads(bucket), "write": filter.writes(bucket)},
            "details": {
                "versioning": bucket.versioning == Versioning::Enabled,
                "versioningSuspended": bucket.versioning == Versioning::Suspended,
                "locking": bucket.lock.is_some(),
                "replication": bucket.settings.replication.is_some(),
                "quota": quotas::describe(bucket),
            },
        }));
    }
    let (name, policy) = service_accounts::describe_caller(call).await?;
    // Type 1 is a store without pools and sets, as in `info`.
    Ok(Reply::json(&json!({
        "AccountName": name,
        "Server": {"Type": 1},
        "Policy": policy,
        "Buckets": described,
    })))
}

/// The objects and bytes of each bucket. Clients would show a missing figure as 0, but they retry after 503.
async fn count(call: &Call, buckets: &[Arc<Bucket>]) -> AdminResult<Vec<(u64, u64)>> {
    let references = Vec::from_iter(buckets.iter().map(|bucket| bucket.reference));
    let usage = call.catalog.coordinator().usage(&references).await;
    let figures = usage.iter().map(|it| it.map(|it| (it.objects, it.bytes)));
    figures.collect::<Option<_>>().ok_or_else(|| {
        Obstacle::Busy.record();
        let why = "Some buckets have not been counted yet: try again";
        AdminError::new(503, "XMinioServerNotInitialized", why)
    })
}
