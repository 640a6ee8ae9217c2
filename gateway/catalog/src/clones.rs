//! Clones: buckets that a job fills from a snapshot. Such a bucket is closed, as an import's is, until it is complete.
//!
//! The bucket's record says what it is a clone of, and how that ended. The job has a register only while the bucket is closed.

use crate::bucket_register::{raising, register_name};
use crate::error::corrupt;
use crate::model::bucket::BucketImport;
use crate::record::{BucketRecord, Record, read_extension};
use crate::registers::{Register, Update};
use crate::{Bucket, Catalog, CatalogError, CreateOutcome, Sharing, Snapshot};
use ringfort_jobs::Lease;
use ringfort_ring::id::Generation;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

pub(crate) const PREFIX: &str = "clone/";
/// Stands in for the name of an import. No import's name has a slash.
const CLOSED_BY: &str = "/clone";
/// The settings that a clone inherits. Each protects objects, and none admits anybody or sends anything.
const INHERITED: [ExtensionTag; 3] = [
    ExtensionTag::BUCKET_COMPRESSION,
    ExtensionTag::BUCKET_ENCRYPTION,
    ExtensionTag::PUBLIC_ACCESS_BLOCK,
];

const CLONE: Extension<CloneRecord> = Extension::new(ExtensionTag::optional(61));

#[cfg(test)]
ringfort_pins::pin!("catalog-clones", types: [CloneJob], extensions: [CLONE]);

/// What a bucket is a clone of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneRecord {
    /// The name of the bucket that has the snapshot.
    pub source: String,
    /// Its id.
    pub source_id: BucketId,
    /// The snapshot's name.
    pub snapshot: String,
    /// Its generation: a later snapshot of the same name is another.
    pub generation: Generation,
    /// Only keys that begin with this are copied.
    pub prefix: String,
    /// When it was started, in milliseconds since 1970.
    pub started_ms: u64,
    /// How far it has got.
    pub progress: CloneProgress,
}

/// The cursor of a clone, and its counts. One pass counts the objects, and a second copies them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneProgress {
    /// Whether the first pass is over.
    pub is_counted: bool,
    /// The pass continues after this key.
    pub after: Option<ObjectKey>,
    /// The objects that were counted.
    pub objects_total: u64,
    /// Their bytes.
    pub bytes_total: u64,
    /// The objects before the cursor that are copied.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Those that could not be copied.
    pub failed: u64,
    /// The first of their keys, with the reasons.
    pub failures: Vec<(String, String)>,
    /// Why it has stopped, or has to wait.
    pub error: Option<String>,
    /// Set once no gateway works on it.
    pub end: Option<CloneEnd>,
}

/// How a clone has ended. The order of the variants is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CloneEnd {
    /// It lacks objects. Its bucket stays closed until an operator resumes or cancels it.
    Incomplete,
    /// It has them all.
    Done,
    /// An operator has given it up.
    Cancelled,
}

/// The job that fills a closed bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneJob {
    /// Who works on it.
    pub lease: Lease,
    /// The bucket's name.
    pub bucket: String,
    /// Its id: a new bucket of the same name is not affected.
    pub bucket_id: BucketId,
    /// What it copies.
    pub record: CloneRecord,
    extensions: Extensions,
}

impl Record for CloneJob {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

impl CloneProgress {
    /// Stops the clone until an operator decides.
    pub fn stop(&mut self, why: String) {
        (self.end, self.error) = (Some(CloneEnd::Incomplete), Some(why));
    }

    /// Goes on at the cursor, or tries all keys again if some have failed.
    fn resume(&mut self) {
        if self.failed > 0 {
            (self.after, self.objects, self.bytes, self.failed) = (None, 0, 0, 0);
            self.failures.clear();
        }
        (self.end, self.error) = (None, None);
    }
}

impl Bucket {
    /// The account that gets its clones. A kept copy's objects go back to their former owner.
    pub fn clone_owner(&self) -> &str {
        self.kept
            .as_ref()
            .map_or(&self.owner, |it| &it.former_owner)
    }

