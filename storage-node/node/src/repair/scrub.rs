//! Scrub (docs/internals/design/disks.md): a node reads back everything on each of its disks, and repairs damage before a client
//! runs into it.
//!
//! A pass reads the segments in byte order, repairing each rotten record as it is found (`mend.rs`), then the anchor, then the
//! index. Finally, segments with bytes that are no longer a record are emptied and removed. A scheduled pass is spread over the
//! interval between passes. Its progress is saved on the disk, so it survives a restart.

#[cfg(test)]
mod alone;
mod board;
mod mend;

use crate::replica::DiskReplica;
use board::{NextAction, SavedScrubState, UnderWay};
use mend::{PendingRepairs, describe_unmended};
use parking_lot::Mutex;
use ringfort_coordinator::Coordinator;
use ringfort_engine::scrub::{CorruptLocation, Corruption, ScrubCursor};
use ringfort_engine::{Engine, EngineError};
use ringfort_jobs::{RateLimiter, report};
use ringfort_ring::id::DiskId;
use ringfort_wire::environment::Environment;
use ringfort_wire::message::ScrubCounts;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use board::ScrubBoard;

/// The pace of each disk's scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubPace {
    /// The time from the start of a disk's pass to the start of its next. A pass takes about three quarters of it.
    pub every: Duration,
    /// The minimum read rate of a scheduled pass, in bytes per second.
    pub bytes_per_s_min: u64,
    /// The maximum read rate of a pass, unless a higher one was requested.
    pub bytes_per_s_max: u64,
    /// Bytes read in one piece.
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

/// A disk that has not answered for this long is skipped until its next pass.
const HANGS_AFTER: Duration = Duration::from_secs(600);

fn hung() -> EngineError {
    EngineError::Io {
        what: "scrub a disk".to_owned(),
        message: "it does not answer".to_owned(),
    }
}

/// The rate of scheduled passes: enough to read all of a disk's bytes in three quarters of the interval.
fn own_rate(pace: &ScrubPace, bytes: u64) -> u64 {
    let seconds = pace.every.as_secs().saturating_mul(3) / 4;
    let max = pace.bytes_per_s_max.max(1);
    let min = pace.bytes_per_s_min.clamp(1, max);
    (bytes / seconds.max(1)).clamp(min, max)
}

/// How a pass ended, if not with an error.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PassEnd {
    Finished,
    /// A newer order takes its place.
    Superseded,
}

/// Everything that scrubs need.
pub(crate) struct Scrubber<'a> {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) environment: Environment,
    pub(crate) pace: ScrubPace,
    /// Whether scheduled passes end as soon as they can, so that the disks can spin down.
    pub(crate) hurries: bool,
    pub(crate) board: &'a Mutex<ScrubBoard>,
    /// Notified when a pass is ordered.
    pub(crate) ordered: &'a Notify,
    /// Held by a pass with a requested rate. That rate is for the whole node, so its disks take turns.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

/// The scrub state saved on a disk. Blocks.
pub(crate) fn kept_on(engine: &Engine) -> SavedScrubState {
    let kept = engine.read_note();
    let kept = kept.and_then(|bytes| postcard::from_bytes(&bytes).ok());
    kept.unwrap_or_default()
}

