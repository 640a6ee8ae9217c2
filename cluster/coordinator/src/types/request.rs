//! What a request names, and what a read or a repair returns.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_types::id::{BucketId, InvocationDigest, OperationId, UploadId};
use ringfort_types::manifest::ChunkRef;
use tokio::time::Instant;

/// A bucket, as every request to its rows must name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRef {
    /// Its id.
    pub id: BucketId,
    /// The generation of the bucket's rules that the request was checked against.
    pub generation: Generation,
    /// K, the number of its index shards.
    pub shard_count: u16,
    /// Overrides the partition that K would give. Used by repair, which knows a row's partition but not its bucket.
    pub partition: Option<PartitionId>,
    /// Its newest snapshot. While it has one, versions are stamped.
    pub latest_snapshot: Option<Generation>,
    /// Whether listings of versions and reads by position include those that only snapshots show.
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

    /// The bucket with its hidden versions, for whatever reads a snapshot or looks after stored bytes.
    #[must_use]
    pub const fn with_hidden(mut self) -> Self {
        self.sees_hidden = true;
        self
    }

    /// The bucket of a row as a replica knows it: by the row's partition and the generation that it holds.
    #[must_use]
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

/// Tells a proposal whether it may go on after its bucket has changed.
pub trait BucketFollower: Sync {
    /// The bucket as it is now, unless the change affects what the proposal decides or whether it is allowed.
    fn follow(&self) -> BoxFuture<'_, Option<BucketRef>>;
    /// What it has last returned, and that bucket's snapshots.
    fn followed(&self) -> Option<(BucketRef, Vec<Generation>)>;
}

/// One client operation. It stays the same across all of the coordinator's attempts.
#[derive(Clone, Debug)]
pub struct OperationContext {
    /// Its identity.
    pub id: OperationId,
    /// Identifies an SDK's retries of the same invocation. `None` if the client sent no id.
    pub invocation: Option<InvocationDigest>,
    /// Whether it may remove versions under governance retention.
    pub bypasses_governance: bool,
    /// The bucket's snapshots, in ascending order. If they do not match the bucket, no version can be removed.
    pub snapshots: Vec<Generation>,
    /// Whether the value remembers it for retries. Bookkeeping that is safe to repeat must not push out the records of clients.
    pub is_recorded: bool,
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
    /// The chosen ballot; zero for the empty register.
    pub ballot: Ballot,
    /// The value; `None` for the empty register.
    pub state: Option<S>,
    /// The inline body, if there is one and it was requested.
    pub body: Bytes,
}

/// A stored body that no register refers to yet. Each of its chunks is on a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredBody {
    /// Small: it rides with the Accept.
    Inline(Bytes),
    /// In chunks.
    Chunks(Vec<ChunkRef>),
}

/// The state of a row after repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// Every replica that answers has it.
    Whole,
    /// A lagging replica's disk has no room for it.
    NoRoom,
}
