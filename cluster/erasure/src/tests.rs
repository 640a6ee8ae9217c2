use super::*;
use ringfort_ring::piece::Piece;
use ringfort_types::data_key::DataKey;

fn code(text: &str) -> Code {
    text.parse().unwrap()
}

/// Seals `len` zeros. With a `len` of 100,000, this is the example in docs/internals/formats.md.
fn sealer(len: usize) -> ChunkSealer {
    let mut sealer = ChunkSealer::new(&DataKey::new([7; 32]), [1; 16], len);
    sealer.push(&vec![0; len]);
    sealer
}

fn coded(code: Code, len: usize) -> (ChunkRef, Bytes, Vec<Fragment>) {
    let id = ChunkId(PieceId::new([9; 16], 0, Piece::Whole).to_bytes());
    finish_and_encode(code, id, sealer(len)).unwrap()
}

fn flipped(data: &Bytes) -> Bytes {
    let mut bytes = data.to_vec();
    bytes[data.len() - 1] ^= 1;
    bytes.into()
}

#[test]
fn every_loss_of_m_fragments_is_rebuilt_and_one_more_is_an_error() {
    for code in ["2+1", "4+2", "8+3", "12+4"].map(code) {
        let (_, _, all) = coded(code, 65_543);
        for lost in (0_u32..1 << code.width()).filter(|it| it.count_ones() as usize == code.m()) {
            let (gone, left): (Vec<u8>, Vec<u8>) =
                code.indexes().partition(|it| lost >> it & 1 == 1);
            let left: Vec<_> = left
                .iter()
                .map(|it| all[usize::from(*it)].clone())
                .collect();
            assert!(rebuild(code, gone[0], &left).unwrap() == all[usize::from(gone[0])]);
            assert_eq!(
                rebuild(code, gone[0], &left[1..]).err(),
                Some(CodingError::TooFewFragments)
            );
        }
    }
}

#[test]
fn a_whole_copy_gives_the_same_fragments_whichever_way_it_was_sealed() {
    let (chunk, data, fragments) = coded(code("4+2"), 100_000);
    assert_eq!(fragments[0].1.as_ptr(), data.as_ptr());
    let of_another_code = coded(code("8+3"), 100_000).0.digest;
    for digest in [chunk.digest, of_another_code, sealer(100_000).finish().1] {
        let chunk = ChunkRef { digest, ..chunk };
        assert!(encode(code("4+2"), &chunk, &data).unwrap() == fragments);
        assert_eq!(
            encode(code("4+2"), &chunk, &flipped(&data)).err(),
            Some(CodingError::Mismatch)
        );
    }
}

#[test]
fn damaged_repeated_and_foreign_fragments_do_not_count() {
    let code = code("2+1");
    let (all, foreign) = (coded(code, 70_000).2, coded(code, 70_001).2);
    let damaged = (all[1].0, flipped(&all[1].1));
    let mut given = vec![foreign[1].clone(), damaged, all[2].clone(), all[2].clone()];
    assert_eq!(
        rebuild(code, 0, &given).err(),
        Some(CodingError::TooFewFragments)
    );
    given.push(all[1].clone());
    assert!(rebuild(code, 0, &given).unwrap() == all[0]);
}

#[test]
fn a_wrong_fragment_with_a_valid_mac_does_not_spread() {
    let (_, _, mut all) = coded(code("2+1"), 70_000);
    let (fragment, data) = &mut all[2];
    let mut seal = FragmentSeal::parse(&fragment.digest, fragment.len).unwrap();
    *data = flipped(data);
    seal.mac = mac(&seal.stripe.mac_key(2), data);
    fragment.digest = seal.to_digest();
    assert_eq!(
        rebuild(code("2+1"), 0, &all[1..]).err(),
        Some(CodingError::Mismatch)
    );
}

#[test]
fn the_formats_page_has_the_right_vectors() {
    let page = include_str!("../../../docs/internals/formats.md");
    for code in ["2+1", "4+2", "8+3", "12+4"].map(code) {
        let data: Vec<_> = (0..)
            .take(code.k())
            .map(|it| (it, Bytes::from(vec![it + 1])))
            .collect();
        let wanted: Vec<u8> = code.indexes().skip(code.k()).collect();
        let parity = hex::encode(reconstruct(code, &data, &wanted).unwrap().concat());
        assert!(
            page.contains(&format!("| {code} | `{parity}` |")),
            "{code}: {parity}"
        );
    }
    let (chunk, _, fragments) = coded(code("2+1"), 100_000);
    for piece in fragments.iter().map(|it| it.0).chain([chunk]) {
        assert!(page.contains(&hex::encode(piece.digest)), "{piece:?}");
    }
}

#[test]
fn the_self_test_passes() {
    assert_eq!(self_test(), Ok(()));
}

/// Multiplication in GF(2⁸), bit by bit.
fn product(mut one: u8, other: u8) -> u8 {
    let mut sum = 0;
    for bit in 0..8 {
        sum ^= one * (other >> bit & 1);
        one = (one << 1) ^ (0x1d * (one >> 7));
    }
    sum
}

/// Computes fragment `at` without the library, as docs/internals/formats.md defines it: the polynomial through the data
/// fragments, evaluated at `at`.
fn interpolated(data: &[(u8, Bytes)], at: u8) -> Vec<u8> {
    let inverse = |of| (1..=u8::MAX).find(|it| product(of, *it) == 1).unwrap();
    let mut sums = vec![0; data[0].1.len()];
    for (index, bytes) in data {
        let others = data.iter().map(|it| it.0).filter(|it| it != index);
        let (above, below) = others.fold((1, 1), |(above, below), other| {
            (product(above, at ^ other), product(below, index ^ other))
        });
        let factor = product(above, inverse(below));
        for (sum, byte) in sums.iter_mut().zip(bytes) {
            *sum ^= product(factor, *byte);
        }
    }
    sums
}

#[test]
fn every_code_agrees_with_a_second_implementation() {
    for code in Code::all() {
        let noise = |index: u8| {
            let mut bytes = vec![0; 259 + code.width()];
            let mut hasher = blake3::Hasher::new();
            hasher.update(&[index]).finalize_xof().fill(&mut bytes);
            (index, Bytes::from(bytes))
        };
        let data: Vec<_> = code.indexes().take(code.k()).map(noise).collect();
        let wanted: Vec<u8> = code.indexes().skip(code.k()).collect();
        let expected: Vec<_> = wanted.iter().map(|it| interpolated(&data, *it)).collect();
        assert!(
            reconstruct(code, &data, &wanted).unwrap() == expected,
            "{code}"
        );
    }
}

#[test]
fn any_wrong_fragment_fails_to_decode_while_one_is_spare() {
    let code = code("4+2");
    let fragments = coded(code, 70_001).2.into_iter().map(|it| it.1);
    let all: Vec<_> = code.indexes().zip(fragments).collect();
    for absent in 0..=all.len() {
        let mut present = all.clone();
        present.retain(|it| usize::from(it.0) != absent);
        assert_eq!(parity_decodes(code, &present), Some(true));
        assert_eq!(parity_decodes(code, &present[..4]), None);
        for wrong in 0..present.len() {
            let mut present = present.clone();
            present[wrong].1 = flipped(&present[wrong].1);
            assert_eq!(parity_decodes(code, &present), Some(false));
        }
    }
}
