//! Decrypts a range of a chunk that has arrived in several buffers. A chunk is encrypted in fixed-size blocks, called frames.
//! Only a frame that is split between buffers has to be copied.

use bytes::{Bytes, BytesMut};
use ringfort_types::data_key::DataKey;
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::{FRAME_BYTES, sealed_len};
use ringfort_wire::seal::open_chunk;
use std::ops::Range;

const SEALED_FRAME: usize = sealed_len(FRAME_BYTES) as usize;

/// Decrypts `parts`, and returns bytes `range` of the chunk's plaintext.
///
/// Together, the parts must be exactly the frames (blocks of ciphertext) that cover `range`. Returns `None` if they are not, or
/// if a frame is damaged.
pub(crate) fn open_parts(
    key: &DataKey,
    chunk: &ChunkRef,
    range: &Range<u32>,
    parts: Vec<Bytes>,
) -> Option<Vec<Bytes>> {
    let mut plain = Vec::new();
    let mut start = range.start;
    for run in cut_between_frames(parts) {
        let frames = u32::try_from(run.len().div_ceil(SEALED_FRAME)).ok()?;
        let end = range.end.min((start / FRAME_BYTES + frames) * FRAME_BYTES);
        plain.push(open_chunk(key, chunk, &(start..end), run).ok()?);
        start = end;
    }
    (start == range.end).then_some(plain)
}

/// Regroups the bytes of `parts` so that no frame is split between two buffers.
fn cut_between_frames(parts: Vec<Bytes>) -> Vec<Bytes> {
    let mut runs = Vec::new();
    let mut spanning = BytesMut::new();
    let mut parts = parts.into_iter().peekable();
    while let Some(mut part) = parts.next() {
        if !spanning.is_empty() {
            spanning
                .extend_from_slice(&part.split_to(part.len().min(SEALED_FRAME - spanning.len())));
            if spanning.len() == SEALED_FRAME {
                runs.push(std::mem::take(&mut spanning).freeze());
            }
        }
        if parts.peek().is_some() {
            spanning.extend_from_slice(&part.split_off(part.len() - part.len() % SEALED_FRAME));
        }
        runs.push(part);
    }
    runs.push(spanning.freeze());
    runs.retain(|run| !run.is_empty());
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::id::ChunkId;
    use ringfort_wire::seal::ChunkSealer;

    #[test]
    fn parts_of_any_length_open_unless_one_is_missing() {
        let (key, mut plain) = (DataKey::new([7; 32]), vec![0; 300_000]);
        blake3::Hasher::new().finalize_xof().fill(&mut plain);
        let mut sealer = ChunkSealer::new(&key, [1; 16], plain.len());
        sealer.push(&plain);
        let (stored, digest, _) = sealer.finish();
        let chunk = ChunkRef {
            id: ChunkId([0; 16]),
            len: sealed_len(300_000),
            digest,
        };
        for range in [
            0..300_000,
            65_535..65_537,
            70_000..262_144,
            299_999..300_000,
        ] {
            let frames = chunk.frames_of(&range);
            let frames = &stored[frames.start as usize..frames.end as usize];
            for len in [5_000, SEALED_FRAME - 1, SEALED_FRAME, 140_000, 400_000] {
                let mut parts: Vec<_> = frames.chunks(len).map(Bytes::copy_from_slice).collect();
                let opened = open_parts(&key, &chunk, &range, parts.clone()).unwrap();
                assert!(opened.concat() == plain[range.start as usize..range.end as usize]);
                parts.pop();
                assert!(open_parts(&key, &chunk, &range, parts).is_none());
            }
        }
    }
}
