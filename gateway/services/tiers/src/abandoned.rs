//! Finishes what a gateway that died has left in a key, and what keeps an entry of the ledger busy. Garbage collection would do
//! the same, but only after `--orphan-age`.

use super::Tiers;
use super::ledger::{LedgerEntry, NamedVersion};
use super::queue::WRITER_ALIVE_MS;
use ringfort_catalog::failure::OperationError;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{BodyOwner, KeyState};

/// What has kept an entry busy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BusyReason {
    /// A writer that is alive, or nothing any more.
    Passing,
    /// An upload without a writer. It has ended now.
    DeadUpload,
    /// A swap that has retired the body. It is released now, if every replica has that swap.
    Retirement,
}

impl Tiers {
    /// Removes the obstacle, if it can. This justifies no deletion: judge the entry again. A writer that was only slow loses its
    /// work, because no swap follows an upload that has ended.
    pub(super) async fn clear_obstacle(
        &self,
        entry: &LedgerEntry,
    ) -> Result<BusyReason, OperationError> {
        let Some(bucket) = self.bucket_of(&entry.address).await? else {
            return Ok(BusyReason::Passing);
        };
        let coordinator = self.coordinator();
        let bucket = bucket.reference;
        let row = RowKey::object(bucket.id, entry.address.key.clone());
        let read = coordinator.read::<KeyState>(bucket, &row, false).await?;
        let rewrites = read.state.unwrap_or_default().rewrites();
        let upload = match entry.version {
            NamedVersion::Stored(_) => entry.name.owner(),
            NamedVersion::Adopted { upload, .. } => upload,
        };
        let mut open = rewrites.open.iter();
        if let Some(open) = open.find(|it| BodyOwner::Upload(it.id) == upload) {
            let is_alive =
                coordinator.is_being_rewritten(bucket, &row, open.version, WRITER_ALIVE_MS);
            if is_alive.await? {
                return Ok(BusyReason::Passing);
            }
            coordinator.abort_rewrite(bucket, &row, upload).await?;
            return Ok(BusyReason::DeadUpload);
        }
        if !rewrites.protects(upload) && !rewrites.protects(entry.name.owner()) {
            return Ok(BusyReason::Passing);
        }
        coordinator.release_retired(bucket, &row).await?;
        Ok(BusyReason::Retirement)
    }
}