impl Scrubber<'_> {
    /// Scrubs a disk forever.
    pub(crate) async fn run(&self, disk: &DiskReplica) {
        /// The longest wait before the wall clock is read again, since it may have been adjusted.
        const LOOK_MS: u64 = 60_000;
        /// The same while the last pass has left damage, which may go at any time.
        const LOOK_AT_DAMAGE_MS: u64 = 5_000;
        /// How often chunks that nothing could replace are judged again.
        const JUDGE_EVERY: Duration = Duration::from_secs(60);
        let (mut left, mut judged_at) = (PendingRepairs::default(), Instant::now());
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
                    // Either an order or the timeout just means that it is time to check again.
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

    /// Counts what the last pass had left damaged, and what has been repaired or deleted since.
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

    /// Starts or resumes a pass, and runs it until it ends or is preempted. Returns the damage that a finished pass has left.
    async fn scrub_disk(&self, disk: &DiskReplica, under_way: UnderWay) -> PendingRepairs {
        let id = disk.id();
        let _turn = match under_way.bytes_per_s {
            0 => None,
            _ => Some(self.turn.lock().await),
        };
        let scheduled_rate = own_rate(&self.pace, disk.engine().bytes_from(ScrubCursor::default()));
        let rate = match under_way.bytes_per_s {
            0 if under_way.pass.is_ordered || self.hurries => self.pace.bytes_per_s_max,
            0 => scheduled_rate,
            ordered => ordered,
        };
        // A scheduled pass must end in time, however active clients are.
        let floor = self
            .coordinator
            .floor_under(rate, self.pace.bytes_per_s_max)
            .max(scheduled_rate);
        let mut pass = Pass {
            scrubber: self,
            disk,
            id,
            rate: rate.max(1),
            limiter: RateLimiter::new(rate).yielding_to(self.coordinator.clients(), floor),
            mending: PendingRepairs::default(),
            under_way,
        };
        let ended = pass.run().await;
        let is_finished = matches!(ended, Ok(PassEnd::Finished));
        if let Some(kept) = self.conclude(id, pass.under_way, ended) {
            self.keep(disk, &kept).await;
        }
        match is_finished {
            true => pass.mending,
            false => PendingRepairs::default(),
        }
    }

    /// Records on the board how a pass ended, and returns the state to save.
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
                under_way.pass.trouble = Some(error.to_string());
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
        let Ok(bytes) = postcard::to_allocvec(kept) else {
            return;
        };
        if let Err(error) = disk.engine().write_note(bytes).await {
            tracing::debug!(%error, disk = %disk.id(), "cannot save the progress of a scrub");
        }
    }
}

/// A running pass over one disk.
struct Pass<'a> {
    scrubber: &'a Scrubber<'a>,
    disk: &'a DiskReplica,
    id: DiskId,
    /// Bytes per second.
    rate: u64,
    limiter: RateLimiter,
    mending: PendingRepairs,
    under_way: UnderWay,
}

