//! The proposer: the rounds of one operation on one register, over all its attempts (docs/internals/design/register.md).
//!
//! The caller, or *driver*, sends the messages that each [`Step`] asks for, and passes in the replies. The driver also keeps the
//! values. This state machine tracks only ballots and votes, and decides what the client may be told.
//!
//! A definite response must be based on a *chosen* value, one that a majority has accepted. A value that a promise merely
//! reported is not enough.
//!
//! Once an operation has sent its own value in an Accept, a later proposer could find that value and complete the write. So
//! before it reports a refusal, the operation must rewrite the current value at a higher ballot. Later proposers take the value
//! with the highest ballot, and so never pick the refused one.

use crate::ballot::Ballot;
use crate::invariant;
use crate::quorum::{QuorumRule, Replica, Tally, Verdict};
use crate::register::acceptor::{Reason, Refusal};
use alloc::vec::Vec;

/// A replica's positive reply to a Prepare. It describes the value that the replica durably holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Promise<S> {
    /// The ballot that the replica has durably accepted; zero for the empty register.
    pub accepted: Ballot,
    /// The state of the value at the ballot `accepted`, or `None` if the register is empty. The proposer does not interpret it.
    pub state: Option<S>,
    /// The replica's floor: it refuses all ballots at or below this one.
    pub floor: Ballot,
}

/// What the caller of the proposer must do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Wait for more replies.
    Wait,
    /// Look at [`Proposer::view`] and call [`Proposer::decide`].
    Decide,
    /// Send an Accept of this value, at the attempt's ballot, to every member.
    SendAccept(Value),
    /// The operation is finished; return this outcome.
    Done(Outcome),
    /// This attempt has failed. Back off, and then call [`Proposer::start`] with a ballot above `past`. If `why` shows that the
    /// layout or the bucket's settings are outdated, refresh them first.
    Retry {
        /// The next ballot must exceed this for a majority to accept it.
        past: Ballot,
        /// The most informative refusal; `None` if the members could not be reached.
        why: Option<Refusal>,
    },
}

/// Which value an Accept carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value {
    /// The operation's own new value.
    New,
    /// The register's current value, rewritten unchanged with its body. This is called an identity write.
    ///
    /// The current value is the one with the highest ballot among the promises. If the register is empty, a tombstone is written.
    Same,
}

/// What the operation decides to do with the value that the promises reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Write a new value.
    Write,
    /// An earlier attempt of this operation has already been applied to the value.
    AlreadyDone,
    /// A precondition fails (HTTP 412 or 404), or there is nothing to do.
    Refuse,
    /// Make sure that a majority holds the current value. If the promises do not show such a majority, rewrite the value
    /// unchanged.
    Settle,
    /// Rewrite the current value unchanged at this attempt's ballot, even if a majority already holds the value.
    ///
    /// Repair needs this for a replica that missed the value. That replica may by now refuse the value's original ballot as too
    /// low, so it can only receive the value at a new one (docs/internals/design/repair.md).
    Rewrite,
}

/// How the operation ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The new value is chosen at this ballot.
    Written(Ballot),
    /// An earlier attempt of this operation took effect, and a majority holds the result.
    AlreadyDone,
    /// The operation was refused, and none of its attempts can take effect later.
    Refused,
    /// A majority holds the existing value at this ballot. If the value had to be rewritten, this is the attempt's own ballot.
    Settled(Ballot),
    /// An Accept was sent and may or may not have been applied: answer 503.
    Unknown,
}

/// The register's current value, according to the promises of a majority.
#[derive(Debug)]
pub struct View<'a, S> {
    /// The highest accepted ballot; zero for the empty register.
    pub accepted: Ballot,
    /// The state of the value at the ballot `accepted`, or `None` if the register is empty. The proposer does not interpret it.
    pub state: Option<&'a S>,
    /// A replica that holds the value, body included.
    pub holder: Option<Replica>,
    /// Whether a majority durably holds exactly the ballot `accepted`, so that it is known to be chosen.
    pub is_settled: bool,
    /// The highest ballot at which a tombstone of this key may have been dropped. This is the lowest floor among the promises.
    ///
    /// A member's floor is the ballot up to which it refuses writes. Before a tombstone is dropped, every member raises its floor
    /// to at least the tombstone's ballot. So even the lowest floor covers all dropped tombstones. The highest floor could
    /// overstate them, because a member that has just joined starts with a high floor (docs/internals/design/moves.md).
    pub floor: Ballot,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    Preparing,
    Deciding,
    Accepting(Value, Outcome),
    Done,
}

