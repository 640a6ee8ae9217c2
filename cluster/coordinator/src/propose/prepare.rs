//! The first phase of a Paxos attempt: sends the Prepare, and collects the replicas' promises. If no Accept will follow, tells
//! the replicas not to wait for one.

use super::outcome::Reachability;
use super::{Proposal, STRAGGLER};
use crate::RegisterState;
use crate::fanout::Answers;
use bytes::Bytes;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_ring::register::proposer::{Promise, Step, View};
use ringfort_wire::message::{PrepareBoundRequest, PrepareReply, PrepareRequest, WithdrawRequest};
use ringfort_wire::transport::Lane;
use tokio::time::{Instant, timeout_at};

impl<S: RegisterState> Proposal<'_, S> {
    /// Sends the Prepare, and feeds the answers to the proposer until it knows the next step.
    pub(super) async fn prepare(&mut self, reached: &mut Reachability) -> Step {
        let claim = self.claim(self.identity.is_none());
        let partition = self.place.partition;
        let key = self.row.clone();
        let request = move |to| PrepareRequest {
            to,
            partition,
            key: key.clone(),
            claim,
        };
        let mut answers = match self.bound {
            None => {
                // Ask all replicas, not just a majority, on a retry or when writing the existing value again. Both need to know
                // what every replica holds.
                let needs_all = self.identity.is_some() || self.retries > 0;
                let (recipients, count) = self.coordinator.choose(&self.place, needs_all);
                self.coordinator.fan_out_first(recipients, count, request)
            }
            Some(bound) => self
                .coordinator
                .fan_out(Lane::Repair, &self.place.recipients(), |to| {
                    let prepare = request(to);
                    (PrepareBoundRequest { prepare, bound }, Bytes::new())
                }),
        };

        let mut deadline = self.attempt_deadline();
        let mut split = self.split();
        let mut is_too_low = false;
        loop {
            // A replica has refused our ballot as too low, and we already know how high a majority needs it to be. Retrying with
            // a higher ballot is quicker than waiting for a silent replica.
            if is_too_low && self.proposer.asked().is_some() {
                deadline = deadline.min(Instant::now() + STRAGGLER);
            }
            let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await else {
                return self.proposer.abandon();
            };

            let step = match reply {
                Ok((reply, _)) => match self.take_promise(from, reply) {
                    Ok(promise) => {
                        deadline = split.note(None, Instant::now(), deadline);
                        self.proposer.on_promise(from, Ok(promise))
                    }
                    Err(refusal) => {
                        deadline = split.note(Some(&refusal), Instant::now(), deadline);
                        is_too_low |= matches!(refusal.reason, Reason::Horizon | Reason::Floor);
                        // Another writer got its promise first. Retrying is quicker than waiting for a silent replica.
                        if refusal.reason == Reason::Promised
                            && self.retries == 0
                            && self.identity.is_none()
                        {
                            deadline = deadline.min(Instant::now() + STRAGGLER);
                        }
                        self.proposer.on_promise(from, Err(refusal))
                    }
                },
                Err(error) => {
                    reached.note(from, &error);
                    self.proposer.on_unreachable(from)
                }
            };

            if step == Step::Decide {
                if self.identity.is_none() && !self.full.is_empty() {
                    self.await_full_disk_reports(&mut answers).await;
                }
                self.late = Some(answers);
                return step;
            }
            if step != Step::Wait {
                return step;
            }
        }
    }

    /// Waits briefly for the remaining promises, to learn which disks are full. Called once any promise has reported a full disk.
    ///
    /// If too few disks have room, we can then refuse the write before sending its Accept. Only at that point is it certain that
    /// nothing was written.
    async fn await_full_disk_reports(&mut self, answers: &mut Answers<PrepareReply>) {
        let deadline = Instant::now() + STRAGGLER;
        while let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await {
            if let Ok((reply, _)) = reply {
                self.note_late(from, reply);
            }
        }
    }

    /// Extracts the promise from an answer to the Prepare, and records whether the replica's disk is full.
    fn take_promise(
        &mut self,
        from: Replica,
        reply: PrepareReply,
    ) -> Result<Promise<Bytes>, Refusal> {
        match reply {
            PrepareReply::Promised {
                accepted,
                state,
                floor,
                is_full,
            } => {
                if is_full {
                    self.full.push(from);
                }
                Ok(Promise {
                    accepted,
                    state,
                    floor,
                })
            }
            PrepareReply::Refused(refusal) => Err(refusal),
        }
    }

    /// Records an answer to the Prepare that came after the majority's. Returns whether it is a promise.
    pub(super) fn note_late(&mut self, from: Replica, reply: PrepareReply) -> bool {
        let Ok(promise) = self.take_promise(from, reply) else {
            return false;
        };
        self.proposer.on_late_promise(from, promise);
        true
    }

    /// Waits briefly for more promises, if we cannot yet tell whether an earlier Accept of this operation was applied.
    ///
    /// Suppose that we retry, and find the register empty. Perhaps our Accept had no effect. Or perhaps it was applied, the key
    /// was then deleted, and the tombstone was purged.
    ///
    /// Each promise reports a *floor*: the ballot up to which the replica may have purged tombstones. Such a tombstone would have
    /// a higher ballot than our Accept, so a floor below our Accept's ballot rules out the purge. A replica that has just joined
    /// starts with a high floor, so we may have to wait for one that has been a member for longer.
    pub(super) async fn await_lower_floor(&mut self) {
        let Some(first) = self.proposer.first_accept() else {
            return;
        };
        let is_enough = |view: View<'_, Bytes>| view.state.is_some() || view.floor < first;
        if !self.proposer.view().is_some_and(is_enough) {
            self.await_late_promises(is_enough).await;
        }
    }

    /// Tells the replicas that no Accept will follow this attempt's Prepare. Otherwise they would wait for that Accept, and delay
    /// the next writer's Prepare.
    pub(super) fn withdraw(&self) {
        let ballot = self.proposer.ballot();
        let request = |to| {
            let key = self.row.clone();
            (WithdrawRequest { to, key, ballot }, Bytes::new())
        };
        // Ignore the responses. A replica that misses this message soon stops waiting for the Accept anyway.
        self.coordinator
            .fan_out(Lane::Metadata, &self.place.recipients(), request);
    }
}
