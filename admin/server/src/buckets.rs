//! The operator's view of the buckets of all accounts.

use super::Context;
use super::problem::ProblemAnswer;
use super::quotas::{self, usage_of};
use super::rate_limits;
use axum::Json;
use axum::extract::{Path, State};
use ringfort_admin::message::{BucketInfo, BucketList};
use ringfort_admin::quota::UsageInfo;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_s3::names::BucketName;

pub(super) async fn list(
    State(context): State<Context>,
) -> Result<Json<BucketList>, ProblemAnswer> {
    let buckets = context.catalog.list_buckets().await?;
    let references: Vec<_> = buckets.iter().map(|bucket| bucket.reference).collect();
    let usage = usage_of(&context.coordinator, &references).await;
    let buckets = buckets.iter().zip(usage);
    Ok(Json(BucketList {
        buckets: buckets.map(|(it, usage)| to_info(it, usage)).collect(),
    }))
}

pub(super) async fn info(
    State(context): State<Context>,
    Path(name): Path<String>,
) -> Result<Json<BucketInfo>, ProblemAnswer> {
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    let bucket = context.catalog.bucket_fresh(&name).await?;
    let bucket = bucket.ok_or(CatalogError::NoSuchBucket)?;
    let usage = usage_of(&context.coordinator, &[bucket.reference]).await;
    Ok(Json(to_info(&bucket, usage.into_iter().next().flatten())))
}

fn to_info(bucket: &Bucket, usage: Option<UsageInfo>) -> BucketInfo {
    BucketInfo {
        name: bucket.name.as_str().to_owned(),
        id: bucket.reference.id.to_string(),
        owner: bucket.owner.clone(),
        created_ms: bucket.created_ms,
        generation: bucket.reference.generation.0,
        shards: bucket.reference.shard_count,
        usage,
        quota: quotas::to_info(bucket.quota),
        rate_limit: rate_limits::to_info(bucket.rate_limit),
    }
}
