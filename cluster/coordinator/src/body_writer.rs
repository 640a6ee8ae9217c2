//! Stores a body as it arrives. A small body stays in memory, to be written inline with its key. A large body is cut into chunks
//! that are stored a few at a time. Memory is bounded whatever the size, and a slow disk slows the sender.

use super::chunk_builder::ChunkBuilder;
use super::chunks::OutgoingChunk;
use super::destination::{ChunkSpec, code_of};
use super::memory::{ChunkDemand, Reservation, SMALLEST_BUFFER_BYTES};
use super::{Body, Coordinator, StoredBody, WriteError};
use bytes::{Bytes, BytesMut};
use ringfort_ring::class::ClassName;
use ringfort_ring::code::Code;
use ringfort_ring::layout::Layout;
use ringfort_ring::pool::ChunkHome;
use ringfort_types::data_key::{BodyKey, DataKey};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::compression::PackOptions;
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::Timeline;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

/// How many times a chunk may be redirected to another partition. A chunk is redirected when its partition has too few available
/// disks.
const MOVES_MAX: u32 = 2;
/// How many chunks of a body may be arbitrarily short. A chunk ends early if the client is slow or memory is scarce.
///
/// Every later chunk, except the last, must either be full, or hold at least `1 / SHORT_CHUNKS_MAX` of the body's expected
/// length.
///
/// This bounds the number of chunks. A bound is needed because each part of a multipart upload lists all its chunks in its
/// metadata.
const SHORT_CHUNKS_MAX: usize = 2048;
/// How many bytes an upload collects in a small buffer before it reserves the memory for a chunk.
const GATHERED_BYTES_MAX: usize = 16 * 1024;
/// How many consecutive full chunks go to the same partition of an erasure-coded pool. Their fragments then share fsyncs, and are
/// read without seeks.
const RUN_CHUNKS: usize = 8;

/// An incoming body. If dropped before [`BodyWriter::finish`], it deletes what it stored.
pub struct BodyWriter {
    coordinator: Coordinator,
    owner: ChunkOwner,
    key: Option<BodyKey>,
    is_sealed: bool,
    inline_max: usize,
    /// The body's storage class. `None` means `STANDARD`.
    class: Option<ClassName>,
    /// `None` unless the body is to be compressed.
    packing: Option<PackOptions>,
    /// How long the body is likely to be.
    expected: usize,
    /// How many bytes of the body have gone into chunks so far.
    chunked: usize,
    /// Holds the body while it is small, and later the first bytes of a chunk.
    buffer: BytesMut,
    filling: Option<ChunkBuilder>,
    /// An estimate of how many bytes the client sends in the time allowed for filling a chunk. `None` before the first chunk.
    pace: Option<usize>,
    chunks: Vec<ChunkRef>,
    in_flight: JoinSet<TransferResult>,
    /// Nothing is sent on this channel. Dropping the writer closes it, which cancels the transfers that still wait to start.
    alive: watch::Sender<()>,
}

/// A chunk on its way to its replicas.
struct Transfer {
    /// The chunk's position in the body.
    index: usize,
    data: Bytes,
    moves: u32,
}

type TransferResult = Result<(), (Transfer, WriteError)>;

impl Coordinator {
    /// A random key for one write or upload.
    pub fn new_data_key(&self) -> DataKey {
        let mut bytes = [0; 32];
        self.environment().fill(&mut bytes);
        DataKey::new(bytes)
    }

    /// Creates a writer for a body of `owner`, which is sealed (encrypted) under `key`. A body of up to `inline_max` bytes stays
    /// in memory, to be stored inline.
    pub fn body_writer(
        &self,
        owner: ChunkOwner,
        inline_max: usize,
        key: Option<BodyKey>,
    ) -> BodyWriter {
        BodyWriter {
            coordinator: self.clone(),
            owner,
            is_sealed: key.is_some(),
            key,
            inline_max,
            class: None,
            packing: None,
            expected: 0,
            chunked: 0,
            buffer: BytesMut::new(),
            filling: None,
            pace: None,
            chunks: Vec::new(),
            in_flight: JoinSet::new(),
            alive: watch::Sender::new(()),
        }
    }
}

impl BodyWriter {
    /// Stores the body in the S3 storage class `name`. If an operator has defined the class, even a small body goes into a chunk
    /// in the class's partitions.
    #[must_use]
    pub fn in_class(mut self, name: Option<&str>) -> Self {
        self.class = name.and_then(ClassName::parse);
        if self.coordinator.has_own_home(self.class) {
            self.inline_max = 0;
        }
        self
    }

