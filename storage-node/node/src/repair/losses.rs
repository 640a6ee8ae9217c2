//! Reports data that cannot be repaired to the cluster's damage log, which verifies each report and keeps it across restarts.

use super::owners::OwnerCache;
use crate::replica::DiskReplica;
use ringfort_coordinator::{BucketRef, Coordinator, ReadError};
use ringfort_jobs::report;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::{ChunkId, RowKey};
use ringfort_types::manifest::ChunkOwner;

/// The maximum number of disks that one damage report lists.
const DISKS_MAX: usize = 16;

/// Decides what to do about the replicated chunks that no member could deliver. Most have been deleted meanwhile, and leave the
/// queue. Those that an object still needs are reported as lost.
pub(crate) async fn judge_unfetchable(coordinator: &Coordinator, disk: &DiskReplica) {
    let mut owners = OwnerCache::new(coordinator, disk);
    for (chunk, owner) in disk.take_unfetchable() {
        match owners.is_in_object(chunk, &owner).await {
            Some(true) if disk.mark_lost(chunk) => {
                report_chunk(coordinator, chunk, &owner, "has no intact replica");
            }
            Some(false) => disk.write_off(chunk),
            // Either the loss is already reported, or it could not be determined whether an object needs the chunk. The next
            // attempt checks again.
            Some(true) | None => {}
        }
    }
}

/// Reports a chunk that an object needs, and that its partition cannot repair.
pub(super) fn report_chunk(
    coordinator: &Coordinator,
    chunk: ChunkId,
    owner: &ChunkOwner,
    what: &str,
) {
    tracing::error!(%chunk, bucket = %owner.bucket, key = %owner.key, "a chunk {what}; what is left of it is kept");
    report::error(format_args!(
        "chunk {chunk} {what}; `ringfort doctor` names the objects"
    ));
    report_suspicion(
        coordinator,
        Suspicion::of_chunk(owner, chunk, FoundBy::Rebuild),
    );
}

/// Repairs a row that `disk` cannot read, from another replica. If none has its value, reports the loss and returns the row's bucket.
pub(super) async fn repair_or_report_row(
    coordinator: &Coordinator,
    disk: &DiskReplica,
    partition: PartitionId,
    row: &RowKey,
) -> Result<Option<BucketRef>, ReadError> {
    let held = disk.generation_of(row.bucket);
    let bucket = coordinator
        .bucket_of_row(row.bucket, partition, held, row)
        .await?;
    let loss = coordinator.rewrite_row(bucket, row).await?;
    if loss.is_some() && row.part.is_none() {
        report_suspicion(coordinator, Suspicion::of_row(row, FoundBy::Scrub));
    }
    Ok(loss.map(|_| bucket))
}

/// Reports suspected damage. The report lists the disks that are out of service, because they may still hold the missing data.
pub(super) fn report_suspicion(coordinator: &Coordinator, suspicion: Suspicion) {
    let disks = coordinator.layout().map(|layout| given_up(&layout));
    coordinator.suspect_damage(suspicion.with_disks(disks.into_iter().flatten()));
}

/// Returns up to `DISKS_MAX` disks that are out of service, or whose node is. The layout does not record which partitions they
/// had, so any of them may hold a lost chunk.
fn given_up(layout: &Layout) -> Vec<DiskId> {
    let disks = layout.disks.iter().rev();
    let out = disks.filter(|disk| layout.is_disk_out(disk));
    out.map(|disk| disk.id).take(DISKS_MAX).collect()
}
