#![allow(clippy::unwrap_used, reason = "test code")]
//! The coordinator over replicas in memory: what is answered, and what is left behind, where some of them fail.

mod busy;
mod listings;
mod locks;
mod versions;

use super::fake::{FakeCluster, Reply, full};
use super::*;
use futures_util::StreamExt as _;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Generation};
use ringfort_ring::layout::Layout as RingLayout;
use ringfort_wire::environment::{OsEntropy, WallClock};
use ringfort_wire::error::NodeError;
use ringfort_wire::id::{BucketId, ChunkId, ObjectKey, RowKey, UploadId};
use ringfort_wire::manifest::{
    BodyList, BodyOwner, BodyPlace, ChunkOwner, ChunkRef, KeyState, ObjectHead,
};
use ringfort_wire::message::{After, ListEntry, ListReply, ListWhat, Request, Response};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

mod clock;

const BUCKET: BucketRef = BucketRef {
    id: BucketId([3; 16]),
    generation: Generation(0),
    shard_count: 1,
    partition: None,
};

struct Rig {
    cluster: FakeCluster,
    coordinator: Coordinator,
    layout: watch::Sender<Option<Arc<RingLayout>>>,
}

impl Rig {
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

    /// Has the nodes' clocks be so far behind, in milliseconds.
    fn set_behind(&self, behind_ms: [u64; 3]) {
        for (node, behind_ms) in self.cluster.nodes.lock().iter_mut().zip(behind_ms) {
            node.behind_ms = behind_ms;
        }
    }

    /// Writes the one key, and waits until every replica has it.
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

