//! Fixtures for the tests of the engine and the node.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::{ChunkOwner, Engine, EngineOptions, Mutation};
use crate::disk::simulated::SimulatedDisk;
use crate::index::rows::RowTable;
use crate::scrub::live_records;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey, UploadId};
use ringfort_types::manifest::BodyOwner;
use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::sync::Arc;

pub const BUCKET: BucketId = BucketId([7; 16]);
/// The number of partitions over which test rows and chunks are spread.
pub const PARTITIONS: u32 = 16;

/// Creates an engine without threads, with small segments and no index cache, so that every read of the index reaches the disk.
pub fn create(disk: &SimulatedDisk) -> Engine {
    create_with_reserve(disk, 0)
}

pub fn create_with_reserve(disk: &SimulatedDisk, reserve_bytes: u64) -> Engine {
    ringfort_ring::invariant::enable();
    let options = EngineOptions {
        segment_bytes: 24 << 10,
        reserve_bytes,
        index_cache_bytes: 0,
        is_driven_by_caller: true,
        ..EngineOptions::default()
    };
    let ids = (DiskId([1; 16]), ClusterId([2; 16]));
    Engine::create(Arc::new(disk.clone()), ids.0, ids.1, options).unwrap()
}

pub fn key(number: u32) -> RowKey {
    let name = format!("photos/{number:08}.jpg");
    RowKey::object(BUCKET, ObjectKey::parse(name).unwrap())
}

/// Writes mutations in one go.
pub fn write(engine: &Engine, mutations: impl IntoIterator<Item = Mutation>) {
    let commits: Vec<_> = mutations.into_iter().map(|it| engine.submit(it)).collect();
    while engine.step() {}
    for mut commit in commits {
        commit.now().unwrap().unwrap();
    }
}

/// Returns a test row. Its state looks like an object if `names_object` is set, and like a tombstone otherwise.
pub fn row(number: u32, time: u64, names_object: bool) -> Mutation {
    Mutation::Row {
        partition: PartitionId(number % PARTITIONS),
        epoch: Epoch(1),
        key: key(number),
        ballot: Ballot::last_at(Timestamp(time)),
        state: Bytes::from(vec![1, u8::from(names_object), 0, 0, 0]),
        body: Bytes::from(vec![5; 200]),
    }
}

pub fn write_rows(engine: &Engine, numbers: std::ops::Range<u32>) {
    write(engine, numbers.map(|number| row(number, 1, true)));
}

pub fn chunk(number: u32) -> Mutation {
    let partition = PartitionId(number % PARTITIONS);
    let mut id = [0; 16];
    id[..4].copy_from_slice(&number.wrapping_mul(0x9e37_79b9).to_be_bytes());
    Mutation::Chunk {
        id: ChunkId(id),
        partition,
        epoch: Epoch(1),
        owner: ChunkOwner {
            bucket: BUCKET,
            partition,
            key: key(number).key,
            owner: BodyOwner::Upload(UploadId([4; 16])),
        },
        digest: [0; 32],
        data: Bytes::from_static(b"data"),
    }
}

/// Returns a mutation that stores chunk `id` as a link, sharing the bytes of the chunk that `source` writes.
pub fn link(id: ChunkId, source: &Mutation) -> Mutation {
    let Mutation::Chunk {
        id: source,
        partition,
        epoch,
        owner,
        digest,
        ..
    } = source.clone()
    else {
        unreachable!("only chunks are linked");
    };
    Mutation::Link {
        id,
        partition,
        epoch,
        owner,
        digest,
        source,
    }
}

/// Returns the segments with a wrong count of live bytes. The count must equal the size of the segment's indexed records plus
/// that of its removals.
pub fn miscounted_segments(engine: &Engine) -> Vec<u64> {
    let store = &engine.inner.store;
    let mut indexed: BTreeMap<u64, u64> = BTreeMap::new();
    for live in live_records(store, &|_| true).unwrap() {
        let range = live.as_rot();
        *indexed.entry(range.segment).or_default() += range.len_bytes;
    }
    let state = store.state.read();
    let wrong = state.segments.iter().filter(|(number, segment)| {
        let counted = segment.live_bytes.saturating_sub(segment.removal_bytes);
        counted != indexed.get(*number).copied().unwrap_or(0)
    });
    wrong.map(|(number, _)| *number).collect()
}

/// Opens the disk again after a power loss.
pub fn reopen(engine: Engine, disk: &SimulatedDisk) -> Engine {
    let options = engine.inner.store.options.clone();
    drop(engine);
    disk.crash();
    Engine::open(Arc::new(disk.clone()), options).unwrap().0
}

/// Writes a checkpoint without usage totals. The engine must be dropped afterwards.
pub fn checkpoint_without_sums(engine: &Engine) {
    let mut frozen = engine.inner.checkpointer.freeze(false);
    let mut batch = frozen.take_batch(true);
    batch.sums = None;
    engine.inner.store.index.write(&batch).unwrap();
}

/// Computes the expected result of [`Engine::partition_sizes`] by scanning the index.
pub fn indexed_sizes(engine: &Engine) -> Vec<(PartitionId, u64)> {
    const ALL: usize = 1 << 20;
    let store = &engine.inner.store;
    let mut sizes = BTreeMap::new();
    for table in [RowTable::Objects, RowTable::Parts] {
        for (_, row) in store.rows(table, Unbounded, Unbounded, ALL).unwrap() {
            *sizes.entry(row.partition).or_default() += row.location.record_len();
        }
    }
    for (_, chunk) in store.chunks(None, ALL).unwrap() {
        *sizes.entry(chunk.partition).or_default() += chunk.location.record_len();
    }
    sizes.into_iter().collect()
}
