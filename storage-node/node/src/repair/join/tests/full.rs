//! Tests moving partitions to a disk that is full.

use super::*;
use ringfort_wire::message::{Request, Response};
use ringfort_wire::transport::BoxFuture;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A transport that counts the requests to fetch a chunk.
struct Counting {
    carried: Arc<LocalTransport>,
    chunks: Arc<AtomicUsize>,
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
        self.chunks
            .fetch_add(usize::from(is_chunk), Ordering::SeqCst);
        self.carried.send(node, lane, request, payload, deadline)
    }
}

/// A full disk keeps retrying the partitions that are moving to it. It must not request their chunks, or the other disks would
/// read and send them all in vain at each attempt.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_asks_for_no_chunk() {
    // Make the fourth disk refuse chunks, by reserving more than twice its free space. The disk still accepts small rows, because
    // they only require enough free space for compaction.
    let free = Cluster::new().await.disk(3).engine().free_bytes_now();
    let cluster = Cluster::with_reserve(free / 9 * 20).await;
    cluster.put("large", &vec![7; 25_000]).await;
    let layout = cluster.take_in(2, joint()).await;
    let chunks = Arc::new(AtomicUsize::new(0));
    let joiner = Joiner {
        transport: Arc::new(Counting {
            carried: cluster.transport.clone(),
            chunks: chunks.clone(),
        }),
        ..cluster.joiner()
    };
    joiner.join(cluster.disk(3), &layout).await;
    assert_eq!(chunks.load(Ordering::SeqCst), 0);
    // The partitions without chunks are complete.
    let left = cluster.disk(3).learning(&layout).len();
    assert!((1..=3).contains(&left), "{left}");
}
