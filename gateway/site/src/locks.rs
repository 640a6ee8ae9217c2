//! Recognises the leader's default retention in a copy that has had it since before this was noted.

use crate::inventory::{Inventory, SETTINGS};
use crate::record::Pair;
use crate::{SiteError, Sites};
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;

impl Sites {
    #[boxed]
    pub(crate) async fn note_leader_locks(
        &self,
        pair: &Pair,
        offered: &Inventory,
    ) -> Result<(), SiteError> {
        for (item, leader) in offered {
            if let Some(Ok(name)) = item.strip_prefix(SETTINGS).map(BucketName::parse)
                && let Some(bucket) = self.catalog.bucket(&name).await?
                && let Some(lock) = bucket.lock.filter(|_| !bucket.pairing.has_leader_lock)
                && let Some(own) = self.read_item(&pair.secret, item).await?
                && own.entry.digest == leader.digest
            {
                self.catalog.copy_object_lock(&bucket, &lock).await?;
            }
        }
        Ok(())
    }
}
