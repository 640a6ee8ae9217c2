//! An access key, with its terms, its principal and its session.

use super::limits::RateLimit;
use super::person::{Confirmation, Person};
use crate::role::Role;
use ringfort_policy::{Permission, Policy, account_id};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The account of the first key, and of every key that names no other.
pub const ROOT_ACCOUNT: &str = "root";

/// An access key.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
// Without the secret: it must not reach a log.
#[debug("AccessKey {{ id: {id:?}, owner: {owner:?}, role: {role:?}, .. }}")]
pub struct AccessKey {
    /// Its public half.
    pub id: String,
    /// Its secret half. Only [`crate::Catalog::access_key`] and a creation unseal it; elsewhere it may be empty.
    pub secret: String,
    /// A display name.
    pub name: String,
    /// The account that it acts for, shown as Owner/ID.
    pub owner: String,
    /// What it may do.
    pub role: Role,
    /// The buckets that it is valid for; `None`: all of its account's.
    pub buckets: Option<Vec<String>>,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// Its limits per second.
    pub rate_limit: RateLimit,
    /// The limits per second of its whole account. Only the lookups for a request fill this in.
    pub account_limit: RateLimit,
    /// The terms on which it is valid.
    pub terms: KeyTerms,
    /// Its user as policies see it; `None`: only the role and the buckets decide.
    pub principal: Option<Arc<Principal>>,
    /// The session, if these are temporary credentials.
    pub session: Option<Arc<Session>>,
}

impl AccessKey {
    /// The key itself as policies see it, if it has no user. It has no policies yet.
    pub fn own_principal(&self) -> Principal {
        Principal {
            kind: "User",
            arn: self.arn(),
            id: self.id.clone(),
            ..Principal::default()
        }
    }

    /// Its user name in policies: its name, or its id if it has none.
    pub fn user_name(&self) -> &str {
        match self.name.as_str() {
            "" => &self.id,
            name => name,
        }
    }

    /// Its user in the audit log: a person's login, because their user's name may be a hash, or the name of a role's session.
    pub fn audit_user(&self) -> &str {
        let person = self.principal.as_ref().and_then(|it| it.person.as_ref());
        let role = self.session.as_ref().and_then(|it| it.role.as_ref());
        let name = role.map_or(self.user_name(), |role| &role.session);
        let login = person.map(|it| it.login.as_str());
        login.filter(|it| !it.is_empty()).unwrap_or(name)
    }

    /// The id of the access key whose rate limit applies: this one, or the one that obtained these temporary credentials.
    pub fn limited_key(&self) -> Option<&str> {
        match &self.session {
            None => Some(&self.id),
            Some(session) => session.key.as_deref(),
        }
    }

    /// Whether these are temporary credentials without a role that must not use IAM. They come from an access key, or from a
    /// person's sign-in with a session policy.
    pub fn is_of_session_token(&self) -> bool {
        let session = self.session.as_ref();
        session.is_some_and(|session| session.role.is_none() && !session.is_full_sign_in)
    }

    /// Whether these are the temporary credentials of a person who has signed in as their own user.
    pub fn is_of_sign_in(&self) -> bool {
        let session = self.session.as_ref();
        session.is_some_and(|session| session.role.is_none() && session.key.is_none())
    }

    /// For how long it works, if that depends on a person's provider.
    pub fn confirmation(&self) -> Option<Confirmation> {
        self.principal.as_ref()?.confirmation
    }

    /// Whether it can be used at this time: it is enabled, has not expired, and is not paused.
    pub fn works_at(&self, now_ms: u64) -> bool {
        self.terms.hold_at(now_ms) && self.confirmation().is_none_or(|it| it.holds_at(now_ms))
    }

    /// Whether a cached copy is too old to use, although the keys' epoch has not changed.
    pub fn is_stale_at(&self, now_ms: u64) -> bool {
        self.confirmation().is_some_and(|it| it.is_stale_at(now_ms))
    }

    /// Whether it has every right over the cluster: it is marked so, is no session, and nothing restricts it.
    pub fn is_operator(&self) -> bool {
        self.terms.is_operator
            && self.session.is_none()
            && self.role == Role::Admin
            && self.buckets.is_none()
            && self.terms.are_plain()
    }

    /// The ARN by which policies know its user.
    pub fn arn(&self) -> String {
        match &self.principal {
            Some(principal) => principal.arn.clone(),
            None => iam_arn(&self.owner, &format!("user/{}", self.user_name())),
        }
    }

    /// Like [`AccessKey::arn`], but a role's session has an ARN of its own.
    pub fn caller_arn(&self) -> String {
        match self.session.as_ref().and_then(|it| it.role.as_ref()) {
            Some(role) => session_arn(&self.owner, &role.name, &role.session),
            None => self.arn(),
        }
    }

    /// Whether it has an expiry or its own policy, or came from a role assumed with credentials that did. By making changes in
    /// IAM, such credentials could give themselves or somebody else a key without these limits.
    pub fn is_limited(&self) -> bool {
        let session = self.session.as_ref();
        let role = session.and_then(|session| session.role.as_ref());
        self.terms.expires_ms.is_some()
            || self.terms.policy.is_some()
            || role.is_some_and(|role| role.is_limited)
    }
}

/// The key to create.
#[derive(Clone)]
pub struct NewKey {
    /// `None`: generate one.
    pub id: Option<String>,
    /// `None`: generate one.
    pub secret: Option<String>,
    /// A display name.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// The buckets that it is valid for; `None`: all of its account's.
    pub buckets: Option<Vec<String>>,
    /// The account that it acts for; `None`: that of the first key, `root`.
    pub owner: Option<String>,
}

