//! The job that compacts a disk. It yields to clients, unless the disk needs the space.

use crate::budget::routine;
use crate::replica::DiskReplica;
use ringfort_coordinator::Coordinator;
use ringfort_engine::EngineError;
use ringfort_engine::budget::next_turn;
use ringfort_jobs::{RateLimiter, report};
use std::time::Duration;
use tokio::time::timeout;

const PIECE_BYTES: usize = 16 << 20;
const RECHECK_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn compact(disk: &DiskReplica, coordinator: &Coordinator) {
    let floor = coordinator.background_floor_bytes_per_s();
    let limiter = RateLimiter::default().yielding_to(coordinator.clients(), floor);
    routine(coordinator, compact_at(disk, &limiter)).await;
}

/// Compacts at full speed for as long as the disk has more garbage than usable free space, and there is something to compact.
pub(crate) async fn make_room(disk: &DiskReplica) -> Result<(), EngineError> {
    disk.engine().want_room();
    let mut has_failed = false;
    while disk.engine().stats().garbage_bytes > room_of(disk) {
        match disk.compact(PIECE_BYTES as u64).await {
            Ok(done) if !done.has_more => break,
            Err(error) if has_failed => return Err(error),
            // The engine turns to another segment after a failure, so give up only after two in a row.
            step => has_failed = step.is_err(),
        }
    }
    Ok(())
}

/// Returns how many bytes the disk's log can still grow: the free space minus twice the configured reserve. The engine uses the
/// same margin when it picks segments to compact.
fn room_of(disk: &DiskReplica) -> u64 {
    let kept = disk.engine().reserve_bytes().saturating_mul(2);
    disk.engine().free_bytes().saturating_sub(kept)
}

async fn compact_at(disk: &DiskReplica, limiter: &RateLimiter) {
    report::progress(0, None, "bytes freed");
    let unpaced = RateLimiter::default();
    loop {
        let stats = disk.engine().stats();
        let room = room_of(disk);
        let limiter = match is_behind(stats.live_bytes + stats.garbage_bytes, room) {
            true => &unpaced,
            // Wait for compaction's share of the disk's time, but only briefly. Then check the free space again, because clients
            // may use it up meanwhile.
            false if timeout(RECHECK_EVERY, next_turn()).await.is_err() => continue,
            false => limiter,
        };

        let piece_bytes = limiter.piece(PIECE_BYTES) as u64;
        let pause_ms = match disk.compact(piece_bytes).await {
            Ok(done) if done.has_more => {
                // Charge the rate limiter at least `piece_bytes`. A step that copied less has still used the disk, to scan
                // records or delete a file.
                limiter.give_way(done.bytes_copied.max(piece_bytes)).await;
                1
            }
            // Try again soon, because on a full disk even deletes have to wait until compaction frees some space.
            Ok(_) if disk.is_full() => 100,
            idle => {
                let has_failed = idle.is_err();
                if let Err(error) = idle {
                    tracing::warn!(%error, disk = %disk.id(), "compaction failed; trying again");
                    report::error(error);
                }
                report::pass_finished();
                // The engine postpones some compaction until space runs short, and that compaction is then urgent. So poll more
                // often if there is more garbage than room.
                if stats.garbage_bytes > room && !has_failed {
                    500
                } else {
                    5_000
                }
            }
        };
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Whether compaction has fallen behind, meaning that the room left is at most 1 % of the log's size. Compaction starts well
/// before that, while the room is at least 2 %.
fn is_behind(log_bytes: u64, room_bytes: u64) -> bool {
    room_bytes <= log_bytes / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_stops_yielding_well_before_the_reserve() {
        assert!(!is_behind(1_000, 11));
        assert!(is_behind(1_000, 10));
        assert!(is_behind(0, 0));
    }
}
