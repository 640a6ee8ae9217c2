//! Commits changes to objects, uploads and parts. Changes to how an existing version is stored go through `swap` instead.
//!
//! The metadata of each key or part is a replicated value, called a register. Each change is one *proposal*: a consensus write to
//! that register. The request's condition, object locks and quotas are checked as part of that write, and the change's events are
//! stored in the written value.
//!
//! Newly stored chunks are deleted only if no register refers to them or ever will. The chunks of an overwritten object are
//! deleted only after a majority of replicas has accepted the new value.

use crate::events::{self, EventHolder};
use crate::quota::{QuotaReservation, UsageDelta};
use crate::settings_follower::SettingsFollower;
use crate::{ATTEMPTS_MAX, KeyMutation, ObjectHandle};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{
    Body, Change, Edited, Missing, OperationContext, PlacedBody, Proposed, RegisterState, Seen,
    VersionEdit, WriteError,
};
use ringfort_feed::{OutboxFull, Recorder};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::id::{InvocationDigest, RowKey};
use ringfort_types::manifest::KeyState;
use std::sync::Arc;

/// The inputs for computing a mutation: the currently stored value, and everything that the write is checked against. A consensus
/// write may take several rounds, and each round gets fresh inputs.
pub(crate) struct CommitRound<'a, S> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) row: &'a RowKey,
    pub(crate) seen: &'a Seen<'a, S>,
    pub(crate) condition: &'a WriteCondition,
    pub(crate) reservation: &'a QuotaReservation,
    pub(crate) now_ms: u64,
}

/// A change to the replicated metadata (the register) of an object key, or of one part of a multipart upload.
pub(crate) trait Mutation: Send + Sync {
    /// The type of the stored value that this mutation changes.
    type State: RegisterState + EventHolder;

    /// Returns the storage key of the value to change.
    fn row(&self, object: ObjectHandle<'_>) -> RowKey {
        object.row()
    }

    /// Whether the mutation may increase the bucket's usage, and so must be checked against quotas.
    fn needs_quota(&self) -> bool;

    /// Whether the mutation may overwrite a value that no replica can read, provided that the request has no condition.
    fn replaces_lost(&self, _bucket: &Bucket) -> bool {
        false
    }

    /// Computes the write from the register's current value. Returns `None` if there is nothing to do.
    ///
    /// A consensus write may take several rounds, and calls this method in each. So the method must have no side effects other
    /// than reserving quota.
    fn apply<R>(
        &self,
        round: &CommitRound<'_, Self::State>,
    ) -> Result<Option<Change<Self::State, R>>, S3Error>;

    /// Adapts the mutation to its bucket's new settings. Fails with `BucketChanged` if the caller has to start over.
    fn rebase(
        &mut self,
        _object: ObjectHandle<'_>,
    ) -> impl Future<Output = Result<(), OperationError>> + Send {
        async { Ok(()) }
    }

    /// Starts freeing, in the background, whatever the commit has made obsolete.
    fn clean_up(&self, _object: ObjectHandle<'_>, _outcome: &CommitOutcome<Self::State>) {}
}

/// How a commit ended. `Refused` means that there was nothing to change, and holds the current value.
pub type CommitOutcome<S> = Proposed<S, Option<S>>;

/// Why a round of a consensus write decided to write nothing.
enum NoWriteReason<S> {
    /// There was nothing to change. Holds the currently stored value.
    Unchanged(Option<S>),
    Failed(S3Error),
    OutboxFull,
    /// The bucket's quota has changed, and no earlier round was applied. The write needs a new reservation.
    NewQuota,
}

/// A successful commit.
pub(crate) struct CommitResult<S> {
    /// What the commit did.
    pub(crate) outcome: CommitOutcome<S>,
    /// The bucket's new settings, if they changed during the commit. The write was then checked against these new settings.
    pub(crate) reloaded: Option<Arc<Bucket>>,
}

/// Chunks that were stored for a mutation, and that no committed value refers to yet.
#[derive(Default)]
pub(crate) struct PendingChunks {
    pub(crate) body: Option<Body>,
    pub(crate) list: Option<PlacedBody>,
}

impl PendingChunks {
    /// Whether a retry can reuse the stored body if the commit fails. That is the case if earlier requests stored the body, and
    /// this request stored only its chunk list. Replication sends large bodies in this way.
    pub(crate) const fn is_resumable(&self) -> bool {
        self.body.is_none() && self.list.is_some()
    }
}

impl ObjectHandle<'_> {
    /// Applies a mutation if the condition holds. If the bucket has changed, authorizes the actor again and goes on.
    ///
    /// # Errors
    /// After `OutcomeUnknown` the mutation may have been applied, at most once. After any other error it was not applied.
    pub(crate) async fn commit<M: Mutation>(
        &self,
        operation: &OperationContext,
        condition: &WriteCondition,
        mutation: &mut M,
        mut chunks: PendingChunks,
    ) -> Result<CommitResult<M::State>, OperationError> {
        // From here on, replicas may accept a value that refers to the chunks. So dropping this future must not delete them.
        chunks.body.iter_mut().for_each(Body::keep);
        chunks.list.iter_mut().for_each(PlacedBody::keep);
        let result = self.propose(operation, condition, mutation).await;
        let may_be_named = match result.as_ref().map(|result| &result.outcome) {
            Ok(Proposed::Written { .. }) => true,
            // The write was already applied, either by this request or by an earlier try from the client. Our chunks are in use
            // only in the first case, because an earlier try stored its own chunks.
            Ok(Proposed::AlreadyDone { record, .. }) => record.id == operation.id.id,
            Err(OperationError::Write(WriteError::OutcomeUnknown(_))) => true,
            Ok(Proposed::Refused(_)) | Err(_) => false,
        };
        if !may_be_named {
            chunks.body.into_iter().for_each(Body::give_up);
            chunks.list.into_iter().for_each(PlacedBody::give_up);
        }
        result
    }

