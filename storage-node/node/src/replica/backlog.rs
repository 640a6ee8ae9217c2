//! Summarises the repairs that a disk has yet to do: the chunks to fetch, and the erasure-coded fragments to rebuild.

use super::DiskReplica;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::ChunkId;
use ringfort_wire::message::DiskBacklog;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long a chunk may be missing before it counts as overdue. During this time, the writer may still send the chunk, or ask
/// this disk to fetch it.
const WRITE_LAG: Duration = Duration::from_secs(10);

/// Returns the time at which a newly queued chunk becomes overdue. `due` is when its repair is scheduled.
///
/// A repair is scheduled without delay only if no writer is about to send the chunk, for example if it is damaged. Such a chunk
/// is overdue at once. Any other chunk may still be on its way, and gets `WRITE_LAG` to arrive.
pub(super) fn owed_from(due: Instant) -> Instant {
    let now = Instant::now();
    if due <= now { now } else { now + WRITE_LAG }
}

/// The work that is left in one repair queue.
pub(super) struct QueueBacklog {
    /// Each queued chunk, and the time from which it counts as overdue. Excludes chunks that are known to be lost.
    pub(super) waiting: Vec<(ChunkId, Instant)>,
    pub(super) lost: usize,
    /// When an overdue chunk last left the queue.
    pub(super) advanced: Option<Instant>,
}

impl DiskReplica {
    pub(crate) fn backlog(&self, layout: &Layout) -> DiskBacklog {
        let now = Instant::now();
        let placement = layout.chunk_placement();
        let mut backlog = DiskBacklog {
            disk: self.id(),
            ended_in: self.inner.members.ended(self.engine(), layout),
            ..DiskBacklog::default()
        };
        let mut partitions: BTreeSet<PartitionId> = BTreeSet::new();

        let chunks = self.inner.missing.backlog();
        let fragments = self.rebuilds().backlog();
        for queue in [chunks, fragments] {
            let mut oldest = now;
            for (chunk, since) in queue.waiting.into_iter().filter(|it| it.1 <= now) {
                let partition = placement.partition_of(chunk.0);
                // Ignore chunks of partitions that the disk has left. They can linger in the queue, because a full disk does not
                // process it.
                if partitions.contains(&partition) || self.inner.members.keeps_chunks(partition) {
                    partitions.insert(partition);
                    backlog.owed_chunks += 1;
                    oldest = oldest.min(since);
                }
            }

            let idle = now.duration_since(queue.advanced.map_or(oldest, |it| it.max(oldest)));
            backlog.idle_s = backlog.idle_s.max(idle.as_secs());
            backlog.lost_chunks += queue.lost as u64;
        }

        backlog.owed_in = partitions.into_iter().collect();
        backlog
    }
}
