//! The system bucket's registers as stored in a backup, and what another cluster can load from them.

use super::bucket_register;
use super::buckets::to_bucket;
use super::definitions::{DEFINITIONS_PREFIX, DefinitionBackup};
use super::identities::{Entity, Identity, IdentityKind, ManagedPolicy};
use super::model::limits::Quota;
use super::quota;
use super::record::{self, BucketRecord, KeyRecord, SecretRecord, Stored};
use super::{Catalog, CatalogError, CreateOutcome, NewKey, Protections, RateLimit};
use crate::model::key::KeyTerms;
use crate::registers::{READS_AT_ONCE, decode};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::level::{self, Level};
use ringfort_s3::names::BucketName;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

/// A register from a backup that can be loaded.
pub enum BackupEntry {
    /// A bucket, empty and with a new id.
    Bucket(Box<BucketBackup>),
    /// The limits of an account.
    Account(String, Quota, RateLimit),
    /// An access key, unchanged, with its terms and its rate limit.
    Key(Box<NewKey>, KeyTerms, RateLimit),
    /// A user, a group or a role.
    Identity(IdentityKind, Box<Identity>),
    /// A managed policy.
    Policy(Box<ManagedPolicy>),
    /// A target, a remote or a tier.
    Definition(Box<DefinitionBackup>),
    /// The store dropped leading slashes.
    DropsLeadingSlash,
    /// The settings that protected the store.
    Protections(Protections),
}

/// A bucket without its contents.
pub struct BucketBackup {
    /// Its name.
    pub name: BucketName,
    /// The account that created it.
    pub owner: String,
    shard_count: u16,
    /// All its settings, as they were stored. They are known to decode.
    settings: Extensions,
}

impl BackupEntry {
    /// Reads a register by its name and value.
    ///
    /// # Errors
    /// A message that says why it cannot be loaded.
    pub fn read(name: &str, value: &[u8]) -> Result<Self, String> {
        if let Some(bucket) = bucket_register::bucket_name(name) {
            let record: BucketRecord = record::decode(value).map_err(|why| why.to_string())?;
            // The bucket is loaded empty, and no import would open it. It holds no term either: its destination tells it the current one.
            let mut record = record
                .with_import(None)
                .without_clone()
                .without_role()
                .with_new_feed();
            // Its snapshots would be empty, and their generations mean nothing under a new id.
            for tag in [ExtensionTag::BUCKET_SNAPSHOTS, ExtensionTag::SNAPSHOT_NOTES] {
                record.extensions.set_bytes(tag, None);
            }
            to_bucket(&bucket, &record).map_err(|why| why.to_string())?;
            return Ok(Self::Bucket(Box::new(BucketBackup {
                name: bucket,
                owner: record.owner,
                shard_count: record.shard_count,
                settings: record.extensions,
            })));
        }
        if name == crate::leading_slash::REGISTER {
            return Ok(Self::DropsLeadingSlash);
        }
        if name == crate::protections::REGISTER {
            let saved: Stored<Protections> =
                record::decode(value).map_err(|why| why.to_string())?;
            return Ok(Self::Protections(saved.value));
        }
        if quota::is_of_account(name) {
            let (account, quota, limit) =
                quota::read_saved(value).map_err(|why| why.to_string())?;
            return Ok(Self::Account(account, quota, limit));
        }
        if name.starts_with("key/") {
            let record: KeyRecord = record::decode(value).map_err(|why| why.to_string())?;
            if record.secret.is_empty() {
                return Err("its secret is sealed under a lost key".to_owned());
            }
            let rate_limit = record.rate_limit().map_err(|why| why.to_string())?;
            let terms = record.terms().map_err(|why| why.to_string())?;
            let key = NewKey {
                id: Some(record.id),
                secret: Some(record.secret),
                name: record.name,
                role: record.role,
                buckets: record.buckets,
                owner: Some(record.owner),
            };
            return Ok(Self::Key(Box::new(key), terms, rate_limit));
        }
        if name.starts_with(DEFINITIONS_PREFIX) {
            let saved = DefinitionBackup::read(name, value)?;
            return Ok(Self::Definition(Box::new(saved)));
        }
        if let Some(entity) = Entity::read(name, value) {
            return match entity.map_err(|why| why.to_string())? {
                Entity::Identity(kind, identity) => Ok(Self::Identity(kind, Box::new(identity))),
                Entity::Policy(policy) => Ok(Self::Policy(Box::new(policy))),
            };
        }
        Err("it is neither a bucket nor an access key".to_owned())
    }
}

/// A register's name, the ballot that wrote it, and its value.
type RegisterBackup = (String, Ballot, Vec<u8>);

impl Catalog {
    /// Recreates a bucket, empty, unless it exists. This is one write, so it never exists without its settings.
    ///
    /// # Errors
    /// If the register could not be read or changed.
    #[boxed]
    pub async fn load_saved_bucket(
        &self,
        saved: &BucketBackup,
    ) -> Result<CreateOutcome, CatalogError> {
        let configure = |record| BucketRecord {
            shard_count: saved.shard_count,
            extensions: saved.settings.clone(),
            ..record
        };
        let outcome = self
            .insert_bucket(&saved.name, &saved.owner, configure)
            .await?;
        if matches!(&outcome, CreateOutcome::New(it) if it.snapshot_schedule.is_some()) {
            self.add_schedule_job(&saved.name).await?;
        }
        Ok(outcome)
    }

