//! Copies the index to a new file in small steps, while checkpoints continue.
//!
//! Each step reads from a fresh snapshot. Each checkpoint waits for the current step, and is then written to both files. So
//! entries that were already copied stay up to date, and the finished file equals the index.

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
    /// The error that has made the new index file unusable, if any.
    failure: Option<IndexError>,
    /// Consecutive failed reads of the index.
    reads_failed: u32,
}

impl IndexRewrite {
    /// Starts copying the index into `file`, which must be empty.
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

    /// Copies the next batch of entries to the new index file. Returns whether more remain.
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

    /// Writes a checkpoint to the new index file too. Call this after writing it to the current file.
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

    /// Whether copying may continue after a failed step: the new file is still valid, and reads of the old file have not failed
    /// too often in a row.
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

/// Converts an error from writing the new index file into a transient one, because the current index file is unaffected. `Full`
/// stays as it is.
fn of_the_copy(error: IndexError) -> IndexError {
    match error {
        IndexError::Full => IndexError::Full,
        IndexError::Doubt(why) | IndexError::Sync(why) | IndexError::Transient(why) => {
            IndexError::Transient(format!("its copy failed: {why}"))
        }
    }
}
