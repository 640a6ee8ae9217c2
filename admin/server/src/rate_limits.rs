//! The rate limits of access keys and buckets.

use super::Context;
use super::origin::AdminPeer;
use super::problem::{Body, ProblemAnswer};
use super::quotas::in_words;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use ringfort_admin::rate_limit::RateLimitInfo;
use ringfort_catalog::{Catalog, CatalogError, RateLimit};
use ringfort_s3::names::BucketName;
use ringfort_types::form::ExtensionTag;

pub(super) async fn set_of_bucket(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(name): Path<String>,
    Body(wanted): Body<RateLimitInfo>,
) -> Result<Json<RateLimitInfo>, ProblemAnswer> {
    let catalog = &context.catalog;
    check_level(catalog)?;
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    let bucket = catalog.bucket_fresh(&name).await?;
    let bucket = bucket.ok_or(CatalogError::NoSuchBucket)?;
    let limit = of_info(wanted);
    catalog.set_bucket_rate_limit(&bucket, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    peer.changed(&bucket.owner, "SetBucketLimit", name.as_str(), &value);
    Ok(Json(wanted))
}

pub(super) async fn set_of_key(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(id): Path<String>,
    Body(wanted): Body<RateLimitInfo>,
) -> Result<Json<RateLimitInfo>, ProblemAnswer> {
    check_level(&context.catalog)?;
    let limit = of_info(wanted);
    let account = context.catalog.set_key_rate_limit(&id, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    peer.changed(&account, "SetAccessKeyLimit", &id, &value);
    Ok(Json(wanted))
}

/// Why rate limits are not available yet, if they are not.
pub(super) fn why_none(catalog: &Catalog) -> Option<&'static str> {
    let may_be = catalog.supports(ExtensionTag::RATE_LIMIT);
    (!may_be).then_some("rate limits need feature level 1: ringfort layout apply --level 1")
}

fn check_level(catalog: &Catalog) -> Result<(), ProblemAnswer> {
    let refuse = |why| ProblemAnswer::new(StatusCode::CONFLICT, "FeatureLevel", why);
    why_none(catalog).map_or(Ok(()), |why| Err(refuse(why)))
}

pub(super) fn to_info(limit: RateLimit) -> RateLimitInfo {
    RateLimitInfo {
        requests: limit.requests,
        bytes: limit.bytes,
    }
}

fn of_info(limit: RateLimitInfo) -> RateLimit {
    RateLimit {
        requests: limit.requests,
        bytes: limit.bytes,
    }
}
