//! The entry points of the object layer.

use crate::quota::Quotas;
use crate::tier_store::TierStores;
use crate::{Actor, Invocation};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_coordinator::Coordinator;
use ringfort_feed::Feeds;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::lifecycle::{LifecycleDay, RuleSubject, ScheduledExpiry};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead, OpenUpload};
use std::sync::Arc;
use std::time::Duration;

/// The entry point for reading and changing a cluster's objects. Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    pub(crate) catalog: Catalog,
    pub(crate) damage: Arc<crate::damage::LocalState>,
    pub(crate) verifications: Arc<crate::history::Verifications>,
    quotas: Arc<Quotas>,
    feeds: Feeds,
    tier_stores: TierStores,
    lifecycle_day: LifecycleDay,
    pub(crate) part_bytes_min: u64,
}

impl Objects {
    /// Creates the object layer for the buckets in `catalog`.
    pub fn new(catalog: Catalog) -> Self {
        Self {
            quotas: Quotas::new(catalog.clone()),
            damage: Arc::default(),
            verifications: Arc::default(),
            feeds: Feeds::new(catalog.clone()),
            tier_stores: TierStores::new(catalog.clone(), None),
            catalog,
            lifecycle_day: LifecycleDay::lasting(Duration::from_hours(24)),
            part_bytes_min: crate::limits::PART_BYTES_MIN,
        }
    }

    /// Sets the length of the "day" in which lifecycle rules count. Tests shorten it.
    #[must_use]
    pub fn with_lifecycle_day(mut self, length: Duration) -> Self {
        self.lifecycle_day = LifecycleDay::lasting(length);
        self
    }

    /// Sets the minimum size of every part of an upload but the last.
    #[must_use]
    pub fn with_part_bytes_min(mut self, bytes: u64) -> Self {
        self.part_bytes_min = bytes;
        self
    }

    /// Shares the gateway's change feeds (the buckets' event logs), so that a write immediately wakes the feeds' consumers in
    /// this process.
    #[must_use]
    pub fn with_feeds(mut self, feeds: Feeds) -> Self {
        self.feeds = feeds;
        self
    }

    /// Shares the gateway's connections to tiers (remote stores), instead of opening separate ones.
    #[must_use]
    pub fn with_tier_stores(mut self, stores: TierStores) -> Self {
        self.tier_stores = stores;
        self
    }

    /// The clients for tiers: remote stores to which bodies can be moved.
    pub fn tier_stores(&self) -> &TierStores {
        &self.tier_stores
    }

    /// The buckets and their settings.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The length of the "day" in which lifecycle rules count. Tests shorten it.
    pub fn lifecycle_day(&self) -> LifecycleDay {
        self.lifecycle_day
    }

    /// The coordinator that performs quorum reads and writes.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        self.catalog.coordinator()
    }

    /// The quotas of buckets and accounts.
    pub(crate) fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// The change feeds of the buckets.
    pub fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// Returns a handle for one key. The caller must have authorized `actor` against this state of the bucket.
    #[must_use]
    pub fn object<'a>(
        &'a self,
        actor: &'a dyn Actor,
        bucket: &'a Bucket,
        key: &'a ObjectKey,
    ) -> ObjectHandle<'a> {
        ObjectHandle {
            objects: self,
            actor,
            bucket,
            key,
        }
    }
}

/// An actor's handle on one key of a bucket, including its versions and uploads. The key need not exist.
///
/// Every method can fail with `BucketChanged`. The call then had no effect: reload the bucket and repeat it.
#[derive(Clone, Copy)]
pub struct ObjectHandle<'a> {
    pub(crate) objects: &'a Objects,
    /// The request or job that uses this handle.
    pub actor: &'a dyn Actor,
    /// The bucket.
    pub bucket: &'a Bucket,
    /// The key.
    pub key: &'a ObjectKey,
}

impl<'a> ObjectHandle<'a> {
    /// Reads the key's current state. The read is linearizable.
    pub async fn state(&self) -> Result<KeyState, OperationError> {
        let row = self.row();
        let read = self
            .coordinator()
            .read::<KeyState>(self.bucket.reference, &row, false);
        Ok(read.await?.state.unwrap_or_default())
    }

    /// Starts hashing the actor's request and this key, so that a retry can be recognised by having the same hash. Each operation
    /// adds its own arguments to the returned hasher.
    pub fn invocation(&self) -> Invocation {
        self.actor.invocation(self.bucket).with(self.key.as_bytes())
    }

    /// Returns when a lifecycle rule will expire `head`, assuming that it is the current version and was written at
    /// `modified_ms`.
    pub fn expiration(&self, head: &ObjectHead, modified_ms: u64) -> Option<ScheduledExpiry<'a>> {
        let lifecycle = self.bucket.lifecycle.as_ref()?;
        let tags = labels::tags(&head.extensions);
        let object = RuleSubject {
            key: self.key.as_str(),
            size: head.size,
            tags: Some(&tags),
        };
        lifecycle.object_expires(self.objects.lifecycle_day, object, modified_ms)
    }

    /// Returns when a lifecycle rule will abort the upload, if any rule applies.
    pub fn upload_expiration(&self, upload: &OpenUpload) -> Option<ScheduledExpiry<'a>> {
        let lifecycle = self.bucket.lifecycle.as_ref()?;
        lifecycle.upload_expires(
            self.objects.lifecycle_day,
            self.key.as_str(),
            upload.initiated_ms,
        )
    }

    /// Returns a handle for the same key that uses the `reloaded` bucket, if one is given.
    #[must_use]
    pub fn in_bucket(self, reloaded: Option<&'a Bucket>) -> Self {
        Self {
            bucket: reloaded.unwrap_or(self.bucket),
            ..self
        }
    }

    /// The coordinator that performs quorum reads and writes.
    pub fn coordinator(&self) -> &'a Arc<Coordinator> {
        self.objects.coordinator()
    }

    /// This process's time, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }

    /// Returns the storage key of this object key's state, which includes its newest version.
    pub fn row(&self) -> RowKey {
        RowKey::object(self.bucket.reference.id, self.key.clone())
    }

    /// Returns the version id that clients see for a new version, or `None` if the bucket is unversioned. `ballot` identifies the
    /// consensus write that created the version.
    pub(crate) fn version_at(&self, ballot: Ballot) -> Option<VersionId> {
        match self.bucket.versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some(VersionId::Id(id_text(ballot))),
            Versioning::Suspended => Some(VersionId::Null),
        }
    }
}