    /// Commits a change that has no condition and no body.
    pub async fn commit_unconditional(
        &self,
        invocation: Option<InvocationDigest>,
        mut mutation: KeyMutation<'_>,
    ) -> Result<CommitOutcome<KeyState>, OperationError> {
        let operation = self.coordinator().operation(invocation);
        let chunks = PendingChunks::default();
        let committed = self.commit(&operation, &WriteCondition::None, &mut mutation, chunks);
        Ok(committed.await?.outcome)
    }

    /// Commits a change to existing versions of the key. `edit` computes the change, and must itself check `condition` against
    /// the affected version.
    ///
    /// Older versions are stored separately from the key's state. If `edit` needs one that is not loaded, it returns `Missing`.
    /// The coordinator then reads that version, and calls `edit` again.
    pub async fn commit_edit<R: Send>(
        &self,
        mut operation: OperationContext,
        condition: &WriteCondition,
        edit: impl Fn(&mut VersionEdit<'_>) -> Result<R, Missing> + Send + Sync,
    ) -> Result<Edited<R>, OperationError> {
        self.check_writable()?;
        operation.snapshots = self.bucket.snapshots.generations().collect();
        let row = self.row();

        for _ in 0..ATTEMPTS_MAX {
            let recorder = self.recorder();
            let recorded = |version_edit: &mut VersionEdit<'_>| {
                let result = edit(version_edit)?;
                let recorded = recorder
                    .as_ref()
                    .map_or(Ok(()), |it| it.record_edit(version_edit));
                Ok(recorded
                    .map(|()| result)
                    .inspect_err(|_| version_edit.cancel()))
            };

            let follower = SettingsFollower::new(self.objects.catalog(), self.bucket);
            let edited = self.coordinator().edit_versions(
                self.bucket.reference,
                Some(&follower),
                &row,
                operation.clone(),
                recorded,
            );
            let edited = match edited
                .await
                .map_err(|error| write_failure(error, condition))?
            {
                Edited::Done(Ok(result)) => Edited::Done(result),
                Edited::Repeated(answer) => Edited::Repeated(answer),
                Edited::Done(Err(OutboxFull)) => {
                    events::make_room(recorder.as_deref()).await?;
                    continue;
                }
            };

            if let Some(recorder) = recorder {
                recorder.publish(None);
            }
            return Ok(edited);
        }
        Err(S3Error::kept_changing().into())
    }

