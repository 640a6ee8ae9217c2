//! Prepare, Accept and Read of one register on one disk.

use super::slots::AcceptOutcome;
use super::{DiskReplica, node_error};
use ringfort_engine::{Commit, EngineError, FoundRow, Mutation, Permit, RowLookup, StoredRow};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::level::Level;
use ringfort_ring::register::acceptor::{self, Accepting};
use ringfort_types::form::level_of;
use ringfort_types::id::{Payload, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    AcceptReply, AcceptRequest, PrepareReply, PrepareRequest, ReadReply, ReadRequest,
};
use ringfort_wire::unstoppable::Unstoppable;
use std::time::Duration;
use tokio::sync::futures::OwnedNotified;
use tokio::sync::watch;

/// How long a competing Prepare is held while a promise awaits its Accept, in milliseconds: about as long as an Accept takes.
/// This keeps two proposers from preempting each other forever.
const HOLD_MS: u64 = 20;

impl DiskReplica {
    /// Promises a ballot, and returns what is durably accepted.
    pub(crate) async fn prepare(&self, request: PrepareRequest) -> Result<PrepareReply, NodeError> {
        let key = &request.key;
        let claim = &request.claim;
        self.adopt_generation(key.bucket, claim.generation).await?;
        let (mut may_hold, mut place) = (true, None);
        loop {
            self.inner.members.settled(request.partition).await?;
            let found = self.find_row(key).await?;
            // A disk that is closed for writes makes no promises: the next start may still find an Accept whose fsync failed, and
            // a promise given in between would have hidden it.
            self.inner.engine.check_writes().map_err(node_error)?;
            let now_ms = self.inner.environment.now_ms();
            let wait = {
                let mut shard = self.inner.slots.lock(key);
                // Held until the promise is given, so that none is given in an epoch that has ended.
                let memberships = self.inner.members.memberships();
                let guard =
                    self.guard_in(&memberships, request.to, request.partition, key.bucket)?;
                let Some(row) = self.row_now(&found) else {
                    continue;
                };
                let durable = row.as_ref().map_or(Ballot::ZERO, |row| row.ballot);
                let slot = shard.slot(key, durable);
                if let Err(refusal) = acceptor::prepare(&slot, &guard, claim) {
                    return Ok(PrepareReply::Refused(refusal));
                }
                let wait = if let Some(fate) = shard.pending(key) {
                    // Wait for the pending Accept: it must be neither hidden nor reported before it is durable.
                    Wait::Fate(fate)
                } else if let Some((changed, left_ms)) = may_hold
                    .then(|| shard.awaited(key, durable, now_ms, HOLD_MS))
                    .flatten()
                {
                    Wait::Rival(changed, left_ms)
                } else if may_hold && let Some(left) = self.inner.lines.ahead_of(key, claim.ballot)
                {
                    Wait::Rival(left, HOLD_MS)
                } else if !self.inner.horizon.covers(claim.ballot.time) {
                    Wait::Horizon
                } else {
                    shard.promise(key, claim.ballot, now_ms);
                    return Ok(PrepareReply::Promised {
                        accepted: durable,
                        state: row.map(|row| row.state),
                        floor: guard.floor,
                        is_full: self.inner.engine.is_full(),
                    });
                };
                place.get_or_insert_with(|| self.inner.lines.join(key, claim.ballot));
                wait
            };
            match wait {
                Wait::Fate(mut fate) => {
                    // The sender always sends before it is dropped. If it did not, retrying could spin.
                    if fate.wait_for(Option::is_some).await.is_err() {
                        return Err(unavailable());
                    }
                }
                Wait::Rival(changed, left_ms) => {
                    let hold = Duration::from_millis(left_ms);
                    may_hold = tokio::time::timeout(hold, changed).await.is_ok();
                }
                Wait::Horizon => self
                    .inner
                    .horizon
                    .cover(claim.ballot.time)
                    .await
                    .map_err(node_error)?,
            }
        }
    }

    /// Lets the next Prepare proceed, because this ballot's round has ended without an Accept. The promise stays.
    pub(crate) fn withdraw(&self, key: &RowKey, ballot: Ballot) {
        self.inner.slots.lock(key).withdraw(key, ballot);
    }

