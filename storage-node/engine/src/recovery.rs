//! Recovers a disk at startup, whether it stopped cleanly, crashed or was damaged.
//!
//! Recovery first finds the *known-synced position*, up to which the log is certainly durable. The anchor file stores such a
//! position, along with the disk id and the promise horizon. The checkpoint may prove a later position. So may a record, because
//! each record stores how far the log was synced before its commit.
//!
//! Next, recovery verifies every record after the checkpoint. Bad bytes before the known-synced position are damage,
//! called *rot*. Bad bytes after that position are an interrupted write, called a *tear*. The log is cut at the tear.
//!
//! Cutting at a tear loses no acknowledged write. Only one commit is written at a time, so any records after the tear belong to
//! the same unfinished commit. A record of a later commit would have proved that the bad bytes were synced.
//!
//! Rot in the very last commit looks like a tear, unless the anchor file or the checkpoint covers that commit. An idle writer
//! therefore updates the anchor file promptly.
//!
//! Recovery then closes the old segments. Intact records after the known-synced position may exist only in the page cache. They
//! are therefore appended to a new segment and synced before they enter the index. On a full disk, they are rewritten in place
//! instead (`tail.rs`).
//!
//! Finally, recovery works out what each rotten record held, from the record's own fields or from the index. If that fails for
//! any record, the disk must not vote as the same replica again (`holes.rs`).
//!
//! These steps can be repeated after a crash at any point. A rebuild of the index takes the same steps, starting at the first
//! segment. At its end, it corrects for removal records that compaction has reordered (`removals.rs`), and replaces the old
//! index (`rebuild.rs`).

mod alone;
mod holes;
mod load;
pub(crate) mod missing;
pub(crate) mod postponed;
mod rebuild;
mod removals;
mod reread;
mod rot;
mod stored;
mod survey;
mod tail;

use super::checkpoint::Checkpointer;
use super::index::facts::SegmentEntry;
use super::queue::WriteQueue;
use super::segment::file::{HEADER_LEN, SegmentFile, segment_name};
use super::segment::location::Position;
use super::segment::record_format::{COMMIT_ALIGN, Entry, record_len};
use super::segment::scan::Record;
use super::segment::writer::{Writer, write_end_marker};
use super::store::{ApplyOutcome, DOUBT_NAME, DurableRecord, Store};
use super::types::{EngineError, EngineOptions, PartitionFacts, RecoveryReport};
use crate::disk::watchdog::Watchdog;
use crate::disk::{Disk, is_full};
use crate::index::redb_index::RENEWED_NAME;
use crate::pin::remove_if_there;
use crate::scrub::CorruptLocation;
use crate::store::prefetch::PrefetchingScanner;
use rebuild::{OldIndex, Rebuild};
use removals::{ContestedKeys, Removals};
use reread::Log;
use ringfort_ring::id::PartitionId;
use rot::lost_partitions;
use std::io;
use std::sync::Arc;
use survey::LogSummary;
pub(crate) use survey::wiped_after;
use tail::TailRecord;

/// The parts of an opened engine.
#[derive(Debug)]
pub(crate) struct RecoveredEngine {
    pub store: Arc<Store>,
    pub queue: Arc<WriteQueue>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub writer: Writer,
    pub report: RecoveryReport,
}

pub(crate) fn io_failure(what: &str) -> impl Fn(io::Error) -> EngineError {
    let what = what.to_owned();
    move |error| EngineError::io(what.clone(), error.to_string())
}

/// Like [`io_failure`], but tells a lack of space apart.
fn write_failure(what: &str) -> impl Fn(io::Error) -> EngineError {
    let other = io_failure(what);
    move |error| match is_full(&error) {
        true => EngineError::Full,
        false => other(error),
    }
}

fn lost(what: String, place: String) -> EngineError {
    EngineError::Corrupt {
        what: format!("{what}: the identity of this disk is lost"),
        place: format!(
            "{place}. Put the file back if you can. If no other replica has the data, stop every node, and run `ringfort cluster restore --pin none` on each; for a backup, leave out --pin"
        ),
    }
}