    /// Runs the consensus write for a mutation. Retries if the key had too many unpublished events, if a quota check may have
    /// used stale usage figures, or if the bucket's settings have changed.
    async fn propose<M: Mutation>(
        &self,
        operation: &OperationContext,
        condition: &WriteCondition,
        mutation: &mut M,
    ) -> Result<CommitResult<M::State>, OperationError> {
        let row = &mutation.row(*self);
        let quotas = self.objects.quotas();
        let mut reloaded: Option<Arc<Bucket>> = None;
        let mut recounts = false;
        for _ in 0..ATTEMPTS_MAX {
            let object = self.in_bucket(reloaded.as_deref());
            let bucket = object.bucket;
            let now_ms = self.now_ms();
            object.check_writable()?;

            let reservation = &match mutation.needs_quota() && !self.actor.is_peer_site() {
                true if recounts => Box::pin(quotas.fresh_reservation(bucket)).await,
                true => quotas.reservation(bucket).await,
                false => QuotaReservation::default(),
            };
            let recorder = object.recorder();
            let follower = SettingsFollower::new(self.objects.catalog(), bucket);
            let decide = |seen: Seen<'_, M::State>| {
                if mutation.needs_quota() && follower.has_new_quota() {
                    return Change::Refuse(NoWriteReason::NewQuota);
                }
                let round = CommitRound {
                    bucket,
                    row,
                    seen: &seen,
                    condition,
                    reservation,
                    now_ms,
                };
                decide_change(&*mutation, &round, recorder.as_deref())
            };

            let operation = &OperationContext {
                replaces_lost: *condition == WriteCondition::None && mutation.replaces_lost(bucket),
                ..operation.clone()
            };
            let proposed = self
                .coordinator()
                .propose_following(bucket.reference, Some(&follower), row, operation, decide)
                .await;
            let followed = follower.into_latest();
            reservation.keep_if(&proposed);

            let outcome = match proposed {
                Ok(Proposed::Written {
                    ballot,
                    state,
                    replaced,
                }) => Proposed::Written {
                    ballot,
                    state,
                    replaced,
                },
                Ok(Proposed::AlreadyDone { record, state }) => {
                    Proposed::AlreadyDone { record, state }
                }
                Ok(Proposed::Refused(NoWriteReason::Unchanged(state))) => Proposed::Refused(state),
                Ok(Proposed::Refused(NoWriteReason::OutboxFull)) => {
                    events::make_room(recorder.as_deref()).await?;
                    continue;
                }
                // Another gateway may have freed space. Recount the usage once before refusing.
                Ok(Proposed::Refused(NoWriteReason::Failed(error)))
                    if error.code == ErrorCode::QuotaExceeded && !recounts =>
                {
                    recounts = true;
                    continue;
                }
                Ok(Proposed::Refused(NoWriteReason::Failed(error))) => return Err(error.into()),
                Ok(Proposed::Refused(NoWriteReason::NewQuota)) | Err(WriteError::BucketChanged) => {
                    let current = self.actor.reauthorize(bucket).await?;
                    mutation.rebase(self.in_bucket(Some(&current))).await?;
                    reloaded = Some(current);
                    continue;
                }
                Err(error) => return Err(write_failure(error, condition)),
            };

            let object = object.in_bucket(followed.as_deref());
            object.announce(&outcome, recorder.as_deref());
            mutation.clean_up(object, &outcome);
            return Ok(CommitResult {
                outcome,
                reloaded: followed.or(reloaded),
            });
        }
        Err(S3Error::kept_changing().into())
    }

    /// Publishes the events of a commit. If the commit stored a new object, also notifies the job that moves bodies to tiers
    /// (remote stores).
    fn announce<S: EventHolder>(
        &self,
        outcome: &CommitOutcome<S>,
        recorder: Option<&Recorder<'_>>,
    ) {
        if let Some(recorder) = recorder
            && let Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. } = outcome
        {
            state.publish(recorder);
        }
        if let Proposed::Written { ballot, state, .. } = outcome
            && let Some(head) = state.object().filter(|it| it.version == *ballot)
        {
            self.announce_arrival(head);
        }
    }

    fn check_writable(&self) -> Result<(), OperationError> {
        if self.bucket.as_of.is_some() {
            let why = "A snapshot is read-only.";
            return Err(S3Error::access_denied(why).into());
        }
        Ok(self.actor.check_writable(self.bucket)?)
    }

    /// Checks the quotas before a write's body is read, so that the write can be refused early. The commit checks them again.
    ///
    /// `most` is an upper bound on the usage that the write adds. `exact` computes the real figure, by subtracting the object
    /// that the write replaces. That may cost a read, so `exact` is awaited only if `most` does not fit.
    pub(crate) async fn precheck_quota(
        &self,
        most: UsageDelta,
        exact: impl Future<Output = Option<UsageDelta>> + Send,
    ) -> Result<(), OperationError> {
        let quotas = self.objects.quotas();
        if self.actor.is_peer_site() || quotas.reservation(self.bucket).await.fits(most) {
            return Ok(());
        }
        let Some(exact) = exact.await else {
            return Ok(());
        };
        if quotas.reservation(self.bucket).await.fits(exact) {
            return Ok(());
        }
        // The quota may have been raised, or another gateway may have freed space. Check both before refusing.
        if self.objects.catalog.has_changed(self.bucket).await? {
            return Err(OperationError::BucketChanged);
        }
        Ok(quotas.fresh_reservation(self.bucket).await.check(exact)?)
    }
}

/// Decides what one round of a consensus write stores: the mutation's change together with its events, or nothing.
fn decide_change<M: Mutation>(
    mutation: &M,
    round: &CommitRound<'_, M::State>,
    recorder: Option<&Recorder<'_>>,
) -> Change<M::State, NoWriteReason<M::State>> {
    let mut write = match mutation.apply(round) {
        Ok(Some(write)) => write,
        Ok(None) => return Change::Refuse(NoWriteReason::Unchanged(round.seen.state.cloned())),
        Err(error) => return Change::Refuse(NoWriteReason::Failed(error)),
    };
    match recorder.map(|it| events::record(it, round.seen, &mut write)) {
        Some(Err(OutboxFull)) => Change::Refuse(NoWriteReason::OutboxFull),
        Some(Ok(())) | None => write,
    }
}

fn write_failure(error: WriteError, condition: &WriteCondition) -> OperationError {
    if *condition == WriteCondition::None {
        error.into()
    } else {
        OperationError::of_conditional(error)
    }
}
