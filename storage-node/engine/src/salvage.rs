//! Reads whatever a disk's log still holds, without an engine and without writing.
//!
//! This reader reports each *hole* (unreadable bytes that may have held acknowledged records), and goes on. It also shows
//! superseded and removed records: its caller decides which ones count.

use crate::anchor::Anchor;
use crate::catalog_copy;
use crate::disk::Disk;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::sectors::confirming;
use crate::index::redb_snapshot::RedbSnapshot;
use crate::index::rows::{RowTable, row_key};
use crate::index::{self, IndexError};
use crate::inventory::{Inventory, mismatch};
use crate::recovery::missing::missing_segments;
use crate::restore::lost_rows::LostRows;
use crate::segment::file::{SegmentFile, ids_in_header, segment_name, segment_number};
use crate::segment::location::{Location, Position};
use crate::segment::reader::{corrupt, read_meta, read_payload};
use crate::segment::record_format::COMMIT_ALIGN;
pub use crate::segment::record_format::entry::{Entry, FactKey};
use crate::segment::scan::{ScanItem, Scanner};
use crate::strays;
use crate::types::EngineError;
use bytes::Bytes;
use ringfort_ring::id::{ClusterId, DiskId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, Range};
use std::sync::Arc;

const SEGMENTS_OPEN: usize = 16;
const ROWS_AT_ONCE: usize = 1_000;

/// The log of one disk.
#[derive(Debug)]
pub struct LogReader {
    disk: Arc<dyn Disk>,
    ids: (DiskId, ClusterId),
    /// All segment files, strays included.
    segments: BTreeMap<u64, SegmentFile>,
    /// The segment files that are not part of the log.
    pub(crate) strays: BTreeSet<u64>,
    pub(crate) inventory: Option<Inventory>,
    has_anchor: bool,
    /// The anchor's synced position, unless it lies in a stray.
    pub(crate) anchored: Option<Position>,
    /// The position up to which the log is known to be synced. Bad bytes before it are damage. Bad bytes after it are a write
    /// that a crash interrupted, and that was never acknowledged.
    synced: Position,
}

/// What a scan finds.
#[derive(Debug)]
pub enum LogItem {
    /// A record. Its payload may still be damaged.
    Record(LogRecord),
    /// Unreadable bytes that may have held acknowledged records. An empty range means that the file was truncated at that offset.
    Hole(Range<u64>),
}

/// A record without its payload.
#[derive(Debug)]
pub struct LogRecord {
    /// The record's decoded fields.
    pub entry: Box<Entry>,
    /// The record's place in the order of changes on its disk. A removal applies only to records with a lower sequence number.
    pub sequence: u64,
    /// Where the record lies in the log.
    pub location: Location,
    /// Whether `cluster restore` wrote the record, rather than a running engine.
    pub is_from_restore: bool,
    /// Whether the record is known to repeat an earlier one, as those do that a start or compaction copies forward.
    pub is_copy: bool,
}

impl LogReader {
    /// Opens a disk's log. Returns `None` if neither the anchor nor any segment header identifies the disk. Blocks, like all
    /// methods.
    ///
    /// # Errors
    /// If the folder cannot be listed, or permissions hide its files.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Option<Self>> {
        let disk = confirming(disk);
        let names = disk.list()?;
        let numbers = || names.iter().filter_map(|name| segment_number(name));
        let files = FileHandleCache::new(Arc::clone(&disk), SEGMENTS_OPEN);

