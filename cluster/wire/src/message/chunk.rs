//! Storing, fetching and deleting chunks.

use crate::crc::FrameSums;
use crate::file_range::FileRange;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use serde::{Deserialize, Serialize};

/// Store a chunk; the payload is its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreChunkRequest {
    /// The addressed replica.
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
    /// The addressed replica.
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
    /// The payload is the range. In the answer to a FetchChunk, it matches the disk's checksums.
    Found,
    /// This replica does not have it.
    Missing,
    /// The replica refused.
    Refused(Refusal),
}

/// Store a chunk that its manifest records as sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreSealedChunkRequest(
    pub StoreChunkRequest,
    /// Not sent: the checksums that the bytes had when they were sealed. A node in the same process compares them with those
    /// that it stores, which is cheaper than checking the digest.
    #[serde(skip)]
    pub Option<FrameSums>,
);

impl From<StoreChunkRequest> for StoreSealedChunkRequest {
    fn from(request: StoreChunkRequest) -> Self {
        Self(request, None)
    }
}

/// Fetch a range of a chunk that its manifest records as sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchSealedChunkRequest {
    /// The stored bytes to fetch.
    pub range: FetchChunkRequest,
    /// Not sent: whoever hands the request to the node sets it.
    #[serde(skip)]
    pub delivery: Delivery,
}

/// How the bytes of a sealed chunk are to reach their reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    /// In memory.
    #[default]
    Bytes,
    /// In memory, or as a [`FileRange`].
    File,
    /// In memory, without waiting for the disk. What is not in the page cache counts as missing.
    OnlyCached,
}

impl From<FetchChunkRequest> for FetchSealedChunkRequest {
    fn from(range: FetchChunkRequest) -> Self {
        Self {
            range,
            delivery: Delivery::Bytes,
        }
    }
}

/// The answer to a FetchSealedChunk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FetchSealedChunkReply {
    /// Whether the payload is the range.
    pub outcome: FetchChunkReply,
    /// Not sent: the node's end of the connection sends these bytes as the payload.
    #[serde(skip)]
    pub file: Option<FileRange>,
}

impl From<FetchChunkReply> for FetchSealedChunkReply {
    fn from(outcome: FetchChunkReply) -> Self {
        Self {
            outcome,
            file: None,
        }
    }
}

/// A reader got wrong bytes from this replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyChunkRequest {
    /// The addressed replica.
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

/// List the pieces that a disk holds of a pool's chunk (see [`ringfort_ring::piece`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindPiecesRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The chunk's own partition.
    pub partition: PartitionId,
    /// That row's epoch.
    pub epoch: Epoch,
    /// The chunk, or any of its pieces.
    pub chunk: ChunkId,
}

/// The answer to a FindPieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FindPiecesReply {
    /// The durable pieces, each under its own id, except those known to be damaged. Their bytes were not read.
    Held(Vec<(ChunkRef, ChunkOwner)>),
    /// The replica refused.
    Refused(Refusal),
    /// The disk has ended that identity, so waiting for it is pointless.
    Ended,
}

/// Delete chunks of one node, with all their pieces.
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
