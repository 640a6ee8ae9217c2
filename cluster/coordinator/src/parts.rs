//! Lists the parts of an open multipart upload in ascending order. Each entry is as consistent as a quorum read of that part.

use super::retry_budget::RetryBudget;
use super::{BucketRef, Coordinator, ListedPart, ReadError, UploadRef};
use crate::congestion::round_deadline;
use futures_util::stream::{self, StreamExt};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Reason;
use ringfort_ring::register::reader::{Reader, Reading};
use ringfort_types::id::RowKey;
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::PartState;
use ringfort_wire::message::{ReadPartsReply, ReadPartsRequest};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use std::collections::{BTreeMap, HashSet};
use tokio::time::{Instant, timeout_at};

/// The most parts that a replica returns in one response.
const ROWS_PER_ANSWER: u32 = 500;
const READS_AT_ONCE: usize = 16;

struct Page {
    from: Replica,
    rows: BTreeMap<u16, (Ballot, bytes::Bytes)>,
    /// The replica has examined all parts up to this part number.
    up_to: u16,
}

impl Coordinator {
    /// Returns at most `limit` parts with a number above `after`, and whether more follow.
    ///
    /// # Errors
    /// As [`Coordinator::read`].
    #[boxed]
    pub async fn parts(
        &self,
        bucket: BucketRef,
        upload: &UploadRef,
        after: u16,
        limit: usize,
    ) -> Result<(Vec<ListedPart>, bool), ReadError> {
        let mut parts = Vec::new();
        let mut after = after;
        loop {
            let (pages, place) = self.part_pages(bucket, upload, after).await?;
            let up_to = pages.iter().map(|page| page.up_to).min().unwrap_or(after);
            let numbers: Vec<u16> = pages
                .iter()
                .flat_map(|page| page.rows.keys().copied())
                .filter(|number| *number <= up_to)
                .collect::<std::collections::BTreeSet<_>>()
                .into_iter()
                .collect();

            let judged = stream::iter(numbers)
                .map(|number| self.judge_part(bucket, upload, &place.rule, &pages, number))
                .buffered(READS_AT_ONCE);
            tokio::pin!(judged);
            while let Some(part) = judged.next().await {
                let Some(part) = part? else { continue };
                if parts.len() == limit {
                    return Ok((parts, true));
                }
                parts.push(part);
            }

            if up_to == u16::MAX {
                return Ok((parts, false));
            }
            after = up_to;
        }
    }

    async fn judge_part(
        &self,
        bucket: BucketRef,
        upload: &UploadRef,
        rule: &ringfort_ring::quorum::QuorumRule,
        pages: &[Page],
        number: u16,
    ) -> Result<Option<ListedPart>, ReadError> {
        let mut reader = Reader::new(rule.clone());
        for page in pages {
            let ballot = page
                .rows
                .get(&number)
                .map_or(Ballot::ZERO, |(ballot, _)| *ballot);
            reader.on_answer(page.from, ballot);
        }

        let mut rows = pages.iter().filter_map(|page| page.rows.get(&number));
        let is_intact = !rows.any(|(_, state)| is_lost(state));
        let state = match reader.reading() {
            Reading::Agreed(agreed) if is_intact => pages
                .iter()
                .filter_map(|page| page.rows.get(&number))
                .find(|(ballot, _)| *ballot == agreed)
                .map(|(_, state)| PartState::decode(state))
                .transpose()
                .map_err(|error| ReadError::Corrupt(error.to_string()))?,
            _ => {
                let row = RowKey::part(bucket.id, upload.key.clone(), upload.upload, number);
                self.read::<PartState>(bucket, &row, false).await?.state
            }
        };

        Ok(state.and_then(|state| {
            let replaced = state.replaced();
            state.part.map(|part| ListedPart {
                number,
                part,
                replaced,
            })
        }))
    }

    async fn part_pages(
        &self,
        bucket: BucketRef,
        upload: &UploadRef,
        after: u16,
    ) -> Result<(Vec<Page>, super::view::Place), ReadError> {
        let row = RowKey::part(bucket.id, upload.key.clone(), upload.upload, after);
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        loop {
            let place = self
                .view()
                .and_then(|view| view.place_row(bucket, &row))
                .ok_or_else(ReadError::not_formed)?;
            let recipients = place.recipients();
            let mut answers = self.fan_out(Lane::Metadata, &recipients, |to| {
                let request = ReadPartsRequest {
                    to,
                    partition: place.partition,
                    epoch: place.epoch,
                    generation: bucket.generation,
                    after: row.clone(),
                    limit: ROWS_PER_ANSWER,
                };
                (request, bytes::Bytes::new())
            });

            let mut pages: Vec<Page> = Vec::new();
            let mut heard: HashSet<Replica> = HashSet::new();
            let mut errors = Vec::new();
            let mut is_stale = false;
            let until = round_deadline();
            while let Ok(Some((from, reply))) = timeout_at(until, answers.next()).await {
                match reply {
                    Ok((ReadPartsReply::Parts { rows, is_complete }, _)) => {
                        let last = rows.last().map_or(after, |(number, ..)| *number);
                        pages.push(Page {
                            from,
                            up_to: if is_complete { u16::MAX } else { last },
                            rows: rows
                                .into_iter()
                                .map(|(number, ballot, state)| (number, (ballot, state)))
                                .collect(),
                        });
                        heard.insert(from);
                    }
                    Ok((ReadPartsReply::Refused(refusal), _)) => {
                        if refusal.reason == Reason::Generation {
                            return Err(ReadError::BucketChanged);
                        }
                        is_stale = true;
                    }
                    Err(error) => errors.push(error.to_string()),
                }
                if place.rule.holds(|replica| heard.contains(&replica)) {
                    return Ok((pages, place));
                }
            }

            if is_stale {
                self.await_newer_layout(&place.view).await;
                budget.note_answers();
            }
            if !self.may_try_again(&mut budget).await {
                return Err(ReadError::NotEnoughReplicas(errors.join("; ")));
            }
        }
    }
}
