//! Tracks which buckets need a new metadata backup, so that `doctor` can report them. A backup refers to each body in a tier (a
//! remote store) by its name there, and becomes outdated when a body gets a new name.
//!
//! Each rename writes a reminder for the bucket. A backup marks the reminder before it reads the bucket, and removes the reminder
//! afterwards if the mark is still there. The mark is cleared by a further rename, or if the backup finds a re-encrypted body
//! that has yet to move back to its tier. So no clock is involved.
//!
//! Reminders are only informational: no data is deleted or kept because of them.

use super::TierStores;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_ring::level;
use ringfort_s3::names::BucketName;
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const PREFIX: &str = "renamed/";
const PAGE: usize = 1_000;

/// A reminder that a bucket needs a new metadata backup, stored at `renamed/BUCKET/TIER`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RenameRecord {
    /// Whether a backup of the bucket has begun since a body last got a new name in the tier (the remote store).
    is_being_saved: bool,
}

#[cfg(test)]
ringfort_pins::pin!("tier-renamed", types: [RenameRecord]);

impl TierStores {
    /// Records that the bucket needs a new metadata backup, if the change from `old` to `new` gives the body a new name in its
    /// tier (a remote store). Earlier backups know only the old name.
    pub(crate) async fn note_swap(
        &self,
        bucket: &Bucket,
        old: &ObjectHead,
        new: &ObjectHead,
    ) -> Result<(), CatalogError> {
        let tier = match (old.tiered(), new.tiered()) {
            (Some(before), Some(after)) if before.name != after.name => after.tier,
            // The body was fetched from its tier and re-encrypted. It is in the cluster for now, and will move back to the tier
            // under a new name.
            (Some(before), None) if old.body.key() != new.body.key() => before.tier,
            _ => return Ok(()),
        };
        if !self.records_renames() {
            return Ok(());
        }
        self.write_reminder(format!("{PREFIX}{}/{tier}", bucket.name))
            .await
    }

    /// Writes a reminder that a bucket needs a new backup. `is_being_saved` is cleared, so that a backup that is already running
    /// does not remove the reminder when it ends.
    async fn write_reminder(&self, name: String) -> Result<(), CatalogError> {
        let wanted = RenameRecord {
            is_being_saved: false,
        };
        for _ in 0..crate::ATTEMPTS_MAX {
            let mut register = self
                .catalog
                .ledger_register::<RenameRecord>(name.clone())
                .await?;
            if register.value() == Some(&wanted) || register.set(wanted.clone()).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    /// Records that a backup has begun, in each reminder that says that this bucket needs one. Call this before the backup reads
    /// the bucket's first version.
    #[boxed]
    pub async fn begin_backup(&self, bucket: &BucketName) -> Result<(), CatalogError> {
        for name in self.renames(&format!("{PREFIX}{bucket}/")).await? {
            let mut register = self.catalog.ledger_register::<RenameRecord>(name).await?;
            let marked = RenameRecord {
                is_being_saved: true,
            };
            register.set(marked).await?;
        }
        Ok(())
    }

    /// Checks the versions that a backup has just read. The backup cannot recover a version that was re-encrypted and has yet to
    /// move back to its tier (a remote store). If `saved` has such a version, the reminder that the bucket needs a new backup is
    /// kept.
    #[boxed]
    pub async fn note_saved(
        &self,
        bucket: &Bucket,
        saved: &[KeyState],
    ) -> Result<(), CatalogError> {
        if !self.records_renames() {
            return Ok(());
        }

        let classes: BTreeSet<&str> = saved
            .iter()
            .filter_map(|state| state.head.as_deref())
            .filter(|head| head.tiered().is_none() && head.body.envelope().is_some())
            .filter_map(|head| labels::storage_class(&head.extensions))
            .collect();

        for class in classes {
            if self.accepting(class, &bucket.owner).await?.is_none() {
                continue;
            }
            let name = format!("{PREFIX}{}/{class}", bucket.name);
            let register = self
                .catalog
                .ledger_register::<RenameRecord>(name.clone())
                .await?;
            if register.value().is_some() {
                self.write_reminder(name).await?;
            }
        }
        Ok(())
    }

    /// Removes the reminders that this bucket needs a backup, except those written since the backup began. Call this after the
    /// backup has read the bucket's last version.
    #[boxed]
    pub async fn end_backup(&self, bucket: &BucketName) -> Result<(), CatalogError> {
        for name in self.renames(&format!("{PREFIX}{bucket}/")).await? {
            let register = self.catalog.ledger_register::<RenameRecord>(name).await?;
            if register.value().is_some_and(|it| it.is_being_saved) {
                register.remove().await?;
            }
        }
        Ok(())
    }

    /// Returns the buckets that need a new metadata backup, because some of their bodies have new names in `tier`.
    pub async fn unsaved_buckets(&self, tier: &str) -> Result<Vec<String>, CatalogError> {
        let names = self.renames(PREFIX).await?;
        let found = names.iter().filter_map(|name| parse(name));
        let found = found.filter(|it| it.1 == tier);
        Ok(found.map(|(bucket, _)| bucket.to_owned()).collect())
    }

    /// Removes the backup reminders of deleted buckets, which no backup would ever clear. The tier's scan calls this.
    #[boxed]
    pub async fn forget_removed_buckets(&self) -> Result<(), CatalogError> {
        for name in self.renames(PREFIX).await? {
            let Some(bucket) = parse(&name).and_then(|it| BucketName::parse(it.0).ok()) else {
                continue;
            };
            let register = self.catalog.ledger_register::<RenameRecord>(name).await?;
            if self.catalog.bucket_fresh(&bucket).await?.is_none() {
                register.remove().await?;
            }
        }
        Ok(())
    }

    /// Lists the names of the backup reminders with this prefix. Returns only the first page, which is enough for a reminder.
    async fn renames(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        if !self.records_renames() {
            return Ok(Vec::new());
        }
        Ok(self.catalog.ledger_names(prefix, None, PAGE).await?.0)
    }

    fn records_renames(&self) -> bool {
        let layout = self.coordinator().layout();
        layout.is_some_and(|it| it.level >= level::TIER_RENAME_RECORDS)
    }
}

/// Extracts the bucket and the tier from a reminder's name, `renamed/BUCKET/TIER`.
fn parse(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once('/')
}
