#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests sweeps, in which one disk compares its partitions with another: which differences they find, and which requests they
//! send.

use super::*;
use crate::repair::SweepBoard;
use crate::repair::testing::Cluster;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_engine::{Mutation, testing::chunk, testing::row};
use ringfort_ring::id::{BootId, Epoch};
use ringfort_ring::layout::{Member, Members, Row};
use ringfort_ring::merkle::chunk_term;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{Request, Response, STRIPES};
use ringfort_wire::transport::{BoxFuture, Lane};

/// The number of partitions in each stripe (group with one change count).
const STRIPE: usize = 2;
const ALL: usize = STRIPE * STRIPES;

pub(super) fn members(disks: &[u16], joined: u64) -> Vec<Member> {
    let member = |disk: &u16| Member {
        disk: *disk,
        joined: Epoch(joined),
    };
    disks.iter().map(member).collect()
}

#[derive(Clone)]
enum Fault {
    Down,
    Restarted,
    DigestsLost,
    NotVoting,
    /// The neighbour stores a row right after it has answered with its digests.
    LateWrite(DiskReplica),
}

/// The transport to the neighbour. It fails all scans, so differences are found but never repaired.
struct Link {
    cluster: Cluster,
    fault: Mutex<Option<Fault>>,
    /// How many partitions each request for digests named.
    asked: Mutex<Vec<usize>>,
}

impl Transport for Link {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        if let Request::Digests(request) = &request {
            self.asked.lock().push(request.replicas.len());
        }
        let fault = self.fault.lock().clone();
        let sent = self
            .cluster
            .transport
            .send(node, lane, request, payload, deadline);
        Box::pin(async move {
            let (mut response, payload) = sent.await?;
            match (&mut response, fault) {
                (Response::ScanRows(_) | Response::ScanChunks(_), _)
                | (Response::Digests(_), Some(Fault::DigestsLost))
                | (_, Some(Fault::Down)) => return Err(CallError::TimedOut),
                (Response::ChangeCounts(it), Some(Fault::Restarted)) => it.boot = BootId::default(),
                (Response::Digests(it), Some(Fault::NotVoting)) => it.digests[0] = None,
                (Response::Digests(_), Some(Fault::LateWrite(disk))) => {
                    write(&disk, row(3, 1, true)).await
                }
                _ => {}
            }
            Ok((response, payload))
        })
    }
}

async fn write(disk: &DiskReplica, mutation: Mutation) {
    disk.engine().submit(mutation).await.unwrap();
}

/// Disk 0 sweeps, and disk 1 is its neighbour.
struct Rig {
    link: Arc<Link>,
    layout: Layout,
    plan: Option<Plan>,
    last: SweepReport,
}

impl Rig {
    async fn new() -> Self {
        let options = CoordinatorOptions::default();
        let cluster = Cluster::open(3, &Environment::os(), options, |_, config| {
            config.engine.is_durable = false
        })
        .await;
        let row = Row {
            epoch: Epoch(1),
            members: Members::Stable(members(&[0, 1, 2], 1)),
        };
        let layout = cluster.layout_of(1, vec![row; ALL]);
        cluster.take_in_all(&layout).await;
        Self {
            link: Arc::new(Link {
                cluster,
                fault: Mutex::default(),
                asked: Mutex::default(),
            }),
            layout: Layout::clone(&layout),
            plan: None,
            last: SweepReport::default(),
        }
    }

    fn disk(&self, index: u16) -> DiskReplica {
        self.link.cluster.disk(index).clone()
    }

