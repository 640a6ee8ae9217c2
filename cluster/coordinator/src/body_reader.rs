//! Streams a body's plaintext chunk by chunk, fetching ahead while the current one is sent. Every byte is verified.

use super::fetch::{ChunkRead, join};
use super::{BucketRef, Coordinator, ReadError, Reservation};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream, TryStreamExt as _};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::data_key::{DataKey, StoredKey};
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{BodyPlace, ChunkOwner, ChunkRef, ObjectHead};
use ringfort_types::sealed::FRAME_BYTES;
use ringfort_wire::compression::{BLOCK_BYTES_MAX, unpack};
use ringfort_wire::seal::open_inline;
use std::collections::VecDeque;
use std::future::ready;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

/// The limit on chunks that a download fetches ahead. With more, the newest chunks would push the earlier ones out of the
/// processor's cache before those have been sent to the client.
const READ_AHEAD_MAX: usize = 4;
/// How much a download reads at once from the page cache of its own process. That fits into a core's cache.
const CACHED_PIECE_BYTES: u32 = 256 << 10;

/// A stream of a body's bytes. An error ends the stream. The caller must then abort the client's connection, so that the client
/// cannot mistake the truncated body for a complete one.
pub type BodyStream = Pin<Box<dyn Stream<Item = Result<Bytes, ReadError>> + Send + 'static>>;

impl Coordinator {
    /// Streams bytes `range` of the object in `row`. `inline` is the inline body that was read together with `head`. The stream
    /// fails if the body's data key is wrapped (encrypted under another key). Use [`Self::read_body_with_key`] for such bodies.
    pub fn read_body(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        head: &ObjectHead,
        inline: Bytes,
        range: Range<u64>,
    ) -> BodyStream {
        self.read_body_with_key(bucket, row, head, inline, range, None)
    }

    /// Like [`Self::read_body`], but also reads a body whose data key is stored encrypted. The caller decrypts that key, and
    /// passes it as `unwrapped`.
    pub fn read_body_with_key(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        head: &ObjectHead,
        inline: Bytes,
        range: Range<u64>,
        unwrapped: Option<DataKey>,
    ) -> BodyStream {
        let key = data_key(&head.body, unwrapped);
        if head.body.is_inline() {
            let body = key.and_then(|key| read_inline(head, inline, key.as_ref(), &range));
            return Box::pin(stream::once(ready(body)));
        }

        let owner = self.chunk_owner(bucket, &row.key, head.owner);
        let coordinator = self.clone();
        let place = head.body.clone();
        let size = head.size;
        let start = async move {
            let owner = owner.map_err(|error| ReadError::NotEnoughReplicas(error.to_string()))?;
            // Read-backs read the whole body, and must notice a lost list.
            let listed = if range == (0..size) {
                coordinator.read_index(&place, size).await
            } else {
                coordinator.cached_index(&place, size).await
            };
            if matches!(listed, Err(ReadError::Corrupt(_))) {
                let lost = Suspicion::of_body(owner.bucket, &owner.key, owner.owner, FoundBy::Read);
                coordinator.suspect_damage(lost);
            }
            let index = listed?;

            let download = Download {
                coordinator,
                owner: Arc::new(owner),
                key: key?,
                pieces: index.pieces(range).collect(),
                fetches: VecDeque::new(),
                read_ahead: 0,
                has_ended_chunk: false,
            };
            let fetched = stream::try_unfold(download, Download::next);
            let parts = fetched.map_ok(|parts| stream::iter(parts.into_iter().map(Ok)));
            Ok::<_, ReadError>(parts.try_flatten())
        };
        Box::pin(stream::once(start).try_flatten())
    }
}

fn data_key(place: &BodyPlace, unwrapped: Option<DataKey>) -> Result<Option<DataKey>, ReadError> {
    match (place.key(), unwrapped) {
        (None, _) => Ok(None),
        (Some(StoredKey::Bare(key)), _) => Ok(Some(key.clone())),
        (Some(StoredKey::Wrapped(_)), Some(key)) => Ok(Some(key)),
        (Some(StoredKey::Wrapped(_)), None) => Err(ReadError::Corrupt(
            "the body's key was not unwrapped".to_owned(),
        )),
    }
}

struct Download {
    coordinator: Coordinator,
    owner: Arc<ChunkOwner>,
    key: Option<DataKey>,
    /// Ranges of plaintext that have not been requested yet.
    pieces: VecDeque<(ChunkRef, Range<u32>)>,
    fetches: VecDeque<BoxFuture<'static, Result<Vec<Bytes>, ReadError>>>,
    /// How many chunks to fetch ahead. It grows when the client has to wait for a chunk, and shrinks otherwise, so that a slow
    /// client holds little memory.
    read_ahead: usize,
    /// Whether the last piece came from the page cache, and another chunk follows it.
    has_ended_chunk: bool,
}

