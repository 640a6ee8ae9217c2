//! Temporary credentials for a person's own user: AssumeRoleWithLDAPIdentity, and AssumeRoleWithWebIdentity without a role. Both
//! are MinIO's extensions of STS.

use super::assume::{DEFAULT_S, Issued, LEAST_S, PLAIN_MAX_S, Requester, duration, issue};
use super::session_policies::SessionPolicies;
use super::token::{SessionSource, Trailer};
use crate::people::{SignInError, SignedIn};
use crate::query_api::{QueryError, QueryRequest, Reply};

/// MinIO's clients may ask for a year. They get less, and read the expiry from the reply.
const ASKED_MAX_S: u64 = 365 * 86_400;

impl From<SignInError> for QueryError {
    fn from(error: SignInError) -> Self {
        let message = error.to_string();
        match error {
            SignInError::Off(_) => Self::invalid(message),
            SignInError::WrongCredentials | SignInError::Denied(_) | SignInError::Disabled => {
                Self::denied(message)
            }
            SignInError::Throttled => Self::new(429, "Throttling", message),
            SignInError::Directory(cause) => {
                tracing::warn!(error = %cause, "cannot sign a person in");
                let message = "The directory cannot be used now; see the gateway's log";
                Self::new(503, "ServiceUnavailable", message)
            }
            SignInError::Busy => Self::new(503, "ServiceUnavailable", message),
            SignInError::Identity(error) => error.into(),
        }
    }
}

pub(super) async fn assume_with_password(call: &QueryRequest) -> Result<Reply, QueryError> {
    let lasts_s = read_terms(call)?;
    let login = call.form.require("LDAPUsername")?;
    let password = call.form.require("LDAPPassword")?;
    let people = &call.service.people;
    let signed_in = people.sign_in_with_password(login, password, call.origin.address);
    Ok(issue_for(call, &signed_in.await?, lasts_s).await?.reply)
}

pub(super) async fn assume_with_token(call: &QueryRequest) -> Result<Reply, QueryError> {
    let lasts_s = read_terms(call)?;
    let token = call.form.require("WebIdentityToken")?;
    let service = &call.service;
    let web = service
        .oidc_providers
        .identify(token, call.now_ms())
        .await?;
    let signed_in = service.people.sign_in_with_token(&web).await?;
    let mut reply = issue_for(call, &signed_in, lasts_s).await?.reply;
    reply.optional("SubjectFromWebIdentityToken", web.claim("sub"));
    reply.text("Provider", &web.provider);
    Ok(reply)
}

/// Validates what the request asks for before a sign-in changes anything. Returns the session's duration in seconds.
fn read_terms(call: &QueryRequest) -> Result<u64, QueryError> {
    SessionPolicies::read(&call.form)?;
    let asked_s = duration(&call.form, DEFAULT_S, LEAST_S..=ASKED_MAX_S)?;
    Ok(asked_s.min(PLAIN_MAX_S))
}

/// Issues the credentials of a person who has just signed in. They last no longer than the provider's word.
pub(super) async fn issue_for(
    call: &QueryRequest,
    signed_in: &SignedIn,
    lasts_s: u64,
) -> Result<Issued, QueryError> {
    let SignedIn { user, person, .. } = signed_in;
    let policies = SessionPolicies::read(&call.form)?;
    let catalog = call.service.catalog();
    let trailer = Trailer {
        inline_policy: policies.inline.map(str::to_owned),
        managed_policies: policies.resolve(catalog, &user.account).await?,
        ..Trailer::default()
    };
    let source = SessionSource::Person {
        account: user.account.clone(),
        user: user.link(),
    };
    let requester = Requester::Person {
        provider: &person.provider.to_string(),
        subject: match person.dn.as_str() {
            "" => person.subject.as_deref().unwrap_or_default(),
            dn => dn,
        },
        claims: &[],
    };
    let left_s = signed_in.until_ms.saturating_sub(call.now_ms()) / 1_000;
    let seed = &signed_in.seed;
    issue(call, requester, source, trailer, seed, lasts_s.min(left_s)).await
}
