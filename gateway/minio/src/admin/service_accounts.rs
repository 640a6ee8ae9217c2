//! `mc admin user svcacct`, `mc admin accesskey` and `mc idp ldap accesskey`.
//!
//! A user's service account is another key of that user. Its own policy only limits it, so it never exceeds the user. The service
//! account of an administrator's standalone key is another such key of the same name, as IAM's CreateAccessKey makes it.

use super::call::{Call, read_status, status_name};
use super::policies::{self, Translated};
use super::rights::{self, PolicyCache};
use super::{AdminError, AdminResult, Reply, directory};
use crate::policy::{Holder, Listings, Reading, built_in, document};
use ringfort_catalog::{
    AccessKey, Identity, IdentityKind, KEYS_MAX, KeyNotes, KeyTerms, NewKey, Person, Provider,
    Role, SharedLimit, check_key_id, check_key_secret,
};
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) const KIND: IdentityKind = IdentityKind::User;
const CREATE: &str = "iam:CreateAccessKey";
pub(super) const LIST: &str = "iam:ListAccessKeys";
const NAME_BYTES_MAX: usize = 32;
const DESCRIPTION_BYTES_MAX: usize = 256;

/// The body of a creation or, with the other names, of an update. What is missing or empty is not set.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    target_user: Option<String>,
    access_key: Option<String>,
    #[serde(alias = "newSecretKey")]
    secret_key: Option<String>,
    #[serde(alias = "newStatus")]
    status: Option<String>,
    #[serde(alias = "newName")]
    name: Option<String>,
    #[serde(alias = "newDescription")]
    description: Option<String>,
    /// The description, as clients before 2023 call it.
    #[serde(alias = "newComment")]
    comment: Option<String>,
    #[serde(alias = "newPolicy")]
    policy: Value,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
}

fn given(text: Option<&String>) -> Option<&str> {
    text.map(String::as_str).filter(|it| !it.is_empty())
}

/// Valid settings. The outer `None` of each leaves it as it is.
struct Change {
    is_enabled: Option<bool>,
    name: Option<String>,
    description: Option<String>,
    policy: Option<Option<Translated>>,
    expires_ms: Option<Option<u64>>,
}

impl Change {
    async fn read(call: &Call, settings: &Settings, parent: &Parent) -> AdminResult<Self> {
        given(settings.secret_key.as_ref())
            .map(check_key_secret)
            .transpose()?;
        let name = given(settings.name.as_ref());
        let description = given(settings.description.as_ref()).or(given(settings.comment.as_ref()));
        if name.is_some_and(|it| it.len() > NAME_BYTES_MAX)
            || description.is_some_and(|it| it.len() > DESCRIPTION_BYTES_MAX)
        {
            return Err(AdminError::invalid(format!(
                "A name can have at most {NAME_BYTES_MAX} bytes, and a description {DESCRIPTION_BYTES_MAX}"
            )));
        }
        let written = &settings.policy;
        // A policy without version and statements means the parent's. One with a version but no statements allows nothing.
        let is_unset = |(_, value): (&String, &Value)| value.is_null() || *value == "";
        let policy = if written.is_null() {
            None
        } else if written
            .as_object()
            .is_some_and(|it| it.iter().all(is_unset))
        {
            Some(None)
        } else {
            let listings = match parent {
                Parent::User(user) => {
                    rights::listings(&PolicyCache::default().of_user(&call.catalog, user).await?)
                }
                Parent::Caller => Listings::default(),
            };
            let item = format!("the policy of a service account of {}", parent.name(call));
            Some(Some(policies::translate(
                written,
                Holder::ServiceAccount(listings),
                Reading::default(),
                &item,
            )?))
        };
        let expiration = given(settings.expiration.as_ref());
        Ok(Self {
            is_enabled: given(settings.status.as_ref())
                .map(read_status)
                .transpose()?,
            name: name.map(str::to_owned),
            description: description.map(str::to_owned),
            policy,
            expires_ms: expiration
                .map(|it| read_expiry(it, call.now_ms()))
                .transpose()?,
        })
    }

    fn apply(&self, terms: &mut KeyTerms) {
        let notes = terms.notes.get_or_insert_default();
        if let Some(name) = &self.name {
            notes.name.clone_from(name);
        }
        if let Some(description) = &self.description {
            notes.description.clone_from(description);
        }
        if let Some(policy) = &self.policy {
            notes.source = policy.as_ref().map(|it| it.source.clone());
            terms.policy = policy.as_ref().map(|it| it.document.clone());
        }
        terms.is_inactive = self.is_enabled.map_or(terms.is_inactive, |it| !it);
        terms.expires_ms = self.expires_ms.unwrap_or(terms.expires_ms);
    }

