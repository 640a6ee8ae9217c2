//! Chunks whose owner cannot be read.

use super::*;
use crate::engine::Mutation;
use ringfort_wire::id::ChunkId;
use std::os::unix::fs::FileExt as _;

const CHUNK: ChunkId = ChunkId([5; 16]);

/// A cluster in which these disks have stored the chunk in that epoch, and have damaged its record's head.
#[allow(clippy::disallowed_methods, reason = "the test damages a segment")]
async fn damaged_on(disks: &[u16], epoch: Epoch) -> Collected {
    let cluster = Collected::new().await;
    let key = ObjectKey::parse("k").unwrap();
    let owner = BodyOwner::Operation(cluster.coordinator().operation(None).id);
    let owner = cluster
        .coordinator()
        .chunk_owner(BUCKET, &key, owner)
        .unwrap();
    for &disk in disks {
        let engine = cluster.disk(disk).engine();
        let stored = engine.submit(Mutation::Chunk {
            id: CHUNK,
            partition: cluster.layout.chunk_placement().partition_of(CHUNK.0),
            epoch,
            owner: owner.clone(),
            blake3: *blake3::hash(&[7; 5_000]).as_bytes(),
            data: Bytes::from(vec![7; 5_000]),
        });
        stored.await.unwrap();
        let folder = cluster.folder.path().join(format!("d{disk}"));
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let bytes = std::fs::read(&path).unwrap_or_default();
            if let Some(data) = bytes.windows(64).position(|it| it == [7; 64]) {
                let head = bytes[..data].windows(4).rposition(|it| it == b"RFr1");
                let file = std::fs::File::options().write(true).open(&path).unwrap();
                file.write_all_at(b"x", head.unwrap() as u64).unwrap();
            }
        }
        assert!(engine.chunk_facts(CHUNK).await.is_err());
    }
    cluster
}

/// How many chunks are deleted once all count as old, and each member has had its turn.
async fn deleted_when_old(cluster: &mut Collected) -> u64 {
    cluster.collector.pace.orphan_age = Duration::ZERO;
    cluster.collect(3).await.chunks_deleted
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_all_others_lack_goes_when_it_is_old() {
    let mut cluster = damaged_on(&[0], Epoch(1)).await;
    assert_eq!(cluster.collect(3).await.chunks_deleted, 0);
    assert_eq!(deleted_when_old(&mut cluster).await, 1);
    cluster.comes_to_chunks([0; 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_is_damaged_on_a_majority_stays() {
    let mut cluster = damaged_on(&[0, 1], Epoch(1)).await;
    assert_eq!(deleted_when_old(&mut cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_earlier_members_may_have_had_stays() {
    let mut cluster = damaged_on(&[0], Epoch(0)).await;
    assert_eq!(deleted_when_old(&mut cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_stays_while_a_member_does_not_answer() {
    let mut cluster = damaged_on(&[0], Epoch(1)).await;
    cluster.transport.remove(node_id(2));
    assert_eq!(deleted_when_old(&mut cluster).await, 0);
}
