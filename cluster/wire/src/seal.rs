//! Encrypts and decrypts bodies in the layout of [`ringfort_types::sealed`], and checks stored chunks without a key.
//!
//! Each sealing has its own AES-256-GCM key, derived from the data key and a fresh salt. A frame's nonce is its number. So a frame
//! opens only at its own position, under the reference that was made for it.

mod cipher;

use crate::buffers::Buffer;
use crate::crc::FrameSums;
use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use cipher::FrameCipher;
use ringfort_types::data_key::DataKey;
use ringfort_types::fragment::{FragmentSeal, Geometry, StripeKey, combine_macs};
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::{
    ChunkSeal, FRAME_BYTES, Mac, Salt, TAG_BYTES, compressed_salt, sealed_len,
};
use std::ops::Range;
use subtle::ConstantTimeEq as _;

const FRAME: usize = FRAME_BYTES as usize;
const TAG: usize = TAG_BYTES as usize;

/// The bytes were changed, belong somewhere else, or were sealed under another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("sealed bytes fail authentication")]
pub struct OpenError;

/// Seals one chunk as its bytes arrive.
pub struct ChunkSealer {
    cipher: FrameCipher,
    salt: Salt,
    buffer: Buffer,
    content_len: usize,
    /// The length of the plaintext, if the content is its packed form.
    unpacked_len: Option<usize>,
    sums: Option<FrameSums>,
}

impl ChunkSealer {
    /// A sealer for up to `capacity` bytes of plaintext. Never use a salt twice.
    pub fn new(key: &DataKey, salt: Salt, capacity: usize) -> Self {
        Self {
            cipher: FrameCipher::new(key, &salt),
            salt,
            buffer: Buffer::for_disk(capacity + capacity.div_ceil(FRAME) * TAG),
            content_len: 0,
            unpacked_len: None,
            sums: None,
        }
    }

    /// A sealer for the packed form of `plain_len` bytes.
    pub fn compressed(key: &DataKey, random: Salt, packed_len: usize, plain_len: usize) -> Self {
        Self {
            unpacked_len: Some(plain_len),
            ..Self::new(key, compressed_salt(random), packed_len)
        }
    }

    /// The length of the bytes to store.
    pub fn stored_len(&self) -> u32 {
        sealed_len(u32::try_from(self.content_len).expect("a chunk has a few megabytes"))
    }

    /// Also computes the checksums that a disk stores, while each frame is in the processor's cache. Call this before any push.
    pub fn keep_sums(&mut self) {
        self.sums = Some(FrameSums::default());
    }

    /// Appends content, which must fit the capacity.
    pub fn push(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let (number, filled) = (self.content_len / FRAME, self.content_len % FRAME);
            let (piece, rest) = data.split_at(data.len().min(FRAME - filled));
            let frame = &mut self.buffer[number * (FRAME + TAG)..];
            frame[filled..][..piece.len()].copy_from_slice(piece);
            if filled + piece.len() == FRAME {
                self.seal_frame(number, FRAME);
            }
            self.content_len += piece.len();
            data = rest;
        }
    }

    /// The bytes to store, their digest, and their checksums if they were kept.
    pub fn finish(mut self) -> (Bytes, [u8; 32], Option<FrameSums>) {
        let (frames, mut seal) = self.end();
        seal.mac = mac(&seal.salt, &frames);
        (frames, seal.to_digest(), self.sums)
    }

    /// The bytes to store, and their seal with a MAC of zeros.
    pub fn finish_without_mac(mut self) -> (Bytes, ChunkSeal) {
        self.end()
    }

    fn end(&mut self) -> (Bytes, ChunkSeal) {
        let (number, filled) = (self.content_len / FRAME, self.content_len % FRAME);
        if filled > 0 {
            self.seal_frame(number, filled);
        }
        let frames = std::mem::take(&mut self.buffer).freeze();
        let plain_len = self.unpacked_len.unwrap_or(self.content_len);
        let seal = ChunkSeal {
            salt: self.salt,
            mac: Mac::default(),
            plain_len: plain_len.try_into().expect("a chunk has a few megabytes"),
            mac_fragments: 0,
            is_compressed: self.unpacked_len.is_some(),
        };
        (frames.slice(..self.stored_len() as usize), seal)
    }

    fn seal_frame(&mut self, number: usize, plain_len: usize) {
        let frame = &mut self.buffer[number * (FRAME + TAG)..][..plain_len + TAG];
        self.cipher.seal(number, frame);
        if let Some(sums) = &mut self.sums {
            sums.push(frame);
        }
    }
}

