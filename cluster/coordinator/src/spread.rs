//! Decides whether a bucket's small bodies are stored inline in its metadata rows, or as chunks
//! (docs/internals/design/bodies.md).
//!
//! Rows live only on the disks of the bucket's shards, while chunks are spread over all disks by weight. So bodies stay inline
//! only if the shards fill the disks almost as evenly as chunks would. Gateways need not agree on this, because each object's
//! metadata says where its body is.

use super::{BucketRef, Coordinator};
use ringfort_ring::id::{PartitionId, Shard};
use ringfort_ring::layout::{Layout, Row};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::pool::ChunkHome;
use ringfort_types::id::BucketId;

/// The size limit for inline bodies in a bucket whose shards cover the disks unevenly.
///
/// Larger bodies go into chunks, because chunks spread over all disks. Below this size, a chunk's overhead outweighs the better
/// spread.
const UNEVEN_INLINE_MAX_BYTES: usize = 4 * 1024;
/// A bucket's shards count as covering the disks evenly if no disk has more than this percentage of its fair share.
const EVEN_PERCENT: usize = 125;
/// Limits the search for a bucket id that spreads a new bucket's shards evenly over the disks. The search tries `PLACEMENTS_MAX /
/// shards` ids at most.
const PLACEMENTS_MAX: u16 = 8_192;
const CACHED_LIMITS_MAX: usize = 4_096;

/// How a layout divides new `STANDARD` chunks among its disks.
pub struct DiskShares {
    /// The number of partitions on each disk, by the disk's index in the layout.
    partitions: Vec<usize>,
    total: usize,
}

impl DiskShares {
    /// Computes the shares in `layout`. The other methods must be given the same layout.
    pub fn new(layout: &Layout) -> Self {
        let home = layout.home_for(None);
        let pool = layout
            .live_pools()
            .find(|it| ChunkHome::Pool(it.id) == home);
        let range = pool.map_or(0..layout.standard_partitions(), |it| {
            it.first..it.first + it.partitions
        });
        let mut partitions = vec![0; layout.disks.len()];
        for disk in disks_of(layout, range.map(PartitionId)) {
            partitions[disk] += 1;
        }
        let total = partitions.iter().sum();
        Self { partitions, total }
    }

    /// Returns the number of (partition, disk) pairs among the partitions that take new `STANDARD` chunks. For example, 10
    /// partitions with 3 replicas each give 30.
    pub const fn members(&self) -> usize {
        self.total
    }

    /// Returns the share of `amount` that the disk with this index gets, if `amount` is spread like new `STANDARD` chunks.
    pub fn part_of(&self, disk: usize, amount: u128) -> u128 {
        amount * self.partitions[disk] as u128 / self.total.max(1) as u128
    }

    /// Returns a bucket's size limit for inline bodies: `usual` if its shards cover the disks evenly, and a lower limit
    /// otherwise.
    pub fn inline_max(&self, layout: &Layout, id: BucketId, shards: u16, usual: usize) -> usize {
        if self.fullest_percent(layout, id, shards) <= EVEN_PERCENT {
            usual
        } else {
            usual.min(UNEVEN_INLINE_MAX_BYTES)
        }
    }

    /// Tries variations of the id `random`, and returns the one whose shards cover the disks most evenly.
    pub fn best_id(&self, layout: &Layout, random: BucketId, shards: u16) -> BucketId {
        let mut best = (usize::MAX, random);
        for attempt in 0..PLACEMENTS_MAX / shards.max(1) {
            let id = BucketId((u128::from_be_bytes(random.0) ^ u128::from(attempt)).to_be_bytes());
            let percent = self.fullest_percent(layout, id, shards);
            if percent <= 100 {
                return id;
            }
            if percent < best.0 {
                best = (percent, id);
            }
        }
        best.1
    }

    /// Returns how much of a bucket's rows the most loaded disk holds, as a percentage of that disk's fair share.
    fn fullest_percent(&self, layout: &Layout, id: BucketId, shards: u16) -> usize {
        let count = layout.standard_partitions();
        let partitions = (0..shards).map(|shard| partition_of_shard(id.0, Shard(shard), count));
        let mut disks: Vec<usize> = disks_of(layout, partitions).collect();
        disks.sort_unstable();
        let percents = disks.chunk_by(PartialEq::eq).map(|held| {
            let fair = self.partitions[held[0]] * disks.len();
            (100 * held.len()).saturating_mul(self.total) / fair.max(1)
        });
        percents.max().unwrap_or(0)
    }
}

fn disks_of(
    layout: &Layout,
    partitions: impl Iterator<Item = PartitionId>,
) -> impl Iterator<Item = usize> {
    let rows = partitions.filter_map(|partition| layout.row(partition));
    rows.flat_map(Row::wanted).map(|it| usize::from(it.disk))
}

impl Coordinator {
    /// Returns the largest size, in bytes, at which a new body of this bucket is stored inline in its row.
    pub fn inline_max_of(&self, bucket: BucketRef) -> usize {
        let usual = self.inline_max();
        self.view().map_or(usual, |view| {
            let id = bucket.id;
            let shards = bucket.shard_count;
            if let Some(limit) = view.inline_limits.read().get(&(id.0, shards)) {
                return *limit;
            }
            let mut limits = view.inline_limits.write();
            if limits.len() >= CACHED_LIMITS_MAX {
                limits.clear();
            }
            let compute = || view.shares().inline_max(&view.layout, id, shards, usual);
            *limits.entry((id.0, shards)).or_insert_with(compute)
        })
    }

    /// Varies a new bucket's random id, so that its shards cover the disks well.
    pub fn best_bucket_id(&self, random: BucketId, shards: u16) -> BucketId {
        self.view().map_or(random, |view| {
            view.shares().best_id(&view.layout, random, shards)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::assign::first_layout;
    use ringfort_ring::id::{ClusterId, DiskId, NodeId};
    use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

    /// Picks ids for 20 new buckets on a node whose disks have these weights. Returns how many of the buckets are spread evenly
    /// enough to keep the usual size limit for inline bodies.
    fn even_buckets(weights: &[u64], shards: u16) -> usize {
        let disks = (1..).zip(weights).map(|(id, weight)| DiskSpec {
            id: DiskId::from_u128(id),
            capacity_bytes: *weight,
        });
        let node = NodeSpec {
            id: NodeId::from_u128(1),
            name: "n".to_owned(),
            address: String::new(),
            zone: String::new(),
            disks: disks.collect(),
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 3,
            control: vec![node.id],
            nodes: vec![node],
        };
        let layout = first_layout(&topology, 1_024).expect("enough disks");
        let shares = DiskShares::new(&layout);
        let ids = (0..20).map(|byte| shares.best_id(&layout, BucketId([byte; 16]), shards));
        ids.filter(|id| shares.inline_max(&layout, *id, shards, 100_000) == 100_000)
            .count()
    }

    #[test]
    fn small_clusters_keep_small_bodies_inline() {
        for disks in 3..=10 {
            assert_eq!(even_buckets(&vec![1; disks], 16), 20, "{disks} disks");
        }
        assert_eq!(even_buckets(&[1, 1, 50], 16), 20);
        assert_eq!(even_buckets(&[1, 2, 3, 4, 5], 16), 20);
    }

    #[test]
    fn too_few_shards_for_the_disks_lower_the_limit() {
        assert_eq!(even_buckets(&[1; 96], 16), 0);
        assert_eq!(even_buckets(&[1; 4], 1), 0);
        assert_eq!(even_buckets(&[1; 20], 256), 20);
    }
}
