//! Tests in which one node is down, so that the partitions whose only replica is on that node are unavailable.

use super::*;
use crate::fake::{layout, node_id};
use ringfort_ring::id::{Epoch, Shard};
use ringfort_ring::layout::{Member, Members, Row};
use ringfort_ring::placement::partition_of_shard;
use ringfort_wire::message::{ClusterHealthReply, PingReply};

/// Returns a cluster with 64 partitions of one replica each. Node 0 has the partition with the buckets and access keys.
fn rig() -> Rig {
    let rig = Rig::with(CoordinatorOptions {
        chunk_bytes: 4,
        chunks_in_flight: 100,
        ..CoordinatorOptions::default()
    });
    let catalog = partition_of_shard(BucketId::SYSTEM.0, Shard(0), 64);
    let row = |number: u16| {
        let disk = if u32::from(number) == catalog.0 {
            0
        } else {
            number % 3
        };
        Row {
            epoch: Epoch(1),
            members: Members::Stable(vec![Member {
                disk,
                joined: Epoch(1),
            }]),
        }
    };
    let rows = (0..64).map(row).collect();
    rig.layout
        .send_replace(Some(Arc::new(RingLayout { rows, ..layout() })));
    rig
}

fn stop(rig: &Rig, down: Option<usize>) {
    rig.cluster.script(move |node, request| {
        let response = match request {
            _ if Some(node) == down => return Some(gone()),
            Request::Ping(_) => Response::Ping(PingReply {
                clock_ms: 0,
                layout_version: 0,
                horizon_wait_ms: 0,
                serving: vec![layout().disks[node].id],
            }),
            Request::ClusterHealth(_) => Response::ClusterHealth(ClusterHealthReply { seen: None }),
            _ => return None,
        };
        Some(Ok((response, Bytes::new())))
    });
}

#[tokio::test(start_paused = true)]
async fn a_gateway_takes_traffic_as_long_as_it_has_the_catalog() {
    let rig = rig();
    for (down, expected) in [
        (None, (true, true)),
        (Some(1), (false, true)),
        (Some(0), (false, false)),
    ] {
        stop(&rig, down);
        rig.coordinator.watch_nodes(watch::channel(true).1).await;
        let readiness = rig.coordinator.readiness();
        assert_eq!((readiness.is_ready, readiness.takes_traffic), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_body_avoids_partitions_without_a_quorum() {
    for is_known in [true, false] {
        let (rig, began) = (rig(), Instant::now());
        stop(&rig, Some(1));
        if is_known {
            rig.coordinator.inner.health.note(node_id(1), &gone());
        }
        let data: Bytes = (0..=255_u8).collect();
        let mut writer = rig.coordinator.body_writer(owner(), 0, None);
        writer.push(data.clone()).await.unwrap();
        let body = writer.finish().await.unwrap();
        assert_eq!(began.elapsed().is_zero(), is_known, "by the paused clock");
        let StoredBody::Chunks(chunks) = body.stored() else {
            panic!("it is too large to be inline")
        };
        let read: Vec<_> = rig
            .read_chunks(chunks.clone())
            .map(Result::unwrap)
            .collect()
            .await;
        assert_eq!(read.concat(), data);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_takes_traffic_while_disks_only_read() {
    let rig = rig();
    stop(&rig, None);
    rig.coordinator.watch_nodes(watch::channel(true).1).await;
    for can_read in [true, false] {
        rig.cluster.script(move |_, request| match request {
            Request::Ping(_) => Some(Ok((Response::Ping(no_disk_writes()), Bytes::new()))),
            Request::Read(_) if can_read => None,
            _ => Some(gone()),
        });
        rig.coordinator.watch_nodes(watch::channel(true).1).await;
        let readiness = rig.coordinator.readiness();
        assert_eq!(
            (readiness.is_ready, readiness.takes_traffic),
            (false, can_read)
        );
    }
}

fn no_disk_writes() -> PingReply {
    PingReply {
        clock_ms: 0,
        layout_version: 0,
        horizon_wait_ms: 0,
        serving: Vec::new(),
    }
}

#[tokio::test(start_paused = true)]
async fn busy_and_dead_nodes_are_not_taken_for_lost_messages() {
    let rig = rig();
    for (timeouts, is_lost) in [(0, false), (1, false), (2, true)] {
        let calls = parking_lot::Mutex::new([0; 3]);
        rig.cluster.script(move |node, _| {
            let mut calls = calls.lock();
            calls[node] += 1;
            Some(match calls[node] > timeouts {
                true => Ok((Response::Ping(no_disk_writes()), Bytes::new())),
                false => Err(CallError::TimedOut),
            })
        });
        assert_eq!(rig.coordinator.loses_large_messages().await, is_lost);
    }
    rig.cluster.script(|_, _| Some(gone()));
    tokio::time::advance(Duration::from_secs(8)).await;
    assert!(!rig.coordinator.loses_large_messages().await);
}
