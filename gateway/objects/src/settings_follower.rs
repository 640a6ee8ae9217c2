//! Lets a write continue when its bucket's snapshots, quota or rate limit change, so that such a change fails no request.
//!
//! Each of these changes raises the bucket's generation, a counter of changes to the bucket. Storage nodes then reject
//! writes that carry the old generation. A rejected write checks whether its first attempt was applied, and if not, tries again
//! with the new generation.
//!
//! Continuing is safe only if nothing else has changed. After any other change, the first attempt must not be
//! acknowledged. For example, DeleteBucket may have missed the unfinished write, found the bucket empty and removed it. The
//! client would then be told of an object that does not exist. Handing the bucket over to another site has the same risk.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_coordinator::{BucketFollower, BucketRef};
use ringfort_ring::id::Generation;
use std::sync::Arc;

pub(crate) struct SettingsFollower<'a> {
    catalog: &'a Catalog,
    /// The bucket that the write was checked against.
    checked: &'a Bucket,
    latest: Mutex<Option<Arc<Bucket>>>,
}

impl<'a> SettingsFollower<'a> {
    pub(crate) fn new(catalog: &'a Catalog, checked: &'a Bucket) -> Self {
        Self {
            catalog,
            checked,
            latest: Mutex::default(),
        }
    }

    /// Whether the write has continued under another quota than the one that it was checked against.
    pub(crate) fn has_new_quota(&self) -> bool {
        let latest = self.latest.lock();
        (latest.as_ref()).is_some_and(|it| it.quota != self.checked.quota)
    }

    /// Returns the reloaded bucket, if the write has continued after a change.
    pub(crate) fn into_latest(self) -> Option<Arc<Bucket>> {
        self.latest.into_inner()
    }

    async fn reload(&self) -> Option<BucketRef> {
        let found = self
            .catalog
            .bucket_for_anyone(&self.checked.name, true)
            .await;
        let found = found.inspect_err(
            |error| tracing::debug!(%error, "cannot reload a bucket that has changed"),
        );
        let later = found
            .ok()?
            .filter(|it| it.differs_only_in_snapshots_or_limits(self.checked))?;
        Some(self.latest.lock().insert(later).reference)
    }
}

impl BucketFollower for SettingsFollower<'_> {
    fn follow(&self) -> BoxFuture<'_, Option<BucketRef>> {
        self.reload().boxed()
    }

    fn followed(&self) -> Option<(BucketRef, Vec<Generation>)> {
        let latest = self.latest.lock().clone()?;
        Some((latest.reference, latest.snapshots.generations().collect()))
    }
}
