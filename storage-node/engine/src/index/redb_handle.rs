//! One open redb instance on the index file.
//!
//! redb refuses all further work after one failed disk call. The engine then replaces the instance, and readers continue with the
//! new one.
//!
//! redb does not check what it reads, and panics on some damage. So every value carries our checksum, and every call catches
//! panics. Damage then leads to a rebuild of the index, and never takes the process down.

use super::aligned::AlignedFile;
use super::digest;
use super::facts::encode_fact_key;
use super::links;
use super::lists::ListWriter;
use super::open_tables::{OpenTables, SharedReads};
use super::redb_file::{
    AccessMode, FileLease, RedbFile, RedbFileReread, is_damage, is_header_whole,
};
use super::redb_snapshot::RedbSnapshot;
use super::rows::{RowTable, glance};
use super::tables::{self, CHECKPOINT, Definition};
use super::{IndexBatch, IndexError, LISTED_AT_ONCE, doubt};
use crate::disk::DiskFile;
use redb::{Database, DatabaseError, StorageBackend, WriteTransaction};
use ringfort_wire::disk_waits::is_async_worker;
use ringfort_wire::glance::has_outbox;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A checkpoint with fewer changes needs so few pages that freeing some first is not worth two syncs, unless the disk is full.
const MANY_CHANGES: usize = 128;

/// Runs a redb call, and turns a panic into [`IndexError::Doubt`].
pub(super) fn fenced<T>(
    what: &str,
    run: impl FnOnce() -> Result<T, IndexError>,
) -> Result<T, IndexError> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let said = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("no message");
        Err(doubt(&format!("redb panicked at {what}: {said}")))
    })
}

/// Classifies a redb error.
pub(super) fn failed<E: Into<redb::Error>>(what: &str) -> impl Fn(E) -> IndexError {
    move |error| {
        let error = error.into();
        let why = format!("redb cannot {what}: {error}");
        match error {
            // An earlier call failed, or the file was reopened.
            redb::Error::PreviousIo | redb::Error::DatabaseClosed => IndexError::Transient(why),
            redb::Error::Io(cause) if !is_damage(&cause) => IndexError::Transient(why),
            _ => IndexError::Doubt(why),
        }
    }
}

pub(super) struct DatabaseHandle {
    /// This field is declared first so that it is dropped before `database`.
    reads: SharedReads,
    database: Database,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) aligned: Option<Arc<AlignedFile>>,
    hold: Arc<FileLease>,
    leaves_no_trace: bool,
}

impl DatabaseHandle {
    /// Opens an index file. An empty file is initialised, in the aligned format if `aligns` is set.
    pub(super) fn open(
        file: Arc<dyn DiskFile>,
        cache_bytes: usize,
        aligns: bool,
    ) -> Result<Self, IndexError> {
        let hold = Arc::<FileLease>::default();
        if aligns && file.is_empty().map_err(failed("measure its file"))? {
            AlignedFile::format(&*file).map_err(failed("format its file"))?;
        }
        let backend = RedbFile::open(&file, &hold).map_err(failed("open"))?;
        let aligned = backend.aligned.clone();
        let database = fenced("open", || {
            open(backend, cache_bytes).map_err(|error| judge(&hold, "open", error))
        })?;
        Ok(Self {
            reads: SharedReads::new(&database)?,
            database,
            file,
            hold,
            aligned,
            leaves_no_trace: false,
        })
    }

    /// Opens the same file again with an empty cache. There must be no concurrent writes.
    pub(super) fn reread(&self, cache_bytes: usize) -> Result<Self, IndexError> {
        Self::open_in_overlay(&self.file, cache_bytes)
    }

    /// Opens a file without changing it: redb's writes stay in memory.
    pub(super) fn open_in_overlay(
        file: &Arc<dyn DiskFile>,
        cache_bytes: usize,
    ) -> Result<Self, IndexError> {
        let hold = Arc::<FileLease>::default();
        let below = RedbFile::open(file, &hold).map_err(failed("open"))?;
        let is_whole = is_header_whole(&*below.file).map_err(failed("read its header"))?;
        if !is_whole {
            return Err(doubt("the header of its file does not match its checksum"));
        }
        let aligned = below.aligned.clone();
        let backend = RedbFileReread::new(below).map_err(failed("measure its file"))?;
        let database = fenced("open", || {
            open(backend, cache_bytes).map_err(failed("open"))
        })?;
        Ok(Self {
            reads: SharedReads::new(&database)?,
            database,
            file: Arc::clone(file),
            hold,
            aligned,
            leaves_no_trace: true,
        })
    }

