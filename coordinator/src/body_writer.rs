//! Accepts a body as it arrives. A small one is kept for the Accept; a large one is cut into chunks that are stored
//! a few at a time. Memory is bounded whatever the size, and a slow disk slows the sender.

use super::chunk_builder::ChunkBuilder;
use super::chunks::OutgoingChunk;
use super::destination::{ChunkSpec, code_of};
use super::{Body, Coordinator, StoredBody, WriteError};
use bytes::{Bytes, BytesMut};
use ringfort_ring::class::ClassName;
use ringfort_types::data_key::{BodyKey, DataKey};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_types::sealed;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How often a chunk moves on to another partition when its own has lost its quorum.
const MOVES_MAX: u32 = 2;
/// A lack of memory cuts a body into no more chunks than this. A part's state has to list them all.
const SHORT_CHUNKS_MAX: usize = 4096;

/// An incoming body. If dropped before [`BodyWriter::finish`], it deletes what it stored.
pub struct BodyWriter {
    coordinator: Coordinator,
    owner: ChunkOwner,
    key: Option<BodyKey>,
    is_sealed: bool,
    inline_max: usize,
    /// `None` is `STANDARD`.
    class: Option<ClassName>,
    /// How long the body is likely to be.
    expected: usize,
    /// How much of it has gone into chunks.
    chunked: usize,
    /// Holds the body while it is small. A client gets a chunk's memory only after it has sent more.
    buffer: BytesMut,
    filling: Option<ChunkBuilder>,
    /// Whether the last chunk filled quickly.
    is_fast: bool,
    chunks: Vec<ChunkRef>,
    in_flight: JoinSet<Result<(), (Transfer, WriteError)>>,
    /// Never sends. When it is dropped, chunks that wait for their turn give up.
    alive: watch::Sender<()>,
}

/// A chunk on its way to its replicas.
struct Transfer {
    /// Its position in the body.
    index: usize,
    data: Bytes,
    moves: u32,
}

impl Coordinator {
    /// Whether every process of the cluster can read sealed bodies.
    #[must_use]
    pub fn may_seal(&self) -> bool {
        self.layout()
            .is_some_and(|layout| layout.level >= sealed::LEVEL)
    }

    /// A random key for one write or upload.
    #[must_use]
    pub fn new_data_key(&self) -> DataKey {
        let mut bytes = [0; 32];
        self.environment().fill(&mut bytes);
        DataKey::new(bytes)
    }

    /// The key for a write or upload without server-side encryption. `None` until bodies [may be sealed](Self::may_seal).
    #[must_use]
    pub fn new_bare_key(&self) -> Option<BodyKey> {
        self.may_seal().then(|| BodyKey::bare(self.new_data_key()))
    }

    /// A writer for a body of `owner`, sealed under `key`. Up to `inline_max` bytes it stays in memory, for the Accept.
    #[must_use]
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
            expected: 0,
            chunked: 0,
            buffer: BytesMut::new(),
            filling: None,
            is_fast: false,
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

