//! The layout of sealed bytes. The cipher is in `ringfort_wire::seal`.
//!
//! ```text
//!   frame        | ciphertext, up to 64 KiB | tag 16 |
//!   chunk        | frame | frame | … |
//!   its digest   | salt 16 | MAC 12 | plain length 3 | MAC fragments × 8 + codec 1 |
//!   inline body  | salt 16 | frame | frame | … |
//! ```
//!
//! Only the last frame may be short. The plain length is little-endian.
//!
//! What the frames hold is the chunk's *content*. That is its plaintext or, in a compressed chunk, the packed form of it.

use crate::manifest::ChunkRef;
use std::ops::Range;

/// Plaintext in a full frame.
pub const FRAME_BYTES: u32 = 64 * 1024;
/// The tag that ends each frame.
pub const TAG_BYTES: u32 = 16;
const CODEC_IDENTITY: u8 = 0;
const CODEC_ZSTD_BLOCKS: u8 = 1;
const CODEC_BITS: u32 = 3;
/// Ends the salt of a compressed chunk. Such a chunk's stored length does not follow from its digest, so these bytes take the place
/// of that test. In a fragment's digest, they would name an impossible number of fragments.
const COMPRESSED_MARK: [u8; 3] = *b"zst";

/// Random bytes, drawn for each sealing, from which its key is derived.
pub type Salt = [u8; 16];
/// Lets a node check ciphertext without the data key.
pub type Mac = [u8; 12];

/// What the digest of a sealed chunk holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSeal {
    /// Ties the ciphertext to its reference, and so to its position in a body.
    pub salt: Salt,
    /// Of the stored bytes, keyed by the salt.
    pub mac: Mac,
    /// At most [`ChunkRef::PLAIN_MAX_BYTES`].
    pub plain_len: u32,
    /// Unless it is 0, the MAC [combines](crate::fragment::combine_macs) those of so many data fragments, wherever the chunk is now.
    pub mac_fragments: u8,
    /// If so, the salt must come from [`compressed_salt`].
    pub is_compressed: bool,
}

impl ChunkSeal {
    /// The value of [`ChunkRef::digest`].
    pub fn to_digest(self) -> [u8; 32] {
        let [low, middle, high, _] = self.plain_len.to_le_bytes();
        let mut digest = [0; 32];
        let (salt, rest) = digest.split_at_mut(size_of::<Salt>());
        let (mac, rest) = rest.split_at_mut(size_of::<Mac>());
        salt.copy_from_slice(&self.salt);
        mac.copy_from_slice(&self.mac);
        let codec = match self.is_compressed {
            true => CODEC_ZSTD_BLOCKS,
            false => CODEC_IDENTITY,
        };
        let form = self.mac_fragments << CODEC_BITS | codec;
        rest.copy_from_slice(&[low, middle, high, form]);
        digest
    }

    /// Parses the digest of a chunk of `stored_len` bytes.
    ///
    /// One BLAKE3 hash in 2^27 parses too. So only the key in a body's manifest says whether its chunks are sealed.
    pub fn parse(digest: &[u8; 32], stored_len: u32) -> Option<Self> {
        let (&salt, rest) = digest.split_first_chunk()?;
        let (&mac, &[low, middle, high, form]) = rest.split_first_chunk()? else {
            return None;
        };
        let plain_len = u32::from_le_bytes([low, middle, high, 0]);
        let (mac_fragments, codec) = (form >> CODEC_BITS, form % (1 << CODEC_BITS));
        let is_valid = match codec {
            CODEC_IDENTITY => sealed_len(plain_len) == stored_len,
            CODEC_ZSTD_BLOCKS => {
                salt.ends_with(&COMPRESSED_MARK)
                    && (1..=ChunkRef::PLAIN_MAX_BYTES).contains(&plain_len)
                    && sealed_len(content_len(stored_len)) == stored_len
            }
            _ => false,
        };
        is_valid.then_some(Self {
            salt,
            mac,
            plain_len,
            mac_fragments,
            is_compressed: codec == CODEC_ZSTD_BLOCKS,
        })
    }
}

impl ChunkRef {
    /// See [`ChunkSeal::parse`].
    pub fn seal(&self) -> Option<ChunkSeal> {
        ChunkSeal::parse(&self.digest, self.len)
    }

    /// Whether a sealed chunk is compressed.
    pub fn is_compressed(&self) -> bool {
        self.seal().is_some_and(|seal| seal.is_compressed)
    }

    /// How many of a body's bytes it holds, judging by its digest alone.
    pub fn plain_len(&self) -> u32 {
        self.seal().map_or(self.len, |seal| seal.plain_len)
    }

    /// The length of a sealed chunk's content.
    pub const fn content_len(&self) -> u32 {
        content_len(self.len)
    }

    /// The stored bytes of the frames that hold a range of a sealed chunk's content.
    pub fn frames_of(&self, content: &Range<u32>) -> Range<u32> {
        let start = content.start - content.start % FRAME_BYTES;
        let end = content.end.next_multiple_of(FRAME_BYTES);
        sealed_len(start)..sealed_len(end).min(self.len)
    }
}

/// Turns random bytes into the salt of a compressed chunk or inline body.
pub fn compressed_salt(mut random: Salt) -> Salt {
    let start = random.len() - COMPRESSED_MARK.len();
    random[start..].copy_from_slice(&COMPRESSED_MARK);
    random
}

/// The inverse of [`sealed_len`].
const fn content_len(stored_len: u32) -> u32 {
    stored_len.saturating_sub(stored_len.div_ceil(FRAME_BYTES + TAG_BYTES) * TAG_BYTES)
}

/// The length of the frames that hold `plain_len` bytes.
pub const fn sealed_len(plain_len: u32) -> u32 {
    plain_len.saturating_add(plain_len.div_ceil(FRAME_BYTES) * TAG_BYTES)
}

/// The stored length of a sealed inline body. An empty body stays empty.
pub fn sealed_inline_len(plain_len: u64) -> u64 {
    if plain_len == 0 {
        return 0;
    }
    let tags = plain_len.div_ceil(FRAME_BYTES.into()) * u64::from(TAG_BYTES);
    plain_len.saturating_add(size_of::<Salt>() as u64 + tags)
}
