//! What a destructive command does to the partitions.

use ringfort_ring::consent::{Availability, PreviewId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The code of the refusal that a request gets if its `preview` does not cover its loss.
pub const PREVIEW_OUTDATED: &str = "PreviewOutdated";

/// The entry in a plan's `given_up` for the removal of disks that repair may still need.
pub const LAST_COPIES: &str = "any last copies of lost versions that the removed disks hold";

/// How many partitions clients can use, before and after a destructive command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionEffect {
    /// The partitions that can be read now.
    pub readable_before: u64,
    /// The partitions that can be written now.
    pub writable_before: u64,
    /// The partitions that can be read afterwards. They may still have lost data.
    pub readable_after: u64,
    /// The partitions that can be written afterwards.
    pub writable_after: u64,
    /// The numbers of the partitions that cannot be read afterwards.
    pub unreadable: Vec<u32>,
    /// The id of this preview. A request that carries it is refused if its loss has grown.
    pub preview: String,
}

impl PartitionEffect {
    /// Describes the step from `before` to `after`.
    pub fn new(before: &Availability, after: &Availability, id: PreviewId) -> Self {
        Self {
            readable_before: before.readable,
            writable_before: before.writable,
            readable_after: after.readable,
            writable_after: after.writable,
            unreadable: after.unreadable.iter().map(|it| it.0).collect(),
            preview: id.to_string(),
        }
    }
}
