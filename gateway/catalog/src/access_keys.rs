//! Creates, lists, changes and revokes access keys.

use super::Catalog;
use super::error::CatalogError;
use super::key_rules::{check_id, check_secret};
use super::model::key::{AccessKey, KeyTerms, NewKey};
use super::model::limits::{RateLimit, SharedLimit};
use super::record::KeyRecord;
use super::registers::{ATTEMPTS_MAX, Register, Update};
use crate::error::corrupt;
use ringfort_kms::KmsError;
use ringfort_wire::task::boxed;

pub(super) const PREFIX: &str = ringfort_types::catalog::KEY_PREFIX;

impl Catalog {
    /// Creates an access key. Repeating the call with the same id and secret returns the same key, so a retry is safe.
    ///
    /// # Errors
    /// `KeyExists` if the id has another secret, role or list; `Invalid`; or if registers could not be changed.
    #[boxed]
    pub async fn create_key(&self, spec: NewKey) -> Result<AccessKey, CatalogError> {
        self.create_key_with(spec, KeyTerms::default()).await
    }

    /// Creates a cluster's first access key. A gateway may already have chosen an external master key that this process has no
    /// settings for. The key is then stored unsealed, and the first gateway that reads it seals it.
    /// A key that exists already gains no right.
    ///
    /// # Errors
    /// As [`Catalog::create_key`].
    #[boxed]
    pub async fn create_first_key(
        &self,
        spec: NewKey,
        is_operator: bool,
    ) -> Result<(), CatalogError> {
        let terms = KeyTerms {
            is_operator,
            ..KeyTerms::default()
        };
        match self.create_key_with(spec.clone(), terms.clone()).await {
            Err(CatalogError::Kms(KmsError::KeyMissing(why))) if !self.kms.is_external() => {
                tracing::warn!(why, "storing the first access key unsealed");
            }
            created => return created.map(drop),
        }
        let record = self.new_key(spec, &terms)?;
        let register = register_name(&record.id)?;
        let found: Register<KeyRecord> = self.registers.read(&register).await?;
        if found.record.is_none() && !found.swap(Some(&record)).await? {
            return Err(CatalogError::Busy);
        }
        self.forget_keys().await
    }

    /// Creates an access key with these terms.
    ///
    /// # Errors
    /// As [`Catalog::create_key`].
    #[boxed]
    pub async fn create_key_with(
        &self,
        spec: NewKey,
        terms: KeyTerms,
    ) -> Result<AccessKey, CatalogError> {
        self.create_limited_key(spec, terms, RateLimit::default())
            .await
    }

    /// Creates an access key and its rate limit in one write. An existing key keeps its own limit.
    #[boxed]
    pub async fn create_limited_key(
        &self,
        spec: NewKey,
        mut terms: KeyTerms,
        limit: RateLimit,
    ) -> Result<AccessKey, CatalogError> {
        crate::identity_rules::check_syntax(terms.policy.as_deref())?;
        // A key from a backup brings its own record of the owners.
        if let (Some(names), None) = (&spec.buckets, &terms.bucket_owners) {
            terms.bucket_owners = Some(self.bucket_owners(names, u64::MAX).await?);
        }
        let mut record = self.new_key(spec, &terms)?;
        limit.write(&mut record.extensions);
        self.check_account_id(&record.owner).await?;
        let register = register_name(&record.id)?;
        for _ in 0..ATTEMPTS_MAX {
            let found: Register<KeyRecord> = self.registers.read(&register).await?;
            if let Some(known) = &found.record {
                let known = self.unseal(&register, known.clone()).await?;
                return match is_same_key(&known, &record) {
                    true => Ok(self.announce_key(to_key(known)?).await),
                    false => Err(CatalogError::KeyExists),
                };
            }
            let sealed = self.seal(&register, record.clone()).await?;
            if found.swap(Some(&sealed)).await? {
                return Ok(self.announce_key(to_key(record)?).await);
            }
        }
        Err(CatalogError::Busy)
    }

