//! A linearizable read of one register (docs/internals/design/register.md).
//!
//! A read succeeds when a majority of the replicas reports the same ballot. If they keep disagreeing, the read first *settles*
//! the register: it writes the newest value to a majority.

use super::read_repair::RepairRound;
use super::retry_budget::RetryBudget;
use super::view::Place;
use super::{BodyNeed, BucketRef, Coordinator, ReadError, ReadRow, RegisterState};
use crate::congestion::round_deadline;
use crate::fanout::Answers;
use crate::hedge::PATIENCE_MIN;
use crate::lost::{DAMAGED_TRIES_MAX, Loss};
use bytes::Bytes;
use futures_util::FutureExt as _;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_ring::invariant;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_ring::register::reader::{Reader, Reading};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::RowKey;
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{ReadReply, ReadRequest};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use std::borrow::Cow;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long to wait for a straggler once a majority has answered but disagrees.
const STRAGGLER: Duration = Duration::from_millis(250);

/// Which replicas a round asks for the inline body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyFrom {
    Nobody,
    Nearest,
    /// Ask every replica, so that no second request for the body is needed.
    ///
    /// This is for slow network links. There, a frequently written row would change again before a second request arrived.
    All,
}

/// The result of asking a register's replicas once.
enum ReadOutcome {
    Agreed(AgreedValue),
    /// A majority answered, but no majority holds the same ballot.
    Split,
    /// No majority answered. Contains the errors of the calls.
    Impossible(String),
    /// No majority agreed, and a replica refused because it knows a different version of the layout or of the bucket's settings.
    Refused(Refusal),
}

/// The value that a majority of the replicas holds at one ballot.
struct AgreedValue {
    ballot: Ballot,
    state: Option<Bytes>,
    body: Option<Bytes>,
    holders: Vec<Replica>,
    /// Whether one of the holders has lost the value.
    is_damaged: bool,
}

/// The result of fetching what the majority's replies lacked.
enum Completed<S> {
    Row(ReadRow<S>),
    /// The row has changed meanwhile, or its holders have stopped answering.
    Missed,
    /// The replicas that answer cannot read the value, but another one may.
    Damaged,
}

/// The replicas that one round has asked for the inline body.
#[derive(Clone, Copy)]
struct BodySenders {
    choice: BodyFrom,
    /// The nearest of the replicas that the round asks first.
    nearest: Option<Replica>,
}

impl BodySenders {
    fn includes(self, replica: Replica) -> bool {
        match self.choice {
            BodyFrom::Nobody => false,
            BodyFrom::Nearest => Some(replica) == self.nearest,
            BodyFrom::All => true,
        }
    }
}

/// What one replica holds of the register.
struct ReplicaRow {
    from: Replica,
    accepted: Ballot,
    state: Option<Bytes>,
    /// The inline body, or `None` if this replica was not asked for it.
    body: Option<Bytes>,
}

/// The replies that one round has received.
struct ReadReplies {
    reader: Reader,
    /// The reader's verdict after the latest reply.
    reading: Reading,
    rows: Vec<ReplicaRow>,
    errors: Vec<String>,
    first_refusal: Option<Refusal>,
}

impl ReadReplies {
    fn new(place: &Place) -> Self {
        Self {
            reader: Reader::new(place.rule.clone()),
            reading: Reading::Wait,
            rows: Vec::new(),
            errors: Vec::new(),
            first_refusal: None,
        }
    }

    fn record(
        &mut self,
        from: Replica,
        reply: Result<(ReadReply, Bytes), CallError>,
        senders: BodySenders,
    ) {
        self.reading = match reply {
            Ok((ReadReply::Row { accepted, state }, body)) => {
                let body = senders.includes(from).then_some(body);
                self.rows.push(ReplicaRow {
                    from,
                    accepted,
                    state,
                    body,
                });
                self.reader.on_answer(from, accepted)
            }
            Ok((ReadReply::Refused(refusal), _)) => {
                self.first_refusal.get_or_insert(refusal);
                self.reader.on_unreachable(from)
            }
            Err(error) => {
                self.errors.push(error.to_string());
                self.reader.on_unreachable(from)
            }
        };
    }