    /// Whether it is closed because a clone is filling it.
    pub fn is_being_cloned(&self) -> bool {
        self.closed_by() == Some(CLOSED_BY)
    }
}

impl BucketRecord {
    pub(super) fn without_clone(mut self) -> Self {
        self.extensions.set(CLONE, None);
        self
    }
}

impl Catalog {
    /// Creates a closed bucket in the account of [`Bucket::clone_owner`], and the job that fills it. If that bucket exists as the same clone, it resumes
    /// the job instead. `None`: the name is taken.
    ///
    /// # Errors
    /// As [`Catalog::create_bucket`].
    #[boxed]
    pub async fn start_clone(
        &self,
        (source, snapshot): (&Bucket, &Snapshot),
        prefix: &str,
        name: &BucketName,
        sharing: &Sharing,
    ) -> Result<Option<CloneRecord>, CatalogError> {
        let wanted = CloneRecord {
            source: source.name.as_str().to_owned(),
            source_id: source.reference.id,
            snapshot: snapshot.name.clone(),
            generation: snapshot.generation,
            prefix: prefix.to_owned(),
            started_ms: self.coordinator.environment().now_ms(),
            progress: CloneProgress::default(),
        };
        let original = self.record_of(source).await?;
        let closed = BucketImport::Closed {
            import: CLOSED_BY.to_owned(),
            fence: 0,
        };
        let configure = |record: BucketRecord| {
            let mut record = record
                .with_sharing(sharing)
                .with_versioning(Versioning::Enabled)
                .with_import(Some(&closed));
            record.shard_count = original.shard_count;
            for tag in INHERITED {
                let setting = original.extensions.bytes(tag).map(<[u8]>::to_vec);
                record.extensions.set_bytes(tag, setting);
            }
            record.extensions.set(CLONE, Some(&wanted));
            record
        };
        let bucket = match self
            .insert_bucket(name, source.clone_owner(), configure)
            .await?
        {
            CreateOutcome::New(bucket) | CreateOutcome::AlreadyYours(bucket) => bucket,
            CreateOutcome::Exists => return Ok(None),
        };
        let stored = stored_clone(name, &self.record_of(&bucket).await?)?;
        let Some(record) = stored.filter(|it| {
            (it.source_id, it.generation) == (wanted.source_id, wanted.generation)
                && it.prefix == prefix
        }) else {
            return Ok(None);
        };
        if let Some(end) = record.progress.end {
            return Ok((end == CloneEnd::Done).then_some(record));
        }
        if !bucket.is_being_cloned() {
            return Ok(None);
        }
        self.schedule_clone(&bucket, &record).await.map(Some)
    }

    async fn schedule_clone(
        &self,
        bucket: &Bucket,
        record: &CloneRecord,
    ) -> Result<CloneRecord, CatalogError> {
        let start = |found: Option<CloneJob>| {
            let mut job = match found.filter(|it| it.bucket_id == bucket.reference.id) {
                Some(job) if job.record.progress.end.is_none() => {
                    return Ok::<_, CatalogError>(Update::Keep(job.record));
                }
                Some(job) => job,
                None => CloneJob {
                    lease: Lease::default(),
                    bucket: bucket.name.as_str().to_owned(),
                    bucket_id: bucket.reference.id,
                    record: record.clone(),
                    extensions: Extensions::new(),
                },
            };
            job.record.progress.resume();
            Ok(Update::Set(job.clone(), job.record))
        };
        let register = job_register(bucket.name.as_str());
        let started = self.registers.update(&register, start).await?;
        self.clone_started.notify_one();
        Ok(started)
    }

    /// Returns when this process has started a clone.
    pub async fn clone_started(&self) {
        self.clone_started.notified().await;
    }

