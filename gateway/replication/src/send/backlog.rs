//! Counts the bytes that a link has yet to send, and estimates how long they take.
//!
//! They wait in two places: in the events after the feed's cursor, and in the transfer queue. Each process reads a batch of events
//! once, and remembers its bytes.

use crate::link::record::{LinkName, hash_of};
use crate::send::transfer_queue::{Tickets, bytes_of};
use crate::send::transfers::TransferRecord;
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::replication::Backlog;
use ringfort_catalog::{Batch, Bucket};
use ringfort_feed::SubscriptionStatus;
use ringfort_objects::history::WHOLE_BYTES;
use ringfort_ring::id::Era;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// How many batches one status reads, and how many a process remembers for a link.
const READS_MAX: u64 = 512;
const BATCHES_MAX: u64 = 100_000;
const READS_AT_ONCE: usize = 16;
/// The cursor's pace is that of the last half minute, and counts once it was watched for a while.
const PACE_OVER: Duration = Duration::from_secs(30);
const PACE_AFTER: Duration = Duration::from_secs(2);

/// The new objects in a batch.
#[derive(Default)]
struct BatchBytes {
    small: u64,
    /// With the hash of each key. The stored cursor lags, so these may have tickets already.
    large: Vec<(String, u64)>,
}

/// What a process knows about the events after a link's cursor.
#[derive(Default)]
pub(crate) struct LogTally {
    log: Option<(BucketId, Era)>,
    batches: BTreeMap<u64, BatchBytes>,
    /// Where the cursor was, since the link has been behind.
    cursors: VecDeque<(Instant, u64)>,
}

impl LogTally {
    /// Forgets what the cursor has passed, and returns the first batch that is not counted.
    fn advance(&mut self, log: (BucketId, Era), cursor: u64, now: Instant) -> u64 {
        if self.log != Some(log) {
            *self = Self {
                log: Some(log),
                ..Self::default()
            };
        }
        self.batches = self.batches.split_off(&cursor);
        self.cursors.retain(|it| now - it.0 <= PACE_OVER);
        self.cursors.push_back((now, cursor));
        let counted = self
            .batches
            .keys()
            .zip(cursor..)
            .take_while(|it| *it.0 == it.1);
        cursor + counted.count() as u64
    }

    fn bytes(&self, tickets: &Tickets) -> u64 {
        let mut bytes = 0_u64;
        for (number, batch) in &self.batches {
            let is_unticketed = |(hash, size): &&(String, u64)| {
                let mut own = tickets.0.get(hash).into_iter().flatten();
                !own.any(|it| it.position.batch <= *number && it.bytes >= *size)
            };
            let large = batch.large.iter().filter(is_unticketed).map(|it| it.1);
            bytes = large.fold(bytes.saturating_add(batch.small), u64::saturating_add);
        }
        bytes
    }

    /// How long so many batches take at the cursor's pace.
    fn estimate_ms(&self, batches: u64) -> Option<u64> {
        let (first, last) = (self.cursors.front()?, self.cursors.back()?);
        let watched = Some(last.0 - first.0).filter(|it| *it >= PACE_AFTER)?;
        let passed = last.1.checked_sub(first.1)?;
        let estimate_ms = (watched.as_millis() * u128::from(batches)).checked_div(passed.into())?;
        estimate_ms.try_into().ok()
    }
}

impl Replicator {
    /// What waits in the log and in the background.
    #[boxed]
    pub(crate) async fn backlog(
        &self,
        bucket: &Bucket,
        name: &LinkName,
        (feed, clock_ms): (&SubscriptionStatus, u64),
        (tickets, record): (&Tickets, &TransferRecord),
    ) -> Result<Backlog, ReplicationError> {
        let logged = self.logged_backlog(bucket, name, feed, tickets).await?;
        let left = tickets.0.iter().map(|(hash, tickets)| {
            let arrived = record.arrived.get(hash).copied().unwrap_or(0);
            bytes_of(tickets).saturating_sub(arrived)
        });
        let (left, is_running) = (
            left.fold(0, u64::saturating_add),
            record.is_running(clock_ms),
        );
        let bytes = left.saturating_add(logged.bytes);
        let bytes_per_second = Some(record.bytes_per_second).filter(|it| *it > 0 && is_running);
        // Events share the line with the transfers. If no byte is left, the rest takes an unknown time.
        let estimate_ms = if tickets.is_empty() {
            logged.estimate_ms
        } else {
            let estimate_ms = bytes_per_second
                .filter(|_| left > 0)
                .map(|it| bytes.saturating_mul(1_000) / it);
            estimate_ms.map(|it| it.max(logged.estimate_ms.unwrap_or(0)))
        };
        Ok(Backlog {
            bytes,
            is_partial: logged.is_partial || tickets.is_partial(),
            transfers: tickets.0.len() as u64,
            bytes_per_second,
            estimate_ms,
        })
    }