    pub(super) fn snapshot(self: &Arc<Self>) -> RedbSnapshot {
        RedbSnapshot::new(Arc::clone(self))
    }

    /// Returns tables that reflect every finished commit. They do not show later commits.
    pub(super) fn open_tables(&self) -> Arc<OpenTables> {
        self.reads.newest()
    }

    /// Writes a checkpoint atomically.
    pub(super) fn write(&self, changes: &IndexBatch<'_>) -> Result<(), IndexError> {
        if changes.table.len() >= MANY_CHANGES || !changes.with_lists {
            self.free_replaced_pages()?;
        }
        self.commit("checkpoint", |transaction| {
            let lists = match changes.with_lists {
                true => ListWriter::open(transaction)?,
                false => {
                    // The lists are skipped when the disk is short of space, which leaves them stale and useless. Remove some of
                    // their entries, so that the primary tables can reuse that space in the file.
                    ListWriter::clear(transaction, LISTED_AT_ONCE)?;
                    None
                }
            };
            write_changes(transaction, changes, lists)
        })
    }

    /// Writes a checkpoint without updating the secondary lists, just as Ringfort's first release does.
    ///
    /// This is used on the new file while the index is being copied. The new file gets its lists once the copy is complete.
    pub(super) fn write_to_copy(&self, changes: &IndexBatch<'_>) -> Result<(), IndexError> {
        self.commit("checkpoint", |transaction| {
            write_changes(transaction, changes, None)
        })
    }

    /// See [`ListWriter::go_on`].
    pub(super) fn list_on(&self, entries: usize, has_room: bool) -> Result<bool, IndexError> {
        self.free_replaced_pages()?;
        self.commit("list its entries", |transaction| {
            ListWriter::go_on(transaction, entries, has_room)
        })
    }

    /// Inserts already encoded entries into a table, in one commit.
    pub(super) fn insert(
        &self,
        table: Definition,
        entries: &[(Vec<u8>, Vec<u8>)],
    ) -> Result<(), IndexError> {
        self.commit("copy", |transaction| {
            let mut table = transaction.open_table(table)?;
            for (key, value) in entries {
                table.insert(&key[..], &value[..])?;
            }
            Ok(())
        })
    }

