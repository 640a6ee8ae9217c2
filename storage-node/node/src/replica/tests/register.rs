//! Tests how a replica handles Paxos Prepare and Accept requests and reads, including after a crash.

use super::*;
use ringfort_ring::restore::ANY_EPOCH;

#[tokio::test]
async fn an_accepted_value_is_shown_to_the_next_prepare_and_to_reads() {
    let rig = Rig::new().await;
    assert_eq!(
        promised(rig.prepare("k", claim(ballot(1))).await),
        Ballot::ZERO
    );
    assert_eq!(
        rig.accept("k", claim(ballot(1)), "one").await,
        AcceptReply::Accepted
    );
    assert_eq!(
        promised(rig.prepare("k", claim(ballot(2))).await),
        ballot(1)
    );
    let (reply, body) = rig.read("k", 0).await;
    assert!(matches!(reply, ReadReply::Row { accepted, state: Some(_) } if accepted == ballot(1)));
    assert_eq!(body, "one");
}

#[tokio::test]
async fn a_lower_ballot_is_refused_by_promise_and_by_accept() {
    let rig = Rig::new().await;
    promised(rig.prepare("k", claim(ballot(5))).await);
    assert_eq!(
        refusal(rig.prepare("k", claim(ballot(4))).await),
        Reason::Promised
    );
    let reply = rig.accept("k", claim(ballot(4)), "x").await;
    assert!(matches!(reply, AcceptReply::Refused(refusal) if refusal.past >= ballot(5)));
    // The promise does not affect other keys.
    promised(rig.prepare("other", claim(ballot(4))).await);
}

#[tokio::test]
async fn the_same_accept_again_is_acknowledged_again() {
    let rig = Rig::new().await;
    assert_eq!(
        rig.accept("k", claim(ballot(5)), "x").await,
        AcceptReply::Accepted
    );
    assert_eq!(
        rig.accept("k", claim(ballot(5)), "x").await,
        AcceptReply::Accepted
    );
}

/// A second Accept for a key must wait until the first Accept is written.
///
/// Suppose that it did not wait, and failed at once on a full disk. The key would look idle while the first Accept was still
/// being synced. A Prepare could then overlook a value that is about to be acknowledged.
#[tokio::test]
async fn an_accept_waits_for_the_one_that_is_on_its_way() {
    let rig = Rig::with(EngineOptions {
        is_driven_by_caller: true,
        ..options()
    });
    let rig = rig.await;
    let engine = rig.replica.engine();
    let mut earlier = pin!(rig.accept("k", claim(ballot(1)), "one"));
    assert!(poll!(&mut earlier).is_pending());
    let mut later = pin!(rig.accept("k", claim(ballot(2)), "two"));
    assert!(poll!(&mut later).is_pending());
    assert_eq!(engine.stats().queue_items, 1);
    engine.step();
    assert_eq!(earlier.await, AcceptReply::Accepted);
    assert!(poll!(&mut later).is_pending());
    engine.step();
    assert_eq!(later.await, AcceptReply::Accepted);
    let (_, body) = rig.read("k", 0).await;
    assert_eq!(body, "two");
}

#[tokio::test]
async fn an_accept_whose_caller_has_gone_is_decided_all_the_same() {
    let rig = Rig::with(EngineOptions {
        is_driven_by_caller: true,
        ..options()
    });
    let rig = rig.await;
    let mut gone = Box::pin(rig.accept("k", claim(ballot(1)), "one"));
    assert!(poll!(&mut gone).is_pending());
    drop(gone);
    let mut again = pin!(rig.accept("k", claim(ballot(1)), "one"));
    assert!(poll!(&mut again).is_pending());
    rig.replica.engine().step();
    assert_eq!(again.await, AcceptReply::Accepted);
    assert_eq!(
        promised(rig.prepare("k", claim(ballot(2))).await),
        ballot(1)
    );
}

#[tokio::test]
async fn an_accept_without_a_promise_raises_the_horizon() {
    let rig = Rig::with(EngineOptions {
        is_driven_by_caller: true,
        ..options()
    });
    let rig = rig.await;
    let mut accept = pin!(rig.accept("k", claim(ballot(1)), "one"));
    assert!(poll!(&mut accept).is_pending());
    rig.replica.engine().step();
    assert_eq!(accept.await, AcceptReply::Accepted);
    tokio::task::yield_now().await;
    assert!(rig.replica.promised_up_to() >= ballot(1).time);
}

#[tokio::test]
async fn a_ballot_beyond_the_clock_bound_is_refused() {
    let rig = Rig::new().await;
    assert_eq!(
        refusal(rig.prepare("k", claim(ballot(501))).await),
        Reason::ClockAhead
    );
    promised(rig.prepare("k", claim(ballot(500))).await);
}

