//! Signs a person in to the console: as their own user, or with a role whose ARN they need not know.

use super::assume::{AssumeRoleParameters, is_session_name};
use super::people;
use super::web_identity::{admitted_claims, issue};
use crate::IdentityService;
use crate::oidc::{WebIdentity, encode_form};
use crate::people::SignInError;
use crate::query_api::{QueryError, QueryParameters, QueryRequest};
use http::HeaderMap;
use ringfort_catalog::IdentityKind;
use ringfort_s3::origin::Origin;
use std::sync::Arc;

/// How long a person's own session in the console lasts.
const CONSOLE_SESSION_S: u64 = 12 * 3_600;

/// Temporary credentials, which [`super::signer`] resolves.
pub struct Credentials {
    /// Their id.
    pub access_key_id: String,
    /// Their session token.
    pub token: String,
}

/// The result of [`sign_in`].
pub enum WebSignIn {
    /// The person has signed in.
    Assumed(Credentials),
    /// The ARNs of several roles that trust the person.
    Ambiguous(Vec<String>),
}

/// Signs a person in with their name and password at the directory.
///
/// # Errors
/// As AssumeRoleWithLDAPIdentity.
pub async fn sign_in_with_password(
    service: &Arc<IdentityService>,
    (login, password): (&str, &str),
    origin: Origin,
    headers: &HeaderMap,
) -> Result<Credentials, QueryError> {
    let people = &service.people;
    let signed_in = people.sign_in_with_password(login, password, origin.address);
    let call = request(service, "AssumeRoleWithLDAPIdentity", origin, headers)?;
    let issued = people::issue_for(&call, &signed_in.await?, CONSOLE_SESSION_S).await?;
    Ok(issued.credentials)
}

/// Assumes the given role. Without one, signs the person in as their own user if that is possible, and otherwise assumes the only
/// role that trusts them. A role's session lasts as long as the role allows.
///
/// # Errors
/// `AccessDenied` if there is no such role; or if the catalog could not be read.
pub async fn sign_in(
    service: &Arc<IdentityService>,
    person: &WebIdentity,
    role_arn: Option<&str>,
    origin: Origin,
    headers: &HeaderMap,
) -> Result<WebSignIn, QueryError> {
    let name: &str = &session_name(person);
    let mut call = request(service, "AssumeRoleWithWebIdentity", origin, headers)?;
    let mut refusal = None;
    if role_arn.is_none() && service.people.is_for_people(person) {
        match service.people.sign_in_with_token(person).await {
            Ok(signed_in) => {
                let issued = people::issue_for(&call, &signed_in, CONSOLE_SESSION_S).await?;
                return Ok(WebSignIn::Assumed(issued.credentials));
            }
            Err(denied @ SignInError::Denied(_)) => refusal = Some(denied.into()),
            Err(error) => return Err(error.into()),
        }
    }
    let mut trusting = Vec::new();
    for account in service.catalog().accounts_with_identities().await? {
        for role in service
            .catalog()
            .identities(&account, IdentityKind::Role)
            .await?
        {
            if role_arn.is_none_or(|arn| arn == role.arn(IdentityKind::Role))
                && let Some(claims) = admitted_claims(&call, &role, person, name)?
            {
                trusting.push((role, claims));
            }
        }
    }
    let (role, claims) = match &trusting[..] {
        [] => {
            return Err(refusal.unwrap_or_else(|| QueryError::denied(format!(
                "no role trusts {name}: an administrator can add one with `ringfort role create`"
            ))));
        }
        [only] => only,
        several => {
            return Ok(WebSignIn::Ambiguous(
                several
                    .iter()
                    .map(|(role, _)| role.arn(IdentityKind::Role))
                    .collect(),
            ));
        }
    };
    let form = encode_form(&[
        ("Action", "AssumeRoleWithWebIdentity"),
        ("RoleArn", &role.arn(IdentityKind::Role)),
        ("RoleSessionName", name),
        (
            "DurationSeconds",
            &role.role_terms()?.session_max_s.to_string(),
        ),
    ]);
    call.form = QueryParameters::parse(form.as_bytes())?;
    let issued = issue(
        &call,
        &AssumeRoleParameters::read(&call.form)?,
        role,
        person,
        claims,
    )
    .await?;
    Ok(WebSignIn::Assumed(issued.credentials))
}

/// The STS request that a gateway makes on somebody's behalf.
pub(super) fn request(
    service: &Arc<IdentityService>,
    action: &str,
    origin: Origin,
    headers: &HeaderMap,
) -> Result<QueryRequest, QueryError> {
    Ok(QueryRequest {
        service: Arc::clone(service),
        form: QueryParameters::parse(format!("Action={action}").as_bytes())?,
        key: None,
        headers: headers.clone(),
        origin,
        request_id: String::new(),
    })
}

fn session_name(person: &WebIdentity) -> String {
    let mut names = ["email", "preferred_username", "sub"]
        .into_iter()
        .filter_map(|claim| person.claim(claim));
    let hashed = || {
        hex::encode(
            &blake3::hash(person.claim("sub").unwrap_or_default().as_bytes()).as_bytes()[..16],
        )
    };
    names
        .find(|name| is_session_name(name))
        .map_or_else(hashed, str::to_owned)
}