    fn commit<T>(
        &self,
        what: &str,
        write: impl Fn(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, IndexError> {
        let run = || -> Result<T, redb::Error> {
            let mut transaction = self.database.begin_write()?;
            transaction.set_quick_repair(true);
            let written = write(&transaction)?;
            transaction.commit()?;
            Ok(written)
        };
        let written = fenced(what, || {
            self.reads.end_unused();
            run().map_err(|error| judge(&self.hold, what, error))
        })?;
        self.reads.advance(&self.database)?;
        Ok(written)
    }

    /// Frees the pages that the last commit replaced, so that the next commit can reuse them. Readers needed those pages until
    /// that commit had ended, and redb frees pages only at the end of a commit.
    pub(super) fn free_replaced_pages(&self) -> Result<(), IndexError> {
        self.commit("free pages", |_| Ok(()))
    }

    /// Closes this handle for all its users, so that the file can be reopened.
    pub(super) fn end(&self) {
        self.hold.limit(AccessMode::Nothing);
    }

    /// Lets readers continue but stops all writes, even those on drop.
    pub(super) fn end_writes(&self) {
        self.hold.limit(AccessMode::Reads);
    }

    /// Whether this redb instance has lost its access to the file. A newer instance may then have overwritten the pages that this
    /// one refers to.
    pub(super) fn is_over(&self) -> bool {
        self.hold.access() == AccessMode::Nothing
    }

    /// Whether this instance's writes stay in memory.
    pub(super) fn is_overlay(&self) -> bool {
        self.leaves_no_trace
    }

    pub(super) fn has_failed(&self) -> bool {
        self.hold.has_failed()
    }

    pub(super) fn slow_reads(&self) -> u64 {
        self.hold.slow_reads.load(Ordering::Relaxed)
    }

    pub(super) fn file_len(&self) -> std::io::Result<u64> {
        self.file.len()
    }
}

impl Drop for DatabaseHandle {
    fn drop(&mut self) {
        if self.leaves_no_trace || self.hold.access() < AccessMode::Writes || is_async_worker() {
            // Revoke access to the file, so that redb skips its cleanup on drop. Those writes would be discarded or refused
            // anyway, or would make an async worker wait. Every commit is durable without them.
            self.end();
        }
    }
}

fn open(backend: impl StorageBackend, cache_bytes: usize) -> Result<Database, DatabaseError> {
    Database::builder()
        .set_cache_size(cache_bytes)
        .create_with_backend(backend)
}

fn judge<E: Into<redb::Error>>(hold: &FileLease, what: &str, error: E) -> IndexError {
    if hold.is_sync_failed() {
        IndexError::Sync(format!("redb cannot {what}: {}", error.into()))
    } else if hold.is_full() {
        IndexError::Full
    } else {
        failed(what)(error)
    }
}

fn write_changes(
    transaction: &WriteTransaction,
    changes: &IndexBatch<'_>,
    mut lists: Option<ListWriter<'_>>,
) -> Result<(), redb::Error> {
    let mut outboxes = transaction.open_table(tables::OUTBOXES)?;
    for table in [RowTable::Objects, RowTable::Parts] {
        let mut rows = transaction.open_table(tables::of_rows(table))?;
        for (key, row) in changes.table.rows(table) {
            let value = row.as_ref().map(|row| row.encode(key));
            let old = match &value {
                Some(value) => rows.insert(&key[..], &value[..])?,
                None => rows.remove(&key[..])?,
            };
            let old = old.as_ref().map(|old| old.value());
            if table == RowTable::Objects {
                if let Some(value) = value
                    .as_ref()
                    .filter(|_| changes.table.outboxes.contains(key))
                {
                    outboxes.insert(&key[..], &value[..])?;
                } else if old
                    .and_then(glance)
                    .is_some_and(|(.., state)| has_outbox(state))
                {
                    outboxes.remove(&key[..])?;
                }
            }
            if let Some(lists) = &mut lists {
                let new = row.as_ref().zip(value.as_deref());
                lists.set_row(table, key, old, new)?;
            }
        }
    }

    let mut chunks = transaction.open_table(tables::CHUNKS)?;
    let mut listed_links = transaction.open_table(tables::LINKS)?;
    for (id, chunk) in &changes.table.chunks {
        let old = match chunk {
            Some(chunk) => chunks.insert(&id.0[..], &chunk.encode(*id)[..])?,
            None => chunks.remove(&id.0[..])?,
        };
        let old = old.as_ref().map(|old| old.value());
        links::update(&mut listed_links, *id, old, chunk.as_ref())?;
        if let Some(lists) = &mut lists {
            lists.set_chunk(*id, old, chunk.as_ref())?;
        }
    }

    let mut facts = transaction.open_table(tables::FACTS)?;
    for (key, fact) in &changes.facts {
        let key = encode_fact_key(*key);
        facts.insert(&key[..], &fact.encode(&key)[..])?;
    }

    let mut digests = transaction.open_table(tables::DIGESTS)?;
    for (partition, digest) in &changes.digests {
        let key = digest::encode_key(*partition);
        digests.insert(&key[..], &digest.encode(&key)[..])?;
    }

    let mut segments = transaction.open_table(tables::SEGMENTS)?;
    for (number, segment) in &changes.segments {
        let key = number.to_be_bytes();
        match segment {
            Some(segment) => segments.insert(&key[..], &segment.encode(&key)[..])?,
            None => segments.remove(&key[..])?,
        };
    }

    let checkpoint = changes.checkpoint.encode(CHECKPOINT);
    let mut meta = transaction.open_table(tables::META)?;
    meta.insert(CHECKPOINT, &checkpoint[..])?;
    if let Some(sums) = &changes.sums {
        sums.write(transaction, &checkpoint)?;
    }
    lists.map_or(Ok(()), |lists| lists.close(&checkpoint))
}
