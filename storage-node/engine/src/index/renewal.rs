//! Copies the index piece by piece while checkpoints continue.
//!
//! Each piece is read from its own snapshot. Every checkpoint since the copy began is also written to the copy, after the piece
//! in flight. So copied data never lags the last checkpoint for long, and the finished copy equals the index.

use super::redb_handle::DatabaseHandle;
use super::redb_snapshot::RedbSnapshot;
use super::tables::{self, Definition};
use super::{IndexBatch, IndexError, PIECE_BYTES, TRIES};
use crate::disk::DiskFile;
use std::sync::Arc;

pub(super) struct IndexRewrite {
    to: DatabaseHandle,
    /// The tables still to be copied, starting with the current one.
    tables: &'static [Definition],
    /// The last key copied from the current table.
    after: Option<Vec<u8>>,
    /// Why the copy is unusable, if it is.
    failure: Option<IndexError>,
    /// Consecutive failed reads of the index.
    reads_failed: u32,
}

impl IndexRewrite {
    /// Starts a copy in an empty file.
    pub(super) fn begin(
        file: Arc<dyn DiskFile>,
        cache_bytes: usize,
        aligns: bool,
    ) -> Result<Self, IndexError> {
        Ok(Self {
            to: DatabaseHandle::open(file, cache_bytes, aligns).map_err(of_the_copy)?,
            tables: &tables::ALL,
            after: None,
            failure: None,
            reads_failed: 0,
        })
    }

    /// Copies one piece. Returns whether there is more.
    pub(super) fn copy_on(
        &mut self,
        read: impl FnOnce() -> Result<RedbSnapshot, IndexError>,
    ) -> Result<bool, IndexError> {
        self.check()?;
        let Some((table, rest)) = self.tables.split_first() else {
            return Ok(false);
        };
        self.reads_failed += 1;
        let page = read()?.page(*table, self.after.as_deref(), PIECE_BYTES)?;
        self.reads_failed = 0;
        if !page.entries.is_empty() {
            self.note(self.to.insert(*table, &page.entries));
        }
        self.check()?;
        if page.is_last {
            self.tables = rest;
            self.after = None;
        } else {
            self.after = page.entries.into_iter().next_back().map(|(key, _)| key);
        }
        Ok(!self.is_complete())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.tables.is_empty()
    }

    /// Applies a checkpoint to the copy, after it was written to the index.
    pub(super) fn take_in(&mut self, changes: &IndexBatch<'_>) {
        if self.failure.is_none() {
            self.note(self.to.write_to_copy(changes));
        }
    }

    fn note(&mut self, written: Result<(), IndexError>) {
        self.failure = written.map_err(of_the_copy).err();
    }

    fn check(&self) -> Result<(), IndexError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Whether a failed piece may be retried, because the copy is valid so far.
    pub(super) fn may_go_on(&self) -> bool {
        self.failure.is_none() && self.reads_failed < TRIES
    }

    /// Returns the finished copy.
    pub(super) fn finish(self) -> Result<DatabaseHandle, IndexError> {
        self.check()?;
        Ok(self.to)
    }

    /// Closes the copy and writes nothing more to it.
    pub(super) fn abandon(self) {
        self.to.end();
    }
}

/// Turns an error in the copy into a transient one, because the index itself is unaffected. `Full` stays as it is.
fn of_the_copy(error: IndexError) -> IndexError {
    match error {
        IndexError::Full => IndexError::Full,
        IndexError::Doubt(why) | IndexError::Sync(why) | IndexError::Transient(why) => {
            IndexError::Transient(format!("its copy failed: {why}"))
        }
    }
}
