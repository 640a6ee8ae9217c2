//! Read repair: sends the majority's value to a replica that a read has found to be behind (docs/internals/design/repair.md).
//!
//! A repair first *replays* the value's Accept at its original ballot. If the replica refuses that ballot as too low, the repair
//! writes the same value at a new ballot.
//!
//! Repairs run in the background, and their number is limited. Excess work is left to the next reader.

use super::fanout::Answers;
use super::view::Place;
use super::{BucketRef, Coordinator, ReadError, RegisterState, RepairOutcome, WriteError};
use crate::Loss;
use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::id::Generation;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Reason};
use ringfort_ring::register::reader::{Reader, Reading};
use ringfort_types::id::{BucketId, RowKey};
use ringfort_types::manifest::{KeyState, PartState};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{AcceptReply, AcceptRequest, ReadReply};
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Lane;
use std::collections::HashSet;
use std::time::Duration;
use tracing::debug;

/// How long to wait before repairing a row whose newest write is on only a minority. The write may still be in flight, and finish
/// by itself.
const IN_FLIGHT: Duration = Duration::from_secs(2);
/// How long a repair waits after a replica has refused it. The usual cause is a newer write, which updates the replica anyway.
const NEWER_WRITE: Duration = Duration::from_millis(500);
/// How many rows may wait for a recheck. Any more are left to the next reader.
const RECHECKS_MAX: usize = 1_000;

/// The rows that wait to be checked again shortly. Each row is queued at most once.
#[derive(Default)]
pub(super) struct RecheckQueue {
    rows: Mutex<HashSet<RowKey>>,
}

impl RecheckQueue {
    /// Adds the row. Returns `false` if it is already waiting or the set is full.
    fn begin(&self, row: &RowKey) -> bool {
        let mut rows = self.rows.lock();
        rows.len() < RECHECKS_MAX && rows.insert(row.clone())
    }

    fn end(&self, row: &RowKey) {
        self.rows.lock().remove(row);
    }

    #[cfg(test)]
    pub(super) fn is_waiting(&self, row: &RowKey) -> bool {
        self.rows.lock().contains(row)
    }
}

/// A read on which a majority has agreed, with the replies so far and those still pending. They show which replicas need repair.
pub(super) struct RepairRound {
    pub(super) agreed: Ballot,
    pub(super) highest: Option<Ballot>,
    /// How many replicas have not answered.
    pub(super) unanswered: usize,
    pub(super) reader: Reader,
    pub(super) answers: Answers<ReadReply>,
}

impl RepairRound {
    fn take_in(&mut self, from: Replica, reply: Result<(ReadReply, bytes::Bytes), CallError>) {
        self.unanswered = self.unanswered.saturating_sub(1);
        if let Ok((ReadReply::Row { accepted, .. }, _)) = reply {
            self.highest = self.highest.max(Some(accepted));
            self.reader.on_answer(from, accepted);
        }
    }

    /// Processes the responses that have arrived. Returns `true` if no response is pending, and none shows a need for repair.
    ///
    /// `newcomers` are the disks to which the partition is moving. They are allowed to be behind, because they will copy all rows
    /// anyway. Otherwise every read during the move would trigger a repair.
    fn is_done(&mut self, newcomers: &[Replica]) -> bool {
        while let Some((from, reply)) = self.answers.ready() {
            self.take_in(from, reply);
        }
        let behind = self.reader.behind(self.agreed);
        let all_agree = self.highest <= Some(self.agreed)
            && behind.iter().all(|replica| newcomers.contains(replica));
        self.unanswered == 0 && all_agree
    }
}

/// The ballots that the replicas of a row have reported.
struct Survey {
    reader: Reader,
    highest: Ballot,
    /// The bucket's generation (the version of its settings), if a replica reported a newer one than we sent. The bucket has then
    /// been changed or deleted, and that replica refuses repairs under the old generation.
    newer_generation: Option<Generation>,
}

impl Survey {
    /// The ballot that a majority agrees on, if no replica holds a higher one.
    fn settled_ballot(&self) -> Option<Ballot> {
        match self.reader.reading() {
            Reading::Agreed(agreed) if self.highest <= agreed => Some(agreed),
            _ => None,
        }
    }
}

/// The result of sending a value's original Accept again, to the replicas that missed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplayOutcome {
    /// Every replica that answers has the value now, or a newer write has replaced it.
    Taken,
    /// The value must be written again, at a ballot above the contained one, because a replica refused the original ballot.
    ///
    /// This variant is also used if the value could not be fetched. The contained ballot is then zero.
    Refused(Ballot),
    /// A replica's disk is too full for the value, so a higher ballot would not help.
    NoRoom,
}

