//! A disk's side of a move: what a new member adopts and copies, what an old one shows it, and what a former one deletes
//! (docs/internals/design/moves.md).
//!
//! Every step is durable before the next begins, and each may be repeated after a crash. The identity is adopted last, and
//! "synced" is recorded last of all.

use super::{DiskReplica, node_error};
use futures_util::future::try_join_all;
use ringfort_engine::compare::{LeafMasks, ScanBatch};
use ringfort_engine::{EngineError, Mutation, PartitionFacts};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Era, Generation, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, Member, Members as RowMembers};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::{begins_empty, is_recovered};
use ringfort_types::id::{BucketId, ChunkId, Payload, RowKey};
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    FetchRowsReply, FetchRowsRequest, FetchedRow, LocateReply, LocateRequest, SyncFactsReply,
    SyncFactsRequest,
};
use std::collections::BTreeSet;

/// How many rows or chunks one piece of a pass examines.
const EXAMINE: usize = 4_000;
/// All leaves of a partition.
const ALL_LEAVES: u32 = u32::MAX;

/// A partition that this disk must copy before its move may end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Learning {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: Epoch,
    pub(crate) own: Replica,
    /// The old members: what a majority of them holds is copied.
    pub(crate) old: Vec<Replica>,
}

/// What a new member adopts before it votes: the highest values among a majority of the old members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Adoption {
    pub(crate) floor: Ballot,
    pub(crate) bound: Timestamp,
}

impl DiskReplica {
    /// The partitions that this disk still has to copy, according to its own memberships and the layout.
    pub(crate) fn learning(&self, layout: &Layout) -> Vec<Learning> {
        let mut learning = Vec::new();
        for number in 0..layout.partition_count() {
            let partition = PartitionId(number);
            let Some(row) = layout.row(partition) else {
                continue;
            };
            let RowMembers::Joint { .. } = &row.members else {
                continue;
            };
            let Some((epoch, own)) = self.inner.members.membership_in(partition) else {
                continue;
            };
            let facts = self.inner.engine.partition(partition);
            let is_due = epoch == row.epoch
                && facts.synced < epoch
                && layout.syncing_members(partition).contains(&own);
            let Some(old) = layout.old_members(partition).filter(|_| is_due) else {
                continue;
            };
            learning.push(Learning {
                partition,
                epoch,
                own,
                old,
            });
        }
        learning
    }

    /// Whether this disk still has to adopt before it may vote in the partition.
    pub(crate) fn must_adopt(&self, learning: &Learning) -> bool {
        let facts = self.inner.engine.partition(learning.partition);
        facts.joined < learning.own.joined
    }

    /// What a new member must adopt, for each partition in which this disk votes in exactly the given epoch.
    pub(crate) fn sync_facts(
        &self,
        request: &SyncFactsRequest,
    ) -> Result<SyncFactsReply, NodeError> {
        if request.replicas.len() > SyncFactsRequest::MAX {
            return Err(NodeError::new(
                NodeErrorCode::Malformed,
                "too many partitions in one request",
            ));
        }
        let engine = &self.inner.engine;
        // Check the epoch first: any promise made before it is then below the horizon, which is read afterwards.
        let facts = request.replicas.iter().map(|(to, partition, epoch)| {
            let is_this = self.votes_as(*to, *partition) == Some(*epoch);
            is_this.then(|| {
                let facts = engine.partition(*partition);
                (facts.floor, facts.bound)
            })
        });
        let facts = facts.collect();
        let limit = SyncFactsRequest::GENERATIONS_MAX;
        let mut generations = engine.generations(request.after, limit + 1);
        let has_more = generations.len() > limit;
        generations.truncate(limit);
        Ok(SyncFactsReply {
            facts,
            horizon: self.inner.horizon.granted_up_to(),
            generations,
            has_more,
        })
    }

    /// Where records are in this disk's log.
    pub(crate) async fn locate(&self, request: LocateRequest) -> Result<LocateReply, NodeError> {
        let located = self.inner.engine.locate(request.records).await;
        let positions = located.map_err(node_error)?;
        Ok(LocateReply { positions })
    }

