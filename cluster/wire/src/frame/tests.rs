//! The bytes of a frame, its limits and its checksums.

use super::*;
use proptest::prelude::*;

fn header_of(frame: &Frame) -> [u8; HEADER_BYTES] {
    frame.head[..HEADER_BYTES].try_into().unwrap()
}

fn with_new_checksum(mut header: [u8; HEADER_BYTES]) -> [u8; HEADER_BYTES] {
    let crc = crc32c::crc32c(&header[..HEADER_CRC_AT]);
    header[HEADER_CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    header
}

fn label() -> Label {
    Label {
        frame_type: FrameType::Request,
        kind: 0x0102,
        id: 3,
        deadline_ms: 4,
        era: Era(5),
    }
}

#[test]
fn the_bytes_of_a_frame_stay_what_they_were_in_the_first_release() {
    let frame = Frame::new(label(), b"body", Bytes::from_static(b"payload")).unwrap();
    assert_eq!(
        hex::encode(&frame.head),
        "52465701020103000300000000000000040000000500000004000000070000003fdcce654242071d626f6479"
    );
}

#[test]
fn only_long_chunks_go_without_a_checksum() {
    let damaged = |kind: u16, len: usize| {
        let label = Label { kind, ..label() };
        let frame = Frame::new(label, b"body", vec![7; len].into()).unwrap();
        let header = Header::decode(&header_of(&frame)).unwrap();
        let check = |payload: &[u8]| header.check(b"body", payload).is_ok();
        let mut payload = vec![7; len];
        let was_whole = check(&payload);
        payload[len / 2] = 8;
        (
            was_whole,
            check(&payload),
            header.check(b"bodY", &[7]).is_ok(),
        )
    };
    let (short, long) = (SUMMED_MAX_BYTES, SUMMED_MAX_BYTES + 1);
    assert_eq!(damaged(10, short), (true, false, false));
    assert_eq!(damaged(10, long), (true, true, false));
    // Rows that repair fetches come with many small bodies.
    assert_eq!(damaged(35, long), (true, false, false));
}

#[test]
fn type_numbers_are_never_used_again() {
    let numbers: Vec<u8> = (0..=u8::MAX)
        .filter_map(FrameType::from_repr)
        .map(FrameType::number)
        .collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(FrameType::from_repr(0), None);
    assert_eq!(FrameType::from_repr(9), None);
}

#[test]
fn a_length_above_the_limit_is_refused_on_both_sides() {
    let long = vec![0; BODY_MAX_BYTES as usize + 1];
    assert_eq!(
        Frame::new(label(), &long, Bytes::new()),
        Err(FrameError::BodyTooLong(BODY_MAX_BYTES + 1))
    );
    let long = Bytes::from(vec![0; PAYLOAD_MAX_BYTES as usize + 1]);
    assert_eq!(
        Frame::new(label(), &[], long),
        Err(FrameError::PayloadTooLong(PAYLOAD_MAX_BYTES + 1))
    );
    // A whole layout is longer.
    let of_layout = Label {
        kind: 25,
        ..label()
    };
    let long = vec![0; BODY_MAX_BYTES as usize + 1];
    let frame = Frame::new(of_layout, &long, Bytes::new()).unwrap();
    assert!(Header::decode(&header_of(&frame)).is_ok());
    let long = vec![0; LAYOUT_BODY_MAX_BYTES as usize + 1];
    assert!(Frame::new(of_layout, &long, Bytes::new()).is_err());
    let good = header_of(&Frame::bare(label()));
    for (at, error) in [
        (BODY_LEN_AT, FrameError::BodyTooLong(u32::MAX)),
        (PAYLOAD_LEN_AT, FrameError::PayloadTooLong(u32::MAX)),
    ] {
        let mut bad = good;
        bad[at..at + 4].copy_from_slice(&[0xff; 4]);
        assert_eq!(Header::decode(&bad), Err(FrameError::HeaderChecksum));
        assert_eq!(Header::decode(&with_new_checksum(bad)), Err(error));
    }
}

#[test]
fn an_unknown_version_or_type_is_named() {
    let good = header_of(&Frame::bare(label()));
    let mut newer = good;
    newer[VERSION_AT] = 2;
    assert_eq!(Header::decode(&newer), Err(FrameError::Version(2)));
    let mut other = good;
    other[TYPE_AT] = 99;
    assert_eq!(
        Header::decode(&with_new_checksum(other)),
        Err(FrameError::Type(99))
    );
    let mut foreign = good;
    foreign[..3].copy_from_slice(b"GET");
    assert_eq!(Header::decode(&foreign), Err(FrameError::Magic));
}

proptest! {
    #[test]
    fn a_frame_reads_back(
        number in 1_u8..=8, kind: u16, id: u64, deadline_ms: u32, era: u32,
        body in proptest::collection::vec(any::<u8>(), 0..300),
        payload in proptest::collection::vec(any::<u8>(), 0..300),
    ) {
        let label = Label {
            frame_type: FrameType::from_repr(number).unwrap(), kind, id, deadline_ms, era: Era(era),
        };
        let frame = Frame::new(label, &body, payload.clone().into()).unwrap();
        let header = Header::decode(&header_of(&frame)).unwrap();
        prop_assert_eq!(header.frame_type, label.frame_type);
        prop_assert_eq!((header.kind, header.id), (kind, id));
        prop_assert_eq!((header.deadline_ms, header.era), (deadline_ms, Era(era)));
        prop_assert_eq!(header.body_len as usize, body.len());
        prop_assert_eq!(header.payload_len as usize, payload.len());
        prop_assert_eq!(&frame.head[HEADER_BYTES..], &body[..]);
        prop_assert_eq!(header.check(&body, &payload), Ok(()));
    }

    #[test]
    fn one_flipped_bit_is_noticed(bit in 0_usize..(HEADER_BYTES + 5 + 7) * 8) {
        let frame = Frame::new(label(), b"abcde", Bytes::from_static(b"fghijkl")).unwrap();
        let mut bytes = [&frame.head[..], &frame.payload[..]].concat();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let noticed = match Header::decode(bytes[..HEADER_BYTES].try_into().unwrap()) {
            Err(_) => true,
            Ok(header) => header.check(&bytes[HEADER_BYTES..HEADER_BYTES + 5], &bytes[HEADER_BYTES + 5..]).is_err(),
        };
        prop_assert!(noticed);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes: [u8; 32], tail: [u8; 8], has_checksum: bool) {
        let mut header = [0; HEADER_BYTES];
        header[..32].copy_from_slice(&bytes);
        header[32..].copy_from_slice(&tail);
        if has_checksum {
            header[..3].copy_from_slice(&MAGIC);
            header[VERSION_AT] = VERSION;
            header = with_new_checksum(header);
        }
        if let Ok(header) = Header::decode(&header) {
            prop_assert!(header.body_len <= LAYOUT_BODY_MAX_BYTES && header.payload_len <= PAYLOAD_MAX_BYTES);
        }
    }
}
