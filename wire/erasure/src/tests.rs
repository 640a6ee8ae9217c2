use super::*;
use ringfort_ring::piece::Piece;
use ringfort_types::data_key::DataKey;

fn code(text: &str) -> Code {
    text.parse().unwrap()
}

/// The example of the formats page, if `len` is 100,000.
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
    let page = include_str!("../../../docs/reference/formats.md");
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
