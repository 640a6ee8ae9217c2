//! Looks up a register for a caller that decides under a lock. The index file is read first; under the lock, memory alone shows
//! whether the row has changed.
//!
//! Changes after a lookup stay in memory until a checkpoint writes them to the file, so the row that was found is valid until a
//! checkpoint finishes.

use super::Engine;
use super::index::rows::{RowTable, index_key};
use super::read::stored;
use super::store::RowSource;
use super::types::{EngineError, StoredRow};
use ringfort_types::id::RowKey;

/// A register as it was at one moment.
#[derive(Clone, Debug)]
pub struct FoundRow {
    at: (RowTable, Vec<u8>),
    row: Option<StoredRow>,
    /// How many checkpoints had finished by then.
    checkpoints: u64,
}

/// A register as it is now.
#[derive(Clone, Debug)]
pub enum RowLookup {
    /// The current row, or `None` if nothing is stored.
    Is(Option<StoredRow>),
    /// Memory alone cannot tell; look the row up again.
    Unknown,
}

impl Engine {
    /// What is stored for a register, for [`Engine::row_now`]. May wait for the disk.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn find_row(&self, key: &RowKey) -> Result<FoundRow, EngineError> {
        let (store, at) = (&self.inner.store, index_key(key));
        // Count before reading the file: a concurrent checkpoint can then only make the row look too old, never too new.
        let (seen, checkpoints) = store.row_in_memory(&at);
        let row = match seen {
            RowSource::InMemory(row) => row.map(|(row, segment)| stored(row, segment)),
            // If compaction removes its segment meanwhile, the row has changed, so `row_now` will not return this one.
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

    /// What is stored for a register now, from memory alone.
    #[must_use]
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
