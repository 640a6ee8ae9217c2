//! Tests that a disk soon votes in the partitions that it gains, even while it is copying others.

use super::*;
use ringfort_wire::message::{Request, Response};
use ringfort_wire::transport::BoxFuture;
use tokio::sync::Notify;

/// A transport that blocks scans of rows, so that copying a partition takes as long as the test wants.
struct Held {
    carried: Arc<LocalTransport>,
    is_reached: Arc<Notify>,
    may_go_on: watch::Receiver<bool>,
}

impl Transport for Held {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let is_held = matches!(request, Request::ScanRows(_));
        let sent = self.carried.send(node, lane, request, payload, deadline);
        let (is_reached, mut may_go_on) = (self.is_reached.clone(), self.may_go_on.clone());
        Box::pin(async move {
            if is_held {
                is_reached.notify_one();
                may_go_on.wait_for(|may| *may).await.unwrap();
            }
            sent.await
        })
    }
}

/// A disk must begin to vote in newly assigned partitions even while it is copying other partitions. The copying can take hours.
/// Without the disk's vote, the restart of one old member would make the new partitions unavailable.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_copies_votes_where_it_newly_sits() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    let names = (0..20).map(name);
    let late: BTreeSet<_> = names.map(|name| cluster.partition_of(&name)).collect();
    let first = move_some(&cluster, 2, |partition| !late.contains(&partition));
    cluster.take_in_all(&first).await;

    let (go_on, may_go_on) = watch::channel(false);
    let is_reached = Arc::new(Notify::new());
    let joiner = Joiner {
        transport: Arc::new(Held {
            carried: cluster.transport.clone(),
            is_reached: is_reached.clone(),
            may_go_on,
        }),
        ..cluster.joiner()
    };
    let disk = cluster.disk(3);
    let meanwhile = async {
        is_reached.notified().await;
        let mut second = Layout::clone(&first);
        second.version = 3;
        let moves = cluster.layout(3, joint_at(3));
        for partition in &late {
            let at = usize::try_from(partition.0).unwrap();
            second.rows[at] = moves.rows[at].clone();
        }
        let second = Arc::new(second);
        cluster.take_in_all(&second).await;
        while disk
            .learning(&second)
            .iter()
            .any(|one| disk.must_adopt(one))
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.transport.remove(node_id(1));
        check(&cluster, 0..20).await;
        cluster.wake(1);
        go_on.send_replace(true);
        second
    };
    // The timeout makes the test fail instead of hanging if the disk never votes.
    let both = async { tokio::join!(joiner.join(disk, &first), meanwhile) };
    let both = tokio::time::timeout(Duration::from_secs(120), both).await;
    let (joined, second) = both.expect("the disk does not vote while it copies");
    assert_eq!(joined, BatchOutcome::Idle);
    assert_eq!(disk.learning(&second).len(), late.len());
    assert_eq!(joiner.join(disk, &second).await, BatchOutcome::Idle);
    assert!(cluster.is_synced(3, &second));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refill_leaves_no_write_on_a_single_disk() {
    let cluster = Cluster::new().await;
    cluster.transport.remove(node_id(0));
    fill(&cluster, 1..7).await;
    cluster.wake(0);
    let refill = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (2, 2)]);
    let layout = cluster.take_in(2, refill).await;

    let has_joined = cluster
        .joiner()
        .activate_memberships(cluster.disk(2), &layout, &BTreeSet::new())
        .await;
    assert!(has_joined.unwrap());
    for key in (1..7).map(name) {
        let held = cluster.disk(0).engine().row(&row(&key)).unwrap();
        assert!(held.is_some(), "{key}");
    }
}

fn joint_at(epoch: u64) -> Members {
    moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (3, epoch)])
}

/// Returns a layout in which the partitions that `moves` selects are moving to the fourth disk.
fn move_some(cluster: &Cluster, version: u64, moves: impl Fn(PartitionId) -> bool) -> Arc<Layout> {
    let stays = cluster.layout(1, stable_on(&[(0, 1), (1, 1), (2, 1)]));
    let mut layout = Layout::clone(&cluster.layout(version, joint_at(version)));
    for (number, row) in (0_u32..).zip(&mut layout.rows) {
        if !moves(PartitionId(number)) {
            *row = stays.rows[usize::try_from(number).unwrap()].clone();
        }
    }
    Arc::new(layout)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_that_cannot_finish_holds_up_no_other_move() {
    let cluster = Cluster::new().await;
    let mut layout = Layout::clone(&cluster.layout(2, joint_at(2)));
    layout.disks[2].standing = ringfort_ring::layout::DiskStanding::Out;
    for row in &mut layout.rows[1..] {
        row.members = moving_from(&[(0, 1)], &[(3, 2)]);
    }
    let layout = Arc::new(layout);
    cluster.take_in_all(&layout).await;
    let joiner = cluster.joiner();
    let disk = cluster.disk(3);
    joiner
        .activate_memberships(disk, &layout, &Default::default())
        .await
        .unwrap();

    // Only the first partition, which has lost a replica, needs these nodes.
    cluster.transport.remove(node_id(1));
    cluster.transport.remove(node_id(2));
    assert_eq!(joiner.join(disk, &layout).await, BatchOutcome::Stuck);
    assert_eq!(disk.learning(&layout).len(), 1);

    cluster.wake(1);
    assert_eq!(joiner.join(disk, &layout).await, BatchOutcome::Idle);
    assert!(cluster.is_synced(3, &layout));
}
