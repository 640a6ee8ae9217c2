//! Finds the outboxes that hold events, and empties them (docs/internals/design/feed.md). A key's *outbox* is the part of its
//! value where change events wait until they are published to the bucket's feed.

use crate::congestion::round_deadline;
use crate::list::places_of;
use crate::view::{ClusterView, Place};
use crate::{BucketRef, Change, Coordinator, InlineBody, OperationContext, Seen, WriteError};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use ringfort_ring::id::DiskId;
use ringfort_types::event::EventId;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{ChangeMark, DiskFeeds, SurveyFeedsRequest};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long to wait for the remaining nodes once most have answered.
const STRAGGLER: Duration = Duration::from_millis(500);
/// How far an event's time may be ahead of the time at which its change was acknowledged.
const SKEW_MS: u64 = 1_000;

/// The disks' reports on the change events that are not published yet, for all buckets.
pub struct FeedSurvey {
    /// The report of each disk that answered.
    pub disks: BTreeMap<DiskId, DiskFeeds>,
    view: Arc<ClusterView>,
    began_ms: u64,
}

impl FeedSurvey {
    /// Returns the median of the nodes' clocks, in milliseconds since 1970, or this process's time if no node has answered.
    pub fn clock_ms(&self) -> u64 {
        let mut clocks: Vec<u64> = self.disks.values().map(|it| it.clock_ms).collect();
        clocks.sort_unstable();
        clocks
            .get(clocks.len() / 2)
            .copied()
            .unwrap_or(self.began_ms)
    }

    /// Returns a time up to which the bucket's change feed is complete: every change acknowledged before that time has been
    /// published.
    ///
    /// Returns `None` unless a majority of each shard's replicas has responded to this survey.
    pub fn published_before_ms(&self, bucket: BucketRef) -> Option<u64> {
        let places = places_of(bucket, &self.view);
        let times = places
            .iter()
            .map(|(_, place)| self.clear_before_ms(bucket.id, place));
        // `None` sorts first, so one shard without a majority makes the result `None`.
        let earliest_ms = times.min().flatten()?;
        Some(earliest_ms.min(self.began_ms).saturating_sub(SKEW_MS))
    }

    /// Returns the buckets that may have an unpublished event from before `before_ms`, each with the disks that report one.
    pub fn overdue(&self, before_ms: u64) -> BTreeMap<BucketId, Vec<DiskId>> {
        let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (disk, said) in &self.disks {
            for pending in said.pending.iter().filter(|it| it.oldest_ms < before_ms) {
                // Ignore an event that only a minority holds. Either the event was published already, or its write has not
                // succeeded. A repair resolves both cases.
                let is_minority = pending.partition.is_some_and(|partition| {
                    let place = self.view.place(partition);
                    place.and_then(|it| self.clear_before_ms(pending.bucket, &it))
                        >= Some(before_ms)
                });
                if !is_minority {
                    found.entry(pending.bucket).or_default().push(*disk);
                }
            }
        }
        found.values_mut().for_each(Vec::dedup);
        found
    }

    /// Returns a time before which all of the bucket's change events in this partition have been published.
    ///
    /// Each replica reports a time before which it holds no unpublished event. The result is the latest time that a majority
    /// confirms. That is enough, because a successful write keeps its event on a majority until publication. Two majorities
    /// always share a replica, and that replica would have reported the event.
    fn clear_before_ms(&self, bucket: BucketId, place: &Place) -> Option<u64> {
        let of_disk = |disk| {
            let said = self
                .disks
                .get(&disk)
                .filter(|it| it.votes_in(place.partition))?;
            let first = said.pending.partition_point(|it| it.bucket < bucket);
            let pending = said.pending[first..]
                .iter()
                .take_while(|it| it.bucket == bucket);
            let here = pending.filter(|it| it.partition.is_none_or(|it| it == place.partition));
            Some(here.map(|it| it.oldest_ms).fold(said.clock_ms, u64::min))
        };

        let times = place
            .rule
            .members()
            .into_iter()
            .filter_map(|it| of_disk(it.disk));
        times
            .filter(|time| place.rule.holds(|it| of_disk(it.disk) >= Some(*time)))
            .max()
    }
}

impl Coordinator {
    /// Asks every node about the unpublished change events of all buckets. Returns `None` until the cluster has formed.
    ///
    /// `marks` holds the mark from each disk's previous response. A mark counts the changes to the feed logs on that disk.
    #[boxed]
    pub async fn survey_feeds(&self, marks: &BTreeMap<DiskId, ChangeMark>) -> Option<FeedSurvey> {
        let view = self.view()?;
        let began_ms = self.environment().now_ms();
        let layout = Arc::clone(&view.layout);
        let mut of_nodes = vec![Vec::new(); layout.nodes.len()];
        for disk in &layout.disks {
            if let Some(own) = of_nodes.get_mut(usize::from(disk.node)) {
                own.extend(marks.get(&disk.id).map(|mark| (disk.id, *mark)));
            }
        }

        let mut asked = FuturesUnordered::new();
        for (node, marks) in layout.nodes.iter().zip(of_nodes) {
            let layout_version = layout.version;
            asked.push(self.ask_node(
                node.id,
                SurveyFeedsRequest {
                    layout_version,
                    marks,
                },
            ));
        }

        let mut disks = BTreeMap::new();
        let mut answered = 0;
        let mut deadline = round_deadline();
        while let Ok(Some(reply)) = timeout_at(deadline, asked.next()).await {
            let Ok(reply) = reply else { continue };
            disks.extend(reply.disks.into_iter().map(|it| (it.disk, it)));
            answered += 1;
            if answered * 2 > layout.nodes.len() {
                deadline = deadline.min(Instant::now() + STRAGGLER);
            }
        }
        Some(FeedSurvey {
            disks,
            view,
            began_ms,
        })
    }

    /// Removes the events up to and including `published` from a key's outbox, where change events wait to be published.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn clear_outbox(
        &self,
        bucket: BucketRef,
        key: ObjectKey,
        published: EventId,
    ) -> Result<(), WriteError> {
        let row = RowKey::object(bucket.id, key);
        if let Some(()) = self.clear_own_outbox(bucket, &row, published).await {
            return Ok(());
        }

        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = seen.state.cloned().unwrap_or_default();
            let mut events = state.outbox();
            if events.first().is_none_or(|oldest| oldest.id > published) {
                return Change::Refuse(());
            }
            events.retain(|event| event.id > published);
            state.set_outbox(&events);
            Change::write(state, InlineBody::Keep)
        };

        let operation = OperationContext {
            is_recorded: false,
            ..self.operation(None)
        };
        self.propose(bucket, &row, &operation, decide)
            .await
            .map(drop)
    }
}
