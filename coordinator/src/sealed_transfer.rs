//! Carries a sealed body to another cluster without its key, as SSE-C needs.
//!
//! ```text
//! body   | chunk | chunk | …
//! chunk  | stored length 4, little-endian | digest 32 | stored bytes |
//! ```

use crate::rewrite::inline_as_chunk;
use crate::{BodyStream, BodyWriter, Coordinator, ReadError, WriteError};
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_types::manifest::{ChunkRef, ObjectHead};
use ringfort_types::sealed::ChunkSeal;
use ringfort_wire::seal::matches_digest;

const DIGEST_BYTES: usize = 32;
const PREFIX_BYTES: usize = size_of::<u32>() + DIGEST_BYTES;

impl Coordinator {
    /// A sealed body in the form above, and its length. `inline` came with its state.
    ///
    /// # Errors
    /// If its chunk list cannot be read.
    pub async fn export_sealed(
        &self,
        head: &ObjectHead,
        inline: &Bytes,
    ) -> Result<(u64, BodyStream), ReadError> {
        let mut pieces = Vec::new();
        if head.body.is_inline() && head.size > 0 {
            let damaged = || ReadError::Corrupt("a sealed inline body is damaged".to_owned());
            let (digest, frames) = inline_as_chunk(head, inline).ok_or_else(damaged)?;
            let len = frames.len().try_into().map_err(|_| damaged())?;
            pieces = vec![prefix(len, &digest), frames];
        }
        let chunks = self.body_list(&head.body).await?.chunks;
        let lengths = chunks.iter().map(|it| PREFIX_BYTES + it.len as usize);
        let lengths = lengths.chain(pieces.iter().map(Bytes::len));
        let length = lengths.map(|it| it as u64).sum();
        let coordinator = self.clone();
        let read = stream::iter(chunks).then(move |chunk| {
            let coordinator = coordinator.clone();
            async move {
                let data = coordinator.read_chunk(chunk, 0..chunk.len).await?;
                let pieces = [prefix(chunk.len, &chunk.digest), data];
                Ok::<_, ReadError>(stream::iter(pieces.map(Ok)))
            }
        });
        let body = stream::iter(pieces).map(Ok).chain(read.try_flatten());
        Ok((length, Box::pin(body)))
    }
}

fn prefix(len: u32, digest: &[u8; DIGEST_BYTES]) -> Bytes {
    [&len.to_le_bytes()[..], digest].concat().into()
}

impl BodyWriter {
    /// Stores the whole chunks at the start of `received`, and removes them from it. Returns how much plaintext they hold, or
    /// `None` if one is not a sealed chunk with its digest. Only for a writer that gets nothing else.
    ///
    /// # Errors
    /// If a chunk could not be stored.
    pub async fn import_sealed(
        &mut self,
        received: &mut BytesMut,
    ) -> Result<Option<u64>, WriteError> {
        let mut plain_bytes = 0;
        while let Some((&len, rest)) = received.split_first_chunk()
            && let Some((&digest, rest)) = rest.split_first_chunk::<DIGEST_BYTES>()
        {
            let len = u32::from_le_bytes(len);
            let seal = ChunkSeal::parse(&digest, len);
            let Some(seal) = seal.filter(|_| (1..=ChunkRef::MAX_BYTES).contains(&len)) else {
                return Ok(None);
            };
            if rest.len() < len as usize {
                break;
            }
            received.advance(PREFIX_BYTES);
            let data = received.split_to(len as usize).freeze();
            if !matches_digest(&digest, &data) {
                return Ok(None);
            }
            self.push_sealed(digest, data).await?;
            plain_bytes += u64::from(seal.plain_len);
        }
        Ok(Some(plain_bytes))
    }
}
