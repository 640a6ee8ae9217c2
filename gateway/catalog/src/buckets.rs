//! Creates, removes and lists buckets.

use super::Catalog;
use super::bucket_register::{self, StepOutcome};
use super::compression::COMPRESSION;
use super::error::CatalogError;
use super::model::bucket::{Bucket, Sharing};
use super::record::{BucketPhase, BucketRecord, RecordError};
use super::registers::{ATTEMPTS_MAX, READS_AT_ONCE, Register, Registers};
use super::state::Lookup;
use crate::error::corrupt;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use ringfort_coordinator::BucketRef;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_s3::settings::BucketSettings;
use ringfort_types::catalog::first_generation;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::BucketId;
use ringfort_types::labels::{self, Tags};
use ringfort_types::locks::BucketLock;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// K of a new bucket (docs/internals/design/placement.md), unless an operator chooses another.
pub const SHARD_COUNT: u16 = 16;

/// The most shards of a bucket. Every listing asks a majority of each.
pub const SHARDS_MAX: u16 = 256;

/// How many names are requested per page.
const NAMES_A_PAGE: usize = 1000;

/// Names of buckets, in byte order.
pub type BucketNames<'a> = BoxStream<'a, Result<BucketName, CatalogError>>;

/// The outcome of creating a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CreateOutcome {
    /// It is new.
    New(Arc<Bucket>),
    /// The same account already owns it; nothing was changed.
    AlreadyYours(Arc<Bucket>),
    /// Another account owns it.
    Exists,
}

impl Catalog {
    /// Creates a bucket with these tags, object lock and sharing. It gets a new id even if the name was used before.
    ///
    /// # Errors
    /// If the register could not be read or changed.
    #[boxed]
    pub async fn create_bucket(
        &self,
        name: &BucketName,
        owner: &str,
        tags: &Tags,
        lock: Option<&BucketLock>,
        sharing: &Sharing,
    ) -> Result<CreateOutcome, CatalogError> {
        self.insert_bucket(name, owner, |record| {
            let mut record = record.with_sharing(sharing);
            if let Some(lock) = lock {
                record = record.with_lock(lock);
            }
            labels::set_tags(&mut record.extensions, tags);
            record
        })
        .await
    }

    /// Creates a bucket with this many shards, or the usual number.
    ///
    /// # Errors
    /// `Invalid` if the number is out of range; or if the register could not be read or changed.
    #[boxed]
    pub async fn create_sharded_bucket(
        &self,
        name: &BucketName,
        owner: &str,
        shards: Option<u16>,
        sharing: &Sharing,
    ) -> Result<CreateOutcome, CatalogError> {
        self.insert_bucket(name, owner, |record| BucketRecord {
            shard_count: shards.unwrap_or(SHARD_COUNT),
            ..record.with_sharing(sharing)
        })
        .await
    }

