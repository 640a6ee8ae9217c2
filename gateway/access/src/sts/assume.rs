//! AssumeRole (<https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html>) and GetSessionToken.

use super::Credentials;
use super::grant::RoleGrant;
use super::session_policies::{POLICY_CHARS_MAX, SessionPolicies};
use super::token::{Claims, RoleSource, SessionSource, Trailer, fingerprint, sign};
use crate::authorization::identity::{IdentityDecision, ask, caller, principal_of, verdict};
use crate::query_api::{QueryError, QueryParameters, QueryRequest, Reply};
use ringfort_catalog::audit::{AuditEvent, excerpt};
use ringfort_catalog::{
    AccessKey, CatalogError, Identity, IdentityKind, Role, read_role_arn, session_arn,
};
use ringfort_policy::{Context, Grant, Request, Verdict};
use std::ops::RangeInclusive;

pub(super) const DEFAULT_S: u64 = 3_600;
pub(super) const LEAST_S: u64 = 900;
/// A role that is assumed from another role's session has a shorter maximum duration.
const CHAINED_MAX_S: u64 = 3_600;
const PLAIN_DEFAULT_S: u64 = 43_200;
pub(super) const PLAIN_MAX_S: u64 = 129_600;

/// Parameters that would change a session's rights but are not implemented, so they are refused.
const NOT_SUPPORTED: [&str; 5] = [
    "ProvidedContexts.member.1.ProviderArn",
    "SerialNumber",
    "SourceIdentity",
    "Tags.member.1.Key",
    "TokenCode",
];

/// Who wants temporary credentials.
#[derive(Clone, Copy)]
pub(super) enum Requester<'a> {
    /// The holder of this access key.
    Key(&'a AccessKey),
    /// Somebody whom an identity provider vouches for.
    Person {
        provider: &'a str,
        subject: &'a str,
        /// Their name, for the audit log.
        login: &'a str,
        claims: &'a [(String, String)],
    },
}

/// New temporary credentials, and the reply that carries them.
pub(super) struct Issued {
    pub(super) reply: Reply,
    pub(super) credentials: Credentials,
}

/// The parameters that all ways of assuming a role share.
pub(super) struct AssumeRoleParameters<'a> {
    pub(super) arn: &'a str,
    pub(super) session: &'a str,
    policies: SessionPolicies<'a>,
}

impl<'a> AssumeRoleParameters<'a> {
    pub(super) fn read(form: &'a QueryParameters) -> Result<Self, QueryError> {
        refuse_unsupported(form)?;
        let session = form.require("RoleSessionName")?;
        if !is_session_name(session) {
            let why = "RoleSessionName must have 2 to 64 letters, digits or characters of +=,.@-_";
            return Err(QueryError::invalid(why));
        }
        Ok(Self {
            arn: form.require("RoleArn")?,
            session,
            policies: SessionPolicies::read(form)?,
        })
    }

    /// The role; `None`: there is none. A requester that may not assume it cannot tell the difference.
    pub(super) async fn role(&self, call: &QueryRequest) -> Result<Option<Identity>, QueryError> {
        if read_role_arn(self.arn).is_none() {
            let why = format!("{:?} is not a role ARN", self.arn);
            return Err(QueryError::invalid(why));
        }
        let asker = call.key.as_ref().map(|key| key.owner.as_str());
        Ok(call.service.catalog().role_by_arn(self.arn, asker).await?)
    }

    /// The credentials for a session of the role.
    pub(super) async fn issue(
        &self,
        call: &QueryRequest,
        role: &Identity,
        most_s: u64,
        requester: Requester<'_>,
        grants: Vec<RoleGrant>,
    ) -> Result<Issued, QueryError> {
        let lasts_s = duration(&call.form, DEFAULT_S, LEAST_S..=most_s)?;
        let (key, provider, is_limited) = match requester {
            Requester::Key(key) => {
                let is_limited = key.is_limited() || key.is_of_session_token();
                (key.limited_key(), None, is_limited)
            }
            Requester::Person { provider, .. } => (None, Some(provider), false),
        };
        let source = SessionSource::Role(RoleSource {
            account: role.account.clone(),
            name: role.name.clone(),
            id: role.id.clone(),
            session: self.session.to_owned(),
            limit: self.policies.inline.map(str::to_owned),
            provider: provider.map(str::to_owned),
            key: key.map(str::to_owned),
            is_limited,
        });
        let trailer = Trailer {
            managed_policies: self
                .policies
                .resolve(call.service.catalog(), &role.account)
                .await?,
            grants,
            ..Trailer::default()
        };
        let mut issued = issue(
            call,
            requester,
            source,
            trailer,
            &role.session_seed()?,
            lasts_s,
        )
        .await?;
        let reply = &mut issued.reply;
        reply.within("AssumedRoleUser", |user| {
            let arn = session_arn(&role.account, &role.name, self.session);
            user.text("Arn", &arn);
            user.text("AssumedRoleId", &format!("{}:{}", role.id, self.session));
        });
        if let Some(limit) = self.policies.inline {
            let percent = (limit.len() * 100).div_ceil(POLICY_CHARS_MAX).min(100);
            reply.text("PackedPolicySize", &percent.to_string());
        }
        Ok(issued)
    }
}

