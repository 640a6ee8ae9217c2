#![allow(clippy::unwrap_used, reason = "test code")]
//! Three nodes of one process with a clock that is moved by hand: what passes remove, and what they leave alone.

use super::{Collector, GarbagePace, GarbageReport, Memory, collect_disk};
use crate::engine::EngineOptions;
use crate::node::{Node, NodeConfig};
use crate::repair::SweepPace;
use crate::replica::DiskReplica;
use crate::service::as_service;
use bytes::Bytes;
use ringfort_coordinator::{
    BucketRef, Change, Coordinator, CoordinatorOptions, InlineBody, OperationContext, Proposed,
    Seen, StoredBody, WriteError,
};
use ringfort_ring::id::{ClusterId, DiskId, Epoch, Era, Generation, NodeId, PartitionId};
use ringfort_ring::layout::{DiskEntry, Layout, Member, Members, NodeEntry, Row};
use ringfort_wire::catalog::first_generation;
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use ringfort_wire::error::CallError;
use ringfort_wire::id::{BucketId, ObjectKey, Payload, RowKey, UploadId};
use ringfort_wire::local::LocalTransport;
use ringfort_wire::manifest::{
    BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead, OpenUpload, PartHead, PartState,
};
use ringfort_wire::message::{Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

const AGE: Duration = Duration::from_secs(3_600);
const BUCKET: BucketRef = BucketRef {
    id: BucketId([3; 16]),
    generation: Generation(0),
    shard_count: 1,
    partition: None,
};

struct HandClock(AtomicU64);

impl WallClock for HandClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

struct Cluster {
    clock: Arc<HandClock>,
    transport: Arc<LocalTransport>,
    nodes: Vec<Arc<Node>>,
    memories: Vec<Memory>,
    layout: Arc<Layout>,
    collector: Collector,
    layouts: watch::Sender<Option<Arc<Layout>>>,
    _folder: tempfile::TempDir,
}

fn pace() -> GarbagePace {
    GarbagePace {
        tombstone_age: AGE,
        orphan_age: AGE,
        chunks_every: Duration::ZERO,
        delete_grace: Duration::ZERO,
        pause: Duration::ZERO,
        ..GarbagePace::default()
    }
}

fn layout(disks: &[DiskId]) -> Layout {
    let members: Vec<_> = (0..3)
        .map(|disk| Member {
            disk,
            joined: Epoch(1),
        })
        .collect();
    Layout {
        cluster: ClusterId::from_u128(7),
        era: Era(0),
        version: 1,
        replicas: 3,
        level: ringfort_ring::level::Level::FIRST,
        control_epoch: Epoch(1),
        control: vec![0],
        control_before: Vec::new(),
        classes: Vec::new(),
        is_balancing_paused: false,
        nodes: (0_u8..3)
            .map(|n| NodeEntry::new(node_id(n), format!("n{n}"), String::new(), String::new()))
            .collect(),
        disks: (0..)
            .zip(disks)
            .map(|(node, id)| DiskEntry::new(*id, node, 1))
            .collect(),
        rows: (0..4)
            .map(|first| {
                let mut members = members.clone();
                members.rotate_left(first % 3);
                Row {
                    epoch: Epoch(1),
                    members: Members::Stable(members),
                }
            })
            .collect(),
    }
}

fn node_id(n: u8) -> NodeId {
    NodeId::from_u128(u128::from(n) + 1)
}

impl Cluster {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let clock = Arc::new(HandClock(AtomicU64::new(1_800_000_000_000)));
        let environment = Environment::new(clock.clone(), Arc::new(OsEntropy));
        let (layouts, layout_seen) = watch::channel(None);
        let transport = LocalTransport::new();
        let mut nodes = Vec::new();
        for n in 0_u8..3 {
            let config = NodeConfig {
                id: node_id(n),
                name: format!("n{n}"),
                cluster: ClusterId::from_u128(7),
                disks: vec![folder.path().join(format!("n{n}"))],
                max_clock_skew_ms: 500,
                engine: EngineOptions {
                    segment_bytes: 1 << 20,
                    reserve_bytes: 0,
                    is_durable: false,
                    ..EngineOptions::default()
                },
                sweep: SweepPace::default(),
                join: crate::repair::JoinPace::default(),
                scrub: crate::repair::ScrubPace::default(),
                garbage: pace(),
            };
            let node = Node::open(config, environment.clone(), layout_seen.clone()).unwrap();
            node.take_disks_for_test();
            transport.insert(node_id(n), as_service(&node));
            nodes.push(node);
        }
        let disks: Vec<_> = nodes.iter().map(|node| node.disks()[0].0).collect();
        let layout = Arc::new(layout(&disks));
        layout.check().unwrap();
        layouts.send_replace(Some(layout.clone()));
        let options = CoordinatorOptions {
            inline_max_bytes: 100,
            chunk_bytes: 64 << 10,
            ..CoordinatorOptions::default()
        };
        let coordinator = Coordinator::new(
            transport.clone(),
            layout_seen.clone(),
            environment.clone(),
            options,
        );
        let cluster = Self {
            collector: Collector {
                transport: transport.clone(),
                coordinator: Arc::new(coordinator),
                environment,
                pace: pace(),
            },
            memories: vec![Memory::default(), Memory::default(), Memory::default()],
            clock,
            transport,
            nodes,
            layout,
            layouts,
            _folder: folder,
        };
        for disk in cluster.disks() {
            disk.adopt_layout(&cluster.layout).await.unwrap();
        }
        cluster
    }

    fn coordinator(&self) -> &Coordinator {
        &self.collector.coordinator
    }

    fn disks(&self) -> Vec<DiskReplica> {
        let disks = self.nodes.iter().map(|node| node.disks_open()[0].clone());
        disks.collect()
    }

    fn pass(&self, span: Duration) {
        let ms = u64::try_from(span.as_millis()).unwrap();
        self.clock.0.fetch_add(ms, Ordering::SeqCst);
    }

    /// So many passes of every node, what they found together; what they condemned is carried out.
    async fn collect(&mut self, passes: usize) -> GarbageReport {
        let mut whole = GarbageReport::default();
        let disks = self.disks();
        for _ in 0..passes {
            for (disk, memory) in disks.iter().zip(&mut self.memories) {
                whole.add(&collect_disk(&self.collector, memory, disk, &self.layout).await);
            }
            self.delete_due().await;
        }
        whole
    }

    /// Lets deletions that are on their way arrive, and carries them out without waiting for readers.
    async fn delete_due(&self) {
        for _ in 0..50 {
            tokio::task::yield_now().await;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        for disk in self.disks() {
            disk.deletions().run_due(true);
            disk.checkpoint().await.unwrap();
        }
    }

    fn sizes(&self) -> Vec<(u64, u64)> {
        let disks = self.disks();
        let status = disks.iter().map(DiskReplica::status);
        status.map(|it| (it.rows, it.chunks)).collect()
    }

    /// The disks come to hold so many chunks: deletions are sent, and nobody waits for their arrival.
    async fn comes_to_chunks(&self, expected: [u64; 3]) {
        let chunks = || -> Vec<u64> { self.sizes().into_iter().map(|it| it.1).collect() };
        for _ in 0..1_000 {
            if chunks() == expected {
                return;
            }
            self.delete_due().await;
        }
        assert_eq!(chunks(), expected);
    }

    async fn propose(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        operation: &OperationContext,
        state: KeyState,
        body: InlineBody,
    ) -> Result<(), WriteError> {
        let decide = |_: Seen<'_, KeyState>| Change::<_, ()>::Write {
            state: state.clone(),
            body: body.clone(),
            answer: Vec::new(),
        };
        let done = self
            .coordinator()
            .propose(bucket, row, operation, decide)
            .await?;
        assert!(matches!(
            done,
            Proposed::Written { .. } | Proposed::AlreadyDone { .. }
        ));
        Ok(())
    }

    async fn put(&self, bucket: BucketRef, key: &str, bytes: &[u8]) {
        let operation = self.coordinator().operation(None);
        let owner = BodyOwner::Operation(operation.id);
        let state = state(owner, BodyPlace::Inline, bytes.len());
        let body = InlineBody::New(Bytes::copy_from_slice(bytes));
        self.propose(bucket, &row(bucket.id, key), &operation, state, body)
            .await
            .unwrap();
    }

    async fn delete(&self, bucket: BucketRef, key: &str) {
        let operation = self.coordinator().operation(None);
        let row = row(bucket.id, key);
        let none = InlineBody::None;
        self.propose(bucket, &row, &operation, KeyState::default(), none)
            .await
            .unwrap();
    }

    /// The chunks of a body that is stored, on all replicas, and that nothing names yet.
    async fn store(&self, bucket: BucketRef, key: &str, owner: BodyOwner, len: usize) -> BodyList {
        let list = self.store_on_majority(bucket, key, owner, len).await;
        for disk in self.disks() {
            for chunk in &list.chunks {
                while !disk.has_chunk(chunk.id) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        }
        list
    }

    /// An open upload with one part.
    async fn upload_part(&self, n: u8, key: &str, len: usize) -> RowKey {
        let upload = UploadId([n; 16]);
        let operation = self.coordinator().operation(None);
        let begun = with_upload(upload);
        let key_row = row(BUCKET.id, key);
        let begin = self.propose(BUCKET, &key_row, &operation, begun, InlineBody::None);
        begin.await.unwrap();
        let owner = BodyOwner::Upload(upload);
        let list = self.store(BUCKET, key, owner, len).await;
        let part = RowKey::part(BUCKET.id, ObjectKey::parse(key).unwrap(), upload, 1);
        let operation = self.coordinator().operation(None);
        let decide = |_: Seen<'_, PartState>| {
            let mut state = PartState::default();
            state.replace(PartHead {
                modified_ms: 0,
                size: 1,
                md5: [0; 16],
                checksums: Vec::new(),
                chunks: list.chunks.clone(),
                extensions: Vec::new(),
            });
            Change::<_, ()>::Write {
                state,
                body: InlineBody::None,
                answer: Vec::new(),
            }
        };
        let stored = self
            .coordinator()
            .propose(BUCKET, &part, &operation, decide);
        stored.await.unwrap();
        part
    }

    async fn store_on_majority(
        &self,
        bucket: BucketRef,
        key: &str,
        owner: BodyOwner,
        len: usize,
    ) -> BodyList {
        let key = ObjectKey::parse(key).unwrap();
        let owner = self.coordinator().chunk_owner(bucket, &key, owner).unwrap();
        let mut writer = self.coordinator().body_writer(owner, 0);
        writer.push(Bytes::from(vec![7; len])).await.unwrap();
        let mut body = writer.finish().await.unwrap();
        body.keep();
        match body.stored() {
            StoredBody::Chunks(chunks) => BodyList {
                chunks: chunks.clone(),
                parts: Vec::new(),
            },
            StoredBody::Inline(_) => panic!("inline"),
        }
    }
}

