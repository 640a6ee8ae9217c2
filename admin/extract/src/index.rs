//! The scratch index: where the records of all disks are, in key order. It holds no bodies and no encryption keys.
//!
//! It is one sorted table, whose keys begin with a [`Section`]. Adding a record twice changes nothing, so a scan can repeat a segment.
//! Only the release that wrote it reads it.

use crate::error::{ExtractError, Result, cannot_write, index_failure};
use crate::partitions::Fact;
use crate::register::{Place, Register, RegisterMerge, RowRecord};
use crate::report::Damage;
use redb::{
    Database, DatabaseError, ReadOnlyTable, ReadableDatabase as _, ReadableTable as _,
    TableDefinition,
};
use ringfort_engine::salvage::{Entry, FactKey, LogRecord};
use ringfort_engine::segment::location::{Location, Position};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::piece::chunk_of;
use ringfort_types::catalog::BUCKET_PREFIX;
use ringfort_types::extensions::encode;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

const TABLE: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("records");
const CACHE_BYTES: usize = 64 << 20;
/// Entries are sorted in memory first, so that each commit passes over the tree once.
const BATCH_BYTES: usize = 48 << 20;
const ENTRY_OVERHEAD_BYTES: usize = 128;

#[derive(Clone, Copy)]
enum Section {
    Fingerprint,
    Scanned,
    Damage,
    Floors,
    Epochs,
    Joins,
    Syncs,
    Losses,
    Restores,
    KeyPartitions,
    Buckets,
    Rows,
    Pieces,
}

impl Section {
    fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = parts.concat();
        key.insert(0, self as u8);
        key
    }
}

type StoredPlace = (usize, u64, u64, u32, u32);
/// A removal has no partition.
type StoredRow = (ObjectKey, Option<PartitionId>, Ballot, u64, StoredPlace);

/// A record that stores or deletes a chunk or a fragment.
#[derive(Clone, Copy, serde::Serialize, serde::Deserialize)]
struct StoredPiece {
    id: ChunkId,
    sequence: u64,
    is_deletion: bool,
    place: StoredPlace,
}

impl StoredPiece {
    fn supersedes(&self, other: &Self) -> bool {
        let is_on_same_disk = Place::of(self.place).disk == Place::of(other.place).disk;
        self.id == other.id && is_on_same_disk && self.sequence > other.sequence
    }
}

impl Place {
    fn stored(self) -> StoredPlace {
        let at = self.location;
        (
            self.disk,
            at.position.segment,
            at.position.offset,
            at.meta_len,
            at.payload_len,
        )
    }

    fn of((disk, segment, offset, meta_len, payload_len): StoredPlace) -> Self {
        let position = Position { segment, offset };
        let location = Location {
            position,
            meta_len,
            payload_len,
        };
        Self { disk, location }
    }

    /// A disk's later records come first, because they may be repairs of the earlier ones.
    fn order(self) -> Vec<u8> {
        let at = self.location.position;
        [self.disk as u64, !at.segment, !at.offset]
            .map(u64::to_be_bytes)
            .concat()
    }
}

/// The index while the logs are scanned.
pub(crate) struct IndexWriter {
    database: Database,
    batch: BTreeMap<Vec<u8>, Vec<u8>>,
    batch_bytes: usize,
    /// Whether the index serves a check. It then also holds the whole catalog.
    is_for_check: bool,
}

impl IndexWriter {
    /// Opens the file, and empties it unless it was made from disks with this fingerprint.
    pub(crate) fn open(path: &Path, fingerprint: [u8; 32]) -> Result<Self> {
        let database = match Database::builder().set_cache_size(CACHE_BYTES).create(path) {
            Err(DatabaseError::DatabaseAlreadyOpen) => {
                let why = "another `ringfort extract` is writing to the --to folder";
                return Err(ExtractError::Failed(why.to_owned()));
            }
            opened => opened.map_err(index_failure)?,
        };
        let mut writer = Self::new(database, false)?;
        let key = Section::Fingerprint.key(&[&fingerprint]);
        if !writer.has(&key)? {
            let transaction = writer.database.begin_write().map_err(index_failure)?;
            transaction.delete_table(TABLE).map_err(index_failure)?;
            transaction.commit().map_err(index_failure)?;
            writer.put(key, Vec::new())?;
            writer.commit()?;
        }
        Ok(writer)
    }

