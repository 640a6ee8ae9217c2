//! Handles the Paxos requests Prepare and Accept, and reads, for one key (register) on one disk.

use super::slots::AcceptOutcome;
use super::{DiskReplica, node_error};
use ringfort_engine::{
    Commit, DeleteRoom, EngineError, FoundRow, Mutation, Permit, RowLookup, StoredRow,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::invariant;
use ringfort_ring::level::Level;
use ringfort_ring::register::acceptor::{self, Accepting, Claim, Guard};
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_types::form::level_of;
use ringfort_types::id::{Payload, RowKey};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::glance::overrides_rows;
use ringfort_wire::message::{
    AcceptReply, AcceptRequest, PrepareReply, PrepareRequest, ReadReply, ReadRequest,
};
use ringfort_wire::unstoppable::Unstoppable;
use std::time::Duration;
use tokio::sync::futures::OwnedNotified;
use tokio::sync::watch;

/// How long a competing Prepare is delayed after a promise, in milliseconds. This is about the time that the first writer needs
/// for its Accept. Without the delay, two writers could abort each other forever.
const HOLD_MS: u64 = 20;

impl DiskReplica {
    /// Handles a Prepare: promises to refuse lower ballots for the key, and returns the key's durable value.
    pub(crate) async fn prepare(&self, request: PrepareRequest) -> Result<PrepareReply, NodeError> {
        let key = &request.key;
        let claim = &request.claim;
        self.adopt_generation(key.bucket, claim.generation).await?;

        let mut may_hold = true;
        let mut place = None;
        loop {
            self.wait_while_closed(request.partition).await?;
            let found = self.find_row(key).await?;
            // A disk that has stopped accepting writes must not promise either. A promise reports the key's latest value, and
            // this disk cannot know that: a write whose fsync failed may reappear after a restart.
            self.inner.engine.check_writes().map_err(node_error)?;

            let now_ms = self.inner.environment.now_ms();
            let wait = {
                let mut shard = self.inner.slots.lock(key);
                // Hold this lock until the promise is given, so that the partition's members cannot change in between.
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
                    // A new value for this key is being written, so wait for the outcome. The reply must include that value, but
                    // may do so only once it is durable.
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
                    self.assert_may_vote(key, claim, &guard, durable);
                    invariant!(
                        claim.ballot.time <= self.promised_up_to(),
                        "a promise must lie within the durable horizon: {claim:?}"
                    );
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

            // The locks are released while waiting, so the next iteration checks everything again.
            match wait {
                Wait::Fate(mut fate) => {
                    // The sender always sends an outcome before it is dropped. If it ever does not, fail instead of looping
                    // forever.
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

    /// Notes that the writer with `ballot` will send no Accept, so that competing Prepares for the key need not wait for one. The
    /// promise to refuse lower ballots stays in force.
    pub(crate) fn withdraw(&self, key: &RowKey, ballot: Ballot) {
        self.inner.slots.lock(key).withdraw(key, ballot);
    }

    /// Accepts a value, and acknowledges it once it is fsynced.
    ///
    /// On a full disk, a deletion waits a little for compaction to free its room. Clients do not retry single keys of a bulk delete.
    pub(crate) async fn accept(
        &self,
        request: AcceptRequest,
        body: Payload,
    ) -> Result<AcceptReply, NodeError> {
        const PAUSE: Duration = Duration::from_millis(50);
        const PAUSES_MAX: u32 = 40;
        if self.is_full() && (body.is_empty() || overrides_rows(&request.state)) {
            let mut had_room = false;
            for _ in 0..PAUSES_MAX {
                let reply = self.accept_now(request.clone(), body.clone()).await;
                let is_refused = matches!(&reply, Err(error) if error.code == NodeErrorCode::Full);
                let room = self.engine().delete_room();
                // Compaction may have ended just after the refusal. A second refusal in spite of room has another cause.
                let has_room = room == DeleteRoom::Enough;
                if !is_refused || room == DeleteRoom::Spent || (has_room && had_room) {
                    return reply;
                }
                had_room = has_room;
                if !has_room {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        self.accept_now(request, body).await
    }

    async fn accept_now(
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
        // A full disk refuses new writes that need space, but lets repairs through. Only a new write has a `born` time.
        if claim.born.is_some()
            && AcceptRequest::takes_room(key, state.len(), body.len())
            && self.inner.engine.is_full()
        {
            return Err(node_error(EngineError::Full));
        }

        // Reserve queue space before taking the lock. This keeps abandoned requests from piling up while the disk stalls.
        let bytes = u32::try_from(state.len().saturating_add(body.len())).unwrap_or(u32::MAX);
        let room = self.inner.engine.reserve_row(bytes).await;
        let room = room.map_err(node_error)?;

        let not_before_ms = not_before_ms(key, state);
        let mut fate = loop {
            self.wait_while_closed(*partition).await?;
            let found = self.find_row(key).await?;
            let mut earlier = match self.admit_accept(&request, &body, not_before_ms, &found)? {
                AdmissionOutcome::Answered(reply) => return Ok(reply),
                AdmissionOutcome::Submitted(commit) => {
                    // Look for missing chunks only if `body` is empty. An object whose data is sent inline has no chunks.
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

        // A duplicate of this Accept is already being written, so share its outcome.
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
        // Hold this lock until the record is queued in the log, so that the partition's members cannot change in between.
        let memberships = self.inner.members.memberships();
        let mut guard = self.guard_in(&memberships, request.to, request.partition, key.bucket)?;

        let Some(row) = self.row_now(found) else {
            return Ok(AdmissionOutcome::FindAgain);
        };
        let durable = row.as_ref().map_or(Ballot::ZERO, |row| row.ballot);
        let slot = shard.slot(key, durable);

        // Hold this lock until the record is queued in the log, so that the bucket's generation (settings version) cannot rise in
        // between.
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
            // This cannot happen: a queued Accept is always marked as pending, and the key has stayed locked. Fail rather than
            // guess.
            (Accepting::AlreadyQueued, None) => return Err(unavailable()),
            // Write only one Accept per key at a time, because a key tracks only one as pending. A second would replace the first
            // there. If the second then failed quickly, nothing would be pending, and the next Prepare would overlook the first,
            // which may still become durable.
            (Accepting::Append, Some(earlier)) => return Ok(AdmissionOutcome::Behind(earlier)),
            (Accepting::Append, None) => {}
        }

        // Few values wait, so most Accepts need not decode the stored one.
        let stored = row.filter(|_| not_before_ms > 0);
        let reached_ms = stored.map_or(0, |row| self::not_before_ms(key, &row.state));
        if let Err(refusal) = acceptor::await_time(&slot, &guard, not_before_ms, reached_ms) {
            return Ok(AdmissionOutcome::Answered(AcceptReply::Refused(refusal)));
        }

        self.assert_may_vote(key, claim, &guard, durable);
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

    /// Asserts what must hold whenever this disk promises or accepts a ballot. `durable` is the ballot of the key's stored row.
    fn assert_may_vote(&self, key: &RowKey, claim: &Claim, guard: &Guard, durable: Ballot) {
        invariant!(
            claim.ballot > durable.max(guard.floor),
            "a ballot must exceed the stored row and the floor: {claim:?}, {durable:?}, {guard:?}"
        );
        invariant!(
            claim.ballot.time > self.engine().horizon_found(),
            "a ballot must exceed all promises from before the restart: {claim:?}"
        );
        invariant!(
            claim.generation <= self.engine().generation(key.bucket),
            "a generation must be durable before the disk votes in it: {claim:?}"
        );
    }

    /// Waits until an Accept is durable or has failed, and then wakes the requests that wait for its key.
    async fn decide(
        self,
        request: AcceptRequest,
        may_name_chunks: bool,
        commit: Commit,
        room: Permit,
    ) -> Result<(), EngineError> {
        let done = commit.await;
        drop(room);
        let key = &request.key;
        let ballot = request.claim.ballot;
        self.inner.slots.lock(key).decided(key, ballot, &done);
        if done.is_ok() && may_name_chunks {
            self.note_chunks(request.partition, key, &request.state);
        }
        if done.is_ok() && key.bucket.is_feed_log() {
            self.inner.log_changes.note(key.bucket);
        }
        if !self.inner.horizon.is_up_to_date(ballot.time) {
            tokio::spawn(self.cover_accepted(ballot));
        }
        done
    }

    /// Raises the disk's horizon after an Accept, in the background. The horizon is the disk's stored time limit on promises. One
    /// disk write per second is enough for all Accepts.
    ///
    /// The cluster detects a rolled-back disk by a horizon that is lower than one it reported earlier. That works only if the
    /// horizon keeps rising as data is written. Most writes raise it with their promise, but repairs may come without a promise.
    async fn cover_accepted(self, ballot: Ballot) {
        if let Err(error) = self.inner.horizon.raise_after_accept(ballot.time).await {
            tracing::warn!(%error, "cannot raise the promise horizon above what was accepted");
        }
    }

    /// Returns the key's durable value and its ballot, with the inline body if the request asks for it.
    pub(crate) async fn read(
        &self,
        request: ReadRequest,
    ) -> Result<(ReadReply, Payload), NodeError> {
        let key = &request.key;
        self.adopt_generation(key.bucket, request.generation)
            .await?;
        // The loop below retries if compaction moves the body between the lookup and the read.
        self.wait_while_closed(request.partition).await?;

        // The search for an intact copy of a damaged value also asks disks that do not vote. No quorum counts that answer.
        let is_vote = request.to.joined != ANY_EPOCH;
        for _ in 0..3 {
            let guard = is_vote.then(|| self.guard(request.to, request.partition, key.bucket));
            let guard = guard.transpose()?;
            let row = self.engine().look_up(|engine| engine.row(key));
            let row = row.await.map_err(node_error)?;
            let durable = row.as_ref().map_or(Ballot::ZERO, |row| row.ballot);
            let slot = acceptor::Slot {
                promised: durable,
                accepted: durable,
                durable,
            };
            if let Some(guard) = guard
                && let Err(refusal) =
                    acceptor::admit(&slot, &guard, request.epoch, request.generation)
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

            let body = if request.wants_body && !is_lost(&row.state) {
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
                    // Only the inline body is damaged, so reply with the row alone, which still counts towards the reader's
                    // majority. The row's state records the body's length, so the reader notices that the body is missing.
                    if self.is_new_damage(row.ballot) {
                        tracing::error!(%error, "an inline body is damaged; reading it from another replica");
                    }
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

    /// Looks up a key's row. This may wait for the disk, so call it before taking a lock. The result may be stale by the time the
    /// lock is held, so pass it to `row_now` then.
    async fn find_row(&self, key: &RowKey) -> Result<FoundRow, NodeError> {
        let found = self.engine().look_up(|engine| engine.find_row(key));
        found.await.map_err(node_error)
    }

    /// Brings `found`, an earlier lookup of a key's row, up to date. This uses only memory, so it may be called under a lock.
    ///
    /// Returns `Some(None)` if the key has no row. Returns `None` if `found` is too old, and the caller must repeat the lookup.
    pub(super) fn row_now(&self, found: &FoundRow) -> Option<Option<StoredRow>> {
        match self.inner.engine.row_now(found) {
            RowLookup::Is(row) => Some(row),
            RowLookup::Unknown => None,
        }
    }

    /// Whether the damaged body at this ballot has not been logged yet.
    fn is_new_damage(&self, ballot: Ballot) -> bool {
        const REMEMBERED_MAX: usize = 10_000;
        let mut logged = self.inner.logged_damage.lock();
        if logged.len() >= REMEMBERED_MAX {
            logged.clear();
        }
        logged.insert(ballot)
    }

    async fn body(&self, row: &StoredRow) -> Result<Payload, EngineError> {
        self.inner.engine.body(row).await
    }
}

/// What happens to an Accept request after it has been checked.
enum AdmissionOutcome {
    Answered(AcceptReply),
    /// The Accept's record is queued in the log. The caller must pass the commit to [`DiskReplica::decide`], which unblocks the
    /// key.
    Submitted(Commit),
    /// The same Accept arrived earlier, and is being written.
    OnItsWay(watch::Receiver<AcceptOutcome>),
    /// Another Accept of the same key is being written. Try again when it has finished.
    Behind(watch::Receiver<AcceptOutcome>),
    /// The earlier lookup of the key's row may be stale. Repeat the lookup, and try again.
    FindAgain,
}

enum Wait {
    Fate(watch::Receiver<AcceptOutcome>),
    /// Wait for a competing writer to finish. The number is the longest time to wait, in milliseconds.
    Rival(OwnedNotified, u64),
    Horizon,
}

/// Returns the earliest time at which `state` may be accepted, or 0 for any time. For example, a state that deletes a locked
/// object version must not be accepted before the lock has expired.
///
/// States in the oldest format cannot hold this time, so they are not decoded.
fn not_before_ms(key: &RowKey, state: &[u8]) -> u64 {
    let may_name = key.part.is_none() && level_of(state).is_some_and(|level| level > Level::FIRST);
    let state = may_name.then(|| KeyState::decode(state).ok()).flatten();
    state.map_or(0, |state| state.not_before_ms())
}

fn unavailable() -> NodeError {
    NodeError::new(NodeErrorCode::Unavailable, "the disk is stopping")
}
