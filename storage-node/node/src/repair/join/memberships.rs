//! Makes a disk a voting member of newly assigned partitions, even while the disk is busy copying other partitions.
//!
//! Voting cannot wait for the copying, which may take hours. Until a new member votes, its partition cannot tolerate a fault.
//!
//! [`Leaver`](crate::repair::Leaver) must not run concurrently. It could still be deleting a partition that the disk has just
//! been given back, and would then delete the newly accepted writes too.

use super::{Batch, Joiner};
use crate::replica::{Adoption, DiskReplica};
use ringfort_engine::EngineError;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_wire::message::SyncFactsRequest;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::oneshot;

/// The pause before the first check for new memberships, and before the first retry.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The longest pause between two checks for new memberships. It is long because a check walks all partitions, and a new layout
/// triggers a check at once anyway.
const PAUSE_MAX: Duration = Duration::from_secs(30);

impl Joiner {
    /// Makes the disk a voting member of each partition that is newly assigned to it, and returns whether that succeeded for all.
    ///
    /// Skips the partitions in `copying`. Joining begins by deleting the partition's rows, and a transfer that is still running
    /// could add outdated rows afterwards.
    ///
    /// # Errors
    /// If the engine fails while the disk joins erasure-coded partitions, or partitions that a forced recovery gave it.
    pub(super) async fn activate_memberships(
        &self,
        disk: &DiskReplica,
        layout: &Layout,
        copying: &BTreeSet<PartitionId>,
    ) -> Result<bool, EngineError> {
        let begun = self.begin_recovered(disk, layout, copying).await?;
        if begun.voting > 0 {
            tracing::warn!(
                partitions = begun.voting, disk = %disk.id(),
                "starting partitions from the data left on this disk: a recovery found no other copy"
            );
        }

        let mut new = disk.learning(layout);
        new.retain(|one| !copying.contains(&one.partition) && disk.must_adopt(one));
        // A forced recovery may have made this disk one of a partition's old members. Skip such partitions. Joining as a new
        // member would delete the disk's rows, and they may be the last copy.
        new.retain(|one| !one.old.contains(&one.own));

        // Join erasure-coded partitions at once. For other partitions, the disk must first ask the old members which writes to
        // rows are outdated. But erasure-coded partitions have no rows, only chunks.
        let coded = new.extract_if(.., |one| layout.code_of(one.partition).is_some());
        let coded: Vec<_> = coded.map(|one| (one, Adoption::default())).collect();
        disk.adopt_as_new(&coded, &[]).await?;

        let mut is_done = begun.waiting == 0;
        for some in new.chunks(SyncFactsRequest::MAX) {
            let mut batch = Batch::new(layout, disk, some.to_vec(), &self.repair);
            self.adopt(layout, &mut batch).await;
            if let Some((partition, why)) = batch.failed.first_key_value() {
                is_done = false;
                tracing::info!(
                    failed = batch.failed.len(), of = some.len(), %partition, %why, disk = %disk.id(),
                    "a new member cannot vote yet; trying again"
                );
            }
        }
        Ok(is_done)
    }

    /// Makes the disk a voting member of newly assigned partitions while it is busy copying other partitions. Runs until `copied`
    /// fires.
    ///
    /// `copied` never interrupts a call to `activate_memberships`. An interrupted call might have recorded a membership without
    /// enabling the disk's vote. Nothing would enable that vote later.
    pub(super) async fn activate_memberships_meanwhile(
        &self,
        disk: &DiskReplica,
        copying: &BTreeSet<PartitionId>,
        mut copied: oneshot::Receiver<()>,
    ) {
        let mut adoptions = disk.adoptions();
        let mut pause = PAUSE_MIN;
        loop {
            tokio::select! {
                _ = &mut copied => return,
                Ok(()) = adoptions.changed() => pause = PAUSE_MIN,
                () = tokio::time::sleep(pause) => {}
            }

            let Some(layout) = self.layouts.borrow().clone() else {
                continue;
            };
            pause = match self.activate_memberships(disk, &layout, copying).await {
                Ok(true) => PAUSE_MAX,
                Ok(false) => (pause * 2).min(PAUSE_MAX),
                Err(error) => {
                    tracing::error!(%error, disk = %disk.id(), "cannot start new partitions");
                    PAUSE_MAX
                }
            };
        }
    }
}
