//! Reads a range of a compressed chunk's plaintext: first its table, and then only the blocks that hold the range.
//!
//! Both are ordinary reads of sealed frames, which notice damaged bytes, try another replica, and have the damage repaired. A block
//! that is authentic and still fails to decode is the same on every replica, so the chunk then counts as lost.

use super::fetch::{ChunkRead, join};
use super::{Coordinator, ReadError};
use bytes::Bytes;
use ringfort_wire::compression::{BLOCK_BYTES_MAX, BlockTable, TABLE_BYTES_MAX, UnpackError};
use ringfort_wire::task::boxed;
use std::ops::Range;

impl Coordinator {
    /// Reads and decodes the plaintext that `read` asks for.
    #[boxed]
    pub(super) async fn fetch_compressed(&self, read: &ChunkRead) -> Result<Vec<Bytes>, ReadError> {
        let (plain_len, packed_len) = (read.chunk.plain_len(), read.chunk.content_len());
        let front_len = match read.range == (0..plain_len) {
            true => packed_len,
            false => packed_len.min(TABLE_BYTES_MAX),
        };
        let mut packed = self.fetch_content(read, 0..front_len).await?;
        let table = BlockTable::parse(&packed, plain_len, packed_len)?;
        let blocks = table.locate(&read.range)?;
        packed = match blocks.end <= front_len {
            true => packed.slice(blocks.start as usize..blocks.end as usize),
            false => self.fetch_content(read, blocks).await?,
        };

        let mut plain = Vec::new();
        for block in table.unpack(read.range.clone(), packed) {
            plain.push(block?);
            if read.range.len() > BLOCK_BYTES_MAX as usize {
                tokio::task::yield_now().await;
            }
        }
        Ok(plain)
    }

    async fn fetch_content(&self, of: &ChunkRead, range: Range<u32>) -> Result<Bytes, ReadError> {
        let cached = |key| self.read_cached(of.chunk, &range, key);
        let parts = match of.key.as_ref().and_then(cached) {
            Some(parts) => parts,
            None => {
                self.fetch_chunk(&ChunkRead {
                    range,
                    ..of.clone()
                })
                .await?
            }
        };
        Ok(join(parts))
    }
}

impl From<UnpackError> for ReadError {
    fn from(error: UnpackError) -> Self {
        Self::Corrupt(error.to_string())
    }
}
