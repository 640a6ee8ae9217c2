//! Tells the damage log of what repair cannot mend. The log checks each report, and remembers it through restarts.

use super::owners::OwnerCache;
use crate::replica::DiskReplica;
use ringfort_coordinator::Coordinator;
use ringfort_jobs::report;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;

/// A record names at most this many disks.
const DISKS_MAX: usize = 16;

/// Judges the replicated chunks that no member could deliver. Most were deleted meanwhile; those that an object needs are lost.
pub(crate) async fn judge_unfetchable(coordinator: &Coordinator, disk: &DiskReplica) {
    let mut owners = OwnerCache::new(coordinator, disk);
    for (chunk, owner) in disk.take_unfetchable() {
        match owners.is_in_object(chunk, &owner).await {
            Some(true) if disk.mark_lost(chunk) => {
                report_chunk(coordinator, chunk, &owner, "has no intact replica");
            }
            Some(false) => disk.write_off(chunk),
            // It is reported already, or the next attempt asks again.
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

/// Reports a suspicion, with the disks that may still hold what is missing.
pub(super) fn report_suspicion(coordinator: &Coordinator, suspicion: Suspicion) {
    let disks = coordinator.layout().map(|layout| given_up(&layout));
    coordinator.suspect_damage(suspicion.with_disks(disks.into_iter().flatten()));
}

/// The disks that are out, by themselves or with their nodes. The layout does not record which partitions they had.
fn given_up(layout: &Layout) -> Vec<DiskId> {
    let disks = layout.disks.iter().rev();
    let out = disks.filter(|disk| layout.is_disk_out(disk));
    out.map(|disk| disk.id).take(DISKS_MAX).collect()
}