    /// Runs one sweep. Returns how many partitions its first request for checksums covered, and how many partitions differ.
    async fn sweep(&mut self, fault: Option<Fault>) -> (usize, u64) {
        *self.link.fault.lock() = fault;
        let sweeper = Sweeper {
            transport: self.link.clone(),
            coordinator: Arc::clone(&self.link.cluster.coordinator),
            environment: Environment::os(),
            pace: SweepPace {
                second_look: Duration::ZERO,
                ..SweepPace::default()
            },
        };
        let (board, disk) = (SweepBoard::default(), self.disk(0));
        let mut plan = Plan::of(disk.id(), &self.layout, self.plan.take());
        board.progress().expect(plan.partition_count());
        let sweep = sweep_disk(
            &sweeper,
            &disk,
            &self.layout,
            &mut plan,
            Scope::Lasting,
            board.progress(),
        );
        self.last = Box::pin(sweep).await;
        self.plan = Some(plan);
        let status = board.status(0, 0);
        assert_eq!(
            [status.replicas_done, status.replicas_total],
            [ALL as u64; 2]
        );
        let asked = self.link.asked.lock().drain(..).next();
        (asked.unwrap_or(0), self.last.differing)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unchanged_replicas_are_compared_once() {
    let mut rig = Rig::new().await;
    for asked in [ALL, 0, 0] {
        assert_eq!(rig.sweep(None).await, (asked, 0));
        assert_eq!((rig.last.compared, rig.last.failed), (ALL as u64, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_change_on_either_side_is_found_until_it_is_mended() {
    let undo = |mutation| match mutation {
        Mutation::Row { key, ballot, .. } => Mutation::DropRow { key, ballot },
        Mutation::Chunk { id, .. } => Mutation::DeleteChunk { id },
        _ => unreachable!(),
    };
    for (first, second) in [(0, 1), (1, 0)] {
        let mut rig = Rig::new().await;
        rig.sweep(None).await;
        let changes = || {
            [
                row(3, 1, false),
                chunk(5),
                undo(row(3, 1, false)),
                undo(chunk(5)),
            ]
        };
        for (change, the_same) in changes().into_iter().zip(changes()) {
            write(&rig.disk(first), change).await;
            assert_eq!(rig.sweep(None).await, (STRIPE, 1));
            assert_eq!(rig.sweep(None).await, (STRIPE, 1));
            write(&rig.disk(second), the_same).await;
            assert_eq!(rig.sweep(None).await, (STRIPE, 0));
            assert_eq!(rig.sweep(None).await, (0, 0));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_during_a_comparison_is_found_by_the_next() {
    let mut rig = Rig::new().await;
    let fault = Fault::LateWrite(rig.disk(1));
    assert_eq!(rig.sweep(Some(fault)).await, (ALL, 0));
    assert_eq!(rig.sweep(None).await, (STRIPE, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_could_not_be_compared_stays_due() {
    let mut rig = Rig::new().await;
    assert_eq!(rig.sweep(Some(Fault::DigestsLost)).await, (ALL, 0));
    assert_eq!((rig.last.compared, rig.last.failed), (0, 1));
    assert_eq!(rig.sweep(Some(Fault::NotVoting)).await, (ALL, 0));
    assert_eq!(rig.last.compared, ALL as u64 - 1);
    assert_eq!(rig.sweep(Some(Fault::Down)).await, (0, 0));
    assert_eq!((rig.last.compared, rig.last.failed), (0, 1));
    assert_eq!(rig.sweep(None).await, (STRIPE, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_due_when_counts_cannot_be_trusted() {
    let mut rig = Rig::new().await;
    for fault in [None, Some(Fault::Restarted), None] {
        assert_eq!(rig.sweep(fault).await, (ALL, 0));
        assert_eq!(rig.last.failed, 0);
    }
    rig.layout.version += 1;
    assert_eq!(rig.sweep(None).await, (ALL, 0));
    rig.disk(1).adopt_layout(&rig.layout).await.unwrap();
    assert_eq!(rig.sweep(None).await, (ALL, 0));
    rig.disk(1)
        .start()
        .refuse(ringfort_wire::message::DiskFault::Failed, String::new());
    assert_eq!(rig.sweep(None).await, (ALL, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn progress_ends_complete_even_if_a_neighbour_has_no_node() {
    let mut rig = Rig::new().await;
    rig.layout.nodes.clear();
    assert_eq!(rig.sweep(None).await, (0, 0));
    assert_eq!(rig.last.compared, 0);
}

fn digest(rows: &[[u8; 16]]) -> PartitionDigest {
    let mut leaves = Leaves::default();
    for row in rows {
        leaves.add(chunk_term(*row));
    }
    PartitionDigest {
        rows: leaves.sums().to_vec(),
        chunks: Vec::new(),
    }
}

#[test]
fn a_write_under_way_is_no_difference_and_a_missed_one_is() {
    let [missed, old, new, newer] = [[1; 16], [2; 16], [3; 16], [4; 16]];
    let leaf = |row: [u8; 16]| 1_u32 << chunk_term(row).leaf;
    let look = |mine: &[[u8; 16]], theirs: &[[u8; 16]]| {
        Excess::of(&digest(mine), &digest(theirs)).expect("sums of 32 leaves")
    };
    // The other replica permanently lacks `missed`. `new` and `newer` are writes in progress: `new` reaches this replica first,
    // and `newer` the other.
    let first = look(&[missed, old, new], &[old]);
    let second = look(&[missed, old, new], &[old, new, newer]);
    let lasting = second.leaves_as_before(&first);
    assert_eq!(lasting, (leaf(missed), 0));
    assert_eq!(second.leaves(), (leaf(missed) | leaf(newer), 0));
    assert_eq!(look(&[old], &[old]).leaves(), (0, 0));
    assert_eq!(
        Excess::of(
            &digest(&[]),
            &PartitionDigest {
                rows: vec![1],
                chunks: Vec::new()
            }
        ),
        None
    );
}

#[test]
fn an_ordered_sweep_covers_rows_written_before_the_order() {
    let covered = |scope: Scope| {
        [7_000, 9_999, 10_500, 11_500, 17_000]
            .map(|written_ms| scope.covers(written_ms, 12_000, &SweepPace::default()))
    };
    assert_eq!(covered(Scope::All), [true, false, false, false, true]);
    let ordered = Scope::Ordered { at_ms: 10_000 };
    assert_eq!(covered(ordered), [true, true, true, false, true]);
}
