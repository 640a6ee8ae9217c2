//! The scrub reads back everything on the disk in small steps, to find damage even in data that nobody requests.
//!
//! It reads the segments in order and past the page cache, up to the last indexed record. It verifies each record's checksums and
//! each chunk's digest. The index file and the anchor file have separate checks. The scrub neither waits for writes nor blocks
//! them.
//!
//! A damaged record is called *rotten* if the index still points at it. Damage in a superseded record is ignored. The caller
//! decides how to repair a rotten record. [`Engine::restate`] makes the repairs that need no other replica.
//!
//! Bytes that do not parse as a record are reported as a [`CorruptLocation`]. [`Engine::live_in`] asks the index what those bytes
//! held. A later rebuild of the index could not identify them, so their segment has to go. After [`Engine::leave_segments`],
//! compaction copies the segment's live records and deletes the file.

mod index;
mod live;
mod mend;
mod note;
mod uncached;

pub(crate) use index::check_small_index;
pub(crate) use live::{LiveRecord, live_records};
pub use uncached::CacheBypass;

use super::recovery::io_failure;
use super::segment::file::{HEADER_LEN, SegmentFile};
use super::segment::location::{Location, Position};
use super::segment::reader::{read_meta, read_payload};
use super::segment::record_format::{Entry, FactKey};
use super::segment::scan::{Record, ScanItem, Scanner};
use super::types::EngineError;
use super::{Engine, Inner};
use ringfort_ring::id::PartitionId;
use ringfort_types::id::{ChunkId, RowKey};
use ringfort_wire::seal::matches_digest;
use std::sync::Arc;

/// The log position from which a scrub resumes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ScrubCursor {
    /// The segment's number.
    pub segment: u64,
    /// Bytes from the start of its file.
    pub offset: u64,
}

/// A damaged range of a segment that should hold records or the structure around them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CorruptLocation {
    /// The segment's number.
    pub segment: u64,
    /// The first byte.
    pub from: u64,
    /// The offset just past the last byte.
    pub to: u64,
}

impl CorruptLocation {
    pub(crate) fn holds(&self, position: Position) -> bool {
        position.segment == self.segment && (self.from..self.to).contains(&position.offset)
    }
}

/// A live record that cannot be read back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Corruption {
    /// What the record held.
    pub record: CorruptRecord,
    at: Location,
    fact: Option<FactKey>,
}

impl Corruption {
    /// Returns the number of the segment that holds the record.
    pub fn segment(&self) -> u64 {
        self.at.position.segment
    }

    /// Whether the record starts within `place`.
    pub fn lies_in(&self, place: &CorruptLocation) -> bool {
        place.holds(self.at.position)
    }
}

/// What a rotten record held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CorruptRecord {
    /// A row: the stored value of one object key or upload part. The index has an intact copy of its state.
    Row {
        /// The partition.
        partition: PartitionId,
        /// The row's key.
        key: RowKey,
        /// Whether the row has an inline body. The index does not hold bodies, so only another replica can supply it.
        has_body: bool,
    },
    /// A chunk.
    Chunk {
        /// The chunk.
        id: ChunkId,
    },
    /// A small value of a partition or bucket, such as a partition's epoch. The index has an intact copy of it.
    Fact,
}

/// What one step of a scrub found.
#[derive(Clone, Debug, Default)]
pub struct ScrubBatch {
    /// Records read.
    pub records: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Live records that are corrupt.
    pub rotten: Vec<Corruption>,
    /// Ranges that do not parse as records, or that are intact only in the page cache.
    pub bad_places: Vec<CorruptLocation>,
    /// Where to resume. `None` once the last requested segment has been read.
    pub next: Option<ScrubCursor>,
}

impl Engine {
    /// Returns the number of the newest segment. A scrub that runs through this segment reads everything written so far.
    pub fn newest_segment(&self) -> u64 {
        let state = self.inner.store.state.read();
        state.segments.last_key_value().map_or(0, |(n, _)| *n)
    }

    /// Returns the size of the log from `from` to its end: what a scrub has left to read, if nothing is written meanwhile.
    pub fn bytes_from(&self, from: ScrubCursor) -> u64 {
        let state = self.inner.store.state.read();
        let segments = state.segments.range(from.segment..);
        segments
            .map(|(number, segment)| {
                let begin = if *number == from.segment {
                    from.offset.max(HEADER_LEN)
                } else {
                    HEADER_LEN
                };
                segment.end.saturating_sub(begin)
            })
            .sum()
    }

