//! Tracks when this node last compared its replicas with others (a sweep), and when a partition move last made progress. It uses
//! the monotonic clock, so a wrong system date has no effect.

use super::Node;
use ringfort_ring::layout::{Layout, Row};
use ringfort_wire::message::BacklogReply;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the node checks for progress while partitions are moving.
const WATCH_EVERY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct RepairProgress {
    swept_at: Option<Instant>,
    has_caught_up: bool,
    /// Set while sweeps keep failing. Holds the layout version that they use, and the time of the first failure in the series. A
    /// successful sweep or a new layout version ends the series.
    failing: Option<(u64, Instant)>,
    /// When a partition move last made progress, or `None` if no partition needs to move.
    moves_advanced_at: Option<Instant>,
}

impl RepairProgress {
    pub(super) fn note_sweep(&mut self, layout_version: u64, has_failed: bool) {
        let now = Instant::now();
        // The node has caught up once a sweep has found the writes that it missed while it was down. Assume that after one sweep
        // without failures, or after any two sweeps.
        //
        // Two failed sweeps are enough because replicas form a ring, in which each compares itself with the next. This node's
        // sweeps fail while the next replica is down. But the previous replica sweeps at the same interval, so by then it should
        // have found what is missing here.
        self.has_caught_up |= !has_failed || self.swept_at.is_some();
        self.swept_at = Some(now);
        let earlier = self
            .failing
            .filter(|(version, _)| *version == layout_version);
        self.failing = has_failed.then_some(earlier.unwrap_or((layout_version, now)));
    }
}

impl Node {
    /// What the node has left to repair.
    pub(crate) fn backlog(&self) -> BacklogReply {
        let mut disks = self.disks_open();
        let is_first_start = disks.iter().all(|disk| disk.start().known().is_empty());
        disks.retain(|disk| disk.is_confirmed() && disk.engine().unavailable().is_none());
        let disks = self.layout().map_or_else(Vec::new, |layout| {
            disks.iter().map(|disk| disk.backlog(&layout)).collect()
        });
        let age_s = |since: Instant| since.elapsed().as_secs();
        let progress = self.inner.progress.lock();
        BacklogReply {
            disks,
            is_first_start,
            has_caught_up: progress.has_caught_up,
            sweep_every_s: self.inner.config.sweep.every.as_secs(),
            unswept_s: age_s(progress.swept_at.unwrap_or(self.inner.started)),
            sweeps_failing_s: progress.failing.map_or(0, |(_, since)| age_s(since)),
            moves_idle_s: progress.moves_advanced_at.map(age_s),
        }
    }

    /// Keeps `moves_advanced_at` up to date while partitions are moving between disks. It counts as progress if this node copies
    /// anything, or any move in the cluster ends. Restarting a move does not count.
    pub(super) async fn watch_moves(&self) {
        let mut layouts = self.inner.layout.clone();
        let mut before: Option<(Arc<Layout>, u64)> = None;
        loop {
            let current = layouts.borrow_and_update().clone();
            let Some(layout) = current.as_ref().filter(|it| needs_moves(it)) else {
                before = None;
                self.inner.progress.lock().moves_advanced_at = None;
                if layouts.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let totals = self.join_totals();
            let copied = totals.rows + totals.chunks + totals.steps + totals.partitions;
            let has_advanced = before.as_ref().is_none_or(|(known, was_copied)| {
                *was_copied != copied
                    || !Arc::ptr_eq(known, layout) && has_move_ended(known, layout)
            });
            if has_advanced {
                self.inner.progress.lock().moves_advanced_at = Some(Instant::now());
            }
            before = Some((Arc::clone(layout), copied));
            sleep(WATCH_EVERY).await;
        }
    }
}

/// Whether any partition is moving, or has to move because one of its disks is out of service or being drained.
fn needs_moves(layout: &Layout) -> bool {
    let must_leave = |disk: u16| {
        layout.disks.get(usize::from(disk)).is_some_and(|disk| {
            layout.is_disk_out(disk) || disk.capacity_bytes == 0 && !layout.is_balancing_paused
        })
    };
    let mut rows = layout.rows.iter();
    rows.any(|row| row.is_joint() || row.wanted().iter().any(|member| must_leave(member.disk)))
}

fn has_move_ended(before: &Layout, after: &Layout) -> bool {
    let before = before.rows.iter().map(Row::deciders);
    let after = after.rows.iter().map(Row::deciders);
    before.ne(after)
}
