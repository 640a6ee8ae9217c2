//! Checks a request's origin and its access key, however it signs in.

use crate::caller::Client;
use crate::error::ApiError;
use crate::{AdminState, hash_token};
use axum::http::StatusCode;
use ringfort_access::sts::{self, KEY_EXPIRED};
use ringfort_catalog::AccessKey;
use ringfort_s3::error::S3Error;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;

/// A page of another origin can send this header only after a CORS preflight, which the admin API never grants.
pub(crate) const CSRF_HEADER: &str = "x-ringfort-request";

/// Refuses a request that another origin made a browser send. `SameSite` is not enough: the S3 port, where anybody's HTML may run,
/// is the same site.
pub(crate) fn check_same_origin(client: &Client) -> Result<(), ApiError> {
    let site = client.headers.get("sec-fetch-site");
    let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
    let is_unmarked = !client.method.is_safe() && !client.headers.contains_key(CSRF_HEADER);
    if is_foreign || is_unmarked {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "CrossSite",
            "a session works only from the console's own origin, and changes need the header X-Ringfort-Request",
        ));
    }
    Ok(())
}

/// The access key, if it is valid and has this secret.
pub(super) async fn verify_key(
    state: &AdminState,
    id: &str,
    secret: &str,
) -> Result<Option<Arc<AccessKey>>, ApiError> {
    let proves = |known: &str| bool::from(hash_token(known).ct_eq(&hash_token(secret)));
    let found = sts::client_signer(&state.identities, (id, None), proves).await;
    Ok(unless_refused(found)?.filter(|key| proves(&key.secret)))
}

/// The access key or the temporary credentials, if S3 would accept them now.
pub(super) async fn find_key(
    state: &AdminState,
    id: &str,
    sts_token: Option<&str>,
) -> Result<Option<Arc<AccessKey>>, ApiError> {
    unless_refused(sts::signer(&state.identities, id, sts_token).await)
}

fn unless_refused<T>(found: Result<T, S3Error>) -> Result<Option<T>, ApiError> {
    match found {
        Ok(key) => Ok(Some(key)),
        Err(error) if error.message == KEY_EXPIRED => Err(ApiError::unauthenticated(KEY_EXPIRED)),
        Err(error) if error.status() < 500 => Ok(None),
        Err(error) => Err(ApiError::unavailable(format!(
            "the cluster cannot look up access keys now ({}): the admin token still works",
            error.code.as_str()
        ))),
    }
}