    /// Returns where a scrub resumes if it skips the segment that it would read at `from`, or `None` if there is no such segment.
    pub fn skip_segment(&self, from: ScrubCursor) -> Option<ScrubCursor> {
        let state = self.inner.store.state.read();
        let (number, _) = state.segments.range(from.segment..).next()?;
        Some(ScrubCursor {
            segment: number + 1,
            offset: HEADER_LEN,
        })
    }

    /// Reads about `max_bytes`, and at least one record, starting at `from`. Stops after segment `until`.
    ///
    /// # Errors
    /// `Io` if the disk does not respond at all; `Corrupt` if the index does not read back.
    pub async fn scrub_piece(
        &self,
        from: ScrubCursor,
        until: u64,
        max_bytes: u64,
    ) -> Result<ScrubBatch, EngineError> {
        self.blocking(move |inner| inner.scrub_piece(from, until, max_bytes))
            .await
    }

    /// Whether the index still points at a rotten record. `false` if it has since been rewritten or removed.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn still_counts(&self, rotten: &Corruption) -> Result<bool, EngineError> {
        self.in_place(|| Ok(self.inner.location_now(rotten)? == Some(rotten.at)))
    }

    /// Verifies both slots of the anchor file, and returns whether either is damaged. If a slot is damaged and `mends` is set,
    /// rewrites both slots.
    ///
    /// # Errors
    /// `Io` if the disk does not respond. `Full`, `WritesClosed`.
    pub async fn check_anchor(&self, mends: bool) -> Result<bool, EngineError> {
        self.blocking(move |inner| inner.store.check_anchor(mends))
            .await
    }
}

impl Inner {
    fn scrub_piece(
        &self,
        from: ScrubCursor,
        until: u64,
        max_bytes: u64,
    ) -> Result<ScrubBatch, EngineError> {
        let mut piece = ScrubBatch::default();
        let next = {
            let state = self.store.state.read();
            let mut rest = state.segments.range(from.segment..=until.max(from.segment));
            rest.next()
                .map(|(number, segment)| (*number, segment.clone()))
        };
        let Some((number, segment)) = next.filter(|(number, _)| *number <= until) else {
            return Ok(piece);
        };

        let offset = if number == from.segment {
            from.offset.max(HEADER_LEN)
        } else {
            HEADER_LEN
        };
        if offset == HEADER_LEN
            && !segment
                .file
                .is_header_good(self.store.disk_id, self.store.cluster)
                .map_err(io_failure("scrub a segment"))?
        {
            piece.bad_places.push(CorruptLocation {
                segment: number,
                from: 0,
                to: HEADER_LEN,
            });
        }

        let stopped_at = self.scan(&segment.file, offset, &segment, max_bytes, &mut piece)?;
        piece.next = match stopped_at {
            Some(offset) => Some(ScrubCursor {
                segment: number,
                offset,
            }),
            None => (number < until).then_some(ScrubCursor {
                segment: number + 1,
                offset: HEADER_LEN,
            }),
        };
        Ok(piece)
    }

    /// Continues reading one segment. Returns where it stopped, or `None` at the end of the segment.
    fn scan(
        &self,
        file: &Arc<SegmentFile>,
        offset: u64,
        segment: &super::store::SegmentState,
        max_bytes: u64,
        piece: &mut ScrubBatch,
    ) -> Result<Option<u64>, EngineError> {
        let cannot = || io_failure("scrub a segment");
        let mut scanner = Scanner::up_to(file, offset, segment.end, max_bytes).map_err(cannot())?;
        let bad = |from, to| CorruptLocation {
            segment: file.number,
            from,
            to,
        };

        while let Some(found) = scanner.next().map_err(cannot())? {
            match found {
                ScanItem::Record(record) => {
                    piece.records += 1;
                    let rotten = self.live_if_damaged(&record)?;
                    if let Some(first) = rotten.first()
                        && reads_back(file, first)?
                    {
                        // Only the page cache has the record. Compaction can still copy it from there.
                        let from = record.location.position.offset;
                        piece.bad_places.push(bad(from, scanner.offset()));
                    } else if !rotten.is_empty() {
                        self.store.note_rot(file.number);
                        piece.rotten.extend(rotten);
                    }

                    let read = scanner.offset().saturating_sub(offset);
                    if read >= max_bytes {
                        piece.bytes += read;
                        return Ok(Some(scanner.offset()));
                    }
                }
                ScanItem::Bad { from, to } => piece.bad_places.push(bad(from, to)),
                ScanItem::End { at, is_closed } => {
                    // Report a missing end marker, or a file that is shorter than what was written, unless a bad range already
                    // covers it.
                    let is_whole = at == segment.end && is_closed == segment.is_closed;
                    let is_told = piece.bad_places.iter().any(|place| place.from >= at);
                    if !is_whole && !is_told {
                        piece.bad_places.push(bad(at, segment.end.max(at + 1)));
                    }
                }
            }
        }

        piece.bytes += segment.end.saturating_sub(offset);
        Ok(None)
    }

