#![allow(clippy::unwrap_used, reason = "test code")]

mod fuzz;

use super::*;
use crate::seal::{ChunkSealer, matches_digest};
use ringfort_types::data_key::DataKey;
use ringfort_types::fragment::FragmentSeal;
use ringfort_types::sealed::ChunkSeal;

const BLOCK: usize = 1_000;
const SMALL: PackOptions = PackOptions {
    block_bytes: 1_000,
    bytes_min: 200,
};

fn noise(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

/// Shrinks to about half, and no two blocks are alike.
fn text(len: usize) -> Vec<u8> {
    hex::encode(noise(len)).as_bytes()[..len].to_vec()
}

fn read(packed: &[u8], plain_len: usize, range: Range<usize>) -> Result<Vec<u8>, UnpackError> {
    let range = range.start as u64..range.end as u64;
    let blocks = unpack(Bytes::copy_from_slice(packed), plain_len as u64, range)?;
    Ok(blocks.collect::<Result<Vec<_>, _>>()?.concat())
}

/// Packed bytes with a consistent table, whatever the blocks hold.
fn assemble(block_bytes: u32, blocks: &[&[u8]]) -> Vec<u8> {
    let lengths = blocks.iter().map(|it| u32::try_from(it.len()).unwrap());
    let table = [block_bytes].into_iter().chain(lengths);
    let table = table.flat_map(u32::to_le_bytes);
    table.chain(blocks.concat()).collect()
}

#[test]
fn every_range_around_the_edges_of_blocks_unpacks() {
    let edges = [0, 1, 999, 1_000, 1_001, 1_999, 2_000, 2_001, 3_000];
    for len in &edges[2..] {
        let plain = text(*len);
        let packed = pack(&plain, SMALL).unwrap();
        for range in edges.iter().flat_map(|start| edges.map(|end| *start..end)) {
            let expected = plain.get(range.clone()).ok_or(&UnpackError::Range);
            let found = read(&packed, *len, range.clone());
            assert_eq!(found.as_deref(), expected, "{range:?} of {len}");
        }
    }
}

#[test]
fn a_range_needs_only_its_own_blocks() {
    let plain = text(4 * BLOCK);
    let packed = pack(&plain, SMALL).unwrap();
    let table = BlockTable::parse(&packed[..20], 4_000, packed.len().try_into().unwrap()).unwrap();
    let own = table.locate(&(1_000..2_000)).unwrap();
    assert_eq!(table.locate(&(1_500..1_501)), Ok(own.clone()));
    let own = packed.slice(own.start as usize..own.end as usize);
    assert_eq!(own, pack_block(&plain[1_000..2_000]));
    let found = Vec::from_iter(table.unpack(1_500..1_501, own));
    assert_eq!(found, [Ok(Bytes::copy_from_slice(&plain[1_500..1_501]))]);
}

#[test]
fn the_first_block_decides_and_must_save_an_eighth() {
    let zeros_then_noise = |zeros| [vec![0; zeros], noise(BLOCK - zeros)].concat();
    for (plain, is_packed) in [
        (vec![], false),
        (vec![0; 199], false),
        (vec![0; 200], true),
        (zeros_then_noise(100), false),
        (zeros_then_noise(200), true),
        ([noise(BLOCK), vec![0; 9 * BLOCK]].concat(), false),
    ] {
        assert_eq!(pack(&plain, SMALL).is_some(), is_packed, "{}", plain.len());
    }
}

#[test]
fn a_chunk_whose_later_blocks_all_grow_stays_within_its_limit() {
    let len = ChunkRef::PLAIN_MAX_BYTES as usize;
    let mut plain = noise(len);
    let options = PackOptions::default();
    let block = options.block_bytes as usize;
    plain[block / 2..][..block / 7].fill(0);
    let packed = pack(&plain, options).unwrap();
    assert!((len - block / 7..len - block / 9).contains(&packed.len()));
    assert!(read(&packed, len, 0..len).unwrap() == plain);

    // Small blocks can outgrow what the first one has saved.
    let plain = [vec![0; 200], noise(100 * BLOCK)].concat();
    let packed = pack(&plain, SMALL).unwrap();
    assert!(packed.len() > plain.len());
    assert!(read(&packed, plain.len(), 0..plain.len()).unwrap() == plain);
}

#[test]
fn no_changed_bit_or_length_gives_wrong_bytes() {
    let plain = text(2 * BLOCK + 10);
    let (len, packed) = (plain.len(), pack(&plain, SMALL).unwrap());
    for bit in 0..packed.len() * 8 {
        let mut changed = packed.to_vec();
        changed[bit / 8] ^= 1 << (bit % 8);
        // zstd ignores a few bits.
        if let Ok(found) = read(&changed, len, 0..len) {
            assert!(found == plain, "bit {bit}");
        }
    }
    for end in 0..packed.len() {
        assert_eq!(read(&packed[..end], len, 0..1), Err(UnpackError::Table));
    }
    for stated in [1, 2 * BLOCK, len - 1, len + 1, 3 * BLOCK + 1] {
        assert!(read(&packed, stated, 0..stated).is_err(), "{stated}");
    }
}

#[test]
fn hostile_tables_are_refused() {
    let block = pack_block(&text(BLOCK));
    let numbers = |numbers: &[u32]| Vec::from_iter(numbers.iter().flat_map(|it| it.to_le_bytes()));
    let chunk_max = ChunkRef::PLAIN_MAX_BYTES as usize;
    for (what, packed, plain_len) in [
        ("empty blocks", assemble(0, &[&block]), BLOCK),
        (
            "huge blocks",
            assemble(BLOCK_BYTES_MAX + 1, &[&block]),
            BLOCK,
        ),
        (
            "a block too many",
            assemble(1_000, &[&block, &block]),
            BLOCK,
        ),
        ("a long block", assemble(1_000, &[&noise(2 * BLOCK)]), BLOCK),
        (
            "a sum that wraps",
            numbers(&[1_000, u32::MAX, 1]),
            2 * BLOCK,
        ),
        ("a long table", assemble(1, &vec![&[][..]; 16_384]), 16_384),
        ("no plaintext", assemble(1_000, &[]), 0),
        (
            "more than a chunk",
            assemble(BLOCK_BYTES_MAX, &[&block[..]; 17]),
            chunk_max + 1,
        ),
    ] {
        assert_eq!(
            read(&packed, plain_len, 0..0),
            Err(UnpackError::Table),
            "{what}"
        );
    }
}

#[test]
fn hostile_blocks_are_refused_and_end_the_read() {
    let plain = text(BLOCK);
    let good = pack_block(&plain);
    let halves = [pack_block(&plain[..500]), pack_block(&plain[500..])];
    for (what, bad) in [
        ("a bomb", pack_block(&vec![0; 16 << 20]).to_vec()),
        ("a byte more", pack_block(&text(BLOCK + 1)).to_vec()),
        ("a byte less", pack_block(&plain[1..]).to_vec()),
        ("no checksum", zstd::bulk::compress(&plain, LEVEL).unwrap()),
        ("two frames", halves.concat()),
        ("nothing", Vec::new()),
    ] {
        let packed = assemble(1_000, &[&good, &bad, &good]);
        let found = Vec::from_iter(unpack(packed.into(), 3_000, 0..3_000).unwrap());
        assert_eq!(
            found,
            [Ok(plain.clone().into()), Err(UnpackError::Block)],
            "{what}"
        );
    }
}

#[test]
fn only_a_marked_salt_makes_a_digest_that_of_a_compressed_chunk() {
    let packed = pack(&text(3 * BLOCK), SMALL).unwrap();
    let mut sealer = ChunkSealer::compressed(&DataKey::new([7; 32]), [1; 16], packed.len(), 3_000);
    sealer.push(&packed);
    let len = sealer.stored_len();
    let (stored, digest, _) = sealer.finish();
    assert!(matches_digest(&digest, &stored));
    assert_eq!(
        digest[..16],
        *b"\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01zst"
    );
    assert_eq!(digest[28..], [0xb8, 0x0b, 0, 1]);
    let seal = ChunkSeal::parse(&digest, len).unwrap();
    assert_eq!((seal.is_compressed, seal.plain_len), (true, 3_000));
    assert_eq!(FragmentSeal::parse(&digest, len), None);
    for at in 13..16 {
        let mut unmarked = digest;
        unmarked[at] ^= 1;
        assert_eq!(ChunkSeal::parse(&unmarked, len), None);
    }
}
