//! Checksums over the rows and chunks of each partition, which replicas compare (see the `merkle` module of `ring`).
//!
//! The checksums are updated in memory with every change to the index. A checkpoint stores them for each partition that has
//! changed.
//!
//! ```text
//! key := partition 4 (big-endian)      value := 32 sums of rows, 32 of chunks, 8 each ‖ crc32c over key and value
//! ```

use super::chunks::ChunkEntry;
use super::rows::{RowEntry, RowTable};
use super::{IndexError, add_checksum, doubt, strip_checksum};
use crate::compare::LeafMasks;
use crate::partition_map::PartitionMap;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::{LEAVES, Leaves, Term, chunk_term, row_leaf, row_term};
use ringfort_types::id::ChunkId;
use ringfort_wire::message::{STRIPES, stripe_of};

/// The checksums of one partition's rows and chunks on one disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Digest {
    pub rows: Leaves,
    pub chunks: Leaves,
}

/// The checksums of all partitions on one disk.
#[derive(Clone, Debug)]
pub struct Digests {
    trees: PartitionMap<Box<Digest>>,
    /// For each stripe (a fixed group of partitions), how often its checksums have changed since the disk was opened.
    changes: Vec<u64>,
}

impl Default for Digests {
    fn default() -> Self {
        Self {
            trees: PartitionMap::default(),
            changes: vec![0; STRIPES],
        }
    }
}

impl Digests {
    pub fn changes(&self) -> &[u64] {
        &self.changes
    }

    /// Returns a partition's digest for updating, and increments the matching counter in `changes`.
    ///
    /// Every update must go through this method. The comparison of replicas relies on that counter to notice that a digest has
    /// changed.
    fn change(&mut self, partition: PartitionId) -> &mut Digest {
        self.changes[stripe_of(partition)] += 1;
        self.trees.entry(partition).or_default()
    }

    pub fn of(&self, partition: PartitionId) -> Digest {
        self.trees
            .get(&partition)
            .map(|it| (**it).clone())
            .unwrap_or_default()
    }

    /// Returns the leaves (hash buckets of a partition's keys) among `wanted` that are not empty. Rows and chunks have separate
    /// leaves, and `tree` selects which to check.
    pub fn occupied(&self, wanted: &LeafMasks, tree: fn(&Digest) -> &Leaves) -> LeafMasks {
        let occupied = wanted.iter().filter_map(|(partition, mask)| {
            let mask = mask & tree(self.trees.get(partition)?).occupied();
            (mask != 0).then_some((*partition, mask))
        });
        occupied.collect()
    }

    pub fn partitions(&self) -> impl ExactSizeIterator<Item = PartitionId> {
        self.trees.keys().copied()
    }

    /// Whether no partition has a row or a chunk.
    pub fn is_empty(&self) -> bool {
        self.partitions().all(|it| self.of(it) == Digest::default())
    }

    pub fn set(&mut self, partition: PartitionId, digest: Digest) {
        *self.change(partition) = digest;
    }

    pub(crate) fn add_row(&mut self, table: RowTable, key: &[u8], row: &RowEntry) {
        let term = term(table, key, row.ballot);
        self.change(row.partition).rows.add(term);
    }

    pub(crate) fn remove_row(&mut self, table: RowTable, key: &[u8], row: &RowEntry) {
        let term = term(table, key, row.ballot);
        self.change(row.partition).rows.remove(term);
    }

    pub(crate) fn add_chunk(&mut self, id: ChunkId, chunk: &ChunkEntry) {
        self.change(chunk.partition).chunks.add(chunk_term(id.0));
    }

    pub(crate) fn remove_chunk(&mut self, id: ChunkId, chunk: &ChunkEntry) {
        self.change(chunk.partition).chunks.remove(chunk_term(id.0));
    }
}

/// Returns the leaf (hash bucket) that a row's index key belongs to.
pub(crate) fn leaf(table: RowTable, key: &[u8]) -> usize {
    row_leaf(&tagged(table, key))
}

pub(crate) fn term(table: RowTable, key: &[u8], ballot: Ballot) -> Term {
    row_term(&tagged(table, key), ballot)
}

fn tagged(table: RowTable, key: &[u8]) -> Vec<u8> {
    let tag = match table {
        RowTable::Objects => 0,
        RowTable::Parts => 1,
    };
    [&[tag], key].concat()
}

pub(super) fn encode_key(partition: PartitionId) -> [u8; 4] {
    partition.0.to_be_bytes()
}

impl Digest {
    pub(super) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let sums = self.rows.sums().iter().chain(self.chunks.sums());
        add_checksum(key, sums.flat_map(|sum| sum.to_le_bytes()).collect())
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<(PartitionId, Self), IndexError> {
        let broken = || doubt("a partition's digest has the wrong length");
        let number = key.try_into().map_err(|_| broken())?;
        let (sums, rest) = strip_checksum(key, stored)?.as_chunks::<8>();
        let sums: Vec<u64> = sums.iter().map(|sum| u64::from_le_bytes(*sum)).collect();
        if sums.len() != 2 * LEAVES || !rest.is_empty() {
            return Err(broken());
        }
        let (rows, chunks) = sums.split_at(LEAVES);
        let digest = Self {
            rows: Leaves::from_sums(rows).ok_or_else(broken)?,
            chunks: Leaves::from_sums(chunks).ok_or_else(broken)?,
        };
        Ok((PartitionId(u32::from_be_bytes(number)), digest))
    }
}
