//! A disk's part in moving a partition (docs/internals/design/moves.md). A new member stores the partition's rows and chunks, an
//! old member sends them, and a former member deletes its data.
//!
//! A new member takes three steps:
//! 1. It stores the old members' limits on outdated writes.
//! 2. It records that it has joined.
//! 3. It copies all data, and records that it is "synced".
//!
//! Each step is durable before the next begins, and may be repeated after a crash.

use super::members::was_member;
use super::{DiskReplica, node_error};
use futures_util::future::try_join_all;
use ringfort_engine::compare::{LeafMasks, ScanBatch};
use ringfort_engine::{EngineError, Mutation, PartitionFacts};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Era, Generation, PartitionId};
use ringfort_ring::invariant;
use ringfort_ring::layout::{DiskStanding, Layout, Member, Members as RowMembers};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::is_recovered;
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_types::id::{BucketId, ChunkId, Payload, RowKey};
use ringfort_types::lost::is_lost;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{
    FetchRowsReply, FetchRowsRequest, FetchedRow, LocateReply, LocateRequest, SyncFactsReply,
    SyncFactsRequest,
};

/// How many rows or chunks one step of a scan examines.
const EXAMINE: usize = 4_000;
/// The bit mask that selects all 32 leaves (subdivisions) of a partition.
const ALL_LEAVES: u32 = u32::MAX;

/// A partition that is moving, and that this disk must copy before the move can end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Learning {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: Epoch,
    pub(crate) own: Replica,
    /// The members from before the move. This disk copies the rows that a majority of them holds.
    pub(crate) old: Vec<Replica>,
}

