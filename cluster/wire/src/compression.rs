//! Compresses a chunk or an inline body in independent blocks, so that a range needs only its own. Every reader decodes them here.
//!
//! ```text
//!   packed  | table | block | block | … |
//!   table   | plain length of a full block 4 | packed length of each block 4 |
//!   block   one zstd frame, with its checksum
//! ```
//!
//! Numbers are little-endian. The number of blocks follows from the plain length, which the manifest has. The table comes first, so
//! that a body can be streamed from a tier, and it lies within the first sealed frame.
//!
//! The decoder trusts nothing. It gives a block a buffer of exactly its plain length, and zstd allocates no more.

use crate::buffers::Buffer;
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::FRAME_BYTES;
use std::ops::Range;
use zstd::zstd_safe::{self, CCtx, CParameter, DCtx, compress_bound};

/// The most plaintext in one block. This is part of the stored format.
pub const BLOCK_BYTES_MAX: u32 = 256 << 10;
/// The table lies within this many bytes from the start.
pub const TABLE_BYTES_MAX: u32 = FRAME_BYTES;

const NUMBER_BYTES: usize = size_of::<u32>();
/// Level 3 gains at most 1 % on text.
const LEVEL: i32 = 1;
/// How much of a long block is tried first, so that video and archives cost almost nothing.
const SAMPLE_BYTES: usize = 8 << 10;
/// The bit that announces a checksum, in the byte after a zstd frame's magic number.
const CHECKSUM_FLAG: u8 = 1 << 2;

/// Idle contexts. One is taken only for a single call, so there are no more of them than threads that run at once.
static ENCODERS: Mutex<Vec<CCtx<'static>>> = Mutex::new(Vec::new());
static DECODERS: Mutex<Vec<DCtx<'static>>> = Mutex::new(Vec::new());

/// How bodies are compressed. Only simulations change this.
#[derive(Clone, Copy, Debug)]
pub struct PackOptions {
    /// The plaintext in a full block: at most [`BLOCK_BYTES_MAX`], and enough for a chunk's table to fit its limit.
    pub block_bytes: u32,
    /// A shorter body or chunk is not compressed.
    pub bytes_min: usize,
}

impl Default for PackOptions {
    fn default() -> Self {
        Self {
            block_bytes: BLOCK_BYTES_MAX,
            bytes_min: 4 << 10,
        }
    }
}

/// Compresses one chunk as its bytes arrive. The first block decides: unless it saves an eighth, nothing is compressed.
///
/// It works in a single buffer, which holds the finished blocks and then the plaintext of the next one.
pub struct Packer {
    options: PackOptions,
    buffer: Buffer,
    /// The table so far.
    table: Vec<u8>,
    /// Where the unfinished block lies in the buffer.
    pending: Range<usize>,
}

impl Packer {
    /// A packer for up to `capacity` bytes of plaintext.
    pub fn new(options: PackOptions, capacity: usize) -> Self {
        // Later blocks may grow a little. With blocks of a real size, the first one has saved more than that.
        let block = options.block_bytes as usize;
        let growth = capacity / block * (compress_bound(block) - block);
        Self {
            options,
            // A sealer asks for the same kind of buffer, so they share the spare ones.
            buffer: Buffer::for_disk(capacity + growth.saturating_sub(block / 8)),
            table: options.block_bytes.to_le_bytes().to_vec(),
            pending: 0..0,
        }
    }

    /// Appends as much of `data` as fits the unfinished block, and returns how much that was.
    pub fn push(&mut self, data: &[u8]) -> usize {
        let room = self.options.block_bytes as usize - self.pending.len();
        let len = data.len().min(room);
        self.buffer[self.pending.end..][..len].copy_from_slice(&data[..len]);
        self.pending.end += len;
        len
    }

    /// Whether [`Self::end_block`] is due.
    pub fn is_block_full(&self) -> bool {
        self.pending.len() == self.options.block_bytes as usize
    }

    /// Compresses the unfinished block, if there is one. Only the last block may be short.
    ///
    /// # Errors
    /// The plaintext so far, if this is the first block and it saves too little. The packer is then of no more use.
    pub fn end_block(&mut self) -> Result<(), &[u8]> {
        let plain = &self.buffer[self.pending.clone()];
        let block = match self.pending.start {
            0 => pack_first_block(plain, self.options),
            _ if plain.is_empty() => return Ok(()),
            _ => Some(pack_block(plain)),
        };
        let Some(block) = block else {
            return Err(&self.buffer[self.pending.clone()]);
        };
        let end = self.pending.start + block.len();
        self.buffer[self.pending.start..end].copy_from_slice(&block);
        self.pending = end..end;
        let len = u32::try_from(block.len()).expect("a block has less than a megabyte");
        self.table.extend(len.to_le_bytes());
        Ok(())
    }

