//! `/health/live` and `/health/ready`, for load balancers: answered without credentials, before routing.
//!
//! Ready means: this gateway can serve as much as any other, and no shutdown has begun.

use crate::exchange::ResponseBody;
use crate::state::Gateway;
use http::{HeaderMap, Method, StatusCode};

/// The answer to a health check; `None` for all other requests, including website visits. A request with credentials or a query
/// is an S3 request: a bucket may be called `health`.
pub(super) fn health(
    gateway: &Gateway,
    method: &Method,
    uri: &http::Uri,
    headers: &HeaderMap,
) -> Option<(StatusCode, ResponseBody)> {
    if ![Method::GET, Method::HEAD].contains(method)
        || uri.query().is_some()
        || gateway.config().is_website
        || headers.contains_key(http::header::AUTHORIZATION)
    {
        return None;
    }
    match uri.path() {
        "/health/live" => Some((StatusCode::OK, text("alive"))),
        "/health/ready" => Some(ready(gateway)),
        _ => None,
    }
}

/// Whether this gateway should get traffic, and if not, why.
pub(super) fn ready(gateway: &Gateway) -> (StatusCode, ResponseBody) {
    if gateway.is_draining() {
        return (StatusCode::SERVICE_UNAVAILABLE, text("shutting down"));
    }
    let readiness = gateway.coordinator().readiness();
    if readiness.takes_traffic
        && let Some(why) = gateway.catalog().kms().why_unready()
    {
        return (StatusCode::SERVICE_UNAVAILABLE, text(&why));
    }
    let status = if readiness.takes_traffic {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, text(&readiness.reason))
}

fn text(line: &str) -> ResponseBody {
    ResponseBody::Full(format!("{line}\n").into())
}
