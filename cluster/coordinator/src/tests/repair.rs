//! Tests of repairing replicas that have missed a write or lost its body.

use super::*;

#[tokio::test]
async fn a_body_that_one_replica_cannot_read_is_written_anew_there() {
    let rig = Rig::new();
    rig.put_on_all("body").await;
    rig.cluster.nodes.lock()[1]
        .rows
        .get_mut(&row("k"))
        .unwrap()
        .body = Bytes::new();
    let is_whole = || {
        let nodes = rig.cluster.nodes.lock();
        nodes[1].rows[&row("k")].body == "body"
    };
    // Read many times, because the replica that is asked for the body is picked at random.
    for _ in 0..1_000 {
        let read = rig
            .coordinator
            .read::<KeyState>(BUCKET, &row("k"), true)
            .await;
        assert_eq!(read.unwrap().body, "body");
        tokio::task::yield_now().await;
        if is_whole() {
            return;
        }
    }
    panic!("not written anew");
}

/// A repair must discard an unacknowledged write whose only copy has a damaged body.
///
/// The disk with that copy keeps reporting the write as the newest value, but cannot pass it on. So the replicas would never
/// agree on the row, and the partition could never move to other disks.
#[tokio::test(start_paused = true)]
async fn a_write_that_was_never_chosen_and_has_lost_its_body_gives_way_to_the_one_before() {
    let rig = Rig::new();
    let key = row("k");
    rig.put_on_all("one").await;
    rig.cluster
        .script(|node, request| (node != 0 && is_accept(request)).then(|| Err(full())));
    let perhaps = rig.put("k", "two").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
    let lose_body = |node: usize| {
        let mut nodes = rig.cluster.nodes.lock();
        nodes[node].rows.get_mut(&row("k")).unwrap().body = Bytes::new();
    };
    lose_body(0);
    // While one replica is silent, the write must stay: that replica may have accepted it too, which would make a majority.
    rig.cluster.script(|node, _| {
        (node == 2).then(|| Err(CallError::Unreachable("it is gone".to_owned())))
    });
    assert!(rig.coordinator.repair_row(BUCKET, &row("k")).await.is_err());
    rig.cluster.script(|_, _| None);
    let mended = rig.coordinator.repair_row(BUCKET, &row("k")).await;
    assert_eq!(mended, Ok(RepairOutcome::Whole));
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "one");
    // A value that a majority has accepted is never discarded, even if every replica has lost its body.
    (0..3).for_each(lose_body);
    let rewritten = rig.coordinator.settle::<KeyState>(BUCKET, &key, true);
    drop(rewritten.await);
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert!(read.await.is_err(), "the loss is hidden");
    let head = rig.coordinator.read::<KeyState>(BUCKET, &key, false);
    assert!(head.await.unwrap().state.is_some());
}

/// Node 1 has missed a write, and has just restarted, so it is not connected yet. Then node 2 dies, which leaves only node 0 with
/// the write. A read must wait for node 1 to connect, and copy the value to it, before it can return.
#[tokio::test(start_paused = true)]
async fn a_read_waits_for_a_node_that_is_coming_back_when_another_goes() {
    let rig = Rig::new();
    let key = row("k");
    rig.put_on_all("one").await;
    rig.cluster
        .script(|node, request| (node == 1 && is_accept(request)).then(|| Err(full())));
    rig.put("k", "two").await.unwrap();
    let back_at = Instant::now() + Duration::from_secs(1);
    rig.cluster.script(move |node, _| {
        let is_away = node == 2 || (node == 1 && Instant::now() < back_at);
        is_away.then(|| Err(CallError::Unreachable("not connected".to_owned())))
    });
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "two");
    // If no node comes back, the read fails, and soon.
    rig.cluster.script(|node, _| {
        (node != 0).then(|| Err(CallError::Unreachable("not connected".to_owned())))
    });
    let began = Instant::now();
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert!(matches!(read.await, Err(ReadError::NotEnoughReplicas(_))));
    assert!(began.elapsed() < Duration::from_secs(4));
}

/// While repairs are slow, the number of waiting repairs must not grow without bound.
#[tokio::test(start_paused = true)]
async fn a_row_that_waits_to_be_settled_waits_once_until_it_has_its_turn() {
    let rig = Rig::new();
    let all = rig.coordinator.inner.repairs.clone();
    let busy = all.acquire_many_owned(32).await.unwrap();
    let is_waiting = || rig.coordinator.inner.rechecks.is_waiting(&row("k"));
    rig.coordinator.recheck_later(BUCKET, &row("k"));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(is_waiting());
    drop(busy);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!is_waiting());
}

/// The coordinator must remember that a replica has missed a write, even if an attempt to repair it fails because nodes are down.
#[tokio::test]
async fn what_a_replica_missed_is_remembered_until_it_has_it() {
    let rig = Rig::new();
    let waiting = || rig.coordinator.hints_waiting().0;
    rig.cluster.script(|node, _| (node == 2).then(gone));
    rig.put("k", "body").await.unwrap();
    until(|| waiting() == 1).await;
    let asked = Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    rig.cluster.script(move |_, _| {
        count.fetch_add(1, Ordering::SeqCst);
        Some(gone())
    });
    let all = [1, 2, 3].map(|n| DiskId([n; 16])).into();
    rig.coordinator.deliver_hints(&all);
    // Once all three replicas have been asked, the repair has taken the missed write off the queue. The repair fails, so it must
    // put the write back.
    until(|| asked.load(Ordering::SeqCst) == 3).await;
    until(|| waiting() == 1).await;
    rig.cluster.script(|_, _| None);
    until(|| {
        rig.coordinator.deliver_hints(&all);
        let nodes = rig.cluster.nodes.lock();
        let held = nodes[2].rows.get(&row("k"));
        held.is_some_and(|held| held.body == "body")
    })
    .await;
}
