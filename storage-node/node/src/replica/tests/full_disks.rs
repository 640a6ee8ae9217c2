//! Tests which size a disk reports, and which requests it still serves when it is full.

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
    // Fill a segment, because the engine measures free space when it starts a new one.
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

/// A disk must report the total size of its file system, not the free space, because the size determines its share of the data.
/// Equal disks must get equal shares, however full they were when their nodes joined.
#[tokio::test]
async fn a_disk_is_as_large_as_its_file_system_whatever_lies_on_it() {
    let rig = Rig::with(options()).await;
    rig.disk.set_capacity(Some(1 << 30));
    assert!(rig.replica.engine().free_bytes_now() < 1 << 30);
    assert_eq!(rig.replica.status().total_bytes, 1 << 30);
}

/// A full disk must not fetch its missing chunks, because the other replicas would read and send them in vain each time.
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
    // Refresh the engine's cached free space, as a write would.
    assert!(rig.replica.engine().free_bytes_now() < 32 << 20);
    let limiter = ringfort_jobs::RateLimiter::default();
    let fetched = rig
        .replica
        .fetch_missing(transport.as_ref(), &layout, &limiter);
    assert!(!fetched.await);
    assert_eq!(rig.replica.inner.missing.count(), 1);

    // Repair may use half of the 64 MiB reserve, so 40 MiB of free space is enough for it to resume.
    room_for(40 << 20);
    rig.replica.engine().probe(false).await.unwrap();
    let fetched = rig
        .replica
        .fetch_missing(transport.as_ref(), &layout, &limiter);
    assert!(fetched.await);
    // The partition has no other member, so the chunk cannot be fetched and leaves the queue.
    assert_eq!(rig.replica.inner.missing.count(), 0);
}
