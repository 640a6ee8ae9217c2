//! Looks up the principals of bucket policies and trust policies, and stores their ids with the policy.
//!
//! Standalone keys are bound by name: only an operator can name a key, and keys share a name so that they can be rotated.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use super::rules::{check_name, name_bytes_max};
use crate::model::key::ROOT_ACCOUNT;
use crate::record::{RecordError, read_extension};
use crate::{AccessKey, Catalog, CatalogError};
use futures_util::TryStreamExt as _;
use ringfort_policy::{Bindings, Policy, PrincipalName, account_id};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use std::collections::HashMap;
use tokio::sync::OnceCell;

/// The ids of a policy's principals, with the hash of its text. Without it, they are matched by name.
pub(crate) const BINDINGS: Extension<([u8; 32], Bindings)> =
    Extension::new(ExtensionTag::optional(50));

#[cfg(test)]
ringfort_pins::pin!("catalog-bindings", extensions: [BINDINGS]);

/// The bindings that were stored for this document. A record can also hold those of a document that was replaced.
pub(crate) fn read(extensions: &Extensions, document: &str) -> Result<Bindings, RecordError> {
    let stored = read_extension(extensions, BINDINGS, "its principals")?;
    let current = stored.filter(|(hash, _)| *hash == hash_of(document));
    Ok(current.map(|(_, bindings)| bindings).unwrap_or_default())
}

/// Replaces the stored bindings.
pub(crate) fn write(extensions: &mut Extensions, document: &str, bindings: &Bindings) {
    let stored = (!bindings.is_empty()).then(|| (hash_of(document), bindings.clone()));
    extensions.set(BINDINGS, stored.as_ref());
}

pub(crate) fn hash_of(document: &str) -> [u8; 32] {
    blake3::hash(document.as_bytes()).into()
}

/// The policy's bindings and one for this user, if the policy names the user without one.
pub(crate) fn with_user(policy: &Policy, user: &Identity) -> Option<Bindings> {
    let arn = PrincipalName::User(user.account.clone(), user.name.clone()).arn();
    let is_named = policy
        .principal_names()
        .keys()
        .any(|name| name.arn() == arn);
    let mut bindings = policy.bindings().clone();
    (is_named && bindings.insert(arn, user.id.clone()).is_none()).then_some(bindings)
}

impl Catalog {
    /// Checks a new bucket policy or trust policy, and binds its principals. A name that nobody holds any more keeps its binding
    /// from the `previous` policy, so a policy can still be edited after a rename.
    ///
    /// # Errors
    /// `MalformedPolicy`; or if a register could not be read.
    #[boxed]
    pub async fn admit_policy(
        &self,
        policy: Policy,
        previous: Option<&Policy>,
    ) -> IdentityResult<Policy> {
        self.principal_resolver().admit(policy, previous).await
    }

