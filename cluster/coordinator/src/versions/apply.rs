//! Proposes a [`VersionEdit`], and frees the space of the versions that it has removed.

use super::edit::{EditContext, IdsBelow, Missing, VersionEdit};
use super::{is_untidy, row_key};
use crate::{
    BucketFollower, BucketRef, Change, Coordinator, OperationContext, Proposed, ReadError, Seen,
    WriteError,
};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::acceptor::Claim;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::message::AcceptRequest;
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The most versions that one proposal removes. The key's value lists their ids, and must stay small enough that even a full disk
/// accepts it.
pub const REMOVALS_MAX: usize = 32;
/// The page sizes for the listings that search for a key's second newest version, one size per attempt.
///
/// An attempt fails if other writers remove all the listed versions before we can use them. So each attempt lists more.
const SEARCH_LIMITS: [usize; 6] = [1, 4, 16, 64, 256, 1_000];

/// How an edit ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Edited<R> {
    /// The edit's changes, if any, have been written. Contains the edit's result.
    Done(R),
    /// The client's earlier try of the same request was applied. Contains the answer that it stored.
    Repeated(Vec<u8>),
}

/// Why a proposal wrote nothing.
enum NoWriteReason<R> {
    Unchanged(R),
    NeedsIdsBelow(Search),
}

/// A listing of older versions that an edit needs before it can decide.
struct Search {
    /// A version id. Only the key's versions with smaller ids, which are the older ones, are listed.
    from: Ballot,
    /// The id of the last version that replication had inserted into the middle of the key's history when the edit asked for this
    /// listing. If the key later records another id, the listing may lack a version.
    inserted: Option<Ballot>,
}

/// What one attempt has proposed. It is kept because a later attempt may find that this one succeeded.
struct Attempt<R> {
    result: R,
    removed: Vec<(Ballot, Option<Box<ObjectHead>>)>,
}

impl Coordinator {
    /// Removes or changes versions of a key in one proposal. `decide` may be called many times, and must have no effects beyond
    /// the edit. If the bucket's settings change meanwhile, the proposal continues only if `follower` allows that.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub async fn edit_versions<R: Send>(
        &self,
        bucket: BucketRef,
        follower: Option<&dyn BucketFollower>,
        key: &RowKey,
        mut operation: OperationContext,
        decide: impl Fn(&mut VersionEdit<'_>) -> Result<R, Missing> + Send + Sync,
    ) -> Result<Edited<R>, WriteError> {
        let mut listed = None;
        let mut limits = SEARCH_LIMITS.into_iter();
        loop {
            let proposal =
                self.propose_edit(bucket, follower, key, &operation, listed.as_ref(), &decide);
            let search = match Box::pin(proposal).await? {
                Ok(edited) => return Ok(edited),
                Err(search) => search,
            };
            // The edit needs a listing of older versions, which can be slow if there are many tombstones. List outside the
            // proposal, so that other writes to the key are not blocked. Then extend the deadline by the time spent.
            let began = Instant::now();
            let limit = limits.next().ok_or(WriteError::Conflict)?;
            listed = Some(self.ids_below(bucket, key, search, limit).await?);
            operation.deadline += began.elapsed();
        }
    }

