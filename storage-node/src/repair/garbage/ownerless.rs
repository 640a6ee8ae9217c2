//! Chunks whose record is so damaged that their owner cannot be read (DESIGN 4.13).
//!
//! Being unreadable never justifies a deletion: the bytes may read well later, and scrubs must keep reporting an object's last
//! copy. But a chunk that an object needs was stored on a majority, and the members of a partition keep what they have stored
//! for as long as its epoch lasts. So an old chunk that all other members of its epoch lack is garbage, whoever owned it. (Or
//! each of its other copies was lost to damage too, which the start of that copy's disk has reported.)

use super::pass::Pass;
use ringfort_wire::error::CallError;
use ringfort_wire::id::ChunkId;
use ringfort_wire::message::{FetchChunkReply, FetchChunkRequest};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// How many such chunks are remembered. Forgetting one only delays its deletion.
const REMEMBERED_MAX: usize = 10_000;

/// When each such chunk was first met. Its real age is lost with its owner.
#[derive(Debug, Default)]
pub(super) struct Ownerless(HashMap<ChunkId, Instant>);

impl Ownerless {
    /// How old the chunk is at least.
    fn age_of(&mut self, chunk: ChunkId) -> Duration {
        if self.0.len() >= REMEMBERED_MAX {
            self.0.clear();
        }
        self.0.entry(chunk).or_insert_with(Instant::now).elapsed()
    }
}

impl Pass<'_> {
    /// Deletes those of the chunks that no object can need, on this disk only.
    pub(super) async fn judge_ownerless(&mut self, chunks: Vec<ChunkId>) {
        for chunk in chunks {
            // The other copies of a young chunk may be on their way.
            if self.memory.ownerless.age_of(chunk) < self.collector.pace.orphan_age {
                continue;
            }
            match self.is_left_over(chunk).await {
                Ok(true) => {
                    tracing::warn!(%chunk, disk = %self.disk.id(), "deleting a damaged chunk that all other replicas lack");
                    self.disk.deletions().add(chunk, Duration::ZERO);
                    self.report.chunks_deleted += 1;
                }
                Ok(false) => {}
                Err(error) => self.fail(&error),
            }
            tokio::time::sleep(self.collector.pace.pause).await;
        }
    }

    /// Whether the epoch in which the chunk was stored here still lasts, has other members, and all of them lack the chunk.
    async fn is_left_over(&self, id: ChunkId) -> Result<bool, CallError> {
        let Ok(Some((partition, stored_in))) = self.disk.engine().chunk_stored_in(id) else {
            return Ok(false);
        };
        let (Some(row), Some(rule)) = (self.layout.row(partition), self.layout.rule(partition))
        else {
            return Ok(false);
        };
        // In a later epoch, the other copies may have been lost with their disks.
        if row.epoch != stored_in {
            return Ok(false);
        }
        let mut others = rule.members();
        others.retain(|member| member.disk != self.disk.id());
        for &to in &others {
            let Some(node) = self.layout.node_of(to.disk) else {
                return Ok(false);
            };
            // An empty range is answered from the index, so a damaged copy counts as well.
            let request = FetchChunkRequest {
                to,
                partition,
                epoch: row.epoch,
                id,
                from: 0,
                len: 0,
            };
            let reply = self.collector.ask(node.id, request).await?;
            if !matches!(reply, FetchChunkReply::Missing) {
                return Ok(false);
            }
        }
        Ok(!others.is_empty())
    }
}
