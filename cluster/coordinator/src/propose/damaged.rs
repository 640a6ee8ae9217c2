//! Lets a proposal continue although replicas cannot read the register's current value (docs/internals/design/lost-rows.md).

use super::{AttemptError, Proposal, Reachability};
use crate::lost::{BestCopy, Loss};
use crate::{ReadError, RegisterState, WriteError};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_types::lost::is_lost;
use ringfort_wire::task::boxed;

impl<S: RegisterState> Proposal<'_, S> {
    /// Whether the newest promise reports a lost row, or an earlier attempt could not fetch the inline body.
    pub(super) fn may_be_damaged(&self) -> bool {
        self.proposer.view().is_some_and(|view| {
            view.state.is_some_and(|it| is_lost(it))
                || *self.missed_body.lock() == Some(view.accepted)
        })
    }

    /// Asks all replicas for the current value. If none sends it, continues with an older value, provided that a majority has
    /// never accepted the damaged one. Fails the attempt if a rival has replaced the value meanwhile.
    #[boxed]
    pub(super) async fn find_best_copy(
        &mut self,
        reached: &Reachability,
    ) -> Result<(), AttemptError> {
        self.await_late_promises(|_| false).await;
        while self.may_be_damaged()
            && let Some(ballot) = self.proposer.view().map(|view| view.accepted)
        {
            let best = self
                .coordinator
                .best_copy::<S>(self.bucket, self.row, &self.place, ballot)
                .await;
            if best.is_superseded && best.is_uncertain && is_lost(&best.state) {
                self.withdraw();
                let step = self.proposer.abandon();
                return Err(self.attempt_error(step, reached));
            }
            if best.body.is_some() || !self.proposer.ignore_newest() {
                self.best_copy = Some(best);
                break;
            }
        }
        Ok(())
    }

    pub(super) fn best_copy_at(&self, ballot: Ballot) -> Option<&BestCopy> {
        self.best_copy.as_ref().filter(|it| it.ballot == ballot)
    }

    /// Decodes the current state. A lost row yields its placeholder, but only if this operation may overwrite the row or merely
    /// passes the loss on.
    pub(super) fn decode_current(&self, state: &[u8], accepted: Ballot) -> Result<S, WriteError> {
        if !is_lost(state) {
            return S::decode_state(state).map_err(|error| WriteError::Corrupt(error.to_string()));
        }
        if self
            .best_copy_at(accepted)
            .and_then(BestCopy::loss)
            .is_none()
        {
            let why = "no reachable replica can read the metadata";
            return Err(WriteError::NotEnoughReplicas(why.to_owned()));
        }
        match self.identity.is_some() || self.operation.replaces_lost {
            true => Ok(S::placeholder(&self.row.key, accepted)),
            false => Err(ReadError::from(Loss::Value).into()),
        }
    }

    /// Returns the inline body to write in place of a damaged one. It is empty if the body is lost for good. Returns `None` while
    /// a silent replica may have the body, because a write without it would supersede that copy.
    pub(super) fn body_from(best: &BestCopy) -> Option<Bytes> {
        best.body
            .clone()
            .or_else(|| best.loss().map(|_| Bytes::new()))
    }
}
