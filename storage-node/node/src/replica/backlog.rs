//! What a disk has left to repair, from its queues of chunks and of fragments.

use super::DiskReplica;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::ChunkId;
use ringfort_wire::message::DiskBacklog;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// For how long a write in progress, or the hint that follows it, explains a missing chunk.
const WRITE_LAG: Duration = Duration::from_secs(10);

/// From when a chunk counts as owed. One that is due at once is known to be damaged, and waits for no write.
pub(super) fn owed_from(due: Instant) -> Instant {
    let now = Instant::now();
    if due <= now { now } else { now + WRITE_LAG }
}

/// The state of one queue.
pub(super) struct QueueBacklog {
    /// Each chunk that it waits for, and from when that is owed. Lost ones are not among them.
    pub(super) waiting: Vec<(ChunkId, Instant)>,
    pub(super) lost: usize,
    /// When an owed chunk last left the queue.
    pub(super) advanced: Option<Instant>,
}

impl DiskReplica {
    pub(crate) fn backlog(&self, layout: &Layout) -> DiskBacklog {
        let (now, placement) = (Instant::now(), layout.chunk_placement());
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
                // A full disk keeps its queue, also for the partitions that it has left.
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
