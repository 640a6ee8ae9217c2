//! Reads and scans of rows, bodies and chunks. Only durable state is visible.

use super::index::chunks::ChunkEntry;
use super::index::doubt;
use super::index::rows::{
    RowEntry, RowTable, index_key, into_object, object_key, part_key, row_key,
};
use super::segment::file::SegmentFile;
use super::segment::location::{BodyExtent, BodyLocation, Position};
use super::segment::reader::{
    corrupt, read_cached, read_cached_ciphertext, read_ciphertext, read_meta, read_payload,
};
use super::segment::record_format::Entry;
use super::store::RowFilter;
use super::types::{ChunkFacts, Ciphertext, EngineError, StoredRow};
use super::{Engine, Inner};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::piece::PieceId;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey, UploadId};
use ringfort_wire::message::Delivery;
use std::ops::{Bound, Range};
use std::sync::Arc;

/// A row, as a listing needs it.
#[derive(Clone, Debug)]
pub struct ListedRow {
    pub key: ObjectKey,
    pub accepted: Ballot,
    pub state: Bytes,
}

/// Turns the start of a range of a bucket's keys into the start of a range of the index's keys.
fn start_in(bucket: BucketId, from: Bound<&[u8]>) -> Bound<Vec<u8>> {
    match from {
        Bound::Unbounded => Bound::Included(object_key(bucket, &[])),
        bound => bound.map(|key| object_key(bucket, key)),
    }
}