    /// Reads an object that is this chunk of four bytes.
    async fn read_chunk(&self, chunk: ChunkRef) -> Vec<Result<Bytes, ReadError>> {
        let list = BodyList {
            chunks: vec![chunk],
            parts: Vec::new(),
        };
        let seen = Seen {
            state: None,
            ballot: self.coordinator.environment().ballot_past(Ballot::ZERO),
            accepted: Ballot::ZERO,
        };
        let head = ObjectHead {
            body: BodyPlace::Chunks(list),
            ..head(&seen, self.coordinator.operation(None).id, 4)
        };
        let read = self
            .coordinator
            .read_body(BUCKET, &row("k"), &head, Bytes::new(), 0..4);
        read.collect().await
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
        body: BodyPlace::Inline,
        extensions: Vec::new(),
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
async fn full_disks_refuse_a_new_value_definitely_before_any_accept_and_take_a_delete() {
    let rig = Rig::new();
    rig.put("k", "one").await.unwrap();
    rig.set_full([true, true, false]);
    rig.cluster.script(|_, request| {
        assert!(!is_accept(request), "an Accept has left");
        None
    });
    assert_eq!(rig.put("k", "two").await.unwrap_err(), WriteError::Full);
    rig.cluster.script(|_, _| None);
    assert!(matches!(
        rig.delete("k").await,
        Ok(Proposed::Written { .. })
    ));
    rig.set_full([true, false, false]);
    assert!(matches!(
        rig.put("k", "three").await,
        Ok(Proposed::Written { .. })
    ));
}

#[tokio::test]
async fn an_accept_that_every_full_disk_has_refused_is_definitely_not_written() {
    let rig = Rig::new();
    rig.cluster
        .script(|_, request| is_accept(request).then(|| Err(full())));
    assert_eq!(rig.put("k", "one").await.unwrap_err(), WriteError::Full);
    // One may have taken it: its answer was lost.
    rig.cluster.script(|node, request| {
        let lost = if node == 2 {
            CallError::TimedOut
        } else {
            full()
        };
        is_accept(request).then_some(Err(lost))
    });
    let perhaps = rig.put("k", "two").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
    // One has taken it, and says so.
    rig.cluster
        .script(|node, request| (node != 2 && is_accept(request)).then(|| Err(full())));
    let perhaps = rig.put("k", "three").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
}

#[tokio::test]
async fn a_list_of_chunks_that_nobody_kept_is_deleted() {
    let rig = Rig::new();
    let owner = owner();
    let list = BodyList {
        chunks: vec![chunk(9, b"body"); 1_000],
        parts: Vec::new(),
    };
    let chunks = || {
        let nodes = rig.cluster.nodes.lock();
        nodes.iter().map(|node| node.chunks.len()).sum::<usize>()
    };
    let mut kept = rig
        .coordinator
        .body_place(&owner, list.clone())
        .await
        .unwrap();
    assert!(matches!(kept.place(), BodyPlace::Listed(_)));
    kept.keep();
    drop(kept);
    let dropped = rig.coordinator.body_place(&owner, list).await.unwrap();
    until(|| chunks() == 6).await;
    drop(dropped);
    until(|| chunks() == 3).await;
}

#[tokio::test]
async fn a_body_that_one_replica_cannot_read_is_written_anew_there() {
    let rig = Rig::new();
    rig.put_on_all("body").await;
    rig.cluster.nodes.lock()[1]
        .rows
        .get_mut(&row("k"))
        .unwrap()
        .body = Bytes::new();
    let is_whole = || {
        let nodes = rig.cluster.nodes.lock();
        nodes[1].rows[&row("k")].body == "body"
    };
    // Any of the three may be asked for the body.
    for _ in 0..1_000 {
        let read = rig
            .coordinator
            .read::<KeyState>(BUCKET, &row("k"), true)
            .await;
        assert_eq!(read.unwrap().body, "body");
        tokio::task::yield_now().await;
        if is_whole() {
            return;
        }
    }
    panic!("not written anew");
}

/// A write reached one disk, was never acknowledged, and its body has rotted there. Nobody can write that value anew, and
/// whoever promises first shows it: a partition that moves waits for the row to be settled.
#[tokio::test(start_paused = true)]
async fn a_write_that_was_never_chosen_and_has_lost_its_body_gives_way_to_the_one_before() {
    let rig = Rig::new();
    let key = row("k");
    rig.put_on_all("one").await;
    rig.cluster
        .script(|node, request| (node != 0 && is_accept(request)).then(|| Err(full())));
    let perhaps = rig.put("k", "two").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
    let lose_body = |node: usize| {
        let mut nodes = rig.cluster.nodes.lock();
        nodes[node].rows.get_mut(&row("k")).unwrap().body = Bytes::new();
    };
    lose_body(0);
    // While one is not heard, it may be the second that has accepted it.
    rig.cluster.script(|node, _| {
        (node == 2).then(|| Err(CallError::Unreachable("it is gone".to_owned())))
    });
    assert!(rig.coordinator.mend_row(BUCKET, &row("k")).await.is_err());
    rig.cluster.script(|_, _| None);
    let mended = rig.coordinator.mend_row(BUCKET, &row("k")).await;
    assert_eq!(mended, Ok(Mended::Whole));
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "one");
    // What was chosen stays, whoever has lost its body.
    (0..3).for_each(lose_body);
    let rewritten = rig.coordinator.settle::<KeyState>(BUCKET, &key, true);
    assert!(rewritten.await.is_err());
}

/// One node was restarted and another killed just then: the one is there, and the connection to it is not yet. What it missed
/// meanwhile is on the third alone, and has to be written back before it is an answer.
#[tokio::test(start_paused = true)]
async fn a_read_waits_for_a_node_that_is_coming_back_when_another_goes() {
    let rig = Rig::new();
    let key = row("k");
    rig.put_on_all("one").await;
    rig.cluster
        .script(|node, request| (node == 1 && is_accept(request)).then(|| Err(full())));
    rig.put("k", "two").await.unwrap();
    let back_at = Instant::now() + Duration::from_secs(1);
    rig.cluster.script(move |node, _| {
        let is_away = node == 2 || (node == 1 && Instant::now() < back_at);
        is_away.then(|| Err(CallError::Unreachable("not connected".to_owned())))
    });
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert_eq!(read.await.unwrap().body, "two");
    // Nobody comes back: then it is said, and soon.
    rig.cluster.script(|node, _| {
        (node != 0).then(|| Err(CallError::Unreachable("not connected".to_owned())))
    });
    let began = Instant::now();
    let read = rig.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert!(matches!(read.await, Err(ReadError::NotEnoughReplicas(_))));
    assert!(began.elapsed() < Duration::from_secs(4));
}

/// Every sweep and read meets what a full disk has missed. It must not be sent all of that each time, nor count as mended.
#[tokio::test]
async fn a_full_disk_that_is_behind_is_asked_once_and_gets_what_is_small() {
    let rig = Rig::new();
    rig.put("live", "body").await.unwrap();
    rig.put("dead", "body").await.unwrap();
    rig.delete("dead").await.unwrap();
    let has = |name: &str| rig.cluster.nodes.lock()[2].rows.contains_key(&row(name));
    until(|| has("live") && has("dead")).await;
    rig.cluster.nodes.lock()[2].rows.clear();
    let (offered, bodies) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let counts = (offered.clone(), bodies.clone());
    rig.cluster.script(move |node, request| match request {
        Request::Accept(accept) if node == 2 && accept.key == row("live") => {
            counts.0.fetch_add(1, Ordering::SeqCst);
            Some(Err(full()))
        }
        Request::Read(read) if read.wants_body => {
            counts.1.fetch_add(1, Ordering::SeqCst);
            None
        }
        _ => None,
    });
    for _ in 0..3 {
        let mended = rig.coordinator.mend_row(BUCKET, &row("live")).await;
        assert_eq!(mended, Ok(Mended::NoRoom));
    }
    let count = |of: &AtomicU32| of.load(Ordering::SeqCst);
    assert_eq!((count(&offered), count(&bodies)), (1, 1));
    let mended = rig.coordinator.mend_row(BUCKET, &row("dead")).await;
    assert_eq!(mended, Ok(Mended::Whole));
    let slot_of = |name: &str| rig.cluster.nodes.lock()[2].rows[&row(name)].state.len();
    assert!(slot_of("dead") > 0 && slot_of("live") == 0);
}

/// While repairs are slow, rows that wait for one must not grow without bound.
#[tokio::test(start_paused = true)]
async fn a_row_that_waits_to_be_settled_waits_once_until_it_has_its_turn() {
    let rig = Rig::new();
    let all = rig.coordinator.inner.repairs.clone();
    let busy = all.acquire_many_owned(32).await.unwrap();
    let is_waiting = || rig.coordinator.inner.looked_at_again.is_waiting(&row("k"));
    rig.coordinator.look_again_later(BUCKET, &row("k"));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(is_waiting());
    drop(busy);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!is_waiting());
}