fn row(bucket: BucketId, key: &str) -> RowKey {
    RowKey::object(bucket, ObjectKey::parse(key).unwrap())
}

fn state(owner: BodyOwner, body: BodyPlace, len: usize) -> KeyState {
    KeyState {
        head: Some(Box::new(ObjectHead {
            version: ringfort_ring::ballot::Ballot::ZERO,
            owner,
            modified_ms: 0,
            size: u64::try_from(len).unwrap(),
            etag: String::new(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: Vec::new(),
            part_count: 0,
            body,
            extensions: Vec::new(),
        })),
        ..KeyState::default()
    }
}

fn with_upload(upload: UploadId) -> KeyState {
    KeyState {
        uploads: vec![OpenUpload {
            id: upload,
            initiated_ms: 0,
            initiator: String::new(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksum: None,
            extensions: Vec::new(),
        }],
        ..KeyState::default()
    }
}

/// What the first node's disk holds.
fn rows(cluster: &Cluster) -> Vec<RowKey> {
    let all = (0..4).map(|partition| (PartitionId(partition), u32::MAX));
    let disk = &cluster.disks()[0];
    let rows = disk
        .engine()
        .scan_row_leaves(&all.collect(), None, (1_000, 1_000));
    let rows = rows.unwrap().found.into_iter();
    rows.map(|(key, ..)| key).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn old_tombstones_go_from_all_replicas_and_what_they_hid_stays_away() {
    let mut cluster = Cluster::new().await;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
    }
    // On a majority by now, not on every disk.
    let first_key = row(BUCKET.id, "k0");
    let mut disks = cluster.disks().into_iter();
    let first = disks.find_map(|disk| disk.engine().row(&first_key).unwrap());
    let first = first.unwrap();
    for n in 0..19 {
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    let young = cluster.collect(1).await;
    assert_eq!((young.tombstones, young.rows_dropped), (19, 0));
    cluster.pass(AGE + Duration::from_secs(2));
    let old = cluster.collect(1).await;
    assert_eq!(
        (old.rows_dropped, old.failed, old.partitions_waiting),
        (19, 0, 0)
    );
    assert_eq!(cluster.sizes(), [(1, 0); 3]);
    // The Accept of a deleted value, delayed for so long, and its replay as repair.
    let layout_row = cluster.layout.rule(first.partition).unwrap();
    for (born, disk) in [None, Some(first.ballot.time)]
        .into_iter()
        .zip(cluster.disks())
    {
        let to = layout_row
            .members()
            .into_iter()
            .find(|one| one.disk == disk.id());
        let request = ringfort_wire::message::AcceptRequest {
            to: to.unwrap(),
            partition: first.partition,
            key: first_key.clone(),
            claim: ringfort_ring::register::acceptor::Claim {
                epoch: Epoch(1),
                generation: Generation(0),
                ballot: first.ballot,
                born,
            },
            state: first.state.clone(),
        };
        let reply = disk
            .accept(request, Bytes::from_static(b"value"))
            .await
            .unwrap();
        assert!(matches!(
            reply,
            ringfort_wire::message::AcceptReply::Refused(refusal)
                if refusal.reason == ringfort_ring::register::acceptor::Reason::Floor
        ));
    }
    // The key is as new.
    cluster.put(BUCKET, "k0", b"again").await;
    let key = row(BUCKET.id, "k0");
    let read = cluster.coordinator().read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_away_or_missed_the_delete_keeps_the_tombstones() {
    let mut cluster = Cluster::new().await;
    cluster.put(BUCKET, "k", b"value").await;
    cluster.transport.remove(node_id(2));
    cluster.delete(BUCKET, "k").await;
    cluster.pass(AGE + Duration::from_secs(2));
    let away = cluster.collect(1).await;
    assert_eq!((away.rows_dropped, away.floors_raised), (0, 0));
    let node = as_service(&cluster.nodes[2]);
    cluster.transport.insert(node_id(2), node);
    let behind = cluster.collect(1).await;
    assert_eq!((behind.rows_dropped, behind.floors_raised), (0, 0));
    assert_eq!(away.partitions_waiting + behind.partitions_waiting, 2);
    let key = row(BUCKET.id, "k");
    let mended = cluster.coordinator().mend_row(BUCKET, &key);
    mended.await.unwrap();
    let whole = cluster.collect(1).await;
    assert_eq!(whole.rows_dropped, 1);
    assert_eq!(cluster.sizes(), [(0, 0); 3]);
}

/// Where more is deleted than one gathering holds, a pass goes on behind it: what came behind would have its turn never.
#[tokio::test(flavor = "multi_thread")]
async fn one_pass_drops_all_tombstones_however_many_there_are() {
    let mut cluster = Cluster::new().await;
    cluster.collector.pace.tombstones_at_once = 3;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    cluster.pass(AGE + Duration::from_secs(2));
    let report = cluster.collect(1).await;
    assert_eq!((report.rows_dropped, report.failed), (20, 0));
    assert_eq!(cluster.sizes(), [(0, 0); 3]);
}

/// A node is in maintenance for days. The tombstones of its partitions have to stay; whatever lies behind them has not.
#[tokio::test(flavor = "multi_thread")]
async fn tombstones_that_have_to_stay_hold_nothing_else_up() {
    let mut cluster = Cluster::new().await;
    cluster.collector.pace.tombstones_at_once = 3;
    for n in 0..20 {
        cluster.put(BUCKET, &format!("k{n}"), b"value").await;
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    // Parts lie behind all objects.
    cluster.upload_part(1, "ended", 100 << 10).await;
    cluster.delete(BUCKET, "ended").await;
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.transport.remove(node_id(2));
    let report = cluster.collect(1).await;
    assert_eq!((report.rows_dropped, report.parts_emptied), (0, 1));
    // Each partition was tried once, not for each of its tombstones.
    assert_eq!(report.partitions_waiting, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_write_left_behind_goes_when_it_is_old_and_can_never_happen() {
    const LEN: usize = 150 << 10;
    const LEN_BYTES: u64 = 150 << 10;
    let mut cluster = Cluster::new().await;
    let straggler = cluster.coordinator().operation(None);
    let owner = BodyOwner::Operation(straggler.id);
    let left = cluster.store(BUCKET, "k", owner, LEN).await;
    let living = cluster.coordinator().operation(None);
    let owned = BodyOwner::Operation(living.id);
    let list = cluster.store(BUCKET, "k", owned, LEN).await;
    let named = state(owned, BodyPlace::Chunks(list), LEN);
    let key = row(BUCKET.id, "k");
    let put = cluster.propose(BUCKET, &key, &living, named, InlineBody::None);
    put.await.unwrap();
    // Orphans of a key that holds nothing, and one that is young when the others are old.
    let other = BodyOwner::Operation(cluster.coordinator().operation(None).id);
    cluster.store(BUCKET, "never", other, LEN).await;
    let before = cluster.collect(3).await;
    assert_eq!((before.orphans, before.chunks_deleted), (0, 0));
    cluster.pass(AGE + Duration::from_secs(2));
    let young = cluster.coordinator().operation(None);
    let young_owner = BodyOwner::Operation(young.id);
    let young_list = cluster.store(BUCKET, "k", young_owner, LEN).await;
    assert_eq!(cluster.sizes(), [(1, 12); 3]);
    let report = cluster.collect(3).await;
    assert_eq!((report.chunks_deleted, report.failed), (6, 0));
    assert_eq!(report.chunk_bytes_deleted, 2 * LEN_BYTES);
    cluster.comes_to_chunks([6; 3]).await;
    // The straggler wakes up: it cannot name what is gone.
    let late = state(owner, BodyPlace::Chunks(left), LEN);
    let late = cluster.propose(BUCKET, &key, &straggler, late, InlineBody::None);
    assert_eq!(late.await, Err(WriteError::TooOld));
    // The young one can.
    let on_time = state(young_owner, BodyPlace::Chunks(young_list), LEN);
    let on_time = cluster.propose(BUCKET, &key, &young, on_time, InlineBody::None);
    on_time.await.unwrap();
}

/// Going through chunks costs a look at each of them, garbage or not; rows cost little, and have their turn each time.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_rest_between_passes_and_rows_do_not() {
    let mut cluster = Cluster::new().await;
    cluster.collector.pace.chunks_every = AGE;
    cluster.collect(1).await;
    for n in 0..3 {
        let operation = cluster.coordinator().operation(None);
        let owner = BodyOwner::Operation(operation.id);
        cluster.store(BUCKET, &format!("k{n}"), owner, 1_000).await;
    }
    cluster.put(BUCKET, "dead", b"value").await;
    cluster.delete(BUCKET, "dead").await;
    cluster.pass(AGE + Duration::from_secs(2));
    let report = cluster.collect(3).await;
    assert_eq!((report.rows_dropped, report.chunks_deleted), (1, 0));
    cluster.collector.pace.chunks_every = Duration::ZERO;
    // Each member has its turn, however many passes left the chunks alone.
    let report = cluster.collect(3).await;
    assert_eq!((report.chunks_deleted, report.failed), (3, 0));
}

/// Counts the chunks that are asked for.
struct Counting {
    carried: Arc<LocalTransport>,
    chunks: Arc<AtomicU64>,
}

impl Transport for Counting {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let is_chunk = matches!(request, Request::FetchChunk(_));
        self.chunks.fetch_add(u64::from(is_chunk), Ordering::SeqCst);
        self.carried.send(node, lane, request, payload, deadline)
    }
}

/// An object of a terabyte has a list of many megabytes, stored as chunks. It is fetched once for all chunks that a disk
/// asks about, not for each.
#[tokio::test(flavor = "multi_thread")]
async fn a_stored_list_is_fetched_once_for_many_chunks() {
    const CHUNKS: u8 = 20;
    let mut cluster = Cluster::new().await;
    let owner = BodyOwner::Upload(UploadId([1; 16]));
    let len = usize::from(CHUNKS) * (64 << 10);
    let mut list = cluster.store(BUCKET, "k", owner, len).await;
    // As long as a list must be to be stored.
    let other = list.chunks[0];
    list.chunks.extend(vec![other; 500]);
    let key = ObjectKey::parse("k").unwrap();
    let coordinator = cluster.coordinator();
    let owned = coordinator.chunk_owner(BUCKET, &key, owner).unwrap();
    let mut placed = coordinator.body_place(&owned, list).await.unwrap();
    placed.keep();
    assert!(matches!(placed.place(), BodyPlace::Listed(_)));
    let operation = cluster.coordinator().operation(None);
    let named = state(owner, placed.place().clone(), len);
    let (key, none) = (row(BUCKET.id, "k"), InlineBody::None);
    let put = cluster.propose(BUCKET, &key, &operation, named, none);
    put.await.unwrap();

    let chunks = Arc::new(AtomicU64::new(0));
    let counting = Counting {
        carried: cluster.transport.clone(),
        chunks: chunks.clone(),
    };
    let (layouts, environment) = (cluster.layouts.subscribe(), &cluster.collector.environment);
    let options = CoordinatorOptions::default();
    let coordinator = Coordinator::new(Arc::new(counting), layouts, environment.clone(), options);
    cluster.collector.coordinator = Arc::new(coordinator);
    let report = cluster.collect(1).await;
    assert_eq!((report.chunks_deleted, report.failed), (0, 0));
    // By each of the three disks; twice where the first replica asked was slow.
    let fetched = chunks.load(Ordering::SeqCst);
    assert!((1..=6).contains(&fetched), "{fetched}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_one_node_missed_is_made_good_by_that_node() {
    const LEN: usize = 200 << 10;
    let mut cluster = Cluster::new().await;
    let operation = cluster.coordinator().operation(None);
    let owner = BodyOwner::Operation(operation.id);
    let list = cluster.store(BUCKET, "k", owner, LEN).await;
    let named = state(owner, BodyPlace::Chunks(list.clone()), LEN);
    let key = row(BUCKET.id, "k");
    let put = cluster.propose(BUCKET, &key, &operation, named, InlineBody::None);
    put.await.unwrap();
    cluster.delete(BUCKET, "k").await;
    for disk in &cluster.disks()[..2] {
        for chunk in &list.chunks {
            disk.deletions().add(chunk.id, Duration::ZERO);
        }
    }
    cluster.comes_to_chunks([0, 0, 4]).await;
    cluster.pass(AGE + Duration::from_secs(2));
    let report = cluster.collect(3).await;
    assert_eq!((report.chunks_deleted, report.failed), (4, 0));
    cluster.comes_to_chunks([0; 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_of_an_ended_upload_go_and_those_of_an_open_one_stay() {
    const LEN: usize = 100 << 10;
    let mut cluster = Cluster::new().await;
    let mut parts = Vec::new();
    for (n, key) in [(1, "ended"), (2, "open")] {
        parts.push(cluster.upload_part(n, key, LEN).await);
    }
    let none = cluster.collect(3).await;
    assert_eq!((none.parts_emptied, none.chunks_deleted), (0, 0));
    cluster.delete(BUCKET, "ended").await;
    // The gateway has gone with the rest of what it had to do.
    let some = cluster.collect(3).await;
    assert_eq!((some.parts_emptied, some.chunks_deleted), (1, 2));
    assert!(some.orphans > 0);
    cluster.comes_to_chunks([2; 3]).await;
    cluster.pass(AGE + Duration::from_secs(2));
    let later = cluster.collect(3).await;
    assert_eq!(later.rows_dropped, 2);
    assert_eq!(
        rows(&cluster),
        [row(BUCKET.id, "open"), parts.pop().unwrap()]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_bucket_leaves_nothing_and_one_that_is_there_loses_nothing() {
    const LEN: usize = 100 << 10;
    let mut cluster = Cluster::new().await;
    let live = BucketRef {
        id: BucketId([4; 16]),
        generation: Generation(2),
        ..BUCKET
    };
    for (name, bucket) in [("bucket/gone", BUCKET), ("bucket/live", live)] {
        let record = [&[1][..], &bucket.id.0, b"record"].concat();
        cluster.put(BucketRef::SYSTEM, name, &record).await;
    }
    // A removal that was taken back.
    cluster
        .coordinator()
        .raise(live, Generation(2))
        .await
        .unwrap();
    let upload = UploadId([9; 16]);
    for bucket in [BUCKET, live] {
        let operation = cluster.coordinator().operation(None);
        let begun = with_upload(upload);
        let key = row(bucket.id, "k");
        let begin = cluster.propose(bucket, &key, &operation, begun, InlineBody::None);
        begin.await.unwrap();
        cluster
            .store(bucket, "k", BodyOwner::Upload(upload), LEN)
            .await;
    }
    let raised = BucketRef {
        generation: Generation(1),
        ..BUCKET
    };
    cluster
        .coordinator()
        .raise(raised, Generation(1))
        .await
        .unwrap();
    let deleting = cluster.collect(3).await;
    assert_eq!((deleting.rows_buried, deleting.chunks_deleted), (0, 0));
    cluster.delete(BucketRef::SYSTEM, "bucket/gone").await;
    let gone = cluster.collect(3).await;
    assert_eq!(
        (gone.rows_buried, gone.chunks_deleted, gone.failed),
        (1, 2, 0)
    );
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.collect(3).await;
    // The live bucket's register, its key's row, and its upload's chunks.
    cluster.comes_to_chunks([2; 3]).await;
    assert_eq!(cluster.sizes(), [(2, 2); 3]);
    let key = row(live.id, "k");
    let read = cluster.coordinator().read::<KeyState>(live, &key, false);
    assert!(read.await.unwrap().state.unwrap().has_open(upload));
}

/// A recovery goes on with replicas that have missed the removal of a bucket: it is back, with what clients then write.
#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_comes_back_keeps_what_is_written_to_it() {
    let mut cluster = Cluster::new().await;
    let name = "bucket/back";
    let record = [&[1][..], &BUCKET.id.0, b"record"].concat();
    cluster.put(BucketRef::SYSTEM, name, &record).await;
    cluster.put(BUCKET, "old", b"value").await;
    let at = |generation| BucketRef {
        generation: Generation(generation),
        ..BUCKET
    };
    let raised = cluster.coordinator().raise(at(1), Generation(1));
    raised.await.unwrap();
    cluster.delete(BucketRef::SYSTEM, name).await;
    assert_eq!(cluster.collect(3).await.rows_buried, 1);

    cluster.put(BucketRef::SYSTEM, name, &record).await;
    let raised = cluster.coordinator().raise(at(2), Generation(2));
    raised.await.unwrap();
    cluster.put(at(2), "new", b"value").await;
    let report = cluster.collect(3).await;
    assert_eq!((report.rows_buried, report.failed), (0, 0));
    let key = row(BUCKET.id, "new");
    let read = cluster.coordinator().read::<KeyState>(at(2), &key, true);
    assert_eq!(read.await.unwrap().body, "value");
}

/// A recovery has lost the system bucket's partition. Every bucket looks removed then, and nobody has removed one.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_lost_bucket_holds_is_kept_and_what_a_removed_one_held_is_not() {
    let mut cluster = Cluster::new().await;
    let first = first_generation(Era(1)).0;
    let bucket = |id, generation| BucketRef {
        id: BucketId([id; 16]),
        generation: Generation(generation),
        ..BUCKET
    };
    let (lost, removed) = (bucket(5, 2), bucket(6, first + 1));
    for bucket in [lost, removed] {
        let raised = cluster.coordinator().raise(bucket, bucket.generation);
        raised.await.unwrap();
        cluster.put(bucket, "k", b"value").await;
    }
    let layout = Layout {
        era: Era(1),
        version: ringfort_ring::recover::first_version(Era(1)),
        ..Layout::clone(&cluster.layout)
    };
    cluster.layout = Arc::new(layout);
    // A pass that began before the recovery, and ends after it.
    let before = cluster.layouts.send_replace(Some(cluster.layout.clone()));
    let recovered = std::mem::replace(&mut cluster.layout, before.unwrap());
    assert_eq!(cluster.collect(3).await.rows_buried, 0);
    cluster.layout = recovered;
    for disk in cluster.disks() {
        disk.adopt_layout(&cluster.layout).await.unwrap();
    }
    assert_eq!(cluster.collect(3).await.rows_buried, 1);
    let key = row(lost.id, "k");
    let read = cluster.coordinator().read::<KeyState>(lost, &key, true);
    assert_eq!(read.await.unwrap().body, "value");
}

/// A disk of 16 TB holds four million chunks and more, and its clients want it too.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_that_are_too_many_for_one_pass_are_the_next_ones() {
    const AT_ONCE: usize = 5;
    let mut cluster = Cluster::new().await;
    cluster.collector.pace.chunks_at_once = AT_ONCE;
    for n in 0..20 {
        let operation = cluster.coordinator().operation(None);
        let owner = BodyOwner::Operation(operation.id);
        let key = format!("o{n}");
        cluster.store(BUCKET, &key, owner, 128 << 10).await;
    }
    cluster.pass(AGE + Duration::from_secs(2));
    let (disks, mut passes) = (cluster.disks(), 0);
    while cluster.sizes().iter().any(|(_, chunks)| *chunks > 0) {
        for (disk, memory) in disks.iter().zip(&mut cluster.memories) {
            let layout = &cluster.layout;
            let report = collect_disk(&cluster.collector, memory, disk, layout).await;
            assert!(report.chunks_deleted < 2 * AT_ONCE as u64, "{report:?}");
            assert_eq!(report.failed, 0);
        }
        cluster.delete_due().await;
        passes += 1;
    }
    assert!(passes > 1, "{passes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn space_comes_back() {
    let mut cluster = Cluster::new().await;
    let body = vec![5; 90];
    for n in 0..300 {
        cluster.put(BUCKET, &format!("k{n}"), &body).await;
    }
    for n in 0..20 {
        let operation = cluster.coordinator().operation(None);
        let owner = BodyOwner::Operation(operation.id);
        cluster
            .store(BUCKET, &format!("o{n}"), owner, 256 << 10)
            .await;
    }
    let written = |cluster: &Cluster| {
        let disks = cluster.disks();
        let status = disks.iter().map(DiskReplica::status);
        status
            .map(|it| it.live_bytes + it.garbage_bytes)
            .collect::<Vec<_>>()
    };
    let full = written(&cluster);
    assert!(full.iter().all(|bytes| *bytes > 5 << 20), "{full:?}");
    for n in 0..290 {
        cluster.delete(BUCKET, &format!("k{n}")).await;
    }
    cluster.pass(AGE + Duration::from_secs(2));
    // The identity writes on the keys of the orphans leave tombstones of their own.
    cluster.collect(3).await;
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.collect(3).await;
    cluster.comes_to_chunks([0; 3]).await;
    assert_eq!(cluster.sizes(), [(10, 0); 3]);
    for disk in cluster.disks() {
        while disk.compact(64 << 20).await.unwrap() {}
    }
    // Of segments of 1 MiB only the one that is being written, and markers of what was removed.
    let empty = written(&cluster);
    assert!(
        empty.iter().all(|bytes| *bytes < 1_200 << 10),
        "{empty:?} of {full:?}"
    );
    assert_eq!(rows(&cluster).len(), 10);
}
