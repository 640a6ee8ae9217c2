//! The types that identify a request's bucket and operation, and the results of reads and repairs.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_types::id::{BucketId, InvocationDigest, OperationId, UploadId};
use ringfort_types::manifest::ChunkRef;
use tokio::time::Instant;

/// What every request must know about a bucket to find its rows and be accepted by their replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRef {
    /// The bucket's id.
    pub id: BucketId,
    /// The generation (version) of the bucket's settings that the request was checked against. Replicas refuse outdated ones.
    pub generation: Generation,
    /// The number of shards into which the bucket's keys are hashed.
    pub shard_count: u16,
    /// The partition to use, instead of the one that the key's shard maps to. Repair sets it, because it knows a row's partition
    /// but not the bucket's shard count.
    pub partition: Option<PartitionId>,
    /// The generation of the bucket's newest snapshot. The generation is a counter that each snapshot increments.
    ///
    /// If this is set, each new version records the generation in which it was written.
    pub latest_snapshot: Option<Generation>,
    /// Whether listings and reads of versions include hidden versions: those that were deleted, but are kept for a snapshot.
    pub sees_hidden: bool,
}

impl BucketRef {
    /// The bucket that holds buckets and access keys.
    pub const SYSTEM: Self = Self {
        id: BucketId::SYSTEM,
        generation: Generation(0),
        shard_count: 1,
        partition: None,
        latest_snapshot: None,
        sees_hidden: false,
    };

    /// Returns a reference that also sees hidden versions: those that were deleted, but are kept for a snapshot. Use it to read a
    /// snapshot, or in jobs that must visit all stored bytes.
    #[must_use]
    pub const fn with_hidden(mut self) -> Self {
        self.sees_hidden = true;
        self
    }

    /// Builds a reference from what a replica knows about a row: the bucket's id and generation, and the row's partition.
    pub fn of_row(id: BucketId, generation: Generation, partition: PartitionId) -> Self {
        Self {
            id,
            generation,
            shard_count: 1,
            partition: Some(partition),
            latest_snapshot: None,
            sees_hidden: false,
        }
    }
}

/// Tells a write in progress whether it may continue after its bucket's settings have changed.
pub trait BucketFollower: Sync {
    /// Looks the bucket up again after its settings have changed, and returns the current reference.
    ///
    /// Returns `None` if the proposal must stop, because the new settings affect its result or its permissions.
    fn follow(&self) -> BoxFuture<'_, Option<BucketRef>>;
    /// Returns the bucket that [`Self::follow`] last returned, with that bucket's snapshots.
    fn followed(&self) -> Option<(BucketRef, Vec<Generation>)>;
}

/// One client operation. It stays the same across all of the coordinator's attempts.
#[derive(Clone, Debug)]
pub struct OperationContext {
    /// The operation's random id and start time.
    pub id: OperationId,
    /// Identifies an SDK's retries of the same invocation. `None` if the client sent no id.
    pub invocation: Option<InvocationDigest>,
    /// Whether the operation may remove versions under governance retention.
    pub bypasses_governance: bool,
    /// The bucket's snapshots, in ascending order. If the list does not end with the bucket's newest snapshot, it is outdated.
    /// The operation then removes no version, because an unknown snapshot might contain it.
    pub snapshots: Vec<Generation>,
    /// Whether to add this operation to the value's list of recent operations. That list lets a retry see that its operation was
    /// already applied.
    ///
    /// Internal operations that are safe to repeat set this to `false`. The list is short, and its slots are needed for clients'
    /// operations.
    pub is_recorded: bool,
    /// Whether the operation may overwrite a row whose value no replica can read. It then sees the row's placeholder.
    pub replaces_lost: bool,
    /// The deadline for the answer.
    pub deadline: Instant,
}

/// Identifies an upload of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRef {
    /// The key.
    pub key: ringfort_types::id::ObjectKey,
    /// The upload.
    pub upload: UploadId,
}

/// A row as returned by a read.
#[derive(Clone, Debug)]
pub struct ReadRow<S> {
    /// The ballot at which a majority holds the value, or zero if the register is empty.
    pub ballot: Ballot,
    /// The value; `None` for the empty register.
    pub state: Option<S>,
    /// The inline body, if there is one and it was requested.
    pub body: Bytes,
    /// Whether no replica can read the value, so that `state` is only a placeholder.
    pub is_lost: bool,
}

/// An object's data, before any metadata refers to it. If it is in chunks, each of them is already durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredBody {
    /// A small body, which is still in memory and will be stored in the key's row.
    Inline(Bytes),
    /// A body that is stored in these chunks.
    Chunks(Vec<ChunkRef>),
}

/// The state of a row after repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// The repair has nothing more to do. Normally every replica that answers now has the row's current value. A replica that
    /// could not be updated is left to a later repair.
    Whole,
    /// A replica is still behind, because its disk has no room for the value.
    NoRoom,
}
