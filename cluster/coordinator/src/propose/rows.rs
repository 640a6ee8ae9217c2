//! Writes the rows of a key's older versions, before the key's new value is proposed (see `ring`'s `register::versions`).
//!
//! The rows are derived from the key's current value. So we write them only once a majority is known to hold that value. Each row
//! gets the attempt's ballot.
//!
//! Rows left by a failed attempt are harmless, because the key's value alone decides which rows are valid.

use super::super::{InlineBody, RegisterState, RowWrite};
use super::{EncodedValue, Proposal, STRAGGLER};
use bytes::Bytes;
use ringfort_ring::quorum::{Replica, Tally, Verdict};
use ringfort_ring::register::acceptor::{Claim, Refusal};
use ringfort_ring::register::proposer::{Decision, Step, View};
use ringfort_wire::message::AcceptReply;
use tokio::time::{Instant, timeout_at};

/// How an attempt continues after trying to write the version rows that must precede its new value.
pub(super) enum RowsFirst {
    /// Continue with this step: the Accept if every row is on a majority, and a retry otherwise.
    Done(Step),
    /// More promises have arrived: decide again.
    DecideAgain,
    /// No row was written. The rows are derived from the key's current value, so a majority must hold that value first. The
    /// contained step writes the value to a majority, and ends the attempt.
    Settle(Step),
}

impl<S: RegisterState> Proposal<'_, S> {
    /// Writes the rows of older versions that must be durable before the key's new value is proposed.
    pub(super) async fn write_rows_first(&mut self, rows: Vec<RowWrite>) -> RowsFirst {
        if !self.proposer.view().is_some_and(|view| view.is_settled) {
            if self.await_late_promises(|view| view.is_settled).await {
                return RowsFirst::DecideAgain;
            }
            return RowsFirst::Settle(self.proposer.decide(Decision::Settle, self.since));
        }
        let writes = rows.iter().map(|row| self.write_row(row));
        let written = futures_util::future::join_all(writes).await;
        let Some(refusals) = written.into_iter().find_map(Result::err) else {
            return RowsFirst::Done(self.proposer.decide(Decision::Write, self.since));
        };
        RowsFirst::Done(self.proposer.refuse_row(refusals))
    }

    /// Waits briefly for the promises that arrive after the majority's, until `is_enough` returns `true`. Returns whether any
    /// arrived.
    pub(super) async fn await_late_promises(
        &mut self,
        is_enough: impl Fn(View<'_, Bytes>) -> bool,
    ) -> bool {
        let Some(mut late) = self.late.take() else {
            return false;
        };
        let deadline = Instant::now() + STRAGGLER;
        let mut has_heard = false;
        while let Ok(Some((from, reply))) = timeout_at(deadline, late.next()).await {
            if let Ok((reply, _)) = reply {
                has_heard |= self.note_late(from, reply);
            }
            if self.proposer.view().is_some_and(&is_enough) {
                break;
            }
        }
        has_heard
    }

    /// Writes one row. If no majority accepts it, the error lists the replicas that refused.
    async fn write_row(&self, row: &RowWrite) -> Result<(), Vec<(Replica, Refusal)>> {
        let body = match row.body {
            InlineBody::Keep => self.kept_body().await.ok_or_else(Vec::new)?,
            InlineBody::New(ref body) => body.clone(),
            InlineBody::None => Bytes::new(),
        };
        let encoded = EncodedValue {
            state: row.state.clone(),
            body,
        };
        let claim = Claim {
            // Send the row like a repair, without the operation's start time. The row only copies data that clients have stored
            // already, so neither the operation's age nor a full disk may block it.
            born: None,
            ..self.claim(false)
        };

        let mut answers = self.send_accept(&row.row, claim, &encoded);
        let mut tally = Tally::new(self.place.rule.clone());
        let mut refused = Vec::new();
        let deadline = self.attempt_deadline();
        while let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await {
            let is_yes = matches!(reply, Ok((AcceptReply::Accepted, _)));
            if let Ok((AcceptReply::Refused(refusal), _)) = reply {
                refused.push((from, refusal));
            }
            match tally.record(from, is_yes) {
                Verdict::Reached => return Ok(()),
                Verdict::Impossible => return Err(refused),
                Verdict::Pending => {}
            }
        }
        Err(refused)
    }

    /// Fetches the inline body of the key's current value. Returns `None` if there is no value, or no replica supplies its body.
    pub(super) async fn kept_body(&self) -> Option<Bytes> {
        let state = self.shown.as_ref()?.state.as_ref()?;
        let state = S::decode_state(state).ok()?;
        self.fetch_current_body(state.inline_len()).await
    }
}
