//! The figures of the nodes' disks, sweeps, moves and garbage collection.

use super::float;
use Kind::{Counter, Gauge};
use metrics::{Label, counter, describe_counter, describe_gauge, gauge};
use ringfort_storage_node::node::Node;
use ringfort_storage_node::repair::{GarbageTotals, JoinTotals, SweepTotals};
use ringfort_wire::message::DiskStatus;
use std::sync::Arc;

#[derive(Clone, Copy)]
enum Kind {
    Counter,
    Gauge,
}

/// A metric's kind, name, value and description.
type Metric<T> = (Kind, &'static str, fn(&T) -> u64, &'static str);

#[rustfmt::skip]
const DISKS: &[Metric<DiskStatus>] = &[
    (Gauge, "ringfort_disk_free_bytes", |it| it.free_bytes,
        "Free space of the file system. Labels: `disk`."),
    (Gauge, "ringfort_disk_total_bytes", |it| it.total_bytes,
        "Size of the file system. Labels: `disk`."),
    (Gauge, "ringfort_disk_live_bytes", |it| it.live_bytes,
        "Data in use. Labels: `disk`."),
    (Gauge, "ringfort_disk_garbage_bytes", |it| it.garbage_bytes,
        "Data that compaction will free. Labels: `disk`."),
    (Gauge, "ringfort_disk_rows", |it| it.rows,
        "Keys, including tombstones. Labels: `disk`."),
    (Gauge, "ringfort_disk_chunks", |it| it.chunks,
        "Chunks. Labels: `disk`."),
    (Gauge, "ringfort_disk_missing_chunks", |it| it.missing_chunks,
        "Chunks that the disk should have and is fetching. Labels: `disk`."),
    (Gauge, "ringfort_disk_writes_closed", |it| it.writes_closed.is_some().into(),
        "1: the disk takes no writes. Labels: `disk`."),
];

#[rustfmt::skip]
const SWEEPS: &[Metric<SweepTotals>] = &[
    (Counter, "ringfort_sweeps_total", |it| it.sweeps,
        "Completed sweeps: comparisons with other replicas."),
    (Counter, "ringfort_sweep_compared_total", |it| it.all.compared,
        "Compared replicas, including those that were equal and have not changed."),
    (Counter, "ringfort_sweep_rows_mended_total", |it| it.all.rows_mended,
        "Repaired rows."),
    (Counter, "ringfort_sweep_chunks_noted_total", |it| it.all.chunks_noted,
        "Chunks that a replica was told to fetch."),
    (Gauge, "ringfort_sweep_chunks_unnamed", |it| it.last.chunks_unnamed,
        "Chunks that only some replicas have and no object uses, in the last sweep."),
    (Gauge, "ringfort_sweep_differing", |it| it.last.differing,
        "Replicas that differed in the last sweep."),
    (Gauge, "ringfort_sweep_failed", |it| it.last.failed,
        "Comparisons and repairs that failed in the last sweep."),
];

#[rustfmt::skip]
const JOINS: &[Metric<JoinTotals>] = &[
    (Counter, "ringfort_join_partitions_total", |it| it.partitions,
        "Partitions copied completely."),
    (Counter, "ringfort_join_rows_total", |it| it.rows,
        "Copied rows."),
    (Counter, "ringfort_join_chunks_total", |it| it.chunks,
        "Copied chunks."),
    (Counter, "ringfort_join_bytes_total", |it| it.bytes,
        "Bytes of copied rows and chunks."),
    (Counter, "ringfort_join_rows_settled_total", |it| it.settled,
        "Rows with an undecided write, whose outcome was decided before copying."),
    (Counter, "ringfort_rebuild_fragments_total", |it| it.pools.fragments,
        "Fragments rebuilt from other fragments, or from a whole copy."),
    (Counter, "ringfort_rebuild_read_bytes_total", |it| it.pools.bytes_read,
        "Bytes fetched to rebuild or move fragments."),
    (Counter, "ringfort_rebuild_trimmed_total", |it| it.pools.trimmed,
        "Whole copies and misplaced fragments, deleted once all fragments were in place."),
    (Counter, "ringfort_rebuild_unrecoverable_total", |it| it.pools.unrecoverable,
        "Attempts that found too few fragments of an object's chunk. `ringfort verify --objects` names the objects."),
];

#[rustfmt::skip]
const GARBAGE: &[Metric<GarbageTotals>] = &[
    (Counter, "ringfort_gc_passes_total", |it| it.passes,
        "Completed collections."),
    (Counter, "ringfort_gc_rows_dropped_total", |it| it.all.rows_dropped,
        "Tombstones dropped from all replicas."),
    (Counter, "ringfort_gc_floors_raised_total", |it| it.all.floors_raised,
        "Partitions whose floor was raised to drop tombstones."),
    (Counter, "ringfort_gc_parts_emptied_total", |it| it.all.parts_emptied,
        "Parts of ended uploads replaced by tombstones."),
    (Counter, "ringfort_gc_rows_buried_total", |it| it.all.rows_buried,
        "Rows of removed buckets replaced by tombstones."),
    (Counter, "ringfort_gc_orphans_total", |it| it.all.orphans,
        "Unfinished writes and uploads that had left chunks behind; each disk counts its own."),
    (Counter, "ringfort_gc_chunks_deleted_total", |it| it.all.chunks_deleted,
        "Chunks of unfinished writes and uploads that were deleted on all replicas."),
    (Counter, "ringfort_gc_chunk_bytes_deleted_total", |it| it.all.chunk_bytes_deleted,
        "Bytes of the deleted chunks of unfinished writes and uploads, counting each chunk once."),
    (Gauge, "ringfort_gc_tombstones", |it| it.last.tombstones,
        "Tombstones that are still stored; each is counted by one node only."),
    (Gauge, "ringfort_gc_partitions_waiting", |it| it.last.partitions_waiting,
        "Partitions that were skipped because a replica was unavailable or behind."),
    (Gauge, "ringfort_gc_failed", |it| it.last.failed,
        "Failed steps of the last collection."),
];

pub(super) fn describe() {
    describe_table(DISKS);
    describe_table(SWEEPS);
    describe_table(JOINS);
    describe_table(GARBAGE);
}

fn describe_table<T>(table: &[Metric<T>]) {
    for &(kind, name, _, description) in table {
        match kind {
            Counter => describe_counter!(name, description),
            Gauge => describe_gauge!(name, description),
        }
    }
}

/// Totals cover all nodes of the process together. Without nodes, there are no such series.
pub(super) fn read(nodes: &[Arc<Node>]) {
    if nodes.is_empty() {
        return;
    }
    set_sums(SWEEPS, nodes.iter().map(|it| it.sweep_totals()), &[]);
    set_sums(JOINS, nodes.iter().map(|it| it.join_totals()), &[]);
    set_sums(GARBAGE, nodes.iter().map(|it| it.garbage_totals()), &[]);
    for disk in nodes.iter().flat_map(|it| it.disk_statuses()) {
        let label = Label::new("disk", disk.id.to_string());
        set_sums(DISKS, [disk], &[label]);
    }
}

fn set_sums<T>(table: &[Metric<T>], sources: impl IntoIterator<Item = T>, labels: &[Label]) {
    let sources = Vec::from_iter(sources);
    for &(kind, name, value, _) in table {
        let sum: u64 = sources.iter().map(value).sum();
        match kind {
            Counter => counter!(name, labels.to_vec()).absolute(sum),
            Gauge => gauge!(name, labels.to_vec()).set(float(sum)),
        }
    }
}
