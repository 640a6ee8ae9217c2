//! Copies the index piece by piece while checkpoints continue.
//!
//! Each piece is read from its own snapshot. Every checkpoint since the copy began is also written to the copy, after the piece
//! in flight. So copied data never lags the last checkpoint for long, and the finished copy equals the index.

use super::redb_handle::Handle;
use super::redb_snapshot::RedbSnapshot;
use super::tables::{self, Definition};
use super::{Changes, IndexError, PIECE_BYTES, TRIES};
use crate::disk::DiskFile;
use std::sync::Arc;

pub(super) struct Renewal {
    to: Handle,
    /// What is still to be copied, the table in progress first.
    tables: &'static [Definition],
    /// The last key of that table that is copied.
    after: Option<Vec<u8>>,
    /// Why the copy is of no use.
    failure: Option<IndexError>,
    /// Reads of the index that failed, since the last that did not.
    reads_failed: u32,
}

impl Renewal {
    /// Begins in an empty file.
    pub(super) fn begin(file: Arc<dyn DiskFile>, cache_bytes: usize) -> Result<Self, IndexError> {
        Ok(Self {
            to: Handle::open(file, cache_bytes).map_err(of_the_copy)?,
            tables: &tables::ALL,
            after: None,
            failure: None,
            reads_failed: 0,
        })
    }

    /// Copies one piece; whether there is more.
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
        self.note(self.to.insert(*table, &page.entries));
        self.check()?;
        if page.is_last {
            (self.tables, self.after) = (rest, None);
        } else {
            self.after = page.entries.into_iter().next_back().map(|(key, _)| key);
        }
        Ok(!self.tables.is_empty())
    }

    /// Takes in what a checkpoint has written to the index.
    pub(super) fn take_in(&mut self, changes: &Changes<'_>) {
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

    /// Whether a piece that failed may be tried again: the copy is good as far as it has come.
    pub(super) fn may_go_on(&self) -> bool {
        self.failure.is_none() && self.reads_failed < TRIES
    }

    /// The whole copy.
    pub(super) fn finish(self) -> Result<Handle, IndexError> {
        self.check()?;
        Ok(self.to)
    }

    /// Closes the copy and writes nothing more to it.
    pub(super) fn abandon(self) {
        self.to.end();
    }
}

/// The index itself is as good as before, whatever became of its copy.
fn of_the_copy(error: IndexError) -> IndexError {
    match error {
        IndexError::Full => IndexError::Full,
        IndexError::Doubt(why) | IndexError::Sync(why) | IndexError::Transient(why) => {
            IndexError::Transient(format!("its copy failed: {why}"))
        }
    }
}