    /// Accepts a value, and acknowledges it once it is fsynced.
    pub(crate) async fn accept(
        &self,
        request: AcceptRequest,
        body: Payload,
    ) -> Result<AcceptReply, NodeError> {
        let AcceptRequest {
            partition,
            key,
            claim,
            state,
            ..
        } = &request;
        self.adopt_generation(key.bucket, claim.generation).await?;
        // Identity rounds and replays are repairs, so they proceed even on a full disk.
        if claim.born.is_some()
            && AcceptRequest::takes_room(key, state.len(), body.len())
            && self.inner.engine.is_full()
        {
            return Err(node_error(EngineError::Full));
        }
        // Reserve before taking the lock: while the disk stalls, requests that their senders abandon must not pile up in the
        // queue.
        let bytes = u32::try_from(state.len().saturating_add(body.len())).unwrap_or(u32::MAX);
        let room = self.inner.engine.reserve_row(bytes).await;
        let room = room.map_err(node_error)?;
        let not_before_ms = not_before_ms(key, state);
        let mut fate = loop {
            self.inner.members.settled(*partition).await?;
            let found = self.find_row(key).await?;
            let mut earlier = match self.admit_accept(&request, &body, not_before_ms, &found)? {
                AdmissionOutcome::Answered(reply) => return Ok(reply),
                AdmissionOutcome::Submitted(commit) => {
                    // An inline body is the whole body, so there are no chunks to look for.
                    let deciding = self.clone().decide(request, body.is_empty(), commit, room);
                    // Runs to completion even if the caller goes away.
                    let deciding = Unstoppable::new(Box::pin(deciding));
                    deciding.await.map_err(node_error)?;
                    return Ok(AcceptReply::Accepted);
                }
                AdmissionOutcome::OnItsWay(fate) => break fate,
                AdmissionOutcome::FindAgain => continue,
                AdmissionOutcome::Behind(earlier) => earlier,
            };
            if earlier.wait_for(Option::is_some).await.is_err() {
                return Err(unavailable());
            }
        };
        let done = fate.wait_for(Option::is_some).await;
        match done.ok().and_then(|fate| fate.clone()) {
            Some(Ok(())) => Ok(AcceptReply::Accepted),
            Some(Err(error)) => Err(node_error(error)),
            None => Err(unavailable()),
        }
    }

    /// Checks an Accept, and queues its record in the log if it needs one.
    fn admit_accept(
        &self,
        request: &AcceptRequest,
        body: &Payload,
        not_before_ms: u64,
        found: &FoundRow,
    ) -> Result<AdmissionOutcome, NodeError> {
        let AcceptRequest { key, claim, .. } = request;
        let mut shard = self.inner.slots.lock(key);
        // Held, like the generation below, until the record has its place in the log.
        let memberships = self.inner.members.memberships();
        let mut guard = self.guard_in(&memberships, request.to, request.partition, key.bucket)?;
        let Some(row) = self.row_now(found) else {
            return Ok(AdmissionOutcome::FindAgain);
        };
        let durable = row.map_or(Ballot::ZERO, |row| row.ballot);
        let slot = shard.slot(key, durable);
        // Held until the record has its place in the log, so that no generation rises in between.
        let admission = self.inner.generations.admission();
        guard.generation = admission.held(&self.inner.engine, key.bucket);
        let accepting = match acceptor::accept(&slot, &guard, claim) {
            Err(refusal) => return Ok(AdmissionOutcome::Answered(AcceptReply::Refused(refusal))),
            Ok(accepting) => accepting,
        };
        match (accepting, shard.pending(key)) {
            (Accepting::AlreadyDurable, _) => {
                return Ok(AdmissionOutcome::Answered(AcceptReply::Accepted));
            }
            (Accepting::AlreadyQueued, Some(fate)) => return Ok(AdmissionOutcome::OnItsWay(fate)),
            // Impossible, because both values were read under the same lock. Fail rather than guess.
            (Accepting::AlreadyQueued, None) => return Err(unavailable()),
            // One at a time: the later Accept could fail first, and the next Prepare would then miss the earlier one.
            (Accepting::Append, Some(earlier)) => return Ok(AdmissionOutcome::Behind(earlier)),
            (Accepting::Append, None) => {}
        }
        if let Err(refusal) = acceptor::await_time(&slot, &guard, not_before_ms) {
            return Ok(AdmissionOutcome::Answered(AcceptReply::Refused(refusal)));
        }
        let commit = self.inner.engine.submit_in_group(Mutation::Row {
            partition: request.partition,
            epoch: claim.epoch,
            key: key.clone(),
            ballot: claim.ballot,
            state: request.state.clone(),
            body: body.clone(),
        });
        shard.accepting(key, claim.ballot, guard.now_ms);
        Ok(AdmissionOutcome::Submitted(commit))
    }

    /// Waits for an Accept's commit, and reports the result to the register.
    async fn decide(
        self,
        request: AcceptRequest,
        may_name_chunks: bool,
        commit: Commit,
        room: Permit,
    ) -> Result<(), EngineError> {
        let done = commit.await;
        drop(room);
        let (key, ballot) = (&request.key, request.claim.ballot);
        self.inner.slots.lock(key).decided(key, ballot, &done);
        if done.is_ok() && may_name_chunks {
            self.note_chunks(request.partition, key, &request.state);
        }
        if done.is_ok() && key.bucket.is_feed_log() {
            self.inner.log_changes.note(key.bucket);
        }
        if !self.inner.horizon.has_shown_life(ballot.time) {
            tokio::spawn(self.cover_accepted(ballot));
        }
        done
    }