    /// With `packing`, compresses those parts of the body that shrink. It must come from [`Coordinator::packing`].
    #[must_use]
    pub fn packed(mut self, packing: Option<PackOptions>) -> Self {
        self.packing = packing;
        self
    }

    /// Says how long the body is likely to be, so that each buffer is allocated once and no larger than needed.
    pub fn expect(&mut self, bytes: u64) {
        self.expected = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// Waits for `input`, the body's next bytes. If the client is slow while other uploads wait for memory, stores the partly
    /// filled chunk to free its memory.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub async fn await_input<T>(
        &mut self,
        input: impl Future<Output = T>,
    ) -> Result<T, WriteError> {
        let mut input = pin!(input);
        loop {
            let due = self.filling.as_ref().map(ChunkBuilder::due);
            let due = due.filter(|_| self.chunks.len() < SHORT_CHUNKS_MAX);
            let memory = &self.coordinator.inner.memory;
            let is_wanted = async {
                sleep_until(due?).await;
                memory.until_contended().await;
                Some(())
            };
            tokio::select! {
                biased;
                arrived = &mut input => return Ok(arrived),
                // Handle finished transfers at once, because a failed one holds its chunk's memory until then.
                Some(ended) = self.in_flight.join_next() => self.end_transfer(ended)?,
                Some(()) = is_wanted => Box::pin(self.send_filling()).await?,
            }
        }
    }

    /// Appends bytes, waiting while too many chunks are in flight. Not cancel-safe: `data` may be partly consumed.
    ///
    /// # Errors
    /// If a chunk could not be stored; the writer is then unusable.
    #[boxed]
    pub async fn push(&mut self, data: Bytes) -> Result<(), WriteError> {
        let buffer_max = self.buffer_max();
        if self.filling.is_none() && self.buffer.len() + data.len() <= buffer_max {
            let likely = self.expected.saturating_sub(self.chunked).min(buffer_max);
            self.buffer
                .reserve(likely.saturating_sub(self.buffer.len()));
            self.buffer.extend_from_slice(&data);
            return Ok(());
        }
        self.append_buffer().await?;
        self.append(&data).await
    }

    /// Waits for enough memory to copy an encrypted chunk of `len` bytes from another body.
    ///
    /// An ordinary upload can free memory for others by storing a half-filled chunk. A copied chunk must stay whole, so its
    /// memory counts as pinned: other uploads cannot reclaim it.
    pub(super) async fn reserve_sealed(&mut self, len: usize) -> Result<Reservation, WriteError> {
        self.is_sealed = true;
        let demand = ChunkDemand {
            wanted: len,
            pace: None,
            least: Some(len),
            code: self.code(),
        };
        self.reserve(&demand).await
    }

    /// Appends a sealed chunk of another body unchanged, and waits until it is stored. Do not mix this with [`Self::push`].
    ///
    /// # Errors
    /// If the chunk could not be stored.
    #[boxed]
    pub async fn push_sealed(&mut self, digest: [u8; 32], data: Bytes) -> Result<(), WriteError> {
        self.is_sealed = true;
        let len = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let chunk = ChunkRef {
            id: self.draw_id(len),
            len,
            digest,
        };
        self.push_sealed_as(chunk, data).await
    }

    /// Like [`Self::push_sealed`], for a chunk that has its id already.
    pub(super) async fn push_sealed_as(
        &mut self,
        chunk: ChunkRef,
        data: Bytes,
    ) -> Result<(), WriteError> {
        self.is_sealed = true;
        self.chunked += data.len();
        self.add_chunk(OutgoingChunk::new(chunk, data, true));
        self.await_transfers(0).await
    }

    /// Finishes the body. When this returns, every chunk is stored.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    #[boxed]
    pub async fn finish(mut self) -> Result<Body, WriteError> {
        let stored = if self.chunked == 0 && self.buffer.len() <= self.inline_max {
            StoredBody::Inline(std::mem::take(&mut self.buffer).freeze())
        } else {
            self.expected = self.chunked + self.buffer.len();
            self.append_buffer().await?;
            self.send_filling().await?;
            self.await_transfers(0).await?;
            StoredBody::Chunks(std::mem::take(&mut self.chunks))
        };
        Ok(Body {
            coordinator: self.coordinator.clone(),
            owner: self.owner.clone(),
            key: self.key.take(),
            stored,
            packing: self.packing,
            is_kept: false,
        })
    }

