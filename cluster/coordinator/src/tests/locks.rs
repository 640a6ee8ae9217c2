//! Tests that a locked version cannot be removed, by any proposal and whatever the gateway's clock says.

use super::clock::{HandClock, NOW_MS, rig};
use super::*;
use ringfort_ring::register::lock::{Lock, Mode, Retention};
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::locks::set_lock;

const END_MS: u64 = NOW_MS + 10_000;
const TOMORROW_MS: u64 = NOW_MS + 86_400_000;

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

    fn stored_bodies(&self) -> Vec<Bytes> {
        let nodes = self.cluster.nodes.lock();
        Vec::from_iter(nodes.iter().map(|it| it.rows[&row("k")].body.clone()))
    }

    /// Writes the key's value again unchanged, as a repair does.
    async fn rewrite(&self) -> Result<(), WriteError> {
        let key = row("k");
        let settled = self.coordinator.settle::<KeyState>(BUCKET, &key, true);
        settled.await
    }
}

/// Returns a cluster in which only the node `fast` has accepted the removal of a locked version.
async fn removed_early_at(fast: usize) -> (Rig, Arc<HandClock>) {
    let (rig, clock) = rig();
    rig.put_locked().await;
    clock.0.store(END_MS, Ordering::SeqCst);
    rig.set_behind(std::array::from_fn(
        |node| if node == fast { 0 } else { 300 },
    ));
    let unknown = rig.remove_newest().await.unwrap_err();
    assert!(
        matches!(unknown, WriteError::OutcomeUnknown(_)),
        "{unknown}"
    );
    assert_eq!(rig.stored_bodies()[fast], "");
    (rig, clock)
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
/// removal. A repair must neither spread the removal, nor wait until the other nodes' clocks reach the expiry too.
#[tokio::test(start_paused = true)]
async fn a_repair_undoes_what_one_fast_clock_has_taken() {
    for fast in 0..3 {
        let (rig, _clock) = removed_early_at(fast).await;
        // The other two replicas still agree on the locked version.
        assert_eq!(rig.body().await, "kept");
        rig.rewrite().await.unwrap();
        until(|| rig.stored_bodies() == ["kept"; 3]).await;
    }
}

/// As above, but the two clocks are far ahead. The nodes do not notice that from the ballot, because it has to exceed a horizon in
/// the future. The gateway knows the nodes' clocks, and must not send the removal at all.
#[tokio::test(start_paused = true)]
async fn a_lock_holds_until_most_clocks_are_near_its_end() {
    let (rig, clock) = rig();
    rig.put_locked().await;
    clock.0.store(END_MS, Ordering::SeqCst);
    rig.set_behind([0, 5_000, 5_000]);
    for node in rig.cluster.nodes.lock().iter_mut() {
        node.horizon = Timestamp::from_ms(TOMORROW_MS);
    }
    assert_eq!(rig.remove_newest().await.unwrap_err(), WriteError::Locked);
    assert_eq!(rig.stored_bodies(), ["kept"; 3]);
}

/// Only one node accepts a removal before the clocks are corrected. Another has restarted, and refuses every ballot up to a later
/// time. A repair needs that node's promise to undo the removal.
#[tokio::test(start_paused = true)]
async fn a_repair_undoes_an_early_removal_despite_a_horizon() {
    for fast in 0..3 {
        let (rig, clock) = removed_early_at(fast).await;
        clock.0.store(NOW_MS, Ordering::SeqCst);
        rig.cluster.nodes.lock()[(fast + 1) % 3].horizon = Timestamp::from_ms(TOMORROW_MS);
        rig.rewrite().await.unwrap();
        until(|| rig.stored_bodies() == ["kept"; 3]).await;
    }
}

/// Two nodes accept a removal while their clocks are ahead, which chooses it. Then the clocks are corrected. The third node must get
/// the removal now, and not when the retention ends.
#[tokio::test(start_paused = true)]
async fn a_removal_that_fast_clocks_have_chosen_reaches_every_replica() {
    for slow in 0..3 {
        let (rig, clock) = rig();
        rig.put_locked().await;
        clock.0.store(END_MS, Ordering::SeqCst);
        rig.cluster.nodes.lock()[slow].behind_ms = 5_000;
        rig.remove_newest().await.unwrap();
        clock.0.store(NOW_MS, Ordering::SeqCst);
        rig.set_behind([0; 3]);
        assert_eq!(rig.stored_bodies()[slow], "kept");
        rig.rewrite().await.unwrap();
        until(|| rig.stored_bodies() == [""; 3]).await;
    }
}
