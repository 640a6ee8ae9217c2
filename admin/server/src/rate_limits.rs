//! The rate limits of accounts, access keys and buckets.

use crate::AdminState;
use crate::accounts::require_existing;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::HeaderMap;
use ringfort_admin_api::rate_limit::{
    PutAccountRateLimit, PutBucketRateLimit, PutKeyRateLimit, RateLimitInfo,
};
use ringfort_catalog::{Catalog, RateLimit};

pub(crate) async fn set_of_account(
    (state, headers): (AdminState, HeaderMap),
    caller: Caller,
    PutAccountRateLimit { name, body }: PutAccountRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let limit = of_info(body);
    // A removal creates nothing. It may end the account, and must be safe to repeat.
    if !limit.is_none() {
        require_existing(&state.catalog, &name).await?;
    }
    let catalog = replacing(&state, &headers);
    catalog.set_account_rate_limit(&name, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&name, "SetAccountLimit", &name, &value);
    Ok(body)
}

pub(crate) async fn set_of_bucket(
    (state, headers): (AdminState, HeaderMap),
    caller: Caller,
    PutBucketRateLimit { name, body }: PutBucketRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let catalog = replacing(&state, &headers);
    let bucket = catalog.require_bucket(&name).await?;
    let limit = of_info(body);
    catalog.set_bucket_rate_limit(&bucket, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&bucket.owner, "SetBucketLimit", name.as_str(), &value);
    Ok(body)
}

pub(crate) async fn set_of_key(
    (state, headers): (AdminState, HeaderMap),
    caller: Caller,
    PutKeyRateLimit { id, body: request }: PutKeyRateLimit,
) -> Result<RateLimitInfo, ApiError> {
    let limit = of_info(request);
    if let Some(key) = state.catalog.stored_key(&id).await? {
        state.sites.admit_change(&key.owner, false).await?;
    }
    let catalog = replacing(&state, &headers);
    let account = catalog.set_key_rate_limit(&id, limit).await?;
    let value = in_words(limit.requests, "requests", limit.bytes);
    caller.changed(&account, "SetAccessKeyLimit", &id, &value);
    Ok(request)
}

/// The catalog for a change of a limit. If the request names the limit that it replaces, no other is overwritten.
pub(crate) fn replacing(state: &AdminState, headers: &HeaderMap) -> Catalog {
    let seen = headers.get("x-ringfort-replaces");
    let seen = seen.map(|it| String::from_utf8_lossy(it.as_bytes()));
    state.catalog.clone().replacing(seen.as_deref())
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