#[tokio::test]
async fn a_replica_that_lacks_a_chunk_is_told_so() {
    let rig = Rig::new();
    let chunk = chunk(9, b"body");
    let has = |index: usize| rig.cluster.nodes.lock()[index].noted.contains(&chunk.id);
    let disks = [1, 2, 3].map(|n| DiskId([n; 16]));
    let mut order = [0, 1, 2];
    order.sort_by_key(|index| ringfort_ring::placement::read_rank(chunk.id.0, disks[*index]));
    let [first, second, last] = order;
    rig.cluster.nodes.lock()[last]
        .chunks
        .insert(chunk.id, Bytes::from_static(b"body"));
    assert_eq!(
        rig.read_chunk(chunk).await,
        [Ok(Bytes::from_static(b"body"))]
    );
    rig.coordinator.deliver_hints(&disks.into());
    until(|| has(first) && has(second)).await;
    assert!(!has(last));
}

/// A node checks what it reads, and may send something else all the same.
#[tokio::test]
async fn a_chunk_that_is_not_what_its_digest_says_is_read_from_another_replica() {
    let rig = Rig::new();
    let chunk = chunk(9, b"body");
    let mut sent = [b"bent", b"body", b"BODY"];
    // Each is asked first once.
    for _ in 0..3 {
        sent.rotate_left(1);
        for (node, data) in rig.cluster.nodes.lock().iter_mut().zip(sent) {
            node.chunks.insert(chunk.id, Bytes::from_static(data));
        }
        assert_eq!(
            rig.read_chunk(chunk).await,
            [Ok(Bytes::from_static(b"body"))]
        );
    }
}

/// It would be gone with that one disk.
#[tokio::test(start_paused = true)]
async fn a_body_of_which_one_replica_alone_has_a_chunk_is_not_stored() {
    let rig = Rig::new();
    rig.cluster.script(|node, request| {
        let is_refused = node != 2 && matches!(request, Request::StoreChunk(_));
        is_refused.then(gone)
    });
    let mut writer = rig.coordinator.body_writer(owner(), 0);
    writer.push(Bytes::from_static(b"body")).await.unwrap();
    let stored = writer.finish().await;
    assert!(matches!(stored, Err(WriteError::NotEnoughReplicas(_))));
}

