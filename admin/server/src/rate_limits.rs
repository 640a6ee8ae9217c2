//! The rate limits of accounts, access keys and buckets.

use crate::AdminState;
use crate::accounts::require_existing;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::rate_limit::{
    PutAccountRateLimit, PutBucketRateLimit, PutKeyRateLimit, RateLimitInfo,
};
use ringfort_catalog::RateLimit;

pub(crate) async fn set_of_account(
    state: AdminState,
    caller: Caller,
    PutAccountRateLimit { name, body }: PutAccountRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let limit = of_info(body);
    // A removal creates nothing. It may end the account, and must be safe to repeat.
    if !limit.is_none() {
        require_existing(&state.catalog, &name).await?;
    }
    state.catalog.set_account_rate_limit(&name, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&name, "SetAccountLimit", &name, &value);
    Ok(body)
}

pub(crate) async fn set_of_bucket(
    state: AdminState,
    caller: Caller,
    PutBucketRateLimit { name, body }: PutBucketRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let catalog = &state.catalog;
    let bucket = catalog.require_bucket(&name).await?;
    let limit = of_info(body);
    catalog.set_bucket_rate_limit(&bucket, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&bucket.owner, "SetBucketLimit", name.as_str(), &value);
    Ok(body)
}

pub(crate) async fn set_of_key(
    state: AdminState,
    caller: Caller,
    PutKeyRateLimit { id, body: request }: PutKeyRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let limit = of_info(request);
    if let Some(key) = state.catalog.stored_key(&id).await? {
        state.sites.admit_change(&key.owner, false).await?;
    }
    let account = state.catalog.set_key_rate_limit(&id, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&account, "SetAccessKeyLimit", &id, &value);
    Ok(request)
}

/// A quota or a rate limit, formatted for the audit log.
pub(crate) fn in_words(count: Option<u64>, of: &str, bytes: Option<u64>) -> String {
    let count = count.map(|count| format!("{count} {of}"));
    let bytes = bytes.map(|bytes| format!("{bytes} bytes"));
    let limits: Vec<String> = count.into_iter().chain(bytes).collect();
    match limits.is_empty() {
        true => "none".to_owned(),
        false => limits.join(", "),
    }
}

pub(crate) fn to_info(limit: RateLimit) -> RateLimitInfo {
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
