//! Tests of erasure-coded pools: which chunks are stored in them, and how much of a chunk a read fetches.

use super::*;
use ringfort_ring::pool::{ChunkHome, PoolState};
use ringfort_wire::message::PingReply;

const LEN: usize = 1 << 20;

fn coded_rig() -> Rig {
    let (rig, layout) = (Rig::new(), crate::fake::layout());
    let layout = layout.with_first_code("2+1".parse().unwrap()).unwrap();
    rig.layout.send_replace(Some(Arc::new(layout)));
    rig
}

/// A writer whose one chunk has an id, but has not been sent yet.
async fn filled_writer(rig: &Rig, is_sealed: bool) -> crate::BodyWriter {
    let key = is_sealed.then(|| rig.bare_key());
    let mut writer = rig.coordinator.body_writer(owner(), 0, key);
    writer.expect(LEN as u64);
    writer.push(vec![7; LEN].into()).await.unwrap();
    writer
}

#[tokio::test]
async fn a_chunk_whose_pool_closes_is_stored_elsewhere() {
    let rig = coded_rig();
    let writer = filled_writer(&rig, true).await;
    let mut layout = RingLayout::clone(&rig.coordinator.layout().unwrap());
    layout.version += 1;
    layout.pools[0].state = PoolState::Closed;
    rig.layout.send_replace(Some(Arc::new(layout)));
    let body = writer.finish().await.unwrap();
    let chunk = body.chunks()[0];
    assert_eq!(ChunkHome::of_chunk(chunk.id.0), ChunkHome::Standard);
    rig.coordinator
        .read_chunk(chunk, 0..chunk.len)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refresh_waits_for_the_layout_that_the_control_set_shows() {
    let rig = coded_rig();
    let mut layout = RingLayout::clone(&rig.coordinator.layout().unwrap());
    layout.control = vec![0];
    rig.layout.send_replace(Some(Arc::new(layout.clone())));
    layout.version += 1;
    let layout_version = layout.version;
    rig.cluster.script(move |_, request| {
        let reply = PingReply {
            clock_ms: 0,
            layout_version,
            horizon_wait_ms: 0,
            serving: Vec::new(),
        };
        matches!(request, Request::Ping(_)).then(|| Ok((Response::Ping(reply), Bytes::new())))
    });
    assert!(rig.coordinator.refresh_layout().await.is_err());
    rig.layout.send_replace(Some(Arc::new(layout)));
    assert!(rig.coordinator.refresh_layout().await.is_ok());
}

#[tokio::test]
async fn an_unsealed_chunk_stays_out_of_pools() {
    let rig = coded_rig();
    let body = filled_writer(&rig, false).await.finish().await.unwrap();
    assert_eq!(
        ChunkHome::of_chunk(body.chunks()[0].id.0),
        ChunkHome::Standard
    );
}

#[tokio::test]
async fn a_short_range_fetches_one_frame_of_one_fragment() {
    let rig = coded_rig();
    let body = filled_writer(&rig, true).await.finish().await.unwrap();
    let head = rig.head_of(body.place().await.unwrap().0.place().clone(), LEN as u64);
    let (sender, lengths) = std::sync::mpsc::channel();
    rig.cluster.script(move |_, request| {
        if let Request::FetchSealedChunk(fetch) = request {
            sender.send(fetch.range.len).unwrap();
        }
        None
    });
    let read = rig
        .coordinator
        .read_body(BUCKET, &row("k"), &head, Bytes::new(), 600_000..600_003);
    assert_eq!(
        read.collect::<Vec<_>>().await,
        [Ok(Bytes::from(vec![7; 3]))]
    );
    assert_eq!(Vec::from_iter(lengths.try_iter()), [65_552]);
}

#[tokio::test]
async fn consecutive_chunks_of_a_large_body_share_a_partition() {
    let rig = coded_rig();
    let key = Some(rig.bare_key());
    let mut writer = rig.coordinator.body_writer(owner(), 0, key);
    writer.push(vec![7; 17 * LEN].into()).await.unwrap();
    let body = writer.finish().await.unwrap();
    let placement = rig.coordinator.layout().unwrap().chunk_placement();
    let partitions = Vec::from_iter(
        body.chunks()
            .iter()
            .map(|it| placement.partition_of(it.id.0)),
    );
    let runs = partitions.chunk_by(PartialEq::eq).map(<[_]>::len);
    assert_eq!(Vec::from_iter(runs), [5]);
}
