//! What a node knows of all change feeds: unpublished events, and which logs have changed
//! (docs/internals/design/feed.md).

use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::{BucketId, ObjectKey};
use serde::{Deserialize, Serialize};

/// Is there work in any feed?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyFeedsRequest {
    /// The version of the caller's layout.
    pub layout_version: u64,
    /// What the node's disks have answered last.
    pub marks: Vec<(DiskId, ChangeMark)>,
}

/// How many changes to logs a disk has seen since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMark {
    /// Identifies that start.
    pub start: [u8; 16],
    /// The number.
    pub count: u64,
}

/// The answer to a SurveyFeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyFeedsReply {
    /// The node's disks that work.
    pub disks: Vec<DiskFeeds>,
}

/// What one disk knows of all feeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFeeds {
    /// The disk.
    pub disk: DiskId,
    /// The node's time before it looked, in milliseconds since 1970.
    pub clock_ms: u64,
    /// A bit for each partition, lowest first: whether the disk votes there in the caller's layout.
    pub votes: Vec<u8>,
    /// Where its rows have events in their outboxes.
    pub pending: Vec<PendingEvents>,
    /// The mark for the next request.
    pub mark: ChangeMark,
    /// The logs that have changed since the request's mark; `None` if the disk cannot tell.
    pub changed_logs: Option<Vec<BucketId>>,
}

impl DiskFeeds {
    /// Whether its answer counts for this partition.
    pub fn votes_in(&self, partition: PartitionId) -> bool {
        let byte = self.votes.get(partition.0 as usize / 8);
        byte.is_some_and(|byte| byte >> (partition.0 % 8) & 1 == 1)
    }
}

/// The outboxes of one bucket on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingEvents {
    /// The bucket.
    pub bucket: BucketId,
    /// Their partition. `None` stands for all, if there were too many rows to examine.
    pub partition: Option<PartitionId>,
    /// The time of the oldest event, in milliseconds since 1970; 0 if it is unknown.
    pub oldest_ms: u64,
}

/// Which keys of a bucket have an old event in their outbox?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListOutboxesRequest {
    /// The disk to look at.
    pub disk: DiskId,
    /// The bucket.
    pub bucket: BucketId,
    /// Only keys after this one.
    pub after: Option<ObjectKey>,
    /// Only events before this time, in milliseconds since 1970.
    pub before_ms: u64,
}

/// The answer to a ListOutboxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListOutboxesReply {
    /// The keys, in order. Their rows on this disk may be out of date.
    pub keys: Vec<ObjectKey>,
    /// The last key that was examined; `None` at the end of the bucket.
    pub examined_to: Option<ObjectKey>,
}