    /// Returns what a scanned record held, if it is damaged and the index still points at it. If several chunks share the
    /// record's bytes, returns each.
    fn live_if_damaged(&self, record: &Record) -> Result<Vec<Corruption>, EngineError> {
        if record.is_payload_good && !record.has_wrong_digest {
            return Ok(Vec::new());
        }

        let at = record.location;
        let what = match &record.entry {
            Entry::Row {
                partition,
                key,
                state_len,
                ..
            } => CorruptRecord::Row {
                partition: *partition,
                key: key.clone(),
                has_body: at.payload_len > *state_len,
            },
            Entry::Chunk { id, .. } => CorruptRecord::Chunk { id: *id },
            Entry::Fact { .. } => CorruptRecord::Fact,
            Entry::DropRow { .. }
            | Entry::Link { .. }
            | Entry::DeleteChunk { .. }
            | Entry::EndMarker => {
                return Ok(Vec::new());
            }
        };
        let fact = match &record.entry {
            Entry::Fact { key, .. } => Some(*key),
            _ => None,
        };

        let corruption = |record| Corruption { record, at, fact };
        let own = corruption(what);
        let links = self.store.links_to(at.position)?.into_iter();
        let mut rotten = Vec::from_iter(links.map(|id| corruption(CorruptRecord::Chunk { id })));
        if self.location_now(&own)? == Some(at) && !rotten.contains(&own) {
            rotten.push(own);
        }
        Ok(rotten)
    }

    /// Returns where the index now locates the data that `rotten` held, or `None` if that data has been removed.
    fn location_now(&self, rotten: &Corruption) -> Result<Option<Location>, EngineError> {
        Ok(match (&rotten.record, rotten.fact) {
            (CorruptRecord::Row { key, .. }, _) => self.store.row_of(key)?.map(|row| row.location),
            (CorruptRecord::Chunk { id }, _) => self.store.chunk(*id)?.map(|chunk| {
                // A chunk that shares another chunk's bytes depends on two records: a link record, and the record with the bytes.
                // If the damage is in the link record, return that record's location.
                let link = chunk.link.filter(|link| *link == rotten.at);
                link.unwrap_or(chunk.location)
            }),
            (CorruptRecord::Fact, Some(key)) => {
                let state = self.store.state.read();
                state.facts.get(&key).map(|fact| fact.location)
            }
            (CorruptRecord::Fact, None) => None,
        })
    }
}

/// Reads a record again, independently of the scan, and returns whether it is intact.
fn reads_back(file: &SegmentFile, rotten: &Corruption) -> Result<bool, EngineError> {
    let at = &rotten.at;
    let read = || -> Result<bool, EngineError> {
        let entry = read_meta(&*file.file, &file.salt, at, "a record")?;
        let payload = 0..at.payload_len;
        let payload = read_payload(&*file.file, &file.salt, at, payload, "a record")?;
        Ok(match (&entry, &rotten.record) {
            (Entry::Row { key, .. }, CorruptRecord::Row { key: wanted, .. }) => key == wanted,
            // Do not compare chunk ids. If the chunk is a link that shares another chunk's bytes, this record carries the other
            // chunk's id.
            (Entry::Chunk { digest, .. }, CorruptRecord::Chunk { .. }) => {
                matches_digest(digest, &payload)
            }
            (Entry::Link { id, .. }, CorruptRecord::Chunk { id: wanted }) => id == wanted,
            (Entry::Fact { key, .. }, CorruptRecord::Fact) => Some(*key) == rotten.fact,
            _ => false,
        })
    };
    match read() {
        Err(EngineError::Corrupt { .. }) => Ok(false),
        other => other,
    }
}
