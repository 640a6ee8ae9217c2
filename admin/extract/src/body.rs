//! From a manifest to verified plaintext, one chunk at a time. Any copy of a chunk will do, or any k of its fragments.

use crate::disks::Disks;
use crate::error::ExtractError;
use crate::report::Status;
use bytes::Bytes;
use ringfort_erasure::reconstruct;
use ringfort_kms::{KmsError, OfflineKeys};
use ringfort_ring::code::Code;
use ringfort_types::data_key::{DataKey, StoredKey};
use ringfort_types::fragment::{FragmentSeal, Geometry};
use ringfort_types::manifest::{BodyList, BodyPlace, ChunkRef, ObjectHead};
use ringfort_wire::compression::unpack;
use ringfort_wire::seal::{matches_digest, open_chunk, open_inline};
use std::collections::BTreeMap;
use std::fmt::Display;

/// Why a body yields no file.
#[derive(derive_more::From)]
pub(crate) enum BodyError {
    /// It concerns only this body.
    Unavailable(Status, String),
    #[from]
    Fatal(ExtractError),
}

pub(crate) fn lost(why: impl Display) -> BodyError {
    BodyError::Unavailable(Status::Lost, why.to_string())
}

pub(crate) async fn unlock(
    keys: &mut OfflineKeys,
    head: &ObjectHead,
) -> Result<Option<DataKey>, BodyError> {
    match head.body.key() {
        None => Ok(None),
        Some(StoredKey::Bare(key)) => Ok(Some(key.clone())),
        Some(StoredKey::Wrapped(envelope)) => match keys.open(envelope).await {
            Ok(key) => Ok(Some(key.into())),
            Err(KmsError::Corrupt(why)) => Err(lost(why)),
            Err(error) => Err(BodyError::Unavailable(Status::Locked, error.to_string())),
        },
    }
}

/// Passes a body to `write`. After an error, it has got only a part.
pub(crate) fn copy(
    disks: &Disks,
    head: &ObjectHead,
    inline: &Bytes,
    key: Option<&DataKey>,
    mut write: impl FnMut(&[u8]) -> Result<(), ExtractError>,
) -> Result<(), BodyError> {
    let mut size = 0;
    // `unpacked_len` is the length of the plaintext, if the content is compressed.
    let mut pass = |content: Bytes, unpacked_len: Option<u64>| -> Result<(), BodyError> {
        size += unpacked_len.unwrap_or(content.len() as u64);
        let Some(len) = unpacked_len else {
            return Ok(write(&content)?);
        };
        for block in unpack(content, len, 0..len).map_err(lost)? {
            write(&block.map_err(lost)?)?;
        }
        Ok(())
    };
    if head.body.is_inline() {
        let content = match key {
            Some(key) => open_inline(key, inline).map_err(lost)?,
            None => inline.clone(),
        };
        pass(content, head.packed_size().map(|_| head.size))?;
    }
    for chunk in list(disks, &head.body)?.chunks {
        let stored = read_chunk(disks, &chunk)?;
        let Some(key) = key else {
            pass(stored, None)?;
            continue;
        };
        let content = open_chunk(key, &chunk, &(0..chunk.content_len()), stored).map_err(lost)?;
        pass(
            content,
            chunk.is_compressed().then(|| chunk.plain_len().into()),
        )?;
    }
    if size != head.size {
        return Err(lost(format!("its body has {size} of {} bytes", head.size)));
    }
    Ok(())
}

/// Verifies a body's stored bytes without decrypting them. Passes the size of each chunk to `count`.
pub(crate) fn verify(
    disks: &Disks,
    head: &ObjectHead,
    inline: &Bytes,
    mut count: impl FnMut(u64),
) -> Result<(), BodyError> {
    if inline.len() as u64 != head.inline_len() {
        return Err(lost("its body was already lost when the disks were copied"));
    }
    for chunk in list(disks, &head.body)?.chunks {
        count(read_chunk(disks, &chunk)?.len() as u64);
    }
    Ok(())
}

