//! The Accept phase: sends a value to all replicas, counts their votes, and schedules a repair for those that miss it.

use super::outcome::{Reachability, is_full};
use super::{EncodedValue, PendingOutcome, Proposal, STRAGGLER};
use crate::RegisterState;
use crate::fanout::Answers;
use ringfort_ring::invariant;
use ringfort_ring::register::acceptor::{Claim, Reason};
use ringfort_ring::register::proposer::{Outcome, Step, Value};
use ringfort_types::id::RowKey;
use ringfort_wire::message::{AcceptReply, AcceptRequest};
use ringfort_wire::transport::Lane;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::{Instant, timeout_at};

impl<S: RegisterState> Proposal<'_, S> {
    /// Whether the new value should use the space that full disks keep in reserve. This applies to a value that adds no data, but
    /// is so large that a full disk would refuse it.
    ///
    /// Repairs may use the reserve, so we send the value like a repair: without the operation's start time. Omitting that time is
    /// safe. Replicas use it to refuse an operation so old that garbage collection may have deleted its new chunks, and this
    /// value has no new chunks.
    fn needs_reserve(&self, encoded: &EncodedValue) -> bool {
        AcceptRequest::takes_room(self.row, encoded.state.len(), encoded.body.len())
            && !self.needs_room
    }

    /// Sends an Accept to all replicas, and remembers those that miss it.
    pub(super) fn send_accept(
        &self,
        row: &RowKey,
        claim: Claim,
        encoded: &EncodedValue,
    ) -> Answers<AcceptReply> {
        let partition = self.place.partition;
        let recipients = self.place.recipients();
        let coordinator = self.coordinator.clone();
        let bucket = self.bucket;
        let missed = Arc::new(row.clone());
        let unrefused = self
            .unresolved
            .unrefused(claim.ballot)
            .filter(|_| row == self.row);

        self.coordinator.fan_out_watched(
            Lane::Metadata,
            &recipients,
            |to| {
                let request = AcceptRequest {
                    to,
                    partition,
                    key: row.clone(),
                    claim,
                    state: encoded.state.clone(),
                };
                (request, encoded.body.clone())
            },
            move |replica, reply| {
                let has_missed = match reply {
                    Ok((AcceptReply::Accepted, _)) => false,
                    // Most refusals need no repair. They mean that a write with a higher ballot is in progress, and that write
                    // goes to all replicas.
                    Ok((AcceptReply::Refused(refusal), _)) => {
                        if let Some(unrefused) = &unrefused {
                            let before = unrefused.fetch_sub(1, Ordering::Relaxed);
                            invariant!(before > 0, "each member refuses an Accept at most once");
                        }
                        matches!(refusal.reason, Reason::Horizon | Reason::Locked)
                    }
                    Err(_) => true,
                };
                if has_missed {
                    let hints = &coordinator.inner.hints;
                    hints.row_missed(replica, bucket, &missed);
                }
            },
        )
    }

    /// Sends the Accept, and feeds the votes to the proposer until it knows the next step.
    pub(super) async fn accept(
        &mut self,
        value: Value,
        encoded: EncodedValue,
        reached: &mut Reachability,
    ) -> Step {
        let claim = self.claim(value == Value::New && !self.needs_reserve(&encoded));
        invariant!(
            self.shown
                .as_ref()
                .is_some_and(|shown| shown.accepted < claim.ballot),
            "an Accept's ballot exceeds that of the value which it builds on"
        );
        invariant!(
            value == Value::Same
                || (self.proposer.first_accept().is_some()
                    && matches!(self.pending, PendingOutcome::Write { .. })),
            "a new value is recorded as possibly applied before it is sent"
        );

        if value == Value::New {
            self.unresolved
                .add(claim.ballot, self.place.rule.members().len());
        }
        let mut answers = self.send_accept(self.row, claim, &encoded);

        let mut deadline = self.attempt_deadline();
        let mut split = self.split();
        // Set once full disks or an object lock rule out a majority. We then wait only to learn whether any replica accepted.
        let mut failed: Option<Step> = None;
        loop {
            let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await else {
                return failed.unwrap_or_else(|| self.proposer.abandon());
            };

            let is_too_early = matches!(&reply, Ok((AcceptReply::Refused(refusal), _)) if refusal.reason == Reason::Locked);
            reached.is_locked |= is_too_early;
            if let Ok((AcceptReply::Refused(refusal), _)) = &reply {
                reached.demanded = reached.demanded.max(refusal.past).max(refusal.floor);
            }
            if is_too_early || reply.as_ref().is_err_and(is_full) {
                reached.refused_accept += 1;
            }
            if failed.is_some() {
                continue;
            }

            let step = match reply {
                Ok((AcceptReply::Accepted, _)) => {
                    deadline = split.note(None, Instant::now(), deadline);
                    self.proposer.on_accepted(from, Ok(()))
                }
                Ok((AcceptReply::Refused(refusal), _)) => {
                    deadline = split.note(Some(&refusal), Instant::now(), deadline);
                    self.proposer.on_accepted(from, Err(refusal))
                }
                Err(error) => {
                    reached.note(from, &error);
                    self.proposer.on_unreachable(from)
                }
            };

            match step {
                Step::Wait => {}
                Step::Retry { .. } if reached.is_locked || reached.is_full(&self.place.rule) => {
                    failed = Some(step);
                    deadline = deadline.min(Instant::now() + STRAGGLER);
                }
                Step::Done(Outcome::Written(ballot)) => {
                    if matches!(&self.pending, PendingOutcome::Write { state, .. } if state.has_outbox())
                    {
                        let chosen = &self.coordinator.inner.chosen;
                        chosen.note(self.row, ballot, encoded);
                    }
                    return step;
                }
                step => return step,
            }
        }
    }
}
