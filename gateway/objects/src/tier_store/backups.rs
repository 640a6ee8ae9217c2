//! Tracks which buckets need a new metadata backup, so that `doctor` can report them.
//!
//! A backup refers to a body in a remote store by the body's name there. So renaming a body makes earlier backups outdated. This
//! is tracked without clocks:
//!
//! 1. Each rename writes a reminder for the bucket, with `is_being_saved` cleared.
//! 2. A backup sets `is_being_saved` before it reads the bucket.
//! 3. If the flag is still set when the backup ends, no body was renamed in between. The backup then removes the reminder.
//!
//! A backup also clears the flag if it finds a re-encrypted body that has yet to return to the remote store. Such a body is about
//! to get a new name, which this backup cannot know.
//!
//! Reminders are only informational: no data is deleted or kept because of them.

use super::TierStores;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{Bucket, CatalogError};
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
    /// Whether a backup of the bucket has begun since this reminder was last written. If so, that backup removes the reminder
    /// when it finishes.
    is_being_saved: bool,
}

#[cfg(test)]
ringfort_pins::pin!("tier-renamed", types: [RenameRecord]);

impl TierStores {
    /// Writes a reminder that the bucket needs a new metadata backup, if a body is being renamed in its remote store. Earlier
    /// backups know only the body's old name.
    ///
    /// `old` and `new` are the version's metadata before and after the change.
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
        self.write_reminder(format!("{PREFIX}{}/{tier}", bucket.name))
            .await
    }

    /// Writes a reminder that a bucket needs a new backup.
    ///
    /// A backup that is already running must not remove this reminder when it finishes. Clearing `is_being_saved` prevents that.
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

    /// Marks the bucket's pending backup reminders to show that a backup has begun. Call this before the backup reads its first
    /// version.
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

    /// Keeps the reminder that a bucket needs a new backup, if the running backup will not be enough. `saved` holds the versions
    /// that the backup has just read.
    ///
    /// Re-encrypting a body brings it from its remote store into the cluster for a while. The body later returns under a new
    /// name. A backup taken in between does not know the new name, so it cannot recover that version.
    #[boxed]
    pub async fn note_saved(
        &self,
        bucket: &Bucket,
        saved: &[KeyState],
    ) -> Result<(), CatalogError> {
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

    /// Records that a metadata backup of the bucket is complete. Call this after the backup has read the bucket's last version.
    ///
    /// Removes the bucket's "needs a new backup" reminders that `begin_backup` flagged with `is_being_saved`. If a body was
    /// renamed during the backup, the flag was cleared. That reminder stays, because the backup may hold the body's old name.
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

    /// Removes the backup reminders of deleted buckets. A deleted bucket is never backed up again, so its reminders would
    /// otherwise stay forever. The periodic scan of each tier calls this.
    #[boxed]
    pub async fn forget_removed_buckets(&self) -> Result<(), CatalogError> {
        for name in self.renames(PREFIX).await? {
            let Some(bucket) = parse(&name).and_then(|it| BucketName::parse(it.0).ok()) else {
                continue;
            };
            let register = self.catalog.ledger_register::<RenameRecord>(name).await;
            if let Some(register) = skip_damaged(register)?
                && skip_damaged(self.catalog.bucket_fresh(&bucket).await)? == Some(None)
            {
                register.remove().await?;
            }
        }
        Ok(())
    }

    /// Lists the names of the backup reminders that start with `prefix`. Returns at most `PAGE` names. That is enough, because
    /// reminders only produce a warning for the operator.
    async fn renames(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        Ok(self.catalog.ledger_names(prefix, None, PAGE).await?.0)
    }
}

/// Extracts the bucket and the tier from a reminder's name, `renamed/BUCKET/TIER`.
fn parse(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once('/')
}
