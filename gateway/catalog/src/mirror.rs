//! The registers that decide who may do what, as one site reads them and another writes them.
//!
//! They are copied exactly. Policies are bound to the ids of users, so a copy by name would give a user who was created again the
//! rights of its predecessor. Each write is prepared first, and fails if anybody has written the register since.

use crate::bucket_register::{bucket_name, raising};
use crate::buckets::to_bucket;
use crate::error::corrupt;
use crate::identities::Entity;
use crate::identities::bindings::BINDINGS;
use crate::paired_bucket::INCARNATION;
use crate::record::{self, BucketRecord, KeyRecord, RecordError, Stored, read_extension};
use crate::registers::PreparedWrite;
use crate::{
    Bucket, Catalog, CatalogError, DirectoryCheck, Identity, SHARDS_MAX, access_keys,
    directory_check, mark_disabled, quota,
};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_types::catalog::BUCKET_PREFIX;
use ringfort_types::extensions::{Extension, Extensions, encode};
use ringfort_types::form::{ExtensionTag, Mirroring, level_of};
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const IDENTITY_PREFIXES: [&str; 4] = [
    "account/",
    directory_check::PREFIX,
    "identity/",
    access_keys::PREFIX,
];
/// The id of the bucket that this one follows, and whether it is closed.
pub(crate) const LINEAGE: Extension<(BucketId, bool)> = Extension::new(ExtensionTag::optional(140));
/// The paired site's settings that this one has refused, as `ringfort-site` writes them.
pub(crate) const REFUSED: ExtensionTag = ExtensionTag::optional(142);

#[cfg(test)]
ringfort_pins::pin!("catalog-mirror", types: [BucketAccess], extensions: [LINEAGE]);

/// A key with its secret, a user, a group, a role, a managed policy, the quota of an account, or the last check of its people.
pub struct IdentityRecord {
    /// The account that it belongs to.
    pub account: String,
    /// Whether it is a key or a user that is switched off.
    pub is_disabled: bool,
    /// The record, unsealed.
    pub bytes: Vec<u8>,
}

/// Which bucket it is, and who may use it. Its layout is sent between sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAccess {
    /// Its id at the site that created it.
    pub origin: BucketId,
    /// Whether it no longer follows, and is kept only for its objects.
    pub is_closed: bool,
    /// The account that owns it.
    pub owner: String,
    /// Old keys with a list of buckets depend on this date.
    created_ms: u64,
    /// Its policy with the bindings, its list, its ownership and its public access block.
    settings: Extensions,
}

/// A write that succeeds only if its register stays untouched until [`Catalog::commit_mirrored`].
pub struct MirrorWrite {
    write: PreparedWrite,
    body: Option<Bytes>,
}

impl IdentityRecord {
    /// Checks that the bytes are a record for this register.
    ///
    /// # Errors
    /// `Invalid`, or `Record`.
    pub fn parse(register: &str, mut bytes: Vec<u8>) -> Result<Self, CatalogError> {
        let corrupt = |source| corrupt(register, source);
        let mut is_disabled = false;
        let (account, is_in_place) = if let Some(id) = register.strip_prefix(access_keys::PREFIX) {
            let mut key: KeyRecord = record::decode(&bytes).map_err(corrupt)?;
            let mut terms = key.terms().map_err(corrupt)?;
            is_disabled = terms.is_inactive;
            // Each site has its own operators, so the mark is neither sent nor accepted.
            if std::mem::take(&mut terms.is_operator) {
                key.set_terms(&terms);
                bytes = record::encode(&key);
            }
            (key.owner, key.id == id && !key.secret.is_empty())
        } else if quota::is_of_account(register) {
            let (account, ..) = quota::read_saved(&bytes).map_err(corrupt)?;
            let is_in_place = register.strip_prefix("account/") == Some(account.as_str());
            (account, is_in_place)
        } else if let Some(account) = register.strip_prefix(directory_check::PREFIX) {
            record::decode::<Stored<DirectoryCheck>>(&bytes).map_err(corrupt)?;
            (account.to_owned(), true)
        } else if let Some(entity) = Entity::read(register, &bytes) {
            let entity = entity.map_err(corrupt)?;
            is_disabled = matches!(&entity, Entity::Identity(_, it) if it.is_disabled());
            let (account, place) = entity.place();
            (account, place == register)
        } else {
            (String::new(), false)
        };
        match is_in_place {
            true => Ok(Self {
                account,
                is_disabled,
                bytes,
            }),
            false => Err(CatalogError::Invalid(format!(
                "the record does not belong in {register:?}"
            ))),
        }
    }

