#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests scrubs on a single disk, where a damaged chunk has no other copy.

use super::ScrubPace;
use crate::node::{Node, NodeConfig};
use crate::repair::join::tests::rot_nines;
use crate::repair::testing::rot_head_of_sevens;
use crate::repair::{GarbagePace, JoinPace, SweepPace};
use crate::replica::tests::layout;
use bytes::Bytes;
use ringfort_control::file::create_folder;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_engine::{CachePolicy, EngineOptions, Mutation};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, Epoch, NodeId, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, OperationId};
use ringfort_types::manifest::{BodyOwner, ChunkOwner, ChunkRef};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use ringfort_wire::local::LocalTransport;
use ringfort_wire::message::{ScrubPass, StoreChunkReply, StoreChunkRequest};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Stores a chunk that no object refers to, as an unfinished write would. Every byte of its id and data is `byte`.
async fn store_chunk(node: &Node, byte: u8) -> ChunkId {
    let (id, data) = (ChunkId([byte; 16]), Bytes::from(vec![byte; 5_000]));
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
            id,
            len: 5_000,
            digest: *blake3::hash(&data).as_bytes(),
        },
        owner: ChunkOwner {
            bucket: BucketId([3; 16]),
            partition,
            key: ObjectKey::parse("k").unwrap(),
            owner: BodyOwner::Operation(operation),
        },
    };
    let stored = node.disks_open()[0].store_chunk(request, data, CachePolicy::Keep);
    assert_eq!(stored.await.unwrap(), StoreChunkReply::Stored);
    id
}

/// Prepares a disk with a deleted chunk (all bytes 7) and a damaged chunk (all bytes 9), applies `damage` to its folder, and
/// returns the result of the first scrub.
async fn first_scrub(damage: fn(&Path)) -> ScrubPass {
    ringfort_ring::invariant::enable();
    let folder = tempfile::tempdir().unwrap();
    let (layouts, shown) = watch::channel(None);
    let (transport, environment) = (LocalTransport::new(), Environment::os());
    let config = NodeConfig {
        id: NodeId::from_u128(1),
        name: "n".to_owned(),
        cluster: ClusterId::from_u128(7),
        disks: vec![folder.path().join("disk")],
        awaited: Vec::new(),
        index_dir: None,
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
    node.confirm_disks_for_test();
    transport.insert(node.id(), Arc::clone(&node) as _);
    let layout = Arc::new(layout(node.disks_open()[0].id()));
    node.disks_open()[0].adopt_layout(&layout).await.unwrap();
    layouts.send_replace(Some(layout));
    let id = store_chunk(&node, 7).await;
    let deleted = node.disks_open()[0]
        .engine()
        .submit(Mutation::DeleteChunk { id });
    deleted.await.unwrap();
    store_chunk(&node, 9).await;
    rot_nines(&folder.path().join("disk"));
    damage(&folder.path().join("disk"));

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
    tokio::select! {
        () = node.run(transport.clone(), Arc::new(coordinator), stops) => panic!("the node stopped"),
        // The timeout makes the test fail instead of hanging if the scrub never ends.
        last = tokio::time::timeout(Duration::from_secs(120), scrubbed) => last.expect("the scrub waits for nothing"),
    }
}

/// Nothing can repair the chunk, so the scrub must end without waiting, and report the damage.
#[tokio::test(flavor = "multi_thread")]
async fn a_rotten_chunk_that_no_other_disk_has_holds_no_scrub_up() {
    let last = first_scrub(|_| {}).await;
    assert_eq!((last.counts.rotten_chunks, last.counts.mended), (1, 0));
    let trouble = last.trouble.unwrap_or_default();
    assert!(trouble.contains("No other disk has 1"), "{trouble}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_names_the_chunk_that_keeps_a_damaged_segment() {
    let last = first_scrub(rot_head_of_sevens).await;
    assert_eq!((last.counts.found(), last.counts.mended), (2, 0));
    let trouble = last.trouble.unwrap_or_default();
    assert!(trouble.contains("No other disk has 1"), "{trouble}");
    assert!(
        trouble.ends_with("disappear with these chunks"),
        "{trouble}"
    );
}