    /// Whether the read must keep waiting for the inline body, although a majority agrees that the row exists. That happens if we
    /// asked only the nearest replica for the body, and it has not responded with its row yet.
    fn awaits_body(&self, agreed: Ballot, senders: BodySenders) -> bool {
        let has_no_row = |replica| self.rows.iter().all(|row| row.from != replica);
        senders.choice == BodyFrom::Nearest
            && !agreed.is_zero()
            && senders.nearest.is_some_and(has_no_row)
    }

    /// Returns the outcome of a round in which no majority has agreed.
    fn into_failure(self) -> ReadOutcome {
        if self.reading == Reading::Split {
            ReadOutcome::Split
        } else if let Some(refusal) = self.first_refusal {
            ReadOutcome::Refused(refusal)
        } else if self.reader.has_majority_answered() {
            // A majority answered but disagrees, and the remaining replicas are too slow. Report the disagreement, so that the
            // caller resolves it without them.
            ReadOutcome::Split
        } else {
            ReadOutcome::Impossible(self.errors.join("; "))
        }
    }
}

impl AgreedValue {
    /// Takes the value at `ballot` from the replicas' rows.
    fn from_rows(ballot: Ballot, mut rows: Vec<ReplicaRow>) -> Self {
        rows.retain(|row| row.accepted == ballot);
        Self {
            ballot,
            holders: rows.iter().map(|row| row.from).collect(),
            body: rows.iter_mut().find_map(|row| row.body.take()),
            is_damaged: rows
                .iter()
                .any(|row| row.state.as_deref().is_some_and(is_lost)),
            state: rows
                .into_iter()
                .filter_map(|row| row.state)
                .max_by_key(Bytes::len),
        }
    }
}