    /// What it does to the key's rights, for the audit log.
    fn summary(&self, has_secret: bool) -> String {
        let parts = [
            has_secret.then(|| "secret".to_owned()),
            self.is_enabled.map(|it| status_name(it).to_owned()),
            self.expires_ms
                .map(|it| format!("expires {}", it.map_or("never".to_owned(), iso8601))),
            self.policy
                .as_ref()
                .map(|it| format!("policy {}", it.as_ref().map_or("none", |it| &it.source))),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    }
}

fn read_expiry(text: &str, now_ms: u64) -> AdminResult<Option<u64>> {
    match crate::identities::expiry_ms(Some(text)).map_err(AdminError::invalid)? {
        Some(time_ms) if time_ms <= now_ms => {
            Err(AdminError::invalid("The expiration must be in the future"))
        }
        // Clients compare whole seconds.
        expiry => Ok(expiry.map(|time_ms| time_ms - time_ms % 1000)),
    }
}

/// Whose service accounts they are.
pub(super) enum Parent {
    User(Box<Identity>),
    /// The standalone key that signed the call.
    Caller,
}

impl Parent {
    /// The parent of this name, or else the caller's own, if the caller may perform these actions on its keys.
    pub(super) async fn named(call: &Call, name: &str, actions: &[&str]) -> AdminResult<Self> {
        let key = call.key();
        let mut is_own = [key.id.as_str(), standalone_name(key), ""].contains(&name);
        if directory::is_meant(call, name) {
            let own = key.principal.as_ref().and_then(|it| it.person.as_deref());
            is_own =
                own.is_some_and(|it| directory::is_name_of(it, if is_own { &it.dn } else { name }));
            if !is_own {
                let user = match actions.contains(&CREATE) {
                    true => directory::enrolled_user(call, name, actions).await?,
                    false => directory::known_user(call, name, actions).await?,
                };
                return Ok(Self::User(Box::new(user)));
            }
        }
        let name = match (&key.terms.user, &key.session) {
            (Some(_), _) if is_own => key.user_name(),
            (None, None) if is_own => {
                call.require(actions, &key.arn(), &call.context)?;
                return Ok(Self::Caller);
            }
            _ => name,
        };
        let user = call.subject(KIND, name, actions).await?;
        Ok(Self::User(Box::new(user)))
    }

    fn name<'a>(&'a self, call: &'a Call) -> &'a str {
        match self {
            Self::User(user) => &user.name,
            Self::Caller => standalone_name(call.key()),
        }
    }

    fn person(&self) -> Option<Person> {
        match self {
            Self::User(user) => user.person().unwrap_or_default(),
            Self::Caller => None,
        }
    }

    /// MinIO's clients know a person from the directory by their DN.
    pub(super) fn shown_name(&self, call: &Call) -> String {
        let dn = self.person().map(|it| it.dn).filter(|it| !it.is_empty());
        dn.unwrap_or_else(|| self.name(call).to_owned())
    }

    fn has(&self, call: &Call, key: &AccessKey) -> bool {
        let own = call.key();
        match (self, &key.terms.user) {
            // A person has no main key.
            (Self::User(user), Some(link)) => {
                link.id == user.id && (key.id != user.name || self.person().is_some())
            }
            (Self::Caller, None) => {
                key.owner == own.owner
                    && key.user_name() == own.user_name()
                    && key
                        .terms
                        .notes
                        .as_ref()
                        .is_some_and(|it| it.parent.is_some())
            }
            // An import gives root's service accounts a user of their own.
            (Self::Caller, Some(_)) => {
                let parent = key.terms.notes.as_ref().and_then(|it| it.parent.as_deref());
                key.owner == own.owner && parent == Some(standalone_name(own))
            }
            (Self::User(_), None) => false,
        }
    }

