//! The quotas and the expiring access keys. Lists read only the records that have changed, and only buckets under a quota are counted.

use crate::{keys, quotas};
use ringfort_admin_api::quota::{LimitEvidence, QuotaEvidence};
use ringfort_catalog::{Catalog, CatalogError, Sighting};

pub(crate) async fn gather(catalog: &Catalog) -> Result<LimitEvidence, CatalogError> {
    let seen = catalog.sightings().await?;
    let limited = quotas::account_totals(catalog, &[], &[]).await?;
    let mut buckets = catalog.list_recorded_buckets().await?;
    buckets.retain(|it| !it.quota.is_none() || limited.contains_key(&it.owner));
    let references = Vec::from_iter(buckets.iter().map(|it| it.reference));
    let usage = quotas::usage_of(catalog.coordinator(), &references).await;

    let mut found = LimitEvidence::default();
    for (name, account) in quotas::account_totals(catalog, &buckets, &usage).await? {
        let full = |limit| seen.last(Sighting::FullAccount(&name, limit));
        let [of_objects, of_bytes] = quotas::of_info(account.quota).limits().map(full);
        found.quotas.push(QuotaEvidence {
            holder: format!("Account {name}"),
            quota: account.quota,
            usage: account.usage,
            refused_ms: of_objects.max(of_bytes),
        });
    }
    for (bucket, usage) in buckets.iter().zip(usage) {
        let full = |limit| seen.last(Sighting::FullBucket(bucket.reference.id, limit));
        let [of_objects, of_bytes] = bucket.quota.limits().map(full);
        found.quotas.push(QuotaEvidence {
            holder: format!("Bucket {}", bucket.name),
            quota: quotas::to_info(bucket.quota),
            usage,
            refused_ms: of_objects.max(of_bytes),
        });
    }
    for key in catalog.list_keys().await? {
        let refused_ms = seen.last(Sighting::ExpiredKey(&key.id));
        let key = keys::to_info(key, &[], &seen);
        found.keys.push((key, refused_ms));
    }
    Ok(found)
}
