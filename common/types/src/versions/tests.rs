use super::*;
use crate::id::{BucketId, OperationId};
use crate::manifest::{BodyOwner, BodyPlace, ObjectHead};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Incarnation;
use ringfort_ring::placement::{partition_of_key, shard_of};

fn at(ms: u64) -> Ballot {
    Ballot {
        time: Timestamp::from_ms(ms),
        incarnation: Incarnation::from_u128(7),
    }
}

fn state(version: Ballot) -> KeyState {
    KeyState {
        head: Some(Box::new(ObjectHead {
            version,
            owner: BodyOwner::Operation(OperationId {
                id: [1; 16],
                born: Timestamp::ZERO,
            }),
            modified_ms: 0,
            size: 0,
            etag: String::new(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: Vec::new(),
            part_count: 0,
            body: BodyPlace::INLINE,
            extensions: Default::default(),
        })),
        ..KeyState::default()
    }
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::parse(text).expect("a legal key")
}

/// A bucket that never had versions pays nothing for them, and the first release reads it.
#[test]
fn a_lone_null_version_is_stored_as_it_was_before_there_were_versions() {
    let mut lone = state(at(1));
    let newest = lone.versions().newest;
    assert_eq!(
        newest,
        Some(Version {
            id: at(1),
            is_null: true,
            made_ms: 0,
        })
    );
    lone.set_versions(lone.versions());
    assert_eq!(lone, state(at(1)));
    assert_eq!(lone.encode()[0], 1);
    assert!(KeyState::default().versions().is_empty());
}

#[test]
fn what_is_said_of_versions_reads_back_and_older_releases_refuse_it() {
    let mut state = state(at(9));
    let versions = Versions {
        newest: Some(Version {
            id: at(9),
            is_null: false,
            made_ms: 9,
        }),
        null: Some(at(3)),
        removed: Some(at(5)),
    };
    state.set_versions(versions);
    let bytes = state.encode();
    assert_eq!(bytes[0], 2);
    assert_eq!(
        KeyState::decode(&bytes).expect("a state").versions(),
        versions
    );
    // A delete marker is a state without an object that may not go.
    state.head = None;
    state.set_versions(versions);
    assert!(state.is_marked());
    assert!(!state.is_collectable(u64::MAX));
    state.set_versions(Versions::default());
    assert_eq!(state, KeyState::default());
}

#[test]
fn a_state_whose_versions_do_not_read_back_is_refused() {
    let mut garbled = state(at(9));
    garbled
        .extensions
        .set_bytes(ExtensionTag::VERSIONS, Some(vec![9]));
    let read = KeyState::decode(&garbled.encode());
    assert!(matches!(read, Err(DecodeError::Malformed(_))));
}

#[test]
fn rows_follow_their_key_the_newest_first_and_are_where_it_is() {
    let photo = key("photos/1");
    let rows = [
        photo.row_of(at(2_000_000)),
        photo.row_of(at(3)),
        photo.row_of(at(2)),
    ];
    let mut sorted = [
        &[photo.clone(), key("photos/10"), key("photos/1!")][..],
        &rows,
    ]
    .concat();
    sorted.sort();
    assert_eq!(sorted[..4], [&[photo.clone()][..], &rows].concat());
    for row in &rows {
        assert_eq!(row.split().0, "photos/1");
        assert_eq!(row.without_version(), photo);
        assert_eq!(ObjectKey::parse_row(row.as_str()).as_ref(), Some(row));
        let bucket = BucketId([3; 16]).0;
        let place = |key: &ObjectKey| partition_of_key(bucket, key.as_bytes(), 16, 4096);
        assert_eq!(place(row), place(&photo));
        assert_eq!(shard_of(row.as_bytes(), 16), shard_of(photo.as_bytes(), 16));
    }
    assert_eq!(rows[1].split().1, Some(at(3)));
    assert_eq!(photo.split(), ("photos/1", None));
    // As long as a key may be, and its rows are keys all the same.
    let long = key(&"k".repeat(ObjectKey::MAX_BYTES));
    assert!(ObjectKey::parse_row(long.row_of(at(1)).as_str()).is_some());
    for bad in ["", "k\0", "k\0ff", "\0", "k\0zz"] {
        assert_eq!(ObjectKey::parse_row(bad), None, "{bad:?}");
    }
}

/// The null version in front looks like the only one, and the chunks of the other are still its own.
#[test]
fn a_key_with_older_versions_says_so_whatever_is_the_newest() {
    let mut enabled = state(at(5));
    let first = Version {
        id: at(5),
        is_null: false,
        made_ms: 0,
    };
    enabled.set_versions(Versions::default().put(first).next);
    assert!(enabled.has_noted_versions());
    let null = Version {
        id: at(9),
        is_null: true,
        made_ms: 0,
    };
    let mut suspended = enabled.clone();
    suspended.head = state(at(9)).head;
    suspended.set_versions(enabled.versions().put(null).next);
    assert!(suspended.has_noted_versions());
    suspended.head = None;
    suspended.set_versions(Versions::default());
    assert!(!suspended.has_noted_versions());
}

#[test]
fn a_predecessor_belongs_to_one_version_and_goes_with_the_last() {
    let version = |made_ms| Version {
        id: Ballot::last_at(ringfort_ring::hlc::Timestamp::from_ms(made_ms)),
        is_null: false,
        made_ms,
    };
    let mut state = KeyState::default();
    let first = state.predecessor_for(version(1));
    state.set_versions(state.versions().put(version(1)).next);
    state.set_predecessor(Some(first));
    assert_eq!(state.predecessor(), Some(first));
    state.set_versions(state.versions().put(version(2)).next);
    assert_eq!(state.predecessor(), None);
    state.set_versions(Versions::default());
    assert!(state.is_collectable(0));
}