/// Opens a disk. If the index must be rebuilt, `rebuild` says why.
pub(crate) fn open(
    disk: &Arc<dyn Disk>,
    watchdog: &Arc<Watchdog>,
    options: &EngineOptions,
    rebuild: Option<String>,
) -> Result<RecoveredEngine, EngineError> {
    let names = disk.list().map_err(io_failure("list the data folder"))?;
    let is_in_doubt = names.iter().any(|name| name == DOUBT_NAME);
    let noted = is_in_doubt.then(|| "an earlier run noted that it may be damaged".to_owned());
    let mut rebuild = rebuild.or(noted).map(|why| Rebuild { why, is_in_doubt });
    let mut is_index_kept = false;

    // At worst, a requested rebuild gives way to the old index, which then turns out to be damaged too.
    loop {
        let begun = Recovery::begin(disk, watchdog, options, rebuild.as_ref());
        rebuild = match begun.and_then(Recovery::finish) {
            Ok(mut opened) => {
                opened.report.is_index_kept = is_index_kept && rebuild.is_none();
                return Ok(opened);
            }
            Err(Stop::Failed(EngineError::Full)) if rebuild.is_none() => {
                return match Recovery::begin(disk, watchdog, options, None) {
                    Ok(recovery) => recovery.postpone(),
                    Err(Stop::Failed(error)) => Err(error),
                    Err(Stop::Doubt(_) | Stop::KeepIndex) => Err(EngineError::Full),
                };
            }
            Err(Stop::Failed(error)) => return Err(error),
            Err(Stop::KeepIndex) => {
                is_index_kept = true;
                None
            }
            Err(Stop::Doubt(why)) if rebuild.is_none() => {
                tracing::warn!(doubt = why, "rebuilding the index from the segments");
                let is_in_doubt = true;
                Some(Rebuild { why, is_in_doubt })
            }
            Err(Stop::Doubt(why)) => {
                return Err(io_failure("rebuild the index")(io::Error::other(why)));
            }
        };
    }
}

/// Why one attempt to open a disk has stopped.
#[derive(derive_more::From)]
enum Stop {
    /// The index cannot be trusted, for this reason.
    Doubt(String),
    /// A rebuild has found damage, about which the old index knows more than the log.
    KeepIndex,
    #[from]
    Failed(EngineError),
}

struct Recovery {
    store: Arc<Store>,
    queue: Arc<WriteQueue>,
    checkpointer: Arc<Checkpointer>,
    /// Where replay begins.
    from: Position,
    is_rebuild: bool,
    old_index: OldIndex,
    /// Whether a requested rebuild cannot see the old index, because that has moved to another folder.
    is_index_away: bool,
    /// The holes that earlier starts have handled.
    listed_holes: Vec<CorruptLocation>,
    /// Segments that the index lists but whose files are missing.
    missing: Vec<(u64, SegmentEntry)>,
    /// Tracks which corrupt records hold a row or chunk that was deleted later, and therefore need no repair.
    removals: Removals,
    /// The keys for which replaying in log order may pick the wrong row. A rebuild revisits them at the end.
    contested: ContestedKeys,
    /// Whether this disk must stop voting in all its partitions, and join them again as a new replica.
    gives_up_all: bool,
    /// Whether recovery has found damage that it has not recorded on disk yet. Damage is recorded at the end of recovery.
    ///
    /// While this is set, replay writes no checkpoint. After a crash, the next replay would begin at that checkpoint and miss the
    /// damage. A rebuild of the index is exempt, because an interrupted rebuild starts over.
    has_unrecorded_damage: bool,
    /// Whether the inventory must be rewritten at the end of recovery. The inventory is the file that lists the needed segments.
    /// It is outdated if the list is empty or names a missing segment.
    ///
    /// The rewrite drops the missing segments from the list, so it must wait until recovery has recorded their loss. Otherwise, a
    /// crash in between would leave no trace of them.
    is_inventory_outdated: bool,
    report: RecoveryReport,
}

impl Recovery {
    /// Replays the log after the last checkpoint, and returns the parts of the opened engine.
    fn finish(mut self) -> Result<RecoveredEngine, Stop> {
        match self.run() {
            Ok(writer) => Ok(RecoveredEngine {
                store: self.store,
                queue: self.queue,
                checkpointer: self.checkpointer,
                writer,
                report: self.report,
            }),
            Err(stop) => {
                let doubt = self.store.index_doubt.lock().clone();
                let folder = self.store.index.place().folder;
                drop(self);
                if let Err(error) = remove_if_there(&*folder, RENEWED_NAME) {
                    tracing::warn!(%error, "cannot remove an unfinished index; the next start does");
                }
                Err(doubt.map_or(stop, Stop::Doubt))
            }
        }
    }

    fn segments_to_replay(&self) -> Vec<Arc<SegmentFile>> {
        let state = self.store.state.read();
        let above = state.segments.range(self.from.segment..);
        above.map(|(_, it)| Arc::clone(&it.file)).collect()
    }

    fn has_found_damage(&self, survey: &LogSummary) -> bool {
        !survey.bad_payloads.is_empty() || !self.missing.is_empty() || self.gives_up_all
    }

