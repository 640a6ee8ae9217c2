//! What the decoders share: reading exact lengths and MessagePack values, and turning blocks into a stream.

use crate::error::{damaged, ensure};
use bytes::{Buf as _, Bytes};
use serde::de::DeserializeOwned;
use std::io::{Read, Result};

pub(crate) type Stream = Box<dyn Read + Send>;

/// No length in a file makes us allocate more.
const HELD_BYTES_MAX: usize = 64 << 20;
const NESTING_MAX: usize = 16;

pub(crate) fn read_vec(input: &mut impl Read, length: u64) -> Result<Vec<u8>> {
    let capacity = usize::try_from(length).map_err(damaged)?;
    ensure(capacity <= HELD_BYTES_MAX, "a block exceeds 64 MiB")?;
    let mut bytes = Vec::with_capacity(capacity);
    input.take(length).read_to_end(&mut bytes)?;
    ensure(bytes.len() == capacity, "it is cut short")?;
    Ok(bytes)
}

/// Takes one MessagePack value from the front of `input`.
pub(crate) fn unpack<T: DeserializeOwned>(input: &mut &[u8]) -> Result<T> {
    let mut decoder = rmp_serde::Deserializer::new(input);
    decoder.set_max_depth(NESTING_MAX);
    T::deserialize(&mut decoder).map_err(damaged)
}

/// A stream of exactly `length` bytes. It calls `next_block` with the number of bytes that are still to come.
pub(crate) fn from_blocks(
    length: u64,
    next_block: impl FnMut(u64) -> Result<Vec<u8>> + Send + 'static,
) -> Stream {
    Box::new(Blocks {
        next_block,
        block: Bytes::new(),
        left: length,
    })
}

struct Blocks<F> {
    next_block: F,
    block: Bytes,
    left: u64,
}

impl<F: FnMut(u64) -> Result<Vec<u8>>> Read for Blocks<F> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        while self.block.is_empty() && self.left > 0 {
            let block = (self.next_block)(self.left)?;
            ensure(block.len() as u64 <= self.left, "a part exceeds its size")?;
            self.left -= block.len() as u64;
            self.block = block.into();
        }
        (&mut self.block).reader().read(buffer)
    }
}