    /// Creates an index in `folder`, and unlinks its file at once.
    #[allow(clippy::disallowed_methods, reason = "the folder is no disk of a node")]
    pub(crate) fn for_check(folder: &Path) -> Result<Self> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let mut number = u64::from(std::process::id());
        let file = loop {
            let path = folder.join(format!(".ringfort-check-{number}"));
            match options.open(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                opened => break opened.and_then(|file| fs::remove_file(path).map(|()| file)),
            }
        };
        let file = file.map_err(cannot_write(folder))?;
        let backend = redb::backends::FileBackend::new(file);
        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create_with_backend(backend);
        Self::new(database.map_err(index_failure)?, true)
    }

    fn new(database: Database, is_for_check: bool) -> Result<Self> {
        let mut writer = Self {
            database,
            batch: BTreeMap::new(),
            batch_bytes: 0,
            is_for_check,
        };
        writer.commit()?;
        Ok(writer)
    }

    pub(crate) fn is_scanned(&self, disk: usize, segment: u64) -> Result<bool> {
        self.has(&Section::Scanned.key(&[&encode(&(disk, segment))]))
    }

    pub(crate) fn set_scanned(&mut self, disk: usize, segment: u64) -> Result<()> {
        self.put(
            Section::Scanned.key(&[&encode(&(disk, segment))]),
            Vec::new(),
        )
    }

    pub(crate) fn add_damage(&mut self, damage: &Damage) -> Result<()> {
        let value = encode(&(&damage.disk, &damage.file, damage.offset, &damage.reason));
        self.put(Section::Damage.key(&[&value]), value)
    }

    pub(crate) fn add(&mut self, disk: usize, record: &LogRecord) -> Result<()> {
        let place = Place {
            disk,
            location: record.location,
        };
        match &*record.entry {
            Entry::Row {
                key,
                ballot,
                partition,
                ..
            } => {
                self.add_key_partition(key.bucket, *partition)?;
                self.add_row(key, Some(*partition), *ballot, record.sequence, place)
            }
            Entry::DropRow { key, ballot } => {
                self.add_row(key, None, *ballot, record.sequence, place)
            }
            Entry::Chunk { id, owner, .. } => {
                self.add_key_partition(owner.bucket, owner.partition)?;
                self.add_piece(*id, record, place)
            }
            Entry::Link { id, target, .. } => self.add_piece(
                *id,
                record,
                Place {
                    disk,
                    location: *target,
                },
            ),
            Entry::Fact { key, value } => self.add_fact(disk, *key, *value, record),
            Entry::DeleteChunk { id } => self.add_piece(*id, record, place),
            Entry::EndMarker => Ok(()),
        }
    }

    fn add_row(
        &mut self,
        row: &RowKey,
        partition: Option<PartitionId>,
        ballot: Ballot,
        sequence: u64,
        place: Place,
    ) -> Result<()> {
        let is_wanted_record = row.bucket == BucketId::SYSTEM
            && (self.is_for_check || row.key.as_str().starts_with(BUCKET_PREFIX));
        if !is_wanted_record {
            if row.bucket.may_use_reserve() || row.part.is_some() {
                return Ok(());
            }
            self.put(Section::Buckets.key(&[&row.bucket.0]), encode(&row.bucket))?;
        }
        // A key sorts before the rows of its versions, whose names go on with one zero. Removals come before values.
        let kind = [0, 0, u8::from(partition.is_some())];
        let highest_first = ballot.to_bytes().map(|byte| !byte);
        let key = Section::Rows.key(&[
            &row.bucket.0,
            row.key.as_bytes(),
            &kind,
            &highest_first,
            &place.order(),
        ]);
        self.put(
            key,
            encode(&(&row.key, partition, ballot, sequence, place.stored())),
        )
    }

    fn add_piece(&mut self, id: ChunkId, record: &LogRecord, place: Place) -> Result<()> {
        let piece = StoredPiece {
            id,
            sequence: record.sequence,
            is_deletion: matches!(*record.entry, Entry::DeleteChunk { .. }),
            place: place.stored(),
        };
        let key = Section::Pieces.key(&[&chunk_of(id.0), &id.0, &place.order()]);
        self.put(key, encode(&piece))
    }

    fn add_key_partition(&mut self, bucket: BucketId, partition: PartitionId) -> Result<()> {
        let value = encode(&(partition, bucket == BucketId::SYSTEM));
        self.put(Section::KeyPartitions.key(&[&value]), value)
    }

    fn add_fact(
        &mut self,
        disk: usize,
        key: FactKey,
        value: Ballot,
        record: &LogRecord,
    ) -> Result<()> {
        let (section, partition) = match key {
            FactKey::Floor(partition) => (Section::Floors, partition),
            FactKey::Epoch(partition) => (Section::Epochs, partition),
            FactKey::Joined(partition) => (Section::Joins, partition),
            FactKey::Synced(partition) => (Section::Syncs, partition),
            FactKey::Lost(partition) if record.is_from_restore => (Section::Restores, partition),
            FactKey::Lost(partition) => (Section::Losses, partition),
            FactKey::Bound(_) | FactKey::Generation(_) => return Ok(()),
        };
        let value = encode(&(disk, partition, value));
        self.put(section.key(&[&value]), value)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<()> {
        let bytes = key.capacity() + value.capacity() + ENTRY_OVERHEAD_BYTES;
        if self.batch.insert(key, value).is_none() {
            self.batch_bytes += bytes;
        }
        if self.batch_bytes >= BATCH_BYTES {
            self.commit()?;
        }
        Ok(())
    }

    pub(crate) fn commit(&mut self) -> Result<()> {
        let transaction = self.database.begin_write().map_err(index_failure)?;
        let mut table = transaction.open_table(TABLE).map_err(index_failure)?;
        for (key, value) in std::mem::take(&mut self.batch) {
            table.insert(&key[..], &value[..]).map_err(index_failure)?;
        }
        drop(table);
        self.batch_bytes = 0;
        transaction.commit().map_err(index_failure)
    }

    fn has(&self, key: &[u8]) -> Result<bool> {
        let table = self.table()?;
        Ok(table.get(key).map_err(index_failure)?.is_some())
    }

    fn table(&self) -> Result<ReadOnlyTable<&'static [u8], &'static [u8]>> {
        let transaction = self.database.begin_read().map_err(index_failure)?;
        transaction.open_table(TABLE).map_err(index_failure)
    }

    pub(crate) fn finish(mut self) -> Result<Index> {
        self.commit()?;
        Ok(Index {
            table: self.table()?,
            is_for_check: self.is_for_check,
            ignored: Arc::default(),
            _database: self.database,
        })
    }
}