/// Bytes `range` of a chunk's content, which is its plaintext unless the chunk is compressed. `frames` are the stored bytes that
/// [`ChunkRef::frames_of`] names.
///
/// # Errors
/// Unless they are exactly those bytes.
pub fn open_chunk(
    key: &DataKey,
    chunk: &ChunkRef,
    range: &Range<u32>,
    frames: Bytes,
) -> Result<Bytes, OpenError> {
    let seal = chunk.seal().ok_or(OpenError)?;
    if range.is_empty()
        || range.end > chunk.content_len()
        || frames.len() != chunk.frames_of(range).len()
    {
        return Err(OpenError);
    }
    let (first, skipped) = (range.start as usize / FRAME, range.start as usize % FRAME);
    let plain = FrameCipher::new(key, &seal.salt).open(first, frames)?;
    Ok(plain.slice(skipped..skipped + range.len()))
}

/// Seals a small value, with its salt in front. Never use a salt twice.
pub fn seal_inline(key: &DataKey, salt: Salt, plain: &[u8]) -> Bytes {
    if plain.is_empty() {
        return Bytes::new();
    }
    let mut sealer = ChunkSealer::new(key, salt, plain.len());
    sealer.push(plain);
    [&salt[..], &sealer.end().0[..]].concat().into()
}

/// Opens what [`seal_inline`] made. Whole frames may be missing at the end, so the caller must check the length.
///
/// # Errors
/// If a frame was changed, or the key is wrong.
pub fn open_inline(key: &DataKey, sealed: &[u8]) -> Result<Bytes, OpenError> {
    if sealed.is_empty() {
        return Ok(Bytes::new());
    }
    let (salt, frames) = sealed.split_first_chunk().ok_or(OpenError)?;
    FrameCipher::new(key, salt).open(0, Bytes::copy_from_slice(frames))
}

/// Whether `data` is the fragment or the chunk that has this digest, sealed or not.
pub fn matches_digest(digest: &[u8; 32], data: &[u8]) -> bool {
    let Ok(len) = u32::try_from(data.len()) else {
        return false;
    };
    let is_chunk = |seal: ChunkSeal| chunk_mac(&seal, data, len).ct_eq(&seal.mac).into();
    let is_fragment = |seal: FragmentSeal| {
        mac(&seal.stripe.mac_key(seal.index), data)
            .ct_eq(&seal.mac)
            .into()
    };
    // One kind of digest may look like another by chance, so a wrong MAC does not decide.
    ChunkSeal::parse(digest, len).is_some_and(is_chunk)
        || FragmentSeal::parse(digest, len).is_some_and(is_fragment)
        || blake3::hash(data) == *digest
}

fn chunk_mac(seal: &ChunkSeal, data: &[u8], len: u32) -> Mac {
    let Some(geometry) = Geometry::new(len, seal.mac_fragments.into()) else {
        return mac(&seal.salt, data);
    };
    let key = StripeKey::new(&seal.salt, geometry);
    let fragments = (0..).zip(data.chunks(geometry.full_len() as usize));
    combine_macs(fragments.map(|(index, bytes)| mac(&key.mac_key(index), bytes)))
}