/// The state of one operation on one register, across all its attempts.
#[derive(Debug)]
pub struct Proposer<S> {
    rule: QuorumRule,
    ballot: Ballot,
    phase: Phase,
    tally: Tally,
    promises: Vec<(Replica, Promise<S>)>,
    refusal: Option<Refusal>,
    /// For each member that replied, the ballot that the next attempt must exceed to satisfy it. For a member that promised, this
    /// is the current attempt's ballot.
    pasts: Vec<(Replica, Ballot)>,
    /// The ballot of the value that `pass_over` last skipped. This attempt ignores values at or above it, because no majority
    /// accepted any of them.
    passed_over: Option<Ballot>,
    /// The ballot at which the operation first sent its own value in an Accept, or `None` if no attempt has done so.
    first_accept: Option<Ballot>,
}

impl<S> Proposer<S> {
    /// A proposer that has not started.
    pub fn new(rule: QuorumRule) -> Self {
        Self {
            tally: Tally::new(rule.clone()),
            rule,
            ballot: Ballot::ZERO,
            phase: Phase::Idle,
            promises: Vec::new(),
            refusal: None,
            pasts: Vec::new(),
            passed_over: None,
            first_accept: None,
        }
    }

    /// Begins an attempt at a fresh ballot: send a Prepare to every member. Replies to earlier attempts must no longer be fed in.
    pub fn start(&mut self, ballot: Ballot) {
        // Once the operation has sent its own value in an Accept, its ballot must never fall. Before that, a retry may use a
        // lower ballot, because a fast clock may have been corrected.
        invariant!(
            self.first_accept.is_none() || ballot >= self.ballot,
            "after an Accept, the ballot fell from {:?} to {ballot:?}",
            self.ballot
        );

        self.ballot = ballot;
        self.phase = Phase::Preparing;
        self.tally = Tally::new(self.rule.clone());
        self.promises.clear();
        self.refusal = None;
        self.pasts.clear();
        self.passed_over = None;
    }

    /// Like [`Proposer::start`], but first replaces the partition's members with those of `rule`. After a change of membership,
    /// an operation must start over with a Prepare, and never just resend its Accept.
    pub fn start_in(&mut self, rule: QuorumRule, ballot: Ballot) {
        self.rule = rule;
        self.start(ballot);
    }

    /// The attempt's ballot.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The replicas to ask.
    pub fn members(&self) -> Vec<Replica> {
        self.rule.members()
    }

    /// Returns the ballot at which the operation first sent an Accept of its own value, if it has.
    pub fn first_accept(&self) -> Option<Ballot> {
        self.first_accept
    }

    /// Handles a member's answer to the Prepare.
    pub fn on_promise(&mut self, from: Replica, reply: Result<Promise<S>, Refusal>) -> Step {
        if self.phase != Phase::Preparing || self.tally.has_heard(from) {
            return Step::Wait;
        }

        match reply {
            Ok(promise) if promise.accepted >= self.ballot => {
                // The replica promised our ballot, but then accepted a higher one before it replied. That can happen while it
                // waits for an fsync. We cannot build on a value whose ballot is above ours, so count the reply as a refusal.
                self.note_past(from, promise.accepted.max(promise.floor));
                let verdict = self.tally.record(from, false);
                self.after(verdict)
            }
            Ok(promise) => {
                self.note_past(from, self.ballot);
                let verdict = self.tally.record(from, true);
                if self.rule.contains(from) {
                    self.promises.push((from, promise));
                }
                if verdict == Verdict::Reached {
                    self.phase = Phase::Deciding;
                    return Step::Decide;
                }
                self.after(verdict)
            }
            Err(refusal) => {
                self.note(from, refusal);
                let verdict = self.tally.record(from, false);
                self.after(verdict)
            }
        }
    }