impl Engine {
    /// Returns the durable row for `key`, if any. Reads only memory and the index file, never a segment.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn row(&self, key: &RowKey) -> Result<Option<StoredRow>, EngineError> {
        let store = &self.inner.store;
        let at = index_key(key);
        let found =
            self.in_place(|| store.with_segment(|| store.row(&at), |row| row.location.position))?;
        Ok(found.map(|(row, segment)| stored(row, segment)))
    }

    /// Reads a row's inline body, and verifies its checksums. A damaged record of the catalog comes from its second copy.
    ///
    /// # Errors
    /// `Corrupt` if it does not read back.
    pub async fn body(&self, row: &StoredRow) -> Result<Bytes, EngineError> {
        let Some(at) = row.body.at.clone() else {
            return Ok(Bytes::new());
        };
        if let Some(segment) = &at.segment
            && let Some(body) = read_cached(&*segment.file, &segment.salt, &at.record, at.skip)
        {
            return Ok(body);
        }
        let row = row.clone();
        self.blocking(move |inner| {
            let what = "a row's body";
            let body = at.skip..at.record.payload_len;
            let read = match &at.segment {
                Some(it) => read_payload(&*it.file, &it.salt, &at.record, body, what),
                None => Err(corrupt(what, &at.record)),
            };
            match read {
                Err(error @ EngineError::Corrupt { .. }) => {
                    inner.copied_body(&row, &at.record).ok_or(error)
                }
                read => read,
            }
        })
        .await
    }

    /// Returns the rows of a bucket's objects, in byte order of their keys. The parts of multipart uploads are not included.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn scan_objects(
        &self,
        bucket: BucketId,
        from: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(ObjectKey, StoredRow)>, EngineError> {
        let from = start_in(bucket, from);
        let to = following(bucket.0.to_vec());
        self.in_place(|| self.scan(RowTable::Objects, &from, &to, limit, |key| Some(key.key)))
    }

    /// Like [`Engine::scan_objects`], but for listings: omits bodies and stops before `to`. Set `is_sparse` when listing
    /// multipart uploads: the scan may then skip rows that mention no upload.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn list_objects(
        &self,
        bucket: BucketId,
        from: Bound<&[u8]>,
        to: Option<&[u8]>,
        limit: usize,
        is_sparse: bool,
    ) -> Result<Vec<ListedRow>, EngineError> {
        let from = start_in(bucket, from);
        let to = match to {
            Some(to) => Bound::Excluded(object_key(bucket, to)),
            None => following(bucket.0.to_vec()),
        };

        let store = &self.inner.store;
        let which = match is_sparse {
            true => RowFilter::MaybeUploads,
            false => RowFilter::All(RowTable::Objects),
        };
        let rows = store.rows_of(which, from, to, limit)?;

        let listed = rows.into_iter().map(|(bytes, row)| {
            let key =
                into_object(bytes).ok_or_else(|| store.doubt(doubt("a row's key is not valid")))?;
            Ok(ListedRow {
                key,
                accepted: row.ballot,
                state: row.state,
            })
        });
        listed.collect()
    }

    /// Returns the rows of one multipart upload's parts, ordered by part number, starting after `after_number`.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn scan_parts(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        upload: UploadId,
        after_number: u16,
        limit: usize,
    ) -> Result<Vec<(u16, StoredRow)>, EngineError> {
        let from = Bound::Excluded(part_key(bucket, key, upload, after_number));
        let to = Bound::Included(part_key(bucket, key, upload, u16::MAX));
        self.scan(RowTable::Parts, &from, &to, limit, |key| {
            key.part.map(|part| part.number)
        })
    }

    fn scan<K>(
        &self,
        table: RowTable,
        from: &Bound<Vec<u8>>,
        to: &Bound<Vec<u8>>,
        limit: usize,
        name: impl Fn(RowKey) -> Option<K>,
    ) -> Result<Vec<(K, StoredRow)>, EngineError> {
        let rows = self
            .inner
            .store
            .rows(table, from.clone(), to.clone(), limit)?;

        let mut found = Vec::with_capacity(rows.len());
        for (bytes, row) in rows {
            let Some(key) = row_key(table, &bytes) else {
                return Err(self.inner.store.doubt(doubt("a row's key is not valid")));
            };
            let stored = match self.inner.store.segment(row.location.position.segment) {
                None => self.row(&key)?,
                segment => Some(stored(row, segment)),
            };
            if let (Some(stored), Some(name)) = (stored, name(key)) {
                found.push((name, stored));
            }
        }
        Ok(found)
    }

    /// Chunks in order of their ids, starting after `after`.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn scan_chunks(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, PartitionId)>, EngineError> {
        let chunks = self.inner.store.chunks(after, limit)?;
        let named = chunks.into_iter().map(|(id, chunk)| (id, chunk.partition));
        Ok(named.collect())
    }

    /// Whether a chunk is durably stored here. Does not read its bytes.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn has_chunk(&self, id: ChunkId) -> Result<bool, EngineError> {
        Ok(self.in_place(|| self.inner.store.chunk(id))?.is_some())
    }

    /// Returns the ids of the pieces of `chunk` that this disk stores. A piece of an erasure-coded chunk is either a fragment or
    /// a whole copy, and each piece has its own id.
    ///
    /// If the chunk is not erasure-coded, returns just `chunk`, without checking that the disk stores it.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn pieces_of(&self, chunk: ChunkId) -> Result<Vec<ChunkId>, EngineError> {
        /// How many ids to read at once. A disk rarely holds more than two pieces of a chunk: one fragment and a whole copy.
        const PAGE: usize = 3;
        let Some(id) = PieceId::parse(chunk.0) else {
            return Ok(vec![chunk]);
        };
        let first = u128::from_be_bytes(id.fragment(0).to_bytes());
        let before = ChunkId((first - 1).to_be_bytes());
        let last = ChunkId(id.chunk().to_bytes());
        let mut ids = Vec::new();
        loop {
            let known = ids.len();
            let after = *ids.last().unwrap_or(&before);
            let page = self.in_place(|| self.scan_chunks(Some(after), PAGE))?;
            ids.extend(page.into_iter().map(|(id, _)| id).filter(|id| *id <= last));
            if ids.len() - known < PAGE {
                return Ok(ids);
            }
        }
    }

    /// Reads a range of a chunk, clamped to its length, and verifies every 64 KiB frame that the range touches. Returns `None` if
    /// the chunk is not here.
    ///
    /// # Errors
    /// `Corrupt` if it does not read back.
    pub async fn chunk(
        &self,
        id: ChunkId,
        range: Range<u32>,
    ) -> Result<Option<Bytes>, EngineError> {
        self.blocking(move |inner| {
            inner.with_chunk(id, |segment, chunk| {
                inner.prefetch(segment, chunk, &range);
                read_payload(
                    &*segment.file,
                    &segment.salt,
                    &chunk.location,
                    range.clone(),
                    "a chunk",
                )
            })
        })
        .await
    }

    /// Like [`Self::chunk`], but skips the checksums, because decryption will verify the bytes. Also returns `None` if the chunk
    /// is not encrypted, or cannot be delivered as asked.
    ///
    /// Bytes in the page cache are read on this thread. Only a file that a socket is to send needs another thread even then,
    /// because the system cannot say whether its pages are cached.
    ///
    /// # Errors
    /// `Corrupt` if the record's head does not read back.
    pub async fn sealed_chunk(
        &self,
        id: ChunkId,
        range: Range<u32>,
        delivery: Delivery,
    ) -> Result<Option<Ciphertext>, EngineError> {
        /// Up to this length, a copy costs less than changing threads.
        const COPIED_BYTES_MAX: usize = 256 << 10;
        let accepts_file = delivery == Delivery::File;
        if !accepts_file || range.len() <= COPIED_BYTES_MAX {
            let cached = self.cached_ciphertext(id, &range).await;
            if cached.is_some() || delivery == Delivery::OnlyCached {
                return Ok(cached.map(Ciphertext::Bytes));
            }
        }
        let read = self.blocking(move |inner| {
            inner.with_chunk(id, |segment, chunk| {
                inner.prefetch(segment, chunk, &range);
                let mut found = read_ciphertext(
                    &*segment.file,
                    &segment.salt,
                    &chunk.location,
                    range.clone(),
                    accepts_file,
                )?;
                if let Some(Ciphertext::File(file)) = &mut found {
                    file.hold(Arc::clone(segment));
                }
                Ok(found)
            })
        });
        Ok(read.await?.flatten())
    }

    /// Returns `None` on any failure: the read on another thread then works, or reports the error.
    async fn cached_ciphertext(&self, id: ChunkId, range: &Range<u32>) -> Option<Bytes> {
        // A miss starts the kernel's read-ahead, whose small requests would cost seeks.
        if self.inner.store.does_seek() {
            return None;
        }
        let read = |segment: &Arc<SegmentFile>, chunk: &ChunkEntry| {
            Ok(read_cached_ciphertext(
                &*segment.file,
                &segment.salt,
                &chunk.location,
                range,
            ))
        };
        let found = self.look_up(|it| it.in_place(|| it.inner.with_chunk(id, read)));
        found.await.ok()??
    }

    /// Returns a chunk's metadata. Returns `None` if the chunk is not here.
    ///
    /// # Errors
    /// `Corrupt` if it does not read back.
    pub async fn chunk_facts(&self, id: ChunkId) -> Result<Option<ChunkFacts>, EngineError> {
        self.blocking(move |inner| {
            inner.with_chunk(id, |segment, chunk| {
                let what = "a chunk's owner";
                let (digest, owner) = match &chunk.described {
                    Some(described) => described.clone(),
                    None => {
                        match read_meta(&*segment.file, &segment.salt, &chunk.location, what)? {
                            Entry::Chunk { digest, owner, .. } => (digest, owner),
                            _ => return Err(corrupt(what, &chunk.location)),
                        }
                    }
                };
                Ok(ChunkFacts {
                    partition: chunk.partition,
                    epoch: chunk.epoch,
                    owner,
                    digest,
                    len_bytes: chunk.location.payload_len,
                })
            })
        })
        .await
    }
}

