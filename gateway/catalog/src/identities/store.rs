//! Stores users, groups and policies in registers: read, list, create, change by compare-and-set, and remove.

use super::error::IdentityError;
use super::record::{Identified, Identity, IdentityKind, ManagedPolicy};
use super::rules::{POLICIES_MAX, count_max};
use crate::key_cache::HOLDS_FOR;
use crate::record::{self, Record};
use crate::registers::{Register, Update};
use crate::state::IdentityCount;
use crate::{Catalog, CatalogError, IdentityRef};
use ringfort_wire::message::After;
use ringfort_wire::task::boxed;
use std::convert::Infallible;
use tokio::time::Instant;

const PREFIX: &str = "identity/";
pub(super) const POLICY: &str = "policy";

/// A gateway counts again once it has used this part of an account's remaining room. Other gateways may be using the rest.
const ROOM_SHARES: usize = 8;

fn folder(account: &str, kind: &str) -> String {
    // An account may have any name, so escape slashes, which would end it.
    let account = account.replace('%', "%25").replace('/', "%2F");
    format!("{PREFIX}{account}/{kind}/")
}

/// Undoes the escapes of [`folder`].
fn account_of(escaped: &str) -> String {
    escaped.replace("%2F", "/").replace("%25", "%")
}

/// Names that differ only in case share a register.
pub(super) fn register(account: &str, kind: &str, name: &str) -> String {
    format!("{}{}", folder(account, kind), name.to_ascii_lowercase())
}

pub(super) fn missing(kind: &str, name: &str) -> IdentityError {
    IdentityError::NoSuchEntity(format!("There is no {kind} named {name}"))
}

pub(super) fn taken(kind: &str, name: &str) -> IdentityError {
    IdentityError::AlreadyExists(format!("There is already a {kind} named {name}"))
}

/// A record from a backup that can be loaded.
pub(crate) enum Entity {
    Identity(IdentityKind, Identity),
    Policy(ManagedPolicy),
}

impl Entity {
    /// Its account, and the register that it belongs in.
    pub(crate) fn place(self) -> (String, String) {
        let (account, kind, name) = match self {
            Self::Identity(kind, it) => (it.account, kind.name(), it.name),
            Self::Policy(it) => (it.account, POLICY, it.name),
        };
        let register = register(&account, kind, &name);
        (account, register)
    }

    /// Decodes a register; `None`: it holds none of these.
    pub(crate) fn read(name: &str, value: &[u8]) -> Option<Result<Self, record::RecordError>> {
        let kind = name.strip_prefix(PREFIX)?.split('/').nth(1)?;
        let identity = |kind| record::decode(value).map(|it| Self::Identity(kind, it));
        match kind {
            POLICY => Some(record::decode(value).map(Self::Policy)),
            _ if kind == IdentityKind::User.name() => Some(identity(IdentityKind::User)),
            _ if kind == IdentityKind::Group.name() => Some(identity(IdentityKind::Group)),
            _ if kind == IdentityKind::Role.name() => Some(identity(IdentityKind::Role)),
            _ => None,
        }
    }
}

impl Catalog {
    /// A user, a group or a role. Names ignore case.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be read.
    #[boxed]
    pub async fn identity(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> Result<Identity, IdentityError> {
        let register = register(account, kind.name(), name);
        let found: Register<Identity> = self.registers.read(&register).await?;
        self.unless_replaced(&register, found.record)
            .ok_or_else(|| missing(kind.name(), name))
    }

    /// The user or group that a link points to, even if it has been renamed; `None`: it is gone.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn identity_by(
        &self,
        account: &str,
        kind: IdentityKind,
        link: &IdentityRef,
    ) -> Result<Option<Identity>, CatalogError> {
        match self.identity(account, kind, &link.name).await {
            Ok(identity) if identity.id == link.id => return Ok(Some(identity)),
            Err(IdentityError::Catalog(error)) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        // A lost record may be this group under its new name, and may deny something.
        let all = self.with_whole_lists().identities(account, kind).await?;
        Ok(all.into_iter().find(|identity| identity.id == link.id))
    }

    /// The accounts that have users, groups, roles or managed policies. Reads none of their records.
    ///
    /// # Errors
    /// If the registers could not be listed.
    #[boxed]
    pub async fn accounts_with_identities(&self) -> Result<Vec<String>, CatalogError> {
        let folders = self.registers.folders(PREFIX).await?;
        Ok(folders.iter().map(|it| account_of(it)).collect())
    }

    /// All users or groups of an account, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn identities(
        &self,
        account: &str,
        kind: IdentityKind,
    ) -> Result<Vec<Identity>, CatalogError> {
        self.registers
            .all_records(&folder(account, kind.name()))
            .await
    }

