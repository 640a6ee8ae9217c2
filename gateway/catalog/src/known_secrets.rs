//! Remembers which secrets an access key has had, so that no start brings one back (docs/internals/design/protections.md).
//!
//! Each known secret has an empty register, named by a keyed hash. A secret becomes known before it is replaced or revoked, and
//! when a start applies it, finds it in force, or refuses it. Commands may set a known secret again. A start may not.
//!
//! The register of a revoked secret has a suffix, and the load of a backup skips only those. A removed user, group, role or
//! policy counts as a revoked secret too: its id stands for the key's, and the name of its register for the secret.
//!
//! The other values of a set-up file become known in the same way: an item stands for the key, and a field's value for the secret.

use crate::access_keys::{self, register_name};
use crate::identities::Entity;
use crate::record::{self, KeyRecord, Stored};
use crate::registers::{READS_AT_ONCE, Update, unless_lost};
use crate::{Catalog, CatalogError};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_coordinator::WriteError;
use ringfort_ring::level;
use ringfort_types::extensions::encode;
use ringfort_wire::task::boxed;

pub(super) const PREFIX: &str = "known-secret/";

/// In the place of a key's id, this marks a source whose secrets have all been looked at once. No key has this id.
const SOURCE: &str = "";
/// Written again whenever the store takes over keys from another, which may have revoked secrets that this one has never seen.
const INHERITED: &str = "known-secret/inherited";
/// Ends the register of a secret that was replaced or revoked.
const REVOKED: &str = "-revoked";

/// A secret that a variable or a set-up file gives to an access key, or another value of such a file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OfferedSecret {
    /// The key's id.
    pub key_id: String,
    /// The secret.
    pub secret: String,
    /// Whether the key has it now.
    pub is_current: bool,
}

impl Catalog {
    /// Returns this catalog for a start's use: it refuses to give a key a known secret, and never enables the secret that a
    /// disabled key has. That holds even if the key is revoked between a start's decision and its write.
    #[must_use]
    pub fn for_start(&self) -> Self {
        Self {
            is_start: true,
            ..self.clone()
        }
    }

    /// Returns those of a source's offers that a start must not apply, because their secrets are known.
    ///
    /// Secrets may have been revoked before the store began to remember them. So until it can tell, the first look at a source
    /// refuses all that differ. `is_source_newer` says that the caller has its own evidence.
    ///
    /// # Errors
    /// If a register or the master key could not be used.
    #[boxed]
    pub async fn refused_secrets(
        &self,
        source: &str,
        offers: &[OfferedSecret],
        is_source_newer: bool,
    ) -> Result<Vec<OfferedSecret>, CatalogError> {
        // Neither the caller's evidence nor an earlier look covers what another store has revoked.
        let inherited = self.registers.read::<Stored<()>>(INHERITED).await?.version;
        let source = &format!("{} {source}", hex::encode(encode(&inherited)));
        let can_tell = is_source_newer && inherited.is_none()
            || self.is_known(SOURCE, source).await?
            || self.knows_all_secrets().await?;
        let judge = |offer: OfferedSecret| async move {
            let (id, secret) = (&offer.key_id, &offer.secret);
            if can_tell && !offer.is_current && !self.is_known(id, secret).await? {
                return Ok(None);
            }
            self.remember(id, secret).await?;
            Ok::<_, CatalogError>((!offer.is_current).then_some(offer))
        };
        let judged = Vec::from_iter(offers.iter().map(|it| judge(it.clone()).boxed()));
        let refused: Vec<_> = stream::iter(judged)
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        self.remember(SOURCE, source).await?;
        Ok(refused.into_iter().flatten().collect())
    }

