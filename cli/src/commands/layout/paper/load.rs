//! What the objects of a cluster on paper put on each disk.

use super::PaperCluster;
use ringfort_coordinator::{CODED_MIN_BYTES, CoordinatorOptions, DiskShares};
use ringfort_ring::id::{PartitionId, Shard};
use ringfort_ring::layout::{Layout, Row};
use ringfort_ring::placement::partition_of_shard;
use ringfort_types::id::BucketId;

/// More buckets than this spread like this many.
const SAMPLED_BUCKETS_MAX: u64 = 1_000;

/// What a disk holds, or what one object needs on all disks together.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskLoad {
    pub(super) rows: u128,
    /// Copies and fragments of chunks.
    pub(super) pieces: u128,
    pub(super) body_bytes: u128,
}

/// Where the objects are.
pub(super) struct Load {
    /// By the index of the disk.
    pub(super) disks: Vec<DiskLoad>,
    /// The lowest inline limit of any bucket.
    pub(super) inline_max_bytes: u64,
    /// The number of distinct chunks.
    pub(super) chunks: u128,
}

impl Load {
    pub(super) fn new(layout: &Layout, paper: &PaperCluster) -> Self {
        let (shares, options) = (DiskShares::new(layout), CoordinatorOptions::default());
        let buckets = paper.buckets.min(SAMPLED_BUCKETS_MAX);
        let objects = u128::from(paper.objects.div_ceil(buckets));
        let shard_rows = objects.div_ceil(u128::from(paper.shards));
        let mut disks = vec![DiskLoad::default(); layout.disks.len()];
        let (mut inline_max_bytes, mut chunked) = (u64::MAX, 0);
        for bucket in 0..buckets {
            let id = shares.best_id(layout, bucket_id(bucket), paper.shard_count());
            let limit =
                shares.inline_max(layout, id, paper.shard_count(), options.inline_max_bytes) as u64;
            inline_max_bytes = inline_max_bytes.min(limit);
            let inline_bytes = if paper.object_bytes <= limit {
                paper.object_bytes
            } else {
                chunked += objects;
                0
            };
            let rows = shard_partitions(layout, id, paper).filter_map(|it| layout.row(it));
            for member in rows.flat_map(Row::wanted) {
                let disk = &mut disks[usize::from(member.disk)];
                disk.rows += shard_rows;
                disk.body_bytes += shard_rows * u128::from(inline_bytes);
            }
        }
        let chunks = u128::from(paper.object_bytes.div_ceil(options.chunk_bytes as u64));
        let object = chunked_object(paper, chunks);
        for (at, disk) in disks.iter_mut().enumerate() {
            disk.pieces = shares.part_of(at, chunked * object.pieces);
            disk.body_bytes += shares.part_of(at, chunked * object.body_bytes);
        }
        Self {
            disks,
            inline_max_bytes,
            chunks: chunked * chunks,
        }
    }
}

pub(super) fn bucket_id(number: u64) -> BucketId {
    BucketId((u128::from(number + 1) << 64).to_be_bytes())
}

pub(super) fn shard_partitions(
    layout: &Layout,
    id: BucketId,
    paper: &PaperCluster,
) -> impl Iterator<Item = PartitionId> {
    let count = layout.standard_partitions();
    (0..paper.shard_count()).map(move |shard| partition_of_shard(id.0, Shard(shard), count))
}

fn chunked_object(paper: &PaperCluster, chunks: u128) -> DiskLoad {
    let (pieces, needed) = match paper.code {
        None => (u128::from(paper.replicas), 1),
        Some(code) if paper.object_bytes < CODED_MIN_BYTES as u64 => (code.m() as u128 + 1, 1),
        Some(code) => (code.width() as u128, code.k() as u128),
    };
    DiskLoad {
        rows: 0,
        pieces: chunks * pieces,
        body_bytes: u128::from(paper.object_bytes) * pieces / needed,
    }
}
