//! Signing in and out.

use super::checks::verify_key;
use super::oidc;
use super::session;
use crate::AdminState;
use crate::caller::{Caller, Client, DEFAULT_ACCOUNT};
use crate::error::{ApiError, JsonBody};
use crate::people::AccountFacts;
use crate::session_payload::Credential;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use ringfort_access::sts;
use ringfort_admin_api::endpoints;
use ringfort_admin_api::people::PersonInfo;
use ringfort_catalog::Provider;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The ways to sign in, besides an access key and the admin token.
#[derive(Serialize, ToSchema)]
pub(crate) struct SignInMethods {
    /// The URLs of OpenID Connect providers.
    oidc_issuers: Vec<String>,
    /// Whether people can sign in with their name and password at an LDAP directory.
    has_ldap: bool,
}

/// Credentials for a new session.
#[derive(Deserialize, ToSchema)]
#[serde(tag = "method", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum SignIn {
    /// An access key.
    Key {
        access_key: String,
        secret_key: String,
    },
    /// The admin token.
    Token { token: String },
    /// A person's name and password at the LDAP directory.
    Ldap { username: String, password: String },
    /// The parameters that an OpenID Connect provider added to the redirect URI.
    Oidc {
        code: String,
        state: String,
        iss: Option<String>,
    },
}

/// How the caller signed in.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum SessionKind {
    Token,
    Key,
    Oidc,
    Ldap,
}

/// The caller and their rights.
#[derive(Serialize, ToSchema)]
pub(crate) struct SessionInfo {
    kind: SessionKind,
    name: String,
    account: String,
    arn: Option<String>,
    access_key: Option<String>,
    /// Set if the caller is a person from a provider. `name` is then their login there.
    person: Option<PersonInfo>,
    /// When the session ends; null for a bearer token.
    expires_ms: Option<u64>,
    /// Rights over the cluster, such as `admin:ReadCluster`.
    rights: Vec<String>,
    /// Whether the caller administers the account without restrictions.
    is_account_admin: bool,
    region: String,
    /// The port on which this process serves S3, if it does.
    s3_port: Option<u16>,
    /// The value of `--public-url`.
    s3_url: Option<String>,
}

/// Lists the ways to sign in.
#[utoipa::path(get, path = "/admin/v1/sign-in", responses((status = 200, body = SignInMethods)))]
pub(crate) async fn methods(State(state): State<AdminState>) -> Json<SignInMethods> {
    let issuers = state.identities.oidc_providers.issuers();
    Json(SignInMethods {
        oidc_issuers: issuers.map(ToString::to_string).collect(),
        has_ldap: state.identities.people.ldap().is_some(),
    })
}

/// Signs in and sets the session cookie.
#[utoipa::path(post, path = "/admin/v1/session", request_body = SignIn,
    responses((status = 200, body = SessionInfo), (status = 409, body = oidc::ChooseRole)))]
pub(crate) async fn create(
    State(state): State<AdminState>,
    client: Client,
    JsonBody(request): JsonBody<SignIn>,
) -> Result<Response, ApiError> {
    let credential = match request {
        SignIn::Token { token } => Credential::AdminToken(pasted(&token).to_owned()),
        SignIn::Key {
            access_key,
            secret_key,
        } => {
            let key = verify_key(&state, pasted(&access_key), pasted(&secret_key)).await?;
            let key = key.ok_or_else(|| {
                ApiError::unauthenticated(
                    "the access key or its secret is wrong, or the key is no longer valid",
                )
            })?;
            Credential::of_key(&key, None)
        }
        SignIn::Ldap { username, password } => {
            let typed = (pasted(&username), password.as_str());
            let issued = sts::sign_in_with_password(
                &state.identities,
                typed,
                client.origin,
                &client.headers,
            );
            Credential::of_sts(&state, issued.await?).await?
        }
        SignIn::Oidc {
            code,
            state: flow,
            iss,
        } => match oidc::finish(&state, &client, &code, &flow, iss.as_deref()).await? {
            Ok(credential) => credential,
            Err(choice) => return Ok((StatusCode::CONFLICT, Json(choice)).into_response()),
        },
    };
    let (caller, cookie) = session::start(&state, client, credential).await?;
    let info = describe(&state, &caller).await?;
    Ok((cookie, Extension(caller), Json(info)).into_response())
}

endpoints! {
    /// Describes the caller.
    pub(crate) GetSession: GET "/admin/v1/session",
        response: SessionInfo;
}

pub(crate) async fn show(
    state: AdminState,
    caller: Caller,
    _: GetSession,
) -> Result<SessionInfo, ApiError> {
    describe(&state, &caller).await
}

/// Signs out. The cookie is cleared even if the cluster cannot record that.
#[utoipa::path(delete, path = "/admin/v1/session", responses((status = 204)))]
pub(crate) async fn delete(State(state): State<AdminState>, client: Client) -> Response {
    let cookie = session::COOKIE.clear(&state, &client);
    let (result, caller) = match session::resume(&state, client).await {
        Ok(caller) => (session::end(&state, &caller).await, Some(Extension(caller))),
        Err(error) if error.status == StatusCode::UNAUTHORIZED => (Ok(()), None),
        Err(error) => (Err(error), None),
    };
    (cookie, caller, result.map(|()| StatusCode::NO_CONTENT)).into_response()
}

fn pasted(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

async fn describe(state: &AdminState, caller: &Caller) -> Result<SessionInfo, ApiError> {
    let key = caller.key.as_deref();
    let mut person = None;
    if let Some((key, stored)) = key.zip(caller.person())
        && let Some(user) = &key.terms.user
    {
        person = Some(
            AccountFacts::read(state, &key.owner)
                .await?
                .describe(&user.id, stored),
        );
    }
    let is_ldap = caller
        .person()
        .is_some_and(|it| it.provider == Provider::Ldap);
    Ok(SessionInfo {
        kind: match key {
            None => SessionKind::Token,
            Some(key) if key.is_of_sign_in() && is_ldap => SessionKind::Ldap,
            Some(key) if key.session.is_some() => SessionKind::Oidc,
            Some(_) => SessionKind::Key,
        },
        name: caller.name().to_owned(),
        person,
        account: key.map_or(DEFAULT_ACCOUNT, |key| &key.owner).to_owned(),
        arn: key.map(|key| key.caller_arn()),
        access_key: key.map(|key| key.id.clone()),
        expires_ms: caller.session.as_ref().map(|session| session.expires_ms),
        rights: caller
            .rights
            .iter()
            .map(|right| right.action().to_owned())
            .collect(),
        is_account_admin: key.is_none() || caller.administered_account().is_some(),
        region: state.catalog.region().to_owned(),
        s3_port: state.s3.port,
        s3_url: state.s3.public_url.as_deref().map(str::to_owned),
    })
}
