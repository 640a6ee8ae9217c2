//! Scrub (docs/internals/design/disks.md): a node reads back everything on each of its disks, and repairs damage before a client
//! runs into it.
//!
//! A pass reads the log's segments in order, and repairs each damaged record that it finds (`mend.rs`). It then checks the anchor
//! (a small file of the disk's metadata) and the index. Finally it empties and removes the segments that contain bytes that
//! cannot be parsed. A scheduled pass is spread over the interval between passes. Its progress is saved on the disk, so it
//! survives a restart.

#[cfg(test)]
mod alone;
mod board;
#[cfg(test)]
mod failing;
mod mend;
mod pass;

use crate::replica::DiskReplica;
use board::{NextAction, SavedScrubState, UnderWay};
use mend::PendingRepairs;
use pass::{Pass, PassEnd};
use ringfort_coordinator::Coordinator;
use ringfort_engine::scrub::ScrubCursor;
use ringfort_engine::{Engine, EngineError};
use ringfort_jobs::{RateLimiter, report};
use ringfort_ring::id::DiskId;
use ringfort_wire::environment::Environment;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::ScrubCounts;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use board::ScrubBoard;

/// The pace of each disk's scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubPace {
    /// The time between the starts of two passes over a disk. A pass is paced to take about three quarters of this time.
    pub every: Duration,
    /// The minimum read rate of a scheduled pass, in bytes per second.
    pub bytes_per_s_min: u64,
    /// The maximum read rate of a pass, unless a higher one was requested.
    pub bytes_per_s_max: u64,
    /// The maximum number of bytes to read in one step.
    pub piece_bytes: u64,
    /// After this long without progress, repairs are left for the next pass.
    pub patience: Duration,
}

impl Default for ScrubPace {
    fn default() -> Self {
        const MIB: u64 = 1 << 20;
        Self {
            every: Duration::from_secs(14 * 86_400),
            bytes_per_s_min: MIB,
            bytes_per_s_max: 64 * MIB,
            piece_bytes: 4 * MIB,
            patience: Duration::from_secs(60),
        }
    }
}

/// The rate of scheduled passes: enough to read all of a disk's bytes in three quarters of the interval.
fn own_rate(pace: &ScrubPace, bytes: u64) -> u64 {
    let seconds = pace.every.as_secs().saturating_mul(3) / 4;
    let max = pace.bytes_per_s_max.max(1);
    let min = pace.bytes_per_s_min.clamp(1, max);
    (bytes / seconds.max(1)).clamp(min, max)
}

/// Scrubs a node's disks, which share its settings and status.
pub(crate) struct Scrubber<'a> {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) environment: Environment,
    pub(crate) pace: ScrubPace,
    /// Whether scheduled passes end as soon as they can, so that the disks can spin down.
    pub(crate) hurries: bool,
    pub(crate) board: &'a Mutex<ScrubBoard>,
    /// Notified when an operator requests a pass.
    pub(crate) ordered: &'a Notify,
    /// Held during a pass for which an operator has set a rate. That rate is for the whole node, so the disks take turns.
    pub(crate) turn: &'a tokio::sync::Mutex<()>,
}

/// The scrub state saved on a disk. Blocks.
pub(crate) fn read_scrub_state(engine: &Engine) -> SavedScrubState {
    let kept = engine.read_note();
    let kept = kept.and_then(|bytes| postcard::from_bytes(&bytes).ok());
    kept.unwrap_or_default()
}

