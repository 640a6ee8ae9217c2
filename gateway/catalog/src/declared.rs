//! Writes identities, access keys and buckets whole, for a set-up that declares thousands of them.
//!
//! Each call is one write, lists nothing and is safe to repeat. Once for the whole batch, the caller checks the accounts' limits and
//! numbers and the names of standalone keys, and finally calls [`Catalog::settle_keys`].

use crate::access_keys::{PREFIX, register_name, to_key};
use crate::record::{self, KeyRecord};
use crate::registers::{ATTEMPTS_MAX, decode};
use crate::{
    AccessKey, Bucket, BucketPolicy, Catalog, CatalogError, CreateOutcome, KeyTerms, NewKey,
    RateLimit, Sharing,
};
use ringfort_s3::names::BucketName;
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks::BucketLock;
use ringfort_wire::task::boxed;

/// The settings that protect a bucket's objects, and that it therefore has from the start.
pub struct DeclaredBucket {
    /// How many shards it has.
    pub shards: u16,
    /// Its ownership and access control list.
    pub sharing: Sharing,
    /// Its versioning.
    pub versioning: ringfort_s3::versioning::Versioning,
    /// Its object lock.
    pub lock: Option<BucketLock>,
    /// Its policy, which has been [admitted](Catalog::admit_policy).
    pub policy: Option<BucketPolicy>,
    /// The stored forms of further settings.
    pub settings: Vec<(ExtensionTag, Option<Vec<u8>>)>,
}

impl Catalog {
    /// All access keys with their secrets, by id. A secret that is lost is empty.
    ///
    /// # Errors
    /// If a register or the master key could not be read.
    #[boxed]
    pub async fn list_keys_with_secrets(&self) -> Result<Vec<AccessKey>, CatalogError> {
        let records: Vec<KeyRecord> = self.registers.all_records(PREFIX).await?;
        let mut keys = Vec::new();
        for record in records {
            let register = register_name(&record.id)?;
            keys.push(to_key(
                match self.unseal(&register, record.clone()).await {
                    Err(error) if error.is_secret_lost() => {
                        // This fails in a process that merely lacks the master key.
                        self.kms.seal_secret(&register, &[]).await?;
                        record
                    }
                    opened => opened?,
                },
            )?);
        }
        Ok(keys)
    }

    /// Creates an access key, or replaces the one that has its id and its account. An operator stays one while its secret stays,
    /// whatever `terms` say.
    ///
    /// # Errors
    /// `KeyExists` if another account has the id; `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn declare_key(
        &self,
        spec: NewKey,
        terms: KeyTerms,
        limit: RateLimit,
    ) -> Result<(), CatalogError> {
        limit.check()?;
        crate::identity_rules::check_syntax(terms.policy.as_deref())?;
        let new = self.new_key(spec, &terms)?;
        let register = register_name(&new.id)?;
        for attempt in 0..ATTEMPTS_MAX {
            // A plain compare-and-set would miss a key that was created and deleted in between.
            let (write, found) = self.registers.prepare(&register).await?;
            let known = found.map(|it| decode(&register, &it)).transpose()?;
            let mut record = self
                .declared_over(known, new.clone(), terms.clone())
                .await?;
            limit.write(&mut record.extensions);
            let sealed = record::encode(&self.seal(&register, record).await?);
            match self.registers.commit(write, Some(sealed.into())).await {
                Err(CatalogError::Busy) => self.registers.back_off(attempt).await,
                Ok(()) if self.is_start => return self.remember(&new.id, &new.secret).await,
                written => return written,
            }
        }
        Err(CatalogError::Busy)
    }

    /// Returns the record that replaces a `known` key with a `new` one.
    #[boxed]
    async fn declared_over(
        &self,
        known: Option<KeyRecord>,
        mut new: KeyRecord,
        mut terms: KeyTerms,
    ) -> Result<KeyRecord, CatalogError> {
        let Some(known) = known else {
            self.prepare_secret(&new.id, "", &new.secret).await?;
            return Ok(new);
        };
        if known.owner != new.owner {
            return Err(CatalogError::KeyExists);
        }
        let old_secret = match self.unseal(&register_name(&new.id)?, known.clone()).await {
            Err(error) if error.is_secret_lost() => String::new(),
            opened => opened?.secret,
        };
        self.prepare_secret(&new.id, &old_secret, &new.secret)
            .await?;

        let old = known.terms().unwrap_or_default();
        if old_secret == new.secret {
            // The key keeps its operator mark only if its secret is unchanged, or a caller could become an operator by choosing a
            // new secret.
            terms.is_operator |= old.is_operator;
            terms.is_inactive |= old.is_inactive && self.is_start;
        }
        // The notes only record what `mc` was given, so a set-up does not declare them.
        terms.notes = old.notes;
        if let Some(notes) = terms.notes.as_mut().filter(|_| old.policy != terms.policy) {
            // MinIO's clients would go on showing a limit that the key no longer has.
            notes.source = None;
        }
        (new.created_ms, new.extensions) = (known.created_ms, known.extensions);
        new.set_terms(&terms);
        Ok(new)
    }

    /// Creates a bucket with its protections, unless it exists.
    ///
    /// # Errors
    /// As [`Catalog::create_sharded_bucket`].
    #[boxed]
    pub async fn declare_bucket(
        &self,
        name: &BucketName,
        owner: &str,
        declared: &DeclaredBucket,
    ) -> Result<CreateOutcome, CatalogError> {
        self.insert_bucket(name, owner, |record| {
            let mut record = record
                .with_sharing(&declared.sharing)
                .with_versioning(declared.versioning)
                .with_policy(declared.policy.as_ref());
            if let Some(lock) = &declared.lock {
                record = record.with_lock(lock);
            }
            for (tag, encoded) in &declared.settings {
                record.extensions.set_bytes(*tag, encoded.clone());
            }
            record.shard_count = declared.shards;
            record
        })
        .await
    }

    /// Whether a bucket holds an object, a version or a delete marker.
    ///
    /// # Errors
    /// If its register or its rows could not be read.
    #[boxed]
    pub async fn has_contents(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        match self.settled_bucket(&bucket.name).await?.record {
            Some(record) => self.holds_objects(&record).await,
            None => Ok(false),
        }
    }
}
