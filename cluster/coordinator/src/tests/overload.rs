//! Tests with more clients than the nodes can serve within any timeout. Requests must queue instead of failing, and no work may
//! be done twice.

use super::*;
use crate::chunks::OutgoingChunk;
use crate::fake::Link;
use futures_util::future::join_all;
use ringfort_ring::class::{ClassName, chunk_id};
use std::future::pending;

const CLIENTS: usize = 1_000;
const CHUNK_BYTES: u32 = 4 << 20;

impl Rig {
    fn throttle(&self, ms_per_call: u64) {
        *self.cluster.link.lock() = Some(Link {
            per_call: Duration::from_millis(ms_per_call),
            free_at: Instant::now(),
            calls: 0,
        });
    }

    fn calls(&self) -> usize {
        self.cluster.link.lock().as_ref().unwrap().calls
    }

    fn large_chunk_on_all(&self) -> (ChunkRef, Bytes) {
        let data = Bytes::from(vec![7; CHUNK_BYTES as usize]);
        let chunk = chunk(9, &data);
        for node in self.cluster.nodes.lock().iter_mut() {
            node.chunks.insert(chunk.id, data.clone());
        }
        (chunk, data)
    }
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_uploads_sends_each_replica_once() {
    let (rig, owner) = (Rig::new(), owner());
    let (chunk, data) = rig.large_chunk_on_all();
    rig.throttle(30);
    let store = |_| {
        rig.coordinator.store_chunk(
            OutgoingChunk::new(chunk, data.clone(), false),
            &owner,
            pending(),
        )
    };
    let stored = join_all((0..CLIENTS).map(store)).await;
    assert!(stored.iter().all(Result::is_ok));
    assert_eq!(rig.calls(), 3 * CLIENTS);
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_downloads_reads_each_chunk_once() {
    let rig = Rig::new();
    let (chunk, _) = rig.large_chunk_on_all();
    rig.throttle(30);
    // Skip the first byte, because a read of the whole chunk would hash it each time.
    let fetch = |_| rig.coordinator.read_chunk(chunk, 1..CHUNK_BYTES);
    let fetched = join_all((0..CLIENTS).map(fetch)).await;
    assert!(fetched.iter().all(Result::is_ok));
    assert_eq!(rig.calls(), CLIENTS);
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_listings_still_compares() {
    let (rig, _) = listings::rig().await;
    rig.throttle(10);
    let pages = join_all((0..CLIENTS).map(|_| listings::list(&rig))).await;
    assert!(pages.iter().all(|page| *page == listings::KEYS));
    assert_eq!(rig.calls(), 2 * CLIENTS);
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_does_not_make_replicas_look_slow() {
    let rig = Rig::new();
    let (chunk, data) = rig.large_chunk_on_all();
    rig.throttle(10);
    let mut body = rig.read_chunks(vec![chunk; 6]);
    for sent in 1..=6 {
        assert!(body.next().await.unwrap().unwrap() == data);
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(rig.calls(), (sent + 1).min(6));
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_crowd_learns_of_an_outage() {
    for (ms_per_call, seconds) in [(0, 3..4), (60_000, 20..45)] {
        let (rig, owner, began) = (Rig::new(), owner(), Instant::now());
        let (chunk, data) = rig.large_chunk_on_all();
        rig.throttle(ms_per_call);
        rig.cluster.script(|_, _| Some(gone()));
        let store = |_| {
            rig.coordinator.store_chunk(
                OutgoingChunk::new(chunk, data.clone(), false),
                &owner,
                pending(),
            )
        };
        let stored = join_all((0..200).map(store)).await;
        assert!(stored.iter().all(Result::is_err));
        let simulated = began.elapsed().as_secs();
        assert!(seconds.contains(&simulated), "{simulated} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_upload_leaves_the_line() {
    let rig = Rig::new();
    let (chunk, data) = rig.large_chunk_on_all();
    rig.throttle(30);
    let mut writers = Vec::new();
    for _ in 0..20 {
        let mut writer = rig.coordinator.body_writer(owner(), 0, None);
        writer.push(data.clone()).await.unwrap();
        writers.push(writer);
        // Lets its transfer join the line.
        tokio::task::yield_now().await;
    }
    let stores = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&stores);
    rig.cluster.script(move |_, request| {
        let is_of_writers = matches!(request, Request::StoreChunk(it) if it.chunk != chunk);
        counted.fetch_add(is_of_writers.into(), Ordering::Relaxed);
        None
    });
    drop(writers);
    let owner = owner();
    let last_in_line =
        rig.coordinator
            .store_chunk(OutgoingChunk::new(chunk, data, false), &owner, pending());
    last_in_line.await.unwrap();
    assert_eq!(stores.load(Ordering::Relaxed), 3 * 8, "one window's worth");
}

#[tokio::test(start_paused = true)]
async fn a_crowd_in_one_storage_class_does_not_hold_up_another() {
    let rig = Rig::new();
    let (standard, _) = rig.large_chunk_on_all();
    let id = ChunkId(chunk_id([9; 16], ClassName::all().next()));
    let fetch = |chunk| rig.coordinator.read_chunk(chunk, 1..CHUNK_BYTES);
    rig.throttle(60_000);
    let _crowd: Vec<_> = (0..100)
        .map(|_| fetch(ChunkRef { id, ..standard }))
        .collect();
    until(|| rig.calls() > 8).await;
    rig.throttle(0);
    let began = Instant::now();
    fetch(standard).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn the_catalog_is_listed_ahead_of_a_crowd() {
    let (rig, _) = listings::rig().await;
    let _crowd = rig.coordinator.inner.listing.enter(1_000).await;
    for (bucket, waits) in [(BucketRef::SYSTEM, false), (BUCKET, true)] {
        let began = Instant::now();
        listings::list_in(&rig, bucket).await;
        assert_eq!(began.elapsed() > Duration::ZERO, waits);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_batches_writes_every_entry() {
    let rig = &Rig::new();
    rig.throttle(1);
    let write = |number| async move {
        let turn = rig.coordinator.batch_turn().await;
        let is_written = rig.put(&format!("k{number}"), "x").await.is_ok();
        turn.end(is_written);
        is_written
    };
    let written = join_all((0..5 * CLIENTS).map(write)).await;
    assert!(!written.contains(&false));
}
