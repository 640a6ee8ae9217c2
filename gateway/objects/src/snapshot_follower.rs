//! Lets a write continue when a snapshot of its bucket is taken or deleted, so that scheduled snapshots do not fail requests.
//!
//! Taking or deleting a snapshot raises the bucket's generation, a counter of changes to the bucket. Storage nodes then reject
//! writes that carry the old generation. A rejected write checks whether its first attempt was applied, and if not, tries again
//! with the new generation.
//!
//! Continuing is safe only if nothing but snapshots has changed. After any other change, the first attempt must not be
//! acknowledged. For example, DeleteBucket may have missed the unfinished write, found the bucket empty and removed it. The
//! client would then be told of an object that does not exist. Handing the bucket over to another site has the same risk.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_coordinator::{BucketFollower, BucketRef};
use ringfort_ring::id::Generation;
use ringfort_s3::versioning::Versioning;
use std::sync::Arc;

pub(crate) struct SnapshotFollower<'a> {
    catalog: &'a Catalog,
    /// The bucket that the write was checked against.
    checked: &'a Bucket,
    latest: Mutex<Option<Arc<Bucket>>>,
}

impl<'a> SnapshotFollower<'a> {
    pub(crate) fn new(catalog: &'a Catalog, checked: &'a Bucket) -> Self {
        Self {
            catalog,
            checked,
            latest: Mutex::default(),
        }
    }

    /// Returns the reloaded bucket, if a change of snapshots made the write reload it.
    pub(crate) fn into_latest(self) -> Option<Arc<Bucket>> {
        self.latest.into_inner()
    }

    async fn reload(&self) -> Option<BucketRef> {
        if self.checked.versioning != Versioning::Enabled {
            return None;
        }
        let found = self
            .catalog
            .bucket_for_anyone(&self.checked.name, true)
            .await;
        let found = found.inspect_err(
            |error| tracing::debug!(%error, "cannot reload a bucket that has changed"),
        );
        let later = found
            .ok()?
            .filter(|it| it.differs_only_in_snapshots(self.checked))?;
        Some(self.latest.lock().insert(later).reference)
    }
}

impl BucketFollower for SnapshotFollower<'_> {
    fn follow(&self) -> BoxFuture<'_, Option<BucketRef>> {
        self.reload().boxed()
    }

    fn followed(&self) -> Option<(BucketRef, Vec<Generation>)> {
        let latest = self.latest.lock().clone()?;
        Some((latest.reference, latest.snapshots.generations().collect()))
    }
}
