//! Reads a body from a tier, which is a remote S3 store.
//!
//! The store holds the body as one or more objects, called *segments*. A segment is simply a run of consecutive chunks, in the
//! form in which the storage nodes held them.
//!
//! Every byte is verified before it is passed on. A read that decrypts checks the authentication tag of each frame. A read of
//! ciphertext checks the MAC of each chunk.

use super::client::{Download, Piece};
use super::{TierClient, TierStores};
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use ringfort_coordinator::{BodyStream, Coordinator, ReadError, Reservation};
use ringfort_types::data_key::DataKey;
use ringfort_types::manifest::{BodyList, ChunkRef};
use ringfort_types::sealed::FRAME_BYTES;
use ringfort_types::tier::{RemoteName, TieredBody, TieredList};
use ringfort_wire::compression::{BlockTable, TABLE_BYTES_MAX};
use ringfort_wire::seal::{matches_digest, open_chunk, open_inline};
use std::ops::Range;
use std::sync::Arc;

/// The number of chunks in a segment, which is one object in the remote store. This is part of the stored format. A segment has
/// at most 256 MiB, so one PUT can upload it. That avoids multipart uploads, which a crash would leave unfinished in the store.
pub const SEGMENT_CHUNKS: usize = 64;
/// The most chunks that the cached chunk lists of one tier may name in total. At this limit, the cache takes about 10 MB. The
/// newest list is cached even if it exceeds the limit.
const CACHED_CHUNKS_MAX: usize = 200_000;

/// A body in a tier, with its list of chunks.
#[derive(Clone)]
pub struct RemoteBody {
    client: Arc<TierClient>,
    name: RemoteName,
    /// The body's chunks and parts.
    pub list: Arc<BodyList>,
    purpose: ReadPurpose,
}

/// Why a body is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadPurpose {
    /// The body is read because the caller needs its bytes, for example to serve a GET.
    Use,
    /// The body is read to check that it still exists. This bypasses the cache of chunk lists.
    Check,
    /// The body is read to prove that another copy of it can safely be deleted. This bypasses the cache of chunk lists, and fails
    /// if the remote store reports that a lifecycle rule will delete the body.
    Evidence,
}

impl TierStores {
    /// Opens a body of `size` bytes for reading: finds its tier, and loads its chunk list.
    pub async fn open_body(&self, body: &TieredBody, size: u64) -> Result<RemoteBody, ReadError> {
        let client = self.readable(&body.tier).await?;
        client.open_body(body, size).await
    }

    /// Like [`Self::open_body`], but reads the body's chunk list from the remote store, even if it is cached.
    pub(crate) async fn open_body_fresh(
        &self,
        body: &TieredBody,
        size: u64,
    ) -> Result<RemoteBody, ReadError> {
        let client = self.readable(&body.tier).await?;
        client.open_for(ReadPurpose::Check, body, size).await
    }
}

impl TierClient {
    /// Opens a body of `size` bytes in this store for reading, by loading its chunk list.
    pub async fn open_body(
        self: &Arc<Self>,
        body: &TieredBody,
        size: u64,
    ) -> Result<RemoteBody, ReadError> {
        self.open_for(ReadPurpose::Use, body, size).await
    }

    /// Like `open_body`, but bypasses the cache if the body's chunk list is stored in the remote store.
    pub async fn open_uncached(
        self: &Arc<Self>,
        body: &TieredBody,
        size: u64,
    ) -> Result<RemoteBody, ReadError> {
        self.open_for(ReadPurpose::Check, body, size).await
    }

    /// Reads and verifies every byte of a body in the remote store, including its chunk list. The cluster may delete its own copy
    /// of the body only after this has succeeded.
    pub async fn read_back(
        self: &Arc<Self>,
        coordinator: &Coordinator,
        body: &TieredBody,
        size: u64,
    ) -> Result<(), ReadError> {
        let stored = self.open_for(ReadPurpose::Evidence, body, size).await?;
        let count = stored.list.chunks.len();
        let chunks = stored.chunks(coordinator, 0..count);
        let mut chunks = coordinator.rewrite_limiter().paced(size, chunks);
        while chunks.try_next().await?.is_some() {}
        Ok(())
    }

