//! Locks as they are stored, and what they keep from being written.

use super::*;
use crate::id::UploadId;
use crate::manifest::{BodyOwner, BodyPlace, ObjectHead};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::lock::Retention;
use ringfort_ring::register::versions::{Version, Versions};

const END: u64 = 1_000_000;

fn id(ms: u64) -> Ballot {
    Ballot::last_at(Timestamp::from_ms(ms))
}

fn compliance(until_ms: u64) -> Lock {
    Lock {
        retention: Some(Retention {
            mode: Mode::Compliance,
            until_ms,
        }),
        legal_hold: None,
    }
}

fn head(ms: u64, lock: &Lock) -> Box<ObjectHead> {
    let mut extensions = Extensions::new();
    set_lock(&mut extensions, lock);
    Box::new(ObjectHead {
        version: id(ms),
        owner: BodyOwner::Upload(UploadId([0; 16])),
        modified_ms: ms,
        size: 0,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions,
    })
}

/// A key whose newest version was made at `ms`, with a lock, over one that was made before.
fn key(ms: u64, lock: &Lock) -> KeyState {
    let mut state = KeyState {
        head: Some(head(ms, lock)),
        ..KeyState::default()
    };
    let version = |ms| Version {
        id: id(ms),
        is_null: false,
        made_ms: ms,
    };
    state.set_versions(Versions::default().put(version(ms)).next);
    state
}

fn without_newest(state: &KeyState) -> KeyState {
    let mut next = state.clone();
    next.head = None;
    let newest = state
        .versions()
        .newest
        .map_or(Ballot::ZERO, |newest| newest.id);
    next.set_versions(state.versions().remove(newest, None).next);
    next
}

/// What is on disks stays readable: the bytes are fixed here.
#[test]
fn locks_have_these_bytes() {
    let mut extensions = Extensions::new();
    let lock = Lock {
        legal_hold: Some(true),
        ..compliance(300)
    };
    set_lock(&mut extensions, &lock);
    assert_eq!(
        extensions,
        vec![(0x0105, vec![1, 0xac, 0x02]), (0x0106, vec![1])].into()
    );
    assert_eq!(super::lock(&extensions), lock);
    set_lock(&mut extensions, &Lock::default());
    assert_eq!(*extensions, []);

    let default = DefaultRetention {
        mode: Mode::Governance,
        period: RetentionPeriod::Years(7),
    };
    let of_bucket = BucketLock {
        default: Some(default),
    };
    set_bucket_lock(&mut extensions, &of_bucket);
    assert_eq!(*extensions, [(0x0107, vec![1, 0, 1, 7])]);
    assert_eq!(bucket_lock(&extensions), Ok(Some(of_bucket)));
    assert_eq!(bucket_lock(&Extensions::new()), Ok(None));

    let mut state = KeyState::default();
    state.wait_until(300);
    assert_eq!(*state.extensions, [(0x0109, vec![0xac, 0x02])]);
}

/// Nobody may take a version whose lock cannot be read for one that has none.
#[test]
fn a_state_whose_lock_does_not_read_back_is_none() {
    let mut state = key(1, &compliance(END));
    assert_eq!(KeyState::decode(&state.encode()), Ok(state.clone()));
    if let Some(head) = &mut state.head {
        head.extensions = vec![(ExtensionTag::RETENTION.tag(), vec![9])].into();
    }
    assert!(matches!(
        KeyState::decode(&state.encode()),
        Err(DecodeError::Malformed(_))
    ));
}

#[test]
fn a_locked_version_stays_whatever_is_written() {
    let before = key(5, &compliance(END));
    let mut on_top = key(6, &Lock::default());
    let newer = before
        .versions()
        .put(on_top.versions().newest.expect("it has one"));
    on_top.set_versions(newer.next);
    assert_eq!(on_top.keep_lock(&before, 0), Ok(()));
    assert_eq!(on_top.not_before_ms(), 0);

    let held = Err(Held::Retention(Mode::Compliance));
    assert_eq!(without_newest(&before).keep_lock(&before, END - 1), held);
    assert_eq!(KeyState::default().keep_lock(&before, END - 1), held);
    assert_eq!(key(5, &compliance(END - 1)).keep_lock(&before, 0), held);
    assert_eq!(key(5, &compliance(END + 1)).keep_lock(&before, 0), Ok(()));
}

/// A replica that has not come to that time refuses the removal, and all that is built on it before it is chosen.
#[test]
fn what_time_has_unlocked_waits_for_it_until_it_is_chosen() {
    let before = key(5, &compliance(END));
    let mut removed = without_newest(&before);
    assert_eq!(removed.keep_lock(&before, END), Ok(()));
    assert_eq!(removed.not_before_ms(), END);

    let mut behind = removed.clone();
    behind.extensions.set(NOT_BEFORE, None);
    assert_eq!(behind.keep_lock(&removed, END), Ok(()));
    assert_eq!(behind.not_before_ms(), END);

    // What follows on the chosen value waits for nothing, and the key can be collected in the end.
    removed.end_wait();
    let mut tidy = removed.clone();
    tidy.set_versions(removed.versions().tidy().next);
    assert_eq!(tidy.keep_lock(&removed, END), Ok(()));
    assert_eq!(*tidy.extensions, []);
}