    /// The clone that fills a bucket, or has filled it.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn clone_of(&self, name: &BucketName) -> Result<Option<CloneRecord>, CatalogError> {
        // Read the job before the bucket. A job is deleted only after its bucket has opened, so a missing job is never seen
        // together with a bucket that still waits for it.
        let job = self.clone_job(name.as_str()).await?.record;
        let Some(bucket) = self.settled_bucket(name).await?.record else {
            return Ok(None);
        };
        let Some(mut record) = stored_clone(name, &bucket)? else {
            return Ok(None);
        };
        if record.progress.end.is_none() {
            match job.filter(|it| it.bucket_id == bucket.id) {
                Some(job) => record = job.record,
                None => record.progress.stop("its start was interrupted".to_owned()),
            }
        }
        Ok(Some(record))
    }

    /// The clones whose buckets are still closed, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn unfinished_clones(&self) -> Result<Vec<CloneJob>, CatalogError> {
        self.registers.all_records(PREFIX).await
    }

    /// Shuts out the job, admits clients, and records how the clone has ended.
    ///
    /// # Errors
    /// `InvalidState` if the bucket has opened since it was looked up; as [`Catalog::set_setting`].
    #[boxed]
    pub async fn open_clone(
        &self,
        bucket: &Bucket,
        mut ended: CloneRecord,
    ) -> Result<(), CatalogError> {
        // Every gateway caches a bucket's record.
        ended.progress.failures.clear();
        ended.progress.after = None;
        self.change_rules(bucket, &|record| {
            let mut next = raising(record).with_import(None);
            next.extensions.set(CLONE, Some(&ended));
            Ok(Some(next))
        })
        .await
    }

    /// Gives up a clone, and opens its bucket or deletes it with its contents. `None`: no clone is filling that bucket.
    ///
    /// # Errors
    /// As [`Catalog::open_clone`].
    #[boxed]
    pub async fn cancel_clone(
        &self,
        name: &BucketName,
        keeps_bucket: bool,
    ) -> Result<Option<CloneRecord>, CatalogError> {
        let job = self.clone_job(name.as_str()).await?.record;
        let bucket = self.bucket_fresh(name).await?;
        let mut cancelled = None;
        if let Some(bucket) = bucket.filter(|it| it.is_being_cloned())
            && let Some(mut record) = self.clone_of(name).await?
        {
            record.progress.end = Some(CloneEnd::Cancelled);
            match keeps_bucket {
                true => self.open_clone(&bucket, record.clone()).await?,
                false => self.abandon_bucket(&bucket).await?,
            }
            cancelled = Some(record);
        }
        // Last, so that the health report names the clone for as long as its bucket is closed.
        if let Some(job) = job {
            self.remove_clone_job(&job).await?;
        }
        Ok(cancelled)
    }

    /// The register of the job that fills a bucket.
    ///
    /// # Errors
    /// If it could not be read.
    #[boxed]
    pub async fn clone_job(&self, bucket: &str) -> Result<Register<CloneJob>, CatalogError> {
        self.registers.read(&job_register(bucket)).await
    }

    /// Removes a job whose bucket has opened or is gone.
    #[boxed]
    pub async fn remove_clone_job(&self, job: &CloneJob) -> Result<(), CatalogError> {
        let remove = |found: Option<CloneJob>| match found {
            Some(found) if found.bucket_id == job.bucket_id => Ok(Update::Remove(())),
            _ => Ok(Update::Keep(())),
        };
        let register = job_register(&job.bucket);
        self.registers.update(&register, remove).await
    }

    pub(super) async fn record_of(&self, bucket: &Bucket) -> Result<BucketRecord, CatalogError> {
        let found = self.settled_bucket(&bucket.name).await?.record;
        let same = found.filter(|it| it.id == bucket.reference.id);
        same.ok_or(CatalogError::NoSuchBucket)
    }
}

fn job_register(bucket: &str) -> String {
    format!("{PREFIX}{bucket}")
}

fn stored_clone(
    name: &BucketName,
    record: &BucketRecord,
) -> Result<Option<CloneRecord>, CatalogError> {
    read_extension(&record.extensions, CLONE, "its clone")
        .map_err(|source| corrupt(register_name(name), source))
}