    /// Admits many policies, and lists accounts and access keys at most once for all of them.
    pub fn principal_resolver(&self) -> PrincipalResolver<'_> {
        PrincipalResolver {
            catalog: self,
            accounts: OnceCell::new(),
            keys: OnceCell::new(),
        }
    }

    /// Binds a user in all policies that were stored without its id, so that they follow it through a rename.
    #[boxed]
    pub(super) async fn bind_everywhere(&self, user: &Identity) -> IdentityResult<()> {
        let mut buckets = self.buckets_named(self.bucket_names("", None));
        while let Some(bucket) = buckets.try_next().await? {
            if bucket
                .policy
                .as_ref()
                .is_some_and(|policy| with_user(&policy.rules, user).is_some())
            {
                match self.bind_in_bucket(&bucket, user).await {
                    Ok(()) | Err(CatalogError::NoSuchBucket) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        let bind = |role: &mut Identity| {
            if let Some(bindings) = with_user(&role.trust()?, user) {
                let document = role.role_terms()?.trust;
                write(&mut role.extensions, &document, &bindings);
            }
            Ok(())
        };
        for account in self.accounts_with_identities().await? {
            for role in self.identities(&account, IdentityKind::Role).await? {
                if with_user(&role.trust()?, user).is_some() {
                    match self
                        .change_identity((&account, IdentityKind::Role, &role.name), bind)
                        .await
                    {
                        Ok(_) | Err(IdentityError::NoSuchEntity(_)) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok(())
    }
}

/// Finds the principals of policies. Lists accounts and access keys only if it must, and at most once.
pub struct PrincipalResolver<'a> {
    catalog: &'a Catalog,
    /// The names of the accounts that have identities, by number.
    accounts: OnceCell<HashMap<String, String>>,
    /// Standalone keys, by the number of their account.
    keys: OnceCell<HashMap<String, Vec<AccessKey>>>,
}

impl PrincipalResolver<'_> {
    /// See [`Catalog::admit_policy`].
    ///
    /// # Errors
    /// The same.
    #[boxed]
    pub async fn admit(
        &self,
        mut policy: Policy,
        previous: Option<&Policy>,
    ) -> IdentityResult<Policy> {
        let malformed = IdentityError::MalformedPolicy;
        if let Some(why) = &policy.diagnostics.unsafe_statement {
            return Err(malformed(why.to_string()));
        }
        let mut bindings = Bindings::new();
        for (principal, is_denied) in policy.principal_names() {
            let Some(account) = self.account(principal.account()).await? else {
                // Only an operator can create an account, so a right for a missing one does no harm.
                if !is_denied {
                    continue;
                }
                return Err(malformed(format!(
                    "Invalid principal in policy: there is no account {:?}; for a user, write arn:aws:iam::ACCOUNT:user/NAME",
                    principal.account()
                )));
            };
            let (kind, name) = match &principal {
                PrincipalName::Account(_) => continue,
                PrincipalName::User(_, name) => (IdentityKind::User, name),
                PrincipalName::Role(_, name) => (IdentityKind::Role, name),
            };
            let arn = principal.arn();
            let earlier = previous.and_then(|policy| policy.bindings().get(&arn).cloned());
            let Some(id) = self.id(account, kind, name).await?.or(earlier) else {
                return Err(malformed(format!(
                    "Invalid principal in policy: {arn} does not exist; create it first"
                )));
            };
            bindings.insert(arn, id);
        }
        policy.bind(bindings);
        Ok(policy)
    }

    /// The name of the account that has this name or number.
    async fn account(&self, account: &str) -> Result<Option<&str>, CatalogError> {
        let number = account_id(account);
        if number == account_id(ROOT_ACCOUNT) {
            return Ok(Some(ROOT_ACCOUNT));
        }
        let accounts = self.accounts.get_or_try_init(|| async {
            let names = self.catalog.accounts_with_identities().await?;
            Ok::<_, CatalogError>(
                names
                    .into_iter()
                    .map(|name| (account_id(&name), name))
                    .collect(),
            )
        });
        match accounts.await?.get(&number) {
            Some(name) => Ok(Some(name)),
            None => Ok(self
                .keys_of(account)
                .await?
                .first()
                .map(|key| key.owner.as_str())),
        }
    }

    /// The id to bind a name to; `None`: nobody has the name.
    async fn id(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> IdentityResult<Option<String>> {
        let mut found = None;
        if check_name(kind.name(), name, name_bytes_max(kind)).is_ok() {
            match self.catalog.identity(account, kind, name).await {
                Ok(identity) if identity.name == name => return Ok(Some(identity.id)),
                // The name is in another case, so a standalone key may fit better.
                Ok(identity) => found = Some(identity.id),
                Err(IdentityError::NoSuchEntity(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let is_key = kind == IdentityKind::User
            && self
                .keys_of(account)
                .await?
                .iter()
                .any(|key| key.user_name() == name);
        Ok(is_key.then(String::new).or(found))
    }

    async fn keys_of(&self, account: &str) -> Result<&[AccessKey], CatalogError> {
        let keys = self.keys.get_or_try_init(|| async {
            let mut keys: HashMap<String, Vec<AccessKey>> = HashMap::new();
            for key in self.catalog.list_keys().await? {
                if key.terms.user.is_none() {
                    keys.entry(account_id(&key.owner)).or_default().push(key);
                }
            }
            Ok::<_, CatalogError>(keys)
        });
        Ok(keys
            .await?
            .get(&account_id(account))
            .map_or(&[], Vec::as_slice))
    }
}