    /// Applies a key's pending changes to the rows of its older versions. Returns whether there was anything to do.
    ///
    /// When an older version is changed or removed, that is first recorded only in the key's value. This function updates the
    /// version's own row, and then drops the record. A key with no versions left becomes a tombstone.
    ///
    /// If the disks are full, this only frees the rows of removed versions.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn tidy_key(&self, bucket: BucketRef, key: &RowKey) -> Result<bool, WriteError> {
        let edited = self.edit_versions(bucket, None, key, self.operation(None), |edit| {
            if !is_untidy(edit.state()) {
                return Ok(false);
            }
            edit.tidy()
        });
        match edited.await {
            Err(WriteError::Full) => Ok(Box::pin(self.discard_removed_rows(bucket, key)).await?),
            edited => Ok(edited? != Edited::Done(false)),
        }
    }

    /// Overwrites the leftover rows of a key's removed versions with tombstones. Returns whether there were any.
    async fn discard_removed_rows(
        &self,
        bucket: BucketRef,
        key: &RowKey,
    ) -> Result<bool, ReadError> {
        let chosen = self.read::<KeyState>(bucket, key, false).await?;
        let mut has_discarded = false;
        for id in chosen.state.unwrap_or_default().removed_versions() {
            let row = row_key(key, id);
            let read = self.read::<KeyState>(bucket, &row, false).await?;
            if read.state.is_some_and(|it| !it.versions().is_empty()) {
                // The tombstone needs a ballot above both the key's and the version row's. The row's can be the higher one after
                // a repair.
                let past = chosen.ballot.max(read.ballot);
                self.discard_row(bucket, &row, self.environment().ballot_past(past));
                has_discarded = true;
            }
        }
        Ok(has_discarded)
    }

    /// Overwrites a removed version's row with a tombstone, without waiting for answers. The removal must already have succeeded,
    /// at a ballot no higher than `ballot`.
    ///
    /// Losing this write is harmless, because the key's value still records the removal. Garbage collection, or the next change
    /// to the key, writes the tombstone again.
    pub fn discard_row(&self, bucket: BucketRef, row: &RowKey, ballot: Ballot) {
        let Some(place) = self.view().and_then(|view| view.place_row(bucket, row)) else {
            return;
        };
        self.fan_out(Lane::Metadata, &place.recipients(), |to| {
            let request = AcceptRequest {
                to,
                partition: place.partition,
                key: row.clone(),
                claim: Claim {
                    epoch: place.epoch,
                    generation: bucket.generation,
                    ballot,
                    born: None,
                },
                state: KeyState::default().encode(),
            };
            (request, Bytes::new())
        });
    }

    /// Runs one proposal for an edit. The inner `Err` means that nothing was written, because the edit first needs a listing of
    /// versions.
    async fn propose_edit<R: Send>(
        &self,
        bucket: BucketRef,
        follower: Option<&dyn BucketFollower>,
        key: &RowKey,
        operation: &OperationContext,
        listed: Option<&IdsBelow>,
        decide: &(impl Fn(&mut VersionEdit<'_>) -> Result<R, Missing> + Sync),
    ) -> Result<Result<Edited<R>, Search>, WriteError> {
        let mut attempts = BTreeMap::new();
        let current = || {
            let followed = follower.and_then(BucketFollower::followed);
            followed.unwrap_or_else(|| (bucket, operation.snapshots.clone()))
        };

        let change = |seen: Seen<'_, KeyState>| {
            let (bucket, snapshots) = current();
            let ballot = seen.ballot;
            let context = EditContext {
                key,
                now_ms: self.environment().now_ms(),
                bypasses_governance: operation.bypasses_governance,
                removals_max: removals_max(attempts.len()),
                listed,
                snapshots: &snapshots,
                latest_snapshot: bucket.latest_snapshot,
            };
            let mut edit = VersionEdit::new(context, seen);
            let result = match decide(&mut edit) {
                Ok(result) => result,
                Err(Missing::Rows(rows)) => return Change::ReadRows(rows),
                Err(Missing::IdsBelow(id)) => {
                    let search = Search {
                        from: id,
                        inserted: edit.state().merges().inserted,
                    };
                    return Change::Refuse(NoWriteReason::NeedsIdsBelow(search));
                }
            };

            let removed = std::mem::take(&mut edit.removed);
            let Some(write) = edit.finish() else {
                return Change::Refuse(NoWriteReason::Unchanged(result));
            };
            attempts.insert(ballot, Attempt { result, removed });
            write
        };

        let proposed = self
            .propose_following(bucket, follower, key, operation, change)
            .await;
        let (ballot, state, answer) = match proposed {
            Ok(Proposed::Written { ballot, state, .. }) => (ballot, state, Vec::new()),
            Ok(Proposed::AlreadyDone { record, state }) => (record.ballot, state, record.answer),
            Ok(Proposed::Refused(NoWriteReason::Unchanged(result))) => {
                return Ok(Ok(Edited::Done(result)));
            }
            Ok(Proposed::Refused(NoWriteReason::NeedsIdsBelow(search))) => return Ok(Err(search)),
            Err(error) => return Err(error),
        };

        let Some(attempt) = attempts.remove(&ballot) else {
            return Ok(Ok(Edited::Repeated(answer)));
        };
        self.free_removed(current().0, key, ballot, &state, attempt.removed);
        Ok(Ok(Edited::Done(attempt.result)))
    }

    /// Frees the bodies of versions that have been removed. Garbage collection frees whatever this misses.
    fn free_removed(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        ballot: Ballot,
        state: &KeyState,
        removed: Vec<(Ballot, Option<Box<ObjectHead>>)>,
    ) {
        let has_rows = is_untidy(state);
        let has_versions = state.versions().newest.is_some();
        for (id, head) in removed {
            let Some(head) = head else { continue };
            self.delete_replaced(&head);
            // Free the removed version's inline body by overwriting just its row. `tidy_key` would do that too, but would also
            // write the current version's inline body again.
            if has_rows && has_versions && head.body.is_inline() {
                self.discard_row(bucket, &row_key(key, id), ballot);
            }
        }

        if has_rows && !has_versions {
            let coordinator = self.clone();
            let key = key.clone();
            spawn_boxed(async move {
                if let Err(error) = coordinator.tidy_key(bucket, &key).await {
                    tracing::debug!(%error, "cannot remove a key without versions; garbage collection will");
                }
            });
        }
    }

    #[boxed]
    async fn ids_below(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        search: Search,
        limit: usize,
    ) -> Result<IdsBelow, ReadError> {
        let Search { from, inserted } = search;
        let page = self.older_versions(bucket, &key.key, from, limit).await?;
        Ok(IdsBelow {
            inserted,
            from,
            ids: page.iter().map(|it| it.version.id).collect(),
            is_complete: page.len() < limit,
        })
    }
}

/// Returns how many versions the next attempt may remove. The limit is halved after every two failed attempts.
///
/// An attempt with many removals is slow, so it would keep losing to writers on other gateways.
fn removals_max(attempts: usize) -> usize {
    let halvings = (attempts / 2).min(8);
    (REMOVALS_MAX >> halvings).max(1)
}
