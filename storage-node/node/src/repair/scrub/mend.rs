//! Tracks the damaged records that a scrub has found, until they are repaired. The repair depends on the kind of record:
//!
//! - Partition metadata is rewritten from the index. So is a row without an inline body.
//! - A row with an inline body is written again on all replicas. The body comes from a replica that can read it.
//! - A chunk is fetched from another replica (`replica/missing.rs`).
//!
//! The damaged record becomes garbage as soon as the index points to its replacement. If no other replica has the body or chunk,
//! the record stays damaged and is counted as unrepaired.
//!
//! A disk with damaged records keeps voting, because its index still holds everything that voting needs. An unrepaired record
//! makes only one object unreadable, whereas retiring the replica would weaken the whole partition.

use crate::repair::losses::{repair_or_report_row, report_suspicion};
use crate::replica::DiskReplica;
use futures_util::stream::{self, StreamExt};
use ringfort_coordinator::{BucketRef, Coordinator};
use ringfort_engine::EngineError;
use ringfort_engine::scrub::{CorruptRecord, Corruption};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::RowKey;
use ringfort_wire::message::ScrubCounts;
use ringfort_wire::scrub_trouble;
use std::collections::BTreeMap;

/// Rows rewritten at the same time.
const ROWS_AT_ONCE: usize = 8;

/// The damage to repair on one disk.
#[derive(Debug, Default)]
pub(super) struct PendingRepairs {
    open: Vec<Corruption>,
    /// The rows that no replica can read.
    lost_rows: BTreeMap<RowKey, BucketRef>,
}

impl PendingRepairs {
    /// Adds and counts the damaged records that are not known yet, and returns whether there were any.
    pub(super) fn take_in(&mut self, found: Vec<Corruption>, counts: &mut ScrubCounts) -> bool {
        let mut is_news = false;
        for rotten in found {
            if self.open.contains(&rotten) {
                continue;
            }
            is_news = true;
            match &rotten.record {
                CorruptRecord::Row { partition, key, .. } => {
                    counts.rotten_rows += 1;
                    tracing::warn!(%partition, bucket = %key.bucket, key = %key.key, "a row's record is damaged");
                }
                CorruptRecord::Chunk { id } => {
                    counts.rotten_chunks += 1;
                    tracing::warn!(chunk = %id, "a chunk is damaged");
                }
                CorruptRecord::Fact => {
                    counts.rotten_facts += 1;
                    tracing::warn!("the record of a floor, bound, epoch or generation is damaged");
                }
            }
            self.open.push(rotten);
        }
        is_news
    }

    pub(super) fn left(&self) -> usize {
        self.open.len()
    }

    /// Whether a record in this segment still awaits repair.
    pub(super) fn has_any_in(&self, segment: u64) -> bool {
        self.open.iter().any(|it| it.segment() == segment)
    }

    /// The damaged chunks and rows that no other replica has; waiting for them is pointless.
    pub(super) fn unrecoverable(&self, disk: &DiskReplica) -> Vec<&Corruption> {
        let is_hopeless = |rotten: &&Corruption| match &rotten.record {
            CorruptRecord::Chunk { id } => disk.is_nowhere_else(*id),
            CorruptRecord::Row { key, .. } => self.lost_rows.contains_key(key),
            CorruptRecord::Fact => false,
        };
        self.open.iter().filter(is_hopeless).collect()
    }

    /// Describes the damage that a pass has left, as [`scrub_trouble::unmended`] does, and adds the lost rows.
    pub(super) fn describe(&self, disk: &DiskReplica, left: u64, pinned: u64) -> String {
        let mut chunks = self.unrecoverable(disk);
        chunks.retain(|it| matches!(it.record, CorruptRecord::Chunk { .. }));
        let text = scrub_trouble::unmended(left, chunks.len() as u64, pinned);
        match self.lost_rows.len() {
            0 => text,
            rows => format!(
                "{text}. No disk can read {rows} rows; `ringfort damage list` names their objects"
            ),
        }
    }

