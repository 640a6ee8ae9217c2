//! Splits a sealed chunk into Reed-Solomon fragments, and rebuilds lost ones. A code has k data and m parity fragments, and any k
//! of them determine the rest. The format is that of [`ringfort_types::fragment`]. No IO.
//!
//! Encoding is deterministic: a rebuilt fragment equals the lost one, digest included.

mod matrix;
mod self_test;
#[cfg(test)]
mod tests;

pub use matrix::{parity_decodes, reconstruct};
pub use self_test::{SelfTestFailed, self_test};

use bytes::Bytes;
use ringfort_ring::code::Code;
use ringfort_ring::piece::PieceId;
use ringfort_types::fragment::{FragmentSeal, Geometry, StripeChecksum, StripeKey, combine_macs};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::{ChunkSeal, Mac, Salt};
use ringfort_wire::buffers::Buffer;
use ringfort_wire::seal::{ChunkSealer, mac, matches_digest};
use std::collections::BTreeMap;

/// A fragment's id, length and digest, and its bytes.
pub type Fragment = (ChunkRef, Bytes);

/// Why fragments could not be computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodingError {
    /// Too few intact fragments were given. Trying again with more may help.
    #[error("too few intact fragments are left")]
    TooFewFragments,
    /// The input or the result is not what the writer has stored.
    #[error("the bytes do not match their digest")]
    Mismatch,
    /// The chunk is small, unsealed or outside any pool, or the code has no such fragment.
    #[error("the chunk has no such fragments")]
    NotCoded,
}

/// Finishes sealing a chunk, and encodes it. Returns the chunk's reference, its bytes and all its fragments. Unlike sealing and
/// then calling [`encode`], this hashes each byte only once.
///
/// # Errors
/// [`CodingError::NotCoded`] if the chunk's length or id does not allow fragments.
pub fn finish_and_encode(
    code: Code,
    id: ChunkId,
    sealer: ChunkSealer,
) -> Result<(ChunkRef, Bytes, Vec<Fragment>), CodingError> {
    let (data, seal) = sealer.finish_without_mac();
    let stripe = EncodedStripe::of_chunk(code, &seal.salt, &data)?;
    let seal = ChunkSeal {
        mac: combine_macs(stripe.shards.values().take(code.k()).map(|it| it.mac)),
        mac_fragments: stripe.key.geometry.k(),
        ..seal
    };
    let len = u32::try_from(data.len()).map_err(|_| CodingError::NotCoded)?;
    let chunk = ChunkRef {
        id,
        len,
        digest: seal.to_digest(),
    };
    Ok((chunk, data, stripe.into_fragments(id)?))
}

/// Computes all fragments of a chunk, in the order of their indexes. The data fragments share the memory of `data`.
///
/// # Errors
/// If `data` does not match the chunk's digest, or the chunk cannot be coded.
pub fn encode(code: Code, chunk: &ChunkRef, data: &Bytes) -> Result<Vec<Fragment>, CodingError> {
    let seal = chunk.seal().ok_or(CodingError::NotCoded)?;
    if !matches_digest(&chunk.digest, data) {
        return Err(CodingError::Mismatch);
    }
    EncodedStripe::of_chunk(code, &seal.salt, data)?.into_fragments(chunk.id)
}

