//! The writer's part of crash recovery.
//!
//! The last records in the log may not have been synced before the crash. The writer appends them again before the disk accepts
//! any other write.

use super::Writer;
use crate::queue::{QueuedRecord, RecordSource};
use crate::recovery::postponed::PostponedRecovery;
use crate::segment::location::Position;
use crate::segment::record_format::COMMIT_ALIGN;
use crate::types::EngineError;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

impl Writer {
    /// Ends recovery for now, on a disk that has no room to finish it. Each write first tries the rest.
    pub(crate) fn postpone(&mut self, rest: PostponedRecovery) {
        self.is_recovering = false;
        self.postponed = Some(Box::new(rest));
    }

    /// Finishes a postponed recovery, if there is one.
    pub(super) fn catch_up(&mut self) -> Result<(), EngineError> {
        let Some(rest) = &self.postponed else {
            return Ok(());
        };
        rest.close_log().map_err(|error| match error {
            EngineError::Full => error,
            // A sync may have failed, and only a new start can tell what the log holds then.
            _ => self.store.gate.close_until_restart(&error.to_string()),
        })?;
        self.roll(0)?;
        self.postponed = None;
        self.store
            .counters
            .is_postponed
            .store(false, Ordering::Release);
        tracing::info!(disk = %self.store.disk_id, "a disk has room to write again");
        Ok(())
    }

    /// Starts a segment large enough for everything that recovery will append. On `Full`, nothing was written.
    pub fn begin<'i>(
        &mut self,
        items: impl Iterator<Item = &'i QueuedRecord> + Clone,
    ) -> Result<(), EngineError> {
        let recovered = items.clone().filter_map(|item| match item.origin {
            RecordSource::Recovered { sequence } => Some(sequence),
            RecordSource::Submitted | RecordSource::Linked { .. } | RecordSource::Copied { .. } => {
                None
            }
        });
        self.lowest_recovered = recovered.min();
        // On a full disk, recovery adds records to the index without passing them through this writer. Skip the sequence numbers
        // that those records use.
        let applied = self.store.state.read().next_sequence;
        self.next_sequence = self.next_sequence.max(applied);
        let needed = items.map(|item| self.item_len(item) + COMMIT_ALIGN).sum();
        self.roll(needed)
    }

    /// Appends the records that crash recovery needs in the log, before any other write. If an append fails, the disk does not
    /// open.
    ///
    /// `items` includes copies of the log's last records, which may never have been synced.
    ///
    /// The synced position advances only after all items are written. So if the process crashes midway, the next start appends
    /// them all again.
    pub fn recover(&mut self, items: Vec<QueuedRecord>) -> Result<(), EngineError> {
        let mut commits = Vec::with_capacity(items.len());
        for mut item in items {
            let (done, commit) = oneshot::channel();
            item.done = Some(done);
            self.queue.push(item);
            commits.push(commit);
        }
        while self.step() {}
        for mut commit in commits {
            let outcome = commit.try_recv();
            outcome.unwrap_or_else(|_| {
                Err(EngineError::WritesClosed {
                    why: "recovery was not finished".to_owned(),
                })
            })?;
        }
        self.is_recovering = false;
        self.lowest_recovered = None;
        if let Some(segment) = &self.segment {
            *self.store.synced.lock() = Position {
                segment: segment.number,
                offset: self.offset,
            };
        }
        self.store.gate.check()
    }
}
