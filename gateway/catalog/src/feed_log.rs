//! The log of a bucket's feed: numbered batches of events, and its subscriptions' cursors (docs/internals/design/feed.md).
//!
//! They are registers of a hidden bucket, so they spread over partitions and are repaired like any rows. Each era has a log of its
//! own, because a recovery may leave holes.
//!
//! ```text
//! batch/ERA/NUMBER   written once, and only after the batch before it
//! trimmed/ERA        the first batch that counts; raised before any is deleted
//! cursor/NAME        a subscription's progress and lease
//! ```

use crate::model::feed::LogPosition;
use crate::record::{Record, records};
use crate::registers::{Register, Registers};
use crate::skip::skip_damaged;
use crate::{Catalog, CatalogError};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_coordinator::{BucketRef, Listed};
use ringfort_jobs::{Interrupted, Lease, LeaseHolder};
use ringfort_ring::id::{Era, Generation};
use ringfort_types::event::KeyEvent;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;
use ringfort_wire::message::After;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const SHARD_COUNT: u16 = 16;
const CURSORS: &str = "cursor/";
const MARKS: &str = "trimmed/";
/// How many batches one step of trimming deletes, and how many at once.
const TRIMMED_MAX: usize = 500;
const TRIMMED_AT_ONCE: usize = 4;

/// Events that were published together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Every change that was acknowledged before this time has its event in an earlier batch.
    pub published_before_ms: u64,
    /// The events. Those of one key are in order.
    pub events: Vec<KeyEvent>,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// How far a subscription has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Tells it from earlier subscriptions of the same name.
    pub since: Generation,
    /// The next batch to deliver.
    pub next: LogPosition,
    /// The newest era that its consumer has accepted.
    pub accepted_era: Era,
    /// Every change that was acknowledged before this time has been delivered, except in gaps.
    pub delivered_before_ms: u64,
    /// Who delivers.
    pub lease: Lease,
    /// Why the last try failed.
    pub last_error: Option<String>,
    /// How many tries in a row have failed.
    pub failures: u32,
    /// How often it went on although events may have been missing.
    pub gaps: u64,
    /// When it did so last, in milliseconds since 1970.
    pub last_gap_ms: Option<u64>,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// The first event that a subscription could not deliver. Those before it have arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StuckEvent {
    /// Where the cursor stood. Once that has moved, the rest means nothing.
    pub cursor: LogPosition,
    /// How many of the subscription's events lie between the cursor and this one.
    pub offset: u32,
    /// The consumer's id for it.
    pub id: String,
    /// The consumer's name for its kind.
    pub name: String,
    /// Its key.
    pub key: String,
    /// Whether an operator has given it up.
    pub is_skipped: bool,
}

/// A release that does not know it only sends some events again.
const STUCK_EVENT: Extension<StuckEvent> = Extension::new(ExtensionTag::optional(1));

impl Progress {
    /// The event at which the last delivery from the cursor has failed.
    pub fn stuck_event(&self) -> Option<StuckEvent> {
        // Without it, delivery begins at the cursor and finds the event again.
        let event = self.extensions.get(STUCK_EVENT).ok().flatten();
        event.filter(|it| it.cursor == self.next)
    }

