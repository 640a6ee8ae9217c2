//! MD5 ([RFC 1321](https://www.rfc-editor.org/rfc/rfc1321)) over several streams at once.
//!
//! Each step of MD5 waits for the one before, so a single stream leaves most of a core idle. [`update_together`] fills that time with
//! the steps of other streams. This is a crate of its own so that every profile can optimise it.
//!
//! Use it only for the bodies of uploads. Every other MD5 comes from the crate `md-5`.

mod rounds;

use fast_md5::transform;
use fearless_simd::{Level, dispatch};

/// The most streams that share their steps.
pub const LANES: usize = 16;

const BLOCK_BYTES: usize = 64;
/// A shorter piece is hashed alone. All streams stop at the end of each piece, which costs more than a few blocks.
const SHARED_BYTES_MIN: usize = 4 * BLOCK_BYTES;
/// The padding ends with the length in bits.
const LENGTH_AT: usize = BLOCK_BYTES - size_of::<u64>();

type Block = [u8; BLOCK_BYTES];
type State = [u32; 4];

/// The hash of one stream so far.
#[derive(Clone, Debug)]
pub struct Md5 {
    state: State,
    len: u64,
    /// Holds the last `buffered` bytes of the stream, which do not fill a block yet.
    block: Block,
    buffered: usize,
}

impl Default for Md5 {
    fn default() -> Self {
        Self {
            state: [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476],
            len: 0,
            block: [0; BLOCK_BYTES],
            buffered: 0,
        }
    }
}

impl Md5 {
    /// Hashes the stream's next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let bytes = self.complete_block(bytes);
        let (blocks, rest) = bytes.as_chunks();
        let mut state = self.state;
        for block in blocks {
            transform(&mut state, block);
        }
        self.state = state;
        self.block[self.buffered..][..rest.len()].copy_from_slice(rest);
        self.buffered += rest.len();
        self.len += bytes.len() as u64;
    }

    /// The stream's length so far.
    pub const fn hashed_bytes(&self) -> u64 {
        self.len
    }

    /// The digest.
    pub fn finish(mut self) -> [u8; 16] {
        let bits = self.len.wrapping_mul(8);
        self.update(&[0x80]);
        let zeros = (BLOCK_BYTES + LENGTH_AT - self.buffered) % BLOCK_BYTES;
        self.update(&[0; BLOCK_BYTES][..zeros]);
        self.update(&bits.to_le_bytes());
        let words = self.state.map(u32::to_le_bytes);
        std::array::from_fn(|at| words.as_flattened()[at])
    }

    /// Fills up the partial block, if there is one, and hashes it once it is full. Returns the rest of `bytes`.
    fn complete_block<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        if self.buffered == 0 {
            return bytes;
        }
        let (first, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.buffered));
        self.block[self.buffered..][..first.len()].copy_from_slice(first);
        self.buffered += first.len();
        self.len += first.len() as u64;
        if self.buffered == BLOCK_BYTES {
            transform(&mut self.state, &self.block);
            self.buffered = 0;
        }
        rest
    }
}

/// Does [`Md5::update`] for each piece of each stream. It is fastest for [`LANES`] streams with equally many bytes.
pub fn update_together(streams: &mut [(&mut Md5, Vec<&[u8]>)]) {
    for group in streams.chunks_mut(LANES) {
        let lanes = group.iter_mut().map(|(md5, pieces)| Lane {
            md5,
            bytes: &[],
            pieces: pieces.iter(),
        });
        let mut lanes = Vec::from_iter(lanes);
        loop {
            lanes.retain_mut(Lane::advance);
            let Some(shared) = lanes.iter().map(|it| it.bytes.len() / BLOCK_BYTES).min() else {
                break;
            };
            // Spare lanes repeat the last stream.
            let lane = |at: usize| &lanes[at.min(lanes.len() - 1)];
            let mut states = std::array::from_fn(|at| lane(at).md5.state);
            let blocks = std::array::from_fn(|at| &lane(at).bytes.as_chunks().0[..shared]);
            match lanes.len() {
                1 => blocks[0]
                    .iter()
                    .for_each(|it| transform(&mut states[0], it)),
                2 => rounds::two(&mut states, &blocks),
                3..=8 => {
                    dispatch!(Level::new(), simd => rounds::vectors::<_, 1>(simd, &mut states, &blocks))
                }
                _ => {
                    dispatch!(Level::new(), simd => rounds::vectors::<_, 2>(simd, &mut states, &blocks))
                }
            }
            for (lane, state) in lanes.iter_mut().zip(states) {
                lane.md5.state = state;
                lane.md5.len += (shared * BLOCK_BYTES) as u64;
                lane.bytes = &lane.bytes[shared * BLOCK_BYTES..];
            }
        }
    }
}

/// One stream's place in [`update_together`].
struct Lane<'a> {
    md5: &'a mut Md5,
    /// The rest of the current piece.
    bytes: &'a [u8],
    pieces: std::slice::Iter<'a, &'a [u8]>,
}

impl Lane<'_> {
    /// Hashes alone until `bytes` begins with several whole blocks. Returns `false` at the end of the stream.
    fn advance(&mut self) -> bool {
        loop {
            self.bytes = self.md5.complete_block(self.bytes);
            if self.bytes.len() >= SHARED_BYTES_MIN {
                return true;
            }
            self.md5.update(self.bytes);
            let Some(next) = self.pieces.next() else {
                return false;
            };
            self.bytes = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use md5::Digest as _;

    fn stream(number: usize, len: usize) -> Vec<u8> {
        let byte = |at: usize| ((at + 1) * (at + number * 31) / 7).to_le_bytes()[0];
        (0..len).map(byte).collect()
    }

    fn reference(bytes: &[u8]) -> [u8; 16] {
        md5::Md5::digest(bytes).into()
    }

    #[test]
    fn every_length_and_cut_gives_the_standard_digest() {
        for len in 0..200 {
            let bytes = stream(0, len);
            for cut in 0..=len {
                let mut md5 = Md5::default();
                md5.update(&bytes[..cut]);
                md5.update(&bytes[cut..]);
                assert_eq!(md5.finish(), reference(&bytes), "{cut} of {len}");
            }
        }
    }

    #[test]
    fn streams_that_are_hashed_together_keep_their_own_digests() {
        for count in 0..=2 * LANES + 1 {
            for (first_len, skew) in [(0, 0), (1, 0), (64, 64), (63, 1), (300, 37), (700, 0)] {
                let streams: Vec<_> = (0..count).map(|it| stream(it, 9000 + it)).collect();
                let mut hashes = vec![Md5::default(); count];
                let cut = |number: usize| streams[number].split_at(first_len + skew * number);
                let mut update = |pieces: Vec<&[u8]>| {
                    let pieces = pieces.into_iter().enumerate();
                    let pieces = pieces.map(|(number, it)| it.chunks(3 + 331 * number).collect());
                    update_together(&mut Vec::from_iter(hashes.iter_mut().zip(pieces)));
                };
                update((0..count).map(|it| cut(it).0).collect());
                update((0..count).map(|it| cut(it).1).collect());
                for (md5, bytes) in hashes.into_iter().zip(&streams) {
                    assert_eq!(md5.finish(), reference(bytes), "{count} {first_len}");
                }
            }
        }
    }
}
