//! Counts the bytes that a link has yet to send, and estimates how long they take.
//!
//! They wait in two places: in the events after the feed's cursor, and in the transfer queue. Each process reads a batch of events
//! once, and remembers its bytes.

use crate::send::transfer_queue::{Tickets, bytes_of};
use crate::send::transfers::TransferRecord;
use crate::state::log_tally::{BatchBytes, LogTally};
use crate::state::record::{LinkName, hash_of};
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::replication::Backlog;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{Batch, Bucket};
use ringfort_feed::SubscriptionStatus;
use ringfort_objects::history::WHOLE_BYTES;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_wire::task::boxed;
use tokio::time::Instant;

/// How many batches one status reads, and how many a process remembers for a link.
const READS_MAX: u64 = 512;
const BATCHES_MAX: u64 = 100_000;
const READS_AT_ONCE: usize = 16;

impl LogTally {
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
        let reads = reads.map(|read| skip_damaged(read).map(Option::flatten));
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
