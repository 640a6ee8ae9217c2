//! Identity rounds, which write a register's existing value again at a new ballot. They get an undecided value chosen (accepted
//! by a majority), or repair replicas that lack it.

use super::super::{BucketRef, Change, Coordinator, RegisterState, Seen, WriteError};
use super::Proposal;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::ballots::Failed;
use ringfort_ring::hlc::Timestamp;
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

    /// Prevents operations that began before `bound` from taking effect later, so that garbage collection can delete their chunks
    /// (docs/internals/design/garbage.md).
    ///
    /// Writes the register's value again, and sends `bound` with the Prepare. From then on, the partition's replicas refuse new
    /// attempts by such operations. Returns the value written. An operation that began before `bound`, and that this value does
    /// not mention, can never take effect.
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

    /// Writes the register's existing value again at a ballot above `past`, as `decision` requires. With a `bound`, replicas also
    /// refuse operations that began before it. Returns the encoded value that is chosen, or `None` for the empty register.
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
                // Return the value that the replicas reported in the last Prepare, because the last attempt kept that value
                // unchanged.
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
    /// Tries to skip the newest value because its inline body cannot be fetched, for example because it is corrupt on the only
    /// replica that has it. Such a value cannot be written to other replicas, so they could never agree on the row.
    ///
    /// Skipping is allowed only in a round that writes no new value, and only if the promises prove that no majority has accepted
    /// the skipped value. Returns whether the value was skipped. The round then continues with the next older value.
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
