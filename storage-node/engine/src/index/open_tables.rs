//! One read transaction per commit, which all readers share. So a reader never waits for a checkpoint, even if its disk hangs.
//!
//! redb holds several locks across disk calls. docs/internals/design/disks.md shows why readers take none of them. The proof
//! needs two rules: only the writer begins and ends read transactions, and it does neither during a commit.

use super::IndexError;
use super::chunks::ChunkEntry;
use super::redb_handle::{failed, fenced};
use super::redb_snapshot::{ReadTable, look_up};
use super::rows::{RowEntry, RowTable};
use super::tables::{self, Definition};
use redb::{Database, ReadTransaction, ReadableDatabase, TableError};
use ringfort_types::id::ChunkId;
use ringfort_wire::disk_waits::note_wait;
use ringfort_wire::locks::{Mutex, RwLock};
use std::sync::{Arc, OnceLock};

/// Owns all read transactions of a database, so that no reader drops the last reference to one.
pub(super) struct SharedReads {
    newest: RwLock<Arc<OpenTables>>,
    older: Mutex<Vec<Arc<OpenTables>>>,
}

impl SharedReads {
    pub(super) fn new(database: &Database) -> Result<Self, IndexError> {
        Ok(Self {
            newest: RwLock::new(OpenTables::begin(database)?),
            older: Mutex::default(),
        })
    }

    /// Returns the tables as of the last finished commit.
    pub(super) fn newest(&self) -> Arc<OpenTables> {
        Arc::clone(&self.newest.read())
    }

    /// Ends the older transactions that nobody uses, so that redb can free their pages. Call this before a commit.
    pub(super) fn end_unused(&self) {
        self.older.lock().retain(|it| Arc::strong_count(it) > 1);
    }

    /// Shows readers the commit that has just finished.
    pub(super) fn advance(&self, database: &Database) -> Result<(), IndexError> {
        let next = OpenTables::begin(database)?;
        let before = std::mem::replace(&mut *self.newest.write(), next);
        self.older.lock().push(before);
        Ok(())
    }
}

/// The index as of one commit.
///
/// The tables for lookups stay open after their first use, because opening one costs more than a lookup. An inner `None` means
/// that no checkpoint has created the table yet.
pub(super) struct OpenTables {
    objects: OnceLock<Option<ReadTable>>,
    parts: OnceLock<Option<ReadTable>>,
    chunks: OnceLock<Option<ReadTable>>,
    transaction: ReadTransaction,
}

impl OpenTables {
    fn begin(database: &Database) -> Result<Arc<Self>, IndexError> {
        note_wait();
        let begin = || database.begin_read().map_err(failed("begin a read"));
        Ok(Arc::new(Self {
            objects: OnceLock::new(),
            parts: OnceLock::new(),
            chunks: OnceLock::new(),
            transaction: fenced("begin a read", begin)?,
        }))
    }

    /// Opens a table, or returns `None` if it does not exist yet. The table keeps the transaction alive, so drop it before `self`.
    pub(super) fn table(&self, definition: Definition) -> Result<Option<ReadTable>, IndexError> {
        match self.transaction.open_table(definition) {
            Ok(table) => Ok(Some(table)),
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(failed("open a table")(error)),
        }
    }

    pub(super) fn row(&self, table: RowTable, key: &[u8]) -> Result<Option<RowEntry>, IndexError> {
        let open = match table {
            RowTable::Objects => &self.objects,
            RowTable::Parts => &self.parts,
        };
        self.get(open, tables::of_rows(table), key, RowEntry::decode)
    }

    pub(super) fn chunk(&self, id: ChunkId) -> Result<Option<ChunkEntry>, IndexError> {
        self.get(&self.chunks, tables::CHUNKS, &id.0, ChunkEntry::decode)
    }

    fn get<T>(
        &self,
        open: &OnceLock<Option<ReadTable>>,
        definition: Definition,
        key: &[u8],
        decode: impl Fn(&[u8], &[u8]) -> Result<T, IndexError>,
    ) -> Result<Option<T>, IndexError> {
        fenced("read", || {
            let table = match open.get() {
                Some(table) => table,
                None => {
                    // Open the table first. Inside `get_or_init`, other readers would wait for this one's disk call.
                    let table = self.table(definition)?;
                    open.get_or_init(|| table)
                }
            };
            look_up(table.as_ref(), key, decode)
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{create, key, row, write};
    use futures_util::FutureExt;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn a_table_stays_open_until_the_next_checkpoint() {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk);
        assert!(engine.row(&key(0)).unwrap().is_none());
        for time in 1..4 {
            write(&engine, [row(0, time, true)]);
            engine.checkpoint().now_or_never().unwrap().unwrap();
            let reads_of_a_look_up = || {
                let before = disk.reads();
                let found = engine.row(&key(0)).unwrap().unwrap();
                assert_eq!(found.ballot.time, Timestamp(time));
                disk.reads() - before
            };
            let (first, second) = (reads_of_a_look_up(), reads_of_a_look_up());
            assert!(second < first, "{first}, then {second}");
        }
    }
}