    /// Handles a member that could not be reached, or whose answer is no longer available.
    pub fn on_unreachable(&mut self, from: Replica) -> Step {
        if !matches!(self.phase, Phase::Preparing | Phase::Accepting(..)) {
            return Step::Wait;
        }
        let verdict = self.tally.record(from, false);
        self.after(verdict)
    }

    /// What the promises reported; `None` until a majority has promised.
    pub fn view(&self) -> Option<View<'_, S>> {
        if self.phase != Phase::Deciding {
            return None;
        }

        let counted = self.counted();
        let (holder, highest) = counted.max_by_key(|(_, promise)| promise.accepted)?;
        let at = |replica: Replica| {
            self.promises
                .iter()
                .any(|(from, promise)| *from == replica && promise.accepted == highest.accepted)
        };
        // Before a tombstone is dropped, every replica raises its `floor` to at least the tombstone's ballot. So the lowest floor
        // is an upper bound on the ballots of dropped tombstones.
        //
        // `counted` leaves out the replicas whose value `pass_over` skipped. Such a replica may have replied before it raised its
        // floor, which would make the bound too low.
        let floor = self.counted().map(|(_, promise)| promise.floor).min()?;
        Some(View {
            accepted: highest.accepted,
            state: highest.state.as_ref(),
            holder: (!highest.accepted.is_zero()).then_some(*holder),
            is_settled: self.rule.holds(at),
            floor,
        })
    }

    /// Returns the replicas that reported the current value (the one that `view` shows), and so can supply its body.
    pub fn holders(&self) -> Vec<Replica> {
        let highest = self.counted().map(|(_, promise)| promise.accepted);
        let highest = highest.max().unwrap_or(Ballot::ZERO);
        self.counted()
            .filter(|(_, promise)| promise.accepted == highest)
            .map(|(from, _)| *from)
            .collect()
    }

    fn counted(&self) -> impl Iterator<Item = &(Replica, Promise<S>)> {
        let passed_over = self.passed_over;
        let promises = self.promises.iter();
        promises.filter(move |(_, promise)| passed_over.is_none_or(|over| promise.accepted < over))
    }

    /// Records a promise that arrived after the majority was reached: [`Proposer::pass_over`] may need it.
    pub fn on_late_promise(&mut self, from: Replica, promise: Promise<S>) {
        let is_new = !self.promises.iter().any(|(known, _)| *known == from);
        if is_new && self.rule.contains(from) && promise.accepted < self.ballot {
            self.promises.push((from, promise));
        }
    }

    /// Tries to skip the newest value that the promises reported. Call this if that value cannot be rewritten because its body is
    /// unavailable. `full` is the number of replicas that the partition should have.
    ///
    /// Returns whether the value was skipped. If so, `view` shows the value with the next lower ballot, and the caller must call
    /// [`Proposer::decide`] again.
    ///
    /// The value is skipped only if the promises prove that no majority has accepted it. Nor can it gain a majority later,
    /// because the promising replicas now refuse its ballot.
    ///
    /// Skipping cannot hide a chosen value. The replicas that reported lower ballots include a member of every majority. So one
    /// of them has accepted the latest chosen value, and has reported that value's ballot or a higher one.
    pub fn pass_over(&mut self, full: usize) -> bool {
        let highest = self.counted().map(|(_, promise)| promise.accepted).max();
        let Some(highest) = highest.filter(|highest| !highest.is_zero()) else {
            return false;
        };

        let is_without = |replica: Replica| {
            let mut promises = self.promises.iter();
            promises.any(|(from, promise)| {
                // A lower `accepted` alone does not prove that the replica never had the value. The value could be a tombstone,
                // and a replica may drop tombstones with ballots up to its `floor`. So `floor` must be lower too.
                *from == replica && promise.accepted.max(promise.floor) < highest
            })
        };
        let may_be_chosen = self
            .rule
            .may_have_chosen(full, |replica| !is_without(replica));
        if may_be_chosen || self.first_accept.is_some() {
            return false;
        }
        self.passed_over = Some(highest);
        self.phase = Phase::Deciding;
        true
    }

    /// Ignores the promises that report the newest value, if the other promises are a majority by themselves. Returns whether they
    /// are. Call this before [`Proposer::decide`], if the newest value cannot be read.
    ///
    /// To the register, this is the same as if the ignored promises had never arrived.
    pub fn ignore_newest(&mut self) -> bool {
        let Some(newest) = self.view().map(|view| view.accepted) else {
            return false;
        };
        let has_majority = self.rule.holds(|replica| {
            let mut promises = self.promises.iter();
            promises.any(|(from, promise)| *from == replica && promise.accepted < newest)
        });
        if has_majority {
            self.passed_over = Some(newest);
        }
        has_majority
    }

    /// Takes the caller's decision about the current value, and returns the next step.
    ///
    /// A value lists the operations that were recently applied to it. Operations with ballots up to `since` may be missing from
    /// that list. Pass [`super::operations::RecentOperations::since`], or `View::floor` if the register is empty.
    pub fn decide(&mut self, decision: Decision, since: Ballot) -> Step {
        let Some(view) = self.view() else {
            return Step::Wait;
        };
        let is_settled = view.is_settled;
        let accepted = view.accepted;
        invariant!(
            accepted < self.ballot,
            "the attempt at {:?} builds on a value at {accepted:?}",
            self.ballot
        );

        if let Some(first) = self.first_accept {
            // A value lists only its most recent operations. If that list does not reach back to our first Accept, we cannot tell
            // whether our operation was applied.
            if decision != Decision::AlreadyDone && since >= first {
                return self.done(Outcome::Unknown);
            }
        }

        // If `pass_over` skipped a value, always write. Otherwise the skipped value would keep the highest ballot, and a later
        // attempt would find it again.
        let is_settled = is_settled && self.passed_over.is_none();
        let needs_no_write = is_settled && self.first_accept.is_none();
        match decision {
            Decision::Write => {
                let outcome = Outcome::Written(self.ballot);
                self.first_accept.get_or_insert(self.ballot);
                self.accept(Value::New, outcome)
            }
            Decision::AlreadyDone if needs_no_write => self.done(Outcome::AlreadyDone),
            Decision::AlreadyDone => self.accept(Value::Same, Outcome::AlreadyDone),
            Decision::Refuse if needs_no_write => self.done(Outcome::Refused),
            Decision::Refuse => self.accept(Value::Same, Outcome::Refused),
            Decision::Settle if is_settled => self.done(Outcome::Settled(accepted)),
            Decision::Settle | Decision::Rewrite => {
                let outcome = Outcome::Settled(self.ballot);
                self.accept(Value::Same, outcome)
            }
        }
    }

    /// Abandons the attempt, and returns the step that asks for a retry. Call this if the value for the Accept cannot be built,
    /// for example because its body is unavailable.
    pub fn abandon(&mut self) -> Step {
        self.phase = Phase::Idle;
        Step::Retry {
            past: self.past(),
            why: self.refusal,
        }
    }

    /// Handles a member's answer to the Accept.
    pub fn on_accepted(&mut self, from: Replica, reply: Result<(), Refusal>) -> Step {
        let Phase::Accepting(_, outcome) = self.phase else {
            return Step::Wait;
        };
        let is_yes = reply.is_ok();
        if let Err(refusal) = reply {
            self.note(from, refusal);
        }
        match self.tally.record(from, is_yes) {
            Verdict::Reached => self.done(outcome),
            verdict => self.after(verdict),
        }
    }

    /// Ends the operation after its deadline has passed.
    ///
    /// Returns `Outcome::Unknown` if the operation's value was sent in an Accept, and so may still take effect. Otherwise nothing
    /// was or will be applied, and the result is `Err` with the refusal, if there was one.
    pub fn give_up(&mut self) -> Result<Outcome, Option<Refusal>> {
        self.phase = Phase::Done;
        match self.first_accept {
            Some(_) => Ok(Outcome::Unknown),
            None => Err(self.refusal),
        }
    }

    /// Returns the members that have not acknowledged the Accept so far. The caller notes them (as hints), so that the write is
    /// delivered to them later.
    pub fn missing(&self) -> Vec<Replica> {
        self.rule
            .members()
            .into_iter()
            .filter(|replica| !self.tally.yes().contains(replica))
            .collect()
    }

    fn accept(&mut self, value: Value, outcome: Outcome) -> Step {
        let has_promised = |replica| self.promises.iter().any(|(from, _)| *from == replica);
        invariant!(
            self.rule.holds(has_promised),
            "an Accept at {:?} lacks the promises of a majority",
            self.ballot
        );

        self.phase = Phase::Accepting(value, outcome);
        self.tally = Tally::new(self.rule.clone());
        Step::SendAccept(value)
    }

    fn done(&mut self, outcome: Outcome) -> Step {
        self.phase = Phase::Done;
        Step::Done(outcome)
    }

    fn note_past(&mut self, from: Replica, past: Ballot) {
        match self.pasts.iter_mut().find(|(known, _)| *known == from) {
            Some((_, known)) => *known = past.max(*known),
            None => self.pasts.push((from, past)),
        }
    }

    /// Returns the lowest ballot that the next attempt must exceed to satisfy a majority. During a move, both the old and the new
    /// members need such a majority. Returns `None` if too few have answered.
    ///
    /// The remaining replicas are ignored on purpose. A replica may ask for a very high ballot after a restart, or if its clock
    /// is fast. That must not hold up the others.
    pub fn asked(&self) -> Option<Ballot> {
        let mut wanted: Vec<Ballot> = self.pasts.iter().map(|(_, past)| *past).collect();
        wanted.sort_unstable();
        let passes = |ballot: &Ballot| {
            let is_past = |replica: Replica| {
                self.pasts
                    .iter()
                    .any(|(from, past)| *from == replica && past <= ballot)
            };
            self.rule.holds(is_past)
        };
        wanted.iter().copied().find(passes)
    }

    /// Returns the ballot that the next attempt must exceed in order to satisfy a majority.
    ///
    /// If fewer than a majority answered, returns the highest ballot that any member asked for.
    fn past(&self) -> Ballot {
        let wanted = self.pasts.iter().map(|(_, past)| *past);
        let asked = self.asked().or_else(|| wanted.max());
        asked.unwrap_or(self.ballot).max(self.ballot)
    }

    /// Abandons the attempt, because replicas refused a write that had to precede the Accept. An example is the write that saves
    /// the previous object version.
    ///
    /// Such a write uses the attempt's ballot. So the next attempt's ballot must be high enough to overcome `refusals`.
    pub fn refuse_row(&mut self, refusals: Vec<(Replica, Refusal)>) -> Step {
        for (from, refusal) in refusals {
            self.note(from, refusal);
        }
        self.abandon()
    }

    fn note(&mut self, from: Replica, refusal: Refusal) {
        self.note_past(from, refusal.past.max(refusal.floor));
        let rank = |refusal: &Refusal| match refusal.reason {
            Reason::Epoch => 7,
            Reason::Generation => 6,
            Reason::Bound => 5,
            Reason::Locked => 4,
            Reason::ClockAhead => 3,
            Reason::Floor => 2,
            Reason::Horizon => 1,
            Reason::Promised => 0,
        };
        let newer = self.refusal.as_ref().is_none_or(|known| {
            (rank(&refusal), refusal.epoch, refusal.generation)
                > (rank(known), known.epoch, known.generation)
        });
        if newer {
            self.refusal = Some(refusal);
        }
    }

    fn after(&mut self, verdict: Verdict) -> Step {
        if verdict != Verdict::Impossible || self.may_learn_more() {
            return Step::Wait;
        }
        self.abandon()
    }

    /// Whether a failed attempt should wait for more replies before it retries. If the ballot was too low, the replies tell how
    /// high the next ballot must be.
    ///
    /// A retry may use a ballot far ahead of the clock only if a majority is known to require that
    /// (docs/internals/design/clocks.md).
    ///
    /// Suppose that one of three members is unreachable, and a second requires such a ballot. The attempt has failed, but one
    /// reply is not a majority. If the proposer never waited for the third member, every retry would take its ballot from the
    /// clock, and be refused again.
    fn may_learn_more(&self) -> bool {
        let is_too_low = self.refusal.is_some_and(|why| {
            matches!(
                why.reason,
                Reason::Promised | Reason::Horizon | Reason::Floor
            )
        });
        let may_answer = |replica: Replica| {
            !self.tally.has_heard(replica) || self.pasts.iter().any(|(from, _)| *from == replica)
        };
        is_too_low && self.asked().is_none() && self.rule.holds(may_answer)
    }
}

#[cfg(test)]
mod tests;
