//! Tests links, which are chunks that share another chunk's bytes: when a replica creates one, and what it does if the shared
//! bytes are damaged.

use super::*;
use ringfort_engine::CachePolicy;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};

const BYTES: &[u8] = b"the bytes that are shared";

fn owner(key: &str) -> ChunkOwner {
    ChunkOwner {
        bucket: BucketId([3; 16]),
        partition: PARTITION,
        key: ObjectKey::parse(key).unwrap(),
        owner: BodyOwner::Upload(UploadId([0; 16])),
    }
}

/// Stores chunk 1, and returns a request to create chunk 2 as a link that shares its bytes.
async fn store_source(rig: &Rig) -> LinkChunkRequest {
    let source = ChunkRef {
        id: ChunkId([1; 16]),
        len: u32::try_from(BYTES.len()).unwrap(),
        digest: *blake3::hash(BYTES).as_bytes(),
    };
    let request = StoreChunkRequest {
        to: rig.to(),
        partition: PARTITION,
        epoch: Epoch(1),
        chunk: source,
        owner: owner("source"),
    };
    let data = Payload::from_static(BYTES);
    let stored = rig.replica.store_chunk(request, data, CachePolicy::Keep);
    assert_eq!(stored.await, Ok(StoreChunkReply::Stored));
    LinkChunkRequest {
        to: rig.to(),
        partition: PARTITION,
        epoch: Epoch(1),
        source,
        id: ChunkId([2; 16]),
        owner: owner("copy"),
    }
}

#[tokio::test]
async fn an_acknowledged_link_is_a_durable_chunk_with_its_own_owner() {
    let rig = Rig::new().await;
    let request = store_source(&rig).await;
    for _ in 0..2 {
        let reply = rig.replica.link_chunk(request.clone()).await;
        assert_eq!(reply, Ok(LinkChunkReply::Linked));
        let id = request.source.id;
        let deleted = rig.replica.engine().submit(Mutation::DeleteChunk { id });
        deleted.await.unwrap();
    }
    let rig = rig.crash().await;
    let engine = rig.replica.engine();
    let read = engine.chunk(request.id, 0..request.source.len).await;
    assert_eq!(read.unwrap().unwrap(), BYTES);
    let facts = engine.chunk_facts(request.id).await.unwrap().unwrap();
    assert_eq!(facts.owner, owner("copy"));
}

#[tokio::test]
async fn a_link_needs_its_source_and_the_present_epoch() {
    let rig = Rig::new().await;
    let good = store_source(&rig).await;
    let (mut missing, mut other, mut stale) = (good.clone(), good.clone(), good.clone());
    missing.source.id = ChunkId([3; 16]);
    other.source.digest = [4; 32];
    stale.epoch = Epoch(0);
    for (request, obstacle) in [
        (missing, LinkObstacle::Missing),
        (other, LinkObstacle::Different),
    ] {
        let reply = rig.replica.link_chunk(request).await;
        assert_eq!(reply, Ok(LinkChunkReply::Declined(obstacle)));
    }
    let reply = rig.replica.link_chunk(stale).await;
    assert!(matches!(reply, Ok(LinkChunkReply::Refused(_))), "{reply:?}");
    assert!(!rig.replica.has_chunk(good.id));
}

#[tokio::test]
async fn damage_that_one_reader_finds_is_repaired_under_every_id_and_never_linked() {
    for reader in [1, 2] {
        let rig = Rig::new().await;
        let mut request = store_source(&rig).await;
        let reply = rig.replica.link_chunk(request.clone()).await;
        assert_eq!(reply, Ok(LinkChunkReply::Linked));
        for name in rig.disk.list().unwrap() {
            let bytes = rig.disk.bytes(&name).unwrap();
            if let Some(at) = bytes.windows(BYTES.len()).position(|it| it == BYTES) {
                assert!(rig.disk.flip_bit(&name, at as u64, 0));
            }
        }
        let is_damaged = rig.replica.verify_chunk(ChunkId([reader; 16])).await;
        assert_eq!(is_damaged, Ok(true));
        assert_eq!(rig.replica.inner.missing.count(), 2);
        request.id = ChunkId([3; 16]);
        let reply = rig.replica.link_chunk(request).await;
        assert_eq!(reply, Ok(LinkChunkReply::Declined(LinkObstacle::Damaged)));
    }
}
