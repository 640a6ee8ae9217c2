#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests of the coordinator against in-memory replicas: what it answers, and what it leaves stored, when some replicas fail.

mod busy;
mod chunks;
mod compressed;
mod dead_rows;
mod edits;
mod full_disks;
mod layout_changes;
mod listings;
mod locks;
mod lost;
mod memory;
mod moves;
mod overload;
mod partial_outage;
mod pools;
mod repair;
mod retries;
mod sealed;
mod slow_links;
mod version_listings;
mod versions;

use super::fake::{FakeCluster, Reply, full};
use super::*;
use futures_util::StreamExt as _;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Generation};
use ringfort_ring::layout::Layout as RingLayout;
use ringfort_types::data_key::BodyKey;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey, UploadId};
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, ChunkOwner, ChunkRef, KeyState, ObjectHead,
};
use ringfort_wire::environment::{OsEntropy, WallClock};
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{After, ListEntry, ListReply, ListWhat, Request, Response};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

mod clock;

const BUCKET: BucketRef = BucketRef {
    id: BucketId([3; 16]),
    generation: Generation(0),
    shard_count: 1,
    partition: None,
    latest_snapshot: None,
    sees_hidden: false,
};

struct Rig {
    cluster: FakeCluster,
    coordinator: Coordinator,
    layout: watch::Sender<Option<Arc<RingLayout>>>,
}

impl Rig {
    fn bare_key(&self) -> BodyKey {
        BodyKey::bare(self.coordinator.new_data_key())
    }

    fn new() -> Self {
        Self::with(CoordinatorOptions::default())
    }

    fn with(options: CoordinatorOptions) -> Self {
        let (cluster, coordinator, layout) = FakeCluster::new(options);
        Self {
            cluster,
            coordinator,
            layout,
        }
    }

    fn set_full(&self, full: [bool; 3]) {
        for (node, is_full) in self.cluster.nodes.lock().iter_mut().zip(full) {
            node.is_full = is_full;
        }
    }

    /// Sets how far each node's clock is behind, in milliseconds.
    fn set_behind(&self, behind_ms: [u64; 3]) {
        for (node, behind_ms) in self.cluster.nodes.lock().iter_mut().zip(behind_ms) {
            node.behind_ms = behind_ms;
        }
    }

    /// Writes the key `k`, and waits until every replica has it.
    async fn put_on_all(&self, body: &'static str) {
        self.put("k", body).await.unwrap();
        until(|| {
            let nodes = self.cluster.nodes.lock();
            nodes.iter().all(|node| node.rows.len() == 1)
        })
        .await;
    }

    async fn put(
        &self,
        name: &str,
        body: &'static str,
    ) -> Result<Proposed<KeyState, ()>, WriteError> {
        let operation = self.coordinator.operation(None);
        self.coordinator
            .propose(BUCKET, &row(name), &operation, |seen| Change::Write {
                state: KeyState {
                    head: Some(Box::new(head(&seen, operation.id, body.len()))),
                    ..KeyState::default()
                },
                body: InlineBody::New(Bytes::from_static(body.as_bytes())),
                answer: Vec::new(),
            })
            .await
    }

    /// Reads an object that consists of this one chunk.
    async fn read_chunk(&self, chunk: ChunkRef) -> Vec<Result<Bytes, ReadError>> {
        self.read_chunks(vec![chunk]).collect().await
    }

    fn read_chunks(&self, chunks: Vec<ChunkRef>) -> BodyStream {
        let size = chunks.iter().map(|it| u64::from(it.len)).sum();
        let list = BodyList {
            chunks,
            parts: Vec::new(),
        };
        let head = self.head_of(BodyPlace::chunks(list, None), size);
        self.coordinator
            .read_body(BUCKET, &row("k"), &head, Bytes::new(), 0..u64::MAX)
    }

    fn head_of(&self, body: BodyPlace, size: u64) -> ObjectHead {
        let seen = Seen {
            clocks: ClockBounds::UNKNOWN,
            state: None,
            ballot: self.coordinator.environment().ballot_past(Ballot::ZERO),
            accepted: Ballot::ZERO,
            rows: &[],
            generation: None,
        };
        ObjectHead {
            body,
            size,
            ..head(&seen, self.coordinator.operation(None).id, 0)
        }
    }

    async fn delete(&self, name: &str) -> Result<Proposed<KeyState, ()>, WriteError> {
        let operation = self.coordinator.operation(None);
        self.coordinator
            .propose(BUCKET, &row(name), &operation, |_| Change::Write {
                state: KeyState::default(),
                body: InlineBody::None,
                answer: Vec::new(),
            })
            .await
    }
}

