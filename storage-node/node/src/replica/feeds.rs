//! Tells gateways where change feeds have work: which rows on this disk have unpublished events, and which event logs have
//! changed (docs/internals/design/feed.md).

use super::{DiskReplica, node_error};
use ringfort_engine::{Engine, EngineError};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::{BucketId, RowKey};
use ringfort_wire::error::NodeError;
use ringfort_wire::glance::outbox;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{
    ChangeMark, DiskFeeds, ListOutboxesReply, ListOutboxesRequest, PendingEvents,
};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Rows that are examined at a time.
const PAGE: usize = 500;
/// The maximum number of rows per bucket to examine when looking for unpublished events.
const SURVEYED_MAX: usize = 20_000;
/// An event that is dated more than this far in the future comes from a wrong clock, so its real age is unknown.
const AHEAD_MS_MAX: u64 = 1_000;
/// Sorts after every key, because keys are UTF-8.
const AFTER_ALL_KEYS: &[u8] = &[0xff];

/// Tracks which event logs have changed on this disk. Each event log is identified by a `BucketId`.
///
/// Writes to event logs are numbered in one sequence. The `u64` is the number of the latest write. The map has the number of each
/// log's latest write.
#[derive(Default)]
pub(super) struct LogChanges(Mutex<(u64, BTreeMap<BucketId, u64>)>);

impl LogChanges {
    pub(super) fn note(&self, log: BucketId) {
        let (count, logs) = &mut *self.0.lock();
        *count += 1;
        logs.insert(log, *count);
    }

    /// Returns the number of writes to event logs so far, and the ids of the logs that have changed.
    ///
    /// `seen` is the number that an earlier call returned, and changes are counted from that call. Without `seen`, the ids are
    /// `None`.
    fn since(&self, seen: Option<u64>) -> (u64, Option<Vec<BucketId>>) {
        let (count, logs) = &*self.0.lock();
        let changed = seen.map(|seen| {
            if seen >= *count {
                return Vec::new();
            }
            logs.iter()
                .filter(|(_, at)| **at > seen)
                .map(|(log, _)| *log)
                .collect()
        });
        (*count, changed)
    }
}

impl DiskReplica {
    /// Reports this disk's unpublished events, and the event logs that have changed since `seen`.
    ///
    /// If `layout` is given, the reply also says in which partitions this disk votes. Pass it only if the requester has the same
    /// layout version.
    pub(crate) async fn survey_feeds(
        &self,
        layout: Option<&Layout>,
        seen: Option<ChangeMark>,
    ) -> Result<DiskFeeds, NodeError> {
        let engine = self.engine().clone();
        let clock_ms = self.inner.environment.now_ms();
        let start = self.inner.start.id().0;
        let seen = seen.filter(|it| it.start == start).map(|it| it.count);
        let (count, changed_logs) = self.inner.log_changes.since(seen);
        let scan = move || pending_events(&engine, clock_ms);
        let pending = self.engine().scanning(scan).await.map_err(node_error)?;
        Ok(DiskFeeds {
            disk: self.id(),
            clock_ms,
            // `votes` tells the requester which partitions the scan has covered, so compute it after the scan. If the disk left a
            // partition during the scan, it may have deleted rows there before the scan reached them.
            votes: layout.map(|it| self.votes(it)).unwrap_or_default(),
            pending,
            mark: ChangeMark { start, count },
            changed_logs,
        })
    }

    pub(crate) async fn list_outboxes(
        &self,
        request: ListOutboxesRequest,
    ) -> Result<ListOutboxesReply, NodeError> {
        let engine = self.engine().clone();
        let clock_ms = self.inner.environment.now_ms();
        let scan = move || {
            let after = request.after.as_ref().map_or(&[][..], |it| it.as_bytes());
            let mut rows = engine.outbox_keys(Bound::Excluded((request.bucket, after)), PAGE)?;
            rows.retain(|row| row.bucket == request.bucket);
            let last = rows.last().filter(|_| rows.len() == PAGE);
            let mut reply = ListOutboxesReply {
                keys: Vec::new(),
                examined_to: last.map(|row| row.key.clone()),
            };
            for row in rows {
                let oldest = oldest_event(&engine, &row, clock_ms)?;
                if oldest.is_some_and(|(_, time_ms)| time_ms < request.before_ms) {
                    reply.keys.push(row.key);
                }
            }
            Ok(reply)
        };
        self.engine().scanning(scan).await.map_err(node_error)
    }

    fn votes(&self, layout: &Layout) -> Vec<u8> {
        let mut votes = vec![0; layout.standard_partitions().div_ceil(8) as usize];
        for (partition, epoch) in self.inner.members.voting() {
            if let Some(byte) = votes.get_mut(partition.0 as usize / 8)
                && layout.row(partition).is_some_and(|row| row.epoch == epoch)
                && !self.engine().partition(partition).is_lost()
            {
                *byte |= 1 << (partition.0 % 8);
            }
        }
        votes
    }
}

fn pending_events(engine: &Engine, clock_ms: u64) -> Result<Vec<PendingEvents>, EngineError> {
    let mut oldest = BTreeMap::new();
    let mut page = engine.outbox_keys(Bound::Unbounded, PAGE)?;
    let mut examined = 0;
    loop {
        for row in &page {
            if let Some((partition, time_ms)) = oldest_event(engine, row, clock_ms)? {
                let known = oldest
                    .entry((row.bucket, Some(partition)))
                    .or_insert(time_ms);
                *known = time_ms.min(*known);
            }
        }

        let Some(last) = page.last().filter(|_| page.len() == PAGE) else {
            break;
        };
        examined = if page[0].bucket == last.bucket {
            examined + PAGE
        } else {
            0
        };
        let mut after = last.key.as_bytes();
        if examined >= SURVEYED_MAX {
            oldest.insert((last.bucket, None), 0);
            after = AFTER_ALL_KEYS;
            examined = 0;
        }
        page = engine.outbox_keys(Bound::Excluded((last.bucket, after)), PAGE)?;
    }

    let pending = oldest
        .into_iter()
        .map(|((bucket, partition), oldest_ms)| PendingEvents {
            bucket,
            partition,
            oldest_ms,
        });
    Ok(pending.collect())
}

/// Returns the row's partition and the time of its oldest unpublished event, or `None` if it has no such event.
///
/// A time more than `AHEAD_MS_MAX` after `clock_ms` comes from a wrong clock. That event could be of any age, so its time counts
/// as 0.
fn oldest_event(
    engine: &Engine,
    key: &RowKey,
    clock_ms: u64,
) -> Result<Option<(PartitionId, u64)>, EngineError> {
    Ok(engine.row(key)?.and_then(|row| {
        let times = outbox(&row.state).into_iter().map(|event| event.time_ms);
        let trusted = times.map(|it| if it > clock_ms + AHEAD_MS_MAX { 0 } else { it });
        Some((row.partition, trusted.min()?))
    }))
}
