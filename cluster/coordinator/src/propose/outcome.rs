//! Handles the end of a proposal's attempt: returns a result, returns an error, or waits before the next attempt.

use super::super::{Interruption, Proposed, RegisterState, WriteError};
use super::{PendingOutcome, Proposal};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::ballots::Failed;
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::invariant;
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_ring::register::operations::OperationRecord;
use ringfort_ring::register::proposer::{Outcome, Step};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::timeline::{Obstacle, Wait};
use std::time::Duration;

/// The limit on how many sent values a proposal remembers from its earlier attempts. It is reached only if writers contend for
/// the key.
const SENT_MAX: usize = 16;
/// A write that has sent an Accept and then loses to a competing writer retries at once, unless more than this many of its
/// attempts have failed.
///
/// The retry must find out whether the Accept was applied. That is urgent, because a value records only its last few operations.
const URGENT_RETRIES: u32 = 4;

/// The new value of one attempt, whose Accept has been sent.
pub(super) struct SentValue<S> {
    pub(super) ballot: Ballot,
    pub(super) state: S,
    pub(super) replaced: Option<S>,
}

/// Why an attempt ended without an outcome.
pub(super) struct AttemptError {
    pub(super) past: Ballot,
    /// The ballot that the next attempt must exceed to satisfy a majority of the replicas. `None` if too few replicas have
    /// responded.
    pub(super) asked: Option<Ballot>,
    pub(super) why: Option<Refusal>,
    /// Whether so many disks are full that the others cannot form a majority.
    pub(super) is_full: bool,
    /// Whether every member has refused this attempt's Accept because its disk is full or an object lock is still in force.
    pub(super) is_refused_by_all: bool,
    pub(super) reached: String,
}

impl AttemptError {
    pub(super) fn is_by_rival(&self) -> bool {
        self.why.is_some_and(|why| why.reason == Reason::Promised)
    }
}

