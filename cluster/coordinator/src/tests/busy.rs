//! Tests of which replicas get a request. A busy coordinator asks only a majority at first, and all reads of a chunk go to the
//! same replica.

use super::*;
use crate::fake::node_id;
use ringfort_wire::transport::BoxFuture;

fn busy() -> CoordinatorOptions {
    CoordinatorOptions {
        busy_from: 0,
        ..CoordinatorOptions::default()
    }
}

/// From now on, notes which nodes get requests with this name.
fn watch_for(rig: &Rig, name: &'static str) -> Arc<Mutex<Vec<usize>>> {
    let asked = Arc::<Mutex<Vec<usize>>>::default();
    let noted = Arc::clone(&asked);
    rig.cluster.script(move |node, request| {
        noted
            .lock()
            .extend((request.name() == name).then_some(node));
        None
    });
    asked
}

async fn body(rig: &Rig) -> Bytes {
    let read = rig
        .coordinator
        .read::<KeyState>(BUCKET, &row("k"), true)
        .await;
    read.unwrap().body
}

#[tokio::test(start_paused = true)]
async fn only_a_busy_coordinator_leaves_a_replica_out_and_never_of_an_accept() {
    for (options, expected) in [(busy(), 2), (CoordinatorOptions::default(), 3)] {
        let rig = Rig::with(options);
        let prepared = watch_for(&rig, "Prepare");
        rig.put_on_all("new").await;
        let read = watch_for(&rig, "Read");
        assert_eq!(body(&rig).await, "new");
        // The paused clock advances only when all tasks are idle, so this lets background calls finish.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(
            (prepared.lock().len(), read.lock().len()),
            (expected, expected)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_reserve_is_asked_at_once_if_a_replica_is_gone_or_behind() {
    for odd in 0..3 {
        let rig = Rig::with(busy());
        rig.put_on_all("old").await;
        let began = Instant::now();
        rig.cluster.script(move |node, _| (node == odd).then(gone));
        rig.put("k", "new").await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);

        // The replica comes back, and enough time passes that it is no longer avoided.
        tokio::time::sleep(Duration::from_secs(10)).await;
        rig.cluster.script(|_, _| None);
        let began = Instant::now();
        assert_eq!(body(&rig).await, "new");
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_round_that_writes_nothing_is_withdrawn() {
    let rig = Rig::new();
    let withdrawn = watch_for(&rig, "Withdraw");
    rig.put_on_all("new").await;
    assert_eq!(withdrawn.lock().len(), 0);
    let (key, operation) = (row("k"), rig.coordinator.operation(None));
    let refuse = |_: Seen<'_, KeyState>| Change::Refuse(());
    let refused = rig.coordinator.propose(BUCKET, &key, &operation, refuse);
    assert!(matches!(refused.await, Ok(Proposed::Refused(()))));
    // The paused clock advances only when all tasks are idle, so this lets background calls finish.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(withdrawn.lock().len(), 3);
}

/// A cluster in which one node may never answer, and one may be in this process.
struct Special {
    cluster: FakeCluster,
    silent: Option<NodeId>,
    local: Option<NodeId>,
}

impl Transport for Special {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Bytes,
        deadline: Duration,
    ) -> BoxFuture<Reply> {
        if self.silent == Some(node) {
            return Box::pin(std::future::pending());
        }
        self.cluster.send(node, lane, request, payload, deadline)
    }

    fn is_local(&self, node: NodeId) -> bool {
        self.local == Some(node)
    }
}

fn special(silent: Option<NodeId>, local: Option<NodeId>) -> Rig {
    let mut rig = Rig::new();
    let cluster = rig.cluster.clone();
    let transport = Arc::new(Special {
        cluster,
        silent,
        local,
    });
    rig.coordinator =
        Coordinator::new(transport, rig.layout.subscribe(), Environment::os(), busy());
    rig
}

#[tokio::test(start_paused = true)]
async fn a_silent_replica_does_not_hold_up_a_busy_coordinator() {
    for silent in 0..3 {
        let (rig, began) = (special(Some(node_id(silent)), None), Instant::now());
        rig.put("k", "new").await.unwrap();
        assert_eq!(body(&rig).await, "new");
        assert!(
            began.elapsed() < Duration::from_millis(100),
            "by the paused clock"
        );
        let began = Instant::now();
        assert_eq!(body(&rig).await, "new");
        assert_eq!(began.elapsed(), Duration::ZERO, "it is avoided now");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_process_with_disks_computes_their_checksums() {
    for local in [None, Some(node_id(0))] {
        let rig = special(None, local);
        let have_sums = Arc::<Mutex<Vec<bool>>>::default();
        let noted = Arc::clone(&have_sums);
        rig.cluster.script(move |_, request| {
            if let Request::StoreSealedChunk(request) = request {
                noted.lock().push(request.1.is_some());
            }
            None
        });
        let mut writer = rig
            .coordinator
            .body_writer(owner(), 0, Some(rig.bare_key()));
        writer.push(Bytes::from_static(b"body")).await.unwrap();
        writer.finish().await.unwrap().keep();
        assert_eq!(have_sums.lock().first(), Some(&local.is_some()));
    }
}

/// A cluster in which no two nodes answer at the same moment.
struct Staggered(FakeCluster);

impl Transport for Staggered {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Bytes,
        deadline: Duration,
    ) -> BoxFuture<Reply> {
        let (_, delay_ms) = (0..3).zip(1..).find(|(n, _)| node_id(*n) == node).unwrap();
        let reply = self.0.send(node, lane, request, payload, deadline);
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(3 * delay_ms)).await;
            reply.await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_read_wakes_once_for_both_answers() {
    let mut rig = Rig::new();
    rig.put_on_all("new").await;
    let transport = Arc::new(Staggered(rig.cluster.clone()));
    rig.coordinator =
        Coordinator::new(transport, rig.layout.subscribe(), Environment::os(), busy());
    let (mut read, mut polls) = (Box::pin(body(&rig)), 0);
    let counted = std::future::poll_fn(|cx| {
        polls += 1;
        read.as_mut().poll(cx)
    });
    assert_eq!(counted.await, "new");
    assert_eq!(polls, 2);
}

#[tokio::test(start_paused = true)]
async fn a_chunk_is_always_read_from_the_same_replica_and_from_the_own_one_first() {
    for (local, expected) in [(None, vec![0, 1, 2]), (Some(node_id(1)), vec![1])] {
        let rig = special(None, local);
        let mut used = std::collections::BTreeSet::new();
        for id in 0..20 {
            let chunk = chunk(id, b"data");
            for node in rig.cluster.nodes.lock().iter_mut() {
                node.chunks.insert(chunk.id, Bytes::from_static(b"data"));
            }
            let asked = watch_for(&rig, "FetchChunk");
            rig.read_chunk(chunk).await;
            rig.read_chunk(chunk).await;
            let asked = asked.lock();
            assert_eq!(*asked, [asked[0]; 2]);
            used.insert(asked[0]);
        }
        assert_eq!(Vec::from_iter(used), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_replica_does_not_hold_up_a_write_that_must_pass_a_horizon() {
    let (rig, began) = (special(Some(node_id(0)), None), Instant::now());
    let tomorrow_ms = Environment::os().now_ms() + 86_400_000;
    rig.cluster.nodes.lock()[1].horizon = ringfort_ring::hlc::Timestamp::from_ms(tomorrow_ms);
    rig.put("k", "new").await.unwrap();
    assert!(
        began.elapsed() < Duration::from_secs(1),
        "by the paused clock"
    );
}

#[tokio::test(start_paused = true)]
async fn a_split_vote_is_retried_without_the_silent_replica() {
    for (phase, withdrawals) in [("Prepare", 1), ("Accept", 0)] {
        let (rig, began) = (special(Some(node_id(2)), None), Instant::now());
        let (nodes, asked) = (rig.cluster.nodes.clone(), Arc::new(Mutex::new(Vec::new())));
        let noted = Arc::clone(&asked);
        rig.cluster.script(move |node, request| {
            if node == 1 && request.name() == phase && !noted.lock().contains(&phase) {
                let rival = Ballot::last_at(Environment::os().tick().plus_ms(100));
                nodes.lock()[1]
                    .rows
                    .entry(row("k"))
                    .or_default()
                    .slot
                    .promised = rival;
            }
            noted.lock().extend((node == 1).then(|| request.name()));
            None
        });
        assert!(matches!(
            rig.put("k", "new").await,
            Ok(Proposed::Written { .. })
        ));
        assert!(
            began.elapsed() < Duration::from_millis(20),
            "by the paused clock"
        );
        let count = |name| asked.lock().iter().filter(|it| **it == name).count();
        assert_eq!((count("Prepare"), count("Withdraw")), (2, withdrawals));
    }
}

/// A cluster with slow disks: each request takes 60 ms, or 360 ms if it reads an inline body.
struct Queued(FakeCluster);

impl Transport for Queued {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Bytes,
        deadline: Duration,
    ) -> BoxFuture<Reply> {
        let has_body = matches!(&request, Request::Read(read) if read.wants_body);
        let reply = self.0.send(node, lane, request, payload, deadline);
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(if has_body { 360 } else { 60 })).await;
            reply.await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_all_slow_get_no_extra_reads() {
    let idle = CoordinatorOptions::default();
    for (options, wants_body, expected) in [(idle, true, 3), (busy(), true, 2), (busy(), false, 2)]
    {
        let mut rig = Rig::new();
        rig.put_on_all("new").await;
        let transport = Arc::new(Queued(rig.cluster.clone()));
        rig.coordinator = Coordinator::new(
            transport,
            rig.layout.subscribe(),
            Environment::os(),
            options,
        );
        let (key, mut calls) = (row("k"), Vec::new());
        for _ in 0..5 {
            let asked = watch_for(&rig, "Read");
            let read = rig.coordinator.read::<KeyState>(BUCKET, &key, wants_body);
            read.await.unwrap();
            // The paused clock advances only when all tasks are idle, so this lets background calls finish.
            tokio::time::sleep(Duration::from_secs(1)).await;
            calls.push(asked.lock().len());
        }
        assert!(
            calls[0] > expected && calls[2..] == [expected; 3],
            "{calls:?}"
        );
    }
}
