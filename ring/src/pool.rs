//! Pools: partitions whose chunks are erasure-coded (docs/internals/design/erasure-coding.md).
//!
//! Chunk ids contain their pool's number. So a pool's erasure code never changes, and its number is never reused. A storage class
//! changes its code by pointing to another pool. The old one stays until it is empty.

use crate::class::{self, ClassName};
use crate::code::Code;
use crate::id::{Epoch, PartitionId};
use crate::layout::{Layout, Member};
use crate::piece::{Piece, PieceId};
use crate::quorum::majority;
use crate::recover::is_given_up;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

mod check;
mod define;
mod fit;
mod remove;

pub(crate) use check::{check, check_successor};
pub(crate) use define::{retire, set_code};
pub(crate) use fit::check_room;
pub use remove::remove_empty;

/// A pool's number: its position in the layout's list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct PoolId(pub u8);

impl PoolId {
    /// Returns the erasure-coded pool whose number is encoded in a chunk or fragment id, or `None` if the chunk is in no pool.
    pub fn of_chunk(id: [u8; 16]) -> Option<Self> {
        PieceId::parse(id).map(|id| Self(id.pool()))
    }

    /// Turns random bytes into the id of a coded chunk of this pool.
    pub fn chunk_id(self, random: [u8; 16]) -> [u8; 16] {
        PieceId::new(random, self.0, Piece::Whole).to_bytes()
    }
}

/// A pool: a group of partitions whose chunks all use one erasure code. Only `zones` and `state` ever change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, derive_more::Display)]
#[display("the code {code} of {}", self.class_name())]
pub struct Pool {
    /// The pool's number.
    pub id: PoolId,
    /// The class that the pool was created for; `None` for `STANDARD`.
    pub class: Option<ClassName>,
    /// The pool's erasure code.
    pub code: Code,
    /// The zones that may hold the pool's chunks, sorted. An empty list allows all zones.
    pub zones: Vec<String>,
    /// The pool's first partition.
    pub first: u32,
    /// How many partitions the pool has.
    pub partitions: u32,
    /// The layout version that created the pool's partitions. Disks that joined in that version had nothing to copy, and started
    /// empty.
    pub since: Epoch,
    /// Whether the pool is still in use.
    pub state: PoolState,
}

/// The stage of a pool's life. The variants are stored by position, so never reorder them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PoolState {
    /// The pool receives the new chunks of its storage class.
    Current,
    /// New chunks go elsewhere. Writes that have already begun may finish.
    Retired,
    /// The pool is about to be removed, because its disks reported it empty. Writes to the pool are no longer acknowledged.
    ///
    /// A write may have arrived just after those reports. So the disks must confirm once more that the pool is empty.
    Closed,
    /// The pool has been removed: it holds no data, and its partitions are assigned to no disks. Its entry remains so that its
    /// number is never reused.
    Dropped,
}

impl Pool {
    /// The pool's partitions.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (self.first..self.end()).map(PartitionId)
    }

    /// S3's name for the pool's class.
    pub fn class_name(&self) -> &'static str {
        self.class.map_or(class::STANDARD, ClassName::as_str)
    }

    pub(crate) const fn end(&self) -> u32 {
        self.first.saturating_add(self.partitions)
    }
}

/// The group of partitions in which a chunk is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkHome {
    /// The standard partitions.
    Standard,
    /// The replicated partitions of a class.
    Class(ClassName),
    /// The partitions of an erasure-coded pool.
    Pool(PoolId),
}

impl ChunkHome {
    /// Returns the group of partitions that stores a chunk, as encoded in the chunk's id.
    pub fn of_chunk(id: [u8; 16]) -> Self {
        let class = || ClassName::of_chunk(id).map_or(Self::Standard, Self::Class);
        PoolId::of_chunk(id).map_or_else(class, Self::Pool)
    }

    /// Builds, from random bytes, the id of a chunk that belongs in this group of partitions.
    pub fn chunk_id(self, random: [u8; 16]) -> [u8; 16] {
        match self {
            Self::Standard => class::chunk_id(random, None),
            Self::Class(name) => class::chunk_id(random, Some(name)),
            Self::Pool(pool) => pool.chunk_id(random),
        }
    }
}

impl Layout {
    /// Returns where the new chunks of a class go. Pass `None` for `STANDARD`. A class that has no erasure code or replication
    /// rule of its own is stored like `STANDARD`.
    pub fn home_for(&self, class: Option<ClassName>) -> ChunkHome {
        let is_current = |pool: &&Pool| pool.class == class && pool.state == PoolState::Current;
        let has_rule = |name| self.class(name).is_some_and(|it| !it.rule.is_standard());
        match (self.pools.iter().find(is_current), class) {
            (Some(pool), _) => ChunkHome::Pool(pool.id),
            (None, Some(name)) if has_rule(name) => ChunkHome::Class(name),
            (None, Some(_)) => self.home_for(None),
            (None, None) => ChunkHome::Standard,
        }
    }

    /// The erasure code of new `STANDARD` chunks; `None` if they are replicated.
    pub fn standard_code(&self) -> Option<Code> {
        match self.home_for(None) {
            ChunkHome::Pool(id) => Some(self.pool(id)?.code),
            ChunkHome::Standard | ChunkHome::Class(_) => None,
        }
    }

    /// The pool with this number, even if it is dropped.
    pub fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.get(usize::from(id.0))
    }

    /// The pools that are not dropped.
    pub fn live_pools(&self) -> impl Iterator<Item = &Pool> {
        self.pools
            .iter()
            .filter(|pool| pool.state != PoolState::Dropped)
    }

    /// The pool that a partition belongs to.
    pub fn pool_of(&self, partition: PartitionId) -> Option<&Pool> {
        self.pools
            .iter()
            .find(|pool| (pool.first..pool.end()).contains(&partition.0))
    }

    /// The pool that a chunk or a fragment belongs to.
    pub fn pool_of_chunk(&self, id: [u8; 16]) -> Option<&Pool> {
        self.pool(PoolId::of_chunk(id)?)
    }

    /// Returns a partition's erasure code, or `None` if the partition is replicated.
    pub fn code_of(&self, partition: PartitionId) -> Option<Code> {
        Some(self.pool_of(partition)?.code)
    }

    /// Returns how many of a partition's `members` are needed to rebuild the others: a majority, or k with a k+m erasure code. If
    /// `unsafe-recover` left a coded partition with fewer than k members, all of them are needed.
    pub fn sources_min(&self, partition: PartitionId, members: &[Member]) -> usize {
        self.code_of(partition)
            .map_or(majority(members.len()), |code| {
                let left = members.iter().filter(|member| !is_given_up(self, member));
                left.count().min(code.k())
            })
    }
}

#[cfg(test)]
mod tests;