    /// This key, with the secret of `other`. Returns `None` unless both are keys.
    pub fn with_secret_of(&self, other: &Self) -> Option<Self> {
        let [key, other] = [self, other].map(|it| record::decode::<KeyRecord>(&it.bytes).ok());
        let secret = other?.secret;
        let bytes = record::encode(&KeyRecord { secret, ..key? });
        Some(Self {
            bytes,
            account: self.account.clone(),
            ..*self
        })
    }

    /// Disables this user if it is `other` under another name.
    pub fn disable_if_same(&mut self, other: &Self) {
        if let [Ok(mut user), Ok(other)] =
            [&*self, other].map(|it| record::decode::<Identity>(&it.bytes))
            && user.id == other.id
        {
            mark_disabled(&mut user.inline, true);
            (self.bytes, self.is_disabled) = (record::encode(&user), true);
        }
    }
}

impl BucketRecord {
    pub(super) fn access(&self) -> Result<BucketAccess, RecordError> {
        // A new field does not compile until it is copied or left out here.
        let Self {
            owner,
            created_ms,
            extensions,
            // The id serves as the bucket's origin, unless the bucket follows another one.
            id: _,
            // The name identifies the mirrored item, so it is not part of the item's contents.
            name: _,
            // Each site places and fences the bucket by itself.
            region: _,
            shard_count: _,
            generation: _,
            phase: _,
        } = self;
        let (origin, is_closed) = self.lineage()?;
        let mut settings = Extensions::new();
        copy_access(extensions, &mut settings)?;
        Ok(BucketAccess {
            origin,
            is_closed,
            owner: owner.clone(),
            created_ms: *created_ms,
            settings,
        })
    }

    /// Returns the id of the bucket that this one follows, or else its own, and whether it is closed.
    pub(super) fn lineage(&self) -> Result<(BucketId, bool), RecordError> {
        let lineage = read_extension(&self.extensions, LINEAGE, "its origin")?;
        Ok(lineage.unwrap_or((self.id, false)))
    }

    fn with_access(mut self, access: &BucketAccess) -> Result<Self, RecordError> {
        copy_access(&access.settings, &mut self.extensions)?;
        let lineage = (access.origin, access.is_closed);
        self.extensions.set(LINEAGE, Some(&lineage));
        self.created_ms = access.created_ms;
        Ok(self)
    }
}

