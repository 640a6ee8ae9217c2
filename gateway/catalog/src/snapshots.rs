//! A bucket's snapshots, in its record. Taking or deleting one raises the generation, and a snapshot is the generation that it began.

use crate::bucket_register::{raising, register_name};
use crate::error::corrupt;
use crate::model::snapshots::{
    RecoveryHold, Snapshot, SnapshotError, SnapshotNotes, Snapshots, check_snapshot_name,
};
use crate::record::{BucketRecord, RecordError, read_extension};
use crate::{Bucket, Catalog, CatalogError};
use parking_lot::Mutex;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::object_lock;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::sync::Arc;

const SNAPSHOTS: Extension<Snapshots> = Extension::new(ExtensionTag::BUCKET_SNAPSHOTS);
const NOTES: Extension<SnapshotNotes> = Extension::new(ExtensionTag::SNAPSHOT_NOTES);

#[cfg(test)]
ringfort_pins::pin!("catalog-snapshots", extensions: [SNAPSHOTS, NOTES]);

const KEEPS_VERSIONING: &str = "The bucket has snapshots, so its versioning must stay enabled. \
    `ringfort snapshot list` shows them.";
const SITE_KEEPS_BUCKET: &str = "The bucket has `site-` snapshots from the time when this site followed another. They keep the bucket, \
    and delay the expiry of older versions, until the site's schedule drops them. \
    Only an operator can delete them sooner: `ringfort snapshot list` shows them.";
const KEEPS_BUCKET: &str =
    "The bucket has snapshots. Delete them first: `ringfort snapshot list` shows them.";

impl Bucket {
    /// The bucket as one of its snapshots shows it. Reads and listings then use that snapshot, and writes are refused.
    #[must_use]
    pub fn at_snapshot(&self, snapshot: &Snapshot) -> Self {
        Self {
            as_of: Some(snapshot.generation),
            ..self.clone()
        }
    }

    /// The bucket with the versions that only its snapshots show.
    #[must_use]
    pub fn with_hidden(&self) -> Self {
        let mut bucket = self.clone();
        bucket.reference.sees_hidden = true;
        bucket
    }

    /// Whether lifecycle passes may find work in it.
    pub fn needs_lifecycle(&self) -> bool {
        self.lifecycle.is_some() || self.snapshots.notes.has_hidden
    }

    /// Whether replicas arrive in it.
    pub fn is_copy(&self) -> bool {
        self.is_demoted() || (self.role.is_none() && self.has_replicas)
    }

    /// Whether this later value of a bucket differs only in which snapshots it has, in its quota or in its rate limit.
    pub fn differs_only_in_snapshots_or_limits(&self, earlier: &Self) -> bool {
        let (now, then) = (&self.snapshots, &earlier.snapshots);
        let has_other_limits = self.quota != earlier.quota || self.rate_limit != earlier.rate_limit;
        let without = Self {
            quota: earlier.quota,
            rate_limit: earlier.rate_limit,
            reference: earlier.reference,
            snapshots: Arc::clone(then),
            ..self.clone()
        };
        self.reference.id == earlier.reference.id
            && now.hold == then.hold
            && (has_other_limits || now.generations().ne(then.generations()))
            && without == *earlier
    }

    /// `AccessDenied` for a version that must stay. It names the snapshot, if one is the reason.
    pub fn refuse_held(&self, held: Held) -> S3Error {
        let snapshot = match held {
            Held::Snapshot(generation) => self.snapshots.at(generation),
            Held::Hold | Held::Retention(_) => None,
        };
        snapshot.map_or_else(
            || object_lock::refuse_held(held),
            |Snapshot { name, .. }| {
                let why = format!("Access Denied because the snapshot {name} holds this version.");
                S3Error::with_message(ErrorCode::AccessDenied, why)
            },
        )
    }
}

impl BucketRecord {
    pub(super) fn snapshots(&self) -> Result<Snapshots, RecordError> {
        let what = "its snapshots";
        Ok(Snapshots {
            notes: read_extension(&self.extensions, NOTES, what)?.unwrap_or_default(),
            ..read_extension(&self.extensions, SNAPSHOTS, what)?.unwrap_or_default()
        })
    }

    fn with_snapshots(mut self, snapshots: &Snapshots) -> Self {
        let stored = Some(snapshots).filter(|it| !it.list.is_empty() || it.hold.is_some());
        let notes = Some(&snapshots.notes).filter(|it| **it != SnapshotNotes::default());
        self.extensions.set(NOTES, notes);
        self.extensions.set(SNAPSHOTS, stored);
        self
    }

    /// Snapshots that cannot be read count.
    pub(super) fn has_snapshots(&self) -> bool {
        !self.snapshots().is_ok_and(|it| it.list.is_empty())
    }

    /// Why a bucket with snapshots cannot be deleted.
    pub(super) fn why_kept(&self) -> &'static str {
        match self.snapshots() {
            Ok(it) if !it.notes.of_site.is_empty() => SITE_KEEPS_BUCKET,
            _ => KEEPS_BUCKET,
        }
    }

    /// Refuses a record that would let a null version overwrite one that a snapshot shows.
    pub(super) fn check_snapshots(&self) -> Result<(), CatalogError> {
        match self.versioning() != Ok(Versioning::Enabled) && self.has_snapshots() {
            true => Err(CatalogError::InvalidState(KEEPS_VERSIONING)),
            false => Ok(()),
        }
    }

    /// The record that a recovery has found at generation `after`, with a hold for the snapshots that it may have lost.
    pub(super) fn with_recovery_hold(self, after: Generation) -> Self {
        match self.snapshots() {
            Ok(mut snapshots) if self.versioning() != Ok(Versioning::Unversioned) => {
                snapshots.hold = Some(RecoveryHold {
                    after: snapshots.hold.map_or(after, |earlier| earlier.after),
                    before: self.generation,
                });
                self.with_snapshots(&snapshots)
            }
            _ => self,
        }
    }
}

