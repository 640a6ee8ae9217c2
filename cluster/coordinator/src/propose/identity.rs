//! Identity rounds, which write a register's existing value again at a new ballot.
//!
//! They have two uses: getting a majority to accept an undecided value, and repairing replicas that lack the value.

use super::super::{BucketRef, Change, Coordinator, RegisterState, Seen, WriteError};
use super::Proposal;
use super::outcome::AttemptError;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::ballots::Failed;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::acceptor::Reason;
use ringfort_ring::register::proposer::Decision;
use ringfort_types::id::RowKey;
use ringfort_wire::task::boxed;

impl Coordinator {
    /// Makes sure that the register's newest value is chosen, that is, accepted by a majority. With `must_write`, writes the
    /// value again even if it is chosen already.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]. An unknown outcome is reported as [`WriteError::NotEnoughReplicas`], because writing the same
    /// value again is harmless either way.
    pub(crate) async fn settle<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        must_write: bool,
    ) -> Result<(), WriteError> {
        let decision = if must_write {
            Decision::Rewrite
        } else {
            Decision::Settle
        };
        let written = self.identity_round::<S>(bucket, row, decision, None, Ballot::ZERO);
        written.await.map(|_| ())
    }

    /// Writes the register's value again at a ballot above `past`, for a replica that refuses lower ballots.
    ///
    /// # Errors
    /// As [`Coordinator::settle`].
    pub(crate) async fn write_again_past<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        past: Ballot,
    ) -> Result<(), WriteError> {
        let written = self.identity_round::<S>(bucket, row, Decision::Rewrite, None, past);
        written.await.map(|_| ())
    }

    /// Blocks all unfinished operations that began before `bound`, and returns the register's value
    /// (docs/internals/design/garbage.md).
    ///
    /// This writes the existing value again, and sends `bound` with the Prepare. From then on, the partition's replicas refuse
    /// those operations. So each of them either shows in the returned value, or can never take effect. In the second case,
    /// garbage collection may delete its chunks.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]. Older operations may then still take effect.
    pub async fn write_with_bound<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        bound: Timestamp,
    ) -> Result<Option<S>, WriteError> {
        S::run_bound(self, bucket, row, bound).await
    }

    pub(crate) async fn bound_round<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        bound: Timestamp,
    ) -> Result<Option<S>, WriteError> {
        let written = self
            .identity_round::<S>(bucket, row, Decision::Rewrite, Some(bound), Ballot::ZERO)
            .await?;
        let state = written.map(|bytes| S::decode_state(&bytes)).transpose();
        state.map_err(|error| WriteError::Corrupt(error.to_string()))
    }

    /// Writes the register's existing value again at a ballot above `past`. `decision` says whether to write even if a majority
    /// already holds the value. Returns the encoded value, or `None` for the empty register.
    ///
    /// If `bound` is set, replicas from now on refuse operations that began before that time.
    #[boxed]
    async fn identity_round<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        decision: Decision,
        bound: Option<Timestamp>,
        past: Ballot,
    ) -> Result<Option<Bytes>, WriteError> {
        let operation = self.operation(None);
        let Some((_turn, deadline)) = self.row_turn(bucket, row, operation.deadline).await else {
            return Err(WriteError::Conflict);
        };

        let mut proposal: Proposal<'_, S> =
            Proposal::begin(self, bucket, row, &operation, deadline)?;
        proposal.identity = Some(decision);
        proposal.bound = bound;
        proposal.past = self.environment().learn(&Failed {
            past,
            asked: Some(past),
            why: None,
        });

        loop {
            let mut never = |_: Seen<'_, S>| Change::Refuse(());
            match proposal.attempt(&mut never).await {
                // The last attempt did not change the value, so the value from its Prepare is the result.
                Ok(done) => return done.map(|_| proposal.shown.and_then(|shown| shown.state)),
                Err(failure) => {
                    if let Some(error) = proposal.handle_failure(failure).await {
                        return Err(error);
                    }
                }
            }
        }
    }
}

impl<S: RegisterState> Proposal<'_, S> {
    /// Lets a read's repair take its ballots from the replicas' clocks, once they have refused ours as too far ahead. Returns whether
    /// that begins now.
    ///
    /// Such a round only decides a value that is stored already, so the wrong clock dates nothing. Other writes stay refused.
    pub(super) fn borrow_time(&mut self, failure: &AttemptError) -> bool {
        let refusal = failure.why.filter(|it| it.reason == Reason::ClockAhead);
        let theirs = refusal.map(|it| Ballot::last_at(Timestamp::from_ms(it.clock_ms)));
        let before = self.borrowed;
        if matches!(self.identity, Some(Decision::Settle)) && before.or(theirs).is_some() {
            self.borrowed = before.max(theirs).max(failure.asked);
        }
        before.is_none() && self.borrowed.is_some()
    }

    /// Returns an unused ballot for the next attempt.
    pub(super) fn next_ballot(&mut self) -> Ballot {
        let environment = self.coordinator.environment();
        let Some(borrowed) = self.borrowed else {
            return environment.ballot_past(self.past);
        };
        let [_, _, _, _, _, _, random @ ..] = environment.random_id();
        *self
            .borrowed
            .insert(Ballot::asked_past(borrowed.max(self.past), random))
    }

    /// Continues with the next older value, if only a minority has the newest.
    ///
    /// This is for a value that a replica with a fast clock has accepted before an object lock ended. The other replicas refuse
    /// it, and every value that builds on it, for as long as the lock lasts.
    pub(super) async fn avoid_early_value(&mut self) {
        self.await_late_promises(|_| false).await;
        if !self.proposer.ignore_newest() && self.identity.is_some() {
            // With an even number of replicas, the others may be too few for a majority.
            let replicas = usize::from(self.place.view.layout.replicas);
            self.proposer.pass_over(replicas);
        }
    }

    /// In an identity round, waits briefly for more promises if they could show that a value with a "not before" time is chosen.
    /// Only then can the round drop that time.
    pub(super) async fn await_other_holders(&mut self) {
        let view = self.proposer.view();
        let unsettled = view.filter(|it| self.identity.is_some() && !it.is_settled);
        let state = unsettled.and_then(|it| S::decode_state(it.state?).ok());
        if state.is_some_and(|it| it.not_before_ms() > 0) {
            self.await_late_promises(|it| it.is_settled).await;
        }
    }

    /// Tries to skip the newest value, and to continue with the next older one. Returns whether the value was skipped.
    ///
    /// This is for a value whose inline body cannot be fetched, for example because its only copy is corrupt. We cannot write
    /// that value to the other replicas, so the replicas would never agree.
    ///
    /// Skipping has two conditions. This proposal must be an identity round, which writes no new value of its own. And the
    /// promises must prove that no majority has accepted the value to skip, so that no client was told that its write succeeded.
    pub(super) async fn pass_over(&mut self) -> bool {
        if self.identity.is_none() {
            return false;
        }
        self.await_late_promises(|_| false).await;
        let replicas = usize::from(self.place.view.layout.replicas);
        let is_passed = self.proposer.pass_over(replicas);
        if is_passed {
            tracing::warn!(key = %self.row.key, "discarded an unacknowledged write because its body is lost");
        }
        is_passed
    }
}
