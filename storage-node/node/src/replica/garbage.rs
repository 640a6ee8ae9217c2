//! A disk's part in garbage collection (docs/internals/design/garbage.md). The disk reports its tombstones, and drops them on
//! request.
//!
//! Each partition also has two limits that keep delayed writes out. Ballots at or below the *floor* are refused. So are new
//! writes that began before the *birth bound*.

use super::slots::Shard;
use super::{DiskReplica, check_epoch, chunk_ref, node_error, stale_epoch};
use ringfort_engine::compare::ScanBatch;
use ringfort_engine::walk::{ScanCursor, WalkedRow};
use ringfort_engine::{Commit, Mutation, StoredRow};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::id::PartitionId;
use ringfort_ring::invariant;
use ringfort_ring::register::acceptor::{Guard, Reason, Refusal};
use ringfort_ring::register::bound;
use ringfort_ring::register::collect::Holding;
use ringfort_types::id::{BucketId, ChunkId, RowKey};
use ringfort_types::manifest::{BodyOwner, ChunkOwner, ChunkRef, KeyState};
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::locks::MutexGuard;
use ringfort_wire::message::{
    DropRowsReply, DropRowsRequest, PrepareBoundRequest, PrepareReply, RaiseFloorReply,
    RaiseFloorRequest, SurveyTombstonesReply, SurveyTombstonesRequest, TOMBSTONES_MAX,
};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