    /// Replaces it.
    pub fn set_stuck_event(&mut self, event: Option<&StuckEvent>) {
        self.extensions.set(STUCK_EVENT, event);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TrimMark {
    first: u64,
    /// The batches before this one have been deleted.
    deleted: u64,
    lease: Lease,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("feed-log", types: [Batch, Progress, TrimMark], extensions: [STUCK_EVENT]);

records!(Batch, Progress, TrimMark);

/// One era of one log. Cheap to clone.
#[derive(Clone)]
pub struct FeedLog {
    registers: Registers,
    era: Era,
}

impl Catalog {
    /// The current log of a bucket, by the bucket's id or the log's.
    pub fn feed_log(&self, id: BucketId) -> FeedLog {
        FeedLog {
            registers: self.registers.in_bucket(log_bucket(id.feed_log())),
            era: self.era(),
        }
    }
}

/// Returns the hidden bucket of the log with this id.
pub(crate) const fn log_bucket(id: BucketId) -> BucketRef {
    BucketRef {
        id,
        generation: Generation(0),
        shard_count: SHARD_COUNT,
        ..BucketRef::SYSTEM
    }
}

impl FeedLog {
    /// Its era.
    pub fn era(&self) -> Era {
        self.era
    }

    /// The same feed's log of another era.
    #[must_use]
    pub fn in_era(&self, era: Era) -> Self {
        Self {
            era,
            ..self.clone()
        }
    }

    /// This era, and the earlier ones in which the feed has had batches. A restore skips many.
    #[boxed]
    pub async fn eras(&self) -> Result<BTreeSet<Era>, CatalogError> {
        let mut names = Vec::new();
        if self.era > Era(0) {
            names = self.registers.folders("batch/").await?;
            names.extend(self.registers.names_below(MARKS).await?);
        }
        let eras = names.iter().filter_map(|it| it.parse().ok().map(Era));
        Ok(eras.filter(|it| *it < self.era).chain([self.era]).collect())
    }

    /// The number of the first batch that counts. What was read or written at a lower number proves nothing: a paused publisher
    /// may have filled the place of a deleted batch.
    #[boxed]
    pub async fn first(&self) -> Result<u64, CatalogError> {
        Ok(self.mark().await?.record.unwrap_or_default().first)
    }

    /// [`FeedLog::first`], and the place after the last batch at some time during the call. All before `known` must have been written.
    #[boxed]
    pub async fn bounds(&self, known: u64) -> Result<(u64, LogPosition), CatalogError> {
        let (era, mut low) = (self.era, known);
        loop {
            // All batches before `low` were written, and the one at `high` was not found.
            let (mut high, mut step) = (low, 1_u64);
            while self.holds(high).await? {
                (low, high) = (high + 1, high.saturating_add(step));
                step = step.saturating_mul(2);
            }
            while low < high {
                let middle = low + (high - low) / 2;
                if self.holds(middle).await? {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            let first = self.first().await?;
            if first <= low {
                return Ok((first, LogPosition { era, batch: low }));
            }
            low = first;
        }
    }

    /// The batch with this number. Check [`FeedLog::first`] afterwards.
    #[boxed]
    pub async fn read(&self, number: u64) -> Result<Option<Batch>, CatalogError> {
        Ok(self.registers.read(&self.batch_name(number)).await?.record)
    }

    /// Writes a batch unless its place is taken, and returns whether it did. Check [`FeedLog::first`] afterwards.
    #[boxed]
    pub async fn append(&self, number: u64, batch: &Batch) -> Result<bool, CatalogError> {
        let place = self.registers.vacant(&self.batch_name(number));
        place.swap(Some(batch)).await
    }

    /// Deletes a batch that is before [`FeedLog::first`].
    #[boxed]
    pub async fn delete(&self, number: u64) -> Result<(), CatalogError> {
        let name = self.batch_name(number);
        match self.registers.remove(&name).await {
            Err(error) if error.is_lost() => self.registers.discard_lost(&name).await,
            removed => removed.map(drop),
        }
    }

    /// Deletes some of the batches that are older than the retention. Returns when there will be more to do, in milliseconds since
    /// 1970, or `None` if the log is empty.
    #[boxed]
    pub async fn trim(
        &self,
        retention_ms: u64,
        now_ms: u64,
        holder: &LeaseHolder,
    ) -> Result<Option<u64>, Interrupted> {
        let mut found = self.mark().await?;
        let mut mark = found.record.clone().unwrap_or_default();
        let due = |(number, written_ms): &(u64, u64)| match *number < mark.first {
            true => 0,
            false => written_ms.saturating_add(retention_ms),
        };
        let first_due_ms = self.list(mark.deleted, 1).await?.first().map(due);
        if first_due_ms.is_none_or(|due_ms| due_ms > now_ms) {
            return Ok(first_due_ms);
        }
        let leased = TrimMark {
            lease: holder.acquire(mark.lease)?,
            ..mark.clone()
        };
        let oldest = self.list(mark.deleted, TRIMMED_MAX).await?;
        found.save(leased).await?;
        // The replicas' clocks have dated the lease, so a gateway whose clock is ahead deletes nothing early.
        let expired = oldest.iter().take_while(|it| due(it) <= found.written_ms);
        let expired: Vec<u64> = expired.map(|(number, _)| *number).collect();
        let Some(end) = expired.last().map(|last| last + 1) else {
            mark.lease = Lease::default();
            found.save(mark).await?;
            return Err(Interrupted::Superseded);
        };
        mark.first = mark.first.max(end);
        mark.lease = holder.renewal();
        found.save(mark.clone()).await?;
        let deletions = stream::iter(expired).map(|number| self.delete(number).boxed());
        deletions
            .buffer_unordered(TRIMMED_AT_ONCE)
            .try_collect::<()>()
            .await?;
        mark.deleted = end;
        mark.lease = Lease::default();
        found.save(mark).await?;
        Ok(Some(now_ms))
    }

    /// Reads a subscription's register.
    #[boxed]
    pub async fn progress(&self, name: &str) -> Result<Register<Progress>, CatalogError> {
        self.registers.read(&format!("{CURSORS}{name}")).await
    }

    pub(super) async fn remove_bookkeeping(&self) -> Result<(), CatalogError> {
        for prefix in [CURSORS, MARKS] {
            for name in self.registers.all_names(prefix).await? {
                self.registers.remove(&name).await?;
            }
        }
        Ok(())
    }

    /// Whether a batch has this number. A damaged one counts.
    ///
    /// # Errors
    /// If its replicas do not answer.
    pub async fn holds(&self, number: u64) -> Result<bool, CatalogError> {
        let exists = self.registers.exists(&self.batch_name(number)).await;
        Ok(skip_damaged(exists)?.unwrap_or(true))
    }

    async fn mark(&self) -> Result<Register<TrimMark>, CatalogError> {
        self.registers.read(&self.mark_name()).await
    }

    /// The first batches from a number on, and when they were written.
    async fn list(&self, from: u64, limit: usize) -> Result<Vec<(u64, u64)>, CatalogError> {
        let (prefix, from) = (self.batch_prefix(), self.batch_name(from));
        let page = self.registers.page(&prefix, After::At(from), None, limit);
        let entries = page.await?.entries;
        let numbered = entries.into_iter().filter_map(|entry| match entry {
            Listed::Object { key, summary } => Some((
                key.strip_prefix(&prefix)?.parse().ok()?,
                summary.modified_ms,
            )),
            Listed::Uploads { .. } | Listed::Versions(_) | Listed::Prefix(_) => None,
        });
        Ok(numbered.collect())
    }

    fn batch_prefix(&self) -> String {
        format!("batch/{}/", self.era.0)
    }

    fn batch_name(&self, number: u64) -> String {
        format!("{}{number:020}", self.batch_prefix())
    }

    fn mark_name(&self) -> String {
        format!("{MARKS}{}", self.era.0)
    }
}
