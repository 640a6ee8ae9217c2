//! Lets a write continue if a snapshot of its bucket is taken or deleted meanwhile, so that scheduled snapshots fail no requests.
//!
//! Such a change raises the bucket's generation counter, so storage nodes reject the write. The next attempt finds out whether
//! the earlier one was applied, and otherwise writes under the new generation. That is safe only if nothing but snapshots has
//! changed. After any other change to the bucket, an earlier attempt must not be acknowledged: the bucket may have been deleted
//! as empty, or handed over to another site.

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

    /// Returns the reloaded bucket with which the write continued, or `None` if there was no such reload.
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
