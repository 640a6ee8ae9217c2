//! Fuzzes the block table and the decoder, and the round trip of any plaintext.

use crate::compression::{BLOCK_BYTES_MAX, BlockTable, PackOptions, UnpackError, pack, unpack};
use bytes::Bytes;
use ringfort_fuzz::fuzz;
use ringfort_fuzz::random::Random;
use std::collections::HashSet;

/// Plaintexts with their block lengths. Between them, zstd uses raw and repeated blocks, and Huffman and sequence tables.
fn compressible() -> [(Vec<u8>, u32); 4] {
    let mut random = Random::new(1);
    let lines = (0..60).map(|_| format!("GET /photos/{:x} 200 OK\n", random.below(1 << 20)));
    let log = lines.collect::<String>().into_bytes();
    let noise = (0..40).flat_map(|_| random.bits().to_le_bytes());
    let mixed = [&log[..256], &Vec::from_iter(noise), &[7; 300]].concat();
    let long = log[..100].repeat(BLOCK_BYTES_MAX as usize / 100 + 2);
    [
        (log.clone(), BLOCK_BYTES_MAX),
        (log, 400),
        (mixed, 256),
        (long, BLOCK_BYTES_MAX),
    ]
}

fn with_blocks_of(block_bytes: u32) -> PackOptions {
    PackOptions {
        block_bytes,
        bytes_min: 1,
    }
}

/// An input is the plain length, the start and the end of a range, and then the packed bytes.
#[test]
fn fuzz_compressed_blocks() {
    let bodies = compressible();
    let written: HashSet<&[u8]> = bodies
        .iter()
        .flat_map(|(plain, block_bytes)| plain.chunks(*block_bytes as usize))
        .collect();
    let examples = bodies.each_ref().map(|(plain, block_bytes)| {
        let len = u32::try_from(plain.len()).unwrap();
        let numbers = [len, len / 3, len - 1].map(u32::to_le_bytes);
        let packed = pack(plain, with_blocks_of(*block_bytes)).unwrap();
        [numbers.as_flattened(), &packed].concat()
    });
    fuzz("compressed blocks", &examples, |input| {
        let (numbers, packed) = input.split_at_checked(12).ok_or(UnpackError::Table)?;
        let [len, start, end] = [0, 1, 2].map(|it| u32::from_le_bytes(numbers.as_chunks().0[it]));
        let read = |start: u32, end: u32| {
            let range = start.into()..end.into();
            let blocks = unpack(Bytes::copy_from_slice(packed), len.into(), range)?;
            blocks.collect::<Result<Vec<_>, _>>()
        };
        // A reader of a range has only the front, and believes the manifest about the rest.
        if let Ok(table) = BlockTable::parse(packed, len, end) {
            let blocks = table.unpack(start.min(len)..len, Bytes::copy_from_slice(packed));
            blocks.for_each(drop);
        }

        let part = read(start, end);
        let whole = read(0, len)?;
        // The fuzzer computes no checksums, so it can only rearrange blocks.
        assert!(whole.iter().all(|block| written.contains(&block[..])));
        let whole = whole.concat();
        assert_eq!(whole.len(), len as usize);
        let due = whole.get(start as usize..end as usize);
        assert!(part.as_ref().ok().map(|it| it.concat()).as_deref() == due);
        part
    });
}

/// Clients choose the plaintext. The first byte of an input chooses the length of its blocks.
#[test]
fn fuzz_compressed_plaintext() {
    let [examples @ .., _] = compressible().map(|(plain, _)| plain);
    fuzz("plaintext to compress", &examples, |plain| {
        let block_bytes = 128 + 8 * u32::from(*plain.first().ok_or(())?);
        let packed = pack(plain, with_blocks_of(block_bytes)).ok_or(())?;
        let len = plain.len() as u64;
        let blocks = unpack(packed, len, 0..len).unwrap();
        assert!(blocks.flat_map(Result::unwrap).eq(plain.iter().copied()));
        Ok::<_, ()>(())
    });
}
