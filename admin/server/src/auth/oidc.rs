//! Sign-in with OpenID Connect. A cookie ties the flow to the browser that started it, so any process can finish it.

use super::cookie::{Cookie, SealingKey, SetCookie};
use crate::AdminState;
use crate::caller::Client;
use crate::error::{ApiError, JsonBody};
use crate::session_payload::Credential;
use axum::Json;
use axum::extract::State;
use axum::http::header::ORIGIN;
use axum::http::{HeaderMap, StatusCode, Uri};
use ringfort_access::oidc::{CodeFlow, CodeFlowError};
use ringfort_access::query_api::QueryError;
use ringfort_access::sts::{self, WebSignIn};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const COOKIE: Cookie = Cookie("oidc");
const FLOW_LIFETIME_MS: u64 = 15 * 60_000;

/// Starts a sign-in at a provider.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StartOidc {
    /// The provider's URL.
    issuer: String,
    /// The console's URL, as it is registered at the provider.
    redirect_uri: String,
    /// The ARN of the role to assume. Needed only if several roles trust the person.
    role: Option<String>,
}

/// Where the browser goes next.
#[derive(Serialize, ToSchema)]
pub(crate) struct OidcRedirect {
    url: String,
}

/// Several roles trust the person. Start again with one of them.
#[derive(Serialize, ToSchema)]
pub(crate) struct ChooseRole {
    code: String,
    message: String,
    /// Their ARNs.
    roles: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct PendingSignIn {
    flow: CodeFlow,
    role: Option<String>,
    expires_ms: u64,
}

#[cfg(test)]
ringfort_pins::pin!("cookie-sign-in", types: [PendingSignIn]);

/// Starts a sign-in with OpenID Connect.
#[utoipa::path(post, path = "/admin/v1/oidc", request_body = StartOidc, responses((status = 200, body = OidcRedirect)))]
pub(crate) async fn start(
    State(state): State<AdminState>,
    client: Client,
    JsonBody(request): JsonBody<StartOidc>,
) -> Result<(SetCookie, Json<OidcRedirect>), ApiError> {
    if !is_own_page(&request.redirect_uri, &client.headers) {
        return Err(ApiError::invalid(
            "redirect_uri must be the URL of the console",
        ));
    }
    let (flow, url) =
        CodeFlow::start(&state.identities, request.issuer, request.redirect_uri).await?;
    let pending = PendingSignIn {
        flow,
        role: request.role,
        expires_ms: state.now_ms().saturating_add(FLOW_LIFETIME_MS),
    };
    let cookie = COOKIE
        .seal(&state, &client, SealingKey::Cluster, &pending)
        .await?;
    Ok((cookie, Json(OidcRedirect { url })))
}

/// Redeems the provider's code for the credentials of the person, or of a role.
pub(super) async fn finish(
    state: &AdminState,
    client: &Client,
    code: &str,
    flow_state: &str,
    iss: Option<&str>,
) -> Result<Result<Credential, ChooseRole>, ApiError> {
    let stale = || {
        ApiError::unauthenticated(
            "this sign-in has expired, or began in another browser: start again",
        )
    };
    let value = COOKIE.find(state, client).ok_or_else(stale)?;
    let pending: PendingSignIn = COOKIE.open(state, value).await?.ok_or_else(stale)?;
    if pending.flow.state != flow_state || state.now_ms() >= pending.expires_ms {
        return Err(stale());
    }
    let service = &state.identities;
    let person = pending
        .flow
        .finish(service, code, iss, state.oidc_client_secret.as_deref())
        .await?;
    match sts::sign_in(
        service,
        &person,
        pending.role.as_deref(),
        client.origin,
        &client.headers,
    )
    .await?
    {
        WebSignIn::Assumed(issued) => Ok(Ok(Credential::of_sts(state, issued).await?)),
        WebSignIn::Ambiguous(roles) => Ok(Err(ChooseRole {
            code: "ChooseRole".to_owned(),
            message: "several roles trust you: choose one".to_owned(),
            roles,
        })),
    }
}

fn is_own_page(url: &str, headers: &HeaderMap) -> bool {
    let is_web = url
        .parse()
        .is_ok_and(|uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")));
    is_web
        && headers.get(ORIGIN).is_none_or(|origin| {
            url.as_bytes()
                .starts_with(&[origin.as_bytes(), b"/"].concat())
        })
}

impl From<CodeFlowError> for ApiError {
    fn from(error: CodeFlowError) -> Self {
        match error {
            CodeFlowError::UnknownIssuer => Self::invalid(error.to_string()),
            CodeFlowError::Unreachable => Self::unavailable(error.to_string()),
            CodeFlowError::Rejected(why) => Self::unauthenticated(why),
        }
    }
}

impl From<QueryError> for ApiError {
    fn from(error: QueryError) -> Self {
        match error.status {
            403 => Self::access_denied(error.message),
            429 => Self::new(StatusCode::TOO_MANY_REQUESTS, "Throttled", error.message),
            500.. => Self::unavailable(error.message),
            _ => Self::invalid(error.message),
        }
    }
}
