//! Opens a disk that has no room for the writes of a start.
//!
//! Recovery replays the log in memory, and the disk serves reads. Closing the old segments and beginning a new one wait for the first
//! write that finds room. Until then no record and no checkpoint is written, so a crash meets the disk as the start found it.

use super::survey::LogSummary;
use super::tail::TailRecord;
use super::{RecoveredEngine, Recovery, write_failure};
use crate::segment::file::SegmentFile;
use crate::segment::location::Position;
use crate::segment::writer::Writer;
use crate::types::EngineError;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What is left to do of a recovery.
#[derive(derive_more::Debug)]
#[debug("PostponedRecovery {{ .. }}")]
pub(crate) struct PostponedRecovery {
    recovery: Recovery,
    segments: Vec<Arc<SegmentFile>>,
    survey: LogSummary,
    cut: Option<Position>,
    tail: Vec<TailRecord>,
}

impl PostponedRecovery {
    /// Makes the old log durable and closes it. May be repeated after an error.
    pub(crate) fn close_log(&self) -> Result<(), EngineError> {
        let recovery = &self.recovery;
        recovery.record_run()?;
        recovery.close_segments(&self.segments, &self.survey, self.cut)?;
        recovery.rewrite_in_place(&self.tail)
    }
}

impl Recovery {
    /// Replays the log without needing any space.
    ///
    /// # Errors
    /// `Full` if the disk has damage, which must be recorded before anything is served.
    pub(super) fn postpone(mut self) -> Result<RecoveredEngine, EngineError> {
        let segments = self.segments_to_replay();
        let mut survey = self.survey(&segments)?;
        let cut = self.judge(&segments, &mut survey)?;
        self.report_new_holes(&survey);
        if self.is_rebuild
            || self.is_inventory_outdated
            || self.has_found_damage(&survey)
            || !survey.holes.is_empty()
        {
            return Err(EngineError::Full);
        }

        let store = Arc::clone(&self.store);
        store.counters.is_postponed.store(true, Ordering::Release);
        *store.synced.lock() = survey.known;
        self.recount_returned()?;
        self.note_lost_removals();
        let tail = self.replay(&segments, &survey, cut)?;
        // Readers must not see a record that a power loss could take back. A copy-on-write file system refuses even to rewrite it.
        match self.rewrite_in_place(&tail) {
            Err(EngineError::Full) => segments.iter().try_for_each(|segment| {
                let synced = segment.to_write(&*store.disk).and_then(|it| it.file.sync());
                synced.map_err(write_failure("sync the log's tail"))
            })?,
            rewritten => rewritten?,
        }
        self.apply_in_place(&tail)?;
        self.note_losses();
        tracing::warn!(disk = %store.disk_id, "a disk has no room to write; it serves reads until it has");

        let (queue, checkpointer) = (Arc::clone(&self.queue), Arc::clone(&self.checkpointer));
        let report = std::mem::take(&mut self.report);
        let mut writer = Writer::new(
            Arc::clone(&store),
            Arc::clone(&queue),
            Arc::clone(&checkpointer),
        );
        writer.postpone(PostponedRecovery {
            recovery: self,
            segments,
            survey,
            cut,
            tail,
        });
        Ok(RecoveredEngine {
            store,
            queue,
            checkpointer,
            writer,
            report,
        })
    }
}
