//! Tests that a new member decides what to copy in key order, but fetches it in the order of each source disk's log.

use super::*;
use futures_util::future::join_all;
use ringfort_types::id::ChunkId;
use ringfort_wire::message::{FetchRowsReply, FetchedRow, Request, Response};
use ringfort_wire::transport::BoxFuture;
use std::sync::atomic::{AtomicBool, Ordering};

type Answer = BoxFuture<Result<(Response, Payload), CallError>>;
type Requests = Arc<Mutex<Vec<(NodeId, Request)>>>;

/// A number of rows that takes several pages to list, but is small enough to be sorted in memory and fetched in one go.
const ROWS: usize = 1_100;

/// A transport that records every request, and lets a script answer instead of the node.
struct Scripted<S> {
    carried: Arc<LocalTransport>,
    requests: Requests,
    script: S,
}

impl<S: Fn(NodeId, &Request) -> Option<Answer> + Send + Sync + 'static> Transport for Scripted<S> {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> Answer {
        self.requests.lock().push((node, request.clone()));
        let answer = (self.script)(node, &request);
        answer.unwrap_or_else(|| self.carried.send(node, lane, request, payload, deadline))
    }
}

fn answer(reply: Result<Response, CallError>) -> Answer {
    Box::pin(async { reply.map(|it| (it, Payload::new())) })
}

impl Cluster {
    pub(super) fn scripted(
        &self,
        script: impl Fn(NodeId, &Request) -> Option<Answer> + Send + Sync + 'static,
    ) -> (Joiner, Requests) {
        let (mut joiner, requests) = (self.joiner(), Requests::default());
        joiner.transport = Arc::new(Scripted {
            carried: self.transport.clone(),
            requests: Arc::clone(&requests),
            script,
        });
        (joiner, requests)
    }

    /// Writes the same rows to all old members in a shuffled order, and returns the keys in that order.
    async fn scatter(&self, count: usize) -> Vec<RowKey> {
        let names: Vec<_> = (0..count).map(|it| name(it * 7_919 % count)).collect();
        for disk in 0..3 {
            let commits = names.iter().map(|name| {
                self.disk(disk).engine().submit(Mutation::Row {
                    partition: self.partition_of(name),
                    epoch: Epoch(1),
                    key: row(name),
                    ballot: Ballot::last_at(Timestamp(1)),
                    state: KeyState::default().encode(),
                    body: Bytes::from_static(b"body"),
                })
            });
            assert!(join_all(commits).await.iter().all(Result::is_ok));
        }
        names.iter().map(|name| row(name)).collect()
    }

    async fn begin_move(&self) -> Arc<Layout> {
        let layout = self.layout(2, joint());
        self.take_in_all(&layout).await;
        layout
    }
}

/// Returns, for each recorded `FetchRows` request, the node that it went to and the positions of its rows in `log`.
fn fetched_rows(requests: &Requests, log: &[RowKey]) -> Vec<(NodeId, Vec<usize>)> {
    let place = |key: &RowKey| log.iter().position(|it| it == key).unwrap();
    let mut fetched = Vec::new();
    for (node, request) in requests.lock().iter() {
        if let Request::FetchRows(request) = request {
            fetched.push((*node, request.rows.iter().map(|it| place(&it.3)).collect()));
        }
    }
    fetched
}