#[tokio::test]
async fn a_promise_outlives_a_crash_and_an_accepted_ballot_is_acknowledged_again() {
    let rig = Rig::new().await;
    assert_eq!(
        rig.accept("k", claim(ballot(1)), "one").await,
        AcceptReply::Accepted
    );
    promised(rig.prepare("k", claim(ballot(5))).await);

    let rig = rig.crash().await;
    // The promise was only in memory, so the crash has erased it. The disk honours it anyway, by refusing all ballots up to a
    // time that it stored beforehand (its horizon).
    assert_eq!(
        refusal(rig.prepare("k", claim(ballot(4))).await),
        Reason::Horizon
    );
    let late = rig.accept("k", claim(ballot(4)), "late").await;
    assert!(matches!(late, AcceptReply::Refused(refusal) if refusal.reason == Reason::Horizon));
    assert_eq!(
        rig.accept("k", claim(ballot(1)), "one").await,
        AcceptReply::Accepted
    );

    assert!(rig.replica.horizon_wait_ms() > 0);
    rig.pass_ms(2_000);
    assert_eq!(rig.replica.horizon_wait_ms(), 0);
    assert_eq!(
        promised(rig.prepare("k", claim(ballot(2_000))).await),
        ballot(1)
    );
    let (_, body) = rig.read("k", 0).await;
    assert_eq!(body, "one");
}

/// The file `anchor` stores the disk's horizon (time limit on promises). One flipped bit in it must not lower the horizon, at the
/// next start or any later one. A disk whose horizon has fallen would be mistaken for a rolled-back snapshot.
#[tokio::test]
async fn a_flipped_bit_in_the_anchor_takes_back_nothing_that_was_told_or_promised() {
    for (slot, writes) in [(0, false), (4_096, false), (0, true), (4_096, true)] {
        let mut rig = Rig::new().await;
        let mut at_ms = 0;
        promised(rig.prepare("k", claim(ballot(at_ms))).await);
        for start in 0..5 {
            let told = rig.replica.promised_up_to();
            assert!(rig.disk.flip_bit("anchor", slot + 52, 3));
            rig = rig.crash().await;
            let known = rig.replica.claim(None).horizon;
            assert!(known >= told, "{slot}, start {start}: {known:?} < {told:?}");
            let late = rig.prepare("k", claim(ballot(at_ms))).await;
            assert_eq!(refusal(late), Reason::Horizon);
            if writes {
                rig.pass_ms(5_000);
                at_ms += 5_000;
                promised(rig.prepare("k", claim(ballot(at_ms))).await);
            }
        }
    }
}

/// After a restart, a disk refuses all ballots up to a stored time, its horizon. The horizon must be based on the promised
/// ballots, not on the disk's clock. Otherwise a disk whose clock is a day ahead would refuse normal ballots for a day.
#[tokio::test]
async fn a_disk_whose_own_clock_is_wrong_promises_no_further_than_it_is_asked() {
    let rig = Rig::new().await;
    rig.pass_ms(86_400_000);
    promised(rig.prepare("k", claim(ballot(10_000))).await);
    let accepted = rig.accept("k", claim(ballot(10_000)), "body").await;
    assert_eq!(accepted, AcceptReply::Accepted);
    let rig = rig.crash().await;
    promised(rig.prepare("k", claim(ballot(12_000))).await);
}

/// A rolled-back snapshot of a disk is recognised by its lower horizon (stored time limit on promises). So a repair must raise
/// the horizon too, although it writes an old value without asking for a promise.
#[tokio::test(start_paused = true)]
async fn a_copy_from_before_a_replay_has_a_lower_horizon() {
    let rig = Rig::new().await;
    promised(rig.prepare("k", claim(ballot(100))).await);
    let horizon = &rig.replica.inner.horizon;
    let before = horizon.granted_up_to();
    // The horizon is not raised again within a second.
    horizon.raise_after_accept(ballot(50).time).await.unwrap();
    assert_eq!(horizon.granted_up_to(), before);
    tokio::time::advance(std::time::Duration::from_secs(1)).await;
    horizon.raise_after_accept(ballot(50).time).await.unwrap();
    assert!(horizon.granted_up_to() > before);
}

#[tokio::test]
async fn another_identity_of_the_disk_is_no_member() {
    let rig = Rig::new().await;
    let request = ReadRequest {
        to: Replica {
            disk: rig.replica.id(),
            joined: Epoch(2),
        },
        partition: PARTITION,
        epoch: Epoch(1),
        generation: Generation(0),
        key: row("k"),
        wants_body: false,
    };
    let error = rig.replica.read(request).await.unwrap_err();
    assert_eq!(error.code, NodeErrorCode::NotMember);
}

/// A replica that has lost some of a partition's data must stop serving that partition. It may have lost a key's newest value,
/// and would then return an older one.
#[tokio::test]
async fn a_replica_that_has_lost_state_does_not_vote_any_more() {
    let rig = Rig::new().await;
    let read = ReadRequest {
        to: rig.to(),
        partition: PARTITION,
        epoch: Epoch(1),
        generation: Generation(0),
        key: row("k"),
        wants_body: false,
    };
    assert!(rig.replica.read(read.clone()).await.is_ok());
    let lost = Mutation::Lost {
        partition: PARTITION,
        joined: Epoch(1),
    };
    rig.replica.submit_for_test(lost).await;
    let error = rig.replica.read(read).await.unwrap_err();
    assert_eq!(error.code, NodeErrorCode::NotMember);
}

