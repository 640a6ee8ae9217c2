//! Deletes the partitions that have moved to other disks for good. The disk first durably gives up its vote in them, and then
//! deletes their rows and chunks.
//!
//! The layout removes a disk from a partition only when its replacement has copied everything. Even so, nothing is deleted
//! until the chunks are found on their new replicas (see [`HandoverCheck`]). Readers that still use the old layout get a grace
//! period.

mod homes;

use super::join::Joiner;
use super::pools::Rebuilder;
use crate::replica::DiskReplica;
use homes::HandoverCheck;
use ringfort_engine::EngineError;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a disk keeps the data of a partition that it has left, for readers that still use an older layout.
pub(crate) const LEAVE_GRACE: Duration = Duration::from_secs(30);

/// The shorter grace period for a disk that is being drained. An operator is waiting for it to become empty, and readers can
/// use the other members.
const DRAIN_GRACE: Duration = Duration::from_secs(3);

/// Deletes the partitions that a disk has left, each after a grace period.
pub(crate) struct Leaver {
    grace: Duration,
    due: BTreeMap<PartitionId, Instant>,
}

impl Leaver {
    pub(crate) fn new(grace: Duration) -> Self {
        Self {
            grace,
            due: BTreeMap::new(),
        }
    }

    /// Whether the disk is waiting to delete a partition that it has left.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.due.is_empty()
    }

    /// Deletes the partitions that have moved away from `disk`, and returns how many rows and how many chunks were deleted.
    ///
    /// A partition is kept until its grace period is over and the new replicas have its chunks. `joiner` is used to reach those
    /// replicas.
    ///
    /// # Errors
    /// If the engine fails. The next call deletes the rest.
    pub(crate) async fn leave(
        &mut self,
        disk: &DiskReplica,
        layout: &Layout,
        joiner: &Joiner,
    ) -> Result<(u64, u64), EngineError> {
        let now = Instant::now();
        let left = disk.left_behind(layout);
        self.due.retain(|partition, _| {
            left.binary_search_by_key(partition, |(one, _)| *one)
                .is_ok()
        });

        let is_drained = layout
            .disk(disk.id())
            .is_some_and(|(_, it)| it.capacity_bytes == 0);
        let grace = match is_drained {
            true => self.grace.min(DRAIN_GRACE),
            false => self.grace,
        };
        let mut due = Vec::new();
        for (partition, facts) in left {
            if now >= *self.due.entry(partition).or_insert(now + grace) {
                match joiner.awaits_merge(layout, partition).await {
                    true => {
                        self.due.insert(partition, now + self.grace);
                    }
                    false => due.push((partition, facts)),
                }
            }
        }
        if due.is_empty() {
            return Ok((0, 0));
        }

        let partitions = due.iter().map(|(partition, _)| *partition);
        let (coded, replicated): (Vec<_>, Vec<_>) =
            partitions.partition(|it| layout.code_of(*it).is_some());
        let mut lacking = HandoverCheck::new(joiner, disk, layout)
            .lacking(&replicated)
            .await?;
        let rebuilder = Rebuilder::new(joiner, disk, &joiner.repair);
        for partition in coded {
            if !rebuilder.hand_over(layout, partition).await? {
                lacking.insert(partition);
            }
        }

        for partition in &lacking {
            // Check again after another grace period.
            self.due.insert(*partition, Instant::now() + self.grace);
        }
        if !lacking.is_empty() {
            tracing::warn!(
                partitions = lacking.len(), disk = %disk.id(),
                "partitions have moved away, but their new replicas still lack some chunks; keeping them for now"
            );
        }

        due.retain(|(partition, _)| !lacking.contains(partition));
        disk.end_identities(&due).await?;
        let partitions: Vec<_> = due.iter().map(|(partition, _)| *partition).collect();
        let rows = disk.discard_rows(&partitions).await?;
        let chunks = disk.discard_chunks(&partitions).await?;
        Ok((rows, chunks))
    }
}