    /// The table and the finished blocks.
    pub fn packed(&self) -> [&[u8]; 2] {
        [&self.table, &self.buffer[..self.pending.start]]
    }
}

/// Compresses a small body at once. `None` if that saves too little.
pub fn pack(mut plain: &[u8], options: PackOptions) -> Option<Bytes> {
    let mut packer = Packer::new(options, plain.len());
    loop {
        plain = &plain[packer.push(plain)..];
        packer.end_block().ok()?;
        if plain.is_empty() {
            return Some(packer.packed().concat().into());
        }
    }
}

fn pack_first_block(plain: &[u8], options: PackOptions) -> Option<Bytes> {
    let len = plain.len();
    if len < options.bytes_min.min(options.block_bytes as usize) {
        return None;
    }
    if len > 2 * SAMPLE_BYTES {
        let sample = &plain[(len - SAMPLE_BYTES) / 2..][..SAMPLE_BYTES];
        if pack_block(sample).len() >= SAMPLE_BYTES {
            return None;
        }
    }
    Some(pack_block(plain)).filter(|block| block.len() + len.div_ceil(8) <= len)
}

fn pack_block(plain: &[u8]) -> Bytes {
    let idle = ENCODERS.lock().pop();
    let mut encoder = idle.unwrap_or_else(CCtx::create);
    let mut block = Buffer::to_overwrite(compress_bound(plain.len()));
    let len = encoder
        .set_parameter(CParameter::CompressionLevel(LEVEL))
        .and_then(|_| encoder.set_parameter(CParameter::ChecksumFlag(true)))
        .and_then(|_| encoder.compress2(&mut block[..], plain))
        .expect("the parameters are valid, and any block fits zstd's bound");
    ENCODERS.lock().push(encoder);
    block.freeze().slice(..len)
}

/// Why packed bytes yield no plaintext.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// The table does not fit the body's lengths.
    #[error("the table of compressed blocks is damaged")]
    Table,
    /// A block is malformed, has another length than the table says, or fails its checksum.
    #[error("a compressed block is damaged")]
    Block,
    /// The caller has asked for bytes that the body lacks.
    #[error("a range is beyond its compressed body")]
    Range,
}

/// The plaintext of a block, or of a part of it.
pub type Unpacked = Result<Bytes, UnpackError>;

/// Where the blocks of a compressed chunk or inline body are.
///
/// Its blocks cover the plaintext and the packed bytes exactly, and none is longer than zstd would make it.
#[derive(Clone, Debug)]
pub struct BlockTable {
    block_bytes: u32,
    plain_len: u32,
    /// Where each block begins in the packed bytes, and finally their length.
    offsets: Vec<u32>,
}

impl BlockTable {
    /// Reads the table from the `front` of `packed_len` bytes, which hold `plain_len` bytes of plaintext.
    ///
    /// # Errors
    /// Unless `front` has a whole table that fits both lengths.
    pub fn parse(front: &[u8], plain_len: u32, packed_len: u32) -> Result<Self, UnpackError> {
        let front = &front[..front.len().min(TABLE_BYTES_MAX as usize)];
        let (numbers, _) = front.as_chunks::<NUMBER_BYTES>();
        let (block_bytes, lengths) = numbers.split_first().ok_or(UnpackError::Table)?;
        let block_bytes = u32::from_le_bytes(*block_bytes);
        if !(1..=BLOCK_BYTES_MAX).contains(&block_bytes)
            || !(1..=ChunkRef::PLAIN_MAX_BYTES).contains(&plain_len)
        {
            return Err(UnpackError::Table);
        }

        let count = plain_len.div_ceil(block_bytes);
        let lengths = lengths.get(..count as usize).ok_or(UnpackError::Table)?;
        let mut end = (1 + count) * (u32::BITS / 8);
        let mut offsets = vec![end];
        for len in lengths.iter().copied().map(u32::from_le_bytes) {
            if len as usize > compress_bound(block_bytes as usize) {
                return Err(UnpackError::Table);
            }
            // The sum is little more than `plain_len`.
            end += len;
            offsets.push(end);
        }
        if end != packed_len {
            return Err(UnpackError::Table);
        }
        Ok(Self {
            block_bytes,
            plain_len,
            offsets,
        })
    }