/// A node that answers again is sent what it missed, and then it is gone again, or the others are.
#[tokio::test]
async fn what_a_replica_missed_is_remembered_until_it_has_it() {
    let rig = Rig::new();
    let waiting = || rig.coordinator.hints_waiting().0;
    rig.cluster.script(|node, _| (node == 2).then(gone));
    rig.put("k", "body").await.unwrap();
    until(|| waiting() == 1).await;
    let asked = Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    rig.cluster.script(move |_, _| {
        count.fetch_add(1, Ordering::SeqCst);
        Some(gone())
    });
    let all = [1, 2, 3].map(|n| DiskId([n; 16])).into();
    rig.coordinator.deliver_hints(&all);
    // Then it has been taken from the list.
    until(|| asked.load(Ordering::SeqCst) == 3).await;
    until(|| waiting() == 1).await;
    rig.cluster.script(|_, _| None);
    until(|| {
        rig.coordinator.deliver_hints(&all);
        let nodes = rig.cluster.nodes.lock();
        let held = nodes[2].rows.get(&row("k"));
        held.is_some_and(|held| held.body == "body")
    })
    .await;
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
        let Request::List(request) = request else {
            return None;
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
    // Whoever can go on from entries only is not told of an end that is none.
    let page = rig.coordinator.list(BUCKET, &query).await;
    assert!(matches!(page, Err(ReadError::NotEnoughReplicas(_))));
}

fn chunk(id: u8, data: &[u8]) -> ChunkRef {
    ChunkRef {
        id: ChunkId([id; 16]),
        len: u32::try_from(data.len()).unwrap(),
        blake3: *blake3::hash(data).as_bytes(),
    }
}

/// Waits for what happens in the background.
async fn until(mut is_so: impl FnMut() -> bool) {
    for _ in 0..100_000 {
        if is_so() {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("it does not happen");
}

/// A full disk on one node of the control set keeps nobody from draining it.
#[tokio::test]
async fn a_change_of_the_layout_is_led_by_a_node_that_can_keep_it() {
    let (cluster, coordinator, known) = FakeCluster::new(CoordinatorOptions::default());
    let mut layout = super::fake::layout();
    layout.control = vec![0, 1, 2];
    known.send_replace(Some(Arc::new(layout)));
    for (second, changed) in [
        (ChangeLayoutReply::Changed { version: 9 }, Ok(9)),
        (ChangeLayoutReply::Refused(UNCHANGED.to_owned()), Ok(1)),
        (
            ChangeLayoutReply::Refused("no".to_owned()),
            Err("no; the change may already have been made".to_owned()),
        ),
    ] {
        cluster.script(move |node, _| {
            Some(match node {
                0 => Err(NodeError::new(NodeErrorCode::Io, "no space left").into()),
                _ => Ok((Response::ChangeLayout(second.clone()), Bytes::new())),
            })
        });
        assert_eq!(coordinator.change_layout(Bytes::new()).await, changed);
    }
}

/// During an upgrade, whoever can read a change judges it, wherever it stands in the control set.
#[tokio::test]
async fn a_change_of_the_layout_is_judged_by_a_node_that_can_read_it() {
    let (cluster, coordinator, known) = FakeCluster::new(CoordinatorOptions::default());
    let mut layout = super::fake::layout();
    layout.control = vec![0, 1, 2];
    known.send_replace(Some(Arc::new(layout)));
    let refusal = |why: &str| ChangeLayoutReply::Refused(why.to_owned());
    for (newest, changed) in [
        (ChangeLayoutReply::Changed { version: 9 }, Ok(9)),
        (refusal("no"), Err("no".to_owned())),
    ] {
        cluster.script(move |node, _| {
            let reply = match node {
                0 => refusal("this release does not know such a change"),
                1 => refusal("this release does not support this change"),
                _ => newest.clone(),
            };
            Some(Ok((Response::ChangeLayout(reply), Bytes::new())))
        });
        assert_eq!(coordinator.change_layout(Bytes::new()).await, changed);
    }
}
