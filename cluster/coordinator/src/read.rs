//! A linearizable read of one register (docs/internals/design/register.md).
//!
//! A read succeeds when a majority of the replicas reports the same ballot. If they keep disagreeing, the read first *settles*
//! the register: it writes the newest value to a majority.

use super::read_repair::RepairRound;
use super::retry_budget::RetryBudget;
use super::view::Place;
use super::{BodyNeed, BucketRef, Coordinator, ReadError, ReadRow, RegisterState};
use crate::congestion::round_deadline;
use crate::hedge::PATIENCE_MIN;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_ring::register::reader::{Reader, Reading};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::RowKey;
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
    /// Every replica. This is for slow links, where a busy row would change again before a second request for its body arrived.
    All,
}

/// The result of one read round.
enum Round {
    Agreed(AgreedValue),
    /// A majority answered, but no majority holds the same ballot.
    Split,
    /// No majority answered. Contains the errors of the calls.
    Impossible(String),
    /// No majority agreed, and a replica refused because it knows another layout or bucket generation.
    Refused(Refusal),
}

/// The value that a majority of the replicas holds at one ballot.
struct AgreedValue {
    ballot: Ballot,
    state: Option<Bytes>,
    body: Option<Bytes>,
    holders: Vec<Replica>,
}

impl Coordinator {
    /// Reads one register. Takes one round if the replicas agree, which they do unless a write was cut short.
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
    pub(crate) async fn read_until_agreed<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        need: BodyNeed,
    ) -> Result<ReadRow<S>, ReadError> {
        let mut wants_body = need != BodyNeed::None;
        let _busy = self.inner.load.enter();
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        let mut budget = RetryBudget::until(deadline);
        let (mut has_split, mut is_retry) = (false, false);
        let mut last = Cow::from("no majority answered in time");
        let mut body_from = if wants_body {
            BodyFrom::Nearest
        } else {
            BodyFrom::Nobody
        };

        while Instant::now() < budget.deadline() {
            let place = self
                .view()
                .and_then(|view| view.place_row(bucket, row))
                .ok_or_else(|| {
                    ReadError::NotEnoughReplicas("the cluster has not formed yet".to_owned())
                })?;
            let round = self
                .read_round(bucket, row, &place, body_from, is_retry)
                .await;
            is_retry = true;

            let is_answered = !matches!(round, Round::Impossible(_));
            match round {
                Round::Agreed(agreed) => {
                    let whole = self.with_body::<S>(bucket, row, &place, agreed, wants_body);
                    if let Some(row) = whole.await? {
                        return Ok(row);
                    }
                    if need == BodyNeed::IfIntact {
                        (wants_body, body_from) = (false, BodyFrom::Nobody);
                        continue;
                    }
                    // The row changed while we fetched the body, or the reachable replicas cannot read it. Read again.
                    last = "no reachable replica has the body".into();
                    if self.is_behind_slow_link(bucket, row) {
                        body_from = BodyFrom::All;
                    }
                    self.pause(20).await;
                }
                // Replicas usually disagree because a write is in flight. Let it finish, because settling would only delay it.
                Round::Split if !has_split => {
                    has_split = true;
                    self.pause(10).await;
                }
                // Rare branches are boxed, because every read allocates and copies this future.
                Round::Split => Box::pin(self.settle::<S>(bucket, row, false)).await?,
                Round::Refused(refusal) => match refusal.reason {
                    Reason::Generation => return Err(ReadError::BucketChanged),
                    _ => self.await_newer_layout(&place.view).await,
                },
                Round::Impossible(why) => {
                    if !self.may_try_again(&mut budget).await {
                        return Err(ReadError::NotEnoughReplicas(why));
                    }
                    last = why.into();
                }
            }

            // Record the answers only now, so that the time spent acting on them does not count as the replicas' silence.
            if is_answered {
                self.end_attempt(&mut budget);
                budget.note_answers();
            }
        }
        Err(ReadError::NotEnoughReplicas(last.into_owned()))
    }

    /// Waits between `ms` and twice `ms` milliseconds.
    async fn pause(&self, ms: u64) {
        let wait_ms = ms + self.environment().random_below(ms);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }

    async fn read_round(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        body_from: BodyFrom,
        is_retry: bool,
    ) -> Round {
        let (recipients, count) = self.choose(place, is_retry);
        // Ties for the nearest replica are broken at random.
        let start = usize::try_from(self.environment().random_below(count as u64)).unwrap_or(0);
        let asked = recipients[..count].iter().cycle().skip(start).take(count);
        let preferred = asked
            .min_by_key(|recipient| self.distance(place, **recipient))
            .map(|(replica, _)| *replica);
        let sends_body = move |replica| match body_from {
            BodyFrom::Nobody => false,
            BodyFrom::Nearest => Some(replica) == preferred,
            BodyFrom::All => true,
        };
        let (partition, epoch, key) = (place.partition, place.epoch, row.clone());
        let mut answers = self.fan_out_first((recipients, count), move |to| ReadRequest {
            to,
            partition,
            epoch,
            generation: bucket.generation,
            key: key.clone(),
            wants_body: sends_body(to),
        });
        let mut reader = Reader::new(place.rule.clone());
        let mut rows: Vec<(Replica, Ballot, Option<Bytes>, Option<Bytes>)> = Vec::new();
        let mut errors: Vec<String> = Vec::new();
        let mut refused: Option<Refusal> = None;
        let mut deadline = round_deadline();
        let mut hedge: Option<Instant> = None;
        let mut agreed: Option<Ballot> = None;
        let began = Instant::now();
        let body_due = began + self.inner.body_latency.patience();
        if body_from != BodyFrom::Nobody {
            answers.postpone_reserve(body_due);
        }
        answers.wait_for_first_calls().await;
        loop {
            let until = hedge.unwrap_or(deadline);
            let answer = match answers.ready() {
                None => timeout_at(until, answers.next()).await,
                arrived => Ok(arrived),
            };
            let Ok(answer) = answer else {
                // A second copy of the body would only lengthen the queue that the first is in.
                if hedge.is_some()
                    && until < deadline
                    && self.has_only_congested_links(place, preferred)
                {
                    hedge = Some(Instant::now() + STRAGGLER);
                    continue;
                }
                break;
            };
            let Some((from, reply)) = answer else { break };
            let reading = match reply {
                Ok((ReadReply::Row { accepted, state }, body)) => {
                    // If the reserve was due, the body may have waited here for a late replica.
                    if !body.is_empty() && Instant::now() < body_due {
                        self.inner.body_latency.note(began.elapsed());
                    }
                    let body = sends_body(from).then_some(body);
                    rows.push((from, accepted, state, body));
                    reader.on_answer(from, accepted)
                }
                Ok((ReadReply::Refused(refusal), _)) => {
                    refused.get_or_insert(refusal);
                    reader.on_unreachable(from)
                }
                Err(error) => {
                    errors.push(error.to_string());
                    reader.on_unreachable(from)
                }
            };
            match reading {
                Reading::Agreed(ballot) => {
                    agreed = Some(ballot);
                    let has_body = rows
                        .iter()
                        .any(|(_, accepted, _, body)| *accepted == ballot && body.is_some());
                    let is_body_to_come = body_from == BodyFrom::Nearest
                        && !ballot.is_zero()
                        && !has_body
                        && preferred
                            .is_some_and(|replica| rows.iter().all(|(from, ..)| *from != replica));
                    if !is_body_to_come {
                        break;
                    }
                    hedge.get_or_insert(body_due.max(Instant::now() + PATIENCE_MIN));
                }
                Reading::Split => return Round::Split,
                Reading::Impossible => break,
                Reading::Wait => {
                    // A paused replica must not hold up what an identity round can decide without it.
                    if reader.has_majority_answered() {
                        deadline = deadline.min(Instant::now() + STRAGGLER);
                    }
                }
            }
        }
        let Some(ballot) = agreed else {
            if let Some(refusal) = refused {
                return Round::Refused(refusal);
            }
            // A majority answered but disagrees, and the straggler is too slow. Settle without it.
            if reader.has_majority_answered() {
                return Round::Split;
            }
            return Round::Impossible(errors.join("; "));
        };
        let round = RepairRound {
            agreed: ballot,
            highest: rows.iter().map(|(_, accepted, ..)| *accepted).max(),
            unanswered: answers.drop_reserve(),
            reader,
            answers,
        };
        self.repair_later(bucket, row, place, round);
        let holders = rows
            .iter()
            .filter(|(_, accepted, ..)| *accepted == ballot)
            .map(|(from, ..)| *from)
            .collect();
        let body = rows
            .iter()
            .filter(|(_, accepted, ..)| *accepted == ballot)
            .find_map(|(.., body)| body.clone());
        let state = rows
            .into_iter()
            .find(|(_, accepted, ..)| *accepted == ballot)
            .and_then(|(_, _, state, _)| state);
        Round::Agreed(AgreedValue {
            ballot,
            state,
            body,
            holders,
        })
    }

    /// Whether the link to `asked` is congested, and no replica that answers has a clear one.
    fn has_only_congested_links(&self, place: &Place, asked: Option<Replica>) -> bool {
        place.recipients().into_iter().all(|(replica, node)| {
            self.inner.transport.is_congested(node, Lane::Metadata)
                || (Some(replica) != asked && self.inner.health.is_suspect(node))
        })
    }

    /// Decodes the agreed value, and adds its inline body if that is wanted. Returns `None` if no replica can supply the body,
    /// for example because the row has changed meanwhile.
    async fn with_body<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        agreed: AgreedValue,
        wants_body: bool,
    ) -> Result<Option<ReadRow<S>>, ReadError> {
        let mut state = agreed
            .state
            .map(|bytes| S::decode_state(&bytes))
            .transpose()
            .map_err(|error| ReadError::Corrupt(error.to_string()))?;
        if let Some(state) = &mut state {
            state.end_wait();
        }

        let len = state.as_ref().map_or(0, RegisterState::inline_len);
        let is_whole = |body: &Bytes| u64::try_from(body.len()).is_ok_and(|got| got == len);
        let mut body = Bytes::new();
        if wants_body && len > 0 {
            match agreed.body {
                Some(found) if is_whole(&found) => body = found,
                rotten => {
                    if rotten.is_some() {
                        self.rewrite_later(bucket, row);
                    }
                    let wanted = (agreed.ballot, len);
                    let fetch = self.fetch_inline(bucket, row, place, wanted, &agreed.holders);
                    match Box::pin(fetch).await {
                        Some(found) => body = found,
                        None => {
                            // The damage log is about object versions, and Ringfort's internal buckets hold none.
                            if rotten.is_some() && !row.bucket.may_use_reserve() {
                                self.suspect_damage(Suspicion::of_row(row, FoundBy::Read));
                            }
                            return Ok(None);
                        }
                    }
                }
            }
        }

        Ok(Some(ReadRow {
            ballot: agreed.ballot,
            state,
            body,
        }))
    }

    /// Fetches a row's inline body with exactly this ballot and length, from the first of `holders` that has it intact.
    #[boxed]
    pub(super) async fn fetch_inline(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        (ballot, len): (Ballot, u64),
        holders: &[Replica],
    ) -> Option<Bytes> {
        let mut holders: Vec<_> = holders
            .iter()
            .filter_map(|holder| Some((*holder, place.view.node(*holder)?)))
            .collect();
        holders.sort_by_key(|holder| self.distance(place, *holder));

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