    #[boxed]
    async fn logged_backlog(
        &self,
        bucket: &Bucket,
        name: &LinkName,
        feed: &SubscriptionStatus,
        tickets: &Tickets,
    ) -> Result<Backlog, ReplicationError> {
        if feed.backlog_batches == 0 {
            self.tallies.lock().remove(name);
            return Ok(Backlog {
                estimate_ms: Some(0),
                ..Backlog::default()
            });
        }
        let (log, cursor) = (self.catalog.feed_log(bucket.reference.id), feed.next.batch);
        if feed.next.era != log.era() {
            return Ok(Backlog {
                is_partial: true,
                ..Backlog::default()
            });
        }
        let (id, end) = (
            (bucket.reference.id, log.era()),
            cursor + feed.backlog_batches,
        );
        let first = self
            .tallies
            .lock()
            .entry(name.clone())
            .or_default()
            .advance(id, cursor, Instant::now());
        let numbers = first..end.min(first + READS_MAX).min(cursor + BATCHES_MAX);
        let reads: Vec<_> = numbers
            .clone()
            .map(|number| log.read(number).boxed())
            .collect();
        let reads = stream::iter(reads).buffered(READS_AT_ONCE).boxed();
        let read: Vec<Option<Batch>> = reads.try_collect().await?;
        let mut tallies = self.tallies.lock();
        let tally = tallies.entry(name.clone()).or_default();
        for (number, batch) in numbers.zip(read) {
            tally
                .batches
                .extend(batch.map(|it| (number, count(&it.events, bucket, name))));
        }
        Ok(Backlog {
            bytes: tally.bytes(tickets),
            is_partial: (tally.batches.range(cursor..end).count() as u64) < feed.backlog_batches,
            estimate_ms: tally.estimate_ms(feed.backlog_batches),
            ..Backlog::default()
        })
    }
}

/// An event does not tell an object's tags, so a rule that selects by tags counts all objects below its prefix.
fn count(events: &[KeyEvent], bucket: &Bucket, name: &LinkName) -> BatchBytes {
    let mut bytes = BatchBytes::default();
    for KeyEvent { key, event } in events {
        let is_new = matches!(
            event.kind,
            EventKind::Put | EventKind::Post | EventKind::Copy | EventKind::CompleteMultipartUpload
        );
        let all = bucket.settings.replication.iter();
        let is_covered = all
            .flat_map(|it| it.rules_to(&name.destination))
            .any(|it| it.covers(key.as_str()));
        let is_sent = is_new && is_covered && event.source.cause != Cause::Replication;
        match event
            .object
            .as_ref()
            .filter(|_| is_sent)
            .map_or(0, |it| it.size)
        {
            size if size > WHOLE_BYTES => bytes.large.push((hash_of(key), size)),
            size => bytes.small += size,
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cursor_that_was_seen_to_move_gives_an_estimate() {
        let (mut tally, began) = (LogTally::default(), Instant::now());
        let mut estimate_ms = |seconds, cursor| {
            let now = began + Duration::from_secs(seconds);
            tally.advance((BucketId([1; 16]), Era(0)), cursor, now);
            tally.estimate_ms(100)
        };
        assert_eq!(estimate_ms(0, 0), None);
        assert_eq!(estimate_ms(5, 0), None);
        assert_eq!(estimate_ms(10, 50), Some(20_000));
        assert_eq!(estimate_ms(39, 50), None);
    }
}
