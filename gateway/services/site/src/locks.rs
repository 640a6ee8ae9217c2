//! The consent to mirror the leader's locks, and which of a copy's defaults are the leader's.

use crate::inventory::{Inventory, SETTINGS};
use crate::record::Pair;
use crate::{SiteError, Sites};
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;

impl Sites {
    /// Lets the paired site shorten or bypass governance retentions here. No message between the sites can give this consent.
    ///
    /// # Errors
    /// `Invalid` unless the site has a schedule, and has invited another or is paired with `--version-deletes`.
    #[boxed]
    pub async fn consent_to_mirror(&self) -> Result<(), SiteError> {
        let Pair { secret, pairing } = self.pair().await?;
        let why = if pairing.peer.is_some() && !pairing.options.version_deletes {
            "an exact mirror also erases versions: first repeat `ringfort site create` at the leader, and add `--version-deletes`"
        } else if self.catalog.site_schedule().await?.is_none() {
            "an exact mirror needs snapshots: run `ringfort site schedule --every 1h --keep 72` at both sites, then repeat this command"
        } else {
            let pair = Some(secret.fingerprint());
            return Ok(self.catalog.set_site_mirror(pair).await?);
        };
        Err(SiteError::invalid(why))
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
