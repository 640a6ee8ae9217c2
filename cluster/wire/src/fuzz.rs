//! Fuzzing of what other processes send. The target for messages is in `message/tests.rs`, beside the samples that it uses.
#![allow(clippy::unwrap_used, reason = "test code")]

use crate::authority::{Authority, request_key_digest};
use crate::compression::{BLOCK_BYTES_MAX, BlockTable, PackOptions, UnpackError, pack, unpack};
use crate::frame::{Frame, FrameType, HEADER_BYTES, Header, Label, PAYLOAD_MAX_BYTES, body_max};
use crate::glance::object_summary;
use crate::hello::{Hello, Welcome, judge};
use crate::identity::{Name, NodeKey};
use crate::message::{Role, decode, encode};
use bytes::Bytes;
use ringfort_fuzz::fuzz;
use ringfort_fuzz::random::Random;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{ClusterId, Era, NodeId};
use ringfort_ring::level::Level;
use ringfort_types::access_list::{AccessList, access_list, set_access_list};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead, PartState};
use ringfort_types::{labels, locks};
use std::collections::HashSet;

const CLUSTER: ClusterId = ClusterId([1; 16]);
const NODE: NodeId = NodeId([2; 16]);

#[test]
fn fuzz_frames() {
    let frame = Frame::new(
        Label::plain(FrameType::Request, Era(1)),
        b"body",
        Bytes::new(),
    );
    fuzz("frames", &[frame.unwrap().head], |input| {
        let (head, body) = input.split_first_chunk::<HEADER_BYTES>().ok_or(None)?;
        // A sender can compute the checksum of any header.
        let mut head = *head;
        let (fields, checksum) = head.split_last_chunk_mut().unwrap();
        *checksum = crc32c::crc32c(fields).to_le_bytes();
        let header = Header::decode(&head)?;
        assert!(
            header.body_len <= body_max(header.kind) && header.payload_len <= PAYLOAD_MAX_BYTES
        );
        header.check(body, &[]).map_err(Some)
    });
}

#[test]
fn fuzz_greetings() {
    let hello = Hello {
        protocol_min: 1,
        protocol_max: 1,
        cluster: None,
        sender: NODE,
        role: Role::Gateway,
        lane: 1,
        extensions: vec![(1, vec![1, 1, 1])],
    };
    fuzz("greetings", &[encode(&hello)], |input| {
        let _ = decode::<Welcome>(input);
        decode::<Hello>(input).map(|hello| judge(&hello, None, CLUSTER, Level::NEWEST))
    });
}

#[test]
fn fuzz_joining() {
    let request = NodeKey::generate().unwrap().signing_request().unwrap();
    fuzz("certificate requests", &[&request], request_key_digest);
    let certificate = Authority::create(CLUSTER)
        .unwrap()
        .issue(&request, NODE, Role::Gateway);
    fuzz("certificates", &[certificate.unwrap()], |input| {
        Name::of_certificate(&input.into()).ok_or(())
    });
}

/// Listings have a decoder of their own, which must agree with the full one.
#[test]
fn fuzz_key_states() {
    let mut extensions = Default::default();
    labels::set_tags(&mut extensions, &vec![("a".to_owned(), "b".to_owned())]);
    set_access_list(&mut extensions, &AccessList::private("guests"), "root");
    let head = ObjectHead {
        version: Ballot::ZERO,
        owner: BodyOwner::Upload(UploadId([1; 16])),
        modified_ms: 1,
        size: 2,
        etag: "etag".to_owned(),
        headers: vec![("content-type".to_owned(), "a/b".to_owned())],
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions,
    };
    let state = KeyState {
        head: Some(Box::new(head)),
        ..KeyState::default()
    };
    fuzz(
        "key states",
        &[state.encode(), KeyState::default().encode()],
        |input| {
            let _ = (PartState::decode(input), BodyList::decode(input));
            let summary = object_summary(input);
            KeyState::decode(input).map(|state| {
                let _ = state.versions();
                assert_eq!(
                    summary.unwrap().map(|it| it.size),
                    state.head.as_ref().map(|it| it.size)
                );
                if let Some(head) = &state.head {
                    let more = &head.extensions;
                    let _ = (labels::tags(more), access_list(more), locks::lock(more));
                }
            })
        },
    );
}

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