/// The policy of a closed copy. Its text never changes, because any other text means that somebody has reopened the copy.
pub(super) fn closing_policy(name: &str) -> Vec<u8> {
    let arn = format!("arn:aws:s3:::{name}");
    let policy = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"NoLongerFollows","Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["{arn}","{arn}/*"]}}]}}"#
    );
    policy.into_bytes()
}

fn copy_access(from: &Extensions, to: &mut Extensions) -> Result<(), RecordError> {
    // The order of the tags is part of the digest that both sites compute.
    let all = ExtensionTag::ALL.iter().copied();
    for tag in all.filter(|it| ExtensionTag::mirroring(it.tag()) == Some(Mirroring::Copied)) {
        to.set_bytes(tag, from.bytes(tag).map(<[u8]>::to_vec));
    }
    let bindings = read_extension(from, BINDINGS, "its principals")?;
    to.set(BINDINGS, bindings.as_ref());
    Ok(())
}

impl Catalog {
    /// The registers of all buckets and identities, each with the ballot that wrote it.
    ///
    /// # Errors
    /// If they could not be listed.
    #[boxed]
    pub async fn list_mirrored(&self) -> Result<Vec<(String, Ballot)>, CatalogError> {
        let mut listed = self.registers.all_versions(BUCKET_PREFIX).await?;
        for prefix in IDENTITY_PREFIXES {
            listed.extend(self.registers.all_versions(prefix).await?);
        }
        Ok(listed)
    }

    /// A digest that differs after every acknowledged change of anybody's rights. It reads no identity: those raise the keys' epoch.
    ///
    /// # Errors
    /// If the registers could not be read.
    #[boxed]
    pub async fn rights_digest(&self) -> Result<[u8; 32], CatalogError> {
        let buckets = self.registers.all_versions(BUCKET_PREFIX);
        let state = tokio::try_join!(self.keys_epoch(), buckets)?;
        Ok(blake3::hash(&encode(&state)).into())
    }

    /// The identity in a register.
    ///
    /// # Errors
    /// If it could not be read, decoded or unsealed.
    #[boxed]
    pub async fn identity_record(
        &self,
        register: &str,
    ) -> Result<Option<IdentityRecord>, CatalogError> {
        let bytes = if register.starts_with(access_keys::PREFIX) {
            match self.registers.read::<KeyRecord>(register).await?.record {
                Some(key) => Some(record::encode(&self.unseal(register, key).await?)),
                None => None,
            }
        } else if let Some(account) = register.strip_prefix(directory_check::PREFIX) {
            self.export_check(account).await?
        } else {
            let stored = self.registers.read_raw(register).await?;
            stored.map(|(_, bytes)| bytes.to_vec())
        };
        bytes
            .map(|it| IdentityRecord::parse(register, it))
            .transpose()
    }

    /// A bucket, and who may use it, from one read.
    ///
    /// # Errors
    /// As [`Catalog::bucket_fresh`].
    #[boxed]
    pub async fn bucket_access(
        &self,
        name: &BucketName,
    ) -> Result<Option<(Arc<Bucket>, BucketAccess)>, CatalogError> {
        let Some(record) = self.settled_bucket(name).await?.record else {
            return Ok(None);
        };
        let access = record.access().map_err(|it| corrupt(name.as_str(), it))?;
        Ok(Some((Arc::new(to_bucket(name, &record)?), access)))
    }

    /// The paired site's settings that the bucket could not take.
    ///
    /// # Errors
    /// As [`Catalog::bucket_fresh`].
    #[boxed]
    pub async fn refused_settings(
        &self,
        name: &BucketName,
    ) -> Result<Option<Vec<u8>>, CatalogError> {
        let record = self.settled_bucket(name).await?.record;
        Ok(record.and_then(|it| it.extensions.bytes(REFUSED).map(<[u8]>::to_vec)))
    }

    /// Replaces them.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_refused_settings(
        &self,
        bucket: &Bucket,
        encoded: Option<Vec<u8>>,
    ) -> Result<(), CatalogError> {
        self.set_setting(bucket, REFUSED, encoded).await
    }

    /// Prepares to store an identity, or to remove it. Call [`Catalog::settle_keys`] after the last commit.
    ///
    /// # Errors
    /// `Invalid` if the feature level is too low for it; or if the register could not be read.
    #[boxed]
    pub async fn prepare_identity(
        &self,
        register: &str,
        new: Option<&IdentityRecord>,
    ) -> Result<MirrorWrite, CatalogError> {
        if !IDENTITY_PREFIXES.iter().any(|it| register.starts_with(it)) {
            return Err(CatalogError::Invalid(format!(
                "{register:?} holds no identity"
            )));
        }
        let mut body = new.map(|it| it.bytes.clone());
        if let Some(bytes) = &mut body {
            self.check_settings_level(level_of(bytes).unwrap_or_default())?;
            if register.starts_with(access_keys::PREFIX) {
                let key: KeyRecord = record::decode(bytes).map_err(|it| corrupt(register, it))?;
                *bytes = record::encode(&self.seal(register, key).await?);
            }
        }
        let (write, stored) = self.registers.prepare(register).await?;
        if let Some(stored) = stored {
            let successor = new.map(|it| it.bytes.as_slice());
            self.retire_record(register, &stored, successor).await?;
        }
        let body = body.map(Bytes::from);
        Ok(MirrorWrite { write, body })
    }

    /// Prepares to give a bucket this access, and versioning. If it does not exist, it is created with both, in one write.
    /// An existing bucket that a new pairing adopts gets a new incarnation, because the bucket may have been rolled back.
    ///
    /// # Errors
    /// `Busy` if it is no longer `found`; `Invalid`; or if the register could not be read.
    #[boxed]
    pub async fn prepare_bucket(
        &self,
        (name, found): (&BucketName, Option<BucketId>),
        access: &BucketAccess,
        shard_count: u16,
        is_adopted: bool,
    ) -> Result<MirrorWrite, CatalogError> {
        if !(1..=SHARDS_MAX).contains(&shard_count) {
            return Err(CatalogError::Invalid("it has too many shards".to_owned()));
        }
        let (write, stored) = self.prepare_bucket_write(name, found).await?;
        let record = match stored {
            Some(stored) => raising(&stored),
            None => {
                let new = self.new_bucket(name, &access.owner);
                let id = self.coordinator.best_bucket_id(new.id, shard_count);
                BucketRecord {
                    id,
                    shard_count,
                    ..new
                }
            }
        };
        let record = record
            .with_versioning(Versioning::Enabled)
            .with_access(access);
        let mut record = record.map_err(|it| corrupt(name.as_str(), it))?;
        if is_adopted {
            let drawn = self.coordinator.environment().random_below(u64::MAX);
            record.extensions.set(INCARNATION, Some(&drawn));
        }
        // A record that cannot be decoded would put the bucket out of reach.
        to_bucket(name, &record)?;
        let bytes = record::encode(&record);
        self.check_settings_level(level_of(&bytes).unwrap_or_default())?;
        let body = Some(bytes.into());
        Ok(MirrorWrite { write, body })
    }

    /// Prepares to close a bucket: its policy denies everything, and no lifecycle rule removes what it holds. Dropping the old policy
    /// alone would drop its denials.
    ///
    /// # Errors
    /// As [`Catalog::prepare_bucket`].
    #[boxed]
    pub async fn prepare_closing(&self, bucket: &Bucket) -> Result<MirrorWrite, CatalogError> {
        let (name, id) = (&bucket.name, Some(bucket.reference.id));
        let (write, stored) = self.prepare_bucket_write(name, id).await?;
        let mut record = raising(&stored.ok_or(CatalogError::Busy)?);
        let access = record.access().map_err(|it| corrupt(name.as_str(), it))?;
        let policy = closing_policy(name.as_str());
        let extensions = &mut record.extensions;
        extensions.set(LINEAGE, Some(&(access.origin, true)));
        extensions.set(BINDINGS, None);
        extensions.set_bytes(ExtensionTag::BUCKET_POLICY, Some(policy));
        for tag in [
            ExtensionTag::ACCESS_LIST,
            ExtensionTag::LIFECYCLE,
            ExtensionTag::LIFECYCLE_TRANSITIONS,
        ] {
            extensions.set_bytes(tag, None);
        }
        let body = Some(record::encode(&record).into());
        Ok(MirrorWrite { write, body })
    }

    async fn prepare_bucket_write(
        &self,
        name: &BucketName,
        expected: Option<BucketId>,
    ) -> Result<(PreparedWrite, Option<BucketRecord>), CatalogError> {
        let settled = self.settled_bucket(name).await?.record;
        if let Some(record) = &settled {
            self.check_can_raise(record).await?;
        }
        let register = crate::bucket_register::register_name(name);
        let (write, stored) = self.registers.prepare(&register).await?;
        let is_same = stored.as_deref() == settled.as_ref().map(record::encode).as_deref();
        match is_same && settled.as_ref().map(|it| it.id) == expected {
            true => Ok((write, settled)),
            false => Err(CatalogError::Busy),
        }
    }

    /// Prepares to write a register's value again. Once that is committed, no write that was prepared earlier can succeed.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn prepare_fence(&self, register: &str) -> Result<MirrorWrite, CatalogError> {
        let (write, body) = self.registers.prepare(register).await?;
        Ok(MirrorWrite { write, body })
    }

    /// Carries out a prepared write. A bucket's new access is then in force.
    ///
    /// # Errors
    /// `Busy` if the register was written meanwhile; or if it could not be changed, in which case the write may still happen.
    #[boxed]
    pub async fn commit_mirrored(&self, prepared: MirrorWrite) -> Result<(), CatalogError> {
        let MirrorWrite { write, body } = prepared;
        let bucket = bucket_name(&write.name);
        self.registers.commit(write, body).await?;
        if let Some(name) = bucket {
            self.forget_bucket(&name);
            self.settled_bucket(&name).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::testing::OneNode;
    use crate::{NewKey, Role};

    #[tokio::test(start_paused = true)]
    async fn a_fence_stops_a_prepared_write_even_to_an_empty_register() {
        let [first, second] = [(); 2].map(|()| OneNode::default().catalog());
        let key = first.create_key(NewKey::drawn(Role::Admin)).await.unwrap();
        let register = format!("key/{}", key.id);
        let record = first.identity_record(&register).await.unwrap();
        assert!(
            IdentityRecord::parse("key/other", record.as_ref().unwrap().bytes.clone()).is_err()
        );

        let late = second.prepare_identity(&register, record.as_ref());
        let late = late.await.unwrap();
        let fence = second.prepare_fence(&register).await.unwrap();
        second.commit_mirrored(fence).await.unwrap();
        assert_eq!(second.commit_mirrored(late).await, Err(CatalogError::Busy));
        assert_eq!(second.access_key(&key.id).await, Ok(None));

        let timely = second.prepare_identity(&register, record.as_ref());
        second.commit_mirrored(timely.await.unwrap()).await.unwrap();
        let copied = second.access_key(&key.id).await.unwrap().unwrap();
        assert_eq!(copied.secret, key.secret);
    }
}
