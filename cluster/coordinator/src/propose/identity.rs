//! Identity rounds: these get a register's value chosen, or rewrite it, without changing it.

use super::super::{BucketRef, Change, Coordinator, RegisterState, Seen, WriteError};
use super::Round;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::ballots::Failed;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::proposer::Decision;
use ringfort_types::id::RowKey;
use ringfort_wire::task::boxed;

impl Coordinator {
    /// Gets the register's highest value chosen. With `must_write`, rewrites it even if it is chosen already.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]; an identity write that is not known to have been applied is harmless, and is
    /// reported as [`WriteError::NotEnoughReplicas`].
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
        let written = self.identity_round::<S>(bucket, row, decision, (None, Ballot::ZERO));
        written.await.map(|_| ())
    }

    /// Rewrites the register's value at a ballot above `past`, which one of its replicas demands.
    ///
    /// # Errors
    /// As [`Coordinator::settle`].
    pub(crate) async fn write_again_past<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        past: Ballot,
    ) -> Result<(), WriteError> {
        let written = self.identity_round::<S>(bucket, row, Decision::Rewrite, (None, past));
        written.await.map(|_| ())
    }

    /// Rewrites the register's value with a birth bound in the Prepare. From then on, no operation born before the bound can
    /// begin a round on this partition. Returns the value written: an older operation that this value does not name can never be
    /// chosen (docs/internals/design/garbage.md).
    ///
    /// # Errors
    /// As [`Coordinator::propose`]. The caller may then draw no conclusions.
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
            .identity_round::<S>(bucket, row, Decision::Rewrite, (Some(bound), Ballot::ZERO))
            .await?;
        let state = written.map(|bytes| S::decode_state(&bytes)).transpose();
        state.map_err(|error| WriteError::Corrupt(error.to_string()))
    }

    /// Runs an identity round above `past`, with an optional birth bound. Returns the encoded value that it chose, or `None` for
    /// the empty register.
    #[boxed]
    async fn identity_round<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        decision: Decision,
        (bound, past): (Option<Timestamp>, Ballot),
    ) -> Result<Option<Bytes>, WriteError> {
        let operation = self.operation(None);
        let Some((_turn, deadline)) = self.row_turn(bucket, row, operation.deadline).await else {
            return Err(WriteError::Conflict);
        };
        let mut round: Round<'_, S> = Round::begin(self, bucket, row, &operation, deadline)?;
        round.identity = Some(decision);
        round.bound = bound;
        round.past = self.environment().learn(&Failed {
            past,
            asked: Some(past),
            why: None,
        });
        loop {
            let mut never = |_: Seen<'_, S>| Change::Refuse(());
            match round.attempt(&mut never).await {
                // The last attempt's Accept carried the value that its promises showed.
                Ok(done) => return done.map(|_| round.shown.and_then(|shown| shown.state)),
                Err(failure) => {
                    if let Some(error) = round.after(failure).await {
                        return Err(error);
                    }
                }
            }
        }
    }
}

impl<S: RegisterState> Round<'_, S> {
    /// Called when an identity round cannot fetch the body of the value to rewrite, for example because its only copy is corrupt.
    /// Returns whether all promises together show that the value was never chosen. If so, the round uses the next lower value;
    /// otherwise the lost one would keep the row from ever being settled.
    pub(super) async fn pass_over(&mut self) -> bool {
        if self.identity.is_none() {
            return false;
        }
        self.hear_late(|_| false).await;
        let replicas = usize::from(self.place.view.layout.replicas);
        let is_passed = self.proposer.pass_over(replicas);
        if is_passed {
            tracing::warn!(key = %self.row.key, "discarded an unacknowledged write because its body is lost");
        }
        is_passed
    }
}