impl<S: RegisterState> Proposal<'_, S> {
    /// Records what the attempt that just failed may have written.
    pub(super) fn remember_sent_value(&mut self) {
        let pending = std::mem::replace(&mut self.pending, PendingOutcome::Nothing);
        if let PendingOutcome::Write { state, replaced } = pending {
            if self.sent.len() == SENT_MAX {
                self.sent.remove(0);
            }
            self.sent.push(SentValue {
                ballot: self.proposer.ballot(),
                state,
                replaced,
            });
        }
    }

    pub(super) fn finish(&mut self, outcome: Outcome) -> Result<Proposed<S, ()>, WriteError> {
        let pending = std::mem::replace(&mut self.pending, PendingOutcome::Nothing);
        match (outcome, pending) {
            (
                Outcome::Written(ballot),
                PendingOutcome::Write {
                    mut state,
                    replaced,
                },
            ) => {
                state.end_wait();
                Ok(Proposed::Written {
                    ballot,
                    state,
                    replaced,
                })
            }
            (Outcome::AlreadyDone, PendingOutcome::AlreadyDone { record, state }) => {
                Ok(self.already_done(record, state))
            }
            (Outcome::Refused, PendingOutcome::Refuse) => Ok(Proposed::Refused(())),
            // This round wrote no new value, so the state here is a placeholder. The caller only checks for success.
            (Outcome::Settled(ballot), _) => Ok(Proposed::Written {
                ballot,
                state: S::default(),
                replaced: None,
            }),
            (_, _) => {
                invariant!(
                    outcome == Outcome::Unknown,
                    "the proposer's outcome, {outcome:?}, matches the operation's decision"
                );
                Err(WriteError::OutcomeUnknown(Interruption::Contention(
                    Obstacle::Contention.record() + ", and no record of an earlier attempt remains",
                )))
            }
        }
    }

    /// Builds the result for an operation that turns out to have been applied already. That is normally `AlreadyDone`.
    ///
    /// If an earlier attempt of this proposal applied the operation, the result is `Written` instead. The caller then still has
    /// to delete the data that the write replaced.
    fn already_done(&mut self, record: OperationRecord, state: S) -> Proposed<S, ()> {
        let own = self
            .sent
            .iter()
            .position(|sent| sent.ballot == record.ballot && record.id == self.operation.id.id);
        match own.map(|index| self.sent.swap_remove(index)) {
            Some(sent) => Proposed::Written {
                ballot: sent.ballot,
                state: sent.state,
                replaced: sent.replaced,
            },
            None => Proposed::AlreadyDone { record, state },
        }
    }

    /// Handles a failed attempt: returns an error, or waits and returns `None` for another attempt.
    pub(super) async fn handle_failure(&mut self, failure: AttemptError) -> Option<WriteError> {
        self.retries += 1;
        let past = self.coordinator.environment().learn(&Failed {
            past: failure.past,
            asked: failure.asked,
            why: failure.why.map(|why| why.reason),
        });
        let must_jump_ahead = self.past.is_zero() && !past.is_zero();
        self.past = self.past.max(past);

        // Once an Accept of the new value has been sent, the write may have been applied, so errors are no longer definite.
        let has_sent_accept = self.proposer.first_accept().is_some();
        if has_sent_accept {
            // Later attempts must use ballots above every Accept that was sent, even if the clock goes back meanwhile.
            self.past = self.past.max(self.proposer.ballot());
        }

        if let Some(refusal) = failure.why {
            match refusal.reason {
                Reason::Generation if has_sent_accept => {
                    Obstacle::Other("the bucket has changed").record();
                    return Some(WriteError::OutcomeUnknown(Interruption::BucketChanged));
                }
                Reason::Generation => return Some(WriteError::BucketChanged),
                Reason::Bound => {
                    self.coordinator.note_bound(refusal.bound);
                    return Some(if has_sent_accept {
                        WriteError::OutcomeUnknown(Interruption::Fault(
                            Obstacle::Other("the operation took too long, or a clock was ahead")
                                .record(),
                        ))
                    } else {
                        WriteError::TooOld
                    });
                }
                Reason::Epoch => {
                    self.coordinator.await_newer_layout(&self.place.view).await;
                }
                // The object lock has expired by our clock, but not by the replicas' clocks. Report `Locked` only if no replica
                // has accepted the value. Otherwise the write can still take effect once the other replicas' clocks catch up.
                Reason::Locked if self.sent.is_empty() && failure.is_refused_by_all => {
                    return Some(WriteError::Locked);
                }
                _ => {}
            }
        }

        if failure.is_full {
            // Retrying frees no space, so give up.
            //
            // If we have sent an Accept, the outcome is unknown, because a reader or a repair may still complete the write. The
            // failure is certain only if there was just one Accept, and every replica refused it.
            let is_definite = self.sent.is_empty() && failure.is_refused_by_all;
            return Some(if has_sent_accept && !is_definite {
                WriteError::OutcomeUnknown(Interruption::Fault(Obstacle::DisksFull.record()))
            } else {
                WriteError::Full
            });
        }

        if self.borrow_time(&failure) || must_jump_ahead {
            // The replicas demand a ballot far from our clock. No other writer is in the way, so retry at once.
            return None;
        }

        // Retry at once if we have sent an Accept and then lost to a competing writer. The retry must check whether that Accept
        // was applied. The value records only its last few operations, so further writes would soon erase the evidence.
        let is_urgent = has_sent_accept && failure.is_by_rival() && self.retries <= URGENT_RETRIES;
        let wait = match is_urgent {
            true => Duration::ZERO,
            false => self.backoff(failure.why),
        };
        if failure.why.is_some() {
            self.budget.note_answers();
        }
        self.coordinator.end_attempt(&mut self.budget);
        if !self.budget.allows(wait) {
            return Some(self.give_up(&failure));
        }

        let cause = match failure.is_by_rival() {
            true => Wait::SameKey,
            false => Wait::Retry,
        };
        cause.on(tokio::time::sleep(wait)).await;
        None
    }

    pub(super) fn attempt_error(&self, step: Step, reached: &Reachability) -> AttemptError {
        let (past, why) = match step {
            Step::Retry { past, why } => (past, why),
            // No other step ends an attempt without an outcome.
            Step::Wait | Step::Decide | Step::SendAccept(_) | Step::Done(_) => (Ballot::ZERO, None),
        };
        // To get past a value that came too early, the next attempt needs a promise from every replica.
        let (past, asked) = match reached.is_locked {
            true => (past.max(reached.demanded), Some(past.max(reached.demanded))),
            false => (past, self.proposer.asked()),
        };
        AttemptError {
            past,
            asked,
            why,
            is_full: reached.is_full(&self.place.rule),
            is_refused_by_all: reached.refused_accept == self.place.rule.members().len(),
            reached: reached.errors.join("; "),
        }
    }

    fn give_up(&mut self, failure: &AttemptError) -> WriteError {
        let why = match failure.why.map(|it| it.reason) {
            Some(Reason::ClockAhead) => Obstacle::ClockAhead.record(),
            Some(Reason::Promised) => Obstacle::Contention.record(),
            _ if !failure.reached.is_empty() => failure.reached.clone(),
            Some(Reason::Epoch) => Obstacle::Other("the layout is changing").record(),
            Some(_) => Obstacle::Other("the replicas refuse its timestamp").record(),
            None => "no majority answered in time".to_owned(),
        };
        match self.proposer.give_up() {
            Ok(_) if failure.is_by_rival() => {
                WriteError::OutcomeUnknown(Interruption::Contention(why))
            }
            Ok(_) => WriteError::OutcomeUnknown(Interruption::Fault(why)),
            Err(_) if failure.is_by_rival() => WriteError::Conflict,
            Err(_) => WriteError::NotEnoughReplicas(why),
        }
    }

    /// Returns the wait before the next attempt, which is random and grows with each retry. If replicas refused our ballot for
    /// being ahead of their clocks, adds time for those clocks to catch up.
    fn backoff(&self, why: Option<Refusal>) -> Duration {
        let environment = self.coordinator.environment();
        let ceiling_ms = 5_u64 << self.retries.min(6);
        let jitter = environment.random_below(ceiling_ms) + 1;
        let ours: Timestamp = self.proposer.ballot().time;
        // A ballot beyond `reach` is far ahead of even our own clock. That means our clock was wrong, and has since been
        // corrected. The next ballot will use the correct time, so there is no need to wait for the replicas' clocks.
        let reach = Timestamp::from_ms(environment.now_ms()).plus_ms(Clock::REACH_MS);
        let ahead_ms = why
            .filter(|why| why.reason == Reason::ClockAhead && ours <= reach)
            .map_or(0, |why| {
                // The permitted clock skew is a setting of the node. Assume its default, 500 ms.
                ours.ms()
                    .saturating_sub(why.clock_ms.saturating_add(500))
                    .min(2_000)
            });
        Duration::from_millis(jitter + ahead_ms)
    }
}