impl DiskReplica {
    /// Reports which of the tombstones this disk holds, from durable state only.
    pub(crate) async fn survey_tombstones(
        &self,
        request: SurveyTombstonesRequest,
    ) -> Result<SurveyTombstonesReply, NodeError> {
        check_count(request.rows.len())?;
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(SurveyTombstonesReply::Refused(refusal));
        }
        let replica = self.clone();
        let held = self.engine().scanning(move || {
            let rows = request.rows.iter();
            let held = rows.map(|(key, ballot)| replica.holding(key, *ballot));
            Ok(held.collect::<Result<Vec<Holding>, NodeError>>())
        });
        Ok(SurveyTombstonesReply::Held(
            held.await.map_err(node_error)??,
        ))
    }

    pub(super) fn holding(&self, key: &RowKey, ballot: Ballot) -> Result<Holding, NodeError> {
        let (shard, row) = self.lock_row(key)?;
        if shard.pending(key).is_some() {
            return Ok(Holding::Newer);
        }
        Ok(match row {
            Some(row) if row.ballot == ballot => Holding::Same,
            Some(row) if row.ballot > ballot => Holding::Newer,
            Some(_) | None => Holding::Older,
        })
    }

    /// Locks a key, and returns the lock and the key's current row. While the lock is held, no write can go unnoticed: each is
    /// either in the returned row, or marked as pending. Any slow disk read happens before the lock is taken.
    fn lock_row(
        &self,
        key: &RowKey,
    ) -> Result<(MutexGuard<'_, Shard>, Option<StoredRow>), NodeError> {
        loop {
            let found = self.engine().find_row(key).map_err(node_error)?;
            let shard = self.inner.slots.lock(key);
            if let Some(row) = self.row_now(&found) {
                return Ok((shard, row));
            }
        }
    }

    /// Durably raises a partition's floor. This disk refuses every write whose ballot is at or below the floor.
    ///
    /// The new floor must lie at least `age_ms` in the past. A more recent floor could reject writes that are in progress.
    ///
    /// There is one exception. Suppose that a wrong clock has dated this disk's ballots a year ahead. A tombstone can be dropped
    /// only once the floor has reached its ballot, which would take a year. So the floor may rise to such ballots at once
    /// (docs/internals/design/clocks.md).
    pub(crate) async fn raise_floor(
        &self,
        request: RaiseFloorRequest,
        age_ms: u64,
    ) -> Result<RaiseFloorReply, NodeError> {
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(RaiseFloorReply::Refused(refusal));
        }

        let time = request.floor.time;
        let is_far_ahead = time > Timestamp::from_ms(guard.now_ms).plus_ms(Clock::REACH_MS);
        let is_in_use = time <= self.inner.horizon.granted_up_to().max(guard.floor.time);
        if !(is_far_ahead && is_in_use) {
            check_age("floor", time, &guard, age_ms)?;
        }

        if guard.floor < request.floor {
            let raised = self.inner.engine.submit(Mutation::Floor {
                partition: request.partition,
                ballot: request.floor,
            });
            raised.await.map_err(node_error)?;
        }
        invariant!(
            self.engine().partition(request.partition).floor >= request.floor.max(guard.floor),
            "a floor must only rise, and be durable before it is acknowledged: {request:?}"
        );

        // Check the epoch again, because the partition's members may have changed during the write.
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        Ok(match check_epoch(&guard, request.epoch) {
            Ok(()) => RaiseFloorReply::Raised,
            Err(refusal) => RaiseFloorReply::Refused(refusal),
        })
    }

    /// Removes each given row if it still has exactly the given ballot.
    ///
    /// The caller must first raise the partition's floor to at least those ballots, on all members. A disk refuses ballots up to
    /// its floor, so no delayed write can bring a removed row back. As a safeguard, this disk refuses to remove a row whose
    /// ballot is above its own floor.
    pub(crate) async fn drop_rows(
        &self,
        request: DropRowsRequest,
    ) -> Result<DropRowsReply, NodeError> {
        check_count(request.rows.len())?;
        let replica = self.clone();
        let submitted = self
            .engine()
            .scanning(move || Ok(replica.submit_drops(request)))
            .await
            .map_err(node_error)?;
        let commits = match submitted? {
            Ok(commits) => commits,
            Err(refusal) => return Ok(DropRowsReply::Refused(refusal)),
        };
        let mut dropped = 0;
        for commit in commits {
            commit.await.map_err(node_error)?;
            dropped += 1;
        }
        Ok(DropRowsReply::Dropped(dropped))
    }

    fn submit_drops(
        &self,
        request: DropRowsRequest,
    ) -> Result<Result<Vec<Commit>, Refusal>, NodeError> {
        let mut commits = Vec::with_capacity(request.rows.len());
        for (key, ballot) in request.rows {
            // Lock the key, so that the removal cannot race with a write. An earlier write is visible here, either as pending or
            // in `row`. A later write comes after the removal in the log.
            let (shard, row) = self.lock_row(&key)?;
            let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
            if let Err(refusal) = check_epoch(&guard, request.epoch) {
                return Ok(Err(refusal));
            }
            if guard.floor < ballot {
                return Ok(Err(Refusal {
                    reason: Reason::Floor,
                    ..stale_epoch(&guard)
                }));
            }

            let is_it =
                row.is_some_and(|row| row.ballot == ballot && row.partition == request.partition);
            if is_it && shard.pending(&key).is_none() {
                commits.push(self.inner.engine.submit(Mutation::DropRow { key, ballot }));
            }
        }

        Ok(Ok(commits))
    }

    /// Durably raises the partition's birth bound, and then handles the enclosed Paxos Prepare as usual.
    ///
    /// The birth bound is a time. This disk refuses new writes that began before it.
    pub(crate) async fn prepare_bound(
        &self,
        request: PrepareBoundRequest,
        age_ms: u64,
    ) -> Result<PrepareReply, NodeError> {
        let PrepareBoundRequest { prepare, bound } = request;
        if prepare.claim.born.is_some() {
            return Err(NodeError::malformed(
                "only an identity write may carry a birth bound",
            ));
        }
        let guard = self.guard(prepare.to, prepare.partition, prepare.key.bucket)?;
        if let Err(refusal) = check_epoch(&guard, prepare.claim.epoch) {
            return Ok(PrepareReply::Refused(refusal));
        }
        check_age("birth bound", bound, &guard, age_ms)?;
        if guard.bound < bound {
            let adopted = self.inner.engine.submit(Mutation::Bound {
                partition: prepare.partition,
                bound,
            });
            adopted.await.map_err(node_error)?;
        }
        invariant!(
            self.engine().partition(prepare.partition).bound >= bound.max(guard.bound),
            "a birth bound must only rise, and be durable before the promise: {bound:?}"
        );

        self.prepare(prepare).await
    }
}

