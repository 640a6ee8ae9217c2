//! Storing, fetching and deleting chunks.

use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use serde::{Deserialize, Serialize};

/// Store a chunk; the payload is its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreChunkRequest {
    /// The target replica.
    pub to: Replica,
    /// The chunk's own partition.
    pub partition: PartitionId,
    /// That row's epoch, as the writer knows it.
    pub epoch: Epoch,
    /// Id, length and digest.
    pub chunk: ChunkRef,
    /// Who owns it.
    pub owner: ChunkOwner,
}

/// The answer to a StoreChunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreChunkReply {
    /// Fsynced, and it matches the digest.
    Stored,
    /// Not stored.
    Refused(Refusal),
}

/// Fetch a range of a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchChunkRequest {
    /// The target replica.
    pub to: Replica,
    /// The chunk's own partition.
    pub partition: PartitionId,
    /// That row's epoch, as the reader knows it.
    pub epoch: Epoch,
    /// The chunk.
    pub id: ChunkId,
    /// First byte.
    pub from: u32,
    /// How many bytes. The range must lie within the chunk.
    pub len: u32,
}

/// The answer to a FetchChunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FetchChunkReply {
    /// The payload is the range. Unless it was asked for as [`Sealed`], it matches the disk's checksums.
    Found,
    /// This replica does not have it.
    Missing,
    /// The replica refused.
    Refused(Refusal),
}

/// A request about a chunk that its manifest records as sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed<R>(pub R);

/// A reader got wrong bytes from this replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyChunkRequest {
    /// The target replica.
    pub to: Replica,
    /// The chunk.
    pub id: ChunkId,
}

/// The answer to a VerifyChunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyChunkReply {
    /// Whether the copy is damaged. The node then fetches it from another replica.
    pub is_damaged: bool,
}

/// Delete chunks of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteChunksRequest {
    /// The delay before deleting, for active readers, in milliseconds.
    pub grace_ms: u32,
    /// Replica, partition and chunk.
    pub chunks: Vec<(Replica, PartitionId, ChunkId)>,
}

/// The answer to a DeleteChunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteChunksReply {
    /// How many were queued for deletion.
    pub accepted: u32,
}

/// Chunks that a replica should have and may have missed: it fetches from its peers those that it lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteChunksRequest {
    /// Replica, chunk and owner.
    pub chunks: Vec<(Replica, ChunkRef, ChunkOwner)>,
}

/// The answer to a NoteChunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteChunksReply {
    /// How many of them it lacked and has noted.
    pub noted: u32,
}