    fn run(&mut self) -> Result<Writer, Stop> {
        let segments = self.segments_to_replay();
        let mut survey = self.survey(&segments)?;
        if self.mend_flipped_bits(&survey)? {
            survey = self.survey(&segments)?;
        }
        let cut = self.judge(&segments, &mut survey)?;
        self.report_new_holes(&survey);
        if self.must_keep_index(&survey) {
            return Err(Stop::KeepIndex);
        }
        survey.copied = self.copies_of_damage(&survey);
        self.warn_of_losses(cut);
        *self.store.synced.lock() = survey.known;
        self.has_unrecorded_damage = self.has_found_damage(&survey);

        // An ordinary replay may write checkpoints, which rely on the run id and on closed segments. A rebuild changes neither
        // until it has replayed the log, so that an interruption leaves the disk as it was.
        if !self.is_rebuild {
            self.record_run()?;
            self.close_segments(&segments, &survey, cut)?;
            self.recount_returned()?;
            self.note_lost_removals();
        }
        let tail = self.replay(&segments, &survey, cut)?;
        self.name_rot(&survey)?;
        if self.is_rebuild {
            self.check_index_not_needed()?;
            self.record_run()?;
            self.close_segments(&segments, &survey, cut)?;
        }

        let mut facts = self.name_missing()?;
        facts.extend(self.rescue_catalog(&survey)?);
        if self.gives_up_all {
            facts.extend(self.end_all_identities(&survey));
        }
        facts.extend(self.identities_ended());

        let mut writer = Writer::new(
            Arc::clone(&self.store),
            Arc::clone(&self.queue),
            Arc::clone(&self.checkpointer),
        );
        self.settle(&tail, facts, &mut writer)?;
        self.name_rotten_links(&survey)?;
        self.name_links_into(&survey.holes)?;
        self.conclude(&survey)?;
        Ok(writer)
    }

    /// Names the missing files, and the place where the log is about to be cut.
    fn warn_of_losses(&self, cut: Option<Position>) {
        let disk = self.store.disk_id;
        for &number in &self.report.missing_segments {
            tracing::warn!(
                %disk, file = %segment_name(number),
                "a segment file is missing: if you still have it, stop the process and put it back"
            );
        }
        if let Some(cut) = cut {
            tracing::warn!(
                %disk, file = %segment_name(cut.segment), offset = cut.offset,
                "cutting off the unreadable end of the log. A crash during a write causes this, and loses nothing that was \
                 acknowledged. If the cause is damage instead, this disk loses its last writes"
            );
        }
    }

    /// Updates the files beside the log. That erases the evidence of damage, so the log must have recorded its consequences.
    fn conclude(&mut self, survey: &LogSummary) -> Result<(), EngineError> {
        let horizon = self.store.anchor.lock().facts.horizon;
        self.store.write_anchor(horizon)?;
        self.list_holes(&[])?;
        if self.report.index_rebuilt.is_some() {
            self.end_rebuild()?;
        } else if !survey.holes.is_empty() {
            // Later starts then skip the holes.
            self.checkpoint_unless_full()?;
        }
        if !survey.healed.is_empty() {
            self.list_holes(&survey.healed)?;
        }
        if self.is_inventory_outdated
            || self.report.index_rebuilt.is_some()
            || !self.report.missing_segments.is_empty()
        {
            self.store.update_inventory()?;
        }
        self.note_losses();
        Ok(())
    }

    /// Tells compaction and the report what this start and earlier ones have found lost. Writes nothing.
    fn note_losses(&mut self) {
        self.store.state.write().schedule_lost_removals(0);
        self.protect_holes();
        self.report.lost_partitions = lost_partitions(&self.store);
    }