/// GMAC, which costs half as much as BLAKE3. Forging it takes the salt, which crosses the network inside TLS and keys only this
/// one message.
pub fn mac(salt: &Salt, stored: &[u8]) -> Mac {
    // aws-lc is faster than ring at associated data.
    let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
    let key = UnboundKey::new(&AES_128_GCM, salt).expect("a salt has 128 bits");
    let tag = LessSafeKey::new(key)
        .seal_in_place_separate_tag(nonce, Aad::from(stored), &mut [])
        .expect("a chunk is within GCM's limits");
    *tag.as_ref()
        .first_chunk()
        .expect("a tag is longer than a MAC")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::id::ChunkId;
    use ringfort_types::sealed::sealed_inline_len;

    static KEY: DataKey = DataKey::new([7; 32]);

    fn plaintext(len: usize) -> Vec<u8> {
        let mut plain = vec![0; len];
        blake3::Hasher::new().finalize_xof().fill(&mut plain);
        plain
    }

    fn seal(salt: u8, plain: &[u8]) -> (ChunkRef, Bytes) {
        let mut sealer = ChunkSealer::new(&KEY, [salt; 16], plain.len());
        sealer.keep_sums();
        plain.chunks(70_001).for_each(|piece| sealer.push(piece));
        let (stored, digest, sums) = sealer.finish();
        assert_eq!(sums, Some(FrameSums::of(&[&stored])));
        let (id, len) = (ChunkId([0; 16]), stored.len().try_into().unwrap());
        (ChunkRef { id, len, digest }, stored)
    }

    #[test]
    fn every_range_around_the_edges_of_frames_opens() {
        let edges = [0, 1, 65_535, 65_536, 65_537, 131_072, 140_000_u32];
        for len in &edges[1..] {
            let plain = plaintext(*len as usize);
            let (chunk, stored) = seal(1, &plain);
            assert!(matches_digest(&chunk.digest, &stored));
            let ranges = edges.iter().flat_map(|start| edges.map(|end| *start..end));
            for range in ranges.filter(|range| !range.is_empty() && range.end <= *len) {
                let frames = chunk.frames_of(&range);
                let frames = stored.slice(frames.start as usize..frames.end as usize);
                let opened = open_chunk(&KEY, &chunk, &range, frames).unwrap();
                assert!(
                    opened == plain[range.start as usize..range.end as usize],
                    "{range:?} of {len}"
                );
            }
        }
    }

    #[test]
    fn tampered_frames_neither_open_nor_match_the_digest() {
        let plain = plaintext(2 * FRAME);
        let ((chunk, stored), (_, other)) = (seal(1, &plain), seal(2, &plain));
        let (first, second) = stored.split_at(FRAME + TAG);
        let flipped = |at: usize| {
            let mut bytes = stored.to_vec();
            bytes[at] ^= 1;
            bytes
        };
        for (what, bytes) in [
            ("flipped text", flipped(0)),
            ("flipped tag", flipped(stored.len() - 1)),
            ("swapped", [second, first].concat()),
            ("repeated", first.repeat(2)),
            ("a frame short", first.to_vec()),
            ("a byte short", stored[..stored.len() - 1].to_vec()),
            ("another chunk", other.to_vec()),
        ] {
            assert!(
                open_chunk(&KEY, &chunk, &(0..2 * FRAME_BYTES), bytes.clone().into()).is_err(),
                "{what}"
            );
            assert!(!matches_digest(&chunk.digest, &bytes), "{what}");
        }
    }

    #[test]
    fn an_inline_body_opens_only_under_its_key() {
        for len in [0, 1, FRAME, FRAME + 1, 2 * FRAME] {
            let sealed = seal_inline(&KEY, [1; 16], &plaintext(len));
            assert_eq!(sealed.len() as u64, sealed_inline_len(len as u64));
            assert!(open_inline(&KEY, &sealed).unwrap() == plaintext(len));
            assert_eq!(
                open_inline(&DataKey::new([8; 32]), &sealed).is_ok(),
                len == 0
            );
        }
    }

    #[test]
    fn fuzz_inline_bodies() {
        let examples = [seal_inline(&KEY, [1; 16], b"body").to_vec()];
        ringfort_fuzz::fuzz("sealed inline bodies", &examples, |input| {
            open_inline(&KEY, input).map(|plain| assert!(plain.is_empty() || plain == "body"))
        });
    }
}
