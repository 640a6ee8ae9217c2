//! Tests in which all nodes are behind one network link of 10 Mbit/s. Requests must succeed, however slowly, and hardly any data
//! may be sent twice.

use super::*;
use crate::chunks::OutgoingChunk;
use futures_util::future::join_all;
use ringfort_wire::transport::BoxFuture;
use std::future::pending;

const CHUNK_BYTES: u32 = 4 << 20;

/// A link that carries payloads one after another. A payload uses up its time even if its call is cancelled.
struct SlowLink {
    cluster: FakeCluster,
    free_at: Arc<Mutex<Instant>>,
}

fn time_of(len: usize) -> Duration {
    Duration::from_nanos(800 * len as u64)
}

async fn cross(free_at: &Mutex<Instant>, payload: &Bytes) {
    if !payload.is_empty() {
        let arrives_at = Instant::now().max(*free_at.lock()) + time_of(payload.len());
        *free_at.lock() = arrives_at;
        tokio::time::sleep_until(arrives_at).await;
    }
}

impl Transport for SlowLink {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Bytes,
        deadline: Duration,
    ) -> BoxFuture<Reply> {
        let (cluster, free_at) = (self.cluster.clone(), Arc::clone(&self.free_at));
        Box::pin(async move {
            cross(&free_at, &payload).await;
            let reply = cluster.send(node, lane, request, payload, deadline).await?;
            cross(&free_at, &reply.1).await;
            Ok(reply)
        })
    }

    fn is_congested(&self, _: NodeId, _: Lane) -> bool {
        Instant::now() < *self.free_at.lock() + Duration::from_secs(2)
    }
}

fn rig() -> Rig {
    let mut rig = Rig::new();
    let link = SlowLink {
        cluster: rig.cluster.clone(),
        free_at: Arc::new(Mutex::new(Instant::now())),
    };
    rig.coordinator = Coordinator::new(
        Arc::new(link),
        rig.layout.subscribe(),
        Environment::os(),
        CoordinatorOptions::default(),
    );
    rig
}

#[tokio::test(start_paused = true)]
async fn chunks_are_stored_and_fetched() {
    let (rig, owner, began) = (rig(), owner(), Instant::now());
    let data = Bytes::from(vec![7; CHUNK_BYTES as usize]);
    let chunk = chunk(9, &data);
    let store = |_| {
        rig.coordinator.store_chunk(
            OutgoingChunk::new(chunk, data.clone(), false),
            &owner,
            pending(),
        )
    };
    assert!(join_all((0..40).map(store)).await.iter().all(Result::is_ok));
    let fetch = |_| rig.coordinator.read_chunk(chunk, 1..CHUNK_BYTES);
    assert!(join_all((0..40).map(fetch)).await.iter().all(Result::is_ok));
    let carried = began.elapsed().div_duration_f64(time_of(data.len()));
    assert!(carried < 165.0, "{carried} chunks, of which 160 are needed");
}

#[tokio::test(start_paused = true)]
async fn inline_objects_are_written_and_read_even_if_they_share_keys() {
    let (rig, began) = (rig(), Instant::now());
    let body: &str = "x".repeat(128 << 10).leak();
    let names: Vec<_> = (0..300)
        .map(|number| format!("k{}", number % 100))
        .collect();
    for written in join_all(names.iter().map(|name| rig.put(name, body))).await {
        written.unwrap();
    }
    let rows: Vec<_> = names.iter().map(|name| row(name)).collect();
    for read in join_all(
        rows.iter()
            .map(|row| rig.coordinator.read::<KeyState>(BUCKET, row, true)),
    )
    .await
    {
        assert_eq!(read.unwrap().body.len(), body.len());
    }
    let carried = began.elapsed().div_duration_f64(time_of(body.len()));
    assert!(
        carried < 1_210.0,
        "{carried} bodies, of which 1,200 are needed"
    );
}