fn refuse_unsupported(form: &QueryParameters) -> Result<(), QueryError> {
    let Some(name) = NOT_SUPPORTED.iter().find(|name| form.get(name).is_some()) else {
        return Ok(());
    };
    let name = name.split('.').next().unwrap_or_default();
    Err(QueryError::invalid(format!(
        "Ringfort does not support {name} here"
    )))
}

pub(super) fn is_session_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    (2..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// How long the credentials should last.
pub(super) fn duration(
    form: &QueryParameters,
    default_s: u64,
    allowed: RangeInclusive<u64>,
) -> Result<u64, QueryError> {
    let asked = form.number("DurationSeconds")?;
    let lasts_s = asked.unwrap_or(default_s.min(*allowed.end()));
    match allowed.contains(&lasts_s) {
        true => Ok(lasts_s),
        false => Err(QueryError::invalid(format!(
            "DurationSeconds must be {} to {} here",
            allowed.start(),
            allowed.end()
        ))),
    }
}

/// `secret`: the secret of the access key, the role or the person that the session comes from.
pub(super) async fn issue(
    call: &QueryRequest,
    requester: Requester<'_>,
    source: SessionSource,
    mut trailer: Trailer,
    secret: &[u8],
    lasts_s: u64,
) -> Result<Issued, QueryError> {
    let key = call.service.catalog().session_key().await?;
    match requester {
        Requester::Key(starter) => {
            trailer.key_fingerprint = match &starter.session {
                Some(session) => session.key_fingerprint,
                None => Some(fingerprint(&key, starter)),
            };
        }
        Requester::Person { claims, .. } => trailer.provider_claims = claims.to_vec(),
    }
    let issued_ms = call.now_ms();
    let key_ends_ms = match requester {
        Requester::Key(key) => end_of(key),
        Requester::Person { .. } => None,
    };
    let expires_ms = issued_ms.saturating_add(lasts_s * 1_000);
    let claims = Claims {
        access_key_id: call.service.catalog().draw_session_id(),
        issued_ms,
        expires_ms: expires_ms.min(key_ends_ms.unwrap_or(u64::MAX)),
        source,
        trailer,
    };
    let (token, secret) = sign(&key, secret, &claims).ok_or_else(|| {
        let why = "The session's policy and names are too long for a token";
        QueryError::new(400, "PackedPolicyTooLarge", why)
    })?;
    note(call, requester, &claims);
    let mut reply = Reply::default();
    reply.within("Credentials", |credentials| {
        credentials.text("AccessKeyId", &claims.access_key_id);
        credentials.text("SecretAccessKey", &secret);
        credentials.text("SessionToken", &token);
        credentials.time("Expiration", claims.expires_ms);
    });
    let credentials = Credentials {
        access_key_id: claims.access_key_id,
        token,
    };
    Ok(Issued { reply, credentials })
}

/// The latest expiry for credentials that this key obtains. Nothing outlasts an expiring access key, even through several roles.
fn end_of(key: &AccessKey) -> Option<u64> {
    let session = key.session.as_ref().filter(|_| key.is_limited());
    let ends_ms = session.map(|session| session.expires_ms);
    key.terms.expires_ms.or(ends_ms)
}

/// Records in the audit log who got these credentials: their later requests name only the new access key id.
fn note(call: &QueryRequest, requester: Requester<'_>, claims: &Claims) {
    let person;
    let (by, user, owner) = match requester {
        Requester::Key(key) => (key.id.as_str(), key.audit_user(), Some(key.owner.as_str())),
        Requester::Person {
            provider,
            subject,
            login,
            ..
        } => {
            person = format!("{provider} {}", excerpt(subject));
            (person.as_str(), login, None)
        }
    };
    let (account, value) = match &claims.source {
        SessionSource::Key(_) => ("", String::new()),
        SessionSource::Role(role) => {
            let arn = session_arn(&role.account, &role.name, &role.session);
            (role.account.as_str(), arn)
        }
        SessionSource::Person { account, user } => {
            (account.as_str(), format!("user/{}", user.name))
        }
    };
    AuditEvent {
        by,
        user: &excerpt(user),
        client: call.origin.address,
        request_id: &call.request_id,
        account: owner.unwrap_or(account),
        action: call.form.get("Action").unwrap_or_default(),
        what: &claims.access_key_id,
        value: &value,
        ..AuditEvent::default()
    }
    .write();
}

/// Gives the requester credentials for a role that trusts it.
pub(super) async fn assume_role(call: &QueryRequest, key: &AccessKey) -> Result<Reply, QueryError> {
    // SDKs insist on a role's ARN, so MinIO's users pass a placeholder.
    let is_placeholder =
        |arn| read_role_arn(arn).is_none() && call.service.minio_sessions(key).is_some();
    if call.form.get("RoleArn").is_none_or(is_placeholder) {
        return assume_no_role(call, key).await;
    }
    let wanted = AssumeRoleParameters::read(&call.form)?;
    let denied = || {
        QueryError::denied(format!(
            "User: {} is not authorized to perform: sts:AssumeRole on resource: {}",
            key.arn(),
            wanted.arn
        ))
    };
    // Otherwise a role would let it do what its own policy does not allow.
    let has_limits = principal_of(key).is_some_and(|principal| !principal.limits.is_empty());
    if key.terms.policy.is_some() || key.is_of_session_token() && has_limits {
        return Err(QueryError::denied(
            "sts:AssumeRole needs an access key without a policy of its own",
        ));
    }
    // A role's session ends with the key that started it. Without one, it would outlast the person's departure.
    if key.is_of_sign_in() {
        return Err(QueryError::denied(
            "sts:AssumeRole needs an access key: create one for your user, and use that",
        ));
    }
    let role = wanted.role(call).await?.ok_or_else(denied)?;
    let mut context = call.context(Some(key), &role.account, &role.tags);
    context.add("sts:RoleSessionName", wanted.session);
    if let Some(id) = call.form.get("ExternalId") {
        context.add("sts:ExternalId", id);
    }
    if !admits(key, &role, &context)? {
        return Err(denied());
    }
    // Without an access key behind it, the new session would have the new role's limit.
    let keeps_limit = key.limited_key().is_some() || key.rate_limit.is_none();
    if !keeps_limit && role.shared_limit()? != key.shared_limit() {
        return Err(QueryError::denied(
            "This session has a rate limit, and can assume only roles that share it",
        ));
    }
    let role_max_s = u64::from(role.role_terms()?.session_max_s);
    let session = key.session.as_ref();
    let most_s = match session.and_then(|session| session.role.as_ref()) {
        Some(_) => role_max_s.min(CHAINED_MAX_S),
        None => role_max_s,
    };
    let grants = RoleGrant::chain(key, &role, &context)?;
    let issued = wanted.issue(call, &role, most_s, Requester::Key(key), grants);
    Ok(issued.await?.reply)
}

/// Whether the policies let a key or a session assume a role.
pub(super) fn admits(
    key: &AccessKey,
    role: &Identity,
    context: &Context,
) -> Result<bool, CatalogError> {
    let request = Request {
        caller: Some(caller(key)),
        action: "sts:AssumeRole",
        resource: &role.arn(IdentityKind::Role),
        context,
    };
    let is_admin = key.role == Role::Admin && key.buckets.is_none();
    let trust = verdict(&role.trust()?, key, &request);
    Ok(may_assume(
        trust,
        ask(key, &request),
        is_admin,
        key.owner == role.account,
    ))
}

/// Within an account, a trust policy that covers the requester directly is enough. If it only trusts the account, or the role
/// belongs to another account, the requester's own rights must allow it too: its policies, or an administrator's key.
fn may_assume(trust: Verdict, own: IdentityDecision, is_admin: bool, is_of_account: bool) -> bool {
    let Verdict::Allowed(_, grant) = trust else {
        return false;
    };
    match own {
        IdentityDecision::Denied(_) | IdentityDecision::Outside(_) => false,
        IdentityDecision::Allowed(_) => true,
        IdentityDecision::ByRole if is_admin => true,
        IdentityDecision::ByRole | IdentityDecision::Silent => {
            is_of_account && grant > Grant::Account
        }
    }
}

/// AssumeRole as MinIO's clients send it: GetSessionToken with session policies. It needs no permission, but a policy can deny it.
async fn assume_no_role(call: &QueryRequest, key: &AccessKey) -> Result<Reply, QueryError> {
    refuse_unsupported(&call.form)?;
    let policies = SessionPolicies::read(&call.form)?;
    let arn = key.arn();
    let context = call.context(Some(key), &key.owner, &[]);
    let request = Request::new("sts:AssumeRole", &arn, &context);
    if key.session.is_some() || matches!(ask(key, &request), IdentityDecision::Denied(_)) {
        return Err(QueryError::denied(format!(
            "User: {arn} is not authorized to perform: sts:AssumeRole without a RoleArn"
        )));
    }
    let catalog = call.service.catalog();
    let trailer = Trailer {
        inline_policy: policies.inline.map(str::to_owned),
        managed_policies: policies.resolve(catalog, &key.owner).await?,
        ..Trailer::default()
    };
    let lasts_s = duration(&call.form, DEFAULT_S, LEAST_S..=PLAIN_MAX_S)?;
    let (source, secret) = (SessionSource::Key(key.id.clone()), key.secret.as_bytes());
    issue(call, Requester::Key(key), source, trailer, secret, lasts_s)
        .await
        .map(|issued| issued.reply)
}

/// Gives an access key temporary credentials with its own rights.
pub(super) async fn get_session_token(
    call: &QueryRequest,
    key: &AccessKey,
) -> Result<Reply, QueryError> {
    if key.session.is_some() {
        return Err(QueryError::denied(
            "Cannot call GetSessionToken with session credentials",
        ));
    }
    if ["SerialNumber", "TokenCode"]
        .iter()
        .any(|name| call.form.get(name).is_some())
    {
        return Err(QueryError::invalid("Ringfort has no MFA devices"));
    }
    let lasts_s = duration(&call.form, PLAIN_DEFAULT_S, LEAST_S..=PLAIN_MAX_S)?;
    let (source, secret) = (SessionSource::Key(key.id.clone()), key.secret.as_bytes());
    issue(
        call,
        Requester::Key(key),
        source,
        Trailer::default(),
        secret,
        lasts_s,
    )
    .await
    .map(|issued| issued.reply)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::authorization::identity::StatementPosition;

    #[test]
    fn a_role_is_assumed_by_whom_it_trusts_and_whose_account_allows_it() {
        let trusts = |grant| Verdict::Allowed(0, grant);
        let (account, named) = (trusts(Grant::Account), trusts(Grant::User));
        let place = StatementPosition {
            is_limit: false,
            policy: 0,
            statement: 0,
        };
        let (allowed, denied) = (
            IdentityDecision::Allowed(place),
            IdentityDecision::Denied(place),
        );
        for (trust, own, is_admin, is_of_account, may) in [
            (account, IdentityDecision::ByRole, true, true, true),
            (account, IdentityDecision::ByRole, false, true, false),
            (named, IdentityDecision::ByRole, false, true, true),
            (named, IdentityDecision::ByRole, false, false, false),
            (account, IdentityDecision::ByRole, true, false, true),
            (account, allowed, false, false, true),
            (account, IdentityDecision::Silent, false, true, false),
            (named, IdentityDecision::Silent, false, true, true),
            (named, IdentityDecision::Silent, false, false, false),
            (named, IdentityDecision::Outside(0), true, true, false),
            (named, denied, true, true, false),
            (Verdict::Silent, IdentityDecision::ByRole, true, true, false),
            (Verdict::Denied(0), allowed, true, true, false),
        ] {
            let found = may_assume(trust, own, is_admin, is_of_account);
            assert_eq!(found, may, "{trust:?} {own:?} {is_admin} {is_of_account}");
        }
    }

    #[test]
    fn a_session_lasts_as_long_as_the_role_allows() {
        let read = |text: &str, most_s| {
            let form = QueryParameters::parse(text.as_bytes()).unwrap();
            duration(&form, DEFAULT_S, LEAST_S..=most_s)
        };
        assert_eq!(read("", 7_200).unwrap(), 3_600);
        assert_eq!(read("DurationSeconds=7200", 7_200).unwrap(), 7_200);
        for wrong in ["7201", "899", "-1", "x"] {
            let refused = read(&format!("DurationSeconds={wrong}"), 7_200);
            assert_eq!(refused.unwrap_err().code, "ValidationError", "{wrong}");
        }
    }

    #[test]
    fn what_is_asked_for_is_checked_before_a_role_is_looked_up() {
        let code = |more: &str| {
            let text = format!("RoleArn=arn:aws:iam::a:role/r&{more}");
            let form = QueryParameters::parse(text.as_bytes()).unwrap();
            AssumeRoleParameters::read(&form)
                .err()
                .map(|error| error.code)
        };
        assert_eq!(code("RoleSessionName=ab"), None);
        assert_eq!(code("RoleSessionName=a"), Some("ValidationError"));
        assert_eq!(code("RoleSessionName=a/b"), Some("ValidationError"));
        assert_eq!(
            code("RoleSessionName=ab&Policy={"),
            Some("MalformedPolicyDocument")
        );
        assert_eq!(
            code("RoleSessionName=ab&Policy="),
            Some("MalformedPolicyDocument")
        );
        let tags = code("RoleSessionName=ab&Tags.member.1.Key=k");
        assert_eq!(tags, Some("ValidationError"));
        let long = format!("RoleSessionName=ab&Policy={}", "a".repeat(2_049));
        assert_eq!(code(&long), Some("ValidationError"));
    }
}