impl Download {
    async fn next(mut self) -> Result<Option<(Vec<Bytes>, Self)>, ReadError> {
        if self.fetches.is_empty() {
            // A client that takes everything at once must not keep the thread to itself.
            if std::mem::take(&mut self.has_ended_chunk) {
                tokio::task::yield_now().await;
            }
            if let Some(parts) = self.read_cached() {
                return Ok(Some((parts, self)));
            }
            self.start_fetch();
        }
        let Some(mut current) = self.fetches.pop_front() else {
            return Ok(None);
        };

        // Do not read ahead while fetches are queueing. Our extra fetches would lengthen the queue, and so delay chunks that
        // other clients are already waiting for.
        while self.may_read_ahead() && !self.is_crowded() {
            self.start_fetch();
        }

        let data = match futures_util::poll!(&mut current) {
            Poll::Ready(data) => {
                self.read_ahead = self.read_ahead.saturating_sub(1);
                data?
            }
            Poll::Pending => {
                self.read_ahead = self.coordinator.chunks_in_flight().min(self.read_ahead + 1);
                current.await?
            }
        };

        if self.fetches.is_empty() && self.may_read_ahead() {
            self.start_fetch();
        }
        Ok(Some((data, self)))
    }

    fn may_read_ahead(&self) -> bool {
        !self.pieces.is_empty()
            && self.fetches.len()
                < self
                    .coordinator
                    .chunks_in_flight()
                    .min(self.read_ahead.clamp(1, READ_AHEAD_MAX))
    }

    fn is_crowded(&self) -> bool {
        let flows = &self.coordinator.inner.flows;
        self.pieces
            .front()
            .is_some_and(|(chunk, _)| flows.is_crowded(*chunk))
    }

    /// Reads the next piece without waiting, if this process has it in the page cache.
    fn read_cached(&mut self) -> Option<Vec<Bytes>> {
        // Decompressing takes long enough to deserve a task of its own.
        self.pieces.front().filter(|it| !it.0.is_compressed())?;
        let (chunk, range, memory) = self.next_piece(CACHED_PIECE_BYTES)?;
        let parts = self
            .coordinator
            .read_cached(chunk, &range, self.key.as_ref()?)?;
        self.has_ended_chunk = self.pass(&range) && !self.pieces.is_empty();
        Some(attach(memory, parts))
    }

    /// Starts to fetch the next piece.
    fn start_fetch(&mut self) {
        let Some((chunk, range, memory)) = self.next_piece(ChunkRef::MAX_BYTES) else {
            return;
        };
        self.pass(&range);
        let fetch = self.coordinator.start_fetch(ChunkRead {
            chunk,
            range,
            key: self.key.clone(),
            owner: Some(Arc::clone(&self.owner)),
            is_probe: false,
        });
        self.fetches
            .push_back(Box::pin(async move { Ok(attach(memory, fetch.await?)) }));
    }

    /// Returns the next range of a chunk, with the memory for it. The range ends early after `bytes_max`, which must be whole
    /// frames or more than a chunk, or if memory is short.
    fn next_piece(&self, bytes_max: u32) -> Option<(ChunkRef, Range<u32>, Reservation)> {
        let (chunk, wanted) = self.pieces.front()?;
        let first_frame = wanted.start - wanted.start % FRAME_BYTES;
        let bytes = (wanted.end - first_frame).min(bytes_max);
        let memory = self.coordinator.inner.memory.reserve_piece(bytes as usize);
        let mut end = first_frame + u32::try_from(memory.bytes).unwrap_or(bytes);
        // A block that two pieces share is decoded twice.
        let last_block = end - end % BLOCK_BYTES_MAX;
        if end < wanted.end && last_block > wanted.start && chunk.is_compressed() {
            end = last_block;
        }
        Some((*chunk, wanted.start..end, memory))
    }

    /// Moves on behind a range that [`Self::next_piece`] has returned. Returns whether that ends its chunk.
    fn pass(&mut self, range: &Range<u32>) -> bool {
        let passed = self.pieces.pop_front_if(|(_, wanted)| {
            wanted.start = range.end;
            wanted.start == wanted.end
        });
        passed.is_some()
    }
}

/// Keeps `memory` reserved until the last of `parts` is dropped.
fn attach(memory: Reservation, mut parts: Vec<Bytes>) -> Vec<Bytes> {
    let last = parts.pop();
    parts.extend(last.map(|last| memory.attach(last)));
    parts
}

fn read_inline(
    head: &ObjectHead,
    stored: Bytes,
    key: Option<&DataKey>,
    range: &Range<u64>,
) -> Result<Bytes, ReadError> {
    let body = match key {
        None => stored,
        Some(key) => {
            open_inline(key, &stored).map_err(|error| ReadError::Corrupt(error.to_string()))?
        }
    };
    if head.packed_size().is_some() {
        let blocks = unpack(body, head.size, range.clone())?;
        return Ok(join(blocks.collect::<Result<_, _>>()?));
    }
    let start = usize::try_from(range.start).unwrap_or(usize::MAX);
    let end = usize::try_from(range.end).unwrap_or(usize::MAX);
    if start <= end && end <= body.len() {
        Ok(body.slice(start..end))
    } else {
        Err(ReadError::Corrupt(
            "the inline body is shorter than its head says".to_owned(),
        ))
    }
}
