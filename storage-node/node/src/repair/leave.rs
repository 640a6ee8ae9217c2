//! Drops partitions that have moved to other disks for good: first the disk's identity in them, durably, then rows and chunks.
//!
//! A row becomes `Stable` without this disk only when its replacement has synced. Even so, nothing is deleted until the chunks
//! are found on their new replicas (see [`HandoverCheck`]). Readers that still use the old layout get a grace period.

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

/// How long readers that use an older layout can still find what a disk held.
pub(crate) const LEAVE_GRACE: Duration = Duration::from_secs(30);

/// The same for a disk that is drained. An operator waits until it is empty, and readers have the other members.
const DRAIN_GRACE: Duration = Duration::from_secs(3);

/// Remembers when each partition that the disk has left is due for its check.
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

    /// Whether a partition that was left is still in its grace period.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.due.is_empty()
    }

    /// Deletes what is past its grace period and present on its new replicas. Returns the number of rows and chunks deleted.
    /// `joiner` is used to reach other nodes.
    ///
    /// # Errors
    /// If the engine fails; the rest is deleted next time.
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
                    true => _ = self.due.insert(partition, now + self.grace),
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
