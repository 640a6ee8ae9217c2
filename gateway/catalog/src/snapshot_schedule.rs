//! The schedule of a bucket's snapshots, in the bucket's record, and the register of the job that follows it.
//!
//! The registers also tell gateways which buckets have a schedule, so that they need not read every bucket often.

use crate::bucket_register::raising;
use crate::buckets::to_bucket;
use crate::model::snapshots::SnapshotSchedule;
use crate::record::{BucketRecord, Record, RecordError, read_extension};
use crate::registers::Register;
use crate::snapshot_notes::PIN_MS;
use crate::{Bucket, Catalog, CatalogError, SNAPSHOTS_MAX, Snapshot, SnapshotError};
use ringfort_jobs::Lease;
use ringfort_ring::id::Generation;
use ringfort_s3::names::BucketName;
use ringfort_s3::time::amz_date;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

const SCHEDULE: Extension<SnapshotSchedule> = Extension::new(ExtensionTag::SNAPSHOT_SCHEDULE);
pub(crate) const PREFIX: &str = "snapshot-schedule/";

#[cfg(test)]
ringfort_pins::pin!("snapshot-schedule", types: [ScheduleJob], extensions: [SCHEDULE]);

/// How far a schedule is. Its times are readings of a stopwatch, which gateways advance by their monotonic clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleProgress {
    /// The stopwatch. It stands still while no gateway runs, and never runs ahead.
    pub running_ms: u64,
    /// The schedule's newest snapshot.
    pub newest: Option<Generation>,
    /// When that was taken.
    pub taken_at_ms: u64,
    /// When the surplus was last deleted.
    pub pruned_at_ms: u64,
}

/// A schedule's job, at `snapshot-schedule/<bucket>`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleJob {
    pub lease: Lease,
    pub progress: ScheduleProgress,
    extensions: Extensions,
}

impl Record for ScheduleJob {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

impl BucketRecord {
    pub(super) fn snapshot_schedule(&self) -> Result<Option<SnapshotSchedule>, RecordError> {
        read_extension(&self.extensions, SCHEDULE, "its schedule of snapshots")
    }
}

impl Bucket {
    /// The site's schedule, if it applies.
    pub fn site_schedule(&self) -> Option<SnapshotSchedule> {
        (self.snapshots.notes.site_schedule).filter(|_| self.follows_site())
    }

    /// The schedule that runs. The bucket's own rests while the site's applies.
    pub fn running_schedule(&self) -> Option<SnapshotSchedule> {
        self.site_schedule().or(self.snapshot_schedule)
    }

    /// The snapshots that this schedule has taken, oldest first.
    pub fn scheduled_snapshots(&self) -> impl DoubleEndedIterator<Item = &Snapshot> {
        let (of_site, runs) = (&self.snapshots.notes.of_site, self.site_schedule());
        let scheduled = self.snapshots.list.iter().filter(|it| it.is_scheduled);
        scheduled.filter(move |it| of_site.contains(&it.generation) == runs.is_some())
    }

    /// The oldest of them that the schedule does not keep, and that is not pinned. With `ends_site`, any of the site's is surplus.
    fn surplus_snapshot(&self, now_ms: u64, ends_site: bool) -> Option<&Snapshot> {
        let (notes, mut all) = (&self.snapshots.notes, self.snapshots.list.iter());
        let mut pins = notes.pins.clone();
        pins.retain(|_, at_ms| at_ms.abs_diff(now_ms) < PIN_MS);
        let is_free = |it: &&Snapshot| pins.keys().all(|pin| pin.0 != it.generation);
        if ends_site {
            return all.find(|it| notes.of_site.contains(&it.generation) && is_free(it));
        }
        let keep = usize::from(self.running_schedule()?.keep);
        let surplus = self.scheduled_snapshots().rev().skip(keep);
        surplus.filter(is_free).last()
    }

    /// A name that none of its snapshots has: the prefix, then the date and time in UTC.
    pub fn dated_snapshot_name(&self, prefix: &str, now_ms: u64) -> String {
        let date = amz_date(now_ms).replace('T', "-").replace('Z', "");
        let mut name = format!("{prefix}{date}");
        let mut number = 1;
        while self.snapshots.named(&name).is_some() {
            number += 1;
            name = format!("{prefix}{date}-{number}");
        }
        name
    }
}

impl Catalog {
    /// Whether the snapshots of the site's schedule go: the bucket has led, or has been a kept copy, for as long as that schedule
    /// keeps them. A kept copy also needs the consent to mirror, and must be empty. It then goes with them.
    ///
    /// # Errors
    /// If the consent or the bucket's rows could not be read.
    #[boxed]
    pub async fn site_snapshots_have_ended(
        &self,
        bucket: &Bucket,
        site: Option<SnapshotSchedule>,
    ) -> Result<bool, CatalogError> {
        let leads = bucket.accepts_writes() && !bucket.snapshots.notes.of_site.is_empty();
        let led_ms = bucket.role.as_ref().filter(|_| leads).map(|it| it.since_ms);
        let kept_ms = bucket.kept.as_ref().map(|it| it.since_ms);
        let Some((site, since_ms)) = site.zip(kept_ms.or(led_ms)) else {
            return Ok(false);
        };
        let end_ms = since_ms + site.every_seconds * u64::from(site.keep) * 1000;
        let now_ms = self.coordinator.environment().now_ms();
        let is_due = end_ms < now_ms && end_ms < self.nodes_now_ms().await;
        if !is_due || kept_ms.is_none() {
            return Ok(is_due);
        }
        Ok(self.is_site_mirror().await?
            && !self.holds_objects(&self.record_of(bucket).await?).await?)
    }