impl NewKey {
    /// A key with a generated id and secret, valid for all buckets of the first account.
    pub const fn drawn(role: Role) -> Self {
        Self {
            id: None,
            secret: None,
            name: String::new(),
            role,
            buckets: None,
            owner: None,
        }
    }
}

/// A policy, and its name in explanations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedPolicy {
    /// Such as `the policy "read" of group team`.
    pub name: String,
    /// The parsed policy.
    pub rules: Arc<Policy>,
    /// Whether it is a managed policy that was translated from MinIO's dialect.
    pub is_from_minio: bool,
}

/// A requester whose rights are decided by policies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Principal {
    /// The value of the condition key `aws:PrincipalType`, such as `User`.
    pub kind: &'static str,
    /// Its ARN.
    pub arn: String,
    /// Its unique id, the value of `aws:userid`.
    pub id: String,
    /// The values of `aws:PrincipalTag/…`.
    pub tags: Vec<(String, String)>,
    /// Any one of these can allow a request. They apply if the key's role is [`Role::ByPolicy`].
    pub policies: Vec<NamedPolicy>,
    /// Each of these must allow it as well.
    pub limits: Vec<NamedPolicy>,
    /// Whether it is a disabled user. Its keys then sign nothing, and start no session.
    pub is_disabled: bool,
    /// The permissions that starting an upload does not give it.
    pub withheld_from_initiator: Vec<Permission>,
    /// What the provider last said, if it is a person's user.
    pub person: Option<Arc<Person>>,
    /// Set for a person's user, and for the session of a role that was assumed with a person's key.
    pub confirmation: Option<Confirmation>,
}

/// A session: how long temporary credentials are valid, and who uses them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// When it began, milliseconds since 1970.
    pub issued_ms: u64,
    /// When it ends, milliseconds since 1970.
    pub expires_ms: u64,
    /// The access key that obtained them, directly or through other sessions; `None`: an identity provider vouched for the user.
    pub key: Option<String>,
    /// Tells that access key from any other that has had its id.
    pub key_fingerprint: Option<[u8; 32]>,
    /// The role that was assumed; `None`: it has the rights of the access key that asked for it, or of the person who signed in.
    pub role: Option<SessionRole>,
    /// Whether a person has signed in as their own user, without a session policy. Only such a session may create their keys.
    pub is_full_sign_in: bool,
    /// What its token says. A role that it assumes inherits the grounds on which it rests.
    pub payload: Vec<u8>,
}

/// The role that a session has assumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRole {
    /// The role's name.
    pub name: String,
    /// The role's id.
    pub id: String,
    /// The session's name.
    pub session: String,
    /// The identity provider that vouched for it, as its URL without the scheme.
    pub provider: Option<String>,
    /// The claims that the session keeps from that provider's token.
    pub claims: Vec<(String, String)>,
    /// Whether the credentials that assumed it were limited: [`AccessKey::is_limited`].
    pub is_limited: bool,
}

/// A reference by name and by an id that is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRef {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
}

/// The ARN of something in an account, such as `user/alice`.
pub fn iam_arn(account: &str, resource: &str) -> String {
    let account = match account {
        // AWS's policies belong to every account.
        "" => "aws".to_owned(),
        account => account_id(account),
    };
    format!("arn:aws:iam::{account}:{resource}")
}

/// The ARN of a role's session.
pub fn session_arn(account: &str, role: &str, session: &str) -> String {
    let account = account_id(account);
    format!("arn:aws:sts::{account}:assumed-role/{role}/{session}")
}

/// The terms on which an access key is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTerms {
    /// The user that owns the key, whose policies decide what it may do. `None`: its role and its buckets decide.
    pub user: Option<IdentityRef>,
    /// Whether it is disabled.
    pub is_inactive: bool,
    /// When it expires, in milliseconds since 1970; `None`: never.
    pub expires_ms: Option<u64>,
    /// A policy that must allow whatever the key does. It allows nothing by itself.
    pub policy: Option<String>,
    /// Who owned each bucket on the key's list when the key was created; `None`: not recorded. Stored in an extension of its own.
    #[serde(skip)]
    pub bucket_owners: Option<BTreeMap<String, String>>,
    /// The id of the key whose [rate limit it shares](crate::SharedLimit). Stored in an extension of its own.
    #[serde(skip)]
    pub limit_holder: Option<String>,
    /// Set for a service account of MinIO. Stored in an extension of its own.
    #[serde(skip)]
    pub notes: Option<Box<KeyNotes>>,
    /// Whether it has rights over the cluster, and a secret that an operator has chosen. Stored in an extension of its own.
    #[serde(skip)]
    pub is_operator: bool,
}

/// What MinIO's clients set on a service account, and expect to read back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyNotes {
    /// A short name.
    pub name: String,
    /// A free-form description.
    pub description: String,
    /// The document that [`KeyTerms::policy`] was translated from.
    pub source: Option<String>,
    /// For a service account of a key without a user, such as MinIO's root key, the id of that key.
    pub parent: Option<String>,
}

impl KeyTerms {
    /// Whether a key with these terms can be used at this time.
    pub fn hold_at(&self, now_ms: u64) -> bool {
        !self.is_inactive && !self.has_expired(now_ms)
    }

    /// Whether the time of a key with these terms is over.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|until_ms| until_ms <= now_ms)
    }

    /// Whether these are the default terms, which are stored as no extension.
    pub fn are_plain(&self) -> bool {
        self.user.is_none()
            && !self.is_inactive
            && self.expires_ms.is_none()
            && self.policy.is_none()
    }
}
