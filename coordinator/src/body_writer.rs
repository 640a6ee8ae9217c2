//! Accepts a body as it arrives. A small one is kept for the Accept; a large one is cut into chunks that are stored on
//! majorities, a few at a time. Memory is bounded whatever the size, and a slow disk slows the sender.

use super::{Coordinator, ReadError, StoredBody, WriteError};
use bytes::{Bytes, BytesMut};
use ringfort_ring::class::{self, ClassName};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{BodyList, BodyPlace, ChunkOwner, ChunkRef};
use ringfort_wire::blocking::digest;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How many random ids to try for a chunk, to find one whose replicas are serving.
const DRAWS_MAX: usize = 64;
/// How often a chunk moves on to another partition when its own has lost its quorum.
const MOVES_MAX: u32 = 2;

/// An incoming body. If dropped before [`BodyWriter::finish`], it deletes what it stored.
pub struct BodyWriter {
    coordinator: Coordinator,
    owner: ChunkOwner,
    inline_max: usize,
    /// The storage class whose partitions take the chunks; `None`: the standard ones.
    class: Option<ClassName>,
    /// How many more bytes are likely to come.
    expected: usize,
    buffer: BytesMut,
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

/// A body that no register refers to yet, with every chunk on a majority. If dropped without [`Body::keep`], it deletes its
/// chunks.
pub struct Body {
    coordinator: Coordinator,
    stored: StoredBody,
    is_kept: bool,
}

/// The location of a body, as recorded in its head. If the chunk list is itself stored in chunks, those are treated like a
/// [`Body`]'s: they are deleted if this is dropped without [`PlacedBody::keep`].
pub struct PlacedBody {
    place: BodyPlace,
    list: Option<Body>,
}

impl Coordinator {
    /// A writer for a body of `owner`. Up to `inline_max` bytes it stays in memory, for the Accept.
    #[must_use]
    pub fn body_writer(&self, owner: ChunkOwner, inline_max: usize) -> BodyWriter {
        BodyWriter {
            coordinator: self.clone(),
            owner,
            inline_max,
            class: None,
            expected: 0,
            buffer: BytesMut::new(),
            chunks: Vec::new(),
            in_flight: JoinSet::new(),
            alive: watch::Sender::new(()),
        }
    }

    /// Decides where a head keeps its chunk list: in the state or, if the list is long, in chunks of its own.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    pub async fn body_place(
        &self,
        owner: &ChunkOwner,
        list: BodyList,
    ) -> Result<PlacedBody, WriteError> {
        let encoded = list.encode();
        if encoded.len() <= BodyList::INLINE_MAX_BYTES {
            return Ok(PlacedBody::of(BodyPlace::Chunks(list)));
        }
        let mut writer = self.body_writer(owner.clone(), 0);
        writer.push(encoded).await?;
        let body = writer.finish().await?;
        let place = match &body.stored {
            StoredBody::Chunks(chunks) => BodyPlace::Listed(chunks.clone()),
            // Unreachable in practice: the list is not empty and `inline_max` is 0.
            StoredBody::Inline(_) => BodyPlace::Chunks(list),
        };
        Ok(PlacedBody {
            place,
            list: Some(body),
        })
    }

    /// The chunks and parts of a body. Fetches the list if it is itself stored in chunks.
    ///
    /// # Errors
    /// If a chunk could not be fetched. A list that cannot be decoded is [`ReadError::Corrupt`].
    pub async fn body_list(&self, place: &BodyPlace) -> Result<BodyList, ReadError> {
        match place {
            BodyPlace::Inline => Ok(BodyList::default()),
            BodyPlace::Chunks(list) => Ok(list.clone()),
            BodyPlace::Listed(chunks) => {
                let mut encoded = BytesMut::new();
                for chunk in chunks {
                    encoded.extend_from_slice(&self.start_fetch(*chunk, 0..chunk.len, None).await?);
                }
                BodyList::decode(&encoded).map_err(|error| ReadError::Corrupt(error.to_string()))
            }
        }
    }
}

impl BodyWriter {
    /// Stores the body in the S3 storage class `name`. If an operator has defined the class, even a small body goes into a chunk
    /// in the class's partitions.
    #[must_use]
    pub fn in_class(mut self, name: Option<&str>) -> Self {
        self.class = name.and_then(ClassName::parse).filter(|name| {
            let layout = self.coordinator.layout();
            layout.is_some_and(|it| it.class(*name).is_some_and(|it| !it.rule.is_standard()))
        });
        if self.class.is_some() {
            self.inline_max = 0;
        }
        self
    }