impl Scrubber<'_> {
    /// Scrubs a disk forever.
    pub(crate) async fn run(&self, disk: &DiskReplica) {
        /// The longest wait before the wall clock is read again, since it may have been adjusted.
        const LOOK_MS: u64 = 60_000;
        /// The longest wait while damage from the last pass remains. That damage may be repaired or deleted at any time, and the
        /// status should show this soon.
        const LOOK_AT_DAMAGE_MS: u64 = 5_000;
        /// How often damaged chunks that no other disk has are queued for repair again. The repair then checks anew whether an
        /// object needs the chunk, and if so reports the loss.
        const JUDGE_EVERY: Duration = Duration::from_secs(60);

        let mut left = PendingRepairs::default();
        let mut judged_at = Instant::now();
        loop {
            self.settle_left(disk, &mut left).await;
            if judged_at.elapsed() >= JUDGE_EVERY {
                left.judge_again(disk);
                judged_at = Instant::now();
            }

            let ordered = self.ordered.notified();
            let rests = disk.engine().is_resting() && !self.board.lock().has_order(disk.id());
            let next = match rests {
                true => NextAction::Wait(LOOK_AT_DAMAGE_MS),
                false => self.board.lock().next(disk.id(), self.environment.now_ms()),
            };

            match next {
                NextAction::Run(under_way) => {
                    left = self.scrub_disk(disk, *under_way).await;
                    judged_at = Instant::now();
                    report::pass_finished();
                }
                NextAction::Wait(ms) => {
                    // Whether an operator's request or the timeout ends the wait, the loop just checks again.
                    let look_ms = if left.left() > 0 {
                        LOOK_AT_DAMAGE_MS
                    } else {
                        LOOK_MS
                    };
                    let wait = Duration::from_millis(ms.min(look_ms));
                    let _ = tokio::time::timeout(wait, ordered).await;
                }
            }
        }
    }

    /// Checks the damaged records that the last pass could not repair (`left`). Those that have since been repaired or deleted
    /// are removed from `left`, and counted as repaired in that pass's result.
    async fn settle_left(&self, disk: &DiskReplica, left: &mut PendingRepairs) {
        let mut counts = ScrubCounts::default();
        if let Err(error) = left.settle(disk, &mut counts) {
            tracing::debug!(%error, disk = %disk.id(), "cannot tell whether damage has gone; the next scrub does");
        }
        if counts.mended > 0 {
            let kept = self.board.lock().mend_last(disk.id(), counts.mended);
            self.keep(disk, &kept).await;
        }
    }

    fn every_ms(&self) -> u64 {
        u64::try_from(self.pace.every.as_millis()).unwrap_or(u64::MAX)
    }

    /// Starts or resumes a pass, and runs it until it ends or an operator requests a new one. If it ends, returns the damaged
    /// records that it could not repair.
    async fn scrub_disk(&self, disk: &DiskReplica, under_way: UnderWay) -> PendingRepairs {
        let turn = match under_way.bytes_per_s {
            0 => None,
            _ => Some(self.turn.lock().await),
        };
        let scheduled_rate = own_rate(&self.pace, disk.engine().bytes_from(ScrubCursor::default()));
        let rate = match under_way.bytes_per_s {
            0 if under_way.pass.is_ordered || self.hurries => self.pace.bytes_per_s_max,
            0 => scheduled_rate,
            ordered => ordered,
        };
        // While clients are active, the scrub may slow down to the rate `floor`. That rate is at least `scheduled_rate`, so that
        // a pass ends in time even on a busy node.
        let floor = self
            .coordinator
            .floor_under(rate, self.pace.bytes_per_s_max)
            .max(scheduled_rate);

        let mut pass = Pass {
            scrubber: self,
            disk,
            rate: rate.max(1),
            limiter: RateLimiter::new(rate).yielding_to(self.coordinator.clients(), floor),
            mending: PendingRepairs::default(),
            under_way,
        };
        let ended = disk
            .engine()
            .holding_while_available(turn, Box::pin(pass.run()))
            .await;

        let is_superseded = matches!(ended, Ok(PassEnd::Superseded));
        if let Some(kept) = self.conclude(disk.id(), pass.under_way, ended) {
            self.keep(disk, &kept).await;
        }
        match is_superseded {
            true => PendingRepairs::default(),
            false => pass.mending,
        }
    }

    /// Records how a pass ended. Returns the state to save on the disk, or `None` if another pass has replaced this one.
    fn conclude(
        &self,
        id: DiskId,
        mut under_way: UnderWay,
        ended: Result<PassEnd, EngineError>,
    ) -> Option<SavedScrubState> {
        let mut board = self.board.lock();
        match ended {
            Ok(PassEnd::Superseded) => {
                board.give_up(id, &under_way.pass);
                return None;
            }
            Ok(PassEnd::Finished) => {
                board.end_check(id, &under_way.pass, under_way.check_complete());
                let counts = under_way.pass.counts;
                tracing::info!(
                    disk = %id,
                    records = counts.records,
                    bytes = counts.bytes,
                    found = counts.found(),
                    mended = counts.mended,
                    "finished a scrub"
                );
            }
            Err(error) => {
                tracing::warn!(%error, disk = %id, "a scrub was interrupted; trying again");
                board.end_check(id, &under_way.pass, Err(error.to_string()));
                under_way.note_failure(&error);
            }
        }

        if let Some(trouble) = &under_way.pass.trouble {
            report::error(trouble);
        }
        under_way.pass.ended_ms = self.environment.now_ms();
        Some(board.end(id, under_way.pass, self.every_ms()))
    }

    /// Saves the progress of the disk's passes. Losing it only means reading some data again.
    async fn keep(&self, disk: &DiskReplica, kept: &SavedScrubState) {
        let Ok(bytes) = postcard::to_vec(kept) else {
            return;
        };
        if let Err(error) = disk.engine().write_note(bytes).await {
            tracing::debug!(%error, disk = %disk.id(), "cannot save the progress of a scrub");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_by_itself_is_spread_over_the_time_between_bounds() {
        let pace = ScrubPace::default();
        let mib = 1 << 20;
        assert_eq!(own_rate(&pace, 0), mib);
        let ten_tb = 10_u64 << 40;
        let rate = own_rate(&pace, ten_tb);
        let days = ten_tb / rate / 86_400;
        assert_eq!(days, 10, "{rate} bytes a second");
        assert_eq!(own_rate(&pace, u64::MAX), 64 * mib);
        let hasty = ScrubPace {
            every: Duration::ZERO,
            ..pace
        };
        assert_eq!(own_rate(&hasty, 100), mib);
    }
}