/// Bytes without a pattern.
fn plaintext(len: usize) -> Bytes {
    let mut plain = vec![0; len];
    blake3::Hasher::new().finalize_xof().fill(&mut plain);
    plain.into()
}

fn row(name: &str) -> RowKey {
    RowKey::object(BUCKET.id, ObjectKey::parse(name).unwrap())
}

fn head(seen: &Seen<'_, KeyState>, owner: OperationId, len: usize) -> ObjectHead {
    ObjectHead {
        version: seen.ballot,
        owner: BodyOwner::Operation(owner),
        modified_ms: 0,
        size: len as u64,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions: Default::default(),
    }
}

fn owner() -> ChunkOwner {
    ChunkOwner {
        bucket: BUCKET.id,
        partition: ringfort_ring::id::PartitionId(0),
        key: ObjectKey::parse("k").unwrap(),
        owner: BodyOwner::Upload(UploadId([1; 16])),
    }
}

fn gone() -> Reply {
    Err(CallError::Unreachable("gone".to_owned()))
}

fn is_accept(request: &Request) -> bool {
    matches!(request, Request::Accept(_))
}

#[tokio::test]
async fn a_value_whose_body_is_another_is_never_sent() {
    let rig = Rig::new();
    rig.cluster.script(|_, request| {
        assert!(!is_accept(request), "an Accept has left");
        None
    });
    let operation = rig.coordinator.operation(None);
    let proposed: Result<Proposed<KeyState, ()>, _> = rig
        .coordinator
        .propose(BUCKET, &row("k"), &operation, |seen| Change::Write {
            state: KeyState {
                head: Some(Box::new(head(&seen, operation.id, 4))),
                ..KeyState::default()
            },
            body: InlineBody::Keep,
            answer: Vec::new(),
        })
        .await;
    assert!(matches!(proposed, Err(WriteError::Corrupt(_))));
}

#[tokio::test]
async fn what_keeps_the_body_of_an_empty_register_has_none() {
    let rig = Rig::new();
    let operation = rig.coordinator.operation(None);
    let proposed: Result<Proposed<KeyState, ()>, _> = rig
        .coordinator
        .propose(BUCKET, &row("k"), &operation, |_| Change::Write {
            state: KeyState::default(),
            body: InlineBody::Keep,
            answer: Vec::new(),
        })
        .await;
    assert!(matches!(proposed, Ok(Proposed::Written { .. })));
}

#[tokio::test]
async fn a_listing_that_meets_only_deleted_keys_in_its_time_goes_on_behind_them() {
    let rig = Rig::with(CoordinatorOptions {
        operation_timeout: Duration::ZERO,
        ..CoordinatorOptions::default()
    });
    let accepted = rig.coordinator.environment().ballot_past(Ballot::ZERO);
    rig.cluster.script(move |_, request| {
        // A failed comparison makes the listing ask every replica for its rows.
        let Request::List(request) = request else {
            return matches!(request, Request::CompareList(_)).then(gone);
        };
        let n = match &request.after {
            After::Key(key) => key.trim_start_matches('k').parse::<u32>().unwrap() + 1,
            _ => 0,
        };
        let key = format!("k{n}");
        let page = ListReply::Page {
            entries: vec![ListEntry::Row {
                key: ObjectKey::parse(key.clone()).unwrap(),
                accepted,
                object: None,
                uploads: Vec::new(),
            }],
            examined_to: Some(After::Key(key)),
        };
        Some(Ok((Response::List(page), Bytes::new())))
    });
    let mut query = ListQuery {
        prefix: String::new(),
        after: After::Start,
        delimiter: None,
        limit: 10,
        what: ListWhat::Objects,
    };
    for n in 0..3 {
        let page = rig
            .coordinator
            .list_in_pieces(BUCKET, &query)
            .await
            .unwrap();
        assert_eq!((page.entries.len(), page.is_truncated), (0, true));
        assert_eq!(page.next, Some(After::Key(format!("k{n}"))));
        query.after = page.next.unwrap();
    }
    // Callers of `list` continue from a page's last entry, so an empty page would look like the end. They get an error instead.
    let page = rig.coordinator.list(BUCKET, &query).await;
    assert!(matches!(page, Err(ReadError::NotEnoughReplicas(_))));
}

fn chunk(id: u8, data: &[u8]) -> ChunkRef {
    ChunkRef {
        id: ChunkId([id; 16]),
        len: u32::try_from(data.len()).unwrap(),
        digest: *blake3::hash(data).as_bytes(),
    }
}

/// Lets background tasks run until `is_so` returns `true`. Panics if it never does.
async fn until(mut is_so: impl FnMut() -> bool) {
    for _ in 0..100_000 {
        if is_so() {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("it does not happen");
}