#[tokio::test]
async fn a_raised_generation_fences_what_is_older_for_ever() {
    let rig = Rig::new().await;
    assert_eq!(
        rig.accept("k", claim(ballot(1)), "x").await,
        AcceptReply::Accepted
    );

    let shard = ShardClaim {
        shard: Shard(0),
        partition: PARTITION,
        to: rig.to(),
        epoch: Epoch(1),
    };
    let raise = RaiseRequest {
        bucket: BucketId([3; 16]),
        generation: Generation(1),
        shards: vec![shard],
    };
    assert_eq!(rig.replica.raise(&raise, &shard).await.unwrap(), None);
    assert_eq!(
        refusal(rig.prepare("k", claim(ballot(2))).await),
        Reason::Generation
    );
    let reply = rig.accept("k", claim(ballot(2)), "y").await;
    assert!(matches!(reply, AcceptReply::Refused(refusal) if refusal.generation == Generation(1)));
    assert!(matches!(rig.read("k", 0).await.0, ReadReply::Refused(_)));
    assert!(matches!(rig.read("k", 1).await.0, ReadReply::Row { .. }));

    let rig = rig.crash().await;
    assert!(matches!(rig.read("k", 0).await.0, ReadReply::Refused(_)));

    // A read that carries a higher generation raises the replica's generation too.
    assert!(matches!(rig.read("k", 9).await.0, ReadReply::Row { .. }));
    assert!(matches!(rig.read("k", 1).await.0, ReadReply::Refused(_)));
}

#[tokio::test]
async fn an_accept_that_finds_no_room_is_not_queued_and_chunks_do_not_take_it() {
    let rig = Rig::new().await;
    let engine = rig.replica.inner.engine.clone();
    let _chunks = engine.reserve(u32::MAX).await.unwrap();
    assert_eq!(
        rig.accept("other", claim(ballot(1)), "x").await,
        AcceptReply::Accepted
    );
    let rows = engine.reserve_row(u32::MAX).await.unwrap();
    let accept = rig.accept("k", claim(ballot(1)), "one");
    tokio::pin!(accept);
    assert!(futures_util::poll!(&mut accept).is_pending());
    assert!(
        rig.replica
            .inner
            .slots
            .lock(&row("k"))
            .pending(&row("k"))
            .is_none()
    );
    drop(rows);
    assert_eq!(accept.await, AcceptReply::Accepted);
}

#[tokio::test]
async fn a_row_with_a_rotten_body_is_answered_without_it() {
    let rig = Rig::new().await;
    let body = "b".repeat(5_000);
    assert_eq!(
        rig.accept("k", claim(ballot(1)), &body).await,
        AcceptReply::Accepted
    );
    for name in rig
        .disk
        .list()
        .unwrap()
        .iter()
        .filter(|name| name.starts_with("segment-"))
    {
        rig.disk.fail_reads(name, 0..u64::MAX);
    }
    let (reply, body) = rig.read("k", 0).await;
    assert!(matches!(reply, ReadReply::Row { accepted, state: Some(_) } if accepted == ballot(1)));
    assert!(body.is_empty());
}

#[tokio::test]
async fn a_merge_gets_a_lost_row() {
    let rig = Rig::new().await;
    let lost = Mutation::Row {
        partition: PARTITION,
        epoch: Epoch(1),
        key: row("k"),
        ballot: ballot(1),
        state: Payload::new(),
        body: Payload::new(),
    };
    rig.replica.submit_for_test(lost).await;
    let to = Replica {
        joined: ANY_EPOCH,
        ..rig.to()
    };
    let rows = vec![(to, PARTITION, ANY_EPOCH, row("k"))];
    let fetched = rig.replica.fetch_rows(FetchRowsRequest { rows });
    let (reply, _) = fetched.await.unwrap();
    assert!(reply.rows[0].is_some());
}

#[tokio::test]
async fn only_a_disk_that_takes_writes_lets_a_request_wait_for_a_new_epoch() {
    let rig = Rig::with(EngineOptions {
        is_driven_by_caller: true,
        ..options()
    });
    let rig = rig.await;
    let mut next = layout(rig.replica.id());
    (next.version, next.rows[0].epoch) = (2, Epoch(2));
    let mut adoption = std::pin::pin!(rig.replica.adopt_layout(&next));
    assert!(futures_util::poll!(&mut adoption).is_pending());

    let (members, engine) = (&rig.replica.inner.members, rig.replica.engine());
    let outcome_at_once = || {
        let waiting = members.wait_while_closed(engine, PARTITION);
        futures_util::FutureExt::now_or_never(waiting).map(|it| it.map_err(|why| why.code))
    };
    assert_eq!(outcome_at_once(), None);
    engine.doubt_index("a test closes the disk");
    assert_eq!(outcome_at_once(), Some(Err(NodeErrorCode::Unavailable)));
}
