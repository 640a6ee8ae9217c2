//! The middleware around every route, from the outside in.

use crate::AdminState;
use crate::auth::authenticate;
use crate::auth::checks::check_same_origin;
use crate::auth::rule::Rule;
use crate::caller::{Caller, Client};
use crate::error::ApiError;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ringfort_catalog::audit::shortened;
use ringfort_tls::slots::Slot;
use std::sync::Arc;

/// Responses contain what users wrote, and share the console's origin. These headers keep a browser from running them, caching
/// them, or showing them to a page on another port, which would get the cookie too.
const ISOLATION_HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "sandbox; default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

pub(crate) async fn isolate(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    for (name, value) in ISOLATION_HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Logs refused requests, those that may change something, and backups, which export every secret.
pub(crate) async fn audit(
    State(state): State<AdminState>,
    client: Client,
    request: Request,
    next: Next,
) -> Response {
    let uri = request.uri().clone();
    let response = next.run(request).await;
    if response.status() == StatusCode::FORBIDDEN {
        state.identities.note_denial(client.origin);
    }
    let is_refused = matches!(
        response.status(),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
    );
    if is_refused || !client.method.is_safe() || uri.path().starts_with("/admin/v1/backup/") {
        let caller = response.extensions().get::<Caller>();
        let key = caller.and_then(|it| it.key.as_deref());
        ringfort_catalog::audit_line!(
            "admin";
            client = client.origin.address.map(|address| address.to_string()).unwrap_or_default(),
            method = shortened(client.method.as_str()),
            path = shortened(uri.path()),
            status = response.status().as_u16(),
            by = caller.map(Caller::audit_name).unwrap_or_default(),
            user = key.map_or("", |it| it.audit_user()),
            account = key.map_or("", |it| it.owner.as_str())
        );
    }
    response
}

/// Enforces the route's rule before its body is read, and gives the handler its [`Caller`].
pub(crate) async fn authorize(
    State((state, rule)): State<(AdminState, Rule)>,
    client: Client,
    path: Result<RawPathParams, RawPathParamsRejection>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if rule == Rule::Public {
        check_same_origin(&client)?;
        return Ok(next.run(request).await);
    }
    let caller = authenticate(&state, client).await?;
    // Connections of other users stay evictable, so that they cannot crowd out operators and health checks.
    if !caller.rights.is_empty()
        && let Some(slot) = request.extensions().get::<Arc<Slot>>()
    {
        slot.prove();
    }
    let path = path.map_err(|rejection| ApiError::invalid(rejection.body_text()))?;
    let subject = path.iter().next().map_or("", |(_, value)| value);
    let mut response = match rule.check(&state, &caller, subject).await {
        Ok(()) => {
            request.extensions_mut().insert(caller.clone());
            next.run(request).await
        }
        Err(error) => error.into_response(),
    };
    response.extensions_mut().insert(caller);
    Ok(response)
}
