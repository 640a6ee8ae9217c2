//! Temporary credentials for a person's own user: AssumeRoleWithLDAPIdentity, AssumeRoleWithClientGrants, and
//! AssumeRoleWithWebIdentity without a role. They are MinIO's extensions of STS.

use super::assume::{DEFAULT_S, Issued, LEAST_S, PLAIN_MAX_S, Requester, duration, issue};
use super::session_policies::SessionPolicies;
use super::token::{SessionSource, Trailer};
use crate::people::{SignInError, SignedIn};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::{Identity, IdentityKind};
use ringfort_policy::{Context, Request, Verdict};

/// The action with which a policy from MinIO can deny signing in with a token.
pub const SIGN_IN_ACTION: &str = "sts:AssumeRoleWithWebIdentity";
/// The only condition key of [`SIGN_IN_ACTION`]: the duration that the client asks for, if it does.
pub const DURATION_KEY: &str = "sts:DurationSeconds";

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

/// The two actions that take a token differ only in the names of its `parameter`, and of the reply's element with its `subject`.
pub(super) async fn assume_with_token(
    call: &QueryRequest,
    parameter: &'static str,
    subject: &'static str,
) -> Result<Reply, QueryError> {
    let lasts_s = read_terms(call)?;
    let token = call.form.require(parameter)?;
    let service = &call.service;
    let web = service
        .oidc_providers
        .identify(token, call.now_ms())
        .await?;
    let signed_in = service.people.sign_in_with_token(&web).await?;
    let mut reply = issue_for(call, &signed_in, lasts_s).await?.reply;
    reply.optional(subject, web.claim("sub"));
    reply.text("Provider", &web.provider);
    Ok(reply)
}

/// Validates what the request asks for before a sign-in changes anything. Returns the session's duration in seconds.
fn read_terms(call: &QueryRequest) -> Result<u64, QueryError> {
    SessionPolicies::read(&call.form)?;
    let asked_s = duration(&call.form, DEFAULT_S, LEAST_S..=ASKED_MAX_S)?;
    Ok(asked_s.min(PLAIN_MAX_S))
}

/// Refuses a sign-in with a token if one of the person's policies from MinIO denies it.
async fn check_denials(call: &QueryRequest, user: &Identity) -> Result<(), QueryError> {
    let mut context = Context::default();
    if let Some(asked_s) = call.form.number("DurationSeconds")? {
        context.add(DURATION_KEY, asked_s.to_string());
    }
    let user_arn = user.arn(IdentityKind::User);
    let request = Request::new(SIGN_IN_ACTION, &user_arn, &context);
    let own = call
        .service
        .catalog()
        .principal_of_user(user.clone())
        .await?;
    let mut translated = own.policies.iter().filter(|it| it.is_from_minio);
    match translated.find(|it| matches!(it.rules.judge(&request), Verdict::Denied(_))) {
        Some(policy) => Err(QueryError::denied(format!(
            "Not authorized to perform {SIGN_IN_ACTION}: {} denies it",
            policy.name
        ))),
        None => Ok(()),
    }
}

/// Issues the credentials of a person who has just signed in. They last no longer than the provider's word.
pub(super) async fn issue_for(
    call: &QueryRequest,
    signed_in: &SignedIn,
    lasts_s: u64,
) -> Result<Issued, QueryError> {
    let SignedIn { user, person, .. } = signed_in;
    if person.dn.is_empty() {
        check_denials(call, user).await?;
    }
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
        login: &person.login,
        claims: &[],
    };
    let left_s = signed_in.until_ms.saturating_sub(call.now_ms()) / 1_000;
    let seed = &signed_in.seed;
    issue(call, requester, source, trailer, seed, lasts_s.min(left_s)).await
}