/// Why replicas failed during one attempt. It decides which error the operation reports, and with which message.
#[derive(Default)]
pub(super) struct Reachability {
    pub(super) full: Vec<Replica>,
    /// How many members refused the Accept because of a full disk or an object lock.
    pub(super) refused_accept: usize,
    /// The ballot that an attempt must exceed to satisfy every replica that has refused the Accept.
    pub(super) demanded: Ballot,
    /// Whether any member refused the Accept because an object lock is still in force by its clock.
    pub(super) is_locked: bool,
    pub(super) errors: Vec<String>,
}

pub(super) fn is_full(error: &CallError) -> bool {
    matches!(error, CallError::Refused(node) if node.code == NodeErrorCode::Full)
}

impl Reachability {
    pub(super) fn note(&mut self, from: Replica, error: &CallError) {
        if is_full(error) && !self.full.contains(&from) {
            self.full.push(from);
        }
        if self.errors.len() < 5 {
            self.errors.push(error.to_string());
        }
    }

    pub(super) fn is_full(&self, rule: &QuorumRule) -> bool {
        !rule.holds(|replica| !self.full.contains(&replica))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch};
    use ringfort_wire::error::NodeError;

    #[test]
    fn full_disks_end_an_operation_only_where_they_alone_are_a_majority() {
        let replica = |n: u8| Replica {
            disk: DiskId([n; 16]),
            joined: Epoch(1),
        };
        let rule = QuorumRule::stable(vec![replica(1), replica(2), replica(3)]);
        let full: CallError = NodeError::new(NodeErrorCode::Full, "full").into();
        let mut reached = Reachability::default();
        reached.note(replica(1), &full);
        reached.note(replica(2), &CallError::TimedOut);
        assert!(!reached.is_full(&rule));
        reached.note(replica(3), &full);
        assert!(reached.is_full(&rule));
    }
}