    /// Creates a bucket with the settings that `configure` gives it, in one write.
    pub(super) async fn insert_bucket(
        &self,
        name: &BucketName,
        owner: &str,
        configure: impl Fn(BucketRecord) -> BucketRecord,
    ) -> Result<CreateOutcome, CatalogError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.settled_bucket(name).await?;
            if let Some(record) = &found.record {
                // A client must not take the closed copy of a deleted bucket for the new, empty one that it has asked for.
                let is_closed_copy = record.access().is_ok_and(|it| it.is_closed);
                return Ok(match record.owner == owner && !is_closed_copy {
                    true => CreateOutcome::AlreadyYours(Arc::new(to_bucket(name, record)?)),
                    false => CreateOutcome::Exists,
                });
            }
            let mut record = self.new_bucket(name, owner);
            let default = self.default_compression().await?;
            record.extensions.set(COMPRESSION, default.as_ref());
            let mut record = configure(record);
            if !(1..=SHARDS_MAX).contains(&record.shard_count) {
                return Err(CatalogError::Invalid(format!(
                    "a bucket must have 1 to {SHARDS_MAX} shards"
                )));
            }
            record.id = self
                .coordinator
                .best_bucket_id(record.id, record.shard_count);
            let record = self.follow_settings(name, record, true).await?;
            if found.swap(Some(&record)).await? {
                let bucket = Arc::new(to_bucket(name, &record)?);
                self.live.insert(name.clone(), Arc::clone(&bucket));
                return Ok(CreateOutcome::New(bucket));
            }
        }
        Err(CatalogError::Busy)
    }

    /// Removes a bucket that holds no object. Open uploads do not prevent that.
    ///
    /// # Errors
    /// `BucketNotEmpty`, `NoSuchBucket`; or if the registers or rows could not be read or changed, in which case the next lookup
    /// of the bucket finishes the removal.
    #[boxed]
    pub async fn delete_bucket(&self, bucket: &Bucket) -> Result<(), CatalogError> {
        let name = &bucket.name;
        self.live.remove(name);
        if let Some(kept) = &bucket.kept {
            // This finishes the move, which would otherwise write the record again.
            self.bucket_named(&kept.former_name).await?;
        }
        for _ in 0..ATTEMPTS_MAX {
            let found = self.settled_bucket(name).await?;
            let record = match &found.record {
                Some(record) if record.id == bucket.reference.id => record,
                // The bucket that the request was checked against is gone, or another one has taken its name.
                _ => return Err(CatalogError::NoSuchBucket),
            };
            if record.is_closed() {
                return Err(CatalogError::InvalidState(bucket.why_closed()));
            }
            if record.has_snapshots() {
                return Err(CatalogError::InvalidState(record.why_kept()));
            }
            match self.holds_objects(record).await {
                Ok(true) => return Err(CatalogError::BucketNotEmpty),
                Ok(false) => {}
                Err(error) if bucket_register::is_changed(&error) => continue,
                Err(error) => return Err(error),
            }
            self.check_can_raise(record).await?;
            let deleting = bucket_register::deleting(record);
            if found.swap(Some(&deleting)).await? {
                let finished = self.finish_delete(name, &deleting).await;
                return finished.map_err(CatalogError::after_write);
            }
        }
        Err(CatalogError::Busy)
    }

    /// Finishes a removal that this gateway began, unless another caller already has.
    async fn finish_delete(
        &self,
        name: &BucketName,
        deleting: &BucketRecord,
    ) -> Result<(), CatalogError> {
        let register = bucket_register::register_name(name);
        let mut attempts = 0;
        while attempts < ATTEMPTS_MAX {
            let found: Register<BucketRecord> = self.registers.read(&register).await?;
            match &found.record {
                Some(record) if record.id != deleting.id => return Ok(()),
                None => return Ok(()),
                Some(record)
                    if record.generation > deleting.generation
                        && record.phase == BucketPhase::Live =>
                {
                    return Err(CatalogError::BucketNotEmpty);
                }
                Some(record) => {
                    let progress = self.advance_bucket(&found, record).await?;
                    attempts += usize::from(progress == StepOutcome::Taken);
                }
            }
        }
        Err(CatalogError::Busy)
    }

    /// All buckets, in the byte order of their names.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn list_buckets(&self) -> Result<Vec<Arc<Bucket>>, CatalogError> {
        let names = self.bucket_names("", None);
        self.buckets_named(names).try_collect().await
    }

    /// Those of the named buckets that exist, in the same order. They are read as the stream is polled, a few ahead.
    pub fn buckets_named<'a>(
        &'a self,
        names: BucketNames<'a>,
    ) -> BoxStream<'a, Result<Arc<Bucket>, CatalogError>> {
        existing(
            &self.registers,
            names.map(move |name| async move { self.bucket_fresh(&name?).await }.boxed()),
        )
    }

    /// Like [`Catalog::list_buckets`], but see [`Catalog::recorded_buckets`].
    #[boxed]
    pub async fn list_recorded_buckets(&self) -> Result<Vec<Arc<Bucket>>, CatalogError> {
        let mut buckets = Vec::new();
        let all: Vec<BucketRecord> = self.registers.all_records(bucket_register::PREFIX).await?;
        for record in all {
            buckets.extend(match (BucketName::parse(&record.name), record.phase) {
                (Ok(name), BucketPhase::Live) => Some(Arc::new(to_bucket(&name, &record)?)),
                (Ok(name), _) => self.recorded_bucket(&name).await?,
                (Err(_), _) => None,
            });
        }
        Ok(buckets)
    }

    /// Like [`Catalog::buckets_named`], but finishes no change of settings, which would need all of that bucket's partitions. So the
    /// settings may not be in force yet: check no request to these buckets against them.
    pub fn recorded_buckets<'a>(
        &'a self,
        names: BucketNames<'a>,
    ) -> BoxStream<'a, Result<Arc<Bucket>, CatalogError>> {
        existing(
            &self.registers,
            names.map(move |name| async move { self.recorded_bucket(&name?).await }.boxed()),
        )
    }

    /// One of [`Catalog::recorded_buckets`].
    #[boxed]
    pub async fn recorded_bucket(&self, name: &BucketName) -> Lookup {
        let register = bucket_register::register_name(name);
        let found: Register<BucketRecord> = self.registers.read(&register).await?;
        match &found.record {
            Some(it) if it.phase == BucketPhase::Deleting => self.bucket_fresh(name).await,
            Some(it) if it.phase == BucketPhase::Moving => self.bucket_fresh(name).await,
            Some(it) => Ok(Some(Arc::new(to_bucket(name, it)?))),
            None => Ok(None),
        }
    }

    /// The names that begin with `prefix` and come after `after`, including those of buckets that are being removed. They are
    /// listed as the stream is polled, a page at a time.
    pub fn bucket_names(&self, prefix: &str, after: Option<&str>) -> BucketNames<'_> {
        let register = |text| format!("{}{text}", bucket_register::PREFIX);
        let first = (register(prefix), after.map(register));
        let pages = stream::try_unfold(Some(first), move |next| async move {
            let Some((prefix, after)) = next else {
                return Ok::<_, CatalogError>(None);
            };
            let page = self
                .registers
                .names(&prefix, after.as_deref(), NAMES_A_PAGE);
            let (registers, is_truncated) = page.await?;
            let last = registers.last().filter(|_| is_truncated);
            let next = last.map(|last| (prefix, Some(last.clone())));
            let names = registers
                .iter()
                .filter_map(|it| bucket_register::bucket_name(it));
            let names: Vec<_> = names.map(Ok).collect();
            Ok(Some((stream::iter(names), next)))
        });
        pages.try_flatten().boxed()
    }

    /// The names of all buckets, each with a value that changes whenever its record does.
    ///
    /// # Errors
    /// If they could not be listed.
    #[boxed]
    pub async fn bucket_revisions(&self) -> Result<Vec<(BucketName, Ballot)>, CatalogError> {
        let listed = self.registers.all_versions(bucket_register::PREFIX).await?;
        let named = listed.into_iter().filter_map(|(register, version)| {
            Some((bucket_register::bucket_name(&register)?, version))
        });
        Ok(named.collect())
    }

    /// The name of the next bucket in byte order, for a walk over all of them.
    #[boxed]
    pub async fn bucket_after(&self, after: Option<&str>) -> Result<Option<String>, CatalogError> {
        let name = self.bucket_names("", after).try_next().await?;
        Ok(name.map(|name| name.as_str().to_owned()))
    }

    pub(super) fn new_bucket(&self, name: &BucketName, owner: &str) -> BucketRecord {
        let environment = self.coordinator.environment();
        BucketRecord {
            id: BucketId(environment.random_id()),
            name: name.as_str().to_owned(),
            owner: owner.to_owned(),
            created_ms: environment.now_ms(),
            region: self.region().to_owned(),
            shard_count: SHARD_COUNT,
            // The id is new: no node holds another generation of it, so none needs raising.
            generation: first_generation(self.era()),
            phase: BucketPhase::Live,
            extensions: Default::default(),
        }
    }
}

