//! Where a request comes from, who sent it, and which rights they have.

use crate::AdminState;
use crate::error::ApiError;
use crate::session_payload::Session;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use ringfort_access::authorization::RequestFacts;
use ringfort_access::authorization::identity::{self, IdentityDecision};
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_catalog::audit::{AuditEvent, AuditLog};
use ringfort_catalog::{AccessKey, KeyTerms, Person, RateLimit, Role, SharedLimit};
use ringfort_policy::Request;
use ringfort_s3::origin::{Origin, Peer};
use ringfort_s3::sigv4::SignatureInfo;
use std::convert::Infallible;
use std::sync::Arc;

/// The account of requests that name none.
pub(crate) const DEFAULT_ACCOUNT: &str = "root";
const TOKEN_NAME: &str = "admin token";

/// What is known about a request before authentication.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) peer: Peer,
    pub(crate) origin: Origin,
    /// Whether a trusted proxy's headers name different clients. `origin` is then the proxy.
    pub(crate) is_ambiguous: bool,
    pub(crate) method: Method,
    pub(crate) headers: Arc<HeaderMap>,
}

impl FromRequestParts<AdminState> for Client {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Infallible> {
        Ok(Self::new(parts, state))
    }
}

impl<T: Send + Sync> FromRequestParts<(AdminState, T)> for Client {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        (state, _): &(AdminState, T),
    ) -> Result<Self, Infallible> {
        Ok(Self::new(parts, state))
    }
}

impl Client {
    fn new(parts: &Parts, state: &AdminState) -> Self {
        let peer: Peer = parts.extensions.get().copied().unwrap_or_default();
        let origin = Origin::of(peer, &parts.headers, &state.trusted_proxies);
        Self {
            peer,
            is_ambiguous: origin.is_err(),
            origin: origin.unwrap_or(Origin::unverified(peer)),
            method: parts.method.clone(),
            headers: Arc::new(parts.headers.clone()),
        }
    }

    /// What the conditions of policies see.
    pub(crate) fn facts<'a>(
        &'a self,
        state: &'a AdminState,
        key: &'a AccessKey,
    ) -> RequestFacts<'a> {
        RequestFacts {
            requester: Some(key),
            signing: SignatureInfo::default(),
            is_presigned: false,
            is_form: false,
            headers: &self.headers,
            origin: self.origin,
            now_ms: state.now_ms(),
            region: state.catalog.region(),
        }
    }
}

/// The authenticated sender of a request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) client: Client,
    /// `None`: the admin token.
    pub(crate) key: Option<Arc<AccessKey>>,
    /// `None`: the credentials came in a header.
    pub(crate) session: Option<Arc<Session>>,
    pub(crate) rights: Vec<Right>,
    audit_log: AuditLog,
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        parts
            .extensions
            .get()
            .cloned()
            .ok_or_else(ApiError::unauthorised)
    }
}

impl Caller {
    pub(crate) fn with_token(state: &AdminState, client: Client) -> Self {
        Self {
            client,
            key: None,
            session: None,
            rights: Right::ALL.to_vec(),
            audit_log: state.catalog.audit_log().clone(),
        }
    }

    pub(crate) fn with_key(
        state: &AdminState,
        client: Client,
        key: Arc<AccessKey>,
    ) -> Result<Self, ApiError> {
        // Policies may depend on the address.
        if client.is_ambiguous {
            return Err(ApiError::invalid(
                "X-Forwarded-For and Forwarded name different clients: the proxy must remove the one that it does not write",
            ));
        }
        state.catalog.note_use(&key);
        let mut rights = Vec::new();
        if key.is_operator() {
            rights.extend(Right::ALL);
        } else if key.owner == OPERATORS_ACCOUNT {
            let context = client.facts(state, &key).context_in(&key.owner);
            rights.extend(Right::ALL.iter().copied().filter(|right| {
                let request = Request::new(right.action(), "*", &context);
                matches!(identity::ask(&key, &request), IdentityDecision::Allowed(_))
            }));
        }
        Ok(Self {
            client,
            key: Some(key),
            session: None,
            rights,
            audit_log: state.catalog.audit_log().clone(),
        })
    }

    pub(crate) fn has(&self, right: Right) -> bool {
        self.rights.contains(&right)
    }

