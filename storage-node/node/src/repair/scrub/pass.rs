//! One scrub of one disk: it checks the log's segments, the anchor (a small file of the disk's metadata) and the index.

use super::Scrubber;
use super::board::UnderWay;
use super::mend::PendingRepairs;
use crate::replica::DiskReplica;
use ringfort_engine::scrub::{CorruptLocation, Corruption, ScrubBatch, ScrubCursor};
use ringfort_engine::{Engine, EngineError};
use ringfort_jobs::{RateLimiter, report};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A disk that has not answered for this long is skipped until its next pass.
const HANGS_AFTER: Duration = Duration::from_secs(600);

fn hung() -> EngineError {
    EngineError::Io {
        what: "scrub a disk".to_owned(),
        message: "it does not answer".to_owned(),
    }
}

/// How a pass ended, if not with an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PassEnd {
    Finished,
    /// An operator has requested a new pass, which replaces this one.
    Superseded,
}

/// A running pass over one disk.
pub(super) struct Pass<'a> {
    pub(super) scrubber: &'a Scrubber<'a>,
    pub(super) disk: &'a DiskReplica,
    /// The read rate of this pass, in bytes per second.
    pub(super) rate: u64,
    pub(super) limiter: RateLimiter,
    pub(super) mending: PendingRepairs,
    pub(super) under_way: UnderWay,
}