    pub(super) async fn keys(&self, call: &Call) -> AdminResult<Vec<AccessKey>> {
        let mut keys = Vec::new();
        match self {
            Self::User(user) => {
                for id in &user.keys {
                    keys.extend(call.catalog.key_of(user, id).await?);
                }
            }
            Self::Caller => keys = call.catalog.list_keys().await?,
        }
        keys.retain(|key| self.has(call, key));
        Ok(keys)
    }
}

/// MinIO's name for the root user behind a standalone key: the id of the key that it was created for, or its own.
fn standalone_name(key: &AccessKey) -> &str {
    let notes = key.terms.notes.as_ref();
    notes.and_then(|it| it.parent.as_deref()).unwrap_or(&key.id)
}

/// The service account that the query names, if the caller may perform these actions on it. Other accounts' keys count as missing.
async fn subject(call: &Call, actions: &[&str]) -> AdminResult<(AccessKey, Parent)> {
    let (id, missing) = (
        call.parameter("accessKey"),
        AdminError::no_such_service_account,
    );
    check_key_id(&id).map_err(|_| missing())?;
    let key = call.catalog.stored_key(&id).await?;
    let key = key
        .filter(|it| it.owner == call.account())
        .ok_or_else(missing)?;
    let parent = match &key.terms.user {
        Some(link) => {
            let user = call.catalog.identity_by(&key.owner, KIND, link).await?;
            let user = user.ok_or_else(missing)?;
            call.require_on(actions, &user, KIND)?;
            Parent::User(Box::new(user))
        }
        None => Parent::named(call, "", actions).await?,
    };
    if !parent.has(call, &key) {
        return Err(missing());
    }
    Ok((key, parent))
}

#[boxed]
pub(super) async fn add(call: &mut Call) -> AdminResult {
    let settings: Settings = call.encrypted_body().await?;
    let target = given(settings.target_user.as_ref()).unwrap_or_default();
    call.changes(&format!("user/{target}"), "");
    let parent = Parent::named(call, target, &[CREATE]).await?;
    let change = Change::read(call, &settings, &parent).await?;
    let id = given(settings.access_key.as_ref());
    if id == Some(parent.name(call)) && parent.person().is_none() {
        let why = "A service account cannot have its user's name as its id";
        return Err(AdminError::new(403, "XMinioIAMActionNotAllowed", why));
    }
    if let Some(id) = id
        && call.catalog.stored_key(id).await?.is_some()
    {
        return Err(AdminError::service_account_taken());
    }
    let new = NewKey {
        id: id.map(str::to_owned),
        secret: given(settings.secret_key.as_ref()).map(str::to_owned),
        ..NewKey::drawn(Role::ByPolicy)
    };
    let mut terms = KeyTerms::default();
    change.apply(&mut terms);
    let key = match create(call, &parent, new, terms).await {
        Err(error) if error == AdminError::id_taken() => {
            return Err(AdminError::service_account_taken());
        }
        created => created?,
    };
    let what = format!("{} user/{}", key.id, parent.name(call));
    call.changes(&what, &change.summary(false));
    let expiration = iso8601(key.terms.expires_ms.unwrap_or(0));
    let credentials =
        json!({"accessKey": key.id, "secretKey": key.secret, "expiration": expiration});
    call.encrypted_reply(&json!({"credentials": credentials}))
        .await
}

async fn create(
    call: &Call,
    parent: &Parent,
    new: NewKey,
    mut terms: KeyTerms,
) -> AdminResult<AccessKey> {
    let (own, shared) = (call.key(), call.key().shared_limit());
    if let Parent::User(user) = parent {
        let catalog = call.catalog.pinned_to(user, KIND);
        let creating =
            catalog.create_limited_user_key(&user.account, &user.name, new, terms, shared);
        return Ok(creating.await?);
    }
    if parent.keys(call).await?.len() >= KEYS_MAX {
        let why = format!("A user can have at most {KEYS_MAX} access keys");
        return Err(AdminError::invalid(why));
    }
    terms.notes.get_or_insert_default().parent = Some(standalone_name(own).to_owned());
    let new = NewKey {
        name: own.user_name().to_owned(),
        role: own.role,
        buckets: own.buckets.clone(),
        owner: Some(own.owner.clone()),
        ..new
    };
    let (terms, limit) = SharedLimit::apply(shared, terms);
    Ok(call.catalog.create_limited_key(new, terms, limit).await?)
}

#[boxed]
pub(super) async fn update(call: &mut Call) -> AdminResult {
    let (key, parent) = subject(call, &["iam:UpdateAccessKey"]).await?;
    let settings: Settings = call.encrypted_body().await?;
    let change = Change::read(call, &settings, &parent).await?;
    let secret = given(settings.secret_key.as_ref());
    call.changes(&key.id, &change.summary(secret.is_some()));
    call.admit_change(change.is_enabled == Some(false)).await?;
    // IAM can only switch a key on and off. Whoever changes more could as well have created a new one.
    if secret.is_some() || change.policy.is_some() || change.expires_ms.is_some() {
        subject(call, &[CREATE]).await?;
    }
    if change.is_enabled == Some(false) || change.policy.is_some() || change.expires_ms.is_some() {
        refuse_self(call, &key)?;
    }
    let (edit, shared) = (
        |terms: &mut KeyTerms| change.apply(terms),
        call.key().shared_limit(),
    );
    call.catalog.edit_key(&key, secret, shared, &edit).await?;
    call.catalog.settle_keys().await?;
    Ok(Reply::empty(204))
}

#[boxed]
pub(super) async fn remove(call: &mut Call) -> AdminResult {
    let (key, parent) = match subject(call, &["iam:DeleteAccessKey"]).await {
        Err(error) if error == AdminError::no_such_service_account() => {
            // An earlier attempt may have stopped before every gateway knew.
            call.catalog.settle_keys().await?;
            return Err(error);
        }
        found => found?,
    };
    refuse_self(call, &key)?;
    match &parent {
        Parent::User(user) => call.catalog.delete_user_key(user, &key.id).await?,
        Parent::Caller => call.catalog.delete_key(&key.id).await?,
    }
    Ok(Reply::empty(204))
}

/// A standalone key may be the account's last administrator.
fn refuse_self(call: &Call, key: &AccessKey) -> AdminResult<()> {
    if key.terms.user.is_none() && key.id == call.key().id {
        let why = "An administrator's key cannot remove or limit itself: use another one";
        return Err(AdminError::denied(why));
    }
    Ok(())
}

#[boxed]
pub(super) async fn info(call: &mut Call) -> AdminResult {
    let (key, parent) = subject(call, &[LIST]).await?;
    let policy = policy_of(call, &key, &parent).await?;
    let mut described = describe(call, &key, &parent);
    described["policy"] = json!(policy);
    described["userType"] = json!("Service Account");
    described["userProvider"] = json!("builtin");
    if let Some(person) = parent.person() {
        let is_ldap = person.provider == Provider::Ldap;
        described["userProvider"] = json!(if is_ldap { "ldap" } else { "openid" });
        described["ldapSpecificInfo"] = json!({"username": person.login});
        described["openIDSpecificInfo"] = json!({"userID": person.subject, "userIDClaim": "sub"});
    }
    call.encrypted_reply(&described).await
}

/// The name of the caller's user, and the caller's policy. Sessions get an empty one: their user's may name buckets beyond their reach.
pub(super) async fn describe_caller(call: &Call) -> AdminResult<(String, Value)> {
    let key = call.key();
    let parent = match &key.terms.user {
        Some(link) => {
            let user = call.catalog.identity_by(&key.owner, KIND, link).await?;
            Parent::User(Box::new(user.ok_or_else(|| AdminError::no_such(KIND))?))
        }
        None => Parent::Caller,
    };
    let policy = match key.session {
        Some(_) => document::write(&[]),
        None => policy_of(call, key, &parent).await?,
    };
    Ok((
        parent.name(call).to_owned(),
        policies::read(policy.as_bytes())?,
    ))
}

/// A key's own policy, or else its parent's.
async fn policy_of(call: &Call, key: &AccessKey, parent: &Parent) -> AdminResult<String> {
    let source = key.terms.notes.as_ref().and_then(|it| it.source.as_ref());
    Ok(match (source.or(key.terms.policy.as_ref()), parent) {
        (Some(text), _) => document::with_lists(policies::read(text.as_bytes())?).to_string(),
        (None, Parent::Caller) => built_in::source("consoleAdmin").unwrap_or_default(),
        (None, Parent::User(user)) => inherited_policy(call, user).await?,
    })
}

/// All policies of a user as one, if the caller may read them.
async fn inherited_policy(call: &Call, user: &Identity) -> AdminResult<String> {
    let mut statements = Vec::new();
    if call.is_caller(user) || call.may("iam:GetPolicyVersion", &call.arn("*"), &call.context) {
        let mut known = PolicyCache::default();
        for policy in known.of_user(&call.catalog, user).await? {
            statements.extend_from_slice(document::items(&policy.shown["Statement"]));
        }
    }
    Ok(document::write(&statements))
}

pub(super) fn describe(call: &Call, key: &AccessKey, parent: &Parent) -> Value {
    let notes: KeyNotes = key.terms.notes.as_deref().cloned().unwrap_or_default();
    json!({
        "accessKey": key.id,
        "parentUser": parent.shown_name(call),
        "accountStatus": if key.terms.is_inactive { "off" } else { "on" },
        "impliedPolicy": key.terms.policy.is_none(),
        "name": notes.name,
        "description": notes.description,
        "expiration": key.terms.expires_ms.map(iso8601),
    })
}
