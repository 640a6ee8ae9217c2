//! Collects the bytes of one chunk, and seals (encrypts) them if the body has a key. On request, it compresses them first.

use crate::WriteError;
use crate::chunks::OutgoingChunk;
use crate::memory::Reservation;
use ringfort_erasure::finish_and_encode;
use ringfort_ring::code::Code;
use ringfort_types::data_key::DataKey;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::Salt;
use ringfort_wire::compression::{PackOptions, Packer};
use ringfort_wire::environment::Environment;
use ringfort_wire::seal::ChunkSealer;
use std::time::Duration;
use tokio::time::Instant;

/// How long a client may take to fill a chunk while others wait for memory.
const FILL_TIME: Duration = Duration::from_millis(500);

pub(super) struct ChunkBuilder {
    content: Content,
    /// Holds the bytes while they are being compressed. `content` is empty until then.
    packing: Option<Box<Packing>>,
    plain_len: usize,
    memory: Reservation,
    started: Instant,
}

enum Content {
    Plain(Vec<u8>),
    Sealed(Box<ChunkSealer>),
}

/// A chunk that is being compressed, and what it takes to seal it afterwards.
struct Packing {
    packer: Packer,
    key: DataKey,
    salt: Salt,
    keeps_sums: bool,
}

impl Content {
    fn sealed(mut sealer: ChunkSealer, keeps_sums: bool, first: &[&[u8]]) -> Self {
        if keeps_sums {
            sealer.keep_sums();
        }
        first.iter().for_each(|bytes| sealer.push(bytes));
        Self::Sealed(Box::new(sealer))
    }
}

impl ChunkBuilder {
    /// Starts an empty chunk that can hold as many bytes as `memory` reserves. Only a chunk with a key can be compressed.
    /// With `keeps_sums`, sealing also computes the checksums that a disk stores.
    pub(super) fn new(
        memory: Reservation,
        key: Option<&DataKey>,
        keeps_sums: bool,
        options: Option<PackOptions>,
        environment: &Environment,
    ) -> Self {
        let draw_salt = || environment.random_id();
        let (content, packing) = match (key, options) {
            (None, _) => (Content::Plain(Vec::with_capacity(memory.bytes)), None),
            (Some(key), None) => {
                let sealer = ChunkSealer::new(key, draw_salt(), memory.bytes);
                (Content::sealed(sealer, keeps_sums, &[]), None)
            }
            (Some(key), Some(options)) => {
                let packing = Packing {
                    packer: Packer::new(options, memory.bytes),
                    key: key.clone(),
                    salt: draw_salt(),
                    keeps_sums,
                };
                (Content::Plain(Vec::new()), Some(Box::new(packing)))
            }
        };
        Self {
            content,
            packing,
            plain_len: 0,
            started: Instant::now(),
            memory,
        }
    }

    /// Appends as much of `data` as fits in the chunk, or in the block that is being compressed. Returns the number of bytes
    /// appended.
    pub(super) fn push(&mut self, data: &[u8]) -> usize {
        let mut data = &data[..data.len().min(self.memory.bytes - self.plain_len)];
        match (&mut self.packing, &mut self.content) {
            (Some(packing), _) => data = &data[..packing.packer.push(data)],
            (None, Content::Plain(bytes)) => bytes.extend_from_slice(data),
            (None, Content::Sealed(sealer)) => sealer.push(data),
        }
        self.plain_len += data.len();
        data.len()
    }

    /// Whether [`Self::end_block`] must be called before the next push.
    pub(super) fn is_block_full(&self) -> bool {
        let packing = self.packing.as_ref();
        packing.is_some_and(|it| it.packer.is_block_full())
    }

    /// Compresses the bytes since the last block. If the chunk turns out not to shrink, it goes on like any other.
    pub(super) fn end_block(&mut self) {
        if let Some(packing) = &mut self.packing
            && let Err(plain) = packing.packer.end_block()
        {
            let sealer = ChunkSealer::new(&packing.key, packing.salt, self.memory.bytes);
            self.content = Content::sealed(sealer, packing.keeps_sums, &[plain]);
            self.packing = None;
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.plain_len == self.memory.bytes
    }

    pub(super) fn plain_len(&self) -> usize {
        self.plain_len
    }

    /// Returns the time by which the client should have filled the chunk.
    pub(super) fn due(&self) -> Instant {
        self.started + FILL_TIME
    }

    /// Completes any compression, and returns the chunk's stored length. Nothing may be pushed afterwards.
    pub(super) fn close(&mut self) -> u32 {
        self.end_block();
        if let Some(packing) = self.packing.take() {
            let packed = packing.packer.packed();
            let len = packed.iter().map(|it| it.len()).sum();
            let sealer = ChunkSealer::compressed(&packing.key, packing.salt, len, self.plain_len);
            self.content = Content::sealed(sealer, packing.keeps_sums, &packed);
        }
        match &self.content {
            Content::Plain(_) => u32::try_from(self.plain_len).unwrap_or(u32::MAX),
            Content::Sealed(sealer) => sealer.stored_len(),
        }
    }

    /// Ends the chunk. Computes its digest and, if it has an erasure `code`, its fragments. That takes about a
    /// millisecond, and stays on this thread, whose cache has the bytes.
    pub(super) fn finish(
        mut self,
        id: ChunkId,
        code: Option<Code>,
    ) -> Result<OutgoingChunk, WriteError> {
        let len = self.close();
        let is_sealed = matches!(self.content, Content::Sealed(_));
        let (chunk, data, fragments, sums) = match (self.content, code) {
            (Content::Sealed(sealer), Some(code)) => {
                let (chunk, data, fragments) = finish_and_encode(code, id, *sealer)
                    .map_err(|error| WriteError::Corrupt(error.to_string()))?;
                (chunk, data, fragments, None)
            }
            (Content::Sealed(sealer), None) => {
                let (data, digest, sums) = sealer.finish();
                (ChunkRef { id, len, digest }, data, Vec::new(), sums)
            }
            (Content::Plain(bytes), _) => {
                let digest = *blake3::hash(&bytes).as_bytes();
                (ChunkRef { id, len, digest }, bytes.into(), Vec::new(), None)
            }
        };
        Ok(OutgoingChunk {
            chunk,
            data: self.memory.attach(data),
            is_sealed,
            fragments,
            sums,
        })
    }
}
