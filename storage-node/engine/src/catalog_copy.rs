//! The second copy of the catalog's rows, on a disk whose data has no other replica. Every object needs the records of its bucket,
//! of an access key and perhaps of an encryption key, so damage to one of those would cost far more than one object.
//!
//! The file `catalog` has the format of a segment 0 with a blank header. Each record repeats a row of the system bucket, and stores
//! that row's position in the log in its field `synced`. The writer appends and syncs it before it acknowledges the row.
//!
//! The file never decides what is current. Each record only says what the log holds at one position, which stays true for ever, and
//! is used only if the log is damaged there. So the file may be stale, as it is after a release that ignores it has run.

use crate::disk::{Disk, DiskFile, is_full, open_or_create_durably};
use crate::index::rows::{RowTable, object_key, row_key};
use crate::pin::remove_if_there;
use crate::queue::{QueuedRecord, RecordSource};
use crate::read::following;
use crate::recovery::io_failure;
use crate::segment::file::{HEADER_LEN, SegmentFile};
use crate::segment::location::{Location, Position};
use crate::segment::reader::{corrupt, read_payload};
use crate::segment::record_format::{COMMIT_ALIGN, Entry, LogOrder, RECORD_ALIGN, encode};
use crate::segment::scan::{Record, ScanItem, Scanner};
use crate::segment::window::to_usize;
use crate::store::Store;
use crate::types::{EngineError, StoredRow};
use crate::{Engine, Inner};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_types::id::{BucketId, RowKey};
use ringfort_wire::crc::FrameSums;
use ringfort_wire::locks::Mutex;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Bound;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

pub(crate) const NAME: &str = "catalog";
const NEXT_NAME: &str = "catalog-next";
/// The file is written anew once it has doubled, and has grown by at least this many bytes.
const GROWTH_BYTES_MIN: u64 = 256 << 10;
const ROWS_AT_ONCE: usize = 64;

/// What an open disk knows about its file.
#[derive(Debug, Default)]
pub(crate) struct CatalogCopy {
    /// Held while the file is appended to, or replaced. Says whether a row has been missed since the last renewal began.
    writing: Mutex<bool>,
    /// Whether the file has been written anew since the start, and has missed no row since.
    is_complete: AtomicBool,
    /// The length at which the file is written anew.
    len_max: AtomicU64,
}

/// An intact row from the file.
#[derive(Debug)]
pub(crate) struct CopiedRow {
    pub(crate) ballot: Ballot,
    /// The record, with the location that its original has in the log.
    pub(crate) record: Record,
    pub(crate) payload: Bytes,
}

impl CopiedRow {
    /// Returns the record that writes this row to the log again.
    pub(crate) fn to_item(&self, origin: RecordSource) -> QueuedRecord {
        QueuedRecord::new(self.record.entry.clone(), self.payload.clone(), origin)
    }
}

/// Returns the newest row of each key, among those that `is_wanted` accepts. Reads the whole file, so call it only for damage.
///
/// A file that cannot be read has no rows. It must not keep a disk from opening, or hide the error of the original.
pub(crate) fn find(
    disk: &dyn Disk,
    (disk_id, cluster): (DiskId, ClusterId),
    is_wanted: &dyn Fn(&RowKey, Ballot, &Record) -> bool,
) -> BTreeMap<RowKey, CopiedRow> {
    let mut found = BTreeMap::<RowKey, CopiedRow>::new();
    let mut read = || -> io::Result<()> {
        let file = SegmentFile::open(disk.open(NAME)?, disk_id, cluster, 0)?;
        let mut scanner = Scanner::to_salvage(&file)?;
        while let Some(item) = scanner.next()? {
            let ScanItem::Record(mut record) = item else {
                continue;
            };
            let at = record.location;
            record.location.position = record.head.synced;
            // A lost row is shorter than the intact one with the same ballot.
            let rank = |it: &CopiedRow| (it.ballot, it.record.location.payload_len);
            if let Entry::Row { key, ballot, .. } = record.entry.clone()
                && is_wanted(&key, ballot, &record)
                && found.get(&key).map(rank) <= Some((ballot, at.payload_len))
                && let Ok(payload) = read_payload(&*file.file, &file.salt, &at, 0..u32::MAX, NAME)
            {
                let record = *record;
                let row = CopiedRow {
                    ballot,
                    record,
                    payload,
                };
                found.insert(key, row);
            }
        }
        Ok(())
    };
    if let Err(error) = read()
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, disk = %disk_id, "cannot read the second copy of the catalog");
    }
    found
}

