//! A bucket's compression, and the store's default for new buckets.
//!
//! The default is one of the store's [`Protections`]. A start may record it at any feature level, and it then waits for
//! [`level::COMPRESSION`]. A bucket's record has the setting only from that level on.

use crate::bucket_register::raising;
use crate::record::{BucketRecord, RecordError, read_extension};
use crate::registers::unless_lost;
use crate::{Bucket, Catalog, CatalogError, Compression, Protections};
use ringfort_ring::level;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

pub(crate) const COMPRESSION: Extension<Compression> =
    Extension::new(ExtensionTag::BUCKET_COMPRESSION);

#[cfg(test)]
ringfort_pins::pin!("catalog-compression", extensions: [COMPRESSION]);

impl BucketRecord {
    pub(super) fn compression(&self) -> Result<Option<Compression>, RecordError> {
        read_extension(&self.extensions, COMPRESSION, "its compression")
    }
}

impl Catalog {
    /// Refuses compression until the cluster has reached its feature level.
    ///
    /// # Errors
    /// One that names the level, and how to raise it.
    pub fn require_compression(&self) -> Result<(), CatalogError> {
        level::require("compression", level::COMPRESSION, self.level()).map_err(Into::into)
    }

    /// Replaces a bucket's compression; `None` removes the setting. Existing versions stay as they are.
    ///
    /// # Errors
    /// As [`Catalog::require_compression`] and [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_compression(
        &self,
        bucket: &Bucket,
        setting: Option<Compression>,
    ) -> Result<(), CatalogError> {
        self.require_compression()?;
        self.set_setting(bucket, COMPRESSION.tag(), setting.as_ref().map(encode))
            .await
    }

    /// The setting that a new bucket gets now, if any.
    ///
    /// # Errors
    /// As [`Catalog::protections`], except that a lost record does not count.
    #[boxed]
    pub async fn default_compression(&self) -> Result<Option<Compression>, CatalogError> {
        let stored = unless_lost(self.protections().await)?;
        Ok(stored
            .default_compression()
            .filter(|_| self.require_compression().is_ok()))
    }

    /// Records the default for new buckets, at any feature level. `by` is its author in the audit log.
    ///
    /// # Errors
    /// If the record could not be read or changed.
    #[boxed]
    pub async fn set_default_compression(
        &self,
        by: &str,
        setting: Compression,
    ) -> Result<(), CatalogError> {
        let mut given = Protections::default();
        given.set_default_compression(setting);
        self.change_protections(by, &given, Protections::changes_by)
            .await
    }

    /// Gives the default to the buckets that have no setting yet, except for copies that follow another site.
    ///
    /// # Errors
    /// As [`Catalog::set_compression`]. The call is safe to repeat.
    #[boxed]
    pub async fn spread_default_compression(&self) -> Result<(), CatalogError> {
        self.require_compression()?;
        let Some(default) = self.default_compression().await? else {
            return Ok(());
        };
        let fill = |record: &BucketRecord| {
            let mut next = raising(record);
            next.extensions.set(COMPRESSION, Some(&default));
            Ok((record.compression() == Ok(None)).then_some(next))
        };
        for bucket in self.list_recorded_buckets().await? {
            if bucket.compression.is_none() && !bucket.is_demoted() {
                self.change_rules(&bucket, &fill).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
