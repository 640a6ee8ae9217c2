//! AssumeRoleWithWebIdentity for a person who signs in to the console, and need not know a role's ARN.

use super::assume::{AssumeRoleParameters, is_session_name};
use super::web_identity::{admitted_claims, issue};
use crate::IdentityService;
use crate::oidc::{WebIdentity, encode_form};
use crate::query_api::{QueryError, QueryParameters, QueryRequest};
use http::HeaderMap;
use ringfort_catalog::IdentityKind;
use ringfort_s3::origin::Origin;
use std::sync::Arc;

/// The result of [`sign_in`].
pub enum WebSignIn {
    /// Temporary credentials, which [`super::signer`] resolves.
    Assumed {
        /// Their id.
        access_key_id: String,
        /// Their session token.
        token: String,
    },
    /// The ARNs of several roles that trust the person.
    Ambiguous(Vec<String>),
}

/// Assumes the given role, or else the only one that trusts the person, for as long as that role allows.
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
    let mut call = QueryRequest {
        service: Arc::clone(service),
        form: QueryParameters::parse(b"")?,
        key: None,
        headers: headers.clone(),
        origin,
        request_id: String::new(),
    };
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
            return Err(QueryError::denied(format!(
                "no role trusts {name}: an administrator can add one with `ringfort role create`"
            )));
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
    Ok(WebSignIn::Assumed {
        access_key_id: issued.access_key_id,
        token: issued.token,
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