    async fn open_for(
        self: &Arc<Self>,
        purpose: ReadPurpose,
        body: &TieredBody,
        size: u64,
    ) -> Result<RemoteBody, ReadError> {
        let list = match &body.list {
            TieredList::Embedded(list) => Arc::new(list.clone()),
            TieredList::Remote { key, len } => {
                self.read_list(purpose, body.name, key, *len).await?
            }
        };
        let total: u64 = list.chunks.iter().map(|it| u64::from(plain_len(it))).sum();
        if total != size {
            let why = format!("its chunks hold {total} of {size} bytes");
            return Err(ReadError::Corrupt(why));
        }
        Ok(RemoteBody {
            client: Arc::clone(self),
            name: body.name,
            list,
            purpose,
        })
    }

    async fn read_list(
        self: &Arc<Self>,
        purpose: ReadPurpose,
        name: RemoteName,
        key: &DataKey,
        len: u64,
    ) -> Result<Arc<BodyList>, ReadError> {
        let cached = self.lists.lock().iter().find(|it| it.0 == name.id).cloned();
        if let Some((_, list)) = cached.filter(|_| purpose == ReadPurpose::Use) {
            return Ok(list);
        }

        let mut download = self.get(self.key_of(name, Piece::List), 0..len).await?;
        purpose.check(&download)?;
        let len = usize::try_from(len).map_err(|_| download.damaged())?;
        let sealed = download.take(len).await?;
        let encoded = open_inline(key, &sealed).map_err(|_| download.damaged())?;
        let list = Arc::new(BodyList::decode(&encoded).map_err(|_| download.damaged())?);

        // Cache the list, and evict the oldest lists to make room.
        let mut lists = self.lists.lock();
        lists.retain(|it| it.0 != name.id);
        let mut chunks: usize = lists.iter().map(|(_, it)| weight(it)).sum();
        while chunks + weight(&list) > CACHED_CHUNKS_MAX
            && let Some((_, oldest)) = lists.pop_front()
        {
            chunks -= weight(&oldest);
        }
        lists.push_back((name.id, Arc::clone(&list)));
        Ok(list)
    }
}

impl ReadPurpose {
    fn check(self, download: &Download) -> Result<(), ReadError> {
        match self {
            Self::Use | Self::Check => Ok(()),
            Self::Evidence => download.check_kept(),
        }
    }
}

impl RemoteBody {
    /// Streams a range of the plaintext, keeping one frame in memory at a time, and one block if it is compressed.
    pub(crate) fn plaintext(
        self,
        coordinator: &Coordinator,
        key: DataKey,
        range: Range<u64>,
    ) -> BodyStream {
        let reader = FrameReader {
            body: self,
            key,
            index: 0,
            offset: range.start,
            remaining: range.end.saturating_sub(range.start),
            download: None,
            table: None,
            frame: None,
            _memory: coordinator.reserve_download(),
        };
        Box::pin(stream::try_unfold(Box::new(reader), FrameReader::next))
    }

    /// Streams the ciphertext of these chunks, each in one piece. Drop each chunk before asking for the next.
    pub fn chunks(self, coordinator: &Coordinator, indexes: Range<usize>) -> BodyStream {
        let reader = ChunkReader {
            body: self,
            coordinator: coordinator.clone(),
            indexes,
            download: None,
        };
        Box::pin(stream::try_unfold(Box::new(reader), ChunkReader::next))
    }

    /// Reads these chunks, and checks each against its digest.
    pub async fn verify(
        self,
        coordinator: &Coordinator,
        indexes: Range<usize>,
    ) -> Result<(), ReadError> {
        let mut chunks = self.chunks(coordinator, indexes);
        while chunks.try_next().await?.is_some() {}
        Ok(())
    }

    /// Checks that each remote object (segment) of the body exists and is long enough. The content is not verified, so do not
    /// delete another copy on this basis.
    pub async fn probe(&self) -> Result<(), ReadError> {
        for number in 0..self.segments() {
            self.probe_segment(number).await?;
        }
        Ok(())
    }

    /// Checks that the segment holding chunk `index` exists and is long enough. A segment is one object in the remote store.
    /// Returns the index of the first chunk after the segment.
    pub(crate) async fn probe_from(&self, index: usize) -> Result<usize, ReadError> {
        let number = index / SEGMENT_CHUNKS;
        self.probe_segment(number).await?;
        Ok(self.segment(number).end)
    }

    /// The number of segments (objects in the remote store) that hold the body.
    pub fn segments(&self) -> usize {
        self.list.chunks.len().div_ceil(SEGMENT_CHUNKS)
    }

