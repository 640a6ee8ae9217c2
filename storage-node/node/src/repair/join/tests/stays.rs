//! Tests changes to the number of replicas. A member that stays may have been down when the others began to refuse certain
//! outdated writes. It must learn to refuse them too before the change completes.

use super::*;
use ringfort_coordinator::WriteError;

/// Returns a cluster in which disk 2 has missed two updates, and all partitions have then shrunk to the members `new`.
///
/// The first update raises a bucket's generation (settings version). The second raises the birth bound: writes that began before
/// that time are refused.
async fn shrink_to(new: &[(u16, u64)]) -> Cluster {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..8).await;
    cluster.transport.remove(node_id(2));
    let raised = cluster.coordinator.raise(BUCKET, Generation(1)).await;
    raised.unwrap();
    for index in 0..2 {
        for number in 0..PARTITIONS {
            let (partition, bound) = (PartitionId(number), Timestamp::from_ms(9));
            let bound = Mutation::Bound { partition, bound };
            cluster.disk(index).submit_for_test(bound).await;
        }
    }
    cluster.wake(2);
    assert_eq!(cluster.disk(2).generation_of(BUCKET.id), Generation(0));
    let joint = moving_from(&[(0, 1), (1, 1), (2, 1)], new);
    let layout = cluster.take_in(2, joint).await;
    for (disk, _) in new {
        let joined = cluster.joiner().join(cluster.disk(*disk), &layout).await;
        assert_eq!(joined, BatchOutcome::Idle);
        assert!(cluster.is_synced(*disk, &layout));
    }
    cluster.take_in(3, stable_on(new)).await;
    cluster
}

/// When a partition shrinks to one member, that member must learn each bucket's latest generation counter. This holds even if the
/// member was down when a counter was raised.
///
/// Removing a bucket raises its counter. With an outdated counter, the member would accept writes from a gateway that has not
/// heard of the removal.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_left_alone_knows_the_generations_that_it_missed() {
    let cluster = shrink_to(&[(2, 1)]).await;
    assert_eq!(cluster.disk(2).generation_of(BUCKET.id), Generation(1));
    let operation = cluster.coordinator.operation(None);
    let written: Result<Proposed<KeyState, ()>, _> = cluster
        .coordinator
        .propose(BUCKET, &row("late"), &operation, |_| Change::Write {
            state: KeyState::default(),
            body: InlineBody::None,
            answer: Vec::new(),
        })
        .await;
    assert!(matches!(written, Err(WriteError::BucketChanged)));
}

/// When a partition shrinks to one member, that member must know the latest birth bound. This holds even if the member was down
/// when the bound was raised.
///
/// The birth bound is a time. Writes that began before that time must be refused, because their chunks may have been deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_left_alone_knows_the_birth_bounds_that_it_missed() {
    let cluster = shrink_to(&[(2, 1)]).await;
    for number in 0..PARTITIONS {
        let facts = cluster.disk(2).engine().partition(PartitionId(number));
        assert_eq!(facts.bound, Timestamp::from_ms(9));
    }
}

/// A member that keeps a partition during a move must ask the old members which outdated writes to refuse. Only a majority is
/// sure to know the answer. So the member must not report itself up to date until a majority has replied.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stays_waits_for_a_majority_that_says_what_it_missed() {
    let cluster = Cluster::new().await;
    let joint = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(2, 1)]);
    let layout = cluster.take_in(2, joint).await;
    cluster.transport.remove(node_id(0));
    cluster.transport.remove(node_id(1));
    let joined = cluster.joiner().join(cluster.disk(2), &layout).await;
    assert_eq!(joined, BatchOutcome::Stuck);
    assert!(!cluster.is_synced(2, &layout));
}