    /// Says how long the body is likely to be, so that each buffer is allocated once and no larger than needed.
    pub fn expect(&mut self, bytes: u64) {
        self.expected = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// Whether memory is so scarce that the caller should not read ahead.
    #[must_use]
    pub fn is_memory_short(&self) -> bool {
        self.coordinator.chunks_in_flight() == 0
    }

    /// Appends bytes, waiting while too many chunks are in flight. Not cancel-safe: `data` may be partly consumed.
    ///
    /// # Errors
    /// If a chunk could not be stored; the writer is then unusable.
    pub async fn push(&mut self, data: Bytes) -> Result<(), WriteError> {
        let options = &self.coordinator.inner.options;
        let small_max = self
            .inline_max
            .max(options.inline_max_bytes)
            .min(options.chunk_bytes - 1);
        if self.chunked == 0 && self.buffer.len() + data.len() <= small_max {
            let likely = self.expected.min(small_max);
            self.buffer
                .reserve(likely.saturating_sub(self.buffer.len()));
            self.buffer.extend_from_slice(&data);
            return Ok(());
        }
        self.append_buffer().await?;
        self.append(&data).await
    }

    /// Appends a sealed chunk of another body as it is, and waits until it is stored. Only for a writer that gets nothing else.
    pub(super) async fn push_sealed(
        &mut self,
        digest: [u8; 32],
        data: Bytes,
    ) -> Result<(), WriteError> {
        self.is_sealed = true;
        self.chunked += data.len();
        let len = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let chunk = ChunkRef {
            id: self.draw_id(len),
            len,
            digest,
        };
        self.add_chunk(OutgoingChunk::new(chunk, data, true));
        self.await_transfers(0).await
    }

    /// Finishes the body. When this returns, every chunk is stored.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    pub async fn finish(mut self) -> Result<Body, WriteError> {
        let stored = if self.chunked == 0 && self.buffer.len() <= self.inline_max {
            StoredBody::Inline(std::mem::take(&mut self.buffer).freeze())
        } else {
            self.expected = self.chunked + self.buffer.len();
            self.append_buffer().await?;
            if let Some(last) = self.filling.take() {
                self.send_chunk(last).await?;
            }
            self.await_transfers(0).await?;
            StoredBody::Chunks(std::mem::take(&mut self.chunks))
        };
        Ok(Body {
            coordinator: self.coordinator.clone(),
            owner: self.owner.clone(),
            key: self.key.take(),
            stored,
            is_kept: false,
        })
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
        let inner = &self.coordinator.inner;
        let wanted = match self.expected.saturating_sub(self.chunked) {
            0 => inner.options.chunk_bytes,
            left => inner.options.chunk_bytes.min(left),
        };
        let least = self.expected.div_ceil(SHORT_CHUNKS_MAX);
        let memory = inner.memory.reserve_chunk(least, wanted, self.is_fast);
        let key = self.key.as_ref().map(BodyKey::data_key);
        Ok(ChunkBuilder::new(memory, key, &inner.environment))
    }

    fn draw_id(&self, len: u32) -> ChunkId {
        self.coordinator.draw_chunk_id(ChunkSpec {
            class: self.class,
            is_sealed: self.is_sealed,
            len,
        })
    }

    async fn send_chunk(&mut self, builder: ChunkBuilder) -> Result<(), WriteError> {
        self.is_fast = builder.has_filled_quickly();
        self.await_transfers(self.coordinator.chunks_in_flight().saturating_sub(1))
            .await?;
        let id = self.draw_id(builder.stored_len());
        let code = self.coordinator.layout().and_then(|it| code_of(&it, id));
        let outgoing = builder.finish(id, code).await?;
        self.add_chunk(outgoing);
        Ok(())
    }

    fn add_chunk(&mut self, outgoing: OutgoingChunk) {
        let transfer = Transfer {
            index: self.chunks.len(),
            data: outgoing.data.clone(),
            moves: 0,
        };
        // Recorded before it is sent, so that cleanup finds it whatever happens next.
        self.chunks.push(outgoing.chunk);
        self.start_transfer(transfer, outgoing);
    }

    fn start_transfer(&mut self, transfer: Transfer, outgoing: OutgoingChunk) {
        let (coordinator, owner) = (self.coordinator.clone(), self.owner.clone());
        let mut alive = self.alive.subscribe();
        let abandoned = async move { while alive.changed().await.is_ok() {} };
        self.in_flight.spawn(async move {
            let stored = coordinator.store_chunk(outgoing, &owner, abandoned).await;
            stored.map_err(|error| (transfer, error))
        });
    }

    async fn await_transfers(&mut self, left_max: usize) -> Result<(), WriteError> {
        while self.in_flight.len() > left_max {
            self.await_transfer().await?;
        }
        Ok(())
    }

    /// Waits for one transfer to end. A chunk whose partition cannot take it any more starts again under another id.
    async fn await_transfer(&mut self) -> Result<(), WriteError> {
        let ended = self
            .in_flight
            .join_next()
            .await
            .transpose()
            .map_err(|error| {
                WriteError::NotEnoughReplicas(format!(
                    "the task that stores a chunk failed: {error}"
                ))
            })?;
        let Some(Err((mut transfer, error))) = ended else {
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
            // A deletion that overtakes its own chunk would leave it behind.
            while in_flight.join_next().await.is_some() {}
            coordinator.delete_chunks(chunks, Duration::ZERO);
        });
    }
}