/// Adds the copy of the log's record at `at` to `bytes`. Returns `None` if a length does not fit the format.
pub(crate) fn push_copy(
    bytes: &mut Vec<u8>,
    (disk_id, cluster): (DiskId, ClusterId),
    entry: &Entry,
    sequence: u64,
    at: Position,
    [first, second]: [&[u8]; 2],
) -> Option<()> {
    let order = LogOrder {
        sequence,
        is_copy: true,
        synced: at,
    };
    let salt = crate::segment::file::salt(disk_id, cluster, 0);
    let sums = FrameSums::of(&[first, second]);
    let record = encode(&salt, entry, &entry.encode_fields(), order, &sums)?;
    bytes.extend([&record.front[..], first, second].concat());
    bytes.resize(bytes.len().next_multiple_of(to_usize(RECORD_ALIGN)), 0);
    Some(())
}

/// Writes `bytes` behind the file's contents, and returns its new length. They start a sector, so that a torn write cannot damage
/// earlier records.
fn append(file: &dyn DiskFile, bytes: &[u8]) -> io::Result<u64> {
    let at = file.len()?.max(HEADER_LEN).next_multiple_of(COMMIT_ALIGN);
    if !bytes.is_empty() {
        file.write_all_at(at, &[IoSlice::new(bytes)])?;
    }
    Ok(at + bytes.len() as u64)
}

impl Store {
    pub(crate) fn find_copied(
        &self,
        is_wanted: &dyn Fn(&RowKey, Ballot, &Record) -> bool,
    ) -> BTreeMap<RowKey, CopiedRow> {
        find(&*self.disk, (self.disk_id, self.cluster), is_wanted)
    }

    /// Adds the copy of the log's record at `at` to `bytes`, if that record needs one.
    pub(crate) fn encode_copy(
        &self,
        bytes: &mut Vec<u8>,
        entry: &Entry,
        sequence: u64,
        at: Position,
        payload: [&[u8]; 2],
    ) {
        let is_of_catalog =
            matches!(entry, Entry::Row { key, .. } if key.bucket == BucketId::SYSTEM);
        if !is_of_catalog || !self.is_alone.load(Relaxed) {
            return;
        }
        // The original has the same lengths, so they fit the format.
        let _ = push_copy(
            bytes,
            (self.disk_id, self.cluster),
            entry,
            sequence,
            at,
            payload,
        );
    }

    /// Durably appends the copies of rows that the index already shows. A failure refuses no write, because the log has the rows,
    /// and a full disk must still take a revocation. The file is removed then, because its older rows could undo that revocation.
    /// It is written anew once there is room.
    pub(crate) fn append_copies(&self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let copy = &self.catalog_copy;
        let mut has_missed_row = copy.writing.lock();
        let write = || -> io::Result<u64> {
            if self.counters.free_bytes.load(Relaxed) < self.left_by_copies() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let file = open_or_create_durably(&*self.disk, NAME)?;
            let len = append(&*file, bytes)?;
            if self.options.is_durable {
                file.sync()?;
            }
            // Jobs renew their leases all the time. Each such write must cost a full disk only the bytes that it needs.
            if self.unclaimed_bytes() < self.options.left_by_bodies() {
                self.refill_reserve();
            }
            Ok(len)
        };
        match write() {
            Ok(len) if len <= copy.len_max.load(Relaxed) => {}
            Ok(_) => copy.is_complete.store(false, Relaxed),
            Err(error) => {
                *has_missed_row = true;
                copy.is_complete.store(false, Relaxed);
                tracing::warn!(%error, disk = %self.disk_id, "cannot keep the second copy of the catalog for now");
                let removed = remove_if_there(&*self.disk, NAME);
                if let Err(error) = removed.and_then(|()| self.disk.sync_directory()) {
                    tracing::warn!(%error, disk = %self.disk_id, "cannot remove the outdated copy of the catalog");
                }
            }
        }
    }
}

