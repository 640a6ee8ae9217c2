//! Tests of the states: what they remember, what reads back, and what is refused.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::form::level_of;
use ringfort_ring::level::Level;

/// The first release reads version 1 alone. It would carry an extension on that it does not know, collect the chunks that
/// only this names, and write over an object that it locks.
#[test]
fn a_state_with_a_later_form_is_refused_by_whoever_does_not_know_it() {
    const FORM: ExtensionTag = ExtensionTag::new(Level(1), 0xff);
    let later = || vec![(FORM.tag(), vec![1])];
    let upload = OpenUpload {
        id: UploadId([1; 16]),
        initiated_ms: 0,
        initiator: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksum: None,
        extensions: Extensions::new(),
    };
    let head = ObjectHead {
        version: Ballot::ZERO,
        owner: BodyOwner::Upload(UploadId([1; 16])),
        modified_ms: 0,
        size: 0,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions: Extensions::new(),
    };
    let plain = KeyState {
        head: Some(Box::new(head)),
        uploads: vec![upload],
        extensions: vec![(0xff, vec![1])].into(),
        ..KeyState::default()
    };
    assert_eq!(plain.encode()[0], 1);
    assert_eq!(level_of(&plain.encode()), Some(Level::FIRST));
    assert_eq!(KeyState::decode(&plain.encode()), Ok(plain.clone()));
    let places: [fn(&mut KeyState) -> &mut Extensions; 3] = [
        |state| &mut state.extensions,
        |state| &mut state.uploads[0].extensions,
        |state| &mut state.head.as_mut().unwrap().extensions,
    ];
    for place in places {
        let mut state = plain.clone();
        *place(&mut state) = later().into();
        let bytes = state.encode();
        assert_eq!((bytes[0], level_of(&bytes)), (2, Some(Level(1))));
        assert_eq!(KeyState::decode(&bytes), Err(DecodeError::Form(0x01ff)));
        assert_eq!(decode::<KeyState>(&bytes, &[FORM]), Ok(state));
    }
    let part = PartState {
        extensions: later().into(),
        ..PartState::default()
    };
    assert_eq!(part.encode()[0], 2);
    assert_eq!(
        PartState::decode(&part.encode()),
        Err(DecodeError::Form(0x01ff))
    );
}

#[test]
fn a_part_remembers_the_chunks_that_it_replaced() {
    let chunk = |n: u8| ChunkRef {
        id: ChunkId([n; 16]),
        len: 1,
        digest: [n; 32],
    };
    let part = |n: u8| PartHead {
        modified_ms: 0,
        size: 1,
        md5: [0; 16],
        checksums: Vec::new(),
        chunks: vec![chunk(n)],
        extensions: Extensions::new(),
    };
    let mut state = PartState {
        extensions: vec![(9, vec![1])].into(),
        ..PartState::default()
    };
    state.replace(part(1));
    assert_eq!(state.replaced(), []);
    state.replace(part(2));
    state.replace(part(3));
    let mut state = PartState::decode(&state.encode()).unwrap();
    assert_eq!(state.replaced(), [chunk(1), chunk(2)]);
    assert_eq!(state.part, Some(part(3)));
    state.clear();
    assert_eq!((state.replaced(), state.part.clone()), (Vec::new(), None));
    assert_eq!(*state.extensions, [(9, vec![1])]);
    state.replace(PartHead {
        chunks: vec![chunk(4); PartState::REPLACED_MAX + 2],
        ..part(4)
    });
    state.replace(part(5));
    assert_eq!(state.replaced().len(), PartState::REPLACED_MAX);
}

#[test]
fn a_row_goes_only_when_nothing_is_left_to_tell() {
    const NOW_MS: u64 = 10 * EndedUpload::KEPT_MS;
    let ended = |ended_ms| EndedUpload {
        id: UploadId([1; 16]),
        ended_ms,
        how: UploadEnd::Aborted,
    };
    let empty = KeyState::default();
    assert!(empty.is_collectable(NOW_MS));
    let old = KeyState {
        ended: vec![ended(NOW_MS - EndedUpload::KEPT_MS)],
        ..KeyState::default()
    };
    assert!(old.is_collectable(NOW_MS));
    assert!(!old.is_collectable(NOW_MS - 1));
    let carrying = KeyState {
        extensions: vec![(9, vec![])].into(),
        ..KeyState::default()
    };
    assert!(!carrying.is_collectable(NOW_MS));
    let erased = KeyState {
        extensions: vec![(ExtensionTag::FORMER_CURSORS.tag(), vec![])].into(),
        ..KeyState::default()
    };
    assert!(erased.is_collectable(NOW_MS));
    let open = KeyState {
        uploads: vec![OpenUpload {
            id: UploadId([1; 16]),
            initiated_ms: 0,
            initiator: String::new(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksum: None,
            extensions: Extensions::new(),
        }],
        ..KeyState::default()
    };
    assert!(!open.is_collectable(NOW_MS));
    assert!(open.has_open(UploadId([1; 16])) && !open.has_open(UploadId([2; 16])));
    let mut part = PartState::default();
    assert!(part.is_collectable());
    part.replace(PartHead {
        modified_ms: 0,
        size: 0,
        md5: [0; 16],
        checksums: Vec::new(),
        chunks: Vec::new(),
        extensions: Extensions::new(),
    });
    assert!(!part.is_collectable());
    part.clear();
    assert!(part.is_collectable());
}

#[test]
fn a_state_reads_back_and_a_newer_version_is_named() {
    let state = KeyState {
        ended: vec![EndedUpload {
            id: UploadId([1; 16]),
            ended_ms: 7,
            how: UploadEnd::Aborted,
        }],
        extensions: vec![(9, vec![1, 2])].into(),
        ..KeyState::default()
    };
    let bytes = state.encode();
    assert_eq!(KeyState::decode(&bytes).unwrap(), state);
    assert!(state.is_tombstone());
    let mut newer = bytes.to_vec();
    newer[0] = Level::NEWEST.0 + 2;
    let refusal = DecodeError::Version(newer[0]);
    assert_eq!(KeyState::decode(&newer), Err(refusal));
    assert_eq!(KeyState::decode(&[]), Err(DecodeError::Empty));
    assert!(KeyState::decode(&bytes[..bytes.len() - 1]).is_err());
}