/// The finished index.
pub(crate) struct Index {
    table: ReadOnlyTable<&'static [u8], &'static [u8]>,
    is_for_check: bool,
    /// The rows that these disks hold in these partitions do not count.
    pub(crate) ignored: Arc<BTreeSet<(usize, PartitionId)>>,
    _database: Database,
}

type Entries<T> = Box<dyn Iterator<Item = Result<T>>>;

impl Index {
    pub(crate) fn damage(&self) -> Result<Entries<Damage>> {
        let entries = self.entries(Section::Damage.key(&[]))?;
        let damage = |(disk, file, offset, reason)| Damage {
            disk,
            file,
            offset,
            reason,
        };
        Ok(Box::new(entries.map(move |it| it.map(damage))))
    }

    pub(crate) fn facts(&self, mut visit: impl FnMut(usize, PartitionId, Fact)) -> Result<()> {
        let mut read = |section: Section, fact: fn(Ballot) -> Fact| {
            for entry in self.entries(section.key(&[]))? {
                let (disk, partition, value) = entry?;
                visit(disk, partition, fact(value));
            }
            Ok(())
        };
        read(Section::Floors, Fact::Floor)?;
        read(Section::Epochs, |it| Fact::Epoch(Epoch(it.time.0)))?;
        read(Section::Joins, |it| Fact::Joined(Epoch(it.time.0)))?;
        read(Section::Syncs, |it| Fact::Synced(Epoch(it.time.0)))?;
        // It is stored as the join epoch plus one.
        read(Section::Losses, |it| {
            Fact::Lost(Epoch(it.time.0.saturating_sub(1)))
        })?;
        read(Section::Restores, |it| {
            Fact::Restored(Epoch(it.time.0.saturating_sub(1)))
        })
    }

