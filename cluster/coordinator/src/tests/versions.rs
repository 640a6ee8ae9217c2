//! Tests of versioned keys: what must be written before a new version replaces the current one.

use super::clock::rig;
use super::*;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::versions::Predecessor;

impl Rig {
    /// Writes a new version on top of the key's current one.
    pub(super) async fn put_version(&self, body: &'static str) -> Result<Ballot, WriteError> {
        let operation = self.coordinator.operation(None);
        let decide = |seen: Seen<'_, KeyState>| {
            let before = seen
                .state
                .map_or_else(Versions::default, KeyState::versions);
            let change = before.put(Version {
                id: seen.ballot,
                is_null: false,
                made_ms: 1,
            });
            let mut state = KeyState {
                head: Some(Box::new(head(&seen, operation.id, body.len()))),
                ..KeyState::default()
            };
            state.set_versions(change.next);
            state.set_predecessor(Some(Predecessor {
                id: change.keeps,
                replaced_ms: 1,
            }));
            let write: Change<KeyState, ()> = Change::Write {
                state,
                body: InlineBody::New(Bytes::from_static(body.as_bytes())),
                answer: Vec::new(),
            };
            behind_rows(&row("k"), &seen, &change, write)
        };
        let key = row("k");
        let proposed = self.coordinator.propose(BUCKET, &key, &operation, decide);
        match proposed.await? {
            Proposed::Written { ballot, .. } => Ok(ballot),
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn read_at(&self, row: &RowKey) -> (Option<KeyState>, Bytes) {
        let read = self.coordinator.read::<KeyState>(BUCKET, row, true).await;
        let read = read.unwrap();
        (read.state, read.body)
    }
}

pub(super) fn row_of(id: Ballot) -> RowKey {
    RowKey::object(BUCKET.id, row("k").key.row_of(id))
}

#[tokio::test]
async fn the_version_before_goes_to_its_row_whole() {
    let rig = Rig::new();
    let first = rig.put_version("one").await.unwrap();
    let second = rig.put_version("two!").await.unwrap();
    let (state, body) = rig.read_at(&row("k")).await;
    let versions = state.unwrap().versions();
    assert_eq!(versions.newest.map(|newest| newest.id), Some(second));
    assert_eq!(body, "two!");
    let (state, body) = rig.read_at(&row_of(first)).await;
    assert_eq!(state.unwrap().head.unwrap().version, first);
    assert_eq!(body, "one");
    // The newest version gets a row of its own only when it is replaced.
    assert_eq!(rig.read_at(&row_of(second)).await.0, None);
}

/// A gateway whose clock was a day ahead died after copying a version to its own row, but before updating the key. So that row
/// has a far higher ballot than the key. The next write must still succeed in overwriting the row.
#[tokio::test(start_paused = true)]
async fn a_row_that_is_ahead_of_its_key_does_not_stop_the_next_version() {
    let (rig, clock) = rig();
    let first = rig.put_version("one").await.unwrap();
    clock.0.fetch_add(86_400_000, Ordering::SeqCst);
    let operation = rig.coordinator.operation(None);
    let decide = |_: Seen<'_, KeyState>| -> Change<KeyState, ()> {
        Change::Write {
            state: KeyState::default(),
            body: InlineBody::None,
            answer: Vec::new(),
        }
    };
    let ahead = row_of(first);
    let written = rig.coordinator.propose(BUCKET, &ahead, &operation, decide);
    written.await.unwrap();
    clock.0.fetch_sub(86_400_000, Ordering::SeqCst);
    rig.put_version("two").await.unwrap();
    assert_eq!(rig.read_at(&row_of(first)).await.1, "one");
}

/// A version must be copied to its own row before a new version replaces it in the key's value. In the other order, a gateway
/// that died between the two writes would lose the old version.
#[tokio::test]
async fn no_version_takes_the_place_of_one_whose_row_is_not_there() {
    let rig = Rig::with(CoordinatorOptions {
        operation_timeout: Duration::from_millis(300),
        ..CoordinatorOptions::default()
    });
    let first = rig.put_version("one").await.unwrap();
    let is_of_version = |request: &Request| matches!(request, Request::Accept(accept) if accept.key.key.split().1.is_some());
    rig.cluster
        .script(move |_, request| is_of_version(request).then(gone));
    let refused = rig.put_version("two").await.unwrap_err();
    assert!(
        matches!(refused, WriteError::NotEnoughReplicas(_)),
        "{refused}"
    );
    let (state, body) = rig.read_at(&row("k")).await;
    assert_eq!(state.unwrap().head.unwrap().version, first);
    assert_eq!(body, "one");
}

/// A version must be on a majority before it is copied to a row of its own. A version on only one replica may never take effect,
/// and its row would then show a write that never happened as an old version.
#[tokio::test]
async fn what_is_not_known_to_be_chosen_is_made_so_before_it_goes_to_a_row() {
    let rig = Rig::with(CoordinatorOptions {
        operation_timeout: Duration::from_millis(300),
        ..CoordinatorOptions::default()
    });
    rig.cluster.script(|node, request| {
        let is_lost = node != 0 && matches!(request, Request::Accept(_));
        is_lost.then(gone)
    });
    let unknown = rig.put_version("one").await.unwrap_err();
    assert!(
        matches!(unknown, WriteError::OutcomeUnknown(_)),
        "{unknown}"
    );
    // From now on, only two replicas respond: node 0, which holds the value, and node 1.
    let accepts = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let seen = Arc::clone(&accepts);
    rig.cluster.script(move |node, request| {
        if let Request::Accept(accept) = request {
            seen.lock().push(accept.key.key.split().1.is_some());
        }
        (node == 2).then(gone)
    });
    rig.put_version("two").await.unwrap();
    let accepts = accepts.lock().clone();
    let first_row = accepts.iter().position(|is_row| *is_row);
    // Both replicas must get the key's value before either gets the old version's row.
    assert!(first_row.is_some_and(|first| first >= 2), "{accepts:?}");
}