    /// All access keys, in the byte order of their ids.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn list_keys(&self) -> Result<Vec<AccessKey>, CatalogError> {
        let records: Vec<KeyRecord> = self.registers.all_records(PREFIX).await?;
        records.into_iter().map(to_key).collect()
    }

    /// Revokes a key. Returns once no gateway accepts it any more.
    ///
    /// # Errors
    /// `NoSuchKey`; or if registers could not be changed, in which case the key may still work until the call is repeated.
    #[boxed]
    pub async fn delete_key(&self, id: &str) -> Result<(), CatalogError> {
        let was_there = self.remove_key(id).await?;
        // Even if the key is already gone: an earlier attempt may have stopped before this step.
        self.settle_keys().await?;
        was_there.then_some(()).ok_or(CatalogError::NoSuchKey)
    }

    /// Removes a key that nobody can use any more.
    pub(super) async fn forget_key(&self, id: &str) -> Result<(), CatalogError> {
        self.remove_key(id).await.map(drop)
    }

    /// A key as it is stored, usable or not. Its policies are not looked up.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn stored_key(&self, id: &str) -> Result<Option<AccessKey>, CatalogError> {
        let found: Register<KeyRecord> = self.registers.read(&register_name(id)?).await?;
        found.record.map(to_key).transpose()
    }

    /// Enables or disables a key. When this returns, every gateway enforces the change.
    ///
    /// # Errors
    /// `NoSuchKey`; or if registers could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn set_key_active(&self, id: &str, is_active: bool) -> Result<(), CatalogError> {
        self.change_key(id, |_, terms| terms.is_inactive = !is_active)
            .await?;
        self.settle_keys().await
    }

    /// Changes the terms of this very key, and replaces its secret if one is given. The caller finally calls
    /// [`Catalog::settle_keys`].
    ///
    /// `shared`: the requester's rate limit. It passes to a key without one, if the requester now knows its secret or enables it.
    ///
    /// # Errors
    /// `NoSuchKey`, also if another key has taken its id; `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn edit_key(
        &self,
        key: &AccessKey,
        secret: Option<&str>,
        shared: Option<SharedLimit>,
        edit: &(dyn Fn(&mut KeyTerms) + Send + Sync),
    ) -> Result<(), CatalogError> {
        secret.map(check_secret).transpose()?;
        let register = register_name(&key.id)?;
        for _ in 0..ATTEMPTS_MAX {
            let found: Register<KeyRecord> = self.registers.read(&register).await?;
            let is_same = |it: &KeyRecord| it.owner == key.owner && it.created_ms == key.created_ms;
            let stored = found.record.clone().filter(is_same);
            let stored = stored.ok_or(CatalogError::NoSuchKey)?;
            let before = match self.unseal(&register, stored.clone()).await {
                Err(error) if error.is_secret_lost() && secret.is_some() => stored,
                opened => opened?,
            };
            let (mut record, old) = (before.clone(), to_key(before)?);
            let mut terms = old.terms.clone();
            record.secret = secret.unwrap_or(&old.secret).to_owned();
            // A new secret removes the key's operator mark, or a caller could become an operator by setting the secret of an
            // operator's key. If the caller is an operator, `edit` sets the mark again.
            terms.is_operator &= record.secret == old.secret;
            edit(&mut terms);
            crate::identity_rules::check_syntax(terms.policy.as_deref())?;
            if let Some(shared) = &shared
                && old.rate_limit.is_none()
                && (secret.is_some() || old.terms.is_inactive && !terms.is_inactive)
            {
                shared.limit.write(&mut record.extensions);
                terms.limit_holder = Some(shared.holder.clone());
            }
            if terms == old.terms && record.secret == old.secret {
                return Ok(());
            }
            self.prepare_secret(&key.id, &old.secret, &record.secret)
                .await?;
            record.set_terms(&terms);
            let record = self.seal(&register, record).await?;
            if found.swap(Some(&record)).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    /// Changes a key's record and its terms. A caller that changes the key's rights must then call `settle_keys`.
    pub(super) async fn change_key(
        &self,
        id: &str,
        change: impl Fn(&mut KeyRecord, &mut KeyTerms) + Send + Sync,
    ) -> Result<(), CatalogError> {
        let register = register_name(id)?;
        let decide = |found: Option<KeyRecord>| {
            let mut record = found.ok_or(CatalogError::NoSuchKey)?;
            let mut terms = terms_of(&record)?;
            change(&mut record, &mut terms);
            record.set_terms(&terms);
            Ok(Update::Set(record, ()))
        };
        self.registers.update(&register, decide).await
    }
}

pub(super) fn register_name(id: &str) -> Result<String, CatalogError> {
    check_id(id)?;
    Ok(format!("{PREFIX}{id}"))
}

/// A key still counts as the same if it has since been disabled, or its user has been renamed.
fn is_same_key(known: &KeyRecord, asked: &KeyRecord) -> bool {
    let terms = |record: &KeyRecord| {
        let terms = record.terms().ok()?;
        Some((
            terms.user.map(|user| user.id),
            terms.expires_ms,
            terms.policy,
        ))
    };
    known.secret == asked.secret
        && known.role == asked.role
        && known.buckets == asked.buckets
        && terms(known) == terms(asked)
}

fn terms_of(record: &KeyRecord) -> Result<KeyTerms, CatalogError> {
    record
        .terms()
        .map_err(|source| corrupt(format!("{PREFIX}{}", record.id), source))
}

pub(super) fn to_key(record: KeyRecord) -> Result<AccessKey, CatalogError> {
    let rate_limit = record
        .rate_limit()
        .map_err(|source| corrupt(format!("{PREFIX}{}", record.id), source))?;
    Ok(AccessKey {
        rate_limit,
        account_limit: RateLimit::default(),
        terms: terms_of(&record)?,
        principal: None,
        session: None,
        id: record.id,
        secret: record.secret,
        name: record.name,
        owner: record.owner,
        role: record.role,
        buckets: record.buckets,
        created_ms: record.created_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::Role;

    #[test]
    fn odd_ids_name_no_register() {
        for id in ["", "ab", "a/b", "a b", "../x", &"a".repeat(129), "k\n1"] {
            assert!(register_name(id).is_err(), "{id:?}");
        }
    }

    #[test]
    fn a_secret_is_not_shown() {
        let key = AccessKey {
            id: "AKID".to_owned(),
            secret: "TOPSECRET".to_owned(),
            name: String::new(),
            owner: String::new(),
            role: Role::Admin,
            buckets: None,
            created_ms: 0,
            rate_limit: RateLimit::default(),
            account_limit: RateLimit::default(),
            terms: KeyTerms::default(),
            principal: None,
            session: None,
        };
        assert!(!format!("{key:?}").contains("TOPSECRET"));
    }
}