    /// Those of [`Catalog::identities`] that match, and whose names follow `after`. Returns fewer than `wanted` only if no more
    /// follow.
    pub async fn identities_after(
        &self,
        account: &str,
        kind: IdentityKind,
        after: &str,
        wanted: usize,
        matches: &(dyn Fn(&Identity) -> bool + Sync),
    ) -> Result<Vec<Identity>, CatalogError> {
        let folder = folder(account, kind.name());
        let after = After::Key(register(account, kind.name(), after));
        let found = self.registers.records(&folder, after, wanted, matches);
        found.await
    }

    /// A managed policy of the account.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be read.
    #[boxed]
    pub async fn managed_policy(
        &self,
        account: &str,
        name: &str,
    ) -> Result<ManagedPolicy, IdentityError> {
        let register = register(account, POLICY, name);
        let found: Register<ManagedPolicy> = self.registers.read(&register).await?;
        self.unless_replaced(&register, found.record)
            .ok_or_else(|| missing(POLICY, name))
    }

    /// All managed policies of an account, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn managed_policies(
        &self,
        account: &str,
    ) -> Result<Vec<ManagedPolicy>, CatalogError> {
        self.registers.all_records(&folder(account, POLICY)).await
    }

    /// Adds a user or a group, if its account has room for one more.
    pub(super) async fn insert_identity(
        &self,
        kind: IdentityKind,
        identity: &Identity,
    ) -> Result<(), IdentityError> {
        self.check_room(&identity.account, kind.name(), count_max(kind))
            .await?;
        let (kind, name) = (kind.name(), identity.name.as_str());
        let register = register(&identity.account, kind, name);
        self.insert(&register, identity, || taken(kind, name)).await
    }

    /// Adds a managed policy, if its account has room for one more.
    pub(super) async fn insert_policy(&self, policy: &ManagedPolicy) -> Result<(), IdentityError> {
        self.check_room(&policy.account, POLICY, POLICIES_MAX)
            .await?;
        let name = policy.name.as_str();
        let register = register(&policy.account, POLICY, name);
        self.insert(&register, policy, || taken(POLICY, name)).await
    }

    /// Fails if the account already has the maximum number of this kind. Reuses a count for a second, except near the limit.
    async fn check_room(
        &self,
        account: &str,
        kind: &str,
        count_max: usize,
    ) -> Result<(), IdentityError> {
        let folder = folder(account, kind);
        let new = || Ok::<_, Infallible>(Default::default());
        let Ok(shared) = self.counts.get_or_insert_with(&folder, new);
        let take_room = |last: &mut IdentityCount| {
            last.added += 1;
            last.began.elapsed() < HOLDS_FOR && last.count + last.added * ROOM_SHARES < count_max
        };
        let count = async {
            Ok(IdentityCount {
                began: Instant::now(),
                count: self.registers.all_names(&folder).await?.len(),
                added: 1,
            })
        };
        let counted = shared.run(|last| last.as_mut().is_ok_and(take_room), count);
        if counted.await?.count < count_max {
            return Ok(());
        }
        let what = match kind {
            POLICY => "managed policies".to_owned(),
            kind => format!("{kind}s"),
        };
        let why = format!("An account can have at most {count_max} {what}");
        Err(IdentityError::LimitExceeded(why))
    }

    /// Writes a rename's copy to the register of the new name, replacing the copy of any earlier attempt.
    pub(super) async fn insert_copy(
        &self,
        kind: IdentityKind,
        copy: &Identity,
    ) -> Result<(), IdentityError> {
        let (kind, name) = (kind.name(), copy.name.as_str());
        let register = register(&copy.account, kind, name);
        let insert = |found: Option<Identity>| match found {
            Some(other) if other.id != copy.id => Err(taken(kind, name)),
            // A later attempt has taken over.
            Some(other) if other.renames >= copy.renames => Err(CatalogError::Busy.into()),
            Some(_) | None => Ok(Update::Set(copy.clone(), ())),
        };
        self.registers.update(&register, insert).await
    }

    pub(super) async fn insert<T: Record>(
        &self,
        register: &str,
        record: &T,
        taken: impl Fn() -> IdentityError,
    ) -> Result<(), IdentityError> {
        let insert = move |found: Option<T>| match found {
            Some(_) => Err(taken()),
            None => Ok(Update::Set(record.clone(), ())),
        };
        self.registers.update(register, insert).await
    }

    /// Changes a user or a group and returns the result. `change` may run several times, each time on the current record.
    pub(crate) async fn change_identity(
        &self,
        (account, kind, name): (&str, IdentityKind, &str),
        change: impl Fn(&mut Identity) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<Identity, IdentityError> {
        let missing = || missing(kind.name(), name);
        let register = register(account, kind.name(), name);
        let change = |identity: &mut Identity| change(identity).map(|()| UpdateAction::Stays);
        self.update(&register, missing, change).await
    }

    pub(super) async fn change_policy(
        &self,
        account: &str,
        name: &str,
        change: impl Fn(&mut ManagedPolicy) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<ManagedPolicy, IdentityError> {
        let missing = || missing(POLICY, name);
        let register = register(account, POLICY, name);
        let change = |policy: &mut ManagedPolicy| change(policy).map(|()| UpdateAction::Stays);
        self.update(&register, missing, change).await
    }

    /// Removes a user or a group, unless `check` rejects its current record. Returns the removed record.
    pub(super) async fn remove_identity(
        &self,
        (account, kind, name): (&str, IdentityKind, &str),
        check: impl Fn(&Identity) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<Identity, IdentityError> {
        let missing = || missing(kind.name(), name);
        self.remove_entity(&register(account, kind.name(), name), missing, check)
            .await
    }

    pub(super) async fn remove_policy(
        &self,
        account: &str,
        name: &str,
        check: impl Fn(&ManagedPolicy) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<ManagedPolicy, IdentityError> {
        let missing = || missing(POLICY, name);
        self.remove_entity(&register(account, POLICY, name), missing, check)
            .await
    }

    /// Remembers the removal first, so that no backup brings the record back.
    async fn remove_entity<T: Identified>(
        &self,
        register: &str,
        missing: impl Fn() -> IdentityError + Send + Sync,
        check: impl Fn(&T) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<T, IdentityError> {
        let found = self.registers.read::<T>(register).await?.record;
        let found = self.unless_replaced(register, found).ok_or_else(&missing)?;
        check(&found)?;
        self.retire_secret(found.id(), register).await?;
        let change = |record: &mut T| check(record).map(|()| UpdateAction::Goes);
        self.update(register, missing, change).await
    }

    async fn update<T: Identified>(
        &self,
        register: &str,
        missing: impl Fn() -> IdentityError + Send + Sync,
        change: impl Fn(&mut T) -> Result<UpdateAction, IdentityError> + Send + Sync,
    ) -> Result<T, IdentityError> {
        let decide = |found: Option<T>| -> Result<Update<T, T>, IdentityError> {
            let before = self.unless_replaced(register, found).ok_or_else(&missing)?;
            let mut record = before.clone();
            Ok(match change(&mut record)? {
                UpdateAction::Stays if record == before => Update::Keep(record),
                UpdateAction::Stays => Update::Set(record.clone(), record),
                UpdateAction::Goes => Update::Remove(record),
            })
        };
        self.registers.update(register, decide).await
    }
}

/// Whether an update keeps or removes a record.
enum UpdateAction {
    Stays,
    Goes,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_and_names_do_not_run_into_each_other() {
        assert_eq!(register("a", "user", "Bob"), "identity/a/user/bob");
        assert_eq!(register("a/user", "b%", "c"), "identity/a%2Fuser/b%/c");
        assert_ne!(folder("a%2F", "user"), folder("a/", "user"));
        for account in ["a", "a/b", "a%2Fb", "%", "%25/"] {
            let found = folder(account, "user").split('/').nth(1).map(account_of);
            assert_eq!(found.as_deref(), Some(account));
        }
    }
}