impl Inner {
    /// On a spinning disk, prefetches `range` of a chunk with one request. The kernel's read-ahead would issue several smaller
    /// requests, and the disk would seek away to serve other readers between them.
    fn prefetch(&self, segment: &SegmentFile, chunk: &ChunkEntry, range: &Range<u32>) {
        /// If the range starts within this many bytes of the record's head, reading through from the head costs less than a
        /// second seek.
        const NEAR_HEAD_BYTES: u32 = 512 << 10;
        if self.store.does_seek() {
            let at = &chunk.location;
            let end = at.record_len() - u64::from(at.payload_len.saturating_sub(range.end));
            let skip = if range.start > NEAR_HEAD_BYTES {
                u64::from(range.start)
            } else {
                0
            };
            let from = at.position.offset + skip;
            let len = end.saturating_sub(skip);
            // Hold the lock during the prefetch, so that the requests of different ranges do not interleave.
            let mut reached = self.prefetched_to.lock();
            let gap = bridge(&mut reached, segment.number, from, len);
            segment.file.prefetch(from - gap, len + gap);
        }
    }

    fn with_chunk<T>(
        &self,
        id: ChunkId,
        read: impl Fn(&Arc<SegmentFile>, &ChunkEntry) -> Result<T, EngineError>,
    ) -> Result<Option<T>, EngineError> {
        let look_up = || self.store.chunk(id);
        let found = self
            .store
            .with_segment(look_up, |chunk| chunk.location.position)?;
        match found {
            None => Ok(None),
            Some((chunk, Some(segment))) => read(&segment, &chunk).map(Some),
            Some((chunk, None)) => Err(corrupt("a chunk", &chunk.location)),
        }
    }
}