    /// Says how long the body is likely to be, so that each buffer is allocated once and no larger than needed.
    pub fn expect(&mut self, bytes: u64) {
        self.expected = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// Appends bytes, waiting while too many chunks are in flight. Not cancel-safe: `data` may be partly consumed.
    ///
    /// # Errors
    /// If a chunk could not be stored; the writer is then unusable.
    pub async fn push(&mut self, mut data: Bytes) -> Result<(), WriteError> {
        let chunk_bytes = self.coordinator.inner.options.chunk_bytes;
        while !data.is_empty() {
            let room = chunk_bytes - self.buffer.len();
            let taken = data.split_to(room.min(data.len()));
            // A client gets a whole chunk's memory only after it has sent more than a small body.
            let is_large =
                !self.chunks.is_empty() || self.buffer.len() + taken.len() > self.inline_max;
            let most = if is_large {
                room
            } else {
                self.inline_max - self.buffer.len()
            };
            self.buffer.reserve(most.min(self.expected));
            self.expected = self.expected.saturating_sub(taken.len());
            self.buffer.extend_from_slice(&taken);
            if self.buffer.len() == chunk_bytes {
                self.send_chunk().await?;
            }
        }
        Ok(())
    }

    /// Bytes accepted and not yet sent.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Finishes the body. When this returns, every chunk is on a majority.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    pub async fn finish(mut self) -> Result<Body, WriteError> {
        let stored = if self.chunks.is_empty() && self.buffer.len() <= self.inline_max {
            StoredBody::Inline(std::mem::take(&mut self.buffer).freeze())
        } else {
            if !self.buffer.is_empty() {
                self.send_chunk().await?;
            }
            while !self.in_flight.is_empty() {
                self.await_transfer().await?;
            }
            StoredBody::Chunks(std::mem::take(&mut self.chunks))
        };
        Ok(Body {
            coordinator: self.coordinator.clone(),
            stored,
            is_kept: false,
        })
    }

    fn random_id(&self) -> ChunkId {
        let random = self.coordinator.environment().random_id();
        ChunkId(class::chunk_id(random, self.class))
    }

    /// An id whose partition can take a chunk now. A large body has chunks in many partitions, and must not need them all.
    fn draw_id(&self) -> Option<ChunkId> {
        let mut drawn = std::iter::repeat_with(|| self.random_id()).take(DRAWS_MAX);
        drawn.find(|id| self.has_quorum(*id))
    }

    fn has_quorum(&self, id: ChunkId) -> bool {
        let place = self
            .coordinator
            .view()
            .and_then(|view| view.place_chunk(id));
        place.is_some_and(|place| self.coordinator.inner.health.has_quorum(&place))
    }

    async fn send_chunk(&mut self) -> Result<(), WriteError> {
        while self.in_flight.len() >= self.coordinator.inner.options.chunks_in_flight {
            self.await_transfer().await?;
        }
        let data = std::mem::take(&mut self.buffer).freeze();
        let chunk = ChunkRef {
            id: self.draw_id().unwrap_or_else(|| self.random_id()),
            len: u32::try_from(data.len()).unwrap_or(u32::MAX),
            blake3: digest(data.clone()).await,
        };
        let index = self.chunks.len();
        // Recorded before it is sent, so that cleanup finds it whatever happens next.
        self.chunks.push(chunk);
        self.start_transfer(Transfer {
            index,
            data,
            moves: 0,
        });
        Ok(())
    }

    fn start_transfer(&mut self, transfer: Transfer) {
        let chunk = self.chunks[transfer.index];
        let (coordinator, owner) = (self.coordinator.clone(), self.owner.clone());
        let mut alive = self.alive.subscribe();
        let abandoned = async move { while alive.changed().await.is_ok() {} };
        self.in_flight.spawn(async move {
            let stored = coordinator
                .store_chunk(chunk, transfer.data.clone(), &owner, abandoned)
                .await;
            stored.map_err(|error| (transfer, error))
        });
    }

    /// Waits for one transfer to end. A chunk whose partition has lost its quorum meanwhile starts again under another id.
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
        if transfer.moves == MOVES_MAX || self.has_quorum(failed.id) {
            return Err(error);
        }
        self.chunks[transfer.index].id = self.draw_id().ok_or(error)?;
        self.coordinator.delete_chunks(vec![failed], Duration::ZERO);
        transfer.moves += 1;
        self.start_transfer(transfer);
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

impl Body {
    /// What was stored.
    #[must_use]
    pub fn stored(&self) -> &StoredBody {
        &self.stored
    }

    /// Keeps the chunks, because an Accept that names the body was or may have been sent.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Deletes the chunks, because no Accept that names the body was or will be chosen.
    pub fn give_up(mut self) {
        self.is_kept = false;
    }
}

impl PlacedBody {
    /// A place that needs no chunks of its own.
    #[must_use]
    pub fn of(place: BodyPlace) -> Self {
        Self { place, list: None }
    }

    /// The place.
    #[must_use]
    pub fn place(&self) -> &BodyPlace {
        &self.place
    }

    /// As [`Body::keep`].
    pub fn keep(&mut self) {
        if let Some(list) = &mut self.list {
            list.keep();
        }
    }

    /// As [`Body::give_up`].
    pub fn give_up(self) {
        if let Some(list) = self.list {
            list.give_up();
        }
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if let StoredBody::Chunks(chunks) = &mut self.stored
            && !self.is_kept
        {
            let chunks = std::mem::take(chunks);
            self.coordinator.delete_chunks(chunks, Duration::ZERO);
        }
    }
}