impl Coordinator {
    /// After a read has found a majority, waits in the background for the remaining replicas, and repairs those that are behind.
    pub(super) fn repair_later(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        mut round: RepairRound,
    ) {
        let agreed = round.agreed;
        let newcomers = place.rule.newcomers();
        if round.is_done(&newcomers) {
            return;
        }
        let Ok(permit) = self.inner.repairs.clone().try_acquire_owned() else {
            return;
        };

        let coordinator = self.clone();
        let row = row.clone();
        let place = place.clone();
        spawn_boxed(async move {
            let permit = permit;
            while let Some((from, reply)) = round.answers.next().await {
                round.take_in(from, reply);
            }
            if round.highest > Some(agreed) {
                // A replica is ahead, usually because a write is in flight. Check again later: if that write was interrupted, it
                // must be decided soon instead of surfacing weeks later.
                drop(permit);
                coordinator.recheck_later(bucket, &row);
                return;
            }
            if !round.is_done(&newcomers) {
                coordinator
                    .mend(bucket, &row, &place, agreed, &round.reader)
                    .await;
            }
        });
    }

    /// Schedules a background check of the row, late enough for a write in flight to finish. If only a minority has that write by
    /// then, the check makes the replicas agree on one value.
    pub(super) fn recheck_later(&self, bucket: BucketRef, row: &RowKey) {
        if !self.inner.rechecks.begin(row) {
            return;
        }
        let coordinator = self.clone();
        let row = row.clone();
        spawn_boxed(async move {
            let before = coordinator.survey(bucket, &row).await.map(|(_, now)| now);
            tokio::time::sleep(IN_FLIGHT).await;
            // Keep the row in `rechecks` until this task has a permit. Otherwise nothing would bound the number of waiting tasks.
            // Acquiring fails only when the process exits.
            let permit = coordinator.inner.repairs.clone().acquire_owned().await;
            coordinator.inner.rechecks.end(&row);
            let Ok(_permit) = permit else { return };

            let Some((_, now)) = coordinator.survey(bucket, &row).await else {
                return;
            };
            // If the highest ballot has changed, a newer write is in flight.
            let has_moved = before.is_some_and(|before| before.highest != now.highest);
            if has_moved || now.newer_generation.is_some() || now.settled_ballot().is_some() {
                return;
            }
            if let Err(error) = coordinator.rewrite(bucket, &row, true).await {
                debug!(%error, "cannot settle an undecided write yet; the next read tries again");
            }
        });
    }

    /// Repairs a replica that cannot read a row's inline body, by writing the row again at a new ballot in the background.
    /// Resending the original Accept would not help, because the replica already has that ballot.
    pub(super) fn rewrite_later(&self, bucket: BucketRef, row: &RowKey) {
        let Ok(permit) = self.inner.repairs.clone().try_acquire_owned() else {
            return;
        };
        if !self.inner.rechecks.begin(row) {
            return;
        }
        let coordinator = self.clone();
        let row = row.clone();
        spawn_boxed(async move {
            if let Err(error) = coordinator.rewrite(bucket, &row, true).await {
                debug!(%error, "cannot replace a damaged body yet; the next read tries again");
            }
            coordinator.inner.rechecks.end(&row);
            drop(permit);
        });
    }

    /// Asks all replicas for their ballot of a row. `None` if the cluster has not formed.
    async fn survey(&self, bucket: BucketRef, row: &RowKey) -> Option<(Place, Survey)> {
        let place = self.view()?.place_row(bucket, row)?;
        let mut answers = self.fan_out(Lane::Repair, &place.recipients(), |to| {
            let request = place.read_request(to, bucket, row, false);
            (request, bytes::Bytes::new())
        });

        let mut survey = Survey {
            reader: Reader::new(place.rule.clone()),
            highest: Ballot::ZERO,
            newer_generation: None,
        };
        while let Some((from, reply)) = answers.next().await {
            match reply {
                Ok((ReadReply::Row { accepted, .. }, _)) => {
                    survey.highest = survey.highest.max(accepted);
                    survey.reader.on_answer(from, accepted);
                }
                Ok((ReadReply::Refused(refusal), _)) => {
                    if refusal.reason == Reason::Generation {
                        let newer = Some(refusal.generation);
                        survey.newer_generation = survey.newer_generation.max(newer);
                    }
                    survey.reader.on_unreachable(from);
                }
                Err(_) => {
                    survey.reader.on_unreachable(from);
                }
            }
        }
        Some((place, survey))
    }