    fn buffer_max(&self) -> usize {
        let options = &self.coordinator.inner.options;
        let small_max = self
            .inline_max
            .max(options.inline_max_bytes)
            .min(options.chunk_bytes - 1);
        // Keep buffering for inline storage even if the expected length is up to 50% too large. In a POST upload, that length
        // includes the form's other fields, so the file may still fit.
        if self.chunked == 0 && self.expected <= small_max + small_max / 2 {
            small_max
        } else {
            small_max.min(GATHERED_BYTES_MAX)
        }
    }

    async fn append_buffer(&mut self) -> Result<(), WriteError> {
        let buffered = std::mem::take(&mut self.buffer);
        self.append(&buffered).await
    }

    async fn append(&mut self, mut data: &[u8]) -> Result<(), WriteError> {
        while !data.is_empty() {
            let mut chunk = match self.filling.take() {
                Some(chunk) => chunk,
                None => self.start_chunk().await?,
            };
            let taken = chunk.push(data);
            self.chunked += taken;
            data = &data[taken..];
            if chunk.is_block_full() {
                chunk.end_block();
                // A block takes about a millisecond, and `data` may hold many.
                tokio::task::yield_now().await;
            }
            if chunk.is_full() {
                self.send_chunk(chunk).await?;
            } else {
                self.filling = Some(chunk);
            }
        }
        Ok(())
    }

    async fn start_chunk(&mut self) -> Result<ChunkBuilder, WriteError> {
        self.await_transfers(self.coordinator.chunks_in_flight())
            .await?;
        let chunk_bytes = self.coordinator.inner.options.chunk_bytes;
        let demand = ChunkDemand {
            wanted: match self.expected.saturating_sub(self.chunked) {
                0 => chunk_bytes,
                left => chunk_bytes.min(left),
            },
            pace: self.pace,
            least: (self.chunks.len() >= SHORT_CHUNKS_MAX)
                .then(|| self.expected.div_ceil(SHORT_CHUNKS_MAX)),
            code: self.code(),
        };
        let memory = self.reserve(&demand).await?;
        let key = self.key.as_ref().map(BodyKey::data_key);
        let environment = self.coordinator.environment();
        // The checksums are never sent, so only a disk of this process can use them, and only for a whole replica.
        let transport = &self.coordinator.inner.transport;
        let has_disks = |it: Arc<Layout>| it.nodes.iter().any(|node| transport.is_local(node.id));
        let keeps_sums = demand.code.is_none() && self.coordinator.layout().is_some_and(has_disks);
        let chunk = ChunkBuilder::new(memory, key, keeps_sums, self.packing, environment);
        Ok(chunk)
    }

    async fn reserve(&mut self, demand: &ChunkDemand) -> Result<Reservation, WriteError> {
        if let Some(memory) = self.coordinator.inner.memory.try_reserve_chunk(demand) {
            return Ok(memory);
        }
        // Finish our own transfers before waiting for memory. A failed transfer holds its chunk's memory until we handle it, and
        // we handle none while we wait. So two writers could otherwise wait for each other's memory for ever.
        self.await_transfers(0).await?;
        Ok(Box::pin(self.coordinator.inner.memory.reserve_chunk(demand)).await)
    }

    /// Returns the erasure code that a full chunk of this body gets, or `None` if such a chunk is replicated.
    fn code(&self) -> Option<Code> {
        let spec = ChunkSpec {
            class: self.class,
            is_sealed: self.is_sealed,
            len: ChunkRef::PLAIN_MAX_BYTES,
        };
        let layout = self.coordinator.layout()?;
        code_of(&layout, self.coordinator.chunk_id(spec, [0; 16]))
    }

    fn draw_id(&self, len: u32) -> ChunkId {
        self.coordinator.draw_chunk_id(ChunkSpec {
            class: self.class,
            is_sealed: self.is_sealed,
            len,
        })
    }

