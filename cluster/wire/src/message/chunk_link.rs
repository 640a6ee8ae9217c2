//! Storing a chunk without its bytes, as a link to an equal chunk on the same disk.

use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use serde::{Deserialize, Serialize};

/// Store a chunk that has the bytes of `source`. Once linked, it is a chunk like any other, and survives its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkChunkRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The partition of both chunks.
    pub partition: PartitionId,
    /// That row's epoch, as the writer knows it.
    pub epoch: Epoch,
    /// The existing chunk, as its manifest names it.
    pub source: ChunkRef,
    /// The new chunk. In a pool it may be one of its fragments, which links to the source's fragment with the same index.
    pub id: ChunkId,
    /// Who owns the new chunk.
    pub owner: ChunkOwner,
}

/// The answer to a LinkChunk. A full disk answers with the same error as to a StoreChunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkChunkReply {
    /// Fsynced. It counts like a stored chunk.
    Linked,
    /// Not linked, and the bytes would be refused too.
    Refused(Refusal),
    /// Not linked, but the bytes may be sent under the same id.
    Declined(LinkObstacle),
}

/// Why a disk cannot link a chunk.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum LinkObstacle {
    /// The disk does not hold the source.
    Missing,
    /// What it holds under the source's id has another partition, length or digest.
    Different,
    /// The source is known to be damaged.
    Damaged,
    /// Compaction is moving the source. That ends soon.
    Compacting,
    /// The node has no layout yet. Only 0.6.0 answers so.
    Level,
}

impl LinkObstacle {
    /// Its name in logs and metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}