impl Inner {
    /// Returns the body of a damaged row from the file, and has the writer replace the damaged record.
    pub(crate) fn copied_body(&self, row: &StoredRow, at: &Location) -> Option<Bytes> {
        let found = self.store.find_copied(&|_, ballot, record| {
            ballot == row.ballot
                && record.state == row.state
                && record.location.payload_len == at.payload_len
        });
        let (key, copied) = found.into_iter().next()?;
        if let Err(error) = self.replace_damaged(&key, &copied, at) {
            tracing::warn!(%error, "cannot replace a damaged catalog record yet");
        }
        Some(copied.payload.slice(row.state.len()..))
    }

    /// Queues a row as if compaction were moving it. The writer skips it unless the damaged record at `from` is still current.
    fn replace_damaged(
        &self,
        key: &RowKey,
        copied: &CopiedRow,
        from: &Location,
    ) -> Result<(), EngineError> {
        if let Some(row) = self.store.row_of(key)?.filter(|it| it.location == *from) {
            tracing::warn!(key = %key.key, "a catalog record is damaged; its second copy replaces it");
            self.store.note_rot(from.position.segment);
            self.queue.push(copied.to_item(RecordSource::Copied {
                sequence: row.sequence,
                from: *from,
            }));
        }
        Ok(())
    }

    /// Writes every row of the catalog to `next`. A row that is damaged in the log comes from the old file, and is replaced.
    fn copy_catalog(&self, next: &dyn DiskFile) -> Result<(), EngineError> {
        let store = &self.store;
        let mut damaged = BTreeMap::new();
        let mut from = Bound::Included(object_key(BucketId::SYSTEM, &[]));
        let to = following(BucketId::SYSTEM.0.to_vec());
        loop {
            let page = store.rows(RowTable::Objects, from, to.clone(), ROWS_AT_ONCE)?;
            let Some((last, _)) = page.last() else { break };
            from = Bound::Excluded(last.clone());

            let mut bytes = Vec::new();
            for (key, row) in page {
                let at = row.location;
                let key = row_key(RowTable::Objects, &key).ok_or_else(|| corrupt(NAME, &at))?;
                let read = match store.segment(at.position.segment) {
                    Some(it) => read_payload(&*it.file, &it.salt, &at, 0..u32::MAX, "a row"),
                    None => Err(corrupt("a row", &at)),
                };
                match (read, u32::try_from(row.state.len())) {
                    // The index has no state for a lost row, even if its record has become readable again.
                    (Ok(payload), Ok(state_len)) if state_len > 0 || payload.is_empty() => {
                        let entry = Entry::Row {
                            partition: row.partition,
                            epoch: row.epoch,
                            ballot: row.ballot,
                            state_len,
                            key,
                        };
                        let parts = [&payload[..], &[]];
                        store.encode_copy(&mut bytes, &entry, row.sequence, at.position, parts);
                    }
                    (Ok(_) | Err(EngineError::Corrupt { .. }), _) => drop(damaged.insert(key, row)),
                    (Err(error), _) => return Err(error),
                }
            }
            append(next, &bytes).map_err(refusal)?;
        }

        if damaged.is_empty() {
            return Ok(());
        }
        let is_damaged = |key: &RowKey, ballot, _: &Record| {
            damaged.get(key).is_some_and(|it| it.ballot == ballot)
        };
        let mut bytes = Vec::new();
        for (key, copied) in store.find_copied(&is_damaged) {
            let Some(row) = damaged.get(&key) else {
                continue;
            };
            let (entry, parts) = (&copied.record.entry, [&copied.payload[..], &[]]);
            store.encode_copy(
                &mut bytes,
                entry,
                row.sequence,
                row.location.position,
                parts,
            );
            self.replace_damaged(&key, &copied, &row.location)?;
        }
        append(next, &bytes).map(drop).map_err(refusal)
    }