        let anchor = match Anchor::open(&*disk) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
            opened => opened.ok().flatten().map(|it| it.facts),
        };
        let in_a_header =
            || numbers().find_map(|it| ids_in_header(&*files.file(segment_name(it)), it));
        let Some((disk_id, cluster)) = anchor
            .map(|it| (it.disk_id, it.cluster))
            .or_else(in_a_header)
        else {
            return Ok(None);
        };

        let segments: BTreeMap<u64, SegmentFile> = numbers()
            .map(|it| (it, SegmentFile::listed(&files, disk_id, cluster, it, 0)))
            .collect();
        let inventory = Inventory::read(&*disk).ok().flatten();
        // A file that cannot be read must not hide the others. The scan reports it.
        let anchored = anchor.map(|it| it.synced);
        let strays = strays::find(&*disk, (disk_id, cluster), anchored, inventory.as_ref(), &numbers().collect())
            .inspect_err(|error| tracing::warn!(%error, "cannot tell which segments are left over from earlier copies"))
            .unwrap_or_default();
        // An anchor that points into a stray is left over too.
        let anchored = anchored.filter(|it| !strays.contains(&it.segment));
        let own = segments.values().filter(|it| !strays.contains(&it.number));
        let noted = inventory.as_ref().and_then(|it| it.notes.as_ref());
        let noted = noted.map(|it| Position {
            segment: it.synced.0,
            offset: it.synced.1,
        });
        let proven = own.rev().find_map(last_synced).max(noted);
        Ok(Some(Self {
            disk,
            ids: (disk_id, cluster),
            segments,
            strays,
            inventory,
            has_anchor: anchor.is_some(),
            anchored,
            synced: proven.max(anchored).unwrap_or_default(),
        }))
    }

    /// The disk and its cluster.
    pub fn ids(&self) -> (DiskId, ClusterId) {
        self.ids
    }

    /// Returns how far the log is known to be synced. Returns `None` if the anchor file, which stores that position, is lost. The
    /// log may then have been longer than what remains.
    pub fn synced(&self) -> Option<Position> {
        self.has_anchor.then_some(self.synced)
    }

    /// Returns the numbers of the log's segments, in order. Omits files that are left over from earlier copies.
    pub fn segments(&self) -> Vec<u64> {
        let all = self.segments.keys().copied();
        all.filter(|it| !self.strays.contains(it)).collect()
    }

    /// The name of a segment's file.
    pub fn file_name(segment: u64) -> String {
        segment_name(segment)
    }

    /// The length of a segment's file, if it can be opened.
    pub fn file_len(&self, segment: u64) -> Option<u64> {
        self.segments.get(&segment)?.file.len().ok()
    }

    /// Calls `visit` for each record and each unreadable range of a segment, until `visit` returns `false`.
    ///
    /// # Errors
    /// `Unsupported` if a newer release wrote it. Any other error means that the rest of the file cannot be read.
    pub fn scan(&self, segment: u64, visit: &mut dyn FnMut(LogItem) -> bool) -> io::Result<()> {
        let file = self.segments.get(&segment).ok_or(io::ErrorKind::NotFound)?;
        let is_synced = |offset: u64| Position { segment, offset } < self.synced;
        let mut scanner = Scanner::to_salvage(file)?;
        while let Some(found) = scanner.next()? {
            let item = match found {
                ScanItem::Record(record) => {
                    let location = record.location;
                    if !is_synced(location.position.offset) && self.read(&location).is_err() {
                        continue;
                    }
                    let sequence = record.head.sequence;
                    LogItem::Record(LogRecord {
                        entry: Box::new(record.entry),
                        sequence,
                        location,
                        // An engine always knows a synced position: at least the header of its first segment.
                        is_from_restore: record.head.synced == Position::default(),
                        is_copy: record.head.is_copy,
                    })
                }
                ScanItem::Bad { from, to } if is_synced(from) => LogItem::Hole(from..to),
                ScanItem::End {
                    at,
                    is_closed: false,
                } if is_synced(at.next_multiple_of(COMMIT_ALIGN)) => LogItem::Hole(at..at),
                ScanItem::Bad { .. } | ScanItem::End { .. } => continue,
            };

            if !visit(item) {
                break;
            }
        }
        Ok(())
    }

    /// A record and its payload, checked against their checksums. A damaged record of the catalog comes from its second copy.
    ///
    /// # Errors
    /// `Corrupt`, `Io`.
    pub fn read(&self, at: &Location) -> Result<(Entry, Bytes), EngineError> {
        self.read_original(at).or_else(|error| {
            let found = catalog_copy::find(&*self.disk, self.ids, &|_, _, it| {
                it.location.position == at.position
            });
            let copied = found.into_values().next().ok_or(error)?;
            Ok((copied.record.entry, copied.payload))
        })
    }

    fn read_original(&self, at: &Location) -> Result<(Entry, Bytes), EngineError> {
        let what = "a record";
        let segment = self
            .segments
            .get(&at.position.segment)
            .ok_or_else(|| corrupt(what, at))?;
        let entry = read_meta(&*segment.file, &segment.salt, at, what)?;
        let payload = read_payload(&*segment.file, &segment.salt, at, 0..at.payload_len, what)?;
        Ok((entry, payload))
    }

    /// Returns the segments that are missing although compaction has not deleted them. Consults the disk's index, or its
    /// inventory if the index is unreadable.
    ///
    /// # Errors
    /// Why the index cannot be read.
    pub fn missing_segments(&self) -> Result<Vec<u64>, String> {
        let newest = self.segments().last().copied().unwrap_or(0);
        let there = self.segments.range(..=newest).map(|it| *it.0).collect();
        let inventory = self.inventory.as_ref();
        let by_index = self.index().and_then(|index| {
            let listed = index.segments().map_err(describe)?;
            Ok(match index.checkpoint().map_err(describe)? {
                Some(checkpoint) => match mismatch(&checkpoint, self.ids.0, inventory) {
                    // The file is left over from an earlier copy, or was copied at another time.
                    Some(why) => return Err(why.to_owned()),
                    None => missing_segments(listed, &checkpoint, inventory, &there),
                },
                // The index has no checkpoint yet. Compaction deletes nothing before the first one, so every gap in the numbers
                // is a missing segment.
                None => (1..newest).filter(|it| !there.contains(it)).collect(),
            })
        });
        let mut missing = by_index.or_else(|why| match inventory {
            Some(inventory) if !inventory.segments.is_empty() => Ok(inventory.missing(&there)),
            _ => Err(why),
        })?;
        missing.extend(newest.saturating_add(1)..=self.synced.segment);
        missing.sort_unstable();
        missing.dedup();
        Ok(missing)
    }

    /// Calls `visit` for each object row in the index file, until it returns `false`. The index reflects the log up to the last
    /// checkpoint, so it can tell which rows were in parts of the log that are now unreadable. After a restore, only those rows
    /// are left.
    ///
    /// # Errors
    /// Why the index cannot be read.
    pub fn indexed_rows(&self, visit: &mut dyn FnMut(LogItem) -> bool) -> Result<(), String> {
        let saved = self.lost_rows().map_err(|error| error.to_string())?;
        if !saved
            .rows
            .into_values()
            .all(|it| visit(LogItem::Record(it)))
        {
            return Ok(());
        }

        let index = self.index()?;
        let mut after = Vec::new();
        loop {
            let range = (Bound::Excluded(&after[..]), Bound::Unbounded);
            let page = index
                .rows(RowTable::Objects, range, ROWS_AT_ONCE)
                .map_err(describe)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            after.clone_from(last);

            for (key, row) in page {
                let entry = Box::new(Entry::Row {
                    partition: row.partition,
                    epoch: row.epoch,
                    ballot: row.ballot,
                    state_len: u32::try_from(row.state.len()).unwrap_or(u32::MAX),
                    key: row_key(RowTable::Objects, &key).ok_or("a key is not valid")?,
                });
                let sequence = row.sequence;
                let location = row.location;
                if !visit(LogItem::Record(LogRecord {
                    entry,
                    sequence,
                    location,
                    is_from_restore: false,
                    is_copy: false,
                })) {
                    return Ok(());
                }
            }
        }
    }

    /// Returns the newest row of each catalog record at the wanted places of the synced log, according to the catalog's second
    /// copy. That names and holds the rows that the log has lost there.
    pub fn copied_rows(&self, is_wanted: &dyn Fn(Position) -> bool) -> Vec<LogRecord> {
        let found = catalog_copy::find(&*self.disk, self.ids, &|_, _, it| {
            it.location.position < self.synced && is_wanted(it.location.position)
        });
        Vec::from_iter(found.into_values().map(|it| LogRecord {
            entry: Box::new(it.record.entry),
            sequence: it.record.head.sequence,
            location: it.record.location,
            is_from_restore: false,
            is_copy: false,
        }))
    }

    pub(crate) fn lost_rows(&self) -> io::Result<LostRows> {
        LostRows::read(&*self.disk, self.ids.0, self.ids.1)
    }

    fn index(&self) -> Result<RedbSnapshot, String> {
        let index = index::inspect(&*self.disk).map_err(describe)?;
        match index.checkpoint().map_err(describe)? {
            Some(checkpoint) if checkpoint.disk_id != self.ids.0 => {
                Err("it belongs to another disk".to_owned())
            }
            _ => Ok(index),
        }
    }
}

/// Each record stores how far the log was synced when it was written. Returns the highest such position in `segment`. Ignores
/// read errors, which [`LogReader::scan`] reports later.
fn last_synced(segment: &SegmentFile) -> Option<Position> {
    let mut scanner = Scanner::to_salvage(segment).ok()?;
    let mut synced = None;
    while let Ok(Some(found)) = scanner.next() {
        if let ScanItem::Record(record) = found {
            synced = synced.max(Some(record.head.synced));
        }
    }
    synced
}

fn describe(error: IndexError) -> String {
    match error {
        IndexError::Doubt(why) | IndexError::Sync(why) | IndexError::Transient(why) => why,
        IndexError::Full => EngineError::Full.to_string(),
    }
}