/// Rebuilds the fragment `index` from any k fragments of the same chunk. Skips duplicate and damaged fragments.
///
/// # Errors
/// If fewer than k fragments are intact, or the result is not the fragment that the writer computed.
pub fn rebuild(code: Code, index: u8, fragments: &[Fragment]) -> Result<Fragment, CodingError> {
    let intact: Vec<(FragmentSeal, &Fragment)> = fragments
        .iter()
        .filter(|(chunk, data)| matches_digest(&chunk.digest, data))
        .filter_map(|it| Some((FragmentSeal::parse(&it.0.digest, it.0.len)?, it)))
        .collect();

    // Find k fragments whose seals say that they were encoded together.
    let shards_like = |first: &FragmentSeal| -> BTreeMap<u8, Shard> {
        intact
            .iter()
            .filter(|(seal, _)| (seal.stripe, seal.checksum) == (first.stripe, first.checksum))
            .map(|(seal, (_, data))| {
                (
                    seal.index,
                    Shard {
                        data: data.clone(),
                        mac: seal.mac,
                    },
                )
            })
            .collect()
    };
    let (seal, id, shards) = intact
        .iter()
        .map(|(seal, (chunk, _))| (seal, chunk.id, shards_like(seal)))
        .find(|(.., shards)| shards.len() >= code.k())
        .ok_or(CodingError::TooFewFragments)?;

    // The checksum covers all fragments, so verifying the result takes all of them.
    let stripe = EncodedStripe::complete(code, seal.stripe, shards)?;
    if stripe.checksum() != seal.checksum {
        return Err(CodingError::Mismatch);
    }
    let mut all = stripe.into_fragments(id)?.into_iter();
    all.nth(index.into()).ok_or(CodingError::NotCoded)
}

/// A fragment that has no id and digest yet.
struct Shard {
    data: Bytes,
    mac: Mac,
}

impl Shard {
    fn new(key: StripeKey, index: u8, data: Bytes) -> Self {
        let mac = mac(&key.mac_key(index), &data);
        Self { data, mac }
    }
}

/// All k+m shards of a chunk.
struct EncodedStripe {
    key: StripeKey,
    shards: BTreeMap<u8, Shard>,
}

impl EncodedStripe {
    fn of_chunk(code: Code, salt: &Salt, data: &Bytes) -> Result<Self, CodingError> {
        let len = u32::try_from(data.len()).ok();
        let geometry = len
            .and_then(|len| Geometry::new(len, code.k()))
            .ok_or(CodingError::NotCoded)?;
        let key = StripeKey::new(salt, geometry);
        let shards = (0..)
            .zip(data.chunks(geometry.full_len() as usize))
            .map(|(index, bytes)| (index, Shard::new(key, index, data.slice_ref(bytes))));
        Self::complete(code, key, shards.collect())
    }

    /// Computes the shards that are missing.
    fn complete(
        code: Code,
        key: StripeKey,
        mut shards: BTreeMap<u8, Shard>,
    ) -> Result<Self, CodingError> {
        let missing: Vec<u8> = code
            .indexes()
            .filter(|it| !shards.contains_key(it))
            .collect();
        let sources: Vec<_> = shards
            .iter()
            .map(|(index, it)| (*index, it.data.clone()))
            .collect();
        let computed = reconstruct(code, &sources, &missing)?;
        for (index, data) in missing.into_iter().zip(computed) {
            // Wrap the bytes in a pooled buffer again, so that their memory is reused once they are dropped.
            let data = Buffer::from(data)
                .freeze()
                .slice(..key.geometry.fragment_len(index) as usize);
            shards.insert(index, Shard::new(key, index, data));
        }
        Ok(Self { key, shards })
    }

    fn checksum(&self) -> StripeChecksum {
        let macs: Vec<u8> = self.shards.values().flat_map(|it| it.mac).collect();
        let hash = blake3::hash(&macs);
        std::array::from_fn(|at| hash.as_bytes()[at])
    }

    /// Gives each shard its id and digest. `id` may be the id of the chunk or of any of its fragments.
    fn into_fragments(self, id: ChunkId) -> Result<Vec<Fragment>, CodingError> {
        let id = PieceId::parse(id.0).ok_or(CodingError::NotCoded)?;
        let stripe = self.key;
        let checksum = self.checksum();
        let fragments = self.shards.into_iter().map(|(index, Shard { data, mac })| {
            let seal = FragmentSeal {
                stripe,
                index,
                mac,
                checksum,
            };
            let fragment = ChunkRef {
                id: ChunkId(id.fragment(index).to_bytes()),
                len: stripe.geometry.fragment_len(index),
                digest: seal.to_digest(),
            };
            (fragment, data)
        });
        Ok(fragments.collect())
    }
}