    /// Where the plaintext of the block ends that holds the byte at `offset`.
    pub fn block_end(&self, offset: u32) -> u32 {
        let start = offset - offset % self.block_bytes;
        start.saturating_add(self.block_bytes).min(self.plain_len)
    }

    /// The packed bytes of the blocks that hold a range of the plaintext.
    ///
    /// # Errors
    /// If the range is not within the plaintext.
    pub fn locate(&self, plain: &Range<u32>) -> Result<Range<u32>, UnpackError> {
        if plain.start > plain.end || plain.end > self.plain_len {
            return Err(UnpackError::Range);
        }
        let first = plain.start / self.block_bytes;
        let end = plain.end.div_ceil(self.block_bytes);
        Ok(self.offsets[first as usize]..self.offsets[end as usize])
    }

    /// Decodes a range of the plaintext, block by block. `packed` are the bytes that [`Self::locate`] names. Each step takes under
    /// a millisecond, and an error is the last item.
    pub fn unpack(
        self,
        mut wanted: Range<u32>,
        mut packed: Bytes,
    ) -> impl Iterator<Item = Unpacked> {
        std::iter::from_fn(move || {
            let plain = (!wanted.is_empty()).then(|| self.unpack_first(&wanted, &mut packed))?;
            wanted.start = plain
                .as_ref()
                .map_or(wanted.end, |_| self.block_end(wanted.start));
            Some(plain)
        })
    }

    /// Takes the first block of a range from the front of `packed`, and returns the wanted part of its plaintext.
    ///
    /// # Errors
    /// If the block is damaged, or the range begins beyond the plaintext.
    pub fn unpack_first(&self, wanted: &Range<u32>, packed: &mut Bytes) -> Unpacked {
        let start = wanted.start;
        let packed_len = self.locate(&(start..start.saturating_add(1)))?.len();
        let block = packed.split_to(packed_len.min(packed.len()));
        let whole = start - start % self.block_bytes..self.block_end(start);
        let plain = unpack_block(&block, whole.len())?;

        let part = start..wanted.end.clamp(start, whole.end);
        if part == whole {
            return Ok(plain.freeze());
        }
        // A slow client must not hold more memory than it has asked for.
        let skipped = (start - whole.start) as usize;
        Ok(Bytes::copy_from_slice(&plain[skipped..][..part.len()]))
    }
}

/// Decodes bytes `range` of a plaintext of `plain_len` bytes, from all of its packed bytes.
///
/// # Errors
/// If the table is damaged, or the range is not within the plaintext.
pub fn unpack(
    packed: Bytes,
    plain_len: u64,
    range: Range<u64>,
) -> Result<impl Iterator<Item = Unpacked>, UnpackError> {
    let narrow = |number: u64| u32::try_from(number).map_err(|_| UnpackError::Range);
    let table = BlockTable::parse(&packed, narrow(plain_len)?, narrow(packed.len() as u64)?)?;
    let range = narrow(range.start)?..narrow(range.end)?;
    let Range { start, end } = table.locate(&range)?;
    Ok(table.unpack(range, packed.slice(start as usize..end as usize)))
}

fn unpack_block(block: &[u8], plain_len: usize) -> Result<Buffer, UnpackError> {
    // zstd would also accept several frames, and frames without a checksum.
    let flags = block.strip_prefix(&zstd_safe::MAGICNUMBER.to_le_bytes());
    let has_checksum = matches!(flags, Some([flags, ..]) if flags & CHECKSUM_FLAG != 0);
    if !has_checksum || zstd_safe::find_frame_compressed_size(block) != Ok(block.len()) {
        return Err(UnpackError::Block);
    }

    let idle = DECODERS.lock().pop();
    let mut decoder = idle.unwrap_or_else(DCtx::create);
    let mut plain = Buffer::to_overwrite(plain_len);
    let len = decoder.decompress(&mut plain[..], block);
    DECODERS.lock().push(decoder);
    // After a shorter result, the buffer would still hold bytes of an earlier use.
    let is_whole = len == Ok(plain_len);
    is_whole.then_some(plain).ok_or(UnpackError::Block)
}

#[cfg(test)]
mod tests;
