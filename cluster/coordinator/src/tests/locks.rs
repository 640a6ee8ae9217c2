//! Tests that a locked version cannot be removed, by any proposal and whatever the gateway's clock says.

use super::clock::{NOW_MS, rig};
use super::*;
use ringfort_ring::register::lock::{Lock, Mode, Retention};
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::locks::set_lock;

const END_MS: u64 = NOW_MS + 10_000;

impl Rig {
    /// Writes a version that is under retention.
    async fn put_locked(&self) {
        let operation = self.coordinator.operation(None);
        let decide = |seen: Seen<'_, KeyState>| {
            let mut head = head(&seen, operation.id, 4);
            let retention = Some(Retention {
                mode: Mode::Compliance,
                until_ms: END_MS,
            });
            let lock = Lock {
                retention,
                legal_hold: None,
            };
            set_lock(&mut head.extensions, &lock);
            let version = Version {
                id: seen.ballot,
                is_null: false,
                made_ms: NOW_MS,
            };
            let mut state = KeyState {
                head: Some(Box::new(head)),
                ..KeyState::default()
            };
            state.set_versions(Versions::default().put(version).next);
            let write: Change<KeyState, ()> = Change::Write {
                state,
                body: InlineBody::New(Bytes::from_static(b"kept")),
                answer: Vec::new(),
            };
            write
        };
        let put = self
            .coordinator
            .propose(BUCKET, &row("k"), &operation, decide)
            .await;
        assert!(matches!(put, Ok(Proposed::Written { .. })));
    }

    /// Proposes to remove the newest version, without checking its lock first.
    async fn remove_newest(&self) -> Result<Proposed<KeyState, ()>, WriteError> {
        let operation = self.coordinator.operation(None);
        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = seen.state.cloned().unwrap_or_default();
            let versions = state.versions();
            let newest = versions.newest.map_or(Ballot::ZERO, |newest| newest.id);
            state.head = None;
            state.set_versions(versions.remove(newest, None).next);
            Change::Write {
                state,
                body: InlineBody::None,
                answer: Vec::new(),
            }
        };
        self.coordinator
            .propose(BUCKET, &row("k"), &operation, decide)
            .await
    }

    async fn body(&self) -> Bytes {
        let key = row("k");
        let read = self.coordinator.read::<KeyState>(BUCKET, &key, true);
        read.await.unwrap().body
    }

    /// Writes the key's value again unchanged, as a repair does.
    async fn rewrite(&self) -> Result<(), WriteError> {
        let key = row("k");
        let settled = self.coordinator.settle::<KeyState>(BUCKET, &key, true);
        settled.await
    }
}

#[tokio::test(start_paused = true)]
async fn no_proposal_removes_what_is_locked() {
    let (rig, clock) = rig();
    rig.put_locked().await;
    rig.cluster.script(|_, request| {
        assert!(!is_accept(request), "an Accept has left");
        None
    });
    assert_eq!(rig.remove_newest().await.unwrap_err(), WriteError::Locked);
    // Operations that empty the whole key are refused too.
    assert_eq!(rig.delete("k").await.unwrap_err(), WriteError::Locked);
    let emptied = rig.coordinator.empty_key(BUCKET, &row("k")).await;
    assert_eq!(emptied, Err(WriteError::Locked));
    rig.cluster.script(|_, _| None);
    assert_eq!(rig.body().await, "kept");
    clock.0.store(END_MS, Ordering::SeqCst);
    assert!(rig.remove_newest().await.is_ok());
}

/// The retention has expired by the gateway's clock, but not by any node's clock. All replicas refuse the removal, so it fails
/// with `Locked` instead of an unknown outcome.
#[tokio::test(start_paused = true)]
async fn a_lock_that_has_ended_here_alone_is_a_definite_no() {
    let (rig, clock) = rig();
    rig.put_locked().await;
    clock.0.store(END_MS, Ordering::SeqCst);
    rig.set_behind([300, 300, 300]);
    assert_eq!(rig.remove_newest().await.unwrap_err(), WriteError::Locked);
    assert_eq!(rig.body().await, "kept");
}

/// The clocks of the gateway and of one node are ahead, so both think that the retention has expired. That node accepts the
/// removal. A repair must not spread the removal until the other nodes' clocks reach the expiry too.
#[tokio::test(start_paused = true)]
async fn what_one_fast_clock_has_taken_waits_for_a_majority() {
    let (rig, clock) = rig();
    rig.put_locked().await;
    clock.0.store(END_MS, Ordering::SeqCst);
    rig.set_behind([300, 300, 0]);
    let unknown = rig.remove_newest().await.unwrap_err();
    assert!(
        matches!(unknown, WriteError::OutcomeUnknown(_)),
        "{unknown}"
    );
    // The other two replicas still agree on the locked version.
    assert_eq!(rig.body().await, "kept");
    assert!(rig.rewrite().await.is_err());
    assert_eq!(rig.body().await, "kept");
    clock.0.store(END_MS + 300, Ordering::SeqCst);
    rig.rewrite().await.unwrap();
    assert_eq!(rig.body().await, "");
}