impl Coordinator {
    /// Reads one register. Takes one round if a majority of the replicas agrees, which is the usual case.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if no majority answers or the row cannot be settled. A read never guesses.
    pub async fn read<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        wants_body: bool,
    ) -> Result<ReadRow<S>, ReadError> {
        let need = match wants_body {
            true => BodyNeed::Required,
            false => BodyNeed::None,
        };
        S::run_read(self, bucket, row, need).await
    }

    /// Implements [`Coordinator::read`]. With [`BodyNeed::IfIntact`], returns an empty body if no replica can supply the real
    /// one.
    pub(crate) fn read_until_agreed<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        need: BodyNeed,
    ) -> impl Future<Output = Result<ReadRow<S>, ReadError>> {
        self.read_or_placeholder(bucket, row, need)
            .map(|read| match read {
                Ok(ReadRow { is_lost: true, .. }) => Err(Loss::Value.into()),
                read => read,
            })
    }

    /// Reads a key's row without its body. Unlike [`Coordinator::read`], returns a placeholder for a lost row.
    ///
    /// # Errors
    /// As [`Coordinator::read`].
    #[boxed]
    pub async fn read_with_placeholder(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Result<ReadRow<KeyState>, ReadError> {
        self.read_or_placeholder(bucket, row, BodyNeed::None).await
    }

    /// Repeats rounds until a majority agrees. A lost row yields its placeholder.
    pub(crate) async fn read_or_placeholder<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        need: BodyNeed,
    ) -> Result<ReadRow<S>, ReadError> {
        let mut wants_body = need != BodyNeed::None;
        let _busy = self.inner.load.enter();
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        let mut budget = RetryBudget::until(deadline);
        let mut has_split = false;
        let mut is_retry = false;
        let mut damaged_tries = 0;
        let mut missed = None;
        let mut last_error = Cow::from("no majority answered in time");
        let mut body_from = if wants_body {
            BodyFrom::Nearest
        } else {
            BodyFrom::Nobody
        };

        while Instant::now() < budget.deadline() {
            let place = self
                .view()
                .and_then(|view| view.place_row(bucket, row))
                .ok_or_else(ReadError::not_formed)?;
            let round = self
                .read_round(bucket, row, &place, body_from, is_retry)
                .await;
            is_retry = true;

            let is_answered = !matches!(round, ReadOutcome::Impossible(_));
            match round {
                ReadOutcome::Agreed(agreed) => {
                    let is_missed_again = missed.replace(agreed.ballot) == Some(agreed.ballot);
                    let whole = self.with_body::<S>(bucket, row, &place, agreed, wants_body);
                    let may_omit_body = wants_body && need == BodyNeed::IfIntact;
                    match whole.await {
                        Ok(Completed::Row(row)) => return Ok(row),
                        Ok(Completed::Damaged) => damaged_tries += 1,
                        Err(error) if !may_omit_body => return Err(error),
                        Ok(Completed::Missed) | Err(_) => {}
                    }
                    if may_omit_body {
                        wants_body = false;
                        body_from = BodyFrom::Nobody;
                        continue;
                    }
                    // The row changed while we fetched the body, or the reachable replicas cannot read it. Read again.
                    last_error = "no reachable replica has the body".into();
                    if damaged_tries == DAMAGED_TRIES_MAX {
                        break;
                    }
                    if wants_body && (is_missed_again || self.is_behind_slow_link(bucket, row)) {
                        body_from = BodyFrom::All;
                    }
                    self.pause(20 << (2 * damaged_tries)).await;
                }
                // Replicas usually disagree because a write is in flight. Let it finish, because forcing agreement with a write
                // of our own would only delay it.
                ReadOutcome::Split if !has_split => {
                    has_split = true;
                    self.pause(10).await;
                }
                // Rare branches are boxed, because every read allocates and copies this future.
                ReadOutcome::Split => Box::pin(self.settle::<S>(bucket, row, false)).await?,
                ReadOutcome::Refused(refusal) => match refusal.reason {
                    Reason::Generation => return Err(ReadError::BucketChanged),
                    _ => self.await_newer_layout(&place.view).await,
                },
                ReadOutcome::Impossible(why) => {
                    if !self.may_try_again(&mut budget).await {
                        return Err(ReadError::NotEnoughReplicas(why));
                    }
                    last_error = why.into();
                }
            }

            // The retry budget gives up if the replicas stay silent for too long. Restart that timer only now, so that the time
            // spent handling their responses does not count as silence.
            if is_answered {
                self.end_attempt(&mut budget);
                budget.note_answers();
            }
        }
        Err(ReadError::NotEnoughReplicas(last_error.into_owned()))
    }

    /// Waits between `ms` and twice `ms` milliseconds.
    pub(crate) async fn pause(&self, ms: u64) {
        let wait_ms = ms + self.environment().random_below(ms);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }

    /// Asks the replicas for the row once. If a majority agrees, repairs the others in the background.
    async fn read_round(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        body_from: BodyFrom,
        is_retry: bool,
    ) -> ReadOutcome {
        let (mut answers, senders) = self.send_reads(bucket, row, place, body_from, is_retry);
        let replies = self.collect_replies(place, senders, &mut answers).await;
        let Reading::Agreed(ballot) = replies.reading else {
            return replies.into_failure();
        };

        let round = RepairRound {
            agreed: ballot,
            highest: replies.rows.iter().map(|row| row.accepted).max(),
            unanswered: answers.drop_spares(),
            reader: replies.reader,
            answers,
        };
        self.repair_later(bucket, row, place, round);

        let agreed = AgreedValue::from_rows(ballot, replies.rows);
        invariant!(
            place.rule.holds(|member| agreed.holders.contains(&member)),
            "a read returns only a value that a majority holds"
        );
        ReadOutcome::Agreed(agreed)
    }

    /// Sends the requests of one round. Returns their pending answers, and which replicas were asked for the inline body.
    fn send_reads(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        body_from: BodyFrom,
        is_retry: bool,
    ) -> (Answers<ReadReply>, BodySenders) {
        let (recipients, count) = self.choose(place, is_retry);
        // Ties for the nearest replica are broken at random.
        let start = usize::try_from(self.environment().random_below(count as u64)).unwrap_or(0);
        let asked = recipients[..count].iter().cycle().skip(start).take(count);
        let nearest = asked
            .min_by_key(|(replica, node)| self.distance(place, *replica, *node))
            .map(|(replica, _)| *replica);
        let senders = BodySenders {
            choice: body_from,
            nearest,
        };

        let partition = place.partition;
        let epoch = place.epoch;
        let key = row.clone();
        let answers = self.fan_out_first(recipients, count, move |to| ReadRequest {
            to,
            partition,
            epoch,
            generation: bucket.generation,
            key: key.clone(),
            wants_body: senders.includes(to),
        });
        (answers, senders)
    }

    /// Collects replies until a majority agrees and the inline body has arrived, or until waiting longer is not worth it.
    async fn collect_replies(
        &self,
        place: &Place,
        senders: BodySenders,
        answers: &mut Answers<ReadReply>,
    ) -> ReadReplies {
        let mut replies = ReadReplies::new(place);
        let mut deadline = round_deadline();
        // The time at which we stop waiting for the inline body, so that the caller can ask another replica. Set once a majority
        // agrees and only the body is missing.
        let mut body_deadline: Option<Instant> = None;

        let began = Instant::now();
        let body_due = began + self.inner.body_latency.patience();
        if senders.choice != BodyFrom::Nobody {
            answers.postpone_spares(body_due);
        }
        answers.wait_for_first_calls().await;

        loop {
            let until = body_deadline.unwrap_or(deadline);
            let answer = match answers.ready() {
                None => timeout_at(until, answers.next()).await,
                arrived => Ok(arrived),
            };
            let Ok(answer) = answer else {
                // If the network links to all replicas are congested, keep waiting for the body. Requesting it from a second
                // replica would only add to the congestion.
                if body_deadline.is_some()
                    && until < deadline
                    && self.has_only_congested_links(place, senders.nearest)
                {
                    body_deadline = Some(Instant::now() + STRAGGLER);
                    continue;
                }
                break;
            };
            let Some((from, reply)) = answer else { break };

            // Record the body's latency only before `body_due`. After that, the measurement is unreliable: the body may have
            // arrived long ago, while we waited for a late replica.
            if let Ok((ReadReply::Row { .. }, body)) = &reply
                && !body.is_empty()
                && Instant::now() < body_due
            {
                self.inner.body_latency.note(began.elapsed());
            }
            replies.record(from, reply, senders);

            match replies.reading {
                Reading::Agreed(ballot) if replies.awaits_body(ballot, senders) => {
                    body_deadline.get_or_insert(body_due.max(Instant::now() + PATIENCE_MIN));
                }
                Reading::Agreed(_) | Reading::Split | Reading::Impossible => break,
                Reading::Wait => {
                    // A majority has responded but disagrees. Those replicas are enough to resolve the disagreement, so wait only
                    // briefly for the others, which may hang.
                    if replies.reader.has_majority_answered() {
                        deadline = deadline.min(Instant::now() + STRAGGLER);
                    }
                }
            }
        }
        replies
    }

    /// Whether the network link to `asked` is congested, and every other replica is either congested too or not responding.
    fn has_only_congested_links(&self, place: &Place, asked: Option<Replica>) -> bool {
        place.recipients().into_iter().all(|(replica, node)| {
            self.inner.transport.is_congested(node, Lane::Metadata)
                || (Some(replica) != asked && self.inner.health.is_suspect(node))
        })
    }

    /// Decodes the agreed value, and adds its inline body if that is wanted.
    async fn with_body<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        agreed: AgreedValue,
        wants_body: bool,
    ) -> Result<Completed<S>, ReadError> {
        let ballot = agreed.ballot;
        if agreed.state.as_deref().is_some_and(is_lost) {
            return self
                .read_damaged(bucket, row, place, ballot, wants_body)
                .await;
        }

        let mut read = decode_row::<S>(ballot, agreed.state.as_deref())?;
        let len = read.state.as_ref().map_or(0, RegisterState::inline_len);
        if wants_body && len > 0 {
            read.body = match agreed.body {
                Some(found) if found.len() as u64 == len => found,
                Some(_) => return self.read_damaged(bucket, row, place, ballot, true).await,
                None => match self
                    .fetch_inline(bucket, row, place, ballot, len, &agreed.holders)
                    .await
                {
                    Some(found) => found,
                    None => return Ok(Completed::Missed),
                },
            };
        }
        if agreed.is_damaged && read.body.len() as u64 == len {
            self.rewrite_later(bucket, row);
        }
        Ok(Completed::Row(read))
    }

    /// Reads the value at `ballot` after a replica has sent it damaged. If another replica has the value, starts a repair.
    #[boxed]
    async fn read_damaged<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        ballot: Ballot,
        wants_body: bool,
    ) -> Result<Completed<S>, ReadError> {
        let best = self.best_copy::<S>(bucket, row, place, ballot).await;
        let loss = best.loss();
        if best.body.is_some() {
            self.rewrite_later(bucket, row);
        } else if wants_body {
            self.suspect_damage(Suspicion::of_row(row, FoundBy::Read));
        }

        if best.body.is_some() || !(wants_body || is_lost(&best.state)) {
            let mut read = decode_row(ballot, Some(&best.state))?;
            read.body = best.body.filter(|_| wants_body).unwrap_or_default();
            return Ok(Completed::Row(read));
        }
        match loss {
            None => Ok(Completed::Damaged),
            Some(Loss::Body) => Err(Loss::Body.into()),
            Some(Loss::Value) => Ok(Completed::Row(ReadRow {
                ballot,
                state: Some(S::placeholder(&row.key, ballot)),
                body: Bytes::new(),
                is_lost: true,
            })),
        }
    }

    /// Fetches a row's inline body with exactly this ballot and length, from the first of `holders` that has it intact.
    #[boxed]
    pub(super) async fn fetch_inline(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        ballot: Ballot,
        len: u64,
        holders: &[Replica],
    ) -> Option<Bytes> {
        let mut holders: Vec<_> = holders
            .iter()
            .filter_map(|holder| Some((*holder, place.view.node(*holder)?)))
            .collect();
        holders.sort_by_key(|&(replica, node)| self.distance(place, replica, node));

        let ask = |(to, node): (Replica, NodeId)| async move {
            let request = place.read_request(to, bucket, row, true);
            let began = Instant::now();
            let reply = self.call(node, Lane::Metadata, request, Bytes::new()).await;
            match reply {
                Ok((ReadReply::Row { accepted, .. }, body))
                    if accepted == ballot
                        && u64::try_from(body.len()).is_ok_and(|got| got == len) =>
                {
                    self.inner.body_latency.note(began.elapsed());
                    Ok(body)
                }
                _ => Err(()),
            }
        };

        let is_congested = |(_, node)| self.inner.transport.is_congested(node, Lane::Metadata);
        self.inner
            .inline_hedge
            .first_of(holders, ask, is_congested)
            .await
            .ok()
    }
}

/// Decodes a chosen state into a row without its body.
fn decode_row<S: RegisterState>(
    ballot: Ballot,
    state: Option<&[u8]>,
) -> Result<ReadRow<S>, ReadError> {
    let decoded = state.map(S::decode_state).transpose();
    let mut state = decoded.map_err(|error| ReadError::Corrupt(error.to_string()))?;
    if let Some(state) = &mut state {
        state.end_wait();
    }
    Ok(ReadRow {
        ballot,
        state,
        body: Bytes::new(),
        is_lost: false,
    })
}
