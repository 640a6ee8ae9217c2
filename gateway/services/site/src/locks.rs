//! The consent to mirror the leader's locks, and which of a copy's defaults are the leader's.

use crate::inventory::{Inventory, SETTINGS};
use crate::record::Pair;
use crate::{SiteError, Sites};
use ringfort_catalog::SnapshotSchedule;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;

/// Leaves three days in which to notice a purge.
const DEFAULT_SCHEDULE: SnapshotSchedule = SnapshotSchedule {
    every_seconds: 3_600,
    keep: 72,
};

impl Sites {
    /// Makes sure that snapshots protect this site from the other's erasures. If it has no schedule, it gets the default one or
    /// refuses. A follower must refuse once it is paired, because its operator may have ended the schedule to keep good snapshots.
    pub(crate) async fn require_schedule(&self, may_set: bool) -> Result<(), SiteError> {
        let why = "erasures follow only to a site that takes snapshots: first run `ringfort site schedule --every 1h --keep 72` at both sites";
        match self.catalog.site_schedule().await? {
            Some(_) => Ok(()),
            None if may_set => Ok(self
                .catalog
                .set_site_schedule(Some(DEFAULT_SCHEDULE))
                .await?),
            None => Err(SiteError::invalid(why)),
        }
    }

    /// Lets the paired site shorten or bypass governance retentions here. No message between the sites can give this consent.
    ///
    /// # Errors
    /// `Invalid` unless the site has invited another, or is paired with `--version-deletes` and has a schedule.
    #[boxed]
    pub async fn consent_to_mirror(&self) -> Result<(), SiteError> {
        let Pair { secret, pairing } = self.pair().await?;
        if pairing.peer.is_some() && !pairing.options.version_deletes {
            return Err(SiteError::invalid(
                "an exact mirror also erases versions: first repeat `ringfort site create` at the leader, and add `--version-deletes`",
            ));
        }
        self.require_schedule(pairing.peer.is_none()).await?;
        let pair = Some(secret.fingerprint());
        Ok(self.catalog.set_site_mirror(pair).await?)
    }

    /// Recognises the leader's defaults in copies that lack the mark for them, such as those that had them before the pairing.
    #[boxed]
    pub(crate) async fn note_leader_locks(
        &self,
        pair: &Pair,
        offered: &Inventory,
    ) -> Result<(), SiteError> {
        for (item, leader) in offered {
            if let Some(Ok(name)) = item.strip_prefix(SETTINGS).map(BucketName::parse)
                && let Some(bucket) = self.catalog.bucket(&name).await?
                && !(bucket.pairing.has_leader_lock && bucket.pairing.has_leader_encryption)
                && let Some(own) = self.read_item(&pair.secret, item).await?
                && own.entry.digest == leader.digest
            {
                if let Some(lock) = bucket.lock {
                    self.catalog.copy_object_lock(&bucket, &lock).await?;
                }
                if let Some(it) = &bucket.settings.encryption {
                    self.catalog.note_leader_encryption(&bucket, it).await?;
                }
            }
        }
        Ok(())
    }
}
