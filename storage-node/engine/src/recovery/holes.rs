//! Handles *holes*: parts of the synced log that are damaged or missing, and whose records neither a header nor the index names.
//!
//! A hole may hide any row, removal or fact, so the disk ends its identity in every partition. It keeps all other records. The
//! other replicas refill it, or an operator accepts what is left.
//!
//! Recovery never writes into a hole. Until the endings are durable, the hole is the only evidence of the loss. Afterwards, the
//! disk [lists the hole](crate::hole_list), so that it does not end the disk's next identities too.
//!
//! A listed hole may become readable again. If a replay then uses its records, the identities end once more, because those
//! records may bring back rows that were deleted meanwhile.

use super::rot::fact_item;
use super::survey::LogSummary;
use super::{Recovery, io_failure, partition_facts};
use crate::disk::is_full;
use crate::hole_list;
use crate::queue::{QueuedRecord, RecordSource};
use crate::scrub::{CorruptLocation, live_records};
use crate::segment::location::Location;
use crate::segment::record_format::{FactKey, number};
use crate::store::Store;
use crate::types::{CorruptContent, EngineError};
use ringfort_ring::id::PartitionId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// More sequence numbers than a hole at the end of the log can hide.
const HIDDEN_SEQUENCES_MAX: u64 = 1 << 40;

/// Returns the hole from `from` to the unknown end of a segment. With `from` 0, the whole file is missing.
pub(super) fn rest_of(segment: u64, from: u64) -> CorruptLocation {
    let to = u64::MAX;
    CorruptLocation { segment, from, to }
}

/// Returns the empty hole that stands for a missing segment whose records the index has named. It excuses no damage.
pub(super) fn placeholder(segment: u64) -> CorruptLocation {
    let (from, to) = (0, 0);
    CorruptLocation { segment, from, to }
}

fn covers(outer: &CorruptLocation, inner: &CorruptLocation) -> bool {
    outer.segment == inner.segment && outer.from <= inner.from && inner.to <= outer.to
}

impl Store {
    fn known_partitions(&self) -> BTreeSet<PartitionId> {
        let state = self.state.read();
        let joined = state.facts.keys().filter_map(|key| match key {
            FactKey::Joined(partition) | FactKey::Epoch(partition) => Some(*partition),
            _ => None,
        });
        joined.chain(state.digests.partitions()).collect()
    }

    /// Whether unreadable bytes may hold the only copy of a write, and nobody has accepted that loss yet. A spare disk that has
    /// handed over all its data has no such write.
    pub(crate) fn must_keep_holes(&self) -> bool {
        let is_unneeded =
            self.is_spare.load(Ordering::Relaxed) && self.state.read().digests.is_empty();
        !is_unneeded && self.has_lost_every_vote()
    }

    /// Returns the missing segments that an operator may still put back: all of them, until the disk has been refilled or its
    /// loss has been accepted.
    pub(crate) fn awaited_segments(&self) -> Result<BTreeSet<u64>, EngineError> {
        let held = Vec::from_iter(self.state.read().digests.partitions());
        let is_lost = |it: &PartitionId| partition_facts(self, *it).is_lost();
        if !held.iter().any(is_lost) && !self.has_lost_every_vote() {
            return Ok(BTreeSet::new());
        }
        hole_list::missing_segments(&*self.disk).map_err(io_failure("read the list of holes"))
    }

    /// Whether the disk has ended its identity in every partition, and has joined none since.
    fn has_lost_every_vote(&self) -> bool {
        let partitions = self.known_partitions();
        !partitions.is_empty()
            && partitions
                .iter()
                .all(|it| partition_facts(self, *it).is_lost())
    }
}