fn list(disks: &Disks, place: &BodyPlace) -> Result<BodyList, BodyError> {
    if let Some(list) = place.embedded_list() {
        return Ok(list);
    }
    let mut encoded = Vec::new();
    for chunk in place.named_chunks() {
        encoded.extend_from_slice(&read_chunk(disks, chunk)?);
    }
    BodyList::decode(&encoded).map_err(lost)
}

fn read_chunk(disks: &Disks, chunk: &ChunkRef) -> Result<Bytes, BodyError> {
    let mut fragments = BTreeMap::new();
    for (id, place) in disks.index.pieces(chunk.id)? {
        let Some((digest, bytes)) = disks.piece(place) else {
            continue;
        };
        if digest == chunk.digest {
            return Ok(bytes);
        }
        if id != chunk.id
            && let Some(seal) = FragmentSeal::parse(&digest, place.location.payload_len)
        {
            fragments.insert(seal.index, bytes);
            if let Some(whole) = assemble(chunk, seal.stripe.geometry, &fragments) {
                return Ok(whole);
            }
        }
    }
    Err(lost(match fragments.len() {
        0 => format!("these disks have no intact copy of chunk {}", chunk.id),
        count => format!(
            "these disks have too few intact fragments of chunk {}: {count}",
            chunk.id
        ),
    }))
}

/// Tries each run of k fragments, so that one which was computed wrongly is left out.
fn assemble(
    chunk: &ChunkRef,
    geometry: Geometry,
    fragments: &BTreeMap<u8, Bytes>,
) -> Option<Bytes> {
    let k = usize::from(geometry.k());
    if fragments.len() < k {
        return None;
    }
    (0..fragments.len()).find_map(|first| {
        let chosen = fragments.iter().cycle().skip(first).take(k);
        let whole = decode(
            geometry,
            chosen
                .map(|(index, bytes)| (*index, bytes.clone()))
                .collect(),
        )?;
        matches_digest(&chunk.digest, &whole).then_some(whole)
    })
}

fn decode(geometry: Geometry, mut fragments: BTreeMap<u8, Bytes>) -> Option<Bytes> {
    let k = geometry.k();
    // A parity fragment does not depend on how many follow it, so the narrowest code that has them all will do.
    let highest = *fragments.keys().next_back()?;
    let code = Code::new(k, highest.saturating_sub(k) + 1).ok()?;
    let missing: Vec<u8> = (0..k).filter(|it| !fragments.contains_key(it)).collect();
    let rebuilt = reconstruct(code, &Vec::from_iter(fragments.clone()), &missing).ok()?;
    fragments.extend(missing.into_iter().zip(rebuilt));
    let mut whole = Vec::with_capacity(usize::from(k) * geometry.full_len() as usize);
    for (index, bytes) in fragments.range(..k) {
        whole.extend_from_slice(bytes.get(..geometry.fragment_len(*index) as usize)?);
    }
    Some(whole.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::piece::{Piece, PieceId};
    use ringfort_types::id::ChunkId;
    use ringfort_wire::seal::ChunkSealer;

    #[test]
    fn any_k_good_fragments_give_the_chunk_without_its_code() {
        let mut sealer = ChunkSealer::new(&DataKey::new([1; 32]), [2; 16], 1_001);
        sealer.push(&[3; 1_001]);
        let id = ChunkId(PieceId::new([4; 16], 0, Piece::Whole).to_bytes());
        let (chunk, whole, all) =
            ringfort_erasure::finish_and_encode(Code::new(4, 3).unwrap(), id, sealer).unwrap();
        let geometry = Geometry::new(chunk.len, 4).unwrap();
        for set in 1_u8..128 {
            let chosen = (0_u8..7)
                .zip(&all)
                .filter(|(index, _)| set >> index & 1 == 1);
            let mut fragments: BTreeMap<_, _> =
                chosen.map(|(index, it)| (index, it.1.clone())).collect();
            let expected = |needed| (set.count_ones() >= needed).then(|| whole.clone());
            assert_eq!(
                assemble(&chunk, geometry, &fragments),
                expected(4),
                "{set:b}"
            );
            let wrong = fragments.values_mut().next().unwrap();
            *wrong = vec![0; wrong.len()].into();
            assert_eq!(
                assemble(&chunk, geometry, &fragments),
                expected(5),
                "{set:b}"
            );
        }
    }
}
