//! Fuzzing of what other processes send. The target for messages is in `message/tests.rs`, beside the samples that it uses.
#![allow(clippy::unwrap_used, reason = "test code")]

use crate::authority::{Authority, request_key_digest};
use crate::frame::{Frame, FrameType, HEADER_BYTES, Header, Label, PAYLOAD_MAX_BYTES, body_max};
use crate::glance::object_summary;
use crate::hello::{Hello, Welcome, judge};
use crate::identity::{Name, NodeKey};
use crate::message::{Role, decode, encode};
use bytes::Bytes;
use ringfort_fuzz::fuzz;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{ClusterId, Era, NodeId};
use ringfort_ring::level::Level;
use ringfort_types::access_list::{AccessList, access_list, set_access_list};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead, PartState};
use ringfort_types::{labels, locks};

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
