//! Tests of removing and changing object versions.

use super::versions::row_of;
use super::*;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::lock::{Held, Lock, Mode, Retention};
use ringfort_ring::register::operations::RecentOperations;
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::set_storage_class;
use ringfort_types::locks::{lock, set_lock};

const HOLD: Lock = Lock {
    retention: None,
    legal_hold: Some(true),
};
const LIFTED: Lock = Lock {
    retention: None,
    legal_hold: Some(false),
};

fn retained(mode: Mode, until_ms: u64) -> Lock {
    Lock {
        retention: Some(Retention { mode, until_ms }),
        legal_hold: None,
    }
}

fn amend_lock(
    edit: &mut VersionEdit<'_>,
    id: Ballot,
    lock: Lock,
) -> Result<Result<(), Held>, Missing> {
    let mut head = edit.version(id)?.unwrap().head.unwrap();
    set_lock(&mut head.extensions, &lock);
    edit.amend(id, *head)
}

impl Rig {
    /// A key with three versions, oldest first.
    async fn with_versions() -> (Self, [Ballot; 3]) {
        let (rig, _) = clock::rig();
        let mut ids = [Ballot::ZERO; 3];
        for (id, body) in ids.iter_mut().zip(["one", "two", "three"]) {
            *id = rig.put_version(body).await.unwrap();
        }
        (rig, ids)
    }

