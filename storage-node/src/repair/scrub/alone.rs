#![allow(clippy::unwrap_used, reason = "test code")]
//! A node whose disk holds something that no other has.

use super::ScrubPace;
use crate::engine::{Caching, EngineOptions};
use crate::node::{Node, NodeConfig};
use crate::repair::join::tests::rot_nines;
use crate::repair::{GarbagePace, JoinPace, SweepPace};
use crate::replica::tests::layout;
use bytes::Bytes;
use ringfort_control::file::create_folder;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, Epoch, NodeId, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use ringfort_wire::id::{BucketId, ChunkId, ObjectKey, OperationId};
use ringfort_wire::local::LocalTransport;
use ringfort_wire::manifest::{BodyOwner, ChunkOwner, ChunkRef};
use ringfort_wire::message::{StoreChunkReply, StoreChunkRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const DATA: [u8; 5_000] = [9; 5_000];

/// What a write left behind that broke off.
async fn store_chunk(node: &Node) {
    let partition = PartitionId(0);
    let operation = OperationId {
        id: [4; 16],
        born: Timestamp::from_ms(Environment::os().now_ms()),
    };
    let request = StoreChunkRequest {
        to: Replica {
            disk: node.disks_open()[0].id(),
            joined: Epoch(1),
        },
        partition,
        epoch: Epoch(1),
        chunk: ChunkRef {
            id: ChunkId([8; 16]),
            len: 5_000,
            blake3: *blake3::hash(&DATA).as_bytes(),
        },
        owner: ChunkOwner {
            bucket: BucketId([3; 16]),
            partition,
            key: ObjectKey::parse("k").unwrap(),
            owner: BodyOwner::Operation(operation),
        },
    };
    let stored =
        node.disks_open()[0].store_chunk(request, Bytes::from_static(&DATA), Caching::Keep);
    assert_eq!(stored.await.unwrap(), StoreChunkReply::Stored);
}

/// Nothing can mend it, and to wait for that is of no use: the pass ends, and says so.
#[tokio::test(flavor = "multi_thread")]
async fn a_rotten_chunk_that_no_other_disk_has_holds_no_scrub_up() {
    let folder = tempfile::tempdir().unwrap();
    let (layouts, shown) = watch::channel(None);
    let (transport, environment) = (LocalTransport::new(), Environment::os());
    let config = NodeConfig {
        id: NodeId::from_u128(1),
        name: "n".to_owned(),
        cluster: ClusterId::from_u128(7),
        disks: vec![folder.path().join("disk")],
        max_clock_skew_ms: 500,
        engine: EngineOptions {
            segment_bytes: 4 << 20,
            reserve_bytes: 0,
            ..EngineOptions::default()
        },
        sweep: SweepPace::default(),
        join: JoinPace::default(),
        scrub: ScrubPace {
            patience: Duration::MAX,
            ..ScrubPace::default()
        },
        garbage: GarbagePace::default(),
    };
    create_folder(&config.disks[0]).unwrap();
    let opened = (environment.clone(), shown.clone());
    let node = spawn_blocking(|| Node::open(config, opened.0, opened.1));
    let node = node.await.unwrap().unwrap();
    node.take_disks_for_test();
    transport.insert(node.id(), Arc::clone(&node) as _);
    let layout = Arc::new(layout(node.disks_open()[0].id()));
    node.disks_open()[0].adopt_layout(&layout).await.unwrap();
    layouts.send_replace(Some(layout));
    store_chunk(&node).await;
    rot_nines(&folder.path().join("disk"));

    let options = CoordinatorOptions::default();
    let coordinator = Coordinator::new(transport.clone(), shown, environment, options);
    let (_running, stops) = watch::channel(false);
    let scrubbed = async {
        loop {
            if let Some(last) = node.scrub_status().remove(0).last {
                return last;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let last = tokio::select! {
        () = node.run(transport.clone(), Arc::new(coordinator), stops) => panic!("the node stopped"),
        // Only so that the test ends where the pass does not.
        last = tokio::time::timeout(Duration::from_secs(120), scrubbed) => last.expect("the scrub waits for nothing"),
    };
    assert_eq!((last.counts.rotten_chunks, last.counts.mended), (1, 0));
    let trouble = last.trouble.unwrap_or_default();
    assert!(trouble.contains("No other disk has 1"), "{trouble}");
}