impl Catalog {
    /// Takes a snapshot. It holds every write that was acknowledged before this call, and none that begins after it returns.
    /// `complete_ms`: the time before which a copy lacks no replica.
    ///
    /// # Errors
    /// A refusal; or as [`Catalog::set_setting`].
    #[boxed]
    pub async fn create_snapshot(
        &self,
        bucket: &Bucket,
        name: &str,
        is_scheduled: bool,
        complete_ms: Option<u64>,
    ) -> Result<Snapshot, SnapshotError> {
        check_snapshot_name(name)?;
        let created = self.change_snapshots(bucket, raising, |record, snapshots| {
            if record.is_closed() {
                return Err(CatalogError::InvalidState(bucket.why_closed()).into());
            }
            if record.versioning() != Ok(Versioning::Enabled) {
                return Err(SnapshotError::NotVersioned);
            }
            let snapshot = Snapshot {
                name: name.to_owned(),
                generation: record.generation,
                created_ms: self.coordinator.environment().now_ms(),
                is_scheduled,
                is_final: false,
            };
            snapshots.add(snapshot.clone())?;
            let notes = &mut snapshots.notes;
            if is_scheduled && bucket.site_schedule().is_some() {
                notes.of_site.insert(record.generation);
                notes.has_hidden = true;
            }
            if bucket.is_copy() {
                notes.of_copy.insert(record.generation, complete_ms);
            }
            Ok(snapshot)
        });
        // Even after an error, the snapshot may exist.
        let created = created.await;
        self.unfinal.add(&bucket.name);
        created
    }

    /// Deletes a snapshot, but not a later one with its name. The versions that it held stay, as ordinary older versions.
    ///
    /// # Errors
    /// `NoSuchSnapshot`; or as [`Catalog::set_setting`].
    #[boxed]
    pub async fn delete_snapshot(
        &self,
        bucket: &Bucket,
        generation: Generation,
    ) -> Result<(), SnapshotError> {
        self.change_snapshots(bucket, raising, |_, snapshots| {
            snapshots
                .at(generation)
                .ok_or(SnapshotError::NoSuchSnapshot)?;
            snapshots.remove(generation);
            Ok(())
        })
        .await
    }

    /// Lets lifecycle rules expire the versions that a recovery has put on hold. Returns whether there was a hold.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn release_recovery_hold(&self, bucket: &Bucket) -> Result<bool, SnapshotError> {
        self.change_snapshots(bucket, raising, |_, snapshots| {
            Ok(snapshots.hold.take().is_some())
        })
        .await
    }

    /// Applies `change` to the snapshots of the record that `begin` derives from the current one.
    pub(super) async fn change_snapshots<T: Send>(
        &self,
        bucket: &Bucket,
        begin: fn(&BucketRecord) -> BucketRecord,
        change: impl Fn(&BucketRecord, &mut Snapshots) -> Result<T, SnapshotError> + Sync,
    ) -> Result<T, SnapshotError> {
        let result = Mutex::new(Err(CatalogError::Busy.into()));
        self.change_rules(bucket, &|record| {
            let before = record
                .snapshots()
                .map_err(|source| corrupt(register_name(&bucket.name), source))?;
            let (next, mut snapshots) = (begin(record), before.clone());
            *result.lock() = change(&next, &mut snapshots);
            Ok((snapshots != before).then(|| next.with_snapshots(&snapshots)))
        })
        .await?;
        result.into_inner()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::model::snapshots::SNAPSHOT_NAME_BYTES_MAX;
    use crate::model::snapshots::SNAPSHOTS_MAX;
    use ringfort_ring::register::stamp::Stamp;

    #[test]
    fn a_name_cannot_hide_the_separator_of_an_alias() {
        for name in ["a", "2026-01-31", &"a".repeat(SNAPSHOT_NAME_BYTES_MAX)] {
            check_snapshot_name(name).unwrap();
        }
        let long = "a".repeat(SNAPSHOT_NAME_BYTES_MAX + 1);
        for name in ["", "a--b", "-a", "a-", "A", "a.b", "\u{e4}", &long] {
            assert_eq!(check_snapshot_name(name), Err(SnapshotError::InvalidName));
        }
    }

    #[test]
    fn a_bucket_has_a_limited_number() {
        let mut snapshots = Snapshots::default();
        let added = (0..).map(|number| {
            snapshots.add(Snapshot {
                name: number.to_string(),
                generation: Generation(number),
                created_ms: 0,
                is_scheduled: false,
                is_final: false,
            })
        });
        assert_eq!(added.take_while(Result::is_ok).count(), SNAPSHOTS_MAX);
    }

    #[test]
    fn a_recovery_holds_only_what_a_lost_snapshot_could() {
        let (after, before) = (Generation(5), Generation(100));
        let snapshots = Snapshots {
            hold: Some(RecoveryHold { after, before }),
            ..Snapshots::default()
        };
        let stamp = |generation, until| Stamp {
            generation: Generation(generation),
            until: Generation(until),
            ..Stamp::default()
        };
        for (stamp, is_held) in [
            (stamp(0, 6), true),
            (stamp(6, 101), true),
            (stamp(0, 5), false),
            (stamp(100, 101), false),
            (stamp(0, 0), false),
            (stamp(0, 0).current(), false),
        ] {
            assert_eq!(snapshots.prevent_expiry(stamp), is_held, "{stamp:?}");
        }
    }
}