    /// Replaces the file with one that holds only the current rows. Writes go on meanwhile.
    fn renew_catalog_copy(&self) -> Result<(), EngineError> {
        let (disk, copy) = (&*self.store.disk, &self.store.catalog_copy);
        self.store.gate.check()?;
        remove_if_there(disk, NEXT_NAME).map_err(refusal)?;
        if !self.store.is_alone.load(Relaxed) {
            return remove_if_there(disk, NAME).map_err(refusal);
        }
        let old = || match disk.open(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.and_then(|file| Ok(Some((file.len()?, file)))),
        };

        // The index shows every row that the writer has appended so far. The later ones are taken from the old file below.
        let mut has_missed_row = copy.writing.lock();
        *has_missed_row = false;
        let begun_at = old().map_err(refusal)?.map_or(0, |(len, _)| len);
        drop(has_missed_row);
        if self.store.ask_free_bytes() < self.store.left_by_compaction() + begun_at {
            return Err(EngineError::Full);
        }
        let next = disk.create(NEXT_NAME, 0).map_err(refusal)?;
        self.copy_catalog(&*next)?;

        let finish = || -> io::Result<()> {
            // Sync the bulk first, because the writer waits for the rest.
            next.sync()?;
            let has_missed_row = copy.writing.lock();
            if *has_missed_row {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let from = begun_at.max(HEADER_LEN).next_multiple_of(COMMIT_ALIGN);
            let mut later = Vec::new();
            if let Some((len, file)) = old()?.filter(|(len, _)| *len > from) {
                later.resize(to_usize(len - from), 0);
                file.read_exact_at(from, &mut later)?;
            }
            let len = append(&*next, &later)?;
            next.sync()?;
            disk.rename(NEXT_NAME, NAME)?;
            copy.len_max.store(len + len.max(GROWTH_BYTES_MIN), Relaxed);
            disk.sync_directory()
        };
        let finished = finish().map_err(refusal);
        self.store.refill_reserve();
        finished
    }
}

fn refusal(error: io::Error) -> EngineError {
    match is_full(&error) {
        true => EngineError::Full,
        false => io_failure("write the second copy of the catalog")(error),
    }
}

impl Engine {
    /// Says whether this disk's data has no other replica. Such a disk keeps a second copy of the catalog's rows.
    pub fn set_alone(&self, is_alone: bool) {
        if self.inner.store.is_alone.swap(is_alone, Relaxed) != is_alone {
            self.doubt_catalog_copy();
            self.inner.checkpointer.wake_up();
        }
    }

    /// Has the next [`Engine::keep_catalog_copy`] write the copy anew, which ends any rot in it. A disk without one is left alone.
    pub fn refresh_catalog_copy(&self) {
        if self.inner.store.is_alone.load(Relaxed) {
            self.doubt_catalog_copy();
        }
    }

    fn doubt_catalog_copy(&self) {
        let copy = &self.inner.store.catalog_copy;
        copy.is_complete.store(false, Relaxed);
    }

    /// Writes the second copy of the catalog anew, if it may lack a row or has grown large. Removes it if the data has other
    /// replicas. Does nothing while the disk lacks the space, or takes no writes. Do not call this twice at once.
    ///
    /// # Errors
    /// `Corrupt`, `Io`.
    pub async fn keep_catalog_copy(&self) -> Result<(), EngineError> {
        let is_complete = &self.inner.store.catalog_copy.is_complete;
        if is_complete.swap(true, Relaxed) {
            return Ok(());
        }
        let renewed = self.on_a_thread(|inner| {
            inner.renew_catalog_copy().or_else(|error| {
                remove_if_there(&*inner.store.disk, NEXT_NAME).map_err(refusal)?;
                Err(error)
            })
        });
        match renewed.await.inspect_err(|_| self.doubt_catalog_copy()) {
            Err(EngineError::Full | EngineError::WritesClosed { .. }) => Ok(()),
            renewed => renewed,
        }
    }
}