    async fn edit(
        &self,
        bypasses_governance: bool,
        decide: impl Fn(&mut VersionEdit<'_>) -> Result<Result<(), Held>, Missing> + Send + Sync,
    ) -> Result<Result<(), Held>, WriteError> {
        let operation = OperationContext {
            bypasses_governance,
            ..self.coordinator.operation(None)
        };
        match self
            .coordinator
            .edit_versions(BUCKET, None, &row("k"), operation, decide)
            .await?
        {
            Edited::Done(result) => Ok(result),
            Edited::Repeated(_) => panic!("no invocation was named"),
        }
    }

    async fn lock_version(&self, id: Ballot, lock: Lock) -> Result<Result<(), Held>, WriteError> {
        self.edit(false, |edit| amend_lock(edit, id, lock)).await
    }

    /// Replaces the inline body in a version's row on all replicas.
    fn set_row_body(&self, id: Ballot, body: &'static str) {
        for node in self.cluster.nodes.lock().iter_mut() {
            node.rows.entry(row_of(id)).or_default().body = body.into();
        }
    }

    async fn amended(&self) -> Vec<Ballot> {
        let overrides = self.read_at(&row("k")).await.0.unwrap().overrides();
        overrides.amended().map(|(id, _)| id).collect()
    }

    async fn remove_version(&self, id: Ballot) -> Result<(), Held> {
        self.edit(false, |edit| edit.remove(id)).await.unwrap()
    }

    async fn lock_of(&self, id: Ballot) -> Option<Lock> {
        let found = self
            .coordinator
            .read_version(BUCKET, &row("k").key, id)
            .await;
        Some(lock(&found.unwrap()?.head?.extensions))
    }
}

/// An acknowledged legal hold on an older version must survive this race:
///
/// 1. Writer A sets the hold, but its write of the key's value reaches only one replica.
/// 2. Writer B does not see that write, and overwrites the version's row without the hold.
/// 3. A retries, and finds its own first attempt in the key's value.
#[tokio::test(start_paused = true)]
async fn an_acknowledged_hold_survives_a_rival_that_overwrites_its_row() {
    let (rig, [id, ..]) = Rig::with_versions().await;
    let unheld = rig.read_at(&row_of(id)).await.0.unwrap().encode();
    let (nodes, accepts) = (rig.cluster.nodes.clone(), AtomicU32::new(0));
    rig.cluster.script(move |node, request| {
        let is_of_key = matches!(request, Request::Accept(accept) if accept.key == row("k"));
        let is_lost = node == 1 && is_of_key && accepts.fetch_add(1, Ordering::SeqCst) == 0;
        if is_lost {
            for node in nodes.lock().iter_mut() {
                node.rows.get_mut(&row_of(id)).unwrap().state = unheld.clone();
            }
        }
        (is_lost || node == 2).then(gone)
    });
    assert_eq!(rig.lock_version(id, HOLD).await, Ok(Ok(())));
    assert_eq!(rig.lock_of(id).await, Some(HOLD));
}

#[tokio::test(start_paused = true)]
async fn a_hold_survives_new_versions_other_amendments_and_promotion() {
    let (rig, [first, second, third]) = Rig::with_versions().await;
    for id in [first, second] {
        assert_eq!(rig.lock_version(id, HOLD).await, Ok(Ok(())));
    }
    let fourth = rig.put_version("four").await.unwrap();
    for id in [fourth, third] {
        assert_eq!(rig.remove_version(id).await, Ok(()));
        assert_eq!(rig.remove_version(first).await, Err(Held::Hold));
        assert_eq!(rig.remove_version(second).await, Err(Held::Hold));
    }
    assert_eq!(rig.read_at(&row("k")).await.1, "two");
    assert_eq!(rig.read_at(&row_of(first)).await.1, "one");
}

#[tokio::test(start_paused = true)]
async fn tidying_moves_an_amendment_to_its_row() {
    let (rig, [id, ..]) = Rig::with_versions().await;
    assert_eq!(rig.lock_version(id, HOLD).await, Ok(Ok(())));
    for was_untidy in [true, false] {
        assert_eq!(
            rig.coordinator.tidy_key(BUCKET, &row("k")).await,
            Ok(was_untidy)
        );
    }
    assert_eq!(rig.lock_of(id).await, Some(HOLD));
}

#[tokio::test(start_paused = true)]
async fn the_retention_of_an_older_version_ends_by_the_clocks_of_the_replicas() {
    let (rig, [id, ..]) = Rig::with_versions().await;
    let ending = retained(Mode::Compliance, clock::NOW_MS);
    assert_eq!(rig.lock_version(id, ending).await, Ok(Ok(())));
    rig.set_behind([100; 3]);
    assert_eq!(
        rig.lock_version(id, Lock::default()).await,
        Err(WriteError::Locked)
    );
    assert_eq!(
        rig.edit(true, |edit| edit.remove(id)).await,
        Err(WriteError::Locked)
    );
    assert_eq!(rig.lock_of(id).await, Some(ending));
}

#[tokio::test(start_paused = true)]
async fn a_bypass_removes_a_governed_version_or_changes_nothing() {
    let (rig, [first, second, third]) = Rig::with_versions().await;
    let governed = retained(Mode::Governance, u64::MAX);
    for id in [second, third] {
        assert_eq!(rig.lock_version(id, governed).await, Ok(Ok(())));
        assert!(rig.remove_version(id).await.is_err());
        rig.cluster
            .script(|_, request| is_accept(request).then(|| Err(full())));
        assert_eq!(
            rig.edit(true, |edit| edit.remove(id)).await,
            Err(WriteError::Full)
        );
        rig.cluster.script(|_, _| None);
        assert_eq!(rig.lock_of(id).await, Some(governed));
        assert_eq!(rig.edit(true, |edit| edit.remove(id)).await, Ok(Ok(())));
        assert_eq!(rig.lock_of(id).await, None);
    }
    assert_eq!(
        rig.lock_version(first, retained(Mode::Compliance, u64::MAX))
            .await,
        Ok(Ok(()))
    );
    let refused = rig.edit(true, |edit| edit.remove(first)).await;
    assert_eq!(refused, Ok(Err(Held::Retention(Mode::Compliance))));
}

#[tokio::test(start_paused = true)]
async fn full_disks_remove_small_versions_and_free_their_rows() {
    let (rig, [first, _, third]) = Rig::with_versions().await;
    rig.set_full([true; 3]);
    // Refuse new values for lack of room, as full nodes do if the value has a body.
    rig.cluster.script(|_, request| {
        matches!(request, Request::Accept(accept) if accept.claim.born.is_some())
            .then(|| Err(full()))
    });
    assert_eq!(rig.put_version("four").await, Err(WriteError::Full));
    assert_eq!(rig.remove_version(third).await, Ok(()));
    assert_eq!(rig.remove_version(first).await, Ok(()));
    assert_eq!(rig.read_at(&row("k")).await.1, "two");
    assert_eq!(rig.read_at(&row_of(first)).await.1, "");
}

#[tokio::test(start_paused = true)]
async fn versions_that_were_removed_together_stay_removed_though_their_rows_are_left() {
    let (rig, [first, second, _]) = Rig::with_versions().await;
    rig.cluster.script(|_, request| {
        matches!(request, Request::Accept(accept) if accept.key != row("k")).then(gone)
    });
    let removed = rig.edit(false, |edit| {
        Ok(edit.remove(second)?.and(edit.remove(first)?))
    });
    assert_eq!(removed.await, Ok(Ok(())));
    assert_eq!(
        [rig.lock_of(first).await, rig.lock_of(second).await],
        [None; 2]
    );
    rig.cluster.script(|_, _| None);
    rig.put_version("four").await.unwrap();
    assert!(!is_untidy(&rig.read_at(&row("k")).await.0.unwrap()));
    assert_eq!(
        [rig.lock_of(first).await, rig.lock_of(second).await],
        [None; 2]
    );
}

/// Another gateway overtakes our first Accept, and then writes the key many times. The key records only its last few operations,
/// so it can no longer tell us whether our Accept took effect.
///
/// If every replica refused our Accept, we know that it had no effect, and the retry succeeds. If one replica was silent, the
/// outcome is unknown.
#[tokio::test(start_paused = true)]
async fn an_accept_that_all_refused_leaves_no_doubt_on_a_busy_key() {
    for is_one_silent in [false, true] {
        let (rig, [id, ..]) = Rig::with_versions().await;
        let mut key = rig.read_at(&row("k")).await.0.unwrap();
        let rival = Ballot::last_at(Timestamp::from_ms(clock::NOW_MS + 1));
        key.operations = RecentOperations::after_empty(rival);
        let nodes = rig.cluster.nodes.clone();
        rig.cluster.script(move |node, request| {
            if matches!(request, Request::Accept(accept) if accept.claim.ballot < rival) {
                let mut nodes = nodes.lock();
                let held = nodes[node].rows.get_mut(&row("k")).unwrap();
                held.slot.promised = held.slot.promised.max(rival);
                (held.slot.accepted, held.slot.durable, held.state) = (rival, rival, key.encode());
            }
            (is_one_silent && node == 2).then(gone)
        });
        let held = rig.lock_version(id, HOLD).await;
        if is_one_silent {
            assert!(matches!(held, Err(WriteError::OutcomeUnknown(_))));
        } else {
            assert_eq!(held, Ok(Ok(())));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_amendment_whose_body_is_lost_stays_and_blocks_no_other() {
    let (rig, [first, second, _]) = Rig::with_versions().await;
    assert_eq!(rig.lock_version(first, HOLD).await, Ok(Ok(())));
    rig.set_row_body(first, "");
    assert_eq!(rig.lock_version(second, HOLD).await, Ok(Ok(())));
    let tidy = async || rig.coordinator.tidy_key(BUCKET, &row("k")).await;
    assert_eq!(tidy().await, Ok(true));
    assert_eq!(rig.amended().await, [first]);
    let waiting = rig.read_at(&row("k")).await;
    assert_eq!(tidy().await, Ok(false));
    assert_eq!(rig.read_at(&row("k")).await, waiting);
    // Make the body readable again, as if a replica that has it had come back online.
    rig.set_row_body(first, "one");
    assert_eq!(tidy().await, Ok(true));
    assert!(rig.amended().await.is_empty());
    for (id, body) in [(first, "one"), (second, "two")] {
        assert_eq!(rig.lock_of(id).await, Some(HOLD));
        assert_eq!(rig.read_at(&row_of(id)).await.1, body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_keeps_at_most_eight_amendments() {
    let (rig, [.., mut id]) = Rig::with_versions().await;
    for count in 1..=9 {
        let newest = rig.put_version("new").await.unwrap();
        assert_eq!(rig.lock_version(id, HOLD).await.is_ok(), count <= 8);
        rig.set_row_body(id, "");
        id = newest;
    }
    assert_eq!(rig.amended().await.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn tidying_on_full_disks_only_frees_rows() {
    let (rig, [id, ..]) = Rig::with_versions().await;
    rig.cluster.script(|_, request| {
        matches!(request, Request::Accept(accept) if accept.key != row("k")).then(gone)
    });
    assert_eq!(rig.remove_version(id).await, Ok(()));
    assert_eq!(rig.read_at(&row_of(id)).await.1, "one");
    let untidy = rig.read_at(&row("k")).await;
    rig.cluster.script(|_, _| None);
    rig.set_full([true, true, false]);
    assert_eq!(rig.coordinator.tidy_key(BUCKET, &row("k")).await, Ok(true));
    assert_eq!(rig.read_at(&row("k")).await, untidy);
    assert_eq!(rig.read_at(&row_of(id)).await.1, "");
}

#[tokio::test(start_paused = true)]
async fn full_disks_refuse_new_labels_on_older_versions_but_lift_holds() {
    let (rig, [first, second, _]) = Rig::with_versions().await;
    rig.set_full([true, false, false]);
    rig.cluster.script(|_, request| {
        if let Request::Accept(accept) = request {
            let is_like_repair = accept.key == row("k") && accept.claim.born.is_none();
            return is_like_repair.then(gone);
        }
        None
    });
    assert_eq!(rig.lock_version(first, HOLD).await, Ok(Ok(())));
    rig.cluster.script(|_, _| None);
    rig.set_full([true, true, false]);
    let refused = rig.lock_version(second, HOLD).await.unwrap_err();
    assert!(refused.to_string().ends_with("the disks are full"));
    assert_eq!(rig.lock_of(second).await, Some(Lock::default()));
    assert_eq!(rig.lock_version(first, LIFTED).await, Ok(Ok(())));
    assert_eq!(rig.remove_version(first).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn full_disks_record_the_replication_of_an_older_version() {
    let (rig, [older, _, newest]) = Rig::with_versions().await;
    rig.set_full([true; 3]);
    for (id, expected) in [(older, Ok(Ok(()))), (newest, Err(WriteError::Full))] {
        let recorded = rig.edit(false, |edit| {
            let mut head = edit.version(id)?.unwrap().head.unwrap();
            head.extensions
                .set_bytes(ExtensionTag::REPLICATION_STATE, Some(vec![0; 8]));
            edit.amend(id, *head)
        });
        assert_eq!(recorded.await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn full_disks_take_a_new_body_only_in_another_class() {
    let (rig, [first, _, third]) = Rig::with_versions().await;
    rig.set_full([true; 3]);
    for id in [first, third] {
        for (class, expected) in [(None, Err(WriteError::Full)), (Some("GLACIER"), Ok(Ok(())))] {
            let moved = rig.edit(false, |edit| {
                let mut head = edit.version(id)?.unwrap().head.unwrap();
                let list = BodyList {
                    chunks: vec![chunk(9, b"body")],
                    parts: Vec::new(),
                };
                (head.owner, head.body) = (owner().owner, BodyPlace::chunks(list, None));
                head.size = 4;
                if let Some(class) = class {
                    set_storage_class(&mut head.extensions, class);
                }
                if edit.is_newest(id) {
                    edit.set_inline_body(Bytes::new());
                }
                edit.amend(id, *head)
            });
            assert_eq!(moved.await, expected);
        }
    }
}

/// A client lifts a legal hold, but misses the response. Another client sets the hold again. When the first client's SDK repeats
/// its request, it must get the original response, and the hold must stay.
#[tokio::test(start_paused = true)]
async fn a_retried_change_of_an_older_version_does_not_undo_a_later_one() {
    let (rig, [id, ..]) = Rig::with_versions().await;
    let lift = async || {
        let (key, operation) = (row("k"), rig.coordinator.operation(Some([1; 16])));
        let edited = rig
            .coordinator
            .edit_versions(BUCKET, None, &key, operation, |edit| {
                edit.set_answer(b"answer".to_vec());
                amend_lock(edit, id, LIFTED)
            });
        edited.await.unwrap()
    };
    assert_eq!(lift().await, Edited::Done(Ok(())));
    assert_eq!(rig.lock_version(id, HOLD).await, Ok(Ok(())));
    let retried = lift().await;
    assert_eq!(rig.lock_of(id).await, Some(HOLD));
    assert_eq!(retried, Edited::Repeated(b"answer".to_vec()));
}