impl Pass<'_> {
    fn engine(&self) -> &Engine {
        self.disk.engine()
    }

    fn is_mending(&self) -> bool {
        self.under_way.pass.is_mending
    }

    /// Whether the disk is in service, but has no partition.
    fn is_spare(&self) -> bool {
        let id = self.disk.id();
        self.scrubber.coordinator.layout().is_some_and(|layout| {
            let is_in_service = layout
                .disk(id)
                .is_some_and(|(_, it)| !layout.is_disk_out(it));
            is_in_service && !layout.has_partitions(id)
        })
    }

    pub(super) async fn run(&mut self) -> Result<PassEnd, EngineError> {
        // A disk that is to come back in may have had a failed fsync. The page cache then holds bytes that the device lacks.
        let is_check = self.scrubber.board.lock().has_check(self.disk.id());
        let _bypass = is_check.then(|| self.engine().bypass_cache());

        if self.under_way.until == 0 {
            self.under_way.until = self.engine().newest_segment();
            self.under_way.pass.bytes_expected = self.engine().bytes_from(ScrubCursor::default());
        }
        self.engine().check_writes()?;
        if self.under_way.pass.is_ordered {
            self.engine().retry_bad_sectors();
        }
        self.disk.recheck_lost_pieces().await;

        if self.read_segments().await? == PassEnd::Superseded {
            return Ok(PassEnd::Superseded);
        }

        let scanned = self.engine().scan_index_file().await;
        let is_scanned = self.tolerate(scanned) && !is_check;
        if !is_scanned {
            // Find the live records whose segment file is missing, if there are any.
            self.judge(Vec::new()).await;
        }
        self.check_anchor().await;
        let walked = self.read_index(is_scanned).await;
        let doubt = self.tolerate(walked);

        let mut pinned = 0;
        if self.is_mending() {
            self.await_mended().await;
            self.mending.report_rows(&self.scrubber.coordinator);
            let left = self.leave_bad_segments().await;
            pinned = self.tolerate(left);
        }

        if let Some(why) = doubt {
            self.under_way.pass.trouble = Some(if self.is_mending() {
                // Mark the index as damaged, so that the next start rebuilds it from the log segments. This step comes last,
                // because the disk accepts no writes afterwards, and the segments have to be repaired first.
                self.engine().doubt_index(&why);
                format!("the index may be damaged, and the next start rebuilds it: {why}")
            } else {
                format!("the index is damaged: {why}")
            });
        }

        let left = self.under_way.pass.counts.unmended();
        if left > 0 && self.is_mending() && self.under_way.pass.trouble.is_none() {
            self.under_way.pass.trouble = Some(self.mending.describe(self.disk, left, pinned));
        }
        Ok(PassEnd::Finished)
    }

    /// Returns the result of a step. If the step has failed, marks the pass as incomplete and returns an empty result, so that the
    /// rest of the disk is still scrubbed.
    fn tolerate<T: Default>(&mut self, step: Result<T, EngineError>) -> T {
        step.unwrap_or_else(|error| {
            if self.under_way.pass.trouble.is_none() {
                tracing::warn!(%error, disk = %self.disk.id(), "a scrub skips a step; the next scrub tries it again");
            }
            self.under_way.note_failure(&error);
            T::default()
        })
    }

    fn show(&self) {
        let pass = &self.under_way.pass;
        let total = pass.bytes_expected.max(pass.counts.bytes);
        report::progress(pass.counts.bytes, Some(total), "bytes read");
        let mut board = self.scrubber.board.lock();
        board.show(self.disk.id(), &self.under_way.pass);
    }

    /// Waits until the pass may continue after reading or copying `bytes`, given its rate limit and its share of the disk's time.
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
        /// Progress is saved after this many bytes, which limits how much is read again after a restart.
        const KEEP_EVERY_BYTES: u64 = 256 << 20;

        let mut read_since_kept = 0_u64;
        let mut bad_places: Vec<CorruptLocation> = Vec::new();
        let mut cursor = Some(self.under_way.cursor());
        while let Some(at) = cursor {
            if self.scrubber.board.lock().has_order(self.disk.id()) {
                return Ok(PassEnd::Superseded);
            }

            let piece_bytes = match self.engine().does_seek() {
                // On a spinning disk, smaller reads would waste the scrub's share of disk time on seeks.
                true => self.scrubber.pace.piece_bytes,
                false => self.piece_bytes(self.scrubber.pace.piece_bytes),
            };
            let piece = self.read_piece(at, piece_bytes).await?;

            self.under_way.pass.counts.records += piece.records;
            self.under_way.pass.counts.bytes += piece.bytes;
            bad_places.extend(piece.bad_places);
            self.found(piece.rotten).await;

            cursor = piece.next;
            let is_segment_read = cursor.is_none_or(|next| next.segment != at.segment);
            // Handle a segment's damaged ranges together, once the whole segment has been read.
            if is_segment_read && !bad_places.is_empty() {
                self.judge(std::mem::take(&mut bad_places)).await;
            }
            self.settle();

            if let Some(next) = cursor {
                self.under_way.at = (next.segment, next.offset);
            }
            self.show();
            read_since_kept += piece.bytes;
            if read_since_kept >= KEEP_EVERY_BYTES
                && self.is_all_repaired(&bad_places)
                && !self.under_way.pass.is_ordered
            {
                read_since_kept = 0;
                let kept = self
                    .scrubber
                    .board
                    .lock()
                    .kept_with(self.disk.id(), &self.under_way);
                self.scrubber.keep(self.disk, &kept).await;
            }

            self.pace(piece.bytes).await;
        }
        Ok(PassEnd::Finished)
    }

    /// Reads the next piece of the log, or skips the rest of its segment if that fails. Returns an error only if the disk hangs.
    async fn read_piece(&mut self, at: ScrubCursor, bytes: u64) -> Result<ScrubBatch, EngineError> {
        let engine = self.disk.engine();
        let mut reading = std::pin::pin!(engine.scrub_piece(at, self.under_way.until, bytes));
        let read = loop {
            match tokio::time::timeout(HANGS_AFTER, &mut reading).await {
                Ok(read) => break read,
                // Give up on a hung disk, because the node's other disks may be waiting for their turn to be scrubbed.
                Err(_) if engine.unavailable().is_some() => return Err(hung()),
                // A long run of bad sectors is slow, but each read returns.
                Err(_) => {}
            }
        };
        let next = read
            .as_ref()
            .map_or_else(|_| engine.skip_segment(at), |piece| piece.next);
        Ok(ScrubBatch {
            next,
            ..self.tolerate(read)
        })
    }

    /// Whether all damage found so far is repaired.
    ///
    /// The pass may save its position only if this is true. The list of damage is kept only in memory. After a restart, the pass
    /// would resume beyond the unrepaired damage and miss it.
    fn is_all_repaired(&self, bad_places: &[CorruptLocation]) -> bool {
        bad_places.is_empty() && self.mending.left() == 0
    }

    /// Handles byte ranges of a log segment that cannot be parsed.
    ///
    /// Any live records in such a range are treated as damaged. A range without live records is counted in `bad_places` instead.
    /// That range counts as repaired once its segment is removed.
    async fn judge(&mut self, places: Vec<CorruptLocation>) {
        for place in &places {
            tracing::warn!(
                disk = %self.disk.id(),
                segment = place.segment,
                from = place.from,
                to = place.to,
                "part of a segment is not a valid record"
            );
        }
        let rotten = self.engine().live_in(places.clone()).await;
        let rotten = self.tolerate(rotten);
        for place in &places {
            let held_nothing = !rotten.iter().any(|rotten| rotten.lies_in(place));
            self.under_way.pass.counts.bad_places += u64::from(held_nothing);
            self.under_way
                .bad_segments
                .push((place.segment, u64::from(held_nothing)));
        }
        self.found(rotten).await;
    }

    /// Notes damaged records, and tries to repair them at once.
    async fn found(&mut self, rotten: Vec<Corruption>) {
        let counts = &mut self.under_way.pass.counts;
        let is_news = self.mending.take_in(rotten, counts);
        if is_news && self.is_mending() {
            self.mend().await;
        }
    }

    async fn mend(&mut self) {
        let tried = self
            .mending
            .run(self.disk, &self.scrubber.coordinator)
            .await;
        self.tolerate(tried);
    }

    fn settle(&mut self) {
        let settled = self
            .mending
            .settle(self.disk, &mut self.under_way.pass.counts);
        self.tolerate(settled);
    }

    async fn check_anchor(&mut self) {
        // Writing the catalog's second copy anew costs no more than checking it.
        self.engine().refresh_catalog_copy();
        let is_damaged = self.engine().check_anchor(self.is_mending()).await;
        if self.tolerate(is_damaged) {
            tracing::warn!(disk = %self.disk.id(), "a slot of the anchor is damaged");
            self.under_way.pass.counts.bad_places += 1;
            self.under_way.pass.counts.mended += u64::from(self.is_mending());
        }
    }

    /// Walks the index to check it, and returns a description of any damage that was not repaired.
    ///
    /// `is_scanned` means that the checksums of the index file's blocks have already been verified. The walk then adds little,
    /// and costs a seek per page. So with `is_scanned`, the walk stops as soon as clients are active.
    async fn read_index(&mut self, is_scanned: bool) -> Result<Option<String>, EngineError> {
        // Walk at the full rate even in a slow pass. The walk holds a snapshot of the index, and the index file may grow until
        // that snapshot is released.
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

        tracing::warn!(disk = %self.disk.id(), wrong, "the index is damaged");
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
    async fn await_mended(&mut self) {
        const LOOK: Duration = Duration::from_millis(250);
        const TRY_AGAIN: Duration = Duration::from_secs(5);

        let mut last = self.mending.left();
        let mut progress = Instant::now();
        let mut tried = Instant::now();
        loop {
            self.settle();
            self.show();

            let left = self.mending.left();
            if left == 0 {
                return;
            }
            if left < last {
                last = left;
                progress = Instant::now();
            }
            if left == self.mending.unrecoverable(self.disk).len() {
                tracing::error!(disk = %self.disk.id(), left, "no other disk has a copy of some damaged records");
                return;
            }
            if progress.elapsed() >= self.scrubber.pace.patience {
                tracing::error!(disk = %self.disk.id(), left, "cannot repair damaged records yet; the next scrub tries again");
                return;
            }

            if tried.elapsed() >= TRY_AGAIN {
                self.mend().await;
                tried = Instant::now();
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Empties and removes the log segments that contain unparseable byte ranges, so that a restart does not run into those
    /// ranges.
    ///
    /// A segment has to stay if it holds the only copy of a chunk, and that copy is damaged. Returns the number of unparseable
    /// ranges that remain in such segments, counting only those that held no live records.
    async fn leave_bad_segments(&mut self) -> Result<u64, EngineError> {
        const PIECE_BYTES: u64 = 16 << 20;
        /// Give up on emptying the segments after this many steps of compaction without progress.
        const IDLE_MAX: u32 = 3;

        let counts = self.under_way.pass.counts;
        if counts.found() > 0 {
            // Write a checkpoint, so that the next start does not replay the damaged part of the log even if its segments cannot
            // be removed.
            self.engine().checkpoint().await?;
        }

        let bad_segments = std::mem::take(&mut self.under_way.bad_segments);
        let numbers: BTreeSet<u64> = bad_segments.iter().map(|(number, _)| *number).collect();
        let numbers: Vec<u64> = numbers.into_iter().collect();
        self.mending
            .record_losses(&self.scrubber.coordinator, &numbers)
            .await;
        self.engine().set_spare(self.is_spare());
        self.engine().leave_segments(&numbers).await?;
        let mut idle = 0;
        while self.engine().segments_left(&numbers) > 0 && idle < IDLE_MAX {
            let report = self
                .engine()
                .compact_once(self.piece_bytes(PIECE_BYTES))
                .await;
            let report = self.tolerate(report);
            // Check `has_more` too, because a step that only copies a segment's deletion records reports zero bytes despite
            // making progress.
            let is_busy = report.has_more || report.bytes_copied + report.bytes_freed > 0;
            idle = if is_busy { 0 } else { idle + 1 };
            self.show();
            self.pace(report.bytes_copied).await;
        }
        self.engine().set_spare(false);

        let unrecoverable = self.mending.unrecoverable(self.disk);
        let mut pinned = 0;
        let mut stuck = BTreeSet::new();
        for (number, places) in bad_segments {
            if self.engine().segments_left(&[number]) == 0 {
                self.under_way.pass.counts.mended += places;
            } else if unrecoverable.iter().any(|chunk| chunk.segment() == number) {
                pinned += places;
            } else if !self.mending.has_any_in(number) {
                stuck.insert(number);
            }
        }
        if !stuck.is_empty() && self.under_way.pass.trouble.is_none() {
            let left = stuck.len();
            self.under_way.pass.trouble =
                Some(format!("{left} damaged segments could not be emptied yet"));
        }
        Ok(pinned)
    }
}
