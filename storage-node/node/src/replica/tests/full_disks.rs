//! How large a disk is, and what it still does when it is full.

use super::*;

#[tokio::test]
async fn a_full_disk_says_so_at_prepare_and_takes_deletes_and_repair() {
    let rig = Rig::with(EngineOptions {
        reserve_bytes: 64 << 20,
        ..options()
    })
    .await;
    let is_full = async |name: &str, at| match rig.prepare(name, claim(at)).await {
        PrepareReply::Promised { is_full, .. } => is_full,
        PrepareReply::Refused(refusal) => panic!("{refusal:?}"),
    };
    assert!(!is_full("k", ballot(1)).await);
    rig.disk
        .set_capacity(Some(rig.disk.used_bytes() + (48 << 20)));
    // A new segment asks what is free.
    for at in 2..5 {
        let body = "b".repeat(600 << 10);
        rig.accept("probe", claim(ballot(at)), &body).await;
    }
    assert!(is_full("k", ballot(5)).await);
    let new = Claim {
        born: Some(Timestamp::from_ms(START_MS)),
        ..claim(ballot(6))
    };
    let accept = |state: bytes::Bytes, body: &'static [u8], claim| {
        let request = AcceptRequest {
            to: rig.to(),
            partition: PARTITION,
            key: row("k"),
            claim,
            state,
        };
        rig.replica.accept(request, Payload::from_static(body))
    };
    let refused = accept(state(ballot(6), 1), b"x", new).await;
    assert_eq!(refused.unwrap_err().code, NodeErrorCode::Full);
    let deleted = accept(KeyState::default().encode(), b"", new).await;
    assert_eq!(deleted.unwrap(), AcceptReply::Accepted);
    let repaired = accept(state(ballot(7), 1), b"x", claim(ballot(7))).await;
    assert_eq!(repaired.unwrap(), AcceptReply::Accepted);
}

/// Weights follow it: equal disks are equal, whenever their nodes joined.
#[tokio::test]
async fn a_disk_is_as_large_as_its_file_system_whatever_lies_on_it() {
    let rig = Rig::with(options()).await;
    rig.disk.set_capacity(Some(1 << 30));
    assert!(rig.replica.engine().free_bytes_now() < 1 << 30);
    assert_eq!(rig.replica.status().total_bytes, 1 << 30);
}

/// What a full disk misses is read by the others each time that it asks: it does not ask.
#[tokio::test]
async fn a_full_disk_leaves_what_it_misses_until_there_is_room() {
    let rig = Rig::with(EngineOptions {
        reserve_bytes: 64 << 20,
        ..options()
    })
    .await;
    let transport = ringfort_wire::local::LocalTransport::new();
    let layout = layout(rig.replica.id());
    let chunk = ringfort_types::id::ChunkId([9; 16]);
    rig.replica.note_rotten_chunk(chunk);
    let room_for = |bytes| rig.disk.set_capacity(Some(rig.disk.used_bytes() + bytes));
    room_for(31 << 20);
    // What was known to be free before is asked anew by whoever writes.
    assert!(rig.replica.engine().free_bytes_now() < 32 << 20);
    let limiter = ringfort_jobs::RateLimiter::default();
    let fetched = rig
        .replica
        .fetch_missing(transport.as_ref(), &layout, &limiter);
    assert!(!fetched.await);
    assert_eq!(rig.replica.inner.missing.count(), 1);
    // The upper half of the reserve is for repair.
    room_for(40 << 20);
    rig.replica.engine().probe(false).await.unwrap();
    let fetched = rig
        .replica
        .fetch_missing(transport.as_ref(), &layout, &limiter);
    assert!(fetched.await);
    // Nobody else holds the partition: it is nowhere.
    assert_eq!(rig.replica.inner.missing.count(), 0);
}
