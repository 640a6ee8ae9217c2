//! Tests which chunks a new member copies, and what happens if no old member can read a chunk.

use super::*;
use futures_util::FutureExt as _;

/// A chunk is copied even if only one member has it and no object refers to it, because its writer may be about to commit.
#[tokio::test(flavor = "multi_thread")]
async fn an_unnamed_chunk_is_copied_too() {
    let cluster = Cluster::new().await;
    let (chunk, request) = store_on_the_first(&cluster).await;
    let disk = cluster.disk(0);
    let layout = cluster.take_in(2, joint()).await;
    // The same request is refused now, because the move has raised the partition's epoch (membership version).
    let late = disk
        .store_chunk(request, Bytes::from(vec![9; 5_000]), CachePolicy::Keep)
        .await
        .unwrap();
    assert!(matches!(late, StoreChunkReply::Refused(_)), "{late:?}");
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    assert!(cluster.disk(3).has_chunk(chunk.id));
}

/// A disk must refuse to store a chunk if the partition's members change during the request. This holds even if the disk already
/// has the chunk.
///
/// Otherwise the writer would count the acknowledgement towards a majority of the outdated members.
#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_that_is_there_is_not_acknowledged_in_an_epoch_that_has_passed_meanwhile() {
    let cluster = Cluster::new().await;
    let (_, request) = store_on_the_first(&cluster).await;
    let disk = cluster.disk(0);
    let mut stored =
        Box::pin(disk.store_chunk(request, Bytes::from(vec![9; 5_000]), CachePolicy::Keep));
    while_lookups_wait(disk.engine(), &mut || {
        assert!((&mut stored).now_or_never().is_none())
    });
    cluster
        .take_in(2, stable_on(&[(0, 1), (1, 1), (2, 1)]))
        .await;
    let late = stored.await.unwrap();
    assert!(matches!(late, StoreChunkReply::Refused(_)), "{late:?}");
}

/// Runs `work` while it holds all of a disk's permits for lookups.
fn while_lookups_wait(engine: &ringfort_engine::Engine, work: &mut dyn FnMut()) {
    let holding = engine.look_up(|_| {
        while_lookups_wait(engine, work);
        Ok(())
    });
    if tokio::task::coop::unconstrained(holding)
        .now_or_never()
        .is_none()
    {
        work();
    }
}

/// Gateways and other replicas may tell a disk to fetch a chunk that it lacks. A new member must ignore such messages until it
/// votes.
///
/// Suppose that the new member fetched the chunk, and the partition's move was then cancelled. Nothing would ever delete the
/// chunk from that disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_not_adopted_fetches_no_chunk() {
    let cluster = Cluster::new().await;
    let (chunk, request) = store_on_the_first(&cluster).await;
    let layout = cluster.take_in(2, joint()).await;
    let disk = cluster.disk(3);
    assert!(!disk.note_chunk(chunk, request.owner.clone()));
    cluster.joiner().join(disk, &layout).await;
    assert!(disk.has_chunk(chunk.id));
    // By contrast, disk 1 is a voting member. When told that it lacks the chunk, it queues the chunk for fetching.
    assert!(cluster.disk(1).note_chunk(chunk, request.owner));
}

/// If a chunk's only copy is damaged, the new member cannot fetch it. The partition's move must finish without that chunk.
#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_that_no_holder_can_read_does_not_hold_the_move_up() {
    let cluster = Cluster::new().await;
    let (chunk, _) = store_on_the_first(&cluster).await;
    rot_nines(&cluster.folder.path().join("d0"));
    let layout = cluster.take_in(2, joint()).await;
    // The move waits while an old member is unreachable, because that member may have an intact copy.
    cluster.transport.remove(node_id(2));
    cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(cluster.disk(3).learning(&layout).len(), 1);
    cluster.wake(2);
    cluster.joiner().join(cluster.disk(3), &layout).await;
    assert!(cluster.is_synced(3, &layout));
    assert!(!cluster.disk(3).has_chunk(chunk.id));
}

/// The only known copy of a chunk is damaged, and an old member does not answer. That member is marked as out of service and may
/// never return, so the move must not wait for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_out_is_not_waited_for_to_read_what_no_other_can() {
    let cluster = Cluster::new().await;
    store_on_the_first(&cluster).await;
    rot_nines(&cluster.folder.path().join("d0"));
    cluster.transport.remove(node_id(2));
    let first = cluster.take_in(2, joint()).await;
    let mut layout = Layout::clone(&first);
    cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(cluster.disk(3).learning(&layout).len(), 1);
    layout.version = 3;
    layout.nodes[2].standing = ringfort_ring::layout::NodeStanding::Out;
    let layout = Arc::new(layout);
    cluster.take_in_all(&layout).await;
    cluster.joiner().join(cluster.disk(3), &layout).await;
    assert!(cluster.is_synced(3, &layout));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_yields_to_clients_copies_everything_in_its_smaller_pieces() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..40).await;
    let layout = cluster.take_in(2, joint()).await;
    let clients = cluster.coordinator.clients();
    clients.note(&ringfort_wire::message::TrafficCounts {
        bytes_sent: u64::MAX,
        ..Default::default()
    });
    let joiner = Joiner {
        balance: RateLimiter::default().yielding_to(clients, 1 << 30),
        ..cluster.joiner()
    };
    let joined = joiner.join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    let totals = *joiner.totals.lock();
    assert_eq!((totals.rows + totals.settled, totals.partitions), (40, 8));
}