    /// Call this before the store takes over from a leader, or loads a backup. The next look at any source then counts as the first.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn note_inherited_keys(&self) -> Result<(), CatalogError> {
        let renew = |_: Option<Stored<()>>| Ok(Update::Set(Stored::default(), ()));
        unless_obstacle(INHERITED, self.registers.update(INHERITED, renew).await)
    }

    /// Whether loading this record of a backup would bring back a secret or an identity that this store has revoked.
    ///
    /// # Errors
    /// If a register or the master key could not be used.
    #[boxed]
    pub async fn would_revive(&self, register: &str, saved: &[u8]) -> Result<bool, CatalogError> {
        let Some((id, secret)) = revocable(register, saved) else {
            return Ok(false);
        };
        // A load replaces no record that can be read.
        Ok(self.is_revoked(&id, &secret).await?
            && unless_lost(self.registers.read_raw(register).await)?.is_none())
    }

    /// Call this after applying a value of a set-up file. No start applies it again if that would undo a revocation.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn remember_applied(&self, offer: &OfferedSecret) -> Result<(), CatalogError> {
        let id = &offer.key_id;
        unless_obstacle(id, self.remember(id, &offer.secret).await)
    }

    /// Call this after reading a key, and before the compare-and-set that replaces its `old` secret. A revocation remembers first
    /// and writes second, so either this check sees it, or the compare-and-set fails.
    pub(super) async fn prepare_secret(
        &self,
        id: &str,
        old: &str,
        new: &str,
    ) -> Result<(), CatalogError> {
        if old == new {
            return Ok(());
        }
        if self.is_start && self.is_known(id, new).await? {
            let why = "its secret has just been replaced or revoked";
            return Err(CatalogError::Invalid(why.to_owned()));
        }
        self.retire_secret(id, old).await
    }

    /// Removes a key, and returns whether it was there.
    #[boxed]
    pub(super) async fn remove_key(&self, id: &str) -> Result<bool, CatalogError> {
        let register = register_name(id)?;
        let read = async {
            let Some(record) = self.registers.read::<KeyRecord>(&register).await?.record else {
                return Ok(());
            };
            let secret = self.unseal(&register, record).await?.secret;
            self.retire_secret(id, &secret).await
        };
        unless_obstacle(id, read.await)?;
        self.registers.remove(&register).await
    }

    /// Remembers what a `stored` record has and its successor lacks. The successor is unsealed, or `None` for a removal.
    #[boxed]
    pub(super) async fn retire_record(
        &self,
        register: &str,
        stored: &[u8],
        successor: Option<&[u8]>,
    ) -> Result<(), CatalogError> {
        let plain = match register.starts_with(access_keys::PREFIX) {
            true => self.unseal_for_backup::<KeyRecord>(register, stored).await,
            false => Ok(stored.to_vec()),
        };
        let kept = successor.and_then(|it| revocable(register, it));
        match plain.map(|it| revocable(register, &it).filter(|it| Some(it) != kept.as_ref())) {
            Ok(Some((id, secret))) => self.retire_secret(&id, &secret).await,
            other => unless_obstacle(register, other.map(drop)),
        }
    }

    /// `secret` is empty if the key is new, or its secret is lost.
    pub(super) async fn retire_secret(&self, id: &str, secret: &str) -> Result<(), CatalogError> {
        match secret {
            "" => Ok(()),
            _ => unless_obstacle(id, self.mark(id, secret, REVOKED).await),
        }
    }

    pub(super) async fn remember(&self, id: &str, secret: &str) -> Result<(), CatalogError> {
        self.mark(id, secret, "").await
    }

    #[boxed]
    async fn mark(&self, id: &str, secret: &str, suffix: &str) -> Result<(), CatalogError> {
        let create = |found: Option<Stored<()>>| match found {
            Some(_) => Ok(Update::Keep(())),
            None => Ok(Update::Set(Stored::default(), ())),
        };
        let register = self.register_of(id, secret).await? + suffix;
        self.registers.update(&register, create).await
    }

    #[boxed]
    async fn is_known(&self, id: &str, secret: &str) -> Result<bool, CatalogError> {
        let register = self.register_of(id, secret).await?;
        Ok(self.registers.exists(&register).await? || self.is_revoked(id, secret).await?)
    }

    #[boxed]
    async fn is_revoked(&self, id: &str, secret: &str) -> Result<bool, CatalogError> {
        let register = self.register_of(id, secret).await? + REVOKED;
        self.registers.exists(&register).await
    }

    /// Whether every secret that a start could bring back is known. Below the level, a process may revoke without remembering.
    /// Hashes under a key that has since been lost match nothing. [`INHERITED`] sorts after all hashes, and so counts like those.
    #[boxed]
    async fn knows_all_secrets(&self) -> Result<bool, CatalogError> {
        let own = self.hashes_prefix().await?;
        let (first, _) = self.registers.names(PREFIX, None, 1).await?;
        let (later, _) = self
            .registers
            .names(PREFIX, Some(&format!("{own}~")), 1)
            .await?;
        let has_one_key = later.is_empty() && first.iter().all(|it| it.starts_with(&own));
        Ok(has_one_key && self.level() >= Some(level::KNOWN_SECRETS))
    }

    async fn register_of(&self, id: &str, secret: &str) -> Result<String, CatalogError> {
        // No id contains a space.
        let hash = self.keyed_hash(&format!("{id} {secret}")).await?;
        Ok(self.hashes_prefix().await? + &hex::encode(&hash[..16]))
    }

    /// The beginning of all registers whose hashes were made with the present key.
    async fn hashes_prefix(&self) -> Result<String, CatalogError> {
        Ok(format!(
            "{PREFIX}{}/",
            hex::encode(&self.keyed_hash("").await?[..4])
        ))
    }

    /// The master key seals the hash's key, so a stolen disk does not let anybody test guesses of a password.
    async fn keyed_hash(&self, text: &str) -> Result<[u8; 32], CatalogError> {
        let key = blake3::derive_key("ringfort known secrets", &self.session_key().await?);
        Ok(blake3::keyed_hash(&key, text.as_bytes()).into())
    }
}

/// The id and the secret by which the revocation of an unsealed record is remembered, if it is a key or an identity.
fn revocable(register: &str, bytes: &[u8]) -> Option<(String, String)> {
    if register.starts_with(access_keys::PREFIX) {
        let key: KeyRecord = record::decode(bytes).ok()?;
        return Some((key.id, key.secret));
    }
    let id = match Entity::read(register, bytes)?.ok()? {
        Entity::Identity(_, identity) => identity.id,
        Entity::Policy(policy) => policy.id,
    };
    Some((id, register.to_owned()))
}

/// A revocation goes ahead without its record if the key store is down, a record is lost, or the disks are full. A secret that a
/// start has seen is known already.
fn unless_obstacle(id: &str, remembered: Result<(), CatalogError>) -> Result<(), CatalogError> {
    let Err(error) = &remembered else {
        return Ok(());
    };
    let lasts = matches!(
        error,
        CatalogError::Kms(_) | CatalogError::Record { .. } | CatalogError::Write(WriteError::Full)
    );
    if !lasts && !error.is_lost() {
        return remembered;
    }
    tracing::warn!(%error, id, "cannot remember what is being revoked");
    Ok(())
}