    /// Complete rows, as many as fit in one answer and can be read in time.
    pub(crate) async fn fetch_rows(
        &self,
        request: FetchRowsRequest,
    ) -> Result<(FetchRowsReply, Payload), NodeError> {
        if request.rows.len() > FetchRowsRequest::MAX {
            return Err(NodeError::new(
                NodeErrorCode::Malformed,
                "too many rows in one request",
            ));
        }
        let engine = &self.inner.engine;
        let (mut found, slice) = (Vec::new(), engine.time_slice());
        let (mut state_bytes, mut body_bytes) = (0_usize, 0_usize);
        for (to, partition, epoch, key) in &request.rows {
            let is_this = self.votes_as(*to, *partition) == Some(*epoch);
            let row = match is_this {
                true => engine.look_up(|it| it.row(key)).await.map_err(node_error)?,
                false => None,
            };
            let row = row.filter(|row| row.partition == *partition);
            if let Some(row) = &row {
                state_bytes += row.state.len();
                body_bytes += row.body.len() as usize;
            }
            let is_full = state_bytes.max(body_bytes) > FetchRowsRequest::ANSWER_BYTES;
            if (is_full || slice.is_over()) && !found.is_empty() {
                break;
            }
            found.push(row);
        }
        engine.prefetch_bodies(&found).await.map_err(node_error)?;
        let (mut rows, slice) = (Vec::with_capacity(found.len()), engine.time_slice());
        let mut bodies = Vec::with_capacity(body_bytes);
        for row in found {
            if !rows.is_empty() && slice.is_over() {
                break;
            }
            let Some(row) = row else {
                rows.push(None);
                continue;
            };
            // If the body is unreadable, another member's copy is used.
            let Ok(body) = engine.body(&row).await else {
                rows.push(None);
                continue;
            };
            bodies.extend_from_slice(&body);
            rows.push(Some(FetchedRow {
                accepted: row.ballot,
                state: row.state,
                body_len: u32::try_from(body.len()).unwrap_or(u32::MAX),
            }));
        }
        Ok((FetchRowsReply { rows }, bodies.into()))
    }

    /// Deletes the rows left from earlier memberships in these partitions: a returning replica always starts empty. Its chunks
    /// stay, because chunks never change.
    pub(crate) async fn discard_rows(
        &self,
        partitions: &[PartitionId],
    ) -> Result<u64, EngineError> {
        // Usually there are none, and scanning the whole index to find that out would delay the new member's vote.
        let has_any = |partition: &PartitionId| {
            let held = self.inner.engine.digest(*partition);
            !held.rows.is_empty()
        };
        let partitions: Vec<_> = partitions.iter().copied().filter(has_any).collect();
        if partitions.is_empty() {
            return Ok(0);
        }
        let masks = all_leaves(&partitions);
        let mut after: Option<RowKey> = None;
        let mut dropped = 0;
        loop {
            let (engine, wanted, from) = (self.inner.engine.clone(), masks.clone(), after);
            let scanned = self
                .engine()
                .scanning(move || {
                    engine.scan_row_leaves(&wanted, from.as_ref(), (EXAMINE, EXAMINE))
                })
                .await?;
            let mut commits = Vec::with_capacity(scanned.found.len());
            for (key, _, ballot) in scanned.found {
                commits.push(self.inner.engine.submit(Mutation::DropRow { key, ballot }));
            }
            for commit in commits {
                commit.await?;
                dropped += 1;
            }
            after = scanned.examined;
            if after.is_none() {
                return Ok(dropped);
            }
        }
    }

    /// One page of this disk's chunks in the given leaves, whether or not it is a member of their partitions.
    pub(crate) async fn chunks_in(
        &self,
        leaves: &LeafMasks,
        after: Option<ChunkId>,
    ) -> Result<ScanBatch<(ChunkId, PartitionId), ChunkId>, EngineError> {
        let (engine, wanted) = (self.inner.engine.clone(), leaves.clone());
        self.engine()
            .scanning(move || engine.scan_chunk_leaves(&wanted, after, (EXAMINE, EXAMINE)))
            .await
    }

    /// Deletes the chunks of partitions that this disk no longer holds.
    pub(crate) async fn discard_chunks(
        &self,
        partitions: &[PartitionId],
    ) -> Result<u64, EngineError> {
        let masks = all_leaves(partitions);
        let mut after = None;
        let mut dropped = 0;
        loop {
            let scanned = self.chunks_in(&masks, after).await?;
            let mut commits = Vec::with_capacity(scanned.found.len());
            for (id, _) in scanned.found {
                commits.push(self.inner.engine.submit(Mutation::DeleteChunk { id }));
            }
            for commit in commits {
                commit.await?;
                dropped += 1;
            }
            after = scanned.examined;
            if after.is_none() {
                return Ok(dropped);
            }
        }
    }

