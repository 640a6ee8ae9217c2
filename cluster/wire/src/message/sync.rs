//! What a new member asks the old ones before it may vote, and while it copies their partitions
//! (docs/internals/design/moves.md).
//!
//! Answered only by a replica that votes, in exactly the epoch named: an answer from another epoch would leave out what
//! was admitted in between.

use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Epoch, Generation, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{BucketId, ChunkId, RowKey};
use serde::{Deserialize, Serialize};

/// What must a new member of these partitions adopt?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncFactsRequest {
    /// The replicas that are asked, each with its partition and that row's epoch; all of one disk, at most
    /// [`SyncFactsRequest::MAX`].
    pub replicas: Vec<(Replica, PartitionId, Epoch)>,
    /// List the generations of buckets after this one.
    pub after: Option<BucketId>,
}

impl SyncFactsRequest {
    /// The most partitions in one request.
    pub const MAX: usize = 1024;
    /// The most generations in one answer. A disk holds one for each bucket whose rules ever changed, including removed ones.
    pub const GENERATIONS_MAX: usize = 50_000;
}

/// The answer to a SyncFacts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncFactsReply {
    /// Floor and birth bound of each replica asked for, in that order; `None` if the disk is not that replica in that
    /// epoch, or does not vote there.
    pub facts: Vec<Option<(Ballot, Timestamp)>>,
    /// The disk has promised nothing above this.
    pub horizon: Timestamp,
    /// The generations that the disk holds, in the order of the buckets' ids.
    pub generations: Vec<(BucketId, Generation)>,
    /// Whether more generations follow.
    pub has_more: bool,
}

/// Fetch whole rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchRowsRequest {
    /// The replica that is asked, its partition, that row's epoch, and the row; all of one disk, at most
    /// [`FetchRowsRequest::MAX`].
    pub rows: Vec<(Replica, PartitionId, Epoch, RowKey)>,
}

impl FetchRowsRequest {
    /// The most rows in one request.
    pub const MAX: usize = 256;
    /// The most bytes of states, and of bodies, in one answer; a single row may be larger.
    pub const ANSWER_BYTES: usize = 2 * 1024 * 1024;
}

/// The answer to a FetchRows. Its payload is the inline bodies, concatenated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchRowsReply {
    /// The replica's durable copy of each requested row, in order, for as many as fit in the answer. `None` if it has no such
    /// row, cannot read it, or is not that replica in that epoch.
    pub rows: Vec<Option<FetchedRow>>,
}

/// A row as a replica holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchedRow {
    /// The ballot at which it was accepted.
    pub accepted: Ballot,
    /// The encoded state.
    pub state: Bytes,
    /// Length of its inline body in the payload.
    pub body_len: u32,
}

/// Where in a disk's log are these records? The disk need not vote. A copy asks on the repair lane, to set its order, and a
/// verification on the metadata lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocateRequest {
    /// The disk.
    pub disk: DiskId,
    /// The records.
    pub records: Vec<RecordName>,
}

/// Names a record of a disk's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordName {
    /// A row.
    Row(RowKey),
    /// A chunk or a fragment.
    Chunk(ChunkId),
}

/// The answer to a Locate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocateReply {
    /// A sort key for each record, for as many as the disk found in time. Zero if the record is missing or has no body, or
    /// is a chunk in a damaged segment.
    pub positions: Vec<u64>,
}