    /// Queues the unrecoverable chunks for repair again. A damaged chunk is unrecoverable if no other disk has it.
    ///
    /// Repair reports such a chunk as lost only if an object needs it. An object may have come to need the chunk since the last
    /// attempt, for example because a multipart upload was completed.
    pub(super) fn judge_again(&self, disk: &DiskReplica) {
        for rotten in self.unrecoverable(disk) {
            if let CorruptRecord::Chunk { id } = &rotten.record {
                disk.note_rotten_chunk(*id);
            }
        }
    }

    /// Tells the cluster's damage log about each row whose inline body could not be repaired. Lost chunks are reported by their
    /// repair queues instead.
    pub(super) fn report_rows(&self, coordinator: &Coordinator) {
        for rotten in &self.open {
            if let CorruptRecord::Row {
                key,
                has_body: true,
                ..
            } = &rotten.record
                && key.part.is_none()
            {
                report_suspicion(coordinator, Suspicion::of_row(key, FoundBy::Scrub));
            }
        }
    }

    /// Makes one attempt to repair each record that is still damaged.
    ///
    /// # Errors
    /// If the disk does not accept writes, or its index is unreadable. The other records are still tried.
    pub(super) async fn run(
        &mut self,
        disk: &DiskReplica,
        coordinator: &Coordinator,
    ) -> Result<(), EngineError> {
        let mut rows = Vec::new();
        let mut commits = Vec::new();
        let mut outcome = Ok(());
        for rotten in &self.open {
            if disk.engine().still_counts(rotten) == Ok(false) {
                continue;
            }
            if let Some(restated) = disk.engine().restate(rotten).transpose() {
                outcome = outcome.and(restated.map(|commit| commits.push(commit)));
                continue;
            }
            match &rotten.record {
                CorruptRecord::Chunk { id } => disk.note_rotten_chunk(*id),
                CorruptRecord::Row { key, .. } if self.lost_rows.contains_key(key) => {}
                CorruptRecord::Row { partition, key, .. } => rows.push((*partition, key.clone())),
                // Nothing is left to do for metadata, such as a partition's epoch: `restate` above rewrites every such record
                // that is still in use.
                CorruptRecord::Fact => {}
            }
        }

        let mut repairs = stream::iter(rows)
            .map(|(partition, key)| async move {
                let lost_in = repair_or_report_row(coordinator, disk, partition, &key).await;
                lost_in.map(|bucket| bucket.map(|it| (key, it)))
            })
            .buffer_unordered(ROWS_AT_ONCE);
        while let Some(outcome) = repairs.next().await {
            match outcome {
                Ok(lost) => self.lost_rows.extend(lost),
                Err(error) => {
                    tracing::debug!(%error, "cannot replace a damaged row yet; trying again");
                }
            }
        }

        for commit in commits {
            outcome = outcome.and(commit.await);
        }
        outcome
    }

    /// Gives up the lost rows in segments that must be emptied. Such a row may have no header, so a rebuild of the index could not
    /// name it. These rows never count as repaired.
    pub(super) async fn record_losses(&mut self, coordinator: &Coordinator, segments: &[u64]) {
        for rotten in std::mem::take(&mut self.open) {
            if let CorruptRecord::Row { key, .. } = &rotten.record
                && let Some(bucket) = self.lost_rows.get(key)
                && segments.contains(&rotten.segment())
            {
                match coordinator.record_loss(*bucket, key).await {
                    Ok(()) => continue,
                    Err(error) => {
                        tracing::warn!(%error, "cannot record the loss of a row; the next scrub tries again");
                    }
                }
            }
            self.open.push(rotten);
        }
    }

    /// Removes and counts the records that have been repaired.
    ///
    /// # Errors
    /// If the index is unreadable. The records that could not be checked stay pending.
    pub(super) fn settle(
        &mut self,
        disk: &DiskReplica,
        counts: &mut ScrubCounts,
    ) -> Result<(), EngineError> {
        let mut outcome = Ok(());
        let mut still = Vec::new();
        for rotten in &self.open {
            let is_live = disk.engine().still_counts(rotten);
            if is_live != Ok(false) {
                still.push(rotten.clone());
            }
            outcome = outcome.and(is_live.map(drop));
        }
        counts.mended += (self.open.len() - still.len()) as u64;
        self.open = still;
        outcome
    }
}