    /// Raises the horizon above a ballot that was accepted, even without a promise or as a replay of an old value, because an old
    /// copy of this disk is recognised by its horizon. Runs in the background; one write per second covers all Accepts.
    async fn cover_accepted(self, ballot: Ballot) {
        if let Err(error) = self.inner.horizon.show_life(ballot.time).await {
            tracing::warn!(%error, "cannot raise the promise horizon above what was accepted");
        }
    }

    /// Returns what is durably accepted.
    pub(crate) async fn read(
        &self,
        request: ReadRequest,
    ) -> Result<(ReadReply, Payload), NodeError> {
        let key = &request.key;
        self.adopt_generation(key.bucket, request.generation)
            .await?;
        // The loop below retries if compaction moves the body between the lookup and the read.
        self.inner.members.settled(request.partition).await?;
        for _ in 0..3 {
            let guard = self.guard(request.to, request.partition, key.bucket)?;
            let row = self.engine().look_up(|engine| engine.row(key));
            let row = row.await.map_err(node_error)?;
            let durable = row.as_ref().map_or(Ballot::ZERO, |row| row.ballot);
            let slot = acceptor::Slot {
                promised: durable,
                accepted: durable,
                durable,
            };
            if let Err(refusal) = acceptor::admit(&slot, &guard, request.epoch, request.generation)
            {
                return Ok((ReadReply::Refused(refusal), Payload::new()));
            }
            let Some(row) = row else {
                let empty = ReadReply::Row {
                    accepted: Ballot::ZERO,
                    state: None,
                };
                return Ok((empty, Payload::new()));
            };
            let body = if request.wants_body {
                self.body(&row).await
            } else {
                Ok(Payload::new())
            };
            match body {
                Ok(body) => {
                    let reply = ReadReply::Row {
                        accepted: row.ballot,
                        state: Some(row.state),
                    };
                    return Ok((reply, body));
                }
                Err(error @ EngineError::Corrupt { .. }) => {
                    // The row itself is intact and counts. A caller that wants the body sees that its length does not match the
                    // state.
                    tracing::error!(%error, "an inline body is damaged; reading it from another replica");
                    let reply = ReadReply::Row {
                        accepted: row.ballot,
                        state: Some(row.state),
                    };
                    return Ok((reply, Payload::new()));
                }
                Err(_) => {}
            }
        }
        Err(unavailable())
    }

    /// Looks up a register's row. Call it before taking a lock, because it may wait for the disk.
    async fn find_row(&self, key: &RowKey) -> Result<FoundRow, NodeError> {
        let found = self.engine().look_up(|engine| engine.find_row(key));
        found.await.map_err(node_error)
    }

    /// The found row as it is now, without waiting; `None` if it must be looked up again.
    pub(super) fn row_now(&self, found: &FoundRow) -> Option<Option<StoredRow>> {
        match self.inner.engine.row_now(found) {
            RowLookup::Is(row) => Some(row),
            RowLookup::Unknown => None,
        }
    }

    async fn body(&self, row: &StoredRow) -> Result<Payload, EngineError> {
        self.inner.engine.body(row).await
    }
}

/// The outcome of admitting an Accept.
enum AdmissionOutcome {
    Answered(AcceptReply),
    /// Its record has its place in the log, and the register waits for [`DiskReplica::decide`].
    Submitted(Commit),
    /// The same Accept arrived earlier, and is being written.
    OnItsWay(watch::Receiver<AcceptOutcome>),
    /// Another Accept of the register is being written, and must be decided first.
    Behind(watch::Receiver<AcceptOutcome>),
    /// The row may have changed since it was looked up.
    FindAgain,
}

enum Wait {
    Fate(watch::Receiver<AcceptOutcome>),
    /// For another proposer, at most this many milliseconds.
    Rival(OwnedNotified, u64),
    Horizon,
}

/// The time before which a value must not be accepted. Only states that need a feature level above 0 can have one.
fn not_before_ms(key: &RowKey, state: &[u8]) -> u64 {
    let may_name = key.part.is_none() && level_of(state).is_some_and(|level| level > Level::FIRST);
    let state = may_name.then(|| KeyState::decode(state).ok()).flatten();
    state.map_or(0, |state| state.not_before_ms())
}

fn unavailable() -> NodeError {
    NodeError::new(NodeErrorCode::Unavailable, "the disk is stopping")
}
