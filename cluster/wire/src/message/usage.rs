//! How much buckets hold, as each disk counts it.

use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::BucketId;
use serde::{Deserialize, Serialize};

/// How much do these buckets hold?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRequest {
    /// The buckets. An empty list asks for those that the disk has not seen raised since the last recovery.
    pub buckets: Vec<BucketId>,
}

impl UsageRequest {
    /// How many buckets are asked for at once: the answer has to fit a frame.
    pub const MAX: usize = 1_000;
}

/// The answer to a Usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReply {
    /// The node's disks that vote. One that is still counting is left out.
    pub disks: Vec<DiskUsage>,
}

/// What one disk holds of the buckets asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    /// The disk.
    pub disk: DiskId,
    /// The usage by bucket and partition. Empty ones are omitted.
    pub held: Vec<(BucketId, PartitionId, Usage)>,
}

/// Objects and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Objects, counting each version separately. Delete markers do not count.
    pub objects: u64,
    /// Bytes of their bodies, and of the parts of open uploads.
    pub bytes: u64,
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}
