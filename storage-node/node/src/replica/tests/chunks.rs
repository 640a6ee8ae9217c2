//! Tests how a replica stores and lists chunks, and notices missing ones.

use super::*;
use ringfort_engine::CachePolicy;

fn chunk_of(id: u8, data: &Payload) -> ringfort_types::manifest::ChunkRef {
    ringfort_types::manifest::ChunkRef {
        id: ringfort_types::id::ChunkId([id; 16]),
        len: u32::try_from(data.len()).unwrap(),
        digest: *blake3::hash(data).as_bytes(),
    }
}

#[tokio::test]
async fn the_chunks_that_a_stored_list_names_are_missed_too() {
    let rig = Rig::new().await;
    let named = [8, 9].map(|id| chunk_of(id, &Payload::from_static(b"body")));
    let list = ringfort_types::manifest::BodyList {
        chunks: named.to_vec(),
        parts: Vec::new(),
    }
    .encode();
    let stored = chunk_of(7, &list);
    let owner = ringfort_types::manifest::ChunkOwner {
        bucket: BucketId([3; 16]),
        partition: PARTITION,
        key: ObjectKey::parse("k").unwrap(),
        owner: BodyOwner::Upload(ringfort_types::id::UploadId([0; 16])),
    };
    let store = |chunk, data| {
        rig.replica.store_chunk(
            StoreChunkRequest {
                to: rig.to(),
                partition: PARTITION,
                epoch: Epoch(1),
                chunk,
                owner: owner.clone(),
            },
            data,
            CachePolicy::Keep,
        )
    };

    store(stored, list).await.unwrap();
    store(named[0], Payload::from_static(b"body"))
        .await
        .unwrap();

    let mut state = KeyState::decode(&state(ballot(1), 8)).unwrap();
    state.head.as_mut().unwrap().body = BodyPlace::external_list(vec![stored], None);
    let request = AcceptRequest {
        to: rig.to(),
        partition: PARTITION,
        key: row("k"),
        claim: claim(ballot(1)),
        state: state.encode(),
    };
    let accepted = rig.replica.accept(request, Payload::new()).await;
    assert_eq!(accepted.unwrap(), AcceptReply::Accepted);
    // Wait until the replica has queued the object's chunk list to be read. That may happen after it has acknowledged the write.
    for _ in 0..100_000 {
        if rig.replica.inner.missing.lists_waiting() > 0 {
            break;
        }
        tokio::task::yield_now().await;
    }

    assert_eq!(rig.replica.inner.missing.count(), 0);
    let transport = ringfort_wire::local::LocalTransport::new();
    let layout = layout(rig.replica.id());
    assert_eq!(rig.replica.expand_all(transport.as_ref(), &layout).await, 1);
    assert_eq!(rig.replica.inner.missing.count(), 1);
}

/// Reading the chunks' metadata is slow on a busy disk. A scan returns what it could read in time, and the caller resumes from
/// there.
#[tokio::test]
async fn a_slow_disk_names_its_chunks_in_small_pieces() {
    let rig = Rig::with(EngineOptions {
        scan_time: std::time::Duration::ZERO,
        ..options()
    })
    .await;
    for id in 1..=5 {
        let data = Payload::from_static(b"body");
        let request = StoreChunkRequest {
            to: rig.to(),
            partition: PARTITION,
            epoch: Epoch(1),
            chunk: chunk_of(id, &data),
            owner: ringfort_types::manifest::ChunkOwner {
                bucket: BucketId([3; 16]),
                partition: PARTITION,
                key: ObjectKey::parse("k").unwrap(),
                owner: BodyOwner::Upload(ringfort_types::id::UploadId([0; 16])),
            },
        };
        rig.replica
            .store_chunk(request, data, CachePolicy::Keep)
            .await
            .unwrap();
    }

    let (mut after, mut named, mut pieces) = (None, Vec::new(), 0);
    loop {
        let request = ScanChunksRequest {
            wanted: vec![LeafSet {
                to: rig.to(),
                partition: PARTITION,
                epoch: Epoch(1),
                leaves: u32::MAX,
            }],
            after,
            limit: 1_000,
        };
        let scanned = rig.replica.scan_chunks(request);
        let reply = scanned.await.unwrap();
        named.extend(reply.chunks.iter().map(|(chunk, _)| chunk.id.0[0]));
        pieces += 1;
        after = reply.examined;
        if after.is_none() {
            break;
        }
    }
    assert_eq!((pieces, named), (5, vec![1, 2, 3, 4, 5]));
}

#[tokio::test]
async fn a_chunk_is_kept_only_if_it_is_what_it_is_named() {
    let rig = Rig::new().await;
    let data = Payload::from_static(b"chunk of bytes");
    let chunk = ringfort_types::manifest::ChunkRef {
        id: ringfort_types::id::ChunkId([9; 16]),
        len: 14,
        digest: *blake3::hash(&data).as_bytes(),
    };
    let request = StoreChunkRequest {
        to: rig.to(),
        partition: PARTITION,
        epoch: Epoch(1),
        chunk,
        owner: ringfort_types::manifest::ChunkOwner {
            bucket: BucketId([3; 16]),
            partition: PARTITION,
            key: ObjectKey::parse("k").unwrap(),
            owner: BodyOwner::Upload(ringfort_types::id::UploadId([0; 16])),
        },
    };

    let other = Payload::from_static(b"chunk of bytez");
    // The second request comes from this process, and a bit has flipped in its buffer since it was sealed.
    for sums in [None, Some(ringfort_wire::crc::FrameSums::of(&[&data]))] {
        let request = ringfort_wire::message::StoreSealedChunkRequest(request.clone(), sums);
        let stored = rig
            .replica
            .store_chunk(request, other.clone(), CachePolicy::Keep);
        assert_eq!(
            stored.await.unwrap_err().code,
            NodeErrorCode::DigestMismatch
        );
    }

    let stored = rig
        .replica
        .store_chunk(request, data.clone(), CachePolicy::Keep)
        .await
        .unwrap();
    assert_eq!(stored, StoreChunkReply::Stored);

    let rig = rig.crash().await;
    let fetch = FetchChunkRequest {
        to: rig.to(),
        partition: PARTITION,
        epoch: Epoch(1),
        id: chunk.id,
        from: 6,
        len: 2,
    };
    // `fetch_sealed_chunk` is for encrypted chunks, and its reply may bypass TLS. So it must not return this unencrypted chunk.
    let sealed = rig.replica.fetch_sealed_chunk(fetch.clone().into()).await;
    assert_eq!(
        sealed,
        Ok((FetchChunkReply::Missing.into(), Payload::new()))
    );
    assert_eq!(rig.replica.verify_chunk(chunk.id).await, Ok(false));
    let (reply, bytes) = rig.replica.fetch_chunk(fetch).await.unwrap();
    assert_eq!((reply, &bytes[..]), (FetchChunkReply::Found, &data[6..8]));
}