    /// Why the bucket cannot have another snapshot now.
    pub fn snapshot_obstacle(&self, bucket: &Bucket) -> Option<String> {
        let is_full = bucket.snapshots.list.len() >= SNAPSHOTS_MAX;
        match Self::check_snapshots_possible(bucket) {
            Ok(()) => is_full.then(|| SnapshotError::TooMany.to_string()),
            Err(refusal) => Some(refusal.to_string()),
        }
    }

    fn check_snapshots_possible(bucket: &Bucket) -> Result<(), CatalogError> {
        let why = if bucket.is_closed() {
            "the bucket is still being filled by an import or a clone; finish that first".to_owned()
        } else if bucket.versioning == Versioning::Enabled {
            return Ok(());
        } else {
            SnapshotError::NotVersioned.to_string()
        };
        Err(CatalogError::Invalid(why))
    }

    /// Sets a schedule whose limits were checked; `None` ends it, and leaves its snapshots.
    ///
    /// # Errors
    /// `Invalid` if the bucket cannot have snapshots; or as [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_snapshot_schedule(
        &self,
        bucket: &Bucket,
        schedule: Option<SnapshotSchedule>,
    ) -> Result<(), CatalogError> {
        if schedule.is_some() {
            Self::check_snapshots_possible(bucket)?;
        }
        let encoded = schedule.as_ref().map(encode);
        self.set_setting(bucket, ExtensionTag::SNAPSHOT_SCHEDULE, encoded)
            .await?;
        match schedule {
            Some(_) => self.add_schedule_job(&bucket.name).await,
            None => self.forget_schedule_job(&bucket.name).await,
        }
    }

    /// Deletes the schedule's oldest surplus snapshot, if there is one. The same write checks the schedule, the role and the pins.
    /// Deletes nothing while deletions are held.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn prune_snapshot(
        &self,
        bucket: &Bucket,
        ends_site: bool,
    ) -> Result<Option<Snapshot>, SnapshotError> {
        if self.coordinator.deletion_hold().await.is_some() {
            return Ok(None);
        }
        let now_ms = self.coordinator.environment().now_ms();
        self.change_snapshots(bucket, raising, |record, snapshots| {
            let current = to_bucket(&bucket.name, record)?;
            let surplus = current.surplus_snapshot(now_ms, ends_site).cloned();
            let surplus = surplus.filter(|_| current.role == bucket.role);
            Ok(surplus.inspect(|it| snapshots.remove(it.generation)))
        })
        .await
    }

    /// Returns the bucket as it will be once the schedules have deleted their surplus snapshots. Changes nothing.
    ///
    /// # Errors
    /// If the site's schedule could not be read.
    #[boxed]
    pub async fn preview_pruning(&self, bucket: &Bucket) -> Result<Bucket, CatalogError> {
        let now_ms = self.coordinator.environment().now_ms();
        let site = match bucket.snapshots.notes.of_site.is_empty() {
            true => None,
            false => self.site_schedule().await?,
        };
        let mut pruned = bucket.clone();
        for ends_site in [false, self.site_snapshots_have_ended(bucket, site).await?] {
            while let Some(surplus) = pruned.surplus_snapshot(now_ms, ends_site).cloned() {
                std::sync::Arc::make_mut(&mut pruned.snapshots).remove(surplus.generation);
            }
        }
        Ok(pruned)
    }

    /// Creates the register of a schedule's job, unless it exists.
    ///
    /// # Errors
    /// If it could not be read or written.
    #[boxed]
    pub async fn add_schedule_job(&self, bucket: &BucketName) -> Result<(), CatalogError> {
        let found = self.schedule_job(bucket).await?;
        if found.record.is_none() {
            let new = ScheduleJob::default();
            found.swap(Some(&new)).await?;
        }
        Ok(())
    }

    /// Removes the job of a bucket that has no schedule.
    ///
    /// # Errors
    /// If its register could not be read or changed.
    #[boxed]
    pub async fn forget_schedule_job(&self, bucket: &BucketName) -> Result<(), CatalogError> {
        self.registers.remove(&register_of(bucket)).await.map(drop)
    }

    /// The buckets that have a schedule's job.
    ///
    /// # Errors
    /// If the registers could not be listed.
    #[boxed]
    pub async fn schedule_jobs(&self) -> Result<Vec<BucketName>, CatalogError> {
        let registers = self.registers.all_names(PREFIX).await?;
        let names = registers.iter().filter_map(|it| it.strip_prefix(PREFIX));
        Ok(names.filter_map(|it| BucketName::parse(it).ok()).collect())
    }

    /// The register of a schedule's job.
    ///
    /// # Errors
    /// If it could not be read.
    #[boxed]
    pub async fn schedule_job(
        &self,
        bucket: &BucketName,
    ) -> Result<Register<ScheduleJob>, CatalogError> {
        self.registers.read(&register_of(bucket)).await
    }
}

fn register_of(bucket: &BucketName) -> String {
    format!("{PREFIX}{bucket}")
}