/// The scans with which garbage collection goes through a disk, a page at a time.
impl DiskReplica {
    /// Returns the next rows that may be garbage, examining at most `examine` rows. For the buckets in `whole`, it returns
    /// every row.
    pub(crate) async fn walk_rows(
        &self,
        after: Option<ScanCursor>,
        examine: usize,
        whole: &Arc<BTreeSet<BucketId>>,
    ) -> Result<ScanBatch<WalkedRow, ScanCursor>, NodeError> {
        let engine = self.inner.engine.clone();
        let whole = Arc::clone(whole);
        let walked = self
            .engine()
            .scanning(move || engine.walk_rows(after, examine, &whole));
        walked.await.map_err(node_error)
    }

    /// Examines the next `examine` chunks, and returns those that `wanted` accepts, with their owners. Skips chunks whose
    /// record is unreadable; the scrub repairs those.
    pub(crate) async fn walk_chunks(
        &self,
        after: Option<ChunkId>,
        examine: usize,
        wanted: impl Fn(ChunkId, PartitionId) -> bool,
    ) -> Result<ScanBatch<(ChunkRef, ChunkOwner), ChunkId>, NodeError> {
        let engine = self.inner.engine.clone();
        let examine = examine.max(1);
        let walked = self
            .engine()
            .scanning(move || engine.scan_chunks(after, examine));
        let walked = walked.await.map_err(node_error)?;
        let last = walked.last().map(|(id, _)| *id);
        let examined = last.filter(|_| walked.len() == examine);

        let mut found = Vec::new();
        for (id, partition) in walked {
            if wanted(id, partition)
                && let Ok(Some(facts)) = self.inner.engine.chunk_facts(id).await
            {
                let chunk = chunk_ref(id, &facts);
                found.push((chunk, facts.owner));
            }
        }
        Ok(ScanBatch { found, examined })
    }

    /// Returns a key's state as stored on this disk, which may differ from what a majority has agreed on. Returns `None` if the
    /// row is missing or unreadable.
    pub(crate) fn own_state(&self, row: &RowKey) -> Option<KeyState> {
        let row = self.inner.engine.row(row).ok().flatten()?;
        KeyState::decode(&row.state).ok()
    }

    /// Returns up to `count` noncurrent versions of the object `owner.key` from this disk, newest first. `owner` is the write or
    /// multipart upload that stored a chunk, and the version that it created is likely to be among them.
    ///
    /// For a write, the search goes backwards from shortly after the write began. For a multipart upload, the search starts at
    /// the newest version.
    pub(crate) fn own_versions(&self, owner: &ChunkOwner, count: usize) -> Vec<KeyState> {
        /// The usual maximum delay between the start of a write and the creation of its object version.
        const SOON_MS: u64 = 1_000;
        let newest = match owner.owner {
            BodyOwner::Operation(operation) => operation.born.plus_ms(SOON_MS),
            BodyOwner::Upload(_) => Timestamp::MAX,
        };
        let from = owner.key.row_of(Ballot::last_at(newest));
        let rows =
            self.inner
                .engine
                .scan_objects(owner.bucket, Bound::Included(from.as_bytes()), count);
        let rows = rows.unwrap_or_default().into_iter();
        rows.take_while(|(key, _)| key.split().0 == owner.key.as_str())
            .filter_map(|(_, row)| KeyState::decode(&row.state).ok())
            .collect()
    }
}

fn check_count(rows: usize) -> Result<(), NodeError> {
    if rows > TOMBSTONES_MAX {
        return Err(NodeError::malformed("too many rows in one request"));
    }
    Ok(())
}

fn check_age(what: &str, at: Timestamp, guard: &Guard, age_ms: u64) -> Result<(), NodeError> {
    if bound::may_adopt(at, guard.now_ms, age_ms) {
        return Ok(());
    }
    Err(NodeError::new(
        NodeErrorCode::Unavailable,
        format!(
            "a {what} at {} is too recent: this node's clock is at {}, and it keeps everything younger than {age_ms} ms",
            at.ms(),
            guard.now_ms,
        ),
    ))
}
