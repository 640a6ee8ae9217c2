//! The system bucket's registers as stored in a backup, and what another cluster can restore from them.

use super::identities::{Entity, Identity, KeyTerms, Kind, ManagedPolicy};
use super::quota::{self, Quota};
use super::record::{self, BucketRecord, KeyRecord};
use super::{Catalog, CatalogError, NewKey, RateLimit, Sharing};
use crate::s3::cors::Cors;
use crate::s3::lifecycle::Lifecycle;
use crate::s3::names::BucketName;
use crate::s3::public_access_block::PublicAccessBlock;
use crate::s3::versioning::Versioning;
use crate::s3::website::Website;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_ring::ballot::Ballot;
use ringfort_wire::labels::{self, Tags};
use ringfort_wire::locks::BucketLock;

const READS_AT_ONCE: usize = 16;

/// A register from a backup that can be restored.
pub enum Saved {
    /// A bucket, empty and with a new id.
    Bucket(Box<SavedBucket>),
    /// The quota of an account.
    Account(String, Quota),
    /// An access key, unchanged, with its terms and its rate limit.
    Key(Box<NewKey>, KeyTerms, RateLimit),
    /// A user, a group or a role.
    Identity(Kind, Box<Identity>),
    /// A managed policy.
    Policy(Box<ManagedPolicy>),
}

/// A bucket without its contents.
pub struct SavedBucket {
    /// Its name.
    pub name: BucketName,
    /// The account that created it.
    pub owner: String,
    /// Its tags.
    pub tags: Tags,
    /// Whether its objects had versions.
    pub versioning: Versioning,
    /// Its lifecycle rules.
    pub lifecycle: Option<Lifecycle>,
    /// Its CORS rules.
    pub cors: Option<Cors>,
    /// Its website.
    pub website: Option<Website>,
    /// Its object lock.
    pub lock: Option<BucketLock>,
    /// Its quota.
    pub quota: Quota,
    /// Its rate limit.
    pub rate_limit: RateLimit,
    /// Its policy, as it was set.
    pub policy: Option<super::BucketPolicy>,
    /// Its public access block.
    pub access_block: Option<PublicAccessBlock>,
    /// Who else may use it.
    pub sharing: Sharing,
}

impl Saved {
    /// Reads a register by its name and value.
    ///
    /// # Errors
    /// A message that says why it cannot be restored.
    pub fn read(name: &str, value: &[u8]) -> Result<Self, String> {
        if let Some(bucket) = super::bucket_register::bucket_name(name) {
            let record: BucketRecord = record::decode(value).map_err(|why| why.to_string())?;
            let versioning = record.versioning().map_err(|why| why.to_string())?;
            let lifecycle = record.lifecycle().map_err(|why| why.to_string())?;
            let cors = record.cors().map_err(|why| why.to_string())?;
            let website = record.website().map_err(|why| why.to_string())?;
            let lock = record.lock().map_err(|why| why.to_string())?;
            let quota = record.quota().map_err(|why| why.to_string())?;
            let rate_limit = record.rate_limit().map_err(|why| why.to_string())?;
            let policy = record.policy().map_err(|why| why.to_string())?;
            let access_block = record.access_block().map_err(|why| why.to_string())?;
            let sharing = record.sharing().map_err(|why| why.to_string())?;
            return Ok(Self::Bucket(Box::new(SavedBucket {
                name: bucket,
                owner: record.owner,
                tags: labels::tags(&record.extensions),
                versioning,
                lifecycle,
                cors,
                website,
                lock,
                quota,
                rate_limit,
                policy,
                access_block,
                sharing,
            })));
        }
        if quota::is_of_account(name) {
            let (account, quota) = quota::read_saved(value).map_err(|why| why.to_string())?;
            return Ok(Self::Account(account, quota));
        }
        if name.starts_with("key/") {
            let record: KeyRecord = record::decode(value).map_err(|why| why.to_string())?;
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
type SavedRegister = (String, Ballot, Vec<u8>);

impl Catalog {
    /// The system bucket's registers after `after`, in name order, and where to continue. They contain secrets.
    ///
    /// # Errors
    /// If one could not be read.
    pub async fn save_registers(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<SavedRegister>, Option<String>), CatalogError> {
        let (names, is_truncated) = self.registers.names("", after, limit).await?;
        let next = names.last().cloned().filter(|_| is_truncated);
        let read: Vec<Option<SavedRegister>> = stream::iter(names)
            .map(|name| {
                async move {
                    let value = self.registers.read_raw(&name).await?;
                    Ok::<_, CatalogError>(
                        value.map(|(ballot, bytes)| (name, ballot, bytes.to_vec())),
                    )
                }
                .boxed()
            })
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok((read.into_iter().flatten().collect(), next))
    }
}
