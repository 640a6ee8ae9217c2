//! The job that compacts a disk. It yields to clients, unless the disk needs the space.

use crate::replica::DiskReplica;
use ringfort_jobs::{RateLimiter, report};
use std::time::Duration;

const PIECE_BYTES: usize = 16 << 20;

pub(super) async fn compact(disk: &DiskReplica, limiter: &RateLimiter) {
    report::progress(0, None, "bytes freed");
    let unpaced = RateLimiter::default();
    loop {
        let (engine, stats) = (disk.engine(), disk.engine().stats());
        let limiter = match is_behind(
            stats.garbage_bytes,
            stats.free_bytes,
            engine.reserve_bytes(),
        ) {
            true => &unpaced,
            false => limiter,
        };
        let piece_bytes = limiter.piece(PIECE_BYTES) as u64;
        let pause_ms = match disk.compact(piece_bytes).await {
            Ok(done) if done.has_more => {
                // A piece that copies little has scanned records or deleted a file instead.
                limiter.give_way(done.bytes_copied.max(piece_bytes)).await;
                1
            }
            // On a full disk, deletes wait for compaction.
            Ok(_) if disk.is_full() => 100,
            idle => {
                if let Err(error) = idle {
                    tracing::warn!(%error, disk = %disk.id(), "compaction failed; trying again");
                    report::error(error);
                }
                report::pass_finished();
                5_000
            }
        };
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Whether a disk has more garbage than room to grow. That room ends at twice the reserve, as for the choice of segments, which
/// leaves less garbage than this once compaction has caught up.
fn is_behind(garbage_bytes: u64, free_bytes: u64, reserve_bytes: u64) -> bool {
    garbage_bytes >= free_bytes.saturating_sub(reserve_bytes.saturating_mul(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_stops_yielding_well_before_the_reserve() {
        assert!(!is_behind(29, 32, 1));
        assert!(is_behind(30, 32, 1));
        assert!(is_behind(0, 2, 1));
    }
}