/// The buckets that these lookups find, in order. A few lookups run at once. By default, omits buckets whose record is lost.
fn existing<'a>(
    registers: &'a Registers,
    lookups: impl Stream<Item = BoxFuture<'a, Lookup>> + Send + 'a,
) -> BoxStream<'a, Result<Arc<Bucket>, CatalogError>> {
    lookups
        .buffered(READS_AT_ONCE)
        .filter_map(move |found| std::future::ready(registers.list_entry(found).transpose()))
        .boxed()
}

pub(super) fn to_bucket(name: &BucketName, record: &BucketRecord) -> Result<Bucket, CatalogError> {
    let corrupt = |source| corrupt(bucket_register::register_name(name), source);
    let snapshots = record.snapshots().map_err(corrupt)?;
    let latest_snapshot = snapshots.generations().next_back();
    Ok(Bucket {
        name: name.clone(),
        reference: BucketRef {
            latest_snapshot,
            ..bucket_register::reference(record)
        },
        owner: record.owner.clone(),
        region: record.region.clone(),
        created_ms: record.created_ms,
        versioning: record.versioning().map_err(corrupt)?,
        lifecycle: record.lifecycle().map_err(corrupt)?.map(Arc::new),
        notifications: record.notifications().map_err(corrupt)?,
        settings: BucketSettings::decode(&record.extensions).map_err(|(setting, error)| {
            corrupt(RecordError::Malformed(format!(
                "its setting {setting:?}: {error}"
            )))
        })?,
        lock: record.lock().map_err(corrupt)?,
        quota: record.quota().map_err(corrupt)?,
        rate_limit: record.rate_limit().map_err(corrupt)?,
        compression: record.compression().map_err(corrupt)?,
        policy: record.policy().map_err(corrupt)?.map(Arc::new),
        policy_source: record.policy_source().map_err(corrupt)?.map(Arc::new),
        has_unasked_versions: record.has_unasked_versions(),
        pairing: record.pairing().map_err(corrupt)?,
        has_replicas: record
            .extensions
            .bytes(ExtensionTag::BUCKET_REPLICAS)
            .is_some(),
        role: record.role().map_err(corrupt)?,
        handed_over_ms: record.handed_over_ms().map_err(corrupt)?,
        kept: record.kept().map_err(corrupt)?,
        sharing: record.sharing().map_err(corrupt)?,
        import: record.import().map_err(corrupt)?,
        feed: record.feed().map_err(corrupt)?,
        snapshots: Arc::new(snapshots),
        snapshot_schedule: record.snapshot_schedule().map_err(corrupt)?,
        as_of: None,
        required_generation: None,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::testing::OneNode;
    use super::*;
    use ringfort_s3::ownership::ObjectOwnership;

    /// Buckets `b0000`, `b0001` and so on.
    async fn with_buckets(count: usize) -> OneNode {
        let node = OneNode::default();
        let (catalog, tags) = (node.catalog(), Tags::default());
        let sharing = Sharing::new(ObjectOwnership::default(), "root");
        for number in 0..count {
            let name = BucketName::parse(&format!("b{number:04}")).unwrap();
            let created = catalog.create_bucket(&name, "root", &tags, None, &sharing);
            assert!(matches!(created.await, Ok(CreateOutcome::New(_))));
        }
        node
    }

    #[tokio::test]
    async fn a_page_of_buckets_reads_little_more_than_its_own() {
        let node = with_buckets(2 * NAMES_A_PAGE + 100).await;
        let catalog = node.catalog();
        let page = async |prefix, after, len| {
            let before = (node.count("List"), node.count("Read"));
            let buckets = catalog.buckets_named(catalog.bucket_names(prefix, after));
            let names = buckets.map_ok(|it| it.name.as_str().to_owned());
            let names: Vec<_> = names.take(len).try_collect().await.unwrap();
            let reads = node.count("Read") - before.1;
            assert!(reads <= names.len() + READS_AT_ONCE, "{reads}");
            (names.join(" "), node.count("List") - before.0)
        };
        assert_eq!(page("", None, 2).await, ("b0000 b0001".into(), 1));
        assert_eq!(page("", Some("b2098"), 2).await, ("b2099".into(), 1));
        assert_eq!(page("b15", None, 2).await, ("b1500 b1501".into(), 1));
        assert_eq!(page("b15", Some("a"), 1).await, ("b1500".into(), 1));
        assert_eq!(page("b15", Some("b1598"), 2).await, ("b1599".into(), 1));
        let (all, lists) = page("", None, usize::MAX).await;
        assert_eq!((all.split(' ').count(), lists), (2 * NAMES_A_PAGE + 100, 3));
    }
}
