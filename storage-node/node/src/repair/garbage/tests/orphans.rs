//! Tests the collection of chunks and parts that nothing refers to any more.

use super::*;
use crate::repair::testing::rot_head_of_sevens;
use ringfort_engine::Mutation;
use ringfort_types::id::ChunkId;

#[tokio::test(flavor = "multi_thread")]
async fn what_a_write_left_behind_goes_when_it_is_old_and_can_never_happen() {
    const LEN: usize = 150 << 10;
    const LEN_BYTES: u64 = 150 << 10;
    let mut cluster = Collected::new().await;
    let straggler = cluster.coordinator().operation(None);
    let owner = BodyOwner::Operation(straggler.id);
    let left = cluster.store(BUCKET, "k", owner, LEN).await;
    let living = cluster.coordinator().operation(None);
    let owned = BodyOwner::Operation(living.id);
    let list = cluster.store(BUCKET, "k", owned, LEN).await;
    let named = state(owned, BodyPlace::chunks(list, None), LEN);
    let key = row(BUCKET.id, "k");
    let put = cluster.propose(BUCKET, &key, &living, named, InlineBody::None);
    put.await.unwrap();
    // Add orphaned chunks for a key that has no object. Then let the orphans grow old enough to collect, and start the write
    // `young`, whose chunks must be kept.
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
    // The old write finally tries to commit. It must fail, because its chunks are gone.
    let late = state(owner, BodyPlace::chunks(left, None), LEN);
    let late = cluster.propose(BUCKET, &key, &straggler, late, InlineBody::None);
    assert_eq!(late.await, Err(WriteError::TooOld));
    // The recent write can still commit.
    let on_time = state(young_owner, BodyPlace::chunks(young_list, None), LEN);
    let on_time = cluster.propose(BUCKET, &key, &young, on_time, InlineBody::None);
    on_time.await.unwrap();
}

/// Scanning chunks costs a read for each, so most passes skip it. Scanning rows is cheap, so every pass does it.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_rest_between_passes_and_rows_do_not() {
    let mut cluster = Collected::new().await;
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
    // The three replicas take turns to check chunks, so three passes must find all the orphans. The earlier passes skipped the
    // chunk scan, and must not have used up any replica's turn.
    let report = cluster.collect(3).await;
    assert_eq!((report.chunks_deleted, report.failed), (3, 0));
}

/// A transport that counts the requests to fetch a chunk.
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

/// The chunk list of a terabyte object takes many megabytes, and is itself stored as chunks. A disk must fetch it once, not
/// once for each chunk that it checks.
#[tokio::test(flavor = "multi_thread")]
async fn a_stored_list_is_fetched_once_for_many_chunks() {
    const CHUNKS: u8 = 20;
    let mut cluster = Collected::new().await;
    let owner = BodyOwner::Upload(UploadId([1; 16]));
    let len = usize::from(CHUNKS) * (64 << 10);
    let mut list = cluster.store(BUCKET, "k", owner, len).await;
    // Pad the list until it is long enough to be stored as chunks.
    let other = list.chunks[0];
    list.chunks.extend(vec![other; 500]);
    let key = ObjectKey::parse("k").unwrap();
    let coordinator = cluster.coordinator();
    let owned = coordinator.chunk_owner(BUCKET, &key, owner).unwrap();
    let mut placed = coordinator.body_place(&owned, list, None).await.unwrap();
    placed.keep();
    assert!(placed.place().has_external_list());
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
    // Each of the three disks fetches the list once, or twice if the first replica that it asked was slow.
    let fetched = chunks.load(Ordering::SeqCst);
    assert!((1..=6).contains(&fetched), "{fetched}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_one_node_missed_is_made_good_by_that_node() {
    const LEN: usize = 200 << 10;
    let mut cluster = Collected::new().await;
    let operation = cluster.coordinator().operation(None);
    let owner = BodyOwner::Operation(operation.id);
    let list = cluster.store(BUCKET, "k", owner, LEN).await;
    let named = state(owner, BodyPlace::chunks(list.clone(), None), LEN);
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
    let mut cluster = Collected::new().await;
    let mut parts = Vec::new();
    for (n, key) in [(1, "ended"), (2, "open")] {
        parts.push(cluster.upload_part(n, key, LEN).await);
    }
    let none = cluster.collect(3).await;
    assert_eq!((none.parts_emptied, none.chunks_deleted), (0, 0));
    cluster.delete(BUCKET, "ended").await;
    // The gateway has not cleaned up after the upload, as if it had crashed.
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

/// A pass reads a limited number of chunks, and the next pass continues from there. A 16 TB disk holds four million chunks or
/// more, and reading them all at once would starve its clients.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_that_are_too_many_for_one_pass_are_the_next_ones() {
    const AT_ONCE: usize = 5;
    let mut cluster = Collected::new().await;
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
async fn a_leftover_goes_even_if_its_only_record_is_damaged() {
    let mut cluster = Collected::new().await;
    let (id, key) = (ChunkId([5; 16]), ObjectKey::parse("k").unwrap());
    let owner = BodyOwner::Operation(cluster.coordinator().operation(None).id);
    let owner = cluster.coordinator().chunk_owner(BUCKET, &key, owner);
    let stored = cluster.disk(0).engine().submit(Mutation::Chunk {
        id,
        partition: cluster.layout.chunk_placement().partition_of(id.0),
        epoch: Epoch(1),
        owner: owner.unwrap(),
        digest: *blake3::hash(&[7; 5_000]).as_bytes(),
        data: Bytes::from(vec![7; 5_000]),
    });
    stored.await.unwrap();
    rot_head_of_sevens(&cluster.folder.path().join("d0"));
    cluster.pass(AGE + Duration::from_secs(2));
    assert_eq!(cluster.collect(3).await.chunks_deleted, 1);
    cluster.comes_to_chunks([0; 3]).await;
}

/// If a recovery has lost a key or a bucket, what it has left behind may be all that remains of an object.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_orphans_parts_and_what_a_bucket_has_left() {
    let mut cluster = Collected::new().await;
    cluster.upload_part(1, "ended", 100 << 10).await;
    cluster.delete(BUCKET, "ended").await;
    let unlisted = BucketRef {
        id: BucketId([5; 16]),
        generation: Generation(2),
        ..BUCKET
    };
    let raised = cluster.coordinator().raise(unlisted, unlisted.generation);
    raised.await.unwrap();
    cluster.put(unlisted, "k", b"value").await;

    for (held_since_ms, gone) in [(Some(0), [0, 0, 0]), (None, [1, 2, 1])] {
        let mut layout = Layout::clone(&cluster.layout);
        layout.deletions_held_since_ms = held_since_ms;
        layout.version += if held_since_ms.is_some() { 1 } else { 2 };
        cluster.layouts.send_replace(Some(Arc::new(layout)));
        let it = cluster.collect(3).await;
        assert_eq!([it.parts_emptied, it.chunks_deleted, it.rows_buried], gone);
    }
}
