//! How replicas compare what they hold, and how a new member reports its progress (docs/internals/design/repair.md and
//! moves.md).
//!
//! A partition's rows and chunks are summed up in the leaves of a small tree ([`ringfort_ring::merkle::LEAVES`] for each). Disks
//! that differ in a leaf scan their rows in key order, listing only those in the differing leaves.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{BootId, DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{ChunkId, RowKey};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use serde::{Deserialize, Serialize};

/// The number of stripes. It is part of the protocol.
pub const STRIPES: usize = 256;

/// The stripe in which a disk counts a partition's changes.
pub const fn stripe_of(partition: PartitionId) -> usize {
    partition.0 as usize % STRIPES
}

/// How often a disk's partitions have changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCountsRequest {
    /// The disk.
    pub disk: DiskId,
}

/// The answer to a `ChangeCounts`. As long as `boot` and a stripe's count stay the same, so do the digests of its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCountsReply {
    /// This start of the disk. The counts begin again at each start.
    pub boot: BootId,
    /// One count per [stripe](stripe_of); empty if the disk is not in service.
    pub stripes: Vec<u64>,
}

/// The leaves of partitions on one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestsRequest {
    /// The addressed replicas, each with its partition and that row's epoch; all of one disk, at most [`DigestsRequest::MAX`].
    pub replicas: Vec<(Replica, PartitionId, Epoch)>,
}

impl DigestsRequest {
    /// The most partitions in one request.
    pub const MAX: usize = 1024;
}

/// The answer to a Digests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestsReply {
    /// One for each replica asked for, in that order; `None` if the disk is not that replica in that epoch, or does
    /// not vote there.
    pub digests: Vec<Option<PartitionDigest>>,
}

/// A summary of what a replica holds of a partition. Two replicas with the same digests hold the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDigest {
    /// A sum over (row, accepted ballot) for each leaf; empty if there are no rows.
    pub rows: Vec<u64>,
    /// A sum over chunk ids for each leaf; empty if there are no chunks.
    pub chunks: Vec<u64>,
}

/// A set of leaves in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafSet {
    /// The addressed replica.
    pub to: Replica,
    /// The partition.
    pub partition: PartitionId,
    /// Its row's epoch.
    pub epoch: Epoch,
    /// Bit n: leaf n.
    pub leaves: u32,
}

/// Scan a disk's rows in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRowsRequest {
    /// The leaves to list, all on one disk.
    pub wanted: Vec<LeafSet>,
    /// Start after this row.
    pub after: Option<RowKey>,
    /// At most this many rows in the answer.
    pub limit: u16,
}

/// The answer to a ScanRows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRowsReply {
    /// Rows, their partitions and their accepted, durable ballots, in key order. Rows of any replica but the addressed one are
    /// left out.
    pub rows: Vec<(RowKey, PartitionId, Ballot)>,
    /// Everything up to this row was examined. `None`: to the end.
    pub examined: Option<RowKey>,
    /// The indexes in `wanted` for which the disk is not that replica in that epoch.
    pub refused: Vec<u32>,
}

/// Scan a disk's chunks in order of their ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanChunksRequest {
    /// The leaves to list, all on one disk.
    pub wanted: Vec<LeafSet>,
    /// Start after this chunk.
    pub after: Option<ChunkId>,
    /// At most this many chunks in the answer.
    pub limit: u16,
}

/// The answer to a ScanChunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanChunksReply {
    /// Chunks and their owners, in order of ids. One whose record is unreadable is left out.
    pub chunks: Vec<(ChunkRef, ChunkOwner)>,
    /// Everything up to this chunk was examined. `None`: to the end.
    pub examined: Option<ChunkId>,
    /// The indexes in `wanted` for which the disk is not that replica in that epoch.
    pub refused: Vec<u32>,
}

/// Report the sync progress of a node's new members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatusRequest {}

/// The answer to a SyncStatus.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatusReply {
    /// The version of the layout that the node is using.
    pub layout_version: u64,
    /// By disk: moving partitions in which the disk has durably synced, with the epoch of the row.
    pub synced: Vec<(DiskId, PartitionId, Epoch)>,
    /// By disk: partitions in which the disk is a new member and has not synced yet.
    pub learning: Vec<(DiskId, PartitionId, Epoch)>,
    /// By disk: partitions in which the disk's identity has ended, with the epoch at which it had joined.
    pub lost: Vec<(DiskId, PartitionId, Epoch)>,
    /// Nodes that have not answered this node for a second or more, and for how long, in milliseconds.
    pub silent: Vec<(NodeId, u64)>,
    /// Bytes of live records on each of its disks. One that takes no part now, and may again after a restart, is left out.
    pub used: Vec<(DiskId, u64)>,
    /// Its disks that are lost, and why: a write or a sync failed, and they must not come back with their old identity.
    pub closed: Vec<(DiskId, String)>,
    /// How far each of its disks has durably promised.
    pub horizons: Vec<(DiskId, Timestamp)>,
    /// Rows and chunks that its new members have copied since the node started, plus the steps of their scans.
    pub copied: u64,
    /// The size of those rows and chunks in bytes.
    pub copied_bytes: u64,
}
