//! Hash maps that keep neighbouring partitions next to each other in memory.
//!
//! The periodic comparison of replicas looks up all partitions in order. With random hashes, each lookup misses the processor's
//! cache. Partition numbers are dense and no client chooses them, so they can be their own hashes.

use ringfort_ring::id::PartitionId;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map by partition.
pub type PartitionMap<V> = HashMap<PartitionId, V, BuildHasherDefault<InOrder>>;

#[derive(Default)]
pub struct InOrder(u64);

impl Hasher for InOrder {
    fn write(&mut self, bytes: &[u8]) {
        bytes
            .iter()
            .for_each(|byte| self.write_u32(u32::from(*byte)));
    }

    fn write_u32(&mut self, number: u32) {
        self.0 = self.0.rotate_left(8) ^ u64::from(number);
    }

    /// Repeats the number's low bits in the top seven bits. The hash table picks a slot by the low bits, and uses the top bits to
    /// tell neighbouring entries apart.
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 << 57)
    }
}