/// The limits that a partition's new member copies from the old members before it votes. With these limits, the new member
/// refuses the same outdated writes as the old members.
///
/// Ballots up to `floor` are refused, and so are new writes that began before `bound`. Each limit is the highest value found on a
/// majority of the old members.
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

    /// Whether this disk still needs an [`Adoption`] for the partition. An adoption comes from the old members, and says which
    /// outdated writes to refuse. The disk may not vote without one.
    pub(crate) fn must_adopt(&self, learning: &Learning) -> bool {
        let facts = self.inner.engine.partition(learning.partition);
        facts.joined < learning.own.joined
    }

    /// Returns this disk's limits on outdated writes, so that a partition's new member can copy them.
    ///
    /// A partition's limits are returned only if this disk votes there in exactly the requested epoch. Otherwise the entry is
    /// `None`.
    pub(crate) fn sync_facts(
        &self,
        request: &SyncFactsRequest,
    ) -> Result<SyncFactsReply, NodeError> {
        if request.replicas.len() > SyncFactsRequest::MAX {
            return Err(NodeError::malformed("too many partitions in one request"));
        }

        let engine = &self.inner.engine;
        // The new member uses the reply's `horizon` as an upper limit on the ballots that this disk promised in earlier epochs.
        // The disk stops making such promises once it has reached the requested epoch. So check the epochs first, and read the
        // horizon afterwards. In the opposite order, a promise made in between could exceed the reported horizon.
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

    /// Returns the positions of records in this disk's log, so that the caller can fetch them in that order.
    pub(crate) async fn locate(&self, request: LocateRequest) -> Result<LocateReply, NodeError> {
        let located = self.inner.engine.locate(request.records).await;
        let positions = located.map_err(node_error)?;
        Ok(LocateReply { positions })
    }

    /// Returns the requested rows with their inline bodies. Stops early if the reply is full or the time slice is over.
    pub(crate) async fn fetch_rows(
        &self,
        request: FetchRowsRequest,
    ) -> Result<(FetchRowsReply, Payload), NodeError> {
        if request.rows.len() > FetchRowsRequest::MAX {
            return Err(NodeError::malformed("too many rows in one request"));
        }

        let engine = &self.inner.engine;
        let mut found = Vec::new();
        let slice = engine.time_slice();
        let mut state_bytes = 0_usize;
        let mut body_bytes = 0_usize;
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
        let mut rows = Vec::with_capacity(found.len());
        let slice = engine.time_slice();
        let mut bodies = Vec::with_capacity(body_bytes);
        for (row, (_, _, epoch, _)) in found.into_iter().zip(&request.rows) {
            if !rows.is_empty() && slice.is_over() {
                break;
            }
            let Some(row) = row else {
                rows.push(None);
                continue;
            };
            let body = match engine.body(&row).await {
                Ok(body) if !is_lost(&row.state) => body,
                // A merge compares all copies of a row, and needs even a damaged one to hide older values.
                Ok(_) | Err(EngineError::Corrupt { .. }) if *epoch == ANY_EPOCH => Payload::new(),
                // Any other error may pass. A merge must wait, because it reads each copy only once.
                Err(error @ EngineError::Io { .. }) if *epoch == ANY_EPOCH => {
                    return Err(node_error(error));
                }
                // A new member fetches the row from another member instead.
                _ => {
                    rows.push(None);
                    continue;
                }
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

    /// Deletes this disk's rows in these partitions, and returns how many. A disk that joins a partition again must start
    /// without its outdated rows. Its chunks can stay, because chunks never change.
    pub(crate) async fn discard_rows(
        &self,
        partitions: &[PartitionId],
    ) -> Result<u64, EngineError> {
        self.discard_rows_if(partitions, |_, _| true).await
    }

    /// Like [`Self::discard_rows`], but deletes only the rows for whose partition and ballot `is_stale` holds.
    pub(crate) async fn discard_rows_if(
        &self,
        partitions: &[PartitionId],
        is_stale: impl Fn(PartitionId, Ballot) -> bool,
    ) -> Result<u64, EngineError> {
        // Usually these partitions have no rows here. Scanning the whole index to find that out would delay the new member's
        // vote.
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
            let engine = self.inner.engine.clone();
            let wanted = masks.clone();
            let from = after;
            let scanned = self
                .engine()
                .scanning(move || engine.scan_row_leaves(&wanted, from.as_ref(), EXAMINE, EXAMINE))
                .await?;

            let mut commits = Vec::with_capacity(scanned.found.len());
            for (key, partition, ballot) in scanned.found {
                if is_stale(partition, ballot) {
                    commits.push(self.inner.engine.submit(Mutation::DropRow { key, ballot }));
                }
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

    /// Returns one page of this disk's chunks in the given leaves (subdivisions of partitions). This also works for partitions
    /// that the disk has left.
    pub(crate) async fn chunks_in(
        &self,
        leaves: &LeafMasks,
        after: Option<ChunkId>,
    ) -> Result<ScanBatch<(ChunkId, PartitionId), ChunkId>, EngineError> {
        let engine = self.inner.engine.clone();
        let wanted = leaves.clone();
        self.engine()
            .scanning(move || engine.scan_chunk_leaves(&wanted, after, EXAMINE, EXAMINE))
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

    /// Makes this disk a voting member of the given partitions. The disk first stores the old members' limits on outdated writes,
    /// and then records that it has joined.
    ///
    /// Each `floor` is at least as high as any ballot that the old members have promised. The disk refuses writes up to that
    /// floor, and so honours their promises. Rows that are copied from the old members are exempt.
    pub(crate) async fn adopt_as_new(
        &self,
        adoptions: &[(Learning, Adoption)],
        generations: &[(BucketId, Generation)],
    ) -> Result<(), EngineError> {
        self.adopt_facts(adoptions, generations).await?;
        let engine = &self.inner.engine;
        // Record the joins only now that the limits are durable. Otherwise a crash could leave a voting member that accepts
        // outdated writes.
        let mut commits = Vec::new();
        for (learning, adoption) in adoptions {
            invariant!(
                engine.partition(learning.partition).floor >= adoption.floor
                    && engine.partition(learning.partition).bound >= adoption.bound,
                "a new member must store the old members' limits before it joins"
            );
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

    /// Durably raises the limits that make this disk refuse outdated writes. No limit is ever lowered.
    ///
    /// `adoptions` has the limits for partitions, which apply to a write's ballot and start time. `generations` has the limits
    /// for buckets, which apply to the version of a bucket's settings.
    pub(crate) async fn adopt_facts(
        &self,
        adoptions: &[(Learning, Adoption)],
        generations: &[(BucketId, Generation)],
    ) -> Result<(), EngineError> {
        let engine = &self.inner.engine;
        // Store the buckets' generation counters concurrently, so that they share fsyncs. There may be many, because even removed
        // buckets keep theirs.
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

    /// Durably raises a partition's floor to `ballot`, unless it is already that high.
    pub(crate) async fn adopt_floor(
        &self,
        partition: PartitionId,
        ballot: Ballot,
    ) -> Result<(), EngineError> {
        let engine = &self.inner.engine;
        if engine.partition(partition).floor < ballot {
            engine.submit(Mutation::Floor { partition, ballot }).await?;
        }
        Ok(())
    }

    /// Whether this disk holds the row at that ballot or a newer one.
    pub(crate) fn holds_row(&self, key: &RowKey, ballot: Ballot) -> Result<bool, EngineError> {
        let row = self.inner.engine.row(key)?;
        Ok(row.is_some_and(|row| row.ballot >= ballot))
    }

    /// Stores a row that was copied from another disk, even if its ballot is too low for a new write. The row's value must
    /// already be decided, either by a majority of the replicas or by the merge after a restore from backups.
    ///
    /// If this disk has a newer row for the key, the engine keeps the newer row.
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

    /// Durably records that this disk has copied all data of the given partitions.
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

    /// Returns the partitions that `unsafe-recover` has assigned to this disk, and in which it does not vote yet. They have no
    /// majority left to copy from. Each comes with its epoch and this disk's identity in it.
    pub(crate) fn to_begin(&self, layout: &Layout) -> Vec<(PartitionId, Epoch, Replica)> {
        let mut new = self.inner.members.to_begin(layout);
        new.retain(|(partition, _, own)| {
            let lost = self.inner.engine.lost_up_to(*partition);
            lost.is_none_or(|lost| lost < own.joined)
        });
        new
    }

    /// Starts voting in some of the partitions from [`Self::to_begin`], with the rows that this disk has now.
    pub(crate) async fn begin(
        &self,
        new: &[(PartitionId, Epoch, Replica)],
    ) -> Result<(), EngineError> {
        let joined = new.iter().map(|(partition, _, own)| {
            self.inner.engine.submit(Mutation::Joined {
                partition: *partition,
                epoch: own.joined,
            })
        });
        for commit in joined.collect::<Vec<_>>() {
            commit.await?;
        }

        for (partition, epoch, own) in new {
            self.inner.members.open(*partition, *epoch, *own);
        }
        Ok(())
    }

    /// Returns the partitions that have moved away for good but still have data on this disk, in order.
    ///
    /// Partitions that `unsafe-recover` took from this disk are left out. Their data was never copied to the new members, so this
    /// disk may hold the last copy. For the same reason, the result is empty if the cluster has given up this disk and
    /// `unsafe-recover` has ever run.
    ///
    /// A recovery takes no erasure-coded partition from a disk that stays, so those are included. They have no rows, and while
    /// deletions are held, the members take over even the pieces that no object refers to.
    pub(crate) fn left_behind(&self, layout: &Layout) -> Vec<(PartitionId, PartitionFacts)> {
        let mut left = Vec::new();
        let own = layout.disk(self.id());
        if own.is_some_and(|(_, own)| own.standing == DiskStanding::Out) && layout.era > Era(0) {
            return left;
        }

        for number in 0..layout.partition_count() {
            let partition = PartitionId(number);
            let Some(row) = layout.row(partition) else {
                // The partition no longer exists, because it belonged to an erasure-coded pool that was dropped. Chunks may
                // remain here if, at the time, this disk was out of service or had just left the partition.
                if !self.inner.engine.digest(partition).chunks.is_empty() {
                    left.push((partition, self.inner.engine.partition(partition)));
                }
                continue;
            };

            // This runs on idle disks too, so the cheapest tests come first.
            let is_own = |member: &Member| Some(usize::from(member.disk)) == own.map(|(at, _)| at);
            if row.is_joint() || row.wanted().iter().any(is_own) {
                continue;
            }
            if is_recovered(layout.era, row) && layout.code_of(partition).is_none() {
                continue;
            }
            let held = self.inner.engine.digest(partition);
            if held.rows.is_empty() && held.chunks.is_empty() {
                continue;
            }

            // The partition counts as left only once this disk has applied the layout that removes it as a member.
            let facts = self.inner.engine.partition(partition);
            let has_left = self.inner.members.replica_in(partition).is_none();
            if has_left && facts.epoch == row.epoch && was_member(&self.inner.engine, partition) {
                left.push((partition, facts));
            }
        }
        left
    }

    /// Durably records that this disk may no longer vote in the partitions that it has left. Call this before deleting their
    /// data.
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

    /// Raises the disk's stored time limit on promises (its horizon), as if its clock had once reached `time`.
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
