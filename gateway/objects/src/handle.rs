//! The entry points of the object layer.

use crate::quota::Quotas;
use crate::tier_store::TierStores;
use crate::{Actor, Invocation};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_coordinator::Coordinator;
use ringfort_feed::Feeds;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::lifecycle::{LifecycleDay, RuleSubject, ScheduledExpiry};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead, OpenUpload};
use std::sync::Arc;
use std::time::Duration;

/// The objects of a cluster. Cheap to clone.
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
    default_encryption: Option<ManagedEncryption>,
}

impl Objects {
    /// The objects in the buckets of this catalog.
    #[must_use]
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
            default_encryption: None,
        }
    }

    /// Sets how long a day of lifecycle rules lasts.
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

    /// Sets the encryption of new objects for which neither request nor bucket names one.
    #[must_use]
    pub fn with_default_encryption(mut self, encryption: Option<ManagedEncryption>) -> Self {
        self.default_encryption = encryption;
        self
    }

    /// Shares the feeds of the process's gateway, whose consumers are then woken at once.
    #[must_use]
    pub fn with_feeds(mut self, feeds: Feeds) -> Self {
        self.feeds = feeds;
        self
    }

    /// Shares the connections of the process's gateway to its tiers.
    #[must_use]
    pub fn with_tier_stores(mut self, stores: TierStores) -> Self {
        self.tier_stores = stores;
        self
    }

    /// The stores that hold tiered bodies.
    #[must_use]
    pub fn tier_stores(&self) -> &TierStores {
        &self.tier_stores
    }

    /// The buckets and their settings.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// How long a day of lifecycle rules lasts.
    #[must_use]
    pub fn lifecycle_day(&self) -> LifecycleDay {
        self.lifecycle_day
    }

    pub(crate) fn default_encryption(&self) -> Option<&ManagedEncryption> {
        self.default_encryption.as_ref()
    }

    /// The coordinator of its quorums.
    #[must_use]
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        self.catalog.coordinator()
    }

    /// How much more buckets and accounts may hold.
    #[must_use]
    pub(crate) fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// The change feeds of the buckets.
    #[must_use]
    pub fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// A handle for one key. The caller has authorized `actor` against this state of the bucket.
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

/// One key of a bucket, with its versions and uploads, as an actor uses it. The key need not exist.
///
/// Every method can fail with `BucketChanged`. Nothing has changed then: reload the bucket and call it again.
#[derive(Clone, Copy)]
pub struct ObjectHandle<'a> {
    pub(crate) objects: &'a Objects,
    /// On whose behalf it acts.
    pub actor: &'a dyn Actor,
    /// The bucket.
    pub bucket: &'a Bucket,
    /// The key.
    pub key: &'a ObjectKey,
}

impl<'a> ObjectHandle<'a> {
    /// The key's state, by a linearizable read.
    pub async fn state(&self) -> Result<KeyState, OperationError> {
        let row = self.row();
        let read = self
            .coordinator()
            .read::<KeyState>(self.bucket.reference, &row, false);
        Ok(read.await?.state.unwrap_or_default())
    }

    /// The actor's invocation on this key. An operation adds its arguments.
    #[must_use]
    pub fn invocation(&self) -> Invocation {
        self.actor.invocation(self.bucket).with(self.key.as_bytes())
    }

    /// When a lifecycle rule expires `head`, if it is the current version and was written at `modified_ms`.
    #[must_use]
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

    /// When a lifecycle rule aborts an upload.
    #[must_use]
    pub fn upload_expiration(&self, upload: &OpenUpload) -> Option<ScheduledExpiry<'a>> {
        let lifecycle = self.bucket.lifecycle.as_ref()?;
        lifecycle.upload_expires(
            self.objects.lifecycle_day,
            self.key.as_str(),
            upload.initiated_ms,
        )
    }

    /// The same key in the reloaded bucket, if there is one.
    #[must_use]
    pub fn in_bucket(self, reloaded: Option<&'a Bucket>) -> Self {
        Self {
            bucket: reloaded.unwrap_or(self.bucket),
            ..self
        }
    }

    /// The coordinator of its quorums.
    #[must_use]
    pub fn coordinator(&self) -> &'a Arc<Coordinator> {
        self.objects.coordinator()
    }

    /// This process's time, in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }

    /// The key's register, which holds its newest version.
    #[must_use]
    pub fn row(&self) -> RowKey {
        RowKey::object(self.bucket.reference.id, self.key.clone())
    }

    /// The id of the version that was written at `ballot`, if the bucket is versioned.
    pub(crate) fn version_at(&self, ballot: Ballot) -> Option<VersionId> {
        match self.bucket.versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some(VersionId::Id(id_text(ballot))),
            Versioning::Suspended => Some(VersionId::Null),
        }
    }
}
