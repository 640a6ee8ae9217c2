//! The transfer format that carries a sealed (encrypted) body to another cluster without decrypting it. SSE-C needs this, because
//! only the client has the key.
//!
//! ```text
//! body   | chunk | chunk | …
//! chunk  | stored length 4, little-endian | digest 32 | stored bytes |
//! ```

use crate::{BodyStream, BodyWriter, ReadError, Reservation, WriteError};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::ChunkSeal;
use ringfort_wire::seal::matches_digest;
use ringfort_wire::task::boxed;

const DIGEST_BYTES: usize = 32;
const PREFIX_BYTES: usize = size_of::<u32>() + DIGEST_BYTES;

/// Encodes sealed chunks for transfer to another cluster, and returns the total length and the stream. `stored` must yield each
/// chunk's bytes as one item.
pub fn export_chunks(chunks: Vec<ChunkRef>, stored: BodyStream) -> (u64, BodyStream) {
    let lengths = chunks
        .iter()
        .map(|it| PREFIX_BYTES as u64 + u64::from(it.len));
    let length = lengths.sum();
    let framed = stream::iter(chunks).zip(stored).map(|(chunk, data)| {
        let pieces = [chunk_prefix(&chunk), data?];
        Ok::<_, ReadError>(stream::iter(pieces.map(Ok::<_, ReadError>)))
    });
    (length, Box::pin(framed.try_flatten()))
}

/// Returns the header that precedes a chunk's bytes in a transfer: its length and digest.
pub fn chunk_prefix(chunk: &ChunkRef) -> Bytes {
    [&chunk.len.to_le_bytes()[..], &chunk.digest]
        .concat()
        .into()
}

/// A partly received chunk of a sealed body from another cluster.
#[derive(Default)]
pub struct IncomingChunk {
    /// The bytes received so far. This buffer first collects the chunk's header, and is then reused for the chunk's data.
    received: Vec<u8>,
    announced: Option<AnnouncedChunk>,
}

struct AnnouncedChunk {
    digest: [u8; DIGEST_BYTES],
    len: usize,
    plain_len: u32,
    memory: Reservation,
}

impl IncomingChunk {
    /// Whether no byte of the chunk or its header has arrived.
    pub fn is_empty(&self) -> bool {
        self.received.is_empty() && self.announced.is_none()
    }
}

impl BodyWriter {
    /// Consumes the next bytes of a stream from [`export_chunks`], and stores each chunk that is now complete. Do not mix this
    /// with [`Self::push`].
    ///
    /// Returns the plaintext size of the stored chunks. Returns `None` if a chunk is not encrypted, or does not match its digest.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    #[boxed]
    pub async fn import_sealed(
        &mut self,
        chunk: &mut IncomingChunk,
        mut data: &[u8],
    ) -> Result<Option<u64>, WriteError> {
        let mut plain_bytes = 0;
        while !data.is_empty() {
            let wanted = chunk.announced.as_ref().map_or(PREFIX_BYTES, |it| it.len);
            let (taken, rest) = data.split_at(data.len().min(wanted - chunk.received.len()));
            chunk.received.extend_from_slice(taken);
            data = rest;
            if chunk.received.len() < wanted {
                break;
            }

            let received = std::mem::take(&mut chunk.received);
            if let Some(whole) = chunk.announced.take() {
                if !matches_digest(&whole.digest, &received) {
                    return Ok(None);
                }
                let stored = whole.memory.attach(received.into());
                self.push_sealed(whole.digest, stored).await?;
                plain_bytes += u64::from(whole.plain_len);
            } else {
                let Some(announced) = self.await_room(&received).await? else {
                    return Ok(None);
                };
                chunk.received.reserve_exact(announced.len);
                chunk.announced = Some(announced);
            }
        }
        Ok(Some(plain_bytes))
    }

    /// Parses a chunk's header, and waits for the memory to receive the chunk. Returns `None` if the header does not describe a
    /// sealed chunk.
    async fn await_room(&mut self, prefix: &[u8]) -> Result<Option<AnnouncedChunk>, WriteError> {
        let (Some(&len), Some(&digest)) = (prefix.first_chunk(), prefix.last_chunk()) else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(len);
        // No sender compresses SSE-C bodies. Nothing here could check such a chunk's length, or its feature level.
        let seal = ChunkSeal::parse(&digest, len).filter(|seal| !seal.is_compressed);
        let Some(seal) = seal.filter(|_| (1..=ChunkRef::MAX_BYTES).contains(&len)) else {
            return Ok(None);
        };
        Ok(Some(AnnouncedChunk {
            digest,
            len: len as usize,
            plain_len: seal.plain_len,
            memory: self.reserve_sealed(len as usize).await?,
        }))
    }
}