    /// Tries to keep the next chunk in the previous chunk's partition. Returns an id in that partition, or `None` if the random
    /// id `drawn` should be used.
    ///
    /// Only runs of full erasure-coded chunks are kept together (see [`RUN_CHUNKS`]).
    fn continue_run(&self, drawn: ChunkId) -> Option<ChunkId> {
        let last = self.chunks.last()?;
        code_of(&*self.coordinator.layout()?, drawn)?;
        let continues = last.plain_len() >= ChunkRef::PLAIN_MAX_BYTES
            && !self.chunks.len().is_multiple_of(RUN_CHUNKS)
            && ChunkHome::of_chunk(last.id.0) == ChunkHome::of_chunk(drawn.0)
            && self.coordinator.can_store(last.id);
        continues.then(|| self.coordinator.draw_link_id(last.id))?
    }

    async fn send_filling(&mut self) -> Result<(), WriteError> {
        match self.filling.take() {
            Some(chunk) => self.send_chunk(chunk).await,
            None => Ok(()),
        }
    }

    async fn send_chunk(&mut self, mut builder: ChunkBuilder) -> Result<(), WriteError> {
        let pace = if Instant::now() < builder.due() {
            let grown = builder.plain_len().saturating_mul(4);
            grown.max(self.pace.unwrap_or(0))
        } else {
            builder.plain_len()
        };
        self.pace = Some(pace.max(SMALLEST_BUFFER_BYTES).next_power_of_two());

        self.await_transfers(self.coordinator.chunks_in_flight().saturating_sub(1))
            .await?;
        // The stored length decides whether the chunk is coded, so the id has to wait for it.
        let id = self.draw_id(builder.close());
        let id = self.continue_run(id).unwrap_or(id);
        let code = self.coordinator.layout().and_then(|it| code_of(&it, id));
        let outgoing = builder.finish(id, code)?;
        self.add_chunk(outgoing);
        Ok(())
    }

    fn add_chunk(&mut self, outgoing: OutgoingChunk) {
        ringfort_jobs::Heartbeat::current().beat();
        let transfer = Transfer {
            index: self.chunks.len(),
            data: outgoing.data.clone(),
            moves: 0,
        };
        // Record the chunk before sending it, so that cleanup finds it whatever happens next.
        self.chunks.push(outgoing.chunk);
        self.start_transfer(transfer, outgoing);
    }

    fn start_transfer(&mut self, transfer: Transfer, outgoing: OutgoingChunk) {
        let coordinator = self.coordinator.clone();
        let owner = self.owner.clone();
        let mut alive = self.alive.subscribe();
        let abandoned = async move { while alive.changed().await.is_ok() {} };
        self.in_flight.spawn(Timeline::inherit(async move {
            let stored = coordinator.store_chunk(outgoing, &owner, abandoned).await;
            stored.map_err(|error| (transfer, error))
        }));
    }

    async fn await_transfers(&mut self, left_max: usize) -> Result<(), WriteError> {
        while self.in_flight.len() > left_max
            && let Some(ended) = self.in_flight.join_next().await
        {
            self.end_transfer(ended)?;
        }
        Ok(())
    }

    /// Handles a finished transfer. If it failed because its partition cannot take chunks any more, sends the chunk again under a
    /// new id, which places it in another partition.
    fn end_transfer(&mut self, ended: Result<TransferResult, JoinError>) -> Result<(), WriteError> {
        let ended = ended.map_err(|error| {
            WriteError::NotEnoughReplicas(format!("the task that stores a chunk failed: {error}"))
        })?;
        let Err((mut transfer, error)) = ended else {
            return Ok(());
        };

        let failed = self.chunks[transfer.index];
        let moved = ChunkRef {
            id: self.draw_id(failed.len),
            ..failed
        };
        if transfer.moves == MOVES_MAX
            || self.coordinator.can_store(failed.id)
            || !self.coordinator.can_store(moved.id)
        {
            return Err(error);
        }

        self.chunks[transfer.index] = moved;
        self.coordinator.delete_chunks(vec![failed], Duration::ZERO);
        transfer.moves += 1;
        let outgoing = OutgoingChunk::new(moved, transfer.data.clone(), self.is_sealed);
        self.start_transfer(transfer, outgoing);
        Ok(())
    }
}

impl Drop for BodyWriter {
    fn drop(&mut self) {
        let chunks = std::mem::take(&mut self.chunks);
        if chunks.is_empty() {
            return;
        }
        let coordinator = self.coordinator.clone();
        let mut in_flight = std::mem::take(&mut self.in_flight);
        tokio::spawn(async move {
            // Let the transfers end first. A deletion that arrived before its chunk would leave the chunk behind.
            while in_flight.join_next().await.is_some() {}
            coordinator.delete_chunks(chunks, Duration::ZERO);
        });
    }
}
