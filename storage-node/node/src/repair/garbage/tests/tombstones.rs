//! Tests when tombstones are dropped, and when they have to stay.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn old_tombstones_go_from_all_replicas_and_what_they_hid_stays_away() {
    let mut cluster = Collected::new().await;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
    }
    let first_key = row(BUCKET.id, "k0");
    let first = cluster.disks()[0]
        .engine()
        .row(&first_key)
        .unwrap()
        .unwrap();
    for n in 0..19 {
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    let young = cluster.collect(1).await;
    assert_eq!((young.tombstones, young.rows_dropped), (19, 0));
    cluster.pass(AGE + Duration::from_secs(2));
    let old = cluster.collect(1).await;
    assert_eq!(
        (old.rows_dropped, old.failed, old.partitions_waiting),
        (19, 0, 0)
    );
    assert_eq!(cluster.sizes(), [(1, 0); 3]);
    // Deliver the original write of the deleted value again, as if it had been delayed: once as a repair, and once as a new
    // write.
    let layout_row = cluster.layout.rule(first.partition).unwrap();
    for (born, disk) in [None, Some(first.ballot.time)]
        .into_iter()
        .zip(cluster.disks())
    {
        let to = layout_row
            .members()
            .into_iter()
            .find(|one| one.disk == disk.id());
        let request = ringfort_wire::message::AcceptRequest {
            to: to.unwrap(),
            partition: first.partition,
            key: first_key.clone(),
            claim: ringfort_ring::register::acceptor::Claim {
                epoch: Epoch(1),
                generation: Generation(0),
                ballot: first.ballot,
                born,
            },
            state: first.state.clone(),
        };
        let reply = disk
            .accept(request, Bytes::from_static(b"value"))
            .await
            .unwrap();
        assert!(matches!(
            reply,
            ringfort_wire::message::AcceptReply::Refused(refusal)
                if refusal.reason == ringfort_ring::register::acceptor::Reason::Floor
        ));
    }
    // The key can be written again as usual.
    cluster.put(BUCKET, "k0", b"again").await;
    let key = row(BUCKET.id, "k0");
    let read = cluster.coordinator().read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_away_or_missed_the_delete_keeps_the_tombstones() {
    let mut cluster = Collected::new().await;
    cluster.put(BUCKET, "k", b"value").await;
    cluster.transport.remove(node_id(2));
    cluster.delete(BUCKET, "k").await;
    cluster.pass(AGE + Duration::from_secs(2));
    let away = cluster.collect(1).await;
    assert_eq!((away.rows_dropped, away.floors_raised), (0, 0));
    let node = Arc::clone(&cluster.nodes[2]);
    cluster.transport.insert(node_id(2), node);
    let behind = cluster.collect(1).await;
    assert_eq!((behind.rows_dropped, behind.floors_raised), (0, 0));
    assert_eq!(away.partitions_waiting + behind.partitions_waiting, 2);
    let key = row(BUCKET.id, "k");
    let mended = cluster.coordinator().repair_row(BUCKET, &key);
    mended.await.unwrap();
    let whole = cluster.collect(1).await;
    assert_eq!(whole.rows_dropped, 1);
    assert_eq!(cluster.sizes(), [(0, 0); 3]);
}

/// If there are more tombstones than fit in one batch, the pass must continue after that batch. Otherwise it might never reach
/// the later rows.
#[tokio::test(flavor = "multi_thread")]
async fn one_pass_drops_all_tombstones_however_many_there_are() {
    let mut cluster = Collected::new().await;
    cluster.collector.pace.tombstones_at_once = 3;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    cluster.pass(AGE + Duration::from_secs(2));
    let report = cluster.collect(1).await;
    assert_eq!((report.rows_dropped, report.failed), (20, 0));
    assert_eq!(cluster.sizes(), [(0, 0); 3]);
}

/// While a node is down, the tombstones of its partitions have to stay. Garbage that comes after them in the scan must still be
/// collected.
#[tokio::test(flavor = "multi_thread")]
async fn tombstones_that_have_to_stay_hold_nothing_else_up() {
    let mut cluster = Collected::new().await;
    cluster.collector.pace.tombstones_at_once = 3;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    // The scan reaches the rows of parts only after those of all objects.
    cluster.upload_part(1, "ended", 100 << 10).await;
    cluster.delete(BUCKET, "ended").await;
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.transport.remove(node_id(2));
    let report = cluster.collect(1).await;
    assert_eq!((report.rows_dropped, report.parts_emptied), (0, 1));
    // The pass gave up on the blocked partition after one attempt, instead of trying again for each batch of tombstones.
    assert_eq!(report.partitions_waiting, 1);
}

/// A tombstone that a wrong clock has dated a year ahead must not be kept for that whole year.
#[tokio::test(flavor = "multi_thread")]
async fn tombstones_far_ahead_of_the_clock_age_too() {
    let mut cluster = Collected::new().await;
    let right_ms = cluster.clock.now_ms();
    cluster.pass(10_000 * AGE);
    cluster.put(BUCKET, "early", b"value").await;
    cluster.clock.0.store(right_ms, Ordering::SeqCst);
    cluster.delete(BUCKET, "early").await;
    let young = cluster.collect(3).await;
    assert_eq!((young.floors_raised, young.rows_dropped), (1, 0));
    cluster.delete(BUCKET, "late").await;
    cluster.collector.pace.tombstone_age = Duration::ZERO;
    cluster.collect(1).await;
    assert_eq!(rows(&cluster), [row(BUCKET.id, "late")]);
    cluster.collect(1).await;
    assert_eq!(cluster.sizes(), [(0, 0); 3]);
    cluster.put(BUCKET, "early", b"again").await;
}