    /// Returns the key and the length of each remote object (segment) that holds a part of the body.
    pub fn segment_sizes(&self) -> Vec<(String, u64)> {
        let segments = self.list.chunks.chunks(SEGMENT_CHUNKS).enumerate();
        let key = |number| self.client.key_of(self.name, Piece::Segment(number));
        segments
            .map(|(number, chunks)| (key(number), stored_len(chunks)))
            .collect()
    }

    async fn probe_segment(&self, number: usize) -> Result<(), ReadError> {
        let len = stored_len(&self.list.chunks[self.segment(number)]);
        let mut download = self.get(number, len.saturating_sub(1)..len).await?;
        download.take(1).await.map(drop)
    }

    fn segment(&self, number: usize) -> Range<usize> {
        let start = number * SEGMENT_CHUNKS;
        start..self.list.chunks.len().min(start + SEGMENT_CHUNKS)
    }

    /// Returns the byte offset of chunk `index` within the remote object (segment) that holds it.
    fn offset_of(&self, index: usize) -> u64 {
        stored_len(&self.list.chunks[index - index % SEGMENT_CHUNKS..index])
    }

    async fn get(&self, segment: usize, range: Range<u64>) -> Result<Download, ReadError> {
        let key = self.client.key_of(self.name, Piece::Segment(segment));
        let download = self.client.get(key, range).await?;
        self.purpose.check(&download)?;
        Ok(download)
    }
}

struct FrameReader {
    body: RemoteBody,
    key: DataKey,
    index: usize,
    /// The position of the next byte to read, counted from the start of chunk `index`. The offset may exceed that chunk's length.
    offset: u64,
    remaining: u64,
    /// The open download, and the bytes of the segment that it has yet to deliver.
    download: Option<(Download, Range<u64>)>,
    /// The table of chunk `index`, if that is compressed and the table has been read.
    table: Option<BlockTable>,
    /// The number and content of the frame of chunk `index` that was read last. Compressed blocks share frames.
    frame: Option<(u32, Bytes)>,
    _memory: Reservation,
}

impl FrameReader {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, ReadError> {
        if self.remaining == 0 {
            return Ok(None);
        }
        let (chunk, start) = self.seek()?;
        let wanted = start..plain_len(&chunk).min(clamped(u64::from(start) + self.remaining));
        let plain = match chunk.is_compressed() {
            true => self.read_block(&chunk, wanted).await?,
            false => self.read_frame(&chunk, wanted).await?,
        };
        self.offset += plain.len() as u64;
        self.remaining -= plain.len() as u64;
        Ok(Some((plain, self)))
    }

    /// Returns the first bytes of a range of a compressed chunk's plaintext, up to the end of their block.
    async fn read_block(
        &mut self,
        chunk: &ChunkRef,
        wanted: Range<u32>,
    ) -> Result<Bytes, ReadError> {
        let table = match self.table.clone() {
            Some(table) => table,
            None => {
                let front = self.read_frame(chunk, 0..chunk.content_len()).await?;
                let table = BlockTable::parse(&front, plain_len(chunk), chunk.content_len())?;
                self.table.insert(table).clone()
            }
        };
        let range = wanted.start..wanted.end.min(table.block_end(wanted.start));
        let mut missing = table.locate(&range)?;
        let mut packed = Vec::with_capacity(missing.len());
        while !missing.is_empty() {
            let part = self.read_frame(chunk, missing.clone()).await?;
            missing.start += clamped(part.len() as u64);
            packed.extend_from_slice(&part);
        }
        Ok(table.unpack_first(&range, &mut packed.into())?)
    }

    /// Returns the first bytes of a range of a chunk's content, up to the end of their frame.
    async fn read_frame(
        &mut self,
        chunk: &ChunkRef,
        wanted: Range<u32>,
    ) -> Result<Bytes, ReadError> {
        let number = wanted.start / FRAME_BYTES;
        let start = number * FRAME_BYTES;
        let whole = start..chunk.content_len().min(start + FRAME_BYTES);
        let content = match self.frame.take() {
            Some((last, content)) if last == number => content,
            _ => self.fetch_frame(chunk, &whole).await?,
        };
        let part = (wanted.start - start) as usize..(wanted.end.min(whole.end) - start) as usize;
        self.frame = Some((number, content.clone()));
        Ok(content.slice(part))
    }

