//! Collects the bytes of one chunk, and seals (encrypts) them if the body has a key.

use crate::WriteError;
use crate::chunks::OutgoingChunk;
use crate::memory::Reservation;
use ringfort_erasure::finish_and_encode;
use ringfort_ring::code::Code;
use ringfort_types::data_key::DataKey;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::sealed_len;
use ringfort_wire::environment::Environment;
use ringfort_wire::seal::ChunkSealer;
use std::time::Duration;
use tokio::time::Instant;

/// How long a client may take to fill a chunk while others wait for memory.
const FILL_TIME: Duration = Duration::from_millis(500);

pub(super) struct ChunkBuilder {
    content: Content,
    plain_len: usize,
    memory: Reservation,
    started: Instant,
}

enum Content {
    Plain(Vec<u8>),
    Sealed(Box<ChunkSealer>),
}

impl ChunkBuilder {
    /// Starts an empty chunk that can hold as many bytes as `memory` reserves. It will probably get the erasure `code`.
    pub(super) fn new(
        memory: Reservation,
        key: Option<&DataKey>,
        code: Option<Code>,
        environment: &Environment,
    ) -> Self {
        let content = match key {
            None => Content::Plain(Vec::with_capacity(memory.bytes)),
            Some(key) => {
                let salt = environment.random_id();
                let mut sealer = ChunkSealer::new(key, salt, memory.bytes);
                if code.is_none() {
                    sealer.keep_sums();
                }
                Content::Sealed(Box::new(sealer))
            }
        };
        Self {
            content,
            plain_len: 0,
            started: Instant::now(),
            memory,
        }
    }

    /// Appends as much of `data` as fits in the chunk, and returns the number of bytes appended.
    pub(super) fn push(&mut self, data: &[u8]) -> usize {
        let data = &data[..data.len().min(self.memory.bytes - self.plain_len)];
        match &mut self.content {
            Content::Plain(bytes) => bytes.extend_from_slice(data),
            Content::Sealed(sealer) => sealer.push(data),
        }
        self.plain_len += data.len();
        data.len()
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

    pub(super) fn stored_len(&self) -> u32 {
        let plain_len = u32::try_from(self.plain_len).unwrap_or(u32::MAX);
        match self.content {
            Content::Plain(_) => plain_len,
            Content::Sealed(_) => sealed_len(plain_len),
        }
    }

    /// Ends the chunk. Computes its digest and, if it has an erasure `code`, its fragments. That takes about a
    /// millisecond, and stays on this thread, whose cache has the bytes.
    pub(super) fn finish(
        self,
        id: ChunkId,
        code: Option<Code>,
    ) -> Result<OutgoingChunk, WriteError> {
        let len = self.stored_len();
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
