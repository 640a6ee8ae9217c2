//! Remembers the buckets whose metadata backups name bodies that have got another name since, so that `doctor` asks for a new one.
//!
//! A backup marks the record before it reads a bucket, and removes it afterwards unless a move has taken the mark off, or a body
//! has yet to move back. So no clock takes part. Nothing is deleted or kept because of these records.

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

/// At `renamed/BUCKET/TIER`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RenameRecord {
    /// Whether a backup of the bucket has begun since the last such move.
    is_being_saved: bool,
}

#[cfg(test)]
ringfort_pins::pin!("tier-renamed", types: [RenameRecord]);

impl TierStores {
    /// Notes a swap after which earlier backups cannot bring back the version, although a later one can.
    pub(crate) async fn note_swap(
        &self,
        bucket: &Bucket,
        old: &ObjectHead,
        new: &ObjectHead,
    ) -> Result<(), CatalogError> {
        let tier = match (old.tiered(), new.tiered()) {
            (Some(before), Some(after)) if before.name != after.name => after.tier,
            // It was encrypted again, and will move back.
            (Some(before), None) if old.body.key() != new.body.key() => before.tier,
            _ => return Ok(()),
        };
        if !self.records_renames() {
            return Ok(());
        }
        self.write_reminder(format!("{PREFIX}{}/{tier}", bucket.name))
            .await
    }

    /// Writes a record without the mark.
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

    /// Call this before a backup reads the first of a bucket's versions.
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

    /// Call this with the versions that it has read. It cannot bring back one that was encrypted and has yet to move back.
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

    /// Call this once it has read the last.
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

    /// The buckets that need a new backup because of moves to this tier.
    pub async fn unsaved_buckets(&self, tier: &str) -> Result<Vec<String>, CatalogError> {
        let names = self.renames(PREFIX).await?;
        let found = names.iter().filter_map(|name| parse(name));
        let found = found.filter(|it| it.1 == tier);
        Ok(found.map(|(bucket, _)| bucket.to_owned()).collect())
    }

    /// No backup reads a bucket that is gone, so the scan removes its records.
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

    /// The first page is enough for a reminder.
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

/// The bucket and the tier in the name of a record.
fn parse(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once('/')
}