    /// Whether the caller may give a key rights over the cluster.
    pub(crate) fn appoints_operators(&self) -> bool {
        self.has(Right::ManageAccounts) && self.has(Right::ManageOperators)
    }

    /// The account that the caller administers, with an `admin` key that nothing restricts.
    pub(crate) fn administered_account(&self) -> Option<&str> {
        let key = self.key.as_deref()?;
        let is_admin = key.role == Role::Admin && key.buckets.is_none() && !key.is_limited();
        is_admin.then_some(&key.owner)
    }

    /// The rate limit of the keys and roles that the caller creates. An operator acts for others, and passes on none.
    pub(crate) fn shared_limit(&self) -> Option<SharedLimit> {
        let key = self.key.as_deref();
        key.filter(|_| !self.has(Right::ManageAccounts))?
            .shared_limit()
    }

    /// Requires a right over all accounts, or the administration of this one.
    pub(crate) fn require_for(&self, right: Right, account: &str) -> Result<(), ApiError> {
        if right == Right::ManageAccounts && account == OPERATORS_ACCOUNT {
            self.require(Right::ManageOperators)?;
        }
        if self.administered_account() == Some(account) {
            return Ok(());
        }
        self.require(right)
    }

    /// Whether lists show the caller what belongs to this account. Each route's rule decides who gets that list at all.
    pub(crate) fn may_read(&self, account: &str) -> bool {
        let sees_all = self.has(Right::ReadAccounts) || self.has(Right::SetLimits);
        sees_all || self.administered_account() == Some(account)
    }

    pub(crate) fn require(&self, right: Right) -> Result<(), ApiError> {
        if self.has(right) {
            return Ok(());
        }
        Err(ApiError::access_denied(format!(
            "{} lacks the right {}: use the admin token, or an operator that has it (`ringfort operator create`)",
            self.name(),
            right.action()
        )))
    }

    /// The user, a person's login, or the name of a role's session.
    pub(crate) fn name(&self) -> &str {
        self.key.as_ref().map_or(TOKEN_NAME, |it| it.audit_user())
    }

    /// What the provider last said, if the caller is a person's user.
    pub(crate) fn person(&self) -> Option<&Person> {
        self.key.as_ref()?.principal.as_ref()?.person.as_deref()
    }

    /// The access key's id, as in the lines of S3 requests, and its user. A person's login follows, because the user's name may be
    /// a hash.
    pub(crate) fn audit_name(&self) -> String {
        match (&self.key, self.person()) {
            (Some(key), Some(it)) => format!("{} {} {:?}", key.id, key.caller_arn(), it.login),
            (Some(key), None) => format!("{} {}", key.id, key.caller_arn()),
            (None, _) => TOKEN_NAME.to_owned(),
        }
    }

    /// The key's user in a line about `account`. A user of another account is named with it.
    pub(crate) fn audit_user(&self, account: &str) -> String {
        match &self.key {
            Some(key) if key.owner == account => key.audit_user().to_owned(),
            Some(key) => format!("{}/{}", key.owner, key.audit_user()),
            None => String::new(),
        }
    }

    /// Writes a change to the audit log.
    pub(crate) fn changed(&self, account: &str, action: &str, what: &str, value: &str) {
        self.audit_log.record(&AuditEvent {
            by: &self.audit_name(),
            user: &self.audit_user(account),
            client: self.client.origin.address,
            account,
            action,
            what,
            value,
            ..AuditEvent::default()
        });
    }
}

/// Stands for the admin token, which could create such a key anyway. No stored key can have this id, so it is valid only on a
/// connection from [`crate::ConnectS3`].
pub(crate) fn token_key(account: Option<&str>) -> Arc<AccessKey> {
    Arc::new(AccessKey {
        id: "admin@token".to_owned(),
        secret: "in-memory".to_owned(),
        name: String::new(),
        owner: account.unwrap_or(DEFAULT_ACCOUNT).to_owned(),
        role: Role::Admin,
        buckets: None,
        created_ms: 0,
        rate_limit: RateLimit::default(),
        account_limit: RateLimit::default(),
        terms: KeyTerms {
            is_operator: true,
            ..KeyTerms::default()
        },
        principal: None,
        session: None,
    })
}
