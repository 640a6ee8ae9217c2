//! Looks up a row in two steps, so that a caller never waits for the disk while it holds a lock. [`Engine::find_row`] reads the
//! index file before the lock is taken. Under the lock, [`Engine::row_now`] checks in memory whether the row has changed since.
//!
//! This works because every change stays in memory until a checkpoint has written it to the file. If a checkpoint finishes
//! between the two steps, a change may have left memory unseen, and the caller may have to repeat the lookup.

use super::Engine;
use super::index::rows::{RowTable, index_key};
use super::read::stored;
use super::store::RowSource;
use super::types::{EngineError, StoredRow};
use ringfort_types::id::RowKey;

/// The result of [`Engine::find_row`], which may have become outdated since.
#[derive(Clone, Debug)]
pub struct FoundRow {
    at: (RowTable, Vec<u8>),
    row: Option<StoredRow>,
    /// How many checkpoints had finished at the time of the lookup.
    checkpoints: u64,
}

/// The result of [`Engine::row_now`].
#[derive(Clone, Debug)]
pub enum RowLookup {
    /// The current row, or `None` if nothing is stored.
    Is(Option<StoredRow>),
    /// A checkpoint has finished since the row was found, so memory no longer shows whether the row has changed. Look it up
    /// again.
    Unknown,
}

impl Engine {
    /// Looks up a row. This may wait for the disk, so call it before taking the lock that guards the row.
    ///
    /// A concurrent write can make the result stale. Once the lock is held, pass the result to [`Engine::row_now`]. That method
    /// checks for such a write without reading the disk.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn find_row(&self, key: &RowKey) -> Result<FoundRow, EngineError> {
        let store = &self.inner.store;
        let at = index_key(key);
        // Read the checkpoint counter before the index file. If a checkpoint finishes in between, `row_now` sees that the counter
        // has changed, and the caller repeats the lookup. In the opposite order, a row from before the checkpoint would be paired
        // with the counter from after it, and would look current.
        let (seen, checkpoints) = store.row_in_memory(&at);
        let row = match seen {
            RowSource::InMemory(row) => row.map(|(row, segment)| stored(row, segment)),
            // Read the row from the index file, and then look up its segment. Compaction may move the row and delete the segment
            // in between. That is harmless: `row_now` treats the move like a write, and discards this result.
            RowSource::Below => self
                .in_place(|| store.reading(|| store.index.row(at.0, &at.1)))?
                .map(|row| {
                    let segment = store.segment(row.location.position.segment);
                    stored(row, segment)
                }),
        };
        Ok(FoundRow {
            at,
            row,
            checkpoints,
        })
    }

    /// Returns the current state of a row that was `found` earlier, without reading the disk.
    pub fn row_now(&self, found: &FoundRow) -> RowLookup {
        let (seen, checkpoints) = self.inner.store.row_in_memory(&found.at);
        match seen {
            RowSource::InMemory(row) => {
                RowLookup::Is(row.map(|(row, segment)| stored(row, segment)))
            }
            RowSource::Below if checkpoints == found.checkpoints => {
                RowLookup::Is(found.row.clone())
            }
            RowSource::Below => RowLookup::Unknown,
        }
    }
}
