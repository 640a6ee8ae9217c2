//! `mc quota`.
//!
//! Quotas are an operator's means. MinIO's root user is the administrator of the account `root` here, so that one may limit its own
//! buckets too. It cannot touch a quota that an operator has set.

use super::call::Call;
use super::{AdminError, AdminResult, Reply};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{Bucket, CatalogError, Quota, ROOT_ACCOUNT};
use ringfort_wire::task::boxed;
use serde_json::{Value, json};
use std::sync::Arc;

/// IAM has no such actions. With these names, `iam:*` includes them.
pub(super) const GET: &str = "iam:MinioGetBucketQuota";
pub(super) const SET: &str = "iam:MinioSetBucketQuota";
pub(super) const GET_ANY: &str = Right::ReadAccounts.action();
pub(super) const SET_ANY: &str = Right::SetLimits.action();

/// The bucket that the query names, and whether the caller has the operator's right `any`. Others reach only their own buckets.
async fn subject(call: &Call, any: &str) -> AdminResult<(Arc<Bucket>, bool)> {
    let name = call.parameter("bucket");
    let bucket = call.catalog.require_bucket(&name).await?;
    let is_operator = call.may(any, "*", &call.context);
    if !is_operator && bucket.owner != call.account() {
        return Err(AdminError::denied(
            "Access Denied: the bucket belongs to another account",
        ));
    }
    Ok((bucket, is_operator))
}

#[boxed]
pub(super) async fn set(call: &mut Call) -> AdminResult {
    let (bucket, is_operator) = subject(call, SET_ANY).await?;
    if !is_operator && call.account() != ROOT_ACCOUNT {
        return Err(AdminError::denied(
            "Only an operator can set this bucket's quota, with `ringfort bucket`",
        ));
    }
    let mut omissions = Vec::new();
    let asked = crate::bucket::quota(&call.request.body, "", &mut omissions)?;
    if !omissions.is_empty() {
        let why = "A quota cannot limit rates: use `ringfort bucket`";
        return Err(AdminError::not_implemented(why));
    }
    let value = asked
        .bytes
        .map_or("none".to_owned(), |it| format!("{it} bytes"));
    call.changes(bucket.name.as_str(), &value);
    let catalog = &call.catalog;
    // MinIO's clients know of no limit on objects.
    let quota = Quota {
        bytes: asked.bytes,
        ..bucket.quota
    };
    if is_operator {
        catalog.set_bucket_quota(&bucket, quota).await?;
        return Ok(Reply::empty(200));
    }
    match catalog.set_own_bucket_quota(&bucket, quota).await {
        Ok(()) => Ok(Reply::empty(200)),
        Err(CatalogError::InvalidState(why)) => Err(AdminError::denied(why)),
        Err(error) => Err(error.into()),
    }
}

#[boxed]
pub(super) async fn get(call: &mut Call) -> AdminResult {
    let (bucket, _) = subject(call, GET_ANY).await?;
    Ok(Reply::json(&describe(&bucket)))
}

pub(super) fn describe(bucket: &Bucket) -> Value {
    let bytes = bucket.quota.bytes.unwrap_or(0);
    // Older clients read `quota`, and newer ones `size`.
    let mut quota = json!({"quota": bytes, "size": bytes, "rate": 0, "requests": 0});
    if bucket.quota.bytes.is_some() {
        quota["quotatype"] = json!("hard");
    }
    quota
}