/// Returns the size of the gap between the previous long read and a new read at `from`. The caller reads the gap too, which
/// avoids a seek. Returns 0 if the gap is large or the new read is short.
///
/// `reached` is the position where the previous long read ended. This function updates it.
///
/// Requests for neighbouring fragments often arrive out of order, for example 1, 3, 2. Reading fragment 2 on the way to 3 costs
/// about as much as seeking past it, and its own request then finds it in the page cache.
fn bridge(reached: &mut Position, segment: u64, from: u64, len: u64) -> u64 {
    const GAP_BYTES_MAX: u64 = 2100 << 10;
    if len < GAP_BYTES_MAX / 4 {
        return 0;
    }
    let is_near = reached.segment == segment && reached.offset.abs_diff(from) <= 2 * GAP_BYTES_MAX;
    let before = if is_near { reached.offset } else { from };
    *reached = Position {
        segment,
        offset: before.max(from + len),
    };
    from.checked_sub(before)
        .filter(|gap| *gap <= GAP_BYTES_MAX)
        .unwrap_or(0)
}

/// Converts an index entry to a [`StoredRow`]. If the segment is missing, the row still exists but its body is unreadable.
pub(super) fn stored(row: RowEntry, segment: Option<Arc<SegmentFile>>) -> StoredRow {
    let skip = u32::try_from(row.state.len()).unwrap_or(u32::MAX);
    let body = if row.location.payload_len > skip {
        BodyLocation {
            at: Some(BodyExtent {
                segment,
                record: row.location,
                skip,
            }),
        }
    } else {
        BodyLocation::none()
    };
    StoredRow {
        ballot: row.ballot,
        epoch: row.epoch,
        partition: row.partition,
        state: row.state,
        body,
    }
}

/// The end of the range of all keys that begin with `prefix`.
pub(super) fn following(mut prefix: Vec<u8>) -> Bound<Vec<u8>> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return Bound::Excluded(prefix);
        }
    }
    Bound::Unbounded
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;
    use crate::disk::simulated::SimulatedDisk;
    use crate::{ChunkOwner, EngineOptions, Mutation};
    use futures_util::FutureExt;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::{ClusterId, DiskId, Epoch};
    use ringfort_types::id::OperationId;
    use ringfort_types::manifest::BodyOwner;

    #[test]
    fn a_download_reads_through_one_skipped_fragment() {
        let mut reached = Position::default();
        let reads = [
            (1, 2),
            (1, 6),
            (1, 4),
            (1, 8),
            (1, 14),
            (2, 18),
            (2, 0),
            (2, 4),
        ];
        let gaps = reads.map(|(it, mib)| bridge(&mut reached, it, mib << 20, 2 << 20) >> 20);
        assert_eq!(gaps, [0, 2, 0, 0, 0, 0, 0, 2]);
        assert_eq!(bridge(&mut reached, 2, 7 << 20, 64 << 10), 0);
    }

    /// If the index points into a segment that is gone, a read must report corruption instead of retrying forever.
    #[test]
    fn what_lies_in_a_segment_that_is_gone_is_not_waited_for() {
        let options = EngineOptions {
            reserve_bytes: 0,
            is_driven_by_caller: true,
            ..EngineOptions::default()
        };
        let disk = Arc::new(SimulatedDisk::new(1));
        let engine = Engine::create(disk, DiskId([1; 16]), ClusterId([2; 16]), options).unwrap();

        let bucket = BucketId([7; 16]);
        let object = ObjectKey::parse("k").unwrap();
        let key = RowKey::object(bucket, object.clone());
        let (partition, epoch, id) = (PartitionId(1), Epoch(1), ChunkId([3; 16]));
        let row = Mutation::Row {
            partition,
            epoch,
            key: key.clone(),
            ballot: Ballot {
                time: Timestamp(5),
                ..Ballot::ZERO
            },
            state: Bytes::from_static(b"state"),
            body: Bytes::from_static(b"body"),
        };
        let chunk = Mutation::Chunk {
            id,
            partition,
            epoch,
            owner: ChunkOwner {
                bucket,
                partition,
                key: object,
                owner: BodyOwner::Operation(OperationId {
                    id: [4; 16],
                    born: Timestamp(7),
                }),
            },
            digest: [0; 32],
            data: Bytes::from_static(b"data"),
        };
        for mutation in [row, chunk] {
            let mut commit = engine.submit(mutation);
            while engine.step() {}
            commit.now().unwrap().unwrap();
        }

        engine.inner.store.state.write().segments = Default::default();
        let row = engine.row(&key).unwrap().unwrap();
        assert_eq!(row.state, b"state"[..]);
        let is_corrupt = |error| matches!(error, EngineError::Corrupt { .. });
        let body = engine.body(&row).now_or_never().unwrap();
        assert!(is_corrupt(body.unwrap_err()));
        let read = engine.chunk(id, 0..4).now_or_never().unwrap();
        assert!(is_corrupt(read.unwrap_err()));
        let listed = engine.scan_objects(bucket, Bound::Unbounded, 10);
        assert_eq!(listed.unwrap().len(), 1);
    }
}
