//! Changes a bucket's [`SnapshotNotes`](crate::SnapshotNotes). No request depends on them, so the generation stays.
#![allow(clippy::missing_errors_doc, reason = "as `Catalog::set_setting`")]

use crate::record::BucketRecord;
use crate::{Bucket, Catalog, CatalogError, SnapshotError, Snapshots};
use ringfort_ring::id::Generation;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// A pin lapses this long after its last renewal.
pub(super) const PIN_MS: u64 = 86_400_000 + RENEW_MS;
const RENEW_MS: u64 = 600_000;

impl Catalog {
    /// Whether versions of the bucket may be hidden. If so, it first makes sure that lifecycle passes will free them.
    #[boxed]
    pub async fn admit_hidden(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        let admit = |it: &mut Snapshots| {
            it.notes.has_hidden |= !it.list.is_empty();
            it.notes.has_hidden
        };
        self.change_notes(bucket, admit).await
    }

    /// Keeps the schedule from deleting a snapshot for a day, or ends that. `reader` names a restore or a clone.
    #[boxed]
    pub async fn pin_snapshot(
        &self,
        bucket: &Bucket,
        snapshot: Generation,
        reader: &str,
        is_pinned: bool,
    ) -> Result<(), CatalogError> {
        let now_ms = self.coordinator.environment().now_ms();
        let pin = (snapshot, *blake3::hash(reader.as_bytes()).as_bytes());
        let change = |it: &mut Snapshots| {
            let earlier = it.notes.pins.remove(&pin);
            if is_pinned && it.at(snapshot).is_some_and(|it| it.is_scheduled) {
                let recent = earlier.filter(|at_ms| at_ms.abs_diff(now_ms) < RENEW_MS);
                it.notes.pins.insert(pin, recent.unwrap_or(now_ms));
            }
        };
        self.change_notes(bucket, change).await
    }

    /// Reads a bucket, after giving it the site's present schedule if it follows the paired site.
    #[boxed]
    pub async fn apply_site_schedule(
        &self,
        name: &BucketName,
    ) -> Result<Option<Arc<Bucket>>, CatalogError> {
        let found = self.bucket_fresh(name).await?;
        let Some(bucket) = &found else {
            return Ok(found);
        };
        let wanted = match bucket.follows_site() {
            true => self.site_schedule().await?,
            false => None,
        };
        if wanted.is_some() && bucket.versioning != Versioning::Enabled {
            self.keep_versions(bucket).await?;
        } else if bucket.snapshots.notes.site_schedule == wanted {
            return Ok(found);
        }
        let noted = self.change_notes(bucket, |it| it.notes.site_schedule = wanted);
        noted.await?;
        self.bucket_fresh(name).await
    }

    async fn change_notes<T: Send>(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut Snapshots) -> T + Sync,
    ) -> Result<T, CatalogError> {
        let noted = self.change_snapshots(bucket, BucketRecord::clone, |_, it| Ok(change(it)));
        noted.await.map_err(|error| match error {
            SnapshotError::Catalog(error) => error,
            refusal => CatalogError::Invalid(refusal.to_string()),
        })
    }
}
