//! The health endpoints for load balancers: `/health/live`, `/health/ready`, `/health/writable` and MinIO's `/minio/health/…`.
//! They need no credentials, and are handled before S3 routing.
//!
//! A gateway is ready if it can serve requests as well as any other gateway, and has not begun to shut down.

use super::browser::named_bucket;
use crate::exchange::ResponseBody;
use crate::state::Gateway;
use http::request::Parts;
use http::{Method, StatusCode};

/// Answers a health check. Returns `None` for all other requests, including website visits.
///
/// A bucket may be called `health` or `minio`, so these paths can also name objects. A request is therefore left to S3 if it has
/// credentials, or any query other than MinIO's `maintenance` option.
pub(super) async fn health(gateway: &Gateway, parts: &Parts) -> Option<(StatusCode, ResponseBody)> {
    if ![Method::GET, Method::HEAD].contains(&parts.method)
        || gateway.config().is_website
        || parts.headers.contains_key(http::header::AUTHORIZATION)
    {
        return None;
    }
    match (parts.uri.path(), parts.uri.query()) {
        ("/health/live", None) => Some((StatusCode::OK, text("alive"))),
        ("/health/ready", None) => Some(ready(gateway)),
        ("/health/writable", None) => Some(match gateway.sites().check_writable().await {
            Ok(()) => ready(gateway),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, text(why)),
        }),
        (path, _) => minio_health(gateway, parts, path.strip_prefix("/minio/health/")?),
    }
}

fn minio_health(
    gateway: &Gateway,
    parts: &Parts,
    check: &str,
) -> Option<(StatusCode, ResponseBody)> {
    // If the Host header names a bucket, the whole path is an object key, so this is not a health check.
    if matches!(named_bucket(parts, gateway), Ok(Some(bucket)) if bucket.as_str() != "minio") {
        return None;
    }

    match (check, parts.uri.query().unwrap_or_default()) {
        ("live", "") => Some((StatusCode::OK, text("alive"))),
        ("ready", "") => Some(ready(gateway)),
        ("cluster" | "cluster/read", "" | "maintenance=false") => {
            let readiness = gateway.coordinator().readiness();
            Some(if readiness.is_ready {
                ready(gateway)
            } else {
                (StatusCode::SERVICE_UNAVAILABLE, text(&readiness.reason))
            })
        }
        // MinIO's maintenance check asks whether this machine can stop without an outage. This endpoint cannot promise that, so
        // it never returns 200.
        ("cluster" | "cluster/read", "maintenance=true") => Some((
            StatusCode::PRECONDITION_FAILED,
            text("check `ringfort status` before you stop a node"),
        )),
        _ => None,
    }
}

/// Whether this gateway should get traffic, and if not, why.
pub(super) fn ready(gateway: &Gateway) -> (StatusCode, ResponseBody) {
    // Do not reveal the key store's error message here. Only the admin port shows it.
    let lacks_key = gateway.catalog().kms().master_key_error().is_some();
    match gateway.takes_traffic() {
        (true, reason) => (StatusCode::OK, text(&reason)),
        (false, _) if lacks_key => (StatusCode::SERVICE_UNAVAILABLE, text("no master key")),
        (false, reason) => (StatusCode::SERVICE_UNAVAILABLE, text(&reason)),
    }
}

fn text(line: &str) -> ResponseBody {
    ResponseBody::Full(format!("{line}\n").into())
}
