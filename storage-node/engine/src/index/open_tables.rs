//! Tables kept open between commits: starting a read and opening a table costs more than the lookup itself.

use super::IndexError;
use super::chunks::ChunkEntry;
use super::redb_handle::{DatabaseHandle, fenced};
use super::redb_snapshot::{ReadTable, look_up};
use super::rows::{RowEntry, RowTable};
use super::tables::{self, Definition};
use ringfort_types::id::ChunkId;
use std::sync::{Arc, OnceLock};

/// Each table is opened on first use. An inner `None` means that no checkpoint has created it yet.
#[derive(Default)]
pub(super) struct OpenTables {
    objects: OnceLock<Option<ReadTable>>,
    parts: OnceLock<Option<ReadTable>>,
    chunks: OnceLock<Option<ReadTable>>,
}

impl OpenTables {
    pub(super) fn row(
        &self,
        handle: &Arc<DatabaseHandle>,
        table: RowTable,
        key: &[u8],
    ) -> Result<Option<RowEntry>, IndexError> {
        let open = match table {
            RowTable::Objects => &self.objects,
            RowTable::Parts => &self.parts,
        };
        get(handle, open, tables::of_rows(table), key, RowEntry::decode)
    }

    pub(super) fn chunk(
        &self,
        handle: &Arc<DatabaseHandle>,
        id: ChunkId,
    ) -> Result<Option<ChunkEntry>, IndexError> {
        get(
            handle,
            &self.chunks,
            tables::CHUNKS,
            &id.0,
            ChunkEntry::decode,
        )
    }
}

fn get<T>(
    handle: &Arc<DatabaseHandle>,
    open: &OnceLock<Option<ReadTable>>,
    definition: Definition,
    key: &[u8],
    decode: impl Fn(&[u8], &[u8]) -> Result<T, IndexError>,
) -> Result<Option<T>, IndexError> {
    fenced("read", || {
        let table = match open.get() {
            Some(table) => table,
            None => {
                let table = handle.begin_read()?.table(definition)?;
                open.get_or_init(|| table)
            }
        };
        look_up(table.as_ref(), key, decode)
    })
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