    /// Durably stores what new members adopt, then their identities; from then on this disk votes there. The floors are above
    /// anything that the old members may have promised, so this disk refuses whatever they might have had to refuse. Only copies
    /// are stored below them.
    pub(crate) async fn adopt_as_new(
        &self,
        adoptions: &[(Learning, Adoption)],
        generations: &[(BucketId, Generation)],
    ) -> Result<(), EngineError> {
        self.adopt_facts(adoptions, generations).await?;
        let engine = &self.inner.engine;
        // Submitted only once the facts are durable, so that an identity is never found without the facts that it depends on.
        let mut commits = Vec::new();
        for (learning, _) in adoptions {
            commits.push(engine.submit(Mutation::Joined {
                partition: learning.partition,
                epoch: learning.own.joined,
            }));
        }
        for commit in commits {
            commit.await?;
        }
        for (learning, _) in adoptions {
            self.inner
                .members
                .open(learning.partition, learning.epoch, learning.own);
        }
        Ok(())
    }

    /// Durably raises floors, birth bounds and generations to the given values. Never lowers any.
    pub(crate) async fn adopt_facts(
        &self,
        adoptions: &[(Learning, Adoption)],
        generations: &[(BucketId, Generation)],
    ) -> Result<(), EngineError> {
        let engine = &self.inner.engine;
        // Concurrently, so that they share fsyncs: a cluster that has removed many buckets has many generations.
        let raised = generations.iter().map(|(bucket, generation)| {
            let held = &self.inner.generations;
            held.adopt(engine, *bucket, *generation)
        });
        try_join_all(raised).await?;
        let mut commits = Vec::new();
        for &(Learning { partition, .. }, Adoption { floor, bound }) in adoptions {
            let held = engine.partition(partition);
            if held.floor < floor {
                let ballot = floor;
                commits.push(engine.submit(Mutation::Floor { partition, ballot }));
            }
            if held.bound < bound {
                commits.push(engine.submit(Mutation::Bound { partition, bound }));
            }
        }
        for commit in commits {
            commit.await?;
        }
        Ok(())
    }

    /// Whether this disk holds the row at that ballot or a newer one.
    pub(crate) fn holds_row(&self, key: &RowKey, ballot: Ballot) -> Result<bool, EngineError> {
        let row = self.inner.engine.row(key)?;
        Ok(row.is_some_and(|row| row.ballot >= ballot))
    }

    /// Stores a copy of a row that is known to be chosen, even below the floor or a promise. A copy older than the stored row
    /// changes nothing: the engine keeps the highest ballot.
    pub(crate) async fn copy_row(
        &self,
        learning: &Learning,
        key: RowKey,
        row: FetchedRow,
        body: Payload,
    ) -> Result<(), EngineError> {
        let bytes = u32::try_from(row.state.len().saturating_add(body.len())).unwrap_or(u32::MAX);
        let _room = self.inner.engine.reserve_row(bytes).await?;
        let is_inline = !body.is_empty();
        let stored = self.inner.engine.submit(Mutation::Row {
            partition: learning.partition,
            epoch: learning.epoch,
            key: key.clone(),
            ballot: row.accepted,
            state: row.state.clone(),
            body,
        });
        stored.await?;
        if !is_inline {
            self.note_chunks(learning.partition, &key, &row.state);
        }
        Ok(())
    }

    /// Durably records that everything has been copied.
    pub(crate) async fn note_synced(&self, learning: &[Learning]) -> Result<(), EngineError> {
        let commits: Vec<_> = learning
            .iter()
            .map(|one| {
                self.inner.engine.submit(Mutation::Synced {
                    partition: one.partition,
                    epoch: one.epoch,
                })
            })
            .collect();
        for commit in commits {
            commit.await?;
        }
        Ok(())
    }