    /// Reads a row from all its replicas, and repairs those that lag. If the newest write has reached only a minority, runs a
    /// Paxos round instead, so that a majority agrees on one value.
    ///
    /// # Errors
    /// If the replicas do not answer: try again later.
    #[boxed]
    pub async fn repair_row(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Result<RepairOutcome, ReadError> {
        let lacking = || ReadError::NotEnoughReplicas("no majority answered".to_owned());
        let mut bucket = bucket;
        let (mut place, mut survey) = self.survey(bucket, row).await.ok_or_else(lacking)?;
        if let Some(newer) = survey.newer_generation {
            if bucket.partition.is_none() {
                return Ok(RepairOutcome::Whole);
            }
            // The bucket's settings have changed, so retry with their newer generation (version number).
            //
            // That is safe here. If `bucket.partition` is set, the repair comes from internal work that does not track the
            // bucket's settings. It only spreads a value that is stored already, so no setting can forbid it.
            bucket.generation = newer;
            (place, survey) = self.survey(bucket, row).await.ok_or_else(lacking)?;
            if survey.newer_generation.is_some() {
                return Err(ReadError::BucketChanged);
            }
        }

        match survey.reader.reading() {
            // A write has reached only a minority. Decide its outcome now, so that it cannot surface weeks later.
            //
            // The argument `true` forces a write at a new ballot. Otherwise `rewrite` might hear only from the replicas that
            // agree, and do nothing.
            Reading::Agreed(agreed) if survey.highest > agreed => {
                self.rewrite(bucket, row, true).await?;
                Ok(RepairOutcome::Whole)
            }
            Reading::Agreed(agreed) => {
                Ok(self.mend(bucket, row, &place, agreed, &survey.reader).await)
            }
            Reading::Split => {
                self.rewrite(bucket, row, false).await?;
                Ok(RepairOutcome::Whole)
            }
            Reading::Wait | Reading::Impossible => Err(lacking()),
        }
    }

    /// Repairs a replica that cannot read a row's inline body, by writing the row to all replicas at a new ballot. Resending the
    /// original Accept would not help, because the damaged replica already has that ballot.
    ///
    /// If no replica can read the value, writes nothing, and returns the loss. The damaged records stay, because a bad sector may
    /// recover.
    ///
    /// # Errors
    /// If no majority answers, or a replica that may have the value does not. Try again later.
    #[boxed]
    pub async fn rewrite_row(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Result<Option<Loss>, ReadError> {
        let loss = self.find_loss(bucket, row).await?;
        if loss.is_none() {
            self.rewrite(bucket, row, true).await?;
        }
        Ok(loss)
    }

    /// Writes a row again without what no replica can read, so that compaction can free its damaged records.
    ///
    /// # Errors
    /// As [`Coordinator::rewrite_row`].
    #[boxed]
    pub async fn record_loss(&self, bucket: BucketRef, row: &RowKey) -> Result<(), ReadError> {
        self.rewrite(bucket, row, true).await?;
        Ok(())
    }

    /// Asks the row's replicas for the bucket's generation (the version of its settings). Returns it only if it is newer than
    /// `bucket.generation`.
    pub(super) async fn newer_generation(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Result<Option<Generation>, ReadError> {
        let survey = self.survey(bucket, row).await;
        let (_, survey) = survey.ok_or_else(ReadError::not_formed)?;
        Ok(survey.newer_generation)
    }

    /// Brings the replicas that are behind up to the `agreed` value: by replaying its Accept, or else by writing it at a new
    /// ballot.
    async fn mend(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        agreed: Ballot,
        reader: &Reader,
    ) -> RepairOutcome {
        let behind = reader.behind(agreed);
        let Some(holder) = reader.holder(agreed).filter(|_| !behind.is_empty()) else {
            return RepairOutcome::Whole;
        };
        let replayed = self.replay(bucket, row, place, agreed, holder, &behind);
        let past = match replayed.await {
            ReplayOutcome::Taken => return RepairOutcome::Whole,
            ReplayOutcome::NoRoom => return RepairOutcome::NoRoom,
            ReplayOutcome::Refused(past) => past,
        };

        let now = Timestamp::from_ms(self.environment().now_ms());
        if past.time <= now.plus_ms(Clock::REACH_MS) {
            // The usual cause of the refusal is the Prepare of a newer write. Wait, because that write repairs the replica
            // anyway.
            tokio::time::sleep(NEWER_WRITE).await;
        }

        let Some((_, survey)) = self.survey(bucket, row).await else {
            return RepairOutcome::Whole;
        };
        let is_still_behind =
            survey.settled_ballot() == Some(agreed) && !survey.reader.behind(agreed).is_empty();
        if is_still_behind
            && survey.newer_generation.is_none()
            && let Err(error) = self.rewrite_past(bucket, row, past).await
        {
            debug!(%error, "cannot repair a replica that is behind yet; the next read tries again");
        }
        RepairOutcome::Whole
    }

    async fn rewrite(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        must_write: bool,
    ) -> Result<(), WriteError> {
        if row.part.is_some() {
            self.settle::<PartState>(bucket, row, must_write).await
        } else {
            self.settle::<KeyState>(bucket, row, must_write).await
        }
    }

    /// Writes a row's value again at a ballot above `past`, to repair a replica that refuses lower ballots.
    ///
    /// For example, a replica's clock ran ahead, and the replica then restarted. It has forgotten its promises, so it refuses all
    /// ballots up to that future time. Without this write, it would lack the row until real time caught up.
    async fn rewrite_past(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        past: Ballot,
    ) -> Result<(), WriteError> {
        if row.part.is_some() {
            self.write_again_past::<PartState>(bucket, row, past).await
        } else {
            self.write_again_past::<KeyState>(bucket, row, past).await
        }
    }

    /// Fetches the value at `ballot` from `holder`, and sends it to the replicas in `behind` as an Accept with the same ballot.
    ///
    /// Full disks are skipped if the value needs space. If every replica in `behind` is full, the inline body is not even
    /// fetched.
    async fn replay(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        ballot: Ballot,
        holder: Replica,
        behind: &[Replica],
    ) -> ReplayOutcome {
        let Some(node) = place.view.node(holder) else {
            return ReplayOutcome::Refused(Ballot::ZERO);
        };
        let health = &self.inner.health;
        // Even full disks get the rows of the system bucket, which are small and few.
        let is_full =
            |replica: &Replica| row.bucket != BucketId::SYSTEM && health.is_full(replica.disk);
        let wants_body = !behind.iter().all(is_full);
        let request = place.read_request(holder, bucket, row, wants_body);
        let Ok((ReadReply::Row { accepted, state }, body)) = self
            .call(node, Lane::Repair, request, bytes::Bytes::new())
            .await
        else {
            return ReplayOutcome::Refused(Ballot::ZERO);
        };
        let Some(state) = state.filter(|_| accepted == ballot) else {
            // The row has changed since, and that write went to all replicas.
            return ReplayOutcome::Taken;
        };

        let Some(body_len) = inline_len(row, &state) else {
            return ReplayOutcome::Refused(Ballot::ZERO);
        };
        let takes_room = AcceptRequest::takes_room(row, state.len(), body_len);
        if takes_room && !wants_body {
            return ReplayOutcome::NoRoom;
        }
        if body.len() != body_len {
            // The holder cannot read its copy of the body. The caller then rewrites the row, which fetches the body elsewhere.
            return ReplayOutcome::Refused(Ballot::ZERO);
        }

        let claim = Claim {
            epoch: place.epoch,
            generation: bucket.generation,
            ballot,
            born: None,
        };
        let mut replayed = ReplayOutcome::Taken;
        for replica in behind {
            let Some(node) = place.view.node(*replica) else {
                continue;
            };
            if takes_room && is_full(replica) {
                replayed = replayed.or(ReplayOutcome::NoRoom);
                continue;
            }
            let request = AcceptRequest {
                to: *replica,
                partition: place.partition,
                key: row.clone(),
                claim,
                state: state.clone(),
            };
            match self.call(node, Lane::Repair, request, body.clone()).await {
                Ok((AcceptReply::Accepted, _)) => {}
                Ok((AcceptReply::Refused(refusal), _)) => {
                    let past = refusal.past.max(refusal.floor);
                    replayed = match replayed {
                        ReplayOutcome::Refused(other) => ReplayOutcome::Refused(past.max(other)),
                        ReplayOutcome::Taken | ReplayOutcome::NoRoom => {
                            ReplayOutcome::Refused(past)
                        }
                    };
                }
                Err(CallError::Refused(why)) if why.code == NodeErrorCode::Full => {
                    health.note_full(replica.disk);
                    replayed = replayed.or(ReplayOutcome::NoRoom);
                }
                // The replica is unreachable. Leave its repair to the next reader.
                Err(_) => {}
            }
        }
        replayed
    }
}

impl ReplayOutcome {
    /// Combines this with the outcome of another replica.
    fn or(self, other: Self) -> Self {
        match self {
            Self::Taken => other,
            Self::Refused(_) | Self::NoRoom => self,
        }
    }
}

/// The length of the inline body according to a state. `None` if the state cannot be decoded.
fn inline_len(row: &RowKey, state: &[u8]) -> Option<usize> {
    let len = if row.part.is_some() {
        PartState::decode_state(state).map(|state| state.inline_len())
    } else {
        KeyState::decode_state(state).map(|state| state.inline_len())
    };
    usize::try_from(len.ok()?).ok()
}

#[cfg(test)]
mod tests;