pub(super) fn fetched_chunks(requests: &Requests, from: u16) -> Vec<ChunkId> {
    let requests = requests.lock();
    let ids = requests.iter().filter_map(|(node, request)| match request {
        Request::FetchChunk(request) if *node == node_id(from) => Some(request.id),
        _ => None,
    });
    ids.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_holders_deliver_whole_stretches_of_their_logs() {
    let cluster = Cluster::new().await;
    let log = cluster.scatter(ROWS).await;
    let (joiner, requests) = cluster.scripted(|_, _| None);
    joiner
        .join(cluster.disk(3), &*cluster.begin_move().await)
        .await;
    assert_eq!(joiner.totals.lock().rows, ROWS as u64);
    let fetched = fetched_rows(&requests, &log);
    for holder in 0..3 {
        let start = ROWS * usize::from(holder) / 3;
        let stretch: Vec<_> = (start..start + 256).collect();
        assert!(
            fetched[..3].iter().any(|(_, rows)| *rows == stretch),
            "{fetched:?}"
        );
        assert!(
            fetched[..3]
                .iter()
                .any(|(node, _)| *node == node_id(holder))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_window_is_copied_at_once() {
    let cluster = Cluster::new().await;
    cluster.scatter(3 * ROWS).await;
    let (joiner, requests) = cluster.scripted(|_, _| None);
    joiner
        .join(cluster.disk(3), &*cluster.begin_move().await)
        .await;
    assert_eq!(joiner.totals.lock().rows, 3 * ROWS as u64);
    let names: Vec<_> = requests.lock().iter().map(|(_, it)| it.name()).collect();
    let first_fetch = names.iter().position(|it| *it == "FetchRows");
    assert!(first_fetch < names.iter().rposition(|it| *it == "ScanRows"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_changed_after_it_was_judged_comes_from_another_holder_or_is_settled() {
    for (changed_on, expected) in [(2, (3, 0)), (3, (0, 3))] {
        let cluster = Cluster::new().await;
        let log = cluster.scatter(3).await;
        let unchosen = Ballot::last_at(Timestamp(2));
        // Make the rows look changed on the source disks that are asked first. `changed_on` is the number of such disks. Disks
        // are asked in the order of their ids.
        let mut holders = vec![0, 1, 2];
        holders.sort_by_key(|it| cluster.disk(*it).id());
        holders.truncate(changed_on);
        let (joiner, _) = cluster.scripted(move |node, request| {
            let row = FetchedRow {
                accepted: unchosen,
                state: KeyState::default().encode(),
                body_len: 0,
            };
            let reply = Response::FetchRows(FetchRowsReply {
                rows: vec![Some(row)],
            });
            let has_changed = holders.iter().any(|it| node_id(*it) == node);
            (request.name() == "FetchRows" && has_changed).then(|| answer(Ok(reply)))
        });
        joiner
            .join(cluster.disk(3), &*cluster.begin_move().await)
            .await;
        let totals = *joiner.totals.lock();
        assert_eq!((totals.rows, totals.settled), expected);
        let stored = cluster.disk(3).engine().row(&log[0]).unwrap();
        assert_ne!(stored.map(|it| it.ballot), Some(unchosen));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_resumes_after_an_error_and_counts_as_progress() {
    let cluster = Cluster::new().await;
    cluster.scatter(ROWS).await;
    let layout = cluster.begin_move().await;
    cluster.transport.remove(node_id(2));
    let has_failed = AtomicBool::new(false);
    let (joiner, _) = cluster.scripted(move |_, request| {
        let is_later_page = matches!(request, Request::ScanRows(it) if it.after.is_some());
        let fails = is_later_page && !has_failed.swap(true, Ordering::SeqCst);
        fails.then(|| answer(Err(CallError::TimedOut)))
    });
    joiner.join(cluster.disk(3), &layout).await;
    assert!(cluster.is_synced(3, &layout));
    assert!(joiner.totals.lock().steps >= 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn passes_that_keep_failing_are_no_progress() {
    let cluster = Cluster::new().await;
    cluster.scatter(ROWS).await;
    let layout = cluster.begin_move().await;
    let (joiner, _) = cluster.scripted(|_, request| {
        (request.name() == "ScanChunks").then(|| answer(Err(CallError::TimedOut)))
    });
    for pass in 0..=FRUITLESS_PASSES_MAX {
        let before = joiner.totals.lock().steps;
        assert_eq!(
            joiner.join(cluster.disk(3), &layout).await,
            BatchOutcome::Stuck
        );
        assert_eq!(
            joiner.totals.lock().steps > before,
            pass < FRUITLESS_PASSES_MAX
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_that_its_holder_lists_and_never_delivers_holds_the_move_up() {
    let cluster = Cluster::new().await;
    store_on_the_first(&cluster).await;
    let layout = cluster.begin_move().await;
    let (joiner, _) = cluster.scripted(|_, request| {
        (request.name() == "FetchChunk").then(|| answer(Err(CallError::TimedOut)))
    });
    joiner.join(cluster.disk(3), &layout).await;
    assert_eq!(cluster.disk(3).learning(&layout).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_come_in_the_order_of_the_log() {
    let cluster = Cluster::new().await;
    let (mut chunk, request) = store_on_the_first(&cluster).await;
    let (disk, mut log) = (cluster.disk(0), vec![chunk.id]);
    for number in (100..130).rev() {
        chunk.id.0[1] = number;
        let (partition, data) = (disk.partition_of_chunk(chunk.id).unwrap(), vec![9; 5_000]);
        let kept = disk.keep_copy(partition, Epoch(1), &chunk, &request.owner, data.into());
        kept.await.unwrap();
        log.push(chunk.id);
    }
    let (joiner, requests) = cluster.scripted(|_, _| None);
    joiner
        .join(cluster.disk(3), &*cluster.begin_move().await)
        .await;
    assert_follows(&fetched_chunks(&requests, 0), &log);
}

/// Asserts that the chunks were fetched in the order of the log. Requests run concurrently, so each may overtake up to three
/// others.
pub(super) fn assert_follows(fetched: &[ChunkId], log: &[ChunkId]) {
    assert_eq!(fetched.len(), log.len());
    for (turn, id) in fetched.iter().enumerate() {
        assert!(log.iter().take(turn + 4).any(|it| it == id), "{turn}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_pass_covers_all_moving_partitions() {
    let cluster = Cluster::open(
        4,
        &Environment::os(),
        CoordinatorOptions::default(),
        |_, _| {},
    )
    .await;
    let layouts =
        [(1, stable_on(&[(0, 1), (1, 1), (2, 1)])), (2, joint())].map(|(version, members)| {
            let epoch = Epoch(version);
            cluster.layout_of(version, vec![Row { epoch, members }; 512])
        });
    for layout in &layouts {
        cluster.take_in_all(layout).await;
    }
    let (joiner, requests) = cluster.scripted(|_, _| None);
    joiner.join(cluster.disk(3), &layouts[1]).await;
    assert!(cluster.is_synced(3, &layouts[1]));
    assert_eq!(
        requests
            .lock()
            .iter()
            .filter(|(_, it)| it.name() == "ScanRows")
            .count(),
        3
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pass_that_rebalances_ends_when_a_rebuild_waits() {
    let cluster = Cluster::new().await;
    let layout = cluster.begin_move().await;
    let mut degraded = Layout::clone(&layout);
    degraded.version = 3;
    degraded.nodes[2].standing = NodeStanding::Out;
    cluster.layouts.send_replace(Some(Arc::new(degraded)));
    let (joiner, _) = cluster.scripted(|_, request| {
        let slow = async {
            sleep(DEADLINE).await;
            Err(CallError::TimedOut)
        };
        (request.name() == "ScanRows").then(|| Box::pin(slow) as Answer)
    });
    assert_eq!(
        joiner.join(cluster.disk(3), &layout).await,
        BatchOutcome::More
    );
}