impl Pass<'_> {
    fn engine(&self) -> &Engine {
        self.disk.engine()
    }

    fn is_mending(&self) -> bool {
        self.under_way.pass.is_mending
    }

    async fn run(&mut self) -> Result<PassEnd, EngineError> {
        if self.under_way.until == 0 {
            self.under_way.until = self.engine().newest_segment();
            self.under_way.pass.bytes_expected = self.engine().bytes_from(ScrubCursor::default());
        }
        self.engine().check_writes()?;
        self.disk.recheck_lost_pieces().await;
        if self.read_segments().await? == PassEnd::Superseded {
            return Ok(PassEnd::Superseded);
        }
        let is_scanned = self.engine().scan_index_file().await?;
        if !is_scanned {
            // Records in segments whose file is gone, if there are any.
            let lost = self.engine().live_in(Vec::new()).await?;
            self.found(lost).await?;
        }
        self.check_anchor().await?;
        let doubt = self.read_index(is_scanned).await?;
        let mut pinned = 0;
        if self.is_mending() {
            self.await_mended().await?;
            self.mending.report_rows(&self.scrubber.coordinator);
            pinned = self.leave_bad_segments().await?;
        }
        if let Some(why) = doubt {
            self.under_way.pass.trouble = Some(if self.is_mending() {
                // Last of all: it closes the disk for writes, and the next start needs intact segments to rebuild from.
                self.engine().doubt_index(&why);
                format!("the index may be damaged, and the next start rebuilds it: {why}")
            } else {
                format!("the index is damaged: {why}")
            });
        }
        let left = self.under_way.pass.counts.unmended();
        if left > 0 && self.is_mending() && self.under_way.pass.trouble.is_none() {
            let unrecoverable = self.mending.unrecoverable(self.disk).len() as u64;
            self.under_way.pass.trouble = Some(describe_unmended(left, unrecoverable, pinned));
        }
        Ok(PassEnd::Finished)
    }

    fn show(&self) {
        let pass = &self.under_way.pass;
        let total = pass.bytes_expected.max(pass.counts.bytes);
        report::progress(pass.counts.bytes, Some(total), "bytes read");
        let mut board = self.scrubber.board.lock();
        board.show(self.id, &self.under_way.pass);
    }

    /// Waits until this many bytes are within the pass's pace.
    async fn pace(&self, bytes: u64) {
        self.engine().note_use();
        ringfort_engine::budget::next_turn().await;
        self.limiter
            .take(usize::try_from(bytes).unwrap_or(usize::MAX))
            .await;
    }

    fn piece_bytes(&self, most: u64) -> u64 {
        self.limiter
            .piece(usize::try_from(most).unwrap_or(usize::MAX)) as u64
    }

    async fn read_segments(&mut self) -> Result<PassEnd, EngineError> {
        /// At most this many bytes are read again after a restart.
        const KEEP_EVERY_BYTES: u64 = 256 << 20;
        let mut read_since_kept = 0_u64;
        let mut bad_places: Vec<CorruptLocation> = Vec::new();
        let mut cursor = Some(self.under_way.cursor());
        while let Some(at) = cursor {
            if self.scrubber.board.lock().has_order(self.id) {
                return Ok(PassEnd::Superseded);
            }
            let piece_bytes = match self.engine().does_seek() {
                // Smaller pieces would spend the budget on seeks.
                true => self.scrubber.pace.piece_bytes,
                false => self.piece_bytes(self.scrubber.pace.piece_bytes),
            };
            let piece = self
                .engine()
                .scrub_piece(at, self.under_way.until, piece_bytes);
            // A hung disk must not keep its turn for ever.
            let piece = tokio::time::timeout(HANGS_AFTER, piece).await;
            let piece = piece.unwrap_or_else(|_| Err(hung()))?;
            self.under_way.pass.counts.records += piece.records;
            self.under_way.pass.counts.bytes += piece.bytes;
            bad_places.extend(piece.bad_places);
            self.found(piece.rotten).await?;
            cursor = piece.next;
            let is_segment_read = cursor.is_none_or(|next| next.segment != at.segment);
            // A segment's bad places are judged together, once all of it has been read.
            if is_segment_read && !bad_places.is_empty() {
                self.judge(std::mem::take(&mut bad_places)).await?;
            }
            if self.mending.left() > 0 {
                self.mending
                    .settle(self.disk, &mut self.under_way.pass.counts)?;
            }
            if let Some(next) = cursor {
                self.under_way.at = (next.segment, next.offset);
            }
            self.show();
            read_since_kept += piece.bytes;
            if read_since_kept >= KEEP_EVERY_BYTES
                && self.is_quiet(&bad_places)
                && !self.under_way.pass.is_ordered
            {
                read_since_kept = 0;
                let kept = self
                    .scrubber
                    .board
                    .lock()
                    .kept_with(self.id, &self.under_way);
                self.scrubber.keep(self.disk, &kept).await;
            }
            self.pace(piece.bytes).await;
        }
        Ok(PassEnd::Finished)
    }

    /// A restart forgets damage that is not repaired yet, so the position is not saved while there is any.
    fn is_quiet(&self, bad_places: &[CorruptLocation]) -> bool {
        bad_places.is_empty() && self.mending.left() == 0
    }

    /// Handles bytes of a segment that are not a record. Live records in them are reported as damaged. A place that held nothing
    /// live is counted separately, and counts as repaired once the segment is gone.
    async fn judge(&mut self, places: Vec<CorruptLocation>) -> Result<(), EngineError> {
        for place in &places {
            tracing::warn!(
                disk = %self.id,
                segment = place.segment,
                from = place.from,
                to = place.to,
                "part of a segment is not a valid record"
            );
        }
        let rotten = self.engine().live_in(places.clone()).await?;
        for place in &places {
            let held_nothing = !rotten.iter().any(|rotten| rotten.lies_in(place));
            self.under_way.pass.counts.bad_places += u64::from(held_nothing);
            self.under_way
                .bad_segments
                .push((place.segment, u64::from(held_nothing)));
        }
        self.found(rotten).await
    }

    /// Notes damaged records, and tries to repair them at once.
    async fn found(&mut self, rotten: Vec<Corruption>) -> Result<(), EngineError> {
        let counts = &mut self.under_way.pass.counts;
        let is_news = self.mending.take_in(rotten, counts);
        if is_news && self.is_mending() {
            self.mending
                .run(self.disk, &self.scrubber.coordinator)
                .await?;
        }
        Ok(())
    }

    async fn check_anchor(&mut self) -> Result<(), EngineError> {
        if self.engine().check_anchor(self.is_mending()).await? {
            tracing::warn!(disk = %self.id, "a slot of the anchor is damaged");
            self.under_way.pass.counts.bad_places += 1;
            self.under_way.pass.counts.mended += u64::from(self.is_mending());
        }
        Ok(())
    }

    /// Reads the index, and returns a description of any damage that was not repaired. If its file `is_scanned`, the walk
    /// only adds the sums, at a seek for each page, and ends when clients come.
    async fn read_index(&mut self, is_scanned: bool) -> Result<Option<String>, EngineError> {
        // Not at the slower rate, because the walk holds a snapshot of the index.
        let rate = Some(self.rate.max(self.scrubber.pace.bytes_per_s_max));
        let clients = async {
            while !self.scrubber.coordinator.clients().are_active() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        let wrong = tokio::select! {
            biased;
            () = clients, if is_scanned => None,
            wrong = self.engine().walk_index(rate) => wrong?,
        };
        let Some(wrong) = wrong else {
            return Ok(None);
        };
        tracing::warn!(disk = %self.id, wrong, "the index is damaged");
        self.under_way.pass.counts.bad_places += 1;
        if !self.is_mending() {
            return Ok(Some(wrong));
        }
        match self.engine().renew_index(rate).await {
            Ok(()) => {}
            Err(EngineError::Corrupt { what, .. }) => return Ok(Some(what)),
            Err(error) => return Err(error),
        }
        if let Some(still) = self.engine().walk_index(rate).await? {
            return Ok(Some(still));
        }
        self.under_way.pass.counts.mended += 1;
        Ok(None)
    }

    /// Waits until everything found is repaired, or until there has been no progress for a long time.
    async fn await_mended(&mut self) -> Result<(), EngineError> {
        const LOOK: Duration = Duration::from_millis(250);
        const TRY_AGAIN: Duration = Duration::from_secs(5);
        let (mut last, mut progress, mut tried) =
            (self.mending.left(), Instant::now(), Instant::now());
        loop {
            self.mending
                .settle(self.disk, &mut self.under_way.pass.counts)?;
            self.show();
            let left = self.mending.left();
            if left == 0 {
                return Ok(());
            }
            if left < last {
                (last, progress) = (left, Instant::now());
            }
            if left == self.mending.unrecoverable(self.disk).len() {
                tracing::error!(disk = %self.id, left, "no other disk has a copy of some damaged chunks");
                return Ok(());
            }
            if progress.elapsed() >= self.scrubber.pace.patience {
                tracing::error!(disk = %self.id, left, "cannot repair damaged records yet; the next scrub tries again");
                return Ok(());
            }
            if tried.elapsed() >= TRY_AGAIN {
                self.mending
                    .run(self.disk, &self.scrubber.coordinator)
                    .await?;
                tried = Instant::now();
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Empties and removes the segments that contain unidentifiable bytes, so that no later start runs into them. Returns
    /// how many such places stay because their segment also holds a damaged chunk that no other disk has.
    async fn leave_bad_segments(&mut self) -> Result<u64, EngineError> {
        const PIECE_BYTES: u64 = 16 << 20;
        /// Give up on emptying the segments after this many pieces without progress.
        const IDLE_MAX: u32 = 3;
        let counts = self.under_way.pass.counts;
        if counts.found() > 0 {
            // Make log replay start after the damage, whatever happens to the segments.
            self.engine().checkpoint().await?;
        }
        let bad_segments = std::mem::take(&mut self.under_way.bad_segments);
        let numbers: BTreeSet<u64> = bad_segments.iter().map(|(number, _)| *number).collect();
        let numbers: Vec<u64> = numbers.into_iter().collect();
        self.engine().leave_segments(&numbers).await?;
        let mut idle = 0;
        while self.engine().segments_left(&numbers) > 0 && idle < IDLE_MAX {
            let report = self
                .engine()
                .compact_once(self.piece_bytes(PIECE_BYTES))
                .await?;
            // Repeating a segment's removals takes pieces that neither copy nor free anything.
            let is_busy = report.has_more || report.bytes_copied + report.bytes_freed > 0;
            idle = if is_busy { 0 } else { idle + 1 };
            self.show();
            self.pace(report.bytes_copied).await;
        }
        let unrecoverable = self.mending.unrecoverable(self.disk);
        let (mut pinned, mut stuck) = (0, BTreeSet::new());
        for (number, places) in bad_segments {
            if self.engine().segments_left(&[number]) == 0 {
                self.under_way.pass.counts.mended += places;
            } else if unrecoverable.iter().any(|chunk| chunk.segment() == number) {
                pinned += places;
            } else {
                stuck.insert(number);
            }
        }
        if !stuck.is_empty() {
            let left = stuck.len();
            self.under_way.pass.trouble =
                Some(format!("{left} damaged segments could not be emptied yet"));
        }
        Ok(pinned)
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
