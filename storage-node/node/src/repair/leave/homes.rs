//! Checks that the chunks of moved partitions have reached their new replicas (docs/internals/design/placement.md).
//!
//! A move can miss a chunk, because a new member copies from only a majority of the old members. Suppose that it copies from
//! disks A and B, while disk C leaves. If A cannot read a chunk and B never received it, only C has that chunk.
//!
//! So a leaving disk compares checksums with the members. Where the checksums differ, the disk checks each chunk. If a chunk is
//! still needed, the disk sends it to every member that lacks it.

use crate::peers::ask_peer;
use crate::repair::join::Joiner;
use crate::repair::owners::OwnerCache;
use crate::replica::{DiskReplica, chunk_ref};
use ringfort_engine::EngineError;
use ringfort_engine::compare::LeafMasks;
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::merkle::{LEAVES, Leaves};
use ringfort_ring::quorum::{Replica, majority};
use ringfort_types::id::{ChunkId, Payload};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    Call, DigestsRequest, FetchChunkReply, FetchChunkRequest, StoreChunkReply, StoreChunkRequest,
};
use std::collections::BTreeSet;

/// A member of a partition, and how to address it.
#[derive(Clone, Copy)]
struct NewHolder {
    to: Replica,
    node: NodeId,
    partition: PartitionId,
    epoch: Epoch,
}

/// Checks that the new replicas have the chunks that a disk is about to delete, and sends them any that they lack.
pub(super) struct HandoverCheck<'a> {
    joiner: &'a Joiner,
    disk: &'a DiskReplica,
    layout: &'a Layout,
    /// Disks that did not answer, so that they are not waited for again for each chunk.
    silent: BTreeSet<DiskId>,
    owners: OwnerCache<'a>,
}

impl<'a> HandoverCheck<'a> {
    pub(super) fn new(joiner: &'a Joiner, disk: &'a DiskReplica, layout: &'a Layout) -> Self {
        Self {
            joiner,
            disk,
            layout,
            silent: BTreeSet::new(),
            owners: OwnerCache::new(&joiner.coordinator, disk),
        }
    }

    /// Returns those `partitions` that this disk must not delete yet. Each has a chunk that may still be needed, and that fewer
    /// than a majority of the members are known to hold.
    pub(super) async fn lacking(
        &mut self,
        partitions: &[PartitionId],
    ) -> Result<BTreeSet<PartitionId>, EngineError> {
        let mut doubtful = LeafMasks::new();
        for partition in partitions {
            let leaves = self.doubtful_leaves(*partition).await;
            if leaves != 0 {
                doubtful.insert(*partition, leaves);
            }
        }

        let mut lacking = BTreeSet::new();
        let mut after = None;
        while !doubtful.is_empty() {
            let scanned = self.disk.chunks_in(&doubtful, after).await?;
            for (chunk, partition) in scanned.found {
                if !lacking.contains(&partition) && !self.hand_over_chunk(partition, chunk).await {
                    lacking.insert(partition);
                }
            }
            after = scanned.examined;
            if after.is_none() {
                break;
            }
        }
        Ok(lacking)
    }

    fn homes_of(&self, partition: PartitionId) -> Vec<NewHolder> {
        let (Some(row), Some(rule)) = (self.layout.row(partition), self.layout.rule(partition))
        else {
            return Vec::new();
        };
        let members = rule.members().into_iter();
        let home = |to: Replica| {
            Some(NewHolder {
                to,
                node: self.layout.node_of(to.disk)?.id,
                partition,
                epoch: row.epoch,
            })
        };
        members.filter_map(home).collect()
    }

    async fn ask<C: Call>(
        &mut self,
        home: &NewHolder,
        request: C,
        payload: Payload,
    ) -> Option<C::Reply> {
        if self.silent.contains(&home.to.disk) {
            return None;
        }

        let transport = self.joiner.transport.as_ref();
        match ask_peer(transport, home.node, request, payload).await {
            Ok((reply, _)) => Some(reply),
            Err(CallError::Refused(_)) => None,
            Err(CallError::Unreachable(_) | CallError::TimedOut) => {
                self.silent.insert(home.to.disk);
                None
            }
        }
    }