    /// The partitions in which keys were seen, and whether those were the catalog's.
    pub(crate) fn key_partitions(&self) -> Result<Vec<(PartitionId, bool)>> {
        self.entries(Section::KeyPartitions.key(&[]))?.collect()
    }

    /// The clients' buckets that have any records.
    pub(crate) fn buckets(&self) -> Result<Vec<BucketId>> {
        self.entries(Section::Buckets.key(&[]))?.collect()
    }

    /// A chunk's fragments by index, and then its whole copies. Records that their disk has deleted or replaced come last,
    /// because no scrub repairs them.
    pub(crate) fn pieces(&self, chunk: ChunkId) -> Result<Vec<(ChunkId, Place)>> {
        let entries = self.entries(Section::Pieces.key(&[&chunk_of(chunk.0)]))?;
        let all: Vec<StoredPiece> = entries.collect::<Result<_>>()?;
        let mut pieces = Vec::from_iter(all.iter().copied().filter(|it| !it.is_deletion));
        // A manifest's digests decide whether bytes are right, so an extraction can use a deleted copy. A restore cannot.
        let is_deleted =
            |piece: &StoredPiece| all.iter().any(|it| it.is_deletion && it.supersedes(piece));
        pieces.retain(|piece| !self.is_for_check || !is_deleted(piece));
        pieces.sort_by_key(|piece| all.iter().any(|it| it.supersedes(piece)));
        Ok(pieces
            .into_iter()
            .map(|it| (it.id, Place::of(it.place)))
            .collect())
    }

    /// The registers that some disk still holds, by key. Each key is followed by its older versions, newest first.
    pub(crate) fn registers(&self, bucket: BucketId, prefix: &str) -> Result<Entries<Register>> {
        let start = Section::Rows.key(&[&bucket.0, prefix.as_bytes()]);
        let mut rows = self.entries::<StoredRow>(start)?.peekable();
        let ignored = Arc::clone(&self.ignored);
        let mut next = move || {
            let mut merge = RegisterMerge::default();
            while let Some(row) = rows.next() {
                let (key, partition, ballot, sequence, place) = row?;
                let place = Place::of(place);
                match partition {
                    Some(partition) if ignored.contains(&(place.disk, partition)) => {}
                    Some(partition) => merge.add_value(
                        sequence,
                        RowRecord {
                            ballot,
                            partition,
                            place,
                        },
                    ),
                    None => merge.add_removal(sequence, place.disk),
                }
                let goes_on = rows
                    .peek()
                    .is_some_and(|it| it.as_ref().map_or(true, |it| it.0 == key));
                if !goes_on
                    && let Some(register) =
                        std::mem::take(&mut merge).finish(RowKey::object(bucket, key))
                {
                    return Ok(Some(register));
                }
            }
            Ok(None)
        };
        Ok(Box::new(std::iter::from_fn(move || next().transpose())))
    }

    fn entries<T: DeserializeOwned + 'static>(&self, prefix: Vec<u8>) -> Result<Entries<T>> {
        let range = self
            .table
            .range_owned(&prefix[..]..)
            .map_err(index_failure)?;
        Ok(Box::new(range.map_while(move |entry| match entry {
            Ok((key, _)) if !key.value().starts_with(&prefix) => None,
            Ok((_, value)) => Some(postcard::from_bytes(value.value()).map_err(index_failure)),
            Err(error) => Some(Err(index_failure(error))),
        })))
    }
}