    /// Durably joins the partitions that a recovery gave this disk with no member to adopt from, and returns how many. The disk
    /// starts empty if no member survived. It also starts empty if an older member did, because it had not copied anything yet,
    /// and rows from an earlier membership would resurrect deleted data. Otherwise it starts with the rows that it can read.
    /// Skips partitions that are still being copied under the previous layout (`copying`).
    pub(crate) async fn begin_recovered(
        &self,
        layout: &Layout,
        copying: &BTreeSet<PartitionId>,
    ) -> Result<usize, EngineError> {
        let mut new = self.inner.members.to_begin(layout);
        new.retain(|(partition, _, own)| {
            let lost = self.inner.engine.lost_up_to(*partition);
            !copying.contains(partition) && lost.is_none_or(|lost| lost < own.joined)
        });
        let has_older = |partition: PartitionId, own: &Replica| {
            let row = layout.row(partition);
            let mut members = row.into_iter().flat_map(|row| row.deciders());
            members.any(|member| member.joined < own.joined)
        };
        let empty: Vec<_> = new
            .iter()
            .filter(|(partition, _, own)| begins_empty(own.joined) || has_older(*partition, own))
            .map(|(partition, ..)| *partition)
            .collect();
        if !empty.is_empty() {
            self.discard_rows(&empty).await?;
        }
        let joined = new.iter().map(|(partition, _, own)| {
            self.inner.engine.submit(Mutation::Joined {
                partition: *partition,
                epoch: own.joined,
            })
        });
        for commit in joined.collect::<Vec<_>>() {
            commit.await?;
        }
        for (partition, epoch, own) in &new {
            self.inner.members.open(*partition, *epoch, *own);
        }
        Ok(new.len())
    }

    /// The partitions, in order, that have permanently moved from this disk to others and of which it still holds data.
    ///
    /// Excludes those that a recovery took from it: their new holders did not copy from this disk, so it may have the last copy.
    pub(crate) fn left_behind(&self, layout: &Layout) -> Vec<(PartitionId, PartitionFacts)> {
        let mut left = Vec::new();
        let own = layout.disk(self.id());
        if own.is_some_and(|(_, own)| own.standing == DiskStanding::Out) && layout.era > Era(0) {
            return left;
        }
        for number in 0..layout.partition_count() {
            let partition = PartitionId(number);
            let Some(row) = layout.row(partition) else {
                // Its pool has been dropped, but a disk that was out or had just left may still hold garbage of it.
                if !self.inner.engine.digest(partition).chunks.is_empty() {
                    left.push((partition, self.inner.engine.partition(partition)));
                }
                continue;
            };
            // This runs on idle disks too, so the cheapest tests come first.
            let is_own = |member: &Member| Some(usize::from(member.disk)) == own.map(|(at, _)| at);
            if row.is_joint() || row.wanted().iter().any(is_own) || is_recovered(layout.era, row) {
                continue;
            }
            let held = self.inner.engine.digest(partition);
            if held.rows.is_empty() && held.chunks.is_empty() {
                continue;
            }
            // Only once this disk has applied the layout that removes it.
            let facts = self.inner.engine.partition(partition);
            let has_left = self.inner.members.replica_in(partition).is_none();
            if has_left && facts.epoch == row.epoch && facts.joined > Epoch(0) {
                left.push((partition, facts));
            }
        }
        left
    }

    /// Durably ends this disk's identities in partitions that it has left, before their data is deleted.
    pub(crate) async fn end_identities(
        &self,
        left: &[(PartitionId, PartitionFacts)],
    ) -> Result<(), EngineError> {
        let commits: Vec<_> = left
            .iter()
            .filter(|(_, facts)| !facts.is_lost())
            .map(|(partition, facts)| {
                self.inner.engine.submit(Mutation::Lost {
                    partition: *partition,
                    joined: facts.joined,
                })
            })
            .collect();
        for commit in commits {
            commit.await?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::expect_used, reason = "test code")]
impl DiskReplica {
    pub(crate) async fn submit_for_test(&self, mutation: Mutation) {
        let commit = self.inner.engine.submit(mutation);
        commit.await.expect("the disk works");
    }

    /// Raises the horizon as if the disk's clock had once reached `time`.
    pub(crate) async fn promise_up_to_for_test(&self, time: Timestamp) {
        let covered = self.inner.horizon.cover(time);
        covered.await.expect("the disk works");
    }

    pub(crate) fn floor_for_test(&self, partition: PartitionId) -> Ballot {
        self.inner.engine.partition(partition).floor
    }
}

fn all_leaves(partitions: &[PartitionId]) -> LeafMasks {
    partitions
        .iter()
        .map(|partition| (*partition, ALL_LEAVES))
        .collect()
}