    /// Returns a bit mask of the leaves whose chunks must be checked one by one. A leaf is a subdivision of the partition. A leaf
    /// is skipped if it is empty on this disk, or if all members have the same checksum for it as this disk.
    ///
    /// A matching majority would not be enough, because the checksums show which chunks a member has, not whether it can read
    /// them. If two of three members match and one of their copies is damaged, the members have only one good copy.
    async fn doubtful_leaves(&mut self, partition: PartitionId) -> u32 {
        let held = self.disk.engine().digest(partition).chunks;
        if held.is_empty() {
            return 0;
        }
        let homes = self.homes_of(partition);
        let mut agreeing = [0; LEAVES];
        for home in &homes {
            let request = DigestsRequest {
                replicas: vec![(home.to, partition, home.epoch)],
            };
            let reply = self.ask(home, request, Payload::new()).await;
            let digest = reply.and_then(|reply| reply.digests.into_iter().next().flatten());
            let theirs = digest.and_then(|digest| Leaves::from_sums(&digest.chunks));
            let differing = theirs.map_or(u32::MAX, |theirs| held.differing(&theirs));
            for (leaf, count) in agreeing.iter_mut().enumerate() {
                *count += usize::from(differing & (1 << leaf) == 0);
            }
        }
        let counts = agreeing.iter().enumerate();
        let doubtful = counts.filter(|(_, count)| **count < homes.len());
        held.occupied() & doubtful.fold(0, |mask, (leaf, _)| mask | (1 << leaf))
    }

    /// Sends a chunk to the members that lack it, and returns whether this disk may delete its own copy.
    ///
    /// The copy may be deleted if a majority has the chunk, if nothing needs the chunk, or if the copy is damaged.
    async fn hand_over_chunk(&mut self, partition: PartitionId, chunk: ChunkId) -> bool {
        let homes = self.homes_of(partition);
        let mut holders = 0;
        let mut without = Vec::new();
        for home in &homes {
            let request = FetchChunkRequest {
                to: home.to,
                partition,
                epoch: home.epoch,
                id: chunk,
                from: 0,
                len: 1,
            };
            match self.ask(home, request, Payload::new()).await {
                Some(FetchChunkReply::Found) => holders += 1,
                Some(FetchChunkReply::Missing) => without.push(*home),
                Some(FetchChunkReply::Refused(_)) | None => {}
            }
        }
        let least = majority(homes.len());
        if holders >= least && without.is_empty() {
            return true;
        }

        let engine = self.disk.engine();
        let facts = match engine.chunk_facts(chunk).await {
            Ok(Some(facts)) => facts,
            failed => return is_lost(&failed) || holders >= least,
        };
        match self.owners.is_wanted(chunk, &facts.owner).await {
            Some(true) => {}
            Some(false) => return true,
            None => return holders >= least,
        }
        let data = match engine.chunk(chunk, 0..facts.len_bytes).await {
            Ok(Some(data)) => data,
            failed => return is_lost(&failed) || holders >= least,
        };

        for home in without {
            let request = StoreChunkRequest {
                to: home.to,
                partition: home.partition,
                epoch: home.epoch,
                chunk: chunk_ref(chunk, &facts),
                owner: facts.owner.clone(),
            };
            let stored = self.ask(&home, request, data.clone()).await;
            holders += usize::from(stored == Some(StoreChunkReply::Stored));
        }
        holders >= least
    }
}

/// Whether a read shows that this disk's copy of a chunk is gone or corrupt. Any other error may be temporary, and the chunk
/// must then be kept, because this may be its last copy.
fn is_lost<T>(read: &Result<Option<T>, EngineError>) -> bool {
    matches!(read, Ok(None) | Err(EngineError::Corrupt { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_system_call_gives_up_no_chunk() {
        let failed = EngineError::Io {
            what: "open a segment".to_owned(),
            message: "too many open files".to_owned(),
        };
        assert!(!is_lost::<()>(&Err(failed)));
        assert!(is_lost::<()>(&Ok(None)));
    }
}