    /// Replaces a record that no replica can read with its `saved` value, which [`BackupEntry::read`] has accepted. Returns whether
    /// it was lost. A record with a secret is only removed, because loading it seals the secret again.
    ///
    /// # Errors
    /// If the register could not be read or changed, or the saved record of a bucket is not known to be the right one.
    #[boxed]
    pub async fn replace_lost_record(
        &self,
        name: &str,
        saved: &[u8],
    ) -> Result<bool, CatalogError> {
        if self.registers.find_loss(name).await?.is_none() {
            return Ok(false);
        }
        if bucket_register::bucket_name(name).is_some() {
            // Under another id, garbage collection would delete the real bucket's objects. An older generation may lack a lock or a
            // denial. Replicas refuse such a generation, and have no objects under a wrong id.
            let record: BucketRecord = decode(name, saved)?;
            let holds_objects = match self.holds_objects(&record).await {
                Err(error) if bucket_register::is_changed(&error) => false,
                holds => holds?,
            };
            if !holds_objects {
                return Err(CatalogError::Invalid(
                    "its record is lost, and the saved one cannot replace it: the bucket has changed since this backup, or is empty. \
                     Try a newer backup, or follow `ringfort doctor`"
                        .to_owned(),
                ));
            }
        }
        let is_sealed = name.starts_with("key/") || name.starts_with(DEFINITIONS_PREFIX);
        let record = (!is_sealed).then(|| Bytes::copy_from_slice(saved));
        self.registers.replace_lost(name, record).await
    }

    /// Refuses a new bucket whose settings need a higher feature level than the cluster has.
    pub(super) fn check_settings_level(&self, needed: Level) -> Result<(), CatalogError> {
        if let current @ Some(_) = self.level() {
            level::require("a setting of this bucket", needed, current)?;
        }
        Ok(())
    }

    /// The system bucket's registers after `after`, in name order, and where to continue. They contain secrets.
    ///
    /// # Errors
    /// If one could not be read.
    #[boxed]
    pub async fn save_registers(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<RegisterBackup>, Option<String>), CatalogError> {
        let (mut names, is_truncated) = self.registers.names("", after, limit).await?;
        let next = names.last().cloned().filter(|_| is_truncated);
        names.retain(|name| !name.starts_with(crate::sign_outs::PREFIX));
        names.retain(|name| name != crate::sightings::REGISTER);
        names.retain(|name| !name.starts_with(crate::replication::PREFIX));
        names.retain(|name| !name.starts_with(crate::snapshot_schedule::PREFIX));
        names.retain(|name| !name.starts_with(ringfort_types::catalog::UNCONFIRMED_PREFIX));
        // Another store would hash with another key.
        names.retain(|name| !name.starts_with(crate::known_secrets::PREFIX));
        // A restored site must not speak for the one that was paired.
        names.retain(|name| name != crate::site_key::REGISTER);
        // Restored people wait for a new check: some may have left since.
        names.retain(|name| !name.starts_with(crate::directory_check::PREFIX));
        names.retain(|name| name != crate::DIRECTORY_JOB_REGISTER);
        names.retain(|name| !name.starts_with(crate::clones::PREFIX));
        names.retain(|name| !crate::import_jobs::is_page(name));
        names.retain(|name| !name.starts_with(ringfort_types::catalog::FEED_PREFIX));
        let read: Vec<Option<RegisterBackup>> = stream::iter(names)
            .map(|name| {
                async move {
                    let Some((ballot, stored)) = self.registers.read_raw(&name).await? else {
                        return Ok(None);
                    };
                    let bytes = if name.starts_with("key/") {
                        let plain = self.unseal_for_backup::<KeyRecord>(&name, &stored).await?;
                        self.with_bucket_owners(&plain).await?
                    } else if name.starts_with(DEFINITIONS_PREFIX) {
                        self.unseal_for_backup::<SecretRecord>(&name, &stored)
                            .await?
                    } else {
                        stored.to_vec()
                    };
                    Ok::<_, CatalogError>(Some((name, ballot, bytes)))
                }
                .boxed()
            })
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok((read.into_iter().flatten().collect(), next))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::testing::OneNode;
    use super::*;

    #[tokio::test]
    async fn a_bucket_is_loaded_with_its_settings_in_one_write() {
        let policy = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::kept/*"}}"#;
        let saved = BucketBackup {
            name: BucketName::parse("kept").unwrap(),
            owner: "root".to_owned(),
            shard_count: 16,
            settings: vec![
                (ExtensionTag::BUCKET_POLICY.tag(), policy.into()),
                (ExtensionTag::PUBLIC_ACCESS_BLOCK.tag(), vec![1]),
            ]
            .into(),
        };
        let node = OneNode::default();
        node.catalog().load_saved_bucket(&saved).await.unwrap();
        let Ok(CreateOutcome::AlreadyYours(bucket)) =
            node.catalog().load_saved_bucket(&saved).await
        else {
            panic!("the bucket exists by now");
        };
        assert!(bucket.policy.is_some() && bucket.settings.access_block.is_some());
        assert_eq!(node.count("Accept"), 1);
    }
}
