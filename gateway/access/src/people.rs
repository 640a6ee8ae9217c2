//! Turns people from a directory or an OpenID Connect provider into users, and keeps those users current
//! (docs/internals/design/people.md).
//!
//! Only a sign-in and the background `check` ask a provider. S3 requests read what these have stored in the catalog.

mod check;
mod claims;
mod config;
mod holder;
mod ldap;
mod openid;
mod policy_claim;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod throttle;

pub use check::{CHECK_JOB, CheckStatus};
pub use config::{LdapPeople, OpenIdPeople, PeopleConfig};
pub(crate) use holder::TokenHolder;
pub use ldap::Examination;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use ringfort_catalog::audit::{AuditEvent, excerpt};
use ringfort_catalog::{
    AccessKey, Catalog, CatalogError, Identity, IdentityError, IdentityRights, Person,
    ProviderSettings, ROOT_ACCOUNT, SessionSeed,
};
use ringfort_directory::DirectoryError;
use std::sync::Arc;
use throttle::SignInThrottle;
use tokio::sync::Notify;

/// How often a write of a person is tried while rivals write the same one.
const ATTEMPTS_MAX: usize = 8;

/// What only the services above this crate know.
pub trait Hooks: Send + Sync {
    /// Whether this site follows another. Only the leader of a pair writes people.
    fn is_following(&self) -> BoxFuture<'_, Result<bool, CatalogError>>;

    /// Refuses a change to an account's identities that only the leader of a pair may make. Returns a warning if the change
    /// will be local.
    fn admit_change<'a>(
        &'a self,
        _account: &'a str,
        _is_revocation: bool,
    ) -> BoxFuture<'a, Result<Option<String>, CatalogError>> {
        ready(Ok(None)).boxed()
    }

    /// Stores one of MinIO's built-in policies, such as `readwrite`. Returns `false` if MinIO has none of this name.
    fn create_built_in<'a>(
        &'a self,
        account: &'a str,
        policy: &'a str,
    ) -> BoxFuture<'a, Result<bool, IdentityError>>;
}

/// The hooks of a site that is not paired, and knows no policies of MinIO.
struct NoHooks;

impl Hooks for NoHooks {
    fn is_following(&self) -> BoxFuture<'_, Result<bool, CatalogError>> {
        ready(Ok(false)).boxed()
    }

    fn create_built_in<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
    ) -> BoxFuture<'a, Result<bool, IdentityError>> {
        ready(Ok(false)).boxed()
    }
}

/// Why a person could not sign in, or could not be looked up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    /// This process has no such provider.
    #[error("{0}")]
    Off(&'static str),
    /// The one answer for an unknown name, a wrong password and a disabled account.
    #[error("The name or the password is wrong")]
    WrongCredentials,
    /// The client has failed too often.
    #[error("Too many sign-ins have failed: wait a minute")]
    Throttled,
    /// Too many sign-ins are waiting for the directory.
    #[error("Too many people are signing in: try again")]
    Busy,
    /// The provider vouches for the person, who may therefore read the reason.
    #[error("{0}")]
    Denied(String),
    /// An administrator has disabled the person's user.
    #[error("An administrator has disabled your user")]
    Disabled,
    /// Its text is only for operators.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The user could not be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl From<CatalogError> for SignInError {
    fn from(error: CatalogError) -> Self {
        Self::Identity(error.into())
    }
}

impl SignInError {
    /// Whether a rival has written the same person, so that the caller should start again.
    const fn is_conflict(&self) -> bool {
        matches!(
            self,
            Self::Identity(IdentityError::Catalog(CatalogError::Busy))
        )
    }
}

/// A person who has just signed in.
pub struct SignedIn {
    /// Their user.
    pub user: Identity,
    /// What is stored about them.
    pub person: Person,
    /// For how long the provider's word counts, in milliseconds since 1970.
    pub(crate) until_ms: u64,
    pub(crate) seed: SessionSeed,
}

impl SignedIn {
    /// Admits a user, unless the provider or an administrator has stopped it.
    fn new(user: Identity, until_ms: u64) -> Result<Self, SignInError> {
        let (person, seed) = user.person_with_seed()?.ok_or(CatalogError::Busy)?;
        match person.suspension {
            _ if user.is_disabled() => Err(SignInError::Disabled),
            Some(why) => Err(SignInError::Denied(format!(
                "The user {} is suspended: {why}",
                user.name
            ))),
            None => Ok(Self {
                user,
                person,
                until_ms,
                seed,
            }),
        }
    }
}

/// A process's part in signing people in.
pub struct People {
    catalog: Catalog,
    config: PeopleConfig,
    /// What other services decide.
    pub hooks: Arc<dyn Hooks>,
    throttle: SignInThrottle,
    /// Notified when a sign-in finds that the directory answers, while keys still wait for a check.
    check_wanted: Notify,
}

impl People {
    /// Signs in the people of these providers.
    pub fn new(catalog: Catalog, config: PeopleConfig, hooks: Arc<dyn Hooks>) -> Self {
        Self {
            catalog,
            config,
            hooks,
            throttle: SignInThrottle::default(),
            check_wanted: Notify::new(),
        }
    }

