#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests what garbage collection removes and keeps, on three nodes in one process whose clock the tests control.

mod buckets;
mod orphans;
mod removed_versions;
mod tombstones;
mod versions;

use super::{Collector, GarbageMemory, GarbagePace, GarbageReport, collect_disk};
use crate::repair::testing::{Cluster, node_id};
use crate::replica::DiskReplica;
use bytes::Bytes;
use ringfort_coordinator::{
    BucketRef, Change, Coordinator, CoordinatorOptions, InlineBody, OperationContext, Proposed,
    Seen, StoredBody, WriteError,
};
use ringfort_ring::id::{Epoch, Era, Generation, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Member, Members, Row};
use ringfort_ring::level::Level;
use ringfort_types::catalog::first_generation;
use ringfort_types::id::{BucketId, ObjectKey, Payload, RowKey, UploadId};
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead, OpenUpload, PartHead, PartState,
};
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use ringfort_wire::error::CallError;
use ringfort_wire::local::LocalTransport;
use ringfort_wire::message::{PingRequest, Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const AGE: Duration = Duration::from_secs(3_600);
const BUCKET: BucketRef = BucketRef {
    id: BucketId([3; 16]),
    generation: Generation(0),
    shard_count: 1,
    partition: None,
    latest_snapshot: None,
    sees_hidden: false,
};

struct HandClock(AtomicU64);

impl WallClock for HandClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// A cluster of three nodes with its garbage collector.
struct Collected {
    clock: Arc<HandClock>,
    memories: Vec<GarbageMemory>,
    layout: Arc<Layout>,
    collector: Collector,
    cluster: Cluster,
}

impl Deref for Collected {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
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

/// Returns the layout entries of four partitions. Each partition is on all three disks, and the disks take turns to be listed
/// first.
fn rotated_rows() -> Vec<Row> {
    let row = |first: u16| {
        let member = |place: u16| Member {
            disk: (first + place) % 3,
            joined: Epoch(1),
        };
        Row {
            epoch: Epoch(1),
            members: Members::Stable((0..3).map(member).collect()),
        }
    };
    (0..4).map(row).collect()
}

impl Collected {
    async fn new() -> Self {
        let clock = Arc::new(HandClock(AtomicU64::new(1_800_000_000_000)));
        let environment = Environment::new(clock.clone(), Arc::new(OsEntropy));
        let options = CoordinatorOptions {
            inline_max_bytes: 100,
            chunk_bytes: 64 << 10,
            scan_page: 3,
            ..CoordinatorOptions::default()
        };
        let cluster = Cluster::open(3, &environment, options, |_, config| {
            config.engine.segment_bytes = 1 << 20;
            config.engine.is_durable = false;
            config.garbage = pace();
        })
        .await;
        let mut layout = cluster.layout_of(1, rotated_rows());
        Arc::make_mut(&mut layout).level = Level::NEWEST;
        cluster.take_in_all(&layout).await;
        Self {
            collector: Collector {
                transport: cluster.transport.clone(),
                coordinator: Arc::clone(&cluster.coordinator),
                environment,
                pace: pace(),
            },
            memories: vec![
                GarbageMemory::default(),
                GarbageMemory::default(),
                GarbageMemory::default(),
            ],
            clock,
            layout,
            cluster,
        }
    }

    fn coordinator(&self) -> &Coordinator {
        &self.collector.coordinator
    }

    fn pass(&self, span: Duration) {
        let ms = u64::try_from(span.as_millis()).unwrap();
        self.clock.0.fetch_add(ms, Ordering::SeqCst);
    }

    /// Runs `passes` passes on every node, carries out the deletions that they request, and returns the sum of their reports.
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

    /// Waits for the requests to delete chunks to arrive, and carries them out without the grace period for readers.
    async fn delete_due(&self) {
        for _ in 0..50 {
            tokio::task::yield_now().await;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        for disk in self.disks() {
            disk.deletions().run_due(true).await;
            disk.checkpoint().await.unwrap();
        }
    }

    fn sizes(&self) -> Vec<(u64, u64)> {
        let disks = self.disks();
        let status = disks.iter().map(DiskReplica::status);
        status.map(|it| (it.rows, it.chunks)).collect()
    }

    /// Waits until the disks hold the `expected` numbers of chunks. This has to poll, because deletions are sent in the
    /// background.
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
        // Renew the deadline, because a test may reuse an operation's id long after creating it.
        let operation = OperationContext {
            deadline: self.coordinator().operation(None).deadline,
            ..operation.clone()
        };
        let done = self
            .coordinator()
            .propose(bucket, row, &operation, decide)
            .await?;
        assert!(matches!(
            done,
            Proposed::Written { .. } | Proposed::AlreadyDone { .. }
        ));
        self.await_all_replicas(row).await;
        Ok(())
    }

    /// Waits until all reachable replicas have the latest write to `row`. The write itself returns as soon as a majority has it.
    async fn await_all_replicas(&self, row: &RowKey) {
        let ballot = |disk: &DiskReplica| disk.engine().row(row).unwrap().map(|it| it.ballot);
        let written = self.disks().iter().filter_map(ballot).max();
        for (node, disk) in self.nodes.iter().zip(self.disks()) {
            let ping = self.coordinator().ask_node(node.id(), PingRequest {});
            let is_reachable = ping.await.is_ok();
            while is_reachable && ballot(&disk) < written {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    async fn put(&self, bucket: BucketRef, key: &str, bytes: &[u8]) {
        let operation = self.coordinator().operation(None);
        let owner = BodyOwner::Operation(operation.id);
        let state = state(owner, BodyPlace::INLINE, bytes.len());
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

    /// Stores the chunks of a body on all replicas, without writing an object that refers to them.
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

    /// Starts a multipart upload, and stores one part of `len` bytes.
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
                extensions: Default::default(),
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
        self.await_all_replicas(&part).await;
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
        let mut writer = self.coordinator().body_writer(owner, 0, None);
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
            extensions: Default::default(),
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
            extensions: Default::default(),
        }],
        ..KeyState::default()
    }
}

/// Returns the keys of the rows on the first node's disk.
fn rows(cluster: &Collected) -> Vec<RowKey> {
    let all = (0..4).map(|partition| (PartitionId(partition), u32::MAX));
    let disk = &cluster.disks()[0];
    let rows = disk
        .engine()
        .scan_row_leaves(&all.collect(), None, 1_000, 1_000);
    let rows = rows.unwrap().found.into_iter();
    rows.map(|(key, ..)| key).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn space_comes_back() {
    let mut cluster = Collected::new().await;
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
    let written = |cluster: &Collected| {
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
    // Before deleting orphaned chunks, the collector writes the row of their key again. If the key has no object, that write
    // leaves a new tombstone. So collect a second time.
    cluster.collect(3).await;
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.collect(3).await;
    cluster.comes_to_chunks([0; 3]).await;
    assert_eq!(cluster.sizes(), [(10, 0); 3]);
    for disk in cluster.disks() {
        while disk.compact(64 << 20).await.unwrap().has_more {}
    }
    // All that may remain is the 1 MiB segment that is being written, and the records of the deletions.
    let empty = written(&cluster);
    assert!(
        empty.iter().all(|bytes| *bytes < 1_200 << 10),
        "{empty:?} of {full:?}"
    );
    assert_eq!(rows(&cluster).len(), 10);
}
