//! Tests what a disk does with its data after a partition has moved away from it.

use super::*;

/// Waits until the first three disks hold `count` chunks each. A write returns as soon as a majority has its chunks.
async fn all_have(cluster: &Cluster, count: usize) {
    for index in 0..3 {
        while chunks_of(cluster, index).await.len() < count {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

async fn chunks_of(cluster: &Cluster, index: u16) -> Vec<ringfort_types::id::ChunkId> {
    let chunks = cluster.disk(index).engine().scan_chunks(None, 1_000);
    chunks
        .unwrap()
        .into_iter()
        .map(|(chunk, _)| chunk)
        .collect()
}

/// A disk that leaves a partition may have the only good copy of a chunk. The disk must send that chunk to the members before
/// deleting it.
///
/// For example, the new member may have copied from the other two disks. One of them could not read the chunk, and the other
/// never received it.
#[tokio::test(flavor = "multi_thread")]
async fn who_leaves_hands_over_what_only_it_has() {
    let cluster = Cluster::new().await;
    cluster.put("large", &vec![7; 25_000]).await;
    cluster.put("deleted", &vec![8; 25_000]).await;
    cluster.delete("deleted").await;
    all_have(&cluster, 6).await;
    let layout = cluster.take_in(2, joint()).await;
    let joiner = cluster.joiner();
    assert_eq!(
        joiner.join(cluster.disk(3), &layout).await,
        BatchOutcome::Idle
    );
    for index in [0, 1, 3] {
        for id in chunks_of(&cluster, index).await {
            let deleted = Mutation::DeleteChunk { id };
            cluster.disk(index).submit_for_test(deleted).await;
        }
    }
    let layout = cluster.take_in(3, moved()).await;
    let mut leaver = Leaver::new(Duration::ZERO);
    let left = leaver.leave(cluster.disk(2), &layout, &joiner);
    assert_eq!(left.await.unwrap().1, 6);
    assert_eq!(cluster.get("large").await, Some(vec![7; 25_000]));
    // Chunks of objects that were deleted meanwhile are not handed over.
    for index in [0, 1, 3] {
        assert_eq!(chunks_of(&cluster, index).await.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_goes_while_its_new_home_is_not_seen() {
    let cluster = Cluster::new().await;
    cluster.put("large", &vec![7; 25_000]).await;
    all_have(&cluster, 3).await;
    let layout = cluster.take_in(2, joint()).await;
    let joiner = cluster.joiner();
    joiner.join(cluster.disk(3), &layout).await;
    let layout = cluster.take_in(3, moved()).await;
    let mut leaver = Leaver::new(Duration::ZERO);
    for index in [0, 1] {
        cluster.transport.remove(node_id(index));
    }
    let left = leaver.leave(cluster.disk(2), &layout, &joiner);
    assert_eq!(left.await.unwrap().1, 0);
    assert_eq!(chunks_of(&cluster, 2).await.len(), 3);
    for index in [0, 1] {
        cluster.wake(index);
    }
    let left = leaver.leave(cluster.disk(2), &layout, &joiner);
    assert_eq!(left.await.unwrap().1, 3);
}

/// Even if a majority has a chunk, one of those copies may be damaged. So a leaving disk sends the chunk to any member that
/// lacks it.
#[tokio::test(flavor = "multi_thread")]
async fn who_leaves_hands_over_what_any_member_lacks() {
    let cluster = Cluster::new().await;
    cluster.put("large", &vec![7; 25_000]).await;
    all_have(&cluster, 3).await;
    let layout = cluster.take_in(2, joint()).await;
    let joiner = cluster.joiner();
    assert_eq!(
        joiner.join(cluster.disk(3), &layout).await,
        BatchOutcome::Idle
    );
    for id in chunks_of(&cluster, 3).await {
        let deleted = Mutation::DeleteChunk { id };
        cluster.disk(3).submit_for_test(deleted).await;
    }
    let layout = cluster.take_in(3, moved()).await;
    let mut leaver = Leaver::new(Duration::ZERO);
    let left = leaver.leave(cluster.disk(2), &layout, &joiner);
    assert_eq!(left.await.unwrap().1, 3);
    assert_eq!(chunks_of(&cluster, 3).await.len(), 3);
}

/// Nothing else would delete these rows, or repair them if they are damaged.
#[tokio::test(flavor = "multi_thread")]
async fn rows_are_deleted_even_if_damage_has_hidden_the_join() {
    let cluster = Cluster::new().await;
    let stale = Mutation::Row {
        partition: cluster.partition_of("stale"),
        epoch: Epoch(1),
        key: row("stale"),
        ballot: Ballot::last_at(Timestamp::from_ms(1)),
        state: KeyState::default().encode(),
        body: Payload::new(),
    };
    cluster.disk(3).submit_for_test(stale).await;
    let others = stable_on(&[(0, 1), (1, 1), (2, 1)]);
    let layout = cluster.take_in(2, others).await;

    let joiner = cluster.joiner();
    let mut leaver = Leaver::new(Duration::ZERO);
    let left = leaver.leave(cluster.disk(3), &layout, &joiner);
    assert_eq!(left.await.unwrap(), (1, 0));
}