    async fn fetch_frame(
        &mut self,
        chunk: &ChunkRef,
        content: &Range<u32>,
    ) -> Result<Bytes, ReadError> {
        let frame = chunk.frames_of(content);
        let from = self.body.offset_of(self.index) + u64::from(frame.start);
        let (mut download, left) = match self.download.take() {
            Some((download, left)) if left.start == from && !left.is_empty() => (download, left),
            _ => {
                let wanted = from..self.end_in_segment()?;
                let download = self.body.get(self.index / SEGMENT_CHUNKS, wanted.clone());
                (download.await?, wanted)
            }
        };
        let sealed = download.take(frame.len()).await?;
        let opened =
            open_chunk(&self.key, chunk, content, sealed).map_err(|_| download.damaged())?;
        self.download = Some((download, from + frame.len() as u64..left.end));
        Ok(opened)
    }

    /// Moves on to the chunk that holds the next byte, and returns it with that byte's offset.
    fn seek(&mut self) -> Result<(ChunkRef, u32), ReadError> {
        while let Some(&chunk) = self.body.list.chunks.get(self.index) {
            let len = u64::from(plain_len(&chunk));
            if self.offset < len {
                return Ok((chunk, clamped(self.offset)));
            }
            self.offset -= len;
            self.index += 1;
            (self.table, self.frame) = (None, None);
            if self.index.is_multiple_of(SEGMENT_CHUNKS) {
                self.download = None;
            }
        }
        Err(ReadError::Corrupt("a range is beyond its body".to_owned()))
    }

    /// Returns the offset at which a download from the current segment can stop. A segment is one object in the remote store.
    ///
    /// Data is decrypted in whole frames, so the offset is rounded up to the end of a frame. If the range begins or ends within a
    /// compressed chunk, the download stops after that chunk's table, which says where the next one must begin and end.
    fn end_in_segment(&self) -> Result<u64, ReadError> {
        let last = self.body.segment(self.index / SEGMENT_CHUNKS).end;
        let mut end = self.body.offset_of(self.index);
        let mut wanted = self.offset + self.remaining;
        let (mut skipped, mut table) = (self.offset, self.table.as_ref());
        for chunk in &self.body.list.chunks[self.index..last] {
            let len = clamped(wanted).min(plain_len(chunk));
            let content_end = match table.take() {
                Some(table) => table.locate(&(0..len))?.end,
                None if len == 0 || !chunk.is_compressed() => len,
                None if skipped == 0 && len == plain_len(chunk) => chunk.content_len(),
                None => return Ok(end + u64::from(chunk.frames_of(&(0..TABLE_BYTES_MAX)).end)),
            };
            end += u64::from(chunk.frames_of(&(0..content_end)).end);
            wanted -= u64::from(len);
            skipped = 0;
        }
        Ok(end)
    }
}

struct ChunkReader {
    body: RemoteBody,
    coordinator: Coordinator,
    indexes: Range<usize>,
    download: Option<Download>,
}

impl ChunkReader {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, ReadError> {
        let Some(index) = self.indexes.next() else {
            return Ok(None);
        };
        let chunk = self.body.list.chunks[index];
        let number = index / SEGMENT_CHUNKS;
        let mut download = match self.download.take() {
            Some(download) if !index.is_multiple_of(SEGMENT_CHUNKS) => download,
            _ => {
                let last = self.body.segment(number).end.min(self.indexes.end);
                let start = self.body.offset_of(index);
                let len = stored_len(&self.body.list.chunks[index..last]);
                self.body.get(number, start..start + len).await?
            }
        };
        let memory = self.coordinator.reserve_whole(&chunk).await;
        let data = download.take(chunk.len as usize).await?;
        if !matches_digest(&chunk.digest, &data) {
            return Err(download.damaged());
        }
        self.download = Some(download);
        Ok(Some((memory.attach(data), self)))
    }
}

/// Returns the total size of these chunks as they are stored in the remote store.
pub fn stored_len(chunks: &[ChunkRef]) -> u64 {
    chunks.iter().map(|it| u64::from(it.len)).sum()
}

fn plain_len(chunk: &ChunkRef) -> u32 {
    chunk.seal().map_or(0, |seal| seal.plain_len)
}

fn weight(list: &BodyList) -> usize {
    list.chunks.len() + list.parts.len()
}

fn clamped(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