impl Recovery {
    /// Reports the holes that the disk has not handled before.
    pub(super) fn report_new_holes(&mut self, survey: &LogSummary) {
        let is_new = |hole: &&CorruptLocation| {
            let mut listed = self.listed_holes.iter();
            !listed.any(|it| covers(it, hole) && !survey.healed.contains(it))
        };
        self.report.holes = survey.holes.iter().filter(is_new).copied().collect();
        self.gives_up_all = !self.report.holes.is_empty()
            || !survey.healed.is_empty()
            || self.old_index.has_returned;

        let missing = &mut self.report.missing_segments;
        let files = self.report.holes.iter().filter(|it| it.from == 0);
        missing.extend(files.map(|it| it.segment));
        missing.sort_unstable();
        missing.dedup();
    }

    /// Returns the records that end every identity that this disk may have had.
    ///
    /// The log alone cannot tell which those are, because a hole may hide that the disk has joined a partition. But the disk
    /// stores each layout before it joins, and no epoch exceeds its layout's version.
    pub(super) fn end_all_identities(&self, survey: &LogSummary) -> Vec<QueuedRecord> {
        tracing::error!(
            disk = %self.store.disk_id, holes = ?self.report.holes, readable_again = ?survey.healed,
            "the log is damaged, and nothing tells what it held there: the disk keeps its other data, but stops voting. Other \
             replicas refill it if they can; otherwise `ringfort doctor` says what to do"
        );
        // If a hidden removal becomes readable again, it must not outrank the rows that are written from now on.
        self.store.state.write().next_sequence += HIDDEN_SEQUENCES_MAX;

        let layout = self.store.options.layout;
        let mut partitions = self.store.known_partitions();
        partitions.extend((0..layout.partitions).map(PartitionId));
        let endings = partitions.into_iter().map(|partition| {
            let facts = partition_facts(&self.store, partition);
            let joined = layout.version.max(facts.epoch.max(facts.joined).0);
            let value = number(joined.saturating_add(1));
            fact_item(FactKey::Lost(partition), value, RecordSource::Submitted)
        });
        endings.collect()
    }

    /// Reports the links whose bytes lie in a hole, so that they are fetched again. A refill would skip them as present.
    pub(super) fn name_links_into(&mut self, holes: &[CorruptLocation]) -> Result<(), EngineError> {
        if holes.is_empty() {
            return Ok(());
        }
        let is_in = |at: &Location| holes.iter().any(|hole| hole.holds(at.position));
        for live in live_records(&self.store, &is_in)? {
            if let CorruptContent::Chunk { id, .. } = live.as_rot().held {
                self.report.lost_chunks.push(id);
            }
        }
        Ok(())
    }

    /// Adds the new holes to the disk's list, and removes those in `healed`. The identities must have ended durably.
    ///
    /// Also lists the missing segments that are no holes. If one returns when the index is lost, the rebuild must not trust it.
    pub(super) fn list_holes(&self, healed: &[CorruptLocation]) -> Result<(), EngineError> {
        let has_news = self.gives_up_all || !self.missing.is_empty();
        if !has_news {
            return Ok(());
        }
        let mut holes = self.listed_holes.clone();
        holes.retain(|it| it.from == 0 || self.store.segment(it.segment).is_some());
        holes.retain(|it| !healed.contains(it));
        holes.extend(&self.report.holes);
        let placeholders = self.missing.iter().map(|it| placeholder(it.0));
        holes.extend(placeholders.filter(|it| !self.listed_holes.contains(it)));
        match hole_list::write(&*self.store.disk, &holes) {
            // Deletes can free space only once the disk is open.
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "cannot list the log's holes, so a later start may stop the disk from voting again, or trust a segment that returns");
                Ok(())
            }
            written => written.map_err(io_failure("list the log's holes")),
        }
    }

    /// Keeps compaction away from the holes while the disk votes nowhere. They look like garbage, but may hold the only copy of
    /// a write, and nobody has accepted that loss yet. A later scrub has them compacted.
    pub(super) fn protect_holes(&self) {
        let votes = !self.store.has_lost_every_vote();
        let mut state = self.store.state.write();
        let holes = self.listed_holes.iter().chain(&self.report.holes);
        for hole in holes.filter(|it| **it != placeholder(it.segment)) {
            state.segments.change(hole.segment, |segment| {
                segment.has_rot = true;
                segment.is_damaged = !votes;
            });
        }
    }
}
