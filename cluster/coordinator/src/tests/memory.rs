//! Tests that the memory limit for bodies holds, and that slow or stalled clients do not block others.

use super::*;
use crate::memory::SMALLEST_BUFFER_BYTES;
use futures_util::future::join_all;
use futures_util::{FutureExt as _, TryStreamExt as _};
use tokio::time::{sleep, timeout};

const MIB: usize = 1 << 20;
/// The memory that is available for chunks if the total limit for bodies is 8 MiB.
const POOL_BYTES: usize = 7 * MIB / 2;
const CODES: [Option<&str>; 2] = [None, Some("2+1")];
/// On the paused clock, only a deadlock takes this long.
const FOR_EVER: Duration = Duration::from_secs(3_600);

fn rig(code: Option<&str>) -> Rig {
    let rig = Rig::with(CoordinatorOptions {
        chunk_bytes: MIB,
        body_memory_bytes: 8 * MIB,
        ..CoordinatorOptions::default()
    });
    let mut layout = crate::fake::layout();
    if let Some(code) = code {
        layout = layout.with_first_code(code.parse().unwrap()).unwrap();
    }
    rig.layout.send_replace(Some(Arc::new(layout)));
    rig
}

fn writer(rig: &Rig, len: usize) -> BodyWriter {
    let key = Some(rig.bare_key());
    let mut writer = rig.coordinator.body_writer(owner(), 0, key);
    writer.expect(len as u64);
    writer
}

/// Stores a body whose client calls `pause` after each 100,000 bytes.
async fn upload<F: Future<Output = ()>>(
    rig: &Rig,
    plain: &Bytes,
    pause: impl Fn() -> F,
) -> ObjectHead {
    let mut writer = writer(rig, plain.len());
    for piece in plain.chunks(100_000) {
        writer.push(plain.slice_ref(piece)).await.unwrap();
        writer.await_input(pause()).await.unwrap();
    }
    let mut body = writer.finish().await.unwrap();
    let (placed, _) = body.place().await.unwrap();
    body.keep();
    rig.head_of(placed.place().clone(), plain.len() as u64)
}

async fn upload_quickly(rig: &Rig, plain: &Bytes) -> ObjectHead {
    let stored = timeout(FOR_EVER, upload(rig, plain, || async {})).await;
    stored.expect("the upload gets its turn")
}

fn download(rig: &Rig, head: &ObjectHead) -> BodyStream {
    let range = 0..head.size;
    rig.coordinator
        .read_body(BUCKET, &row("k"), head, Bytes::new(), range)
}

async fn check(rig: &Rig, head: &ObjectHead, plain: &Bytes) {
    let read = timeout(FOR_EVER, download(rig, head).try_collect::<Vec<_>>()).await;
    assert!(read.unwrap().unwrap().concat() == *plain);
}

#[tokio::test(start_paused = true)]
async fn uploads_wait_once_chunks_and_parity_fill_the_pool() {
    // With replication, the memory fits three full chunks and a quarter-size one, so four uploads start. With 2+1 erasure coding,
    // parity adds 50%, so it fits two full chunks and a quarter-size one.
    for (code, admitted) in CODES.into_iter().zip([4, 3]) {
        let (rig, start) = (rig(code), plaintext(100_000));
        let mut writers: Vec<_> = (0..10).map(|_| writer(&rig, 5 << 30)).collect();
        let pushed = writers
            .iter_mut()
            .filter_map(|it| it.push(start.clone()).now_or_never());
        assert_eq!(pushed.count(), admitted, "{code:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_uploads_give_up_their_memory_and_go_on_later() {
    for code in CODES {
        let (rig, long, short) = (rig(code), plaintext(3 * MIB), plaintext(300_000));
        let (resume, resumed) = watch::channel(false);
        let pause = || async { drop(resumed.clone().wait_for(|it| *it).await) };
        let stalled = join_all((0..40).map(|_| upload(&rig, &short, pause)));
        let fast = async {
            sleep(Duration::from_millis(1)).await;
            let head = upload_quickly(&rig, &long).await;
            resume.send_replace(true);
            head
        };
        let (stalled, fast) = tokio::join!(stalled, fast);
        assert!(fast.body.named_chunks().len() <= 4, "its chunks stay large");
        check(&rig, &fast, &long).await;
        for head in stalled {
            check(&rig, &head, &short).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_keeps_whole_chunks_while_nobody_waits() {
    let (rig, plain) = (rig(None), plaintext(2 * MIB));
    let head = upload(&rig, &plain, || sleep(Duration::from_secs(10))).await;
    assert_eq!(head.body.named_chunks().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn stalled_downloads_stay_within_the_limit_and_lock_nobody_out() {
    for code in CODES {
        let (rig, plain) = (rig(code), plaintext(3 * MIB));
        let head = upload_quickly(&rig, &plain).await;
        let mut stalled = Vec::new();
        for _ in 0..50 {
            let mut stream = download(&rig, &head);
            stalled.push((stream.next().await.unwrap().unwrap(), stream));
        }
        let held = stalled.iter().map(|(piece, _)| piece.len());
        assert!(held.sum::<usize>() <= POOL_BYTES + 50 * SMALLEST_BUFFER_BYTES);
        let late = upload_quickly(&rig, &plain).await;
        sleep(Duration::from_secs(1)).await;
        // Remove one node's chunks. With erasure coding, some reads must then decode from parity, which needs extra memory.
        rig.cluster.nodes.lock()[0].chunks.clear();
        join_all([&head, &late].map(|head| check(&rig, head, &plain))).await;
        drop(stalled);
        sleep(Duration::from_secs(1)).await;
        let first = download(&rig, &head).next().await.unwrap().unwrap();
        assert!(code.is_some() || first.len() == MIB);
    }
}

#[tokio::test(start_paused = true)]
async fn sealed_chunks_of_another_cluster_wait_for_memory() {
    let (rig, plain) = (rig(None), plaintext(MIB));
    let head = upload_quickly(&rig, &plain).await;
    sleep(Duration::from_secs(1)).await;
    let chunk = rig.coordinator.body_list(&head.body).await.unwrap().chunks[0];
    let stored = rig.coordinator.read_chunk(chunk, 0..chunk.len).await;
    let sent = [crate::chunk_prefix(&chunk), stored.unwrap()].concat();
    let (start, rest) = sent.split_at(1000);
    let importer = || {
        let writer = rig.coordinator.body_writer(owner(), 0, None);
        (writer, IncomingChunk::default())
    };
    let mut stalled: Vec<_> = (0..20).map(|_| importer()).collect();
    let begun = stalled
        .iter_mut()
        .filter_map(|(writer, chunk)| writer.import_sealed(chunk, start).now_or_never());
    assert_eq!(begun.count(), POOL_BYTES / MIB);
    upload_quickly(&rig, &plaintext(100_000)).await;
    let (writer, chunk) = &mut stalled[0];
    let stored = writer.import_sealed(chunk, rest).await.unwrap();
    assert_eq!((stored, chunk.is_empty()), (Some(MIB as u64), true));
}
