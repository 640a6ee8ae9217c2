//! The arithmetic: a systematic Vandermonde code over GF(2^8). No other file knows the library, and the matrix never changes.

use crate::CodingError;
use bytes::Bytes;
use ringfort_ring::code::Code;
use ringfort_wire::buffers::Buffer;
use rusty_erasure::compat::reed_solomon_erasure_matrix;

/// Computes a range of the `wanted` fragments from the same range of k other fragments, which `sources` gives with their indexes.
/// A source that is shorter than the longest is treated as padded with zeros. The caller must verify the result.
///
/// # Errors
/// If there are fewer than k distinct sources, or an index is outside the code.
pub fn reconstruct(
    code: Code,
    sources: &[(u8, Bytes)],
    wanted: &[u8],
) -> Result<Vec<Bytes>, CodingError> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }

    let mut shards: Vec<Option<&[u8]>> = vec![None; code.width()];
    for (index, data) in sources {
        *shards
            .get_mut(usize::from(*index))
            .ok_or(CodingError::NotCoded)? = Some(data);
    }
    let coder = reed_solomon_erasure_matrix(code.k(), code.m())
        .and_then(rusty_erasure::coder)
        .expect("every code has a matrix");
    let is_present: Vec<bool> = shards.iter().map(Option::is_some).collect();
    let wanted: Vec<usize> = wanted.iter().map(|index| usize::from(*index)).collect();
    let plan = coder
        .decode_plan(&is_present, &wanted)
        .map_err(|_| CodingError::TooFewFragments)?;

    // One pass for each distinct length, so that a short source need not be copied to pad it.
    let mut ends: Vec<usize> = sources.iter().map(|(_, data)| data.len()).collect();
    ends.sort_unstable();
    ends.dedup();
    let shortest = ends[0];
    let longest = ends[ends.len() - 1];
    let zeros = vec![0; longest - shortest];
    let mut results: Vec<Buffer> = wanted
        .iter()
        .map(|_| Buffer::to_overwrite(longest))
        .collect();
    let mut start = 0;
    for end in ends.into_iter().filter(|end| *end > 0) {
        let inputs: Vec<Option<&[u8]>> = shards
            .iter()
            .map(|shard| {
                shard.map(|it| it.get(start..end).unwrap_or_else(|| &zeros[..end - start]))
            })
            .collect();
        let mut outputs: Vec<&mut [u8]> =
            results.iter_mut().map(|it| &mut it[start..end]).collect();
        coder
            .recover_with(&plan, &inputs, &mut outputs)
            .expect("the shards fit the plan, and have one length");
        start = end;
    }
    Ok(results.into_iter().map(Buffer::into_unique).collect())
}

/// Checks parity, by decoding the first of `fragments` from the last k and comparing them. `fragments` must hold the same range
/// of distinct fragments, ordered by index, so that all parity among them is used. Returns `None` if there are no more than k.
pub fn parity_decodes(code: Code, fragments: &[(u8, Bytes)]) -> Option<bool> {
    let spare = fragments.len().checked_sub(code.k()).filter(|it| *it > 0)?;
    let (others, sources) = fragments.split_at(spare);
    let wanted: Vec<u8> = others.iter().map(|(index, _)| *index).collect();
    let decoded = reconstruct(code, sources, &wanted).ok()?;
    let mut pairs = decoded.iter().zip(others);
    Some(pairs.all(|(decoded, (_, stored))| {
        let padding = decoded.strip_prefix(&stored[..]);
        padding.is_some_and(|it| it.iter().all(|byte| *byte == 0))
    }))
}