    /// Signs nobody in.
    pub fn off(catalog: Catalog) -> Self {
        Self::new(catalog, PeopleConfig::default(), Arc::new(NoHooks))
    }

    /// As [`Hooks::admit_change`], for a change through IAM or MinIO's admin API. Only an operator's revocation counts as one.
    ///
    /// Their clients show no warnings. So the caller makes a local change, and then reports the warning as an error.
    ///
    /// # Errors
    /// `Invalid`, which names the leader; or if the pairing could not be read.
    pub async fn admit_change(
        &self,
        by: &AccessKey,
        revokes: bool,
    ) -> Result<Option<String>, CatalogError> {
        let is_revocation = revokes && by.is_operator();
        self.hooks.admit_change(&by.owner, is_revocation).await
    }

    /// Its settings.
    pub const fn config(&self) -> &PeopleConfig {
        &self.config
    }

    /// The account in which people become users.
    pub fn account(&self) -> &str {
        &self.config.account
    }

    /// The directory, if there is one.
    pub const fn ldap(&self) -> Option<&LdapPeople> {
        self.config.ldap.as_ref()
    }

    /// The OpenID Connect provider whose people become users, if there is one.
    pub const fn openid(&self) -> Option<&OpenIdPeople> {
        self.config.openid.as_ref()
    }

    fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }

    /// Refuses a sign-in that would create the people's account, whose name may be misspelt.
    async fn require_account(&self) -> Result<(), SignInError> {
        let account = self.account();
        if account == ROOT_ACCOUNT || self.catalog.has_account(account).await? {
            return Ok(());
        }
        Err(SignInError::Denied(format!(
            "There is no account {account:?}: ask an administrator to correct --people-account, or to run `ringfort account create`"
        )))
    }

    /// Refuses to use a provider with fewer settings than the store has recorded for it.
    async fn require_settings(&self, provider: ProviderSettings) -> Result<(), SignInError> {
        let why = "This gateway lacks one of the provider's settings: `ringfort doctor` names it";
        let has_all = self.catalog.has_settings_of(provider).await?;
        has_all.then_some(()).ok_or(SignInError::Off(why))
    }

    /// Refuses a person who would have no right. An account has room for only so many users.
    async fn require_rights(&self, person: &Person) -> Result<(), SignInError> {
        self.require_account().await?;
        let linked = self.catalog.linked_groups(self.account()).await?;
        if person.policies.is_empty() && linked.matching(person, &person.groups).is_empty() {
            return Err(SignInError::Denied(match person.groups.is_empty() {
                true => "You are in no group: ask an administrator to add you to one".to_owned(),
                false => format!(
                    "None of your groups has rights here: ask an administrator to link one of [{}]",
                    excerpt(&person.groups.join("; "))
                ),
            }));
        }
        Ok(())
    }

    async fn require_leader(&self) -> Result<(), SignInError> {
        if self.hooks.is_following().await? {
            let why = "This site follows another, which does not know your current groups yet: sign in there";
            return Err(SignInError::Denied(why.to_owned()));
        }
        Ok(())
    }

    async fn create(&self, person: &Person) -> Result<Identity, SignInError> {
        self.require_leader().await?;
        // In MinIO, a policy for all buckets did not mean the account's other ones.
        let rights = IdentityRights {
            attached: self
                .catalog
                .import_boundaries(self.account(), person)
                .await?,
            ..IdentityRights::default()
        };
        let created = self
            .catalog
            .create_person(self.account(), person, None, rights);
        let user = created.await?;
        self.audit("CreateUser", &user, person);
        Ok(user)
    }

    /// Stores a new description of a person. The caller finally settles the keys.
    async fn update(&self, user: &Identity, person: &Person) -> Result<Identity, SignInError> {
        let user = self.catalog.set_person(user, person).await?;
        let action = match person.suspension {
            Some(_) => "SuspendUser",
            None => "ConfirmUser",
        };
        self.audit(action, &user, person);
        Ok(user)
    }

    fn audit(&self, action: &str, user: &Identity, person: &Person) {
        let rights = || [&person.groups[..], &person.policies].concat().join("; ");
        self.catalog.audit_log().record(&AuditEvent {
            by: &person.provider.to_string(),
            account: &user.account,
            action,
            what: &format!("user/{}", user.name),
            value: &person.suspension.map_or_else(rights, |why| why.to_string()),
            ..AuditEvent::default()
        });
    }
}

/// Whether a follower may admit a person on its stored description, which only the leader can change.
fn has_same_rights(stored: &Person, current: &Person) -> bool {
    (&stored.subject, stored.suspension) == (&current.subject, current.suspension)
        && has_same_groups(stored, current)
        && stored.policies == current.policies
}

fn has_same_groups(stored: &Person, current: &Person) -> bool {
    stored.groups == current.groups && stored.unconfirmed_groups == current.unconfirmed_groups
}

/// Runs `attempt` again while it loses against a rival's write of the same person.
async fn until_written<T, F>(attempt: impl Fn() -> F) -> Result<T, SignInError>
where
    F: Future<Output = Result<T, SignInError>>,
{
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(error) if error.is_conflict() => {}
            outcome => return outcome,
        }
    }
    attempt().await
}