    /// Durably truncates and closes the segments that a crash left open, before anything new is appended.
    fn close_segments(
        &self,
        segments: &[Arc<SegmentFile>],
        survey: &LogSummary,
        cut: Option<Position>,
    ) -> Result<(), EngineError> {
        // A killed process may have left files whose names are not durable yet. Sync them now: a new segment refers to its
        // predecessor, so a power loss must not keep the new one and lose the predecessor.
        let synced = self.store.disk.sync_directory();
        synced.map_err(io_failure("sync the data folder"))?;

        for segment in segments {
            let (mut end, mut is_closed) = survey
                .ends
                .get(&segment.number)
                .copied()
                .unwrap_or((HEADER_LEN, false));
            if is_closed && segment.number >= survey.known.segment {
                // Nothing proves that this end marker was synced: a killed process may have left it only in the page cache. Later
                // appends rely on it, so rewrite it.
                end -= record_len(0, 0);
                is_closed = false;
            }
            if let Some(cut) = cut.filter(|cut| cut.segment <= segment.number) {
                let kept = if cut.segment == segment.number {
                    cut.offset
                } else {
                    HEADER_LEN
                };
                if kept < end || !is_closed {
                    end = kept.min(end);
                    is_closed = false;
                }
            }

            // An end marker would make a segment that has lost its end look whole.
            let is_rest = |it: &CorruptLocation| *it == holes::rest_of(segment.number, it.from);
            if !is_closed && !survey.holes.iter().any(is_rest) {
                let offset = end.next_multiple_of(COMMIT_ALIGN);
                let sequence = self.store.state.read().next_sequence;
                // A file that ends before the synced position has lost its end, so keep the padding of a synced commit.
                let is_synced = segment.at(offset) <= survey.known;
                let kept = if is_synced { offset } else { end };
                let close_segment = || {
                    let segment = segment.to_write(&*self.store.disk)?;
                    // Sync the truncation first: an end marker must never be on disk after torn bytes.
                    segment.file.set_len(kept)?;
                    segment.file.sync()?;
                    write_end_marker(&segment, offset, sequence, survey.known)
                };
                end = close_segment().map_err(write_failure("close a segment"))?;
            }

            let mut state = self.store.state.write();
            state.segments.change(segment.number, |state| {
                state.end = end;
                state.is_closed = true;
            });
        }
        Ok(())
    }

    /// Applies the records that are known to be synced. Returns the *tail*: the intact records after those, which may be only in
    /// the page cache.
    fn replay(
        &mut self,
        segments: &[Arc<SegmentFile>],
        survey: &LogSummary,
        cut: Option<Position>,
    ) -> Result<Vec<TailRecord>, EngineError> {
        let log = Log::new(segments, survey, cut);
        let copied = survey.copied.values().map(|it| &it.record);
        self.removals = Removals::of(survey.bad_payloads.iter().chain(copied));

        let mut tail = Vec::new();
        for (done, segment) in segments.iter().enumerate() {
            self.log_progress("replaying its segments", done, segments.len());
            let mut scanner = PrefetchingScanner::new(self.scanner(segment, false)?, u64::MAX);
            while let Some(found) = scanner.next(&self.store)? {
                let Some(record) = log.admit(segment, found)? else {
                    continue;
                };
                let at = record.location.position;
                self.removals.note(&record);
                if at >= survey.known {
                    self.report.records_moved += 1;
                    tail.push(TailRecord::read(segment, record.location, &record)?);
                    continue;
                }
                self.apply(&record)?;
            }
        }

        self.decide_contested(&log)?;
        // The synced position may lie beyond the last record, at the start of a new and still empty segment.
        self.store.set_applied(survey.known);
        Ok(tail)
    }

    fn apply(&mut self, record: &Record) -> Result<(), EngineError> {
        self.report.records_replayed += 1;
        let applied = self.store.apply(&DurableRecord {
            entry: &record.entry,
            sequence: record.head.sequence,
            location: record.location,
            state: &record.state,
        })?;
        if let (true, ApplyOutcome::Inverted, Entry::Row { key, .. }) =
            (self.is_rebuild, applied, &record.entry)
        {
            self.contested.note(key);
        }

        let end = Position {
            offset: record.location.position.offset + record.location.record_len(),
            ..record.location.position
        };
        // Advance the applied position after every record. A checkpoint can then fall in the middle of a group commit. That is
        // safe, because replay can start between any two records.
        {
            let mut state = self.store.state.write();
            state.applied = state.applied.max(end);
        }

        if self.is_rebuild && self.checkpointer.holds_tables(1) {
            return self.checkpointer.run_one_with(true);
        }
        // A checkpoint takes much longer than the replay. Postpone it until the engine is open, unless memory runs short.
        if self.has_unrecorded_damage || !self.checkpointer.is_overrun() {
            return Ok(());
        }
        self.checkpoint_unless_full()
    }

    fn checkpoint_unless_full(&self) -> Result<(), EngineError> {
        match self.checkpointer.run_one() {
            // The disk has no room for a checkpoint. Keep the changes in memory and continue, because deletes can free space only
            // once the disk is open.
            Err(EngineError::Full) => Ok(()),
            result => result,
        }
    }

    /// Periodically logs a rebuild's progress, because a large disk takes hours.
    fn log_progress(&self, what: &str, done: usize, of: usize) {
        const TIMES: usize = 50;
        if self.is_rebuild && done > 0 && done.is_multiple_of(of.div_ceil(TIMES).max(16)) {
            tracing::info!(disk = %self.store.disk_id, segments = done, of, "rebuilding a disk's index: {what}");
        }
    }
}

/// Returns the metadata that this disk stores for a partition, such as its epoch.
pub(crate) fn partition_facts(store: &Store, partition: PartitionId) -> PartitionFacts {
    store.state.read().facts.of_partition(partition)
}
