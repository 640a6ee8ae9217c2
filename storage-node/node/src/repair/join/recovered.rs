//! Starts a disk's vote in the partitions that `unsafe-recover` has left without a majority (docs/internals/design/layout.md).
//!
//! The disk normally keeps the rows that it can read. There are two exceptions:
//!
//! - No member of the partition survived. The disk starts empty.
//! - A surviving member joined before this disk did. This disk was then still waiting to join, and has copied nothing. Any rows
//!   here are left over from an earlier membership. Those up to the survivor's floor may have been deleted since, so they go.
//!   Newer ones stay: the survivor may have missed them, and no tombstone above its floor was ever dropped.

use super::Joiner;
use crate::replica::DiskReplica;
use ringfort_engine::EngineError;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::begins_empty;
use ringfort_ring::restore::ANY_EPOCH;
use std::collections::{BTreeMap, BTreeSet};

/// How many partitions a disk has begun to vote in, and how many still wait for a survivor's answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Begun {
    pub(super) voting: usize,
    pub(super) waiting: usize,
}

impl Joiner {
    /// Skips the partitions in `copying`, because they are still being copied under the previous layout.
    pub(super) async fn begin_recovered(
        &self,
        disk: &DiskReplica,
        layout: &Layout,
        copying: &BTreeSet<PartitionId>,
    ) -> Result<Begun, EngineError> {
        let mut new = disk.to_begin(layout);
        new.retain(|(partition, ..)| !copying.contains(partition));
        let mut stale_up_to = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        let mut silent = BTreeSet::new();
        for &(partition, _, own) in &new {
            let members = layout
                .row(partition)
                .map(|row| layout.replicas_of(row.deciders()));
            let mut older = members.unwrap_or_default();
            older.retain(|it| it.joined < own.joined);
            if begins_empty(own.joined) {
                stale_up_to.insert(partition, Ballot::last_at(Timestamp::MAX));
            } else if !older.is_empty() && !disk.engine().digest(partition).rows.is_empty() {
                match self
                    .floor_of_any(layout, partition, &older, &mut silent)
                    .await
                {
                    Some(floor) => {
                        // This disk may be the survivor of the next recovery, and then answers for these deletions.
                        disk.adopt_floor(partition, floor).await?;
                        stale_up_to.insert(partition, floor);
                    }
                    None => drop(waiting.insert(partition)),
                }
            }
        }

        let partitions = Vec::from_iter(stale_up_to.keys().copied());
        let is_stale = |partition, ballot| Some(&ballot) <= stale_up_to.get(&partition);
        disk.discard_rows_if(&partitions, is_stale).await?;
        new.retain(|(partition, ..)| !waiting.contains(partition));
        disk.begin(&new).await?;
        Ok(Begun {
            voting: new.len(),
            waiting: waiting.len(),
        })
    }

    /// Returns the floor of the first member that answers. Adds the others to `silent`, and asks nobody who is already there.
    async fn floor_of_any(
        &self,
        layout: &Layout,
        partition: PartitionId,
        members: &[Replica],
        silent: &mut BTreeSet<DiskId>,
    ) -> Option<Ballot> {
        for &Replica { disk, .. } in members {
            let Some(node) = layout.node_of(disk).filter(|_| !silent.contains(&disk)) else {
                continue;
            };
            let joined = ANY_EPOCH;
            let asked = [(Replica { disk, joined }, partition, ANY_EPOCH)];
            let reply = self.facts_of(node.id, &asked).await;
            if let Some((floor, _)) = reply.and_then(|mut it| it.facts.pop()?) {
                return Some(floor);
            }
            silent.insert(disk);
        }
        None
    }
}
