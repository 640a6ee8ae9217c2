//! AssumeRoleWithWebIdentity (<https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html>): a caller
//! with a token from an OpenID Connect provider needs no access key.

use super::assume::{AssumeRoleParameters, Issued, Requester};
use super::grant::{Grantee, RoleGrant, TokenGrantee};
use super::people;
use crate::oidc::{TokenError, WRONG_AUDIENCE, WebIdentity};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::{Identity as Role, IdentityKind, read_role_arn};
use ringfort_policy::{
    CLAIM_PREFIX, Caller, Context, Grant, Policy, Request, SESSION_CLAIMS, Verdict, Who,
};

/// How much of a session's token the claims for `jwt:` keys may take.
const POLICY_CLAIMS_BYTES_MAX: usize = 1_024;

impl From<TokenError> for QueryError {
    fn from(refusal: TokenError) -> Self {
        let code = match &refusal {
            TokenError::Expired => "ExpiredTokenException",
            TokenError::Unreachable => "IDPCommunicationError",
            TokenError::Invalid(_) => "InvalidIdentityToken",
        };
        Self::new(400, code, refusal.to_string())
    }
}

/// Issues credentials for a role to a caller that a provider vouches for, if the role trusts that caller.
pub(super) async fn assume_role(call: &QueryRequest) -> Result<Reply, QueryError> {
    // AWS's SDKs insist on the parameter, so MinIO's users pass an ARN that is no role's.
    let names_role = call.form.get("RoleArn").and_then(read_role_arn).is_some();
    if !names_role && call.service.people.openid().is_some() {
        let subject = "SubjectFromWebIdentityToken";
        return people::assume_with_token(call, "WebIdentityToken", subject).await;
    }
    let wanted = AssumeRoleParameters::read(&call.form)?;
    if call.form.get("ProviderId").is_some() {
        return Err(QueryError::invalid(
            "ProviderId is for OAuth 2.0 access tokens; Ringfort takes OpenID Connect tokens, which need none",
        ));
    }
    let token = call.form.require("WebIdentityToken")?;
    let providers = &call.service.oidc_providers;
    let person = providers.identify(token, call.now_ms()).await?;
    if person.audiences.is_empty() {
        return Err(WRONG_AUDIENCE.into());
    }
    let role = wanted.role(call).await?.ok_or_else(denied)?;
    let claims = admitted_claims(call, &role, &person, wanted.session)?.ok_or_else(denied)?;
    let mut reply = issue(call, &wanted, &role, &person, &claims).await?.reply;
    let audience = claims.iter().find(|(name, _)| name == "aud");
    reply.optional("SubjectFromWebIdentityToken", person.claim("sub"));
    reply.optional("Audience", audience.map(|(_, value)| value.as_str()));
    reply.text("Provider", &person.provider);
    Ok(reply)
}

/// The person's claims, with the audience for which the role trusts them; `None` if it does not.
pub(super) fn admitted_claims(
    call: &QueryRequest,
    role: &Role,
    person: &WebIdentity,
    session: &str,
) -> Result<Option<Vec<(String, String)>>, QueryError> {
    let (trust, mut admitted) = (role.trust()?, None);
    // Conditions see one audience at a time. One must be allowed, and none denied.
    for audience in &person.audiences {
        let mut claims = person.claims.clone();
        claims.push(("aud".to_owned(), audience.clone()));
        let context = context(call, role, session);
        match judge(&trust, role, &person.provider, &claims, context) {
            Verdict::Denied(_) => return Ok(None),
            Verdict::Allowed(_, Grant::User) => admitted = admitted.or(Some(claims)),
            // Trusting everyone does not include a provider's users: the policy must name the provider.
            Verdict::Allowed(..) | Verdict::Silent => {}
        }
    }
    Ok(admitted)
}

/// Even if the request is signed, the signer is not the one asking for the role.
fn context(call: &QueryRequest, role: &Role, session: &str) -> Context {
    let context = call.context(None, &role.account, &role.tags);
    context.with("sts:RoleSessionName", session)
}

/// What a role's trust policy says about somebody with these claims.
pub(super) fn judge(
    trust: &Policy,
    role: &Role,
    provider: &str,
    claims: &[(String, String)],
    mut context: Context,
) -> Verdict {
    context.add_claims(provider, claims);
    trust.judge(&Request {
        caller: Some(Caller {
            account: "",
            who: Who::Federated(provider),
            id: None,
        }),
        action: "sts:AssumeRoleWithWebIdentity",
        resource: &role.arn(IdentityKind::Role),
        context: &context,
    })
}

pub(super) async fn issue(
    call: &QueryRequest,
    wanted: &AssumeRoleParameters<'_>,
    role: &Role,
    person: &WebIdentity,
    claims: &[(String, String)],
) -> Result<Issued, QueryError> {
    let holder = call.service.people.holder_of(person).await?;
    let context = context(call, role, wanted.session);
    let token = TokenGrantee::new(&person.provider, claims, holder, role)?;
    // The token is valid, but its person may have been disabled, or may have signed in with fewer groups since.
    if !token
        .is_admitted(call.service.catalog(), role, context.clone())
        .await?
    {
        return Err(denied());
    }
    let grant = RoleGrant::new(Grantee::Token(Box::new(token)), role, &context, None)?;
    let most_s = u64::from(role.role_terms()?.session_max_s);
    let requester = Requester::Person {
        provider: &person.provider,
        claims: &kept_claims(person, claims),
        subject: person.claim("sub").unwrap_or_default(),
        login: wanted.session,
    };
    wanted
        .issue(call, role, most_s, requester, vec![grant])
        .await
}

fn denied() -> QueryError {
    QueryError::denied("Not authorized to perform sts:AssumeRoleWithWebIdentity")
}

/// The claims that a role's session keeps. A claim that does not fit is left out whole, so policies treat it as unknown.
fn kept_claims(person: &WebIdentity, admitted: &[(String, String)]) -> Vec<(String, String)> {
    let mut kept = admitted.to_vec();
    kept.retain(|(name, _)| SESSION_CLAIMS.contains(&name.as_str()));
    let mut bytes_left = POLICY_CLAIMS_BYTES_MAX;
    for (name, values) in &person.policy_claims {
        let key = format!("{CLAIM_PREFIX}{name}");
        let bytes: usize = values.iter().map(|it| key.len() + it.len()).sum();
        if let Some(left) = bytes_left.checked_sub(bytes) {
            bytes_left = left;
            kept.extend(values.iter().map(|it| (key.clone(), it.clone())));
        }
    }
    kept
}
