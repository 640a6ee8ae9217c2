//! `/metrics`: the recorder, and the figures that are read from a node on request.

mod claims;
mod health;

use crate::failure::Failure;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use ringfort_admin_server::HealthSampler;
use ringfort_jobs::{JobRunner, report};
use ringfort_storage_node::node::Node;
use ringfort_storage_node::repair::{GarbageTotals, JoinTotals, SweepTotals};
use ringfort_wire::transport::Lane;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Bytes free in a disk's file system.
const DISK_FREE_BYTES: &str = "ringfort_disk_free_bytes";
/// Bytes of a disk's file system.
const DISK_TOTAL_BYTES: &str = "ringfort_disk_total_bytes";
/// Bytes of records that count.
const DISK_LIVE_BYTES: &str = "ringfort_disk_live_bytes";
/// Bytes of records that compaction will free.
const DISK_GARBAGE_BYTES: &str = "ringfort_disk_garbage_bytes";
/// Registers.
const DISK_ROWS: &str = "ringfort_disk_rows";
/// Chunks.
const DISK_CHUNKS: &str = "ringfort_disk_chunks";
/// Chunks that a disk owes and is fetching.
const DISK_MISSING_CHUNKS: &str = "ringfort_disk_missing_chunks";
/// 1: the disk takes no writes.
const DISK_WRITES_CLOSED: &str = "ringfort_disk_writes_closed";
/// Comparisons of all that a node holds with its neighbours.
const SWEEPS: &str = "ringfort_sweeps_total";
/// Replicas of partitions that were compared.
const SWEEP_COMPARED: &str = "ringfort_sweep_compared_total";
/// Rows that sweeps repaired.
const SWEEP_ROWS_MENDED: &str = "ringfort_sweep_rows_mended_total";
/// Chunks that sweeps let a replica fetch.
const SWEEP_CHUNKS_NOTED: &str = "ringfort_sweep_chunks_noted_total";
/// Unreferenced chunks on only some replicas.
const SWEEP_CHUNKS_UNNAMED: &str = "ringfort_sweep_chunks_unnamed";
/// Replicas that differed in the last sweep.
const SWEEP_DIFFERING: &str = "ringfort_sweep_differing";
/// Comparisons and repairs of the last sweep that did not come to their end.
const SWEEP_FAILED: &str = "ringfort_sweep_failed";
/// Records that scrubs read.
const SCRUB_RECORDS: &str = "ringfort_scrub_records_total";
/// Bytes that scrubs read.
const SCRUB_BYTES: &str = "ringfort_scrub_bytes_total";
/// Damage found by scrubs, by kind.
const SCRUB_FOUND: &str = "ringfort_scrub_found_total";
/// Of that, what is well again.
const SCRUB_MENDED: &str = "ringfort_scrub_mended_total";
/// What a disk's last finished scrub could not repair.
const SCRUB_UNMENDED: &str = "ringfort_scrub_unmended";
/// When the last whole scrub of a disk began.
const SCRUB_LAST: &str = "ringfort_scrub_last_started_seconds";
/// Partitions that new members have copied whole.
const JOIN_PARTITIONS: &str = "ringfort_join_partitions_total";
/// Rows that new members have copied.
const JOIN_ROWS: &str = "ringfort_join_rows_total";
/// Chunks that new members have copied.
const JOIN_CHUNKS: &str = "ringfort_join_chunks_total";
/// Bytes of both.
const JOIN_BYTES: &str = "ringfort_join_bytes_total";
/// Rows that no majority agreed on when they were to be copied, and that were settled.
const JOIN_SETTLED: &str = "ringfort_join_rows_settled_total";
/// Fragments that repairs have computed.
const REBUILD_FRAGMENTS: &str = "ringfort_rebuild_fragments_total";
/// Bytes that repairs in pools have fetched.
const REBUILD_READ_BYTES: &str = "ringfort_rebuild_read_bytes_total";
/// Surplus pieces that were deleted.
const REBUILD_TRIMMED: &str = "ringfort_rebuild_trimmed_total";
/// Attempts that found too few fragments of an object's chunk.
const REBUILD_UNRECOVERABLE: &str = "ringfort_rebuild_unrecoverable_total";
/// Passes over all that a node holds, for garbage.
const GC_PASSES: &str = "ringfort_gc_passes_total";
/// Deleted rows that are kept yet.
const GC_TOMBSTONES: &str = "ringfort_gc_tombstones";
/// Deleted rows that were dropped from all replicas.
const GC_ROWS_DROPPED: &str = "ringfort_gc_rows_dropped_total";
/// Partitions whose floor was raised.
const GC_FLOORS_RAISED: &str = "ringfort_gc_floors_raised_total";
/// Partitions left alone because a member was away or behind.
const GC_PARTITIONS_WAITING: &str = "ringfort_gc_partitions_waiting";
/// Registers of parts of ended uploads that were emptied.
const GC_PARTS_EMPTIED: &str = "ringfort_gc_parts_emptied_total";
/// Registers in removed buckets that were emptied.
const GC_ROWS_BURIED: &str = "ringfort_gc_rows_buried_total";
/// Writes and uploads that nothing names, whose chunks were found.
const GC_ORPHANS: &str = "ringfort_gc_orphans_total";
/// Their chunks.
const GC_CHUNKS_DELETED: &str = "ringfort_gc_chunks_deleted_total";
/// Bytes of those chunks, of one replica each.
const GC_CHUNK_BYTES_DELETED: &str = "ringfort_gc_chunk_bytes_deleted_total";
/// Steps of the last pass that did not come to their end.
const GC_FAILED: &str = "ringfort_gc_failed";
/// Log lines that could not be written.
const LOG_DROPPED: &str = "ringfort_log_dropped_lines_total";
/// 1, with the release as a label.
const BUILD_INFO: &str = "ringfort_build_info";

/// Upper bounds of every histogram of seconds.
pub const SECONDS: [f64; 14] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 20.0,
];

/// What the process counts.
#[derive(Clone)]
pub(crate) struct Metrics {
    recorder: PrometheusHandle,
    nodes: Arc<Vec<Arc<Node>>>,
    sampler: HealthSampler,
    gauges: Arc<Mutex<claims::HealthGauges>>,
}

/// A counter that appears with its first event has no rise that an alert could see. Not so what is labelled by request.
fn begin_at_zero() {
    use ringfort_wire::metrics::{CONNECT_FAILURES, CUT, RECEIVED_BYTES, SENT_BYTES};
    for lane in Lane::ALL {
        for name in [CONNECT_FAILURES, SENT_BYTES, RECEIVED_BYTES] {
            counter!(name, "lane" => lane.name()).increment(0);
        }
    }
    for reason in ["handshake", "stranger", "broken"] {
        counter!(CUT, "reason" => reason).increment(0);
    }
}

/// Installs the recorder; once a process, before anything counts.
pub(crate) fn install() -> Result<PrometheusHandle, Failure> {
    let no = |error| Failure::failed(format!("metrics cannot start: {error}"));
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
        .map_err(no)?
        .install_recorder()
        .map_err(no)?;
    describe();
    begin_at_zero();
    gauge!(BUILD_INFO, "release" => env!("CARGO_PKG_VERSION")).set(1.0);
    Ok(recorder)
}

/// Describes every metric. The reference lists what is described here.
pub fn describe() {
    ringfort_gateway::metrics::describe();
    ringfort_wire::metrics::describe();
    crate::listen::tls::describe_metrics();
    claims::describe();
    health::describe();
    describe_gauge!(
        DISK_FREE_BYTES,
        Unit::Bytes,
        "Free space of the file system. Labels: `disk`."
    );
    describe_gauge!(
        DISK_TOTAL_BYTES,
        Unit::Bytes,
        "Size of the file system. Labels: `disk`."
    );
    describe_gauge!(DISK_LIVE_BYTES, Unit::Bytes, "Data in use. Labels: `disk`.");
    describe_gauge!(
        DISK_GARBAGE_BYTES,
        Unit::Bytes,
        "Data that compaction will free. Labels: `disk`."
    );
    describe_gauge!(DISK_ROWS, "Keys, including tombstones. Labels: `disk`.");
    describe_gauge!(DISK_CHUNKS, "Chunks. Labels: `disk`.");
    describe_gauge!(
        DISK_MISSING_CHUNKS,
        "Chunks that the disk should have and is fetching. Labels: `disk`."
    );
    describe_gauge!(
        DISK_WRITES_CLOSED,
        "1: the disk takes no writes. Labels: `disk`."
    );
    describe_counter!(SWEEPS, "Completed sweeps: comparisons with other replicas.");
    describe_counter!(
        SWEEP_COMPARED,
        "Compared replicas, including those that were equal and have not changed."
    );
    describe_counter!(SWEEP_ROWS_MENDED, "Repaired rows.");
    describe_counter!(
        SWEEP_CHUNKS_NOTED,
        "Chunks that a replica was told to fetch."
    );
    describe_gauge!(
        SWEEP_CHUNKS_UNNAMED,
        "Chunks that only some replicas have and no object uses, in the last sweep."
    );
    describe_gauge!(SWEEP_DIFFERING, "Replicas that differed in the last sweep.");
    describe_gauge!(
        SWEEP_FAILED,
        "Comparisons and repairs that failed in the last sweep."
    );
    describe_counter!(SCRUB_RECORDS, "Records read. Labels: `disk`.");
    describe_counter!(SCRUB_BYTES, Unit::Bytes, "Bytes read. Labels: `disk`.");
    describe_counter!(
        SCRUB_FOUND,
        "Damage found: `row`, `chunk`, `fact` (a floor, bound, epoch or generation), `place` (unused bytes, the anchor, the \
         index). Labels: `disk`, `kind`."
    );
    describe_counter!(SCRUB_MENDED, "Repaired damage. Labels: `disk`.");
    describe_gauge!(
        SCRUB_UNMENDED,
        "Damage that the last scrub could not repair; after `ringfort verify`, all damage that it found. Labels: `disk`."
    );
    describe_gauge!(
        SCRUB_LAST,
        Unit::Seconds,
        "Start of the last completed scrub, in seconds since 1970; absent before the first. Labels: `disk`."
    );
    describe_counter!(JOIN_PARTITIONS, "Partitions copied completely.");
    describe_counter!(JOIN_ROWS, "Copied rows.");
    describe_counter!(JOIN_CHUNKS, "Copied chunks.");
    describe_counter!(JOIN_BYTES, Unit::Bytes, "Bytes of copied rows and chunks.");
    describe_counter!(
        JOIN_SETTLED,
        "Rows with an undecided write, whose outcome was decided before copying."
    );
    describe_rebuilds();
    describe_garbage();
    describe_counter!(
        LOG_DROPPED,
        "Log lines, audit records included, that were lost because standard error was full, closed or too slow."
    );
    describe_gauge!(BUILD_INFO, "Always 1. Labels: `release`.");
}

fn describe_rebuilds() {
    describe_counter!(
        REBUILD_FRAGMENTS,
        "Fragments rebuilt from other fragments, or from a whole copy."
    );
    describe_counter!(
        REBUILD_READ_BYTES,
        Unit::Bytes,
        "Bytes fetched to rebuild or move fragments."
    );
    describe_counter!(
        REBUILD_TRIMMED,
        "Whole copies and misplaced fragments, deleted once all fragments were in place."
    );
    describe_counter!(
        REBUILD_UNRECOVERABLE,
        "Attempts that found too few fragments of an object's chunk. `ringfort verify` names the objects."
    );
}

fn describe_garbage() {
    describe_counter!(GC_PASSES, "Completed collections.");
    describe_gauge!(
        GC_TOMBSTONES,
        "Tombstones that are still stored; each is counted by one node only."
    );
    describe_counter!(GC_ROWS_DROPPED, "Tombstones dropped from all replicas.");
    describe_counter!(
        GC_FLOORS_RAISED,
        "Partitions whose floor was raised to drop tombstones."
    );
    describe_gauge!(
        GC_PARTITIONS_WAITING,
        "Partitions that were skipped because a replica was unavailable or behind."
    );
    describe_counter!(
        GC_PARTS_EMPTIED,
        "Parts of ended uploads replaced by tombstones."
    );
    describe_counter!(
        GC_ROWS_BURIED,
        "Rows of removed buckets replaced by tombstones."
    );
    describe_counter!(
        GC_ORPHANS,
        "Unfinished writes and uploads that had left chunks behind; each disk counts its own."
    );
    describe_counter!(
        GC_CHUNKS_DELETED,
        "Chunks of unfinished writes and uploads that were deleted on all replicas."
    );
    describe_counter!(
        GC_CHUNK_BYTES_DELETED,
        Unit::Bytes,
        "Bytes of the deleted chunks of unfinished writes and uploads, counting each chunk once."
    );
    describe_gauge!(GC_FAILED, "Failed steps of the last collection.");
}

impl Metrics {
    /// Of a process with these nodes.
    pub(crate) fn new(
        recorder: PrometheusHandle,
        nodes: Vec<Arc<Node>>,
        sampler: HealthSampler,
    ) -> Self {
        Self {
            recorder,
            nodes: Arc::new(nodes),
            sampler,
            gauges: Arc::new(Mutex::new(claims::HealthGauges::new())),
        }
    }

    /// The text that Prometheus reads.
    pub(crate) async fn render(&self) -> String {
        let health = self.sampler.latest().await;
        self.gauges.lock().set(health.as_deref());
        counter!(LOG_DROPPED).absolute(crate::output::dropped_lines());
        self.sweeps();
        self.scrubs();
        self.joins();
        self.garbage();
        health::read(&self.nodes);
        for node in self.nodes.iter() {
            for disk in node.disk_statuses() {
                let id = disk.id.to_string();
                set(DISK_FREE_BYTES, &id, disk.free_bytes);
                set(DISK_TOTAL_BYTES, &id, disk.total_bytes);
                set(DISK_LIVE_BYTES, &id, disk.live_bytes);
                set(DISK_GARBAGE_BYTES, &id, disk.garbage_bytes);
                set(DISK_ROWS, &id, disk.rows);
                set(DISK_CHUNKS, &id, disk.chunks);
                set(DISK_MISSING_CHUNKS, &id, disk.missing_chunks);
                set(
                    DISK_WRITES_CLOSED,
                    &id,
                    u64::from(disk.writes_closed.is_some()),
                );
            }
        }
        self.recorder.render()
    }

    /// Sweeps, of all nodes of the process together.
    fn sweeps(&self) {
        if self.nodes.is_empty() {
            return;
        }
        let totals: Vec<_> = self.nodes.iter().map(|node| node.sweep_totals()).collect();
        let sum = |of: fn(&SweepTotals) -> u64| totals.iter().map(of).sum::<u64>();
        counter!(SWEEPS).absolute(sum(|it| it.sweeps));
        counter!(SWEEP_COMPARED).absolute(sum(|it| it.all.compared));
        counter!(SWEEP_ROWS_MENDED).absolute(sum(|it| it.all.rows_mended));
        counter!(SWEEP_CHUNKS_NOTED).absolute(sum(|it| it.all.chunks_noted));
        gauge!(SWEEP_CHUNKS_UNNAMED).set(float(sum(|it| it.last.chunks_unnamed)));
        gauge!(SWEEP_DIFFERING).set(float(sum(|it| it.last.differing)));
        gauge!(SWEEP_FAILED).set(float(sum(|it| it.last.failed)));
    }

    /// What new members have copied, of all nodes of the process together.
    fn joins(&self) {
        if self.nodes.is_empty() {
            return;
        }
        let totals: Vec<_> = self.nodes.iter().map(|node| node.join_totals()).collect();
        let sum = |of: fn(&JoinTotals) -> u64| totals.iter().map(of).sum::<u64>();
        counter!(JOIN_PARTITIONS).absolute(sum(|it| it.partitions));
        counter!(JOIN_ROWS).absolute(sum(|it| it.rows));
        counter!(JOIN_CHUNKS).absolute(sum(|it| it.chunks));
        counter!(JOIN_BYTES).absolute(sum(|it| it.bytes));
        counter!(JOIN_SETTLED).absolute(sum(|it| it.settled));
        counter!(REBUILD_FRAGMENTS).absolute(sum(|it| it.pools.fragments));
        counter!(REBUILD_READ_BYTES).absolute(sum(|it| it.pools.bytes_read));
        counter!(REBUILD_TRIMMED).absolute(sum(|it| it.pools.trimmed));
        counter!(REBUILD_UNRECOVERABLE).absolute(sum(|it| it.pools.unrecoverable));
    }

    /// Scrubs, a disk each.
    fn scrubs(&self) {
        for disk in self.nodes.iter().flat_map(|node| node.scrub_status()) {
            let id = disk.disk.to_string();
            let total = disk.total;
            let count = |name: &'static str, value: u64| {
                counter!(name, "disk" => id.clone()).absolute(value);
            };
            count(SCRUB_RECORDS, total.records);
            count(SCRUB_BYTES, total.bytes);
            count(SCRUB_MENDED, total.mended);
            for (kind, value) in [
                ("row", total.rotten_rows),
                ("chunk", total.rotten_chunks),
                ("fact", total.rotten_facts),
                ("place", total.bad_places),
            ] {
                counter!(SCRUB_FOUND, "disk" => id.clone(), "kind" => kind).absolute(value);
            }
            if let Some(last) = &disk.last {
                set(SCRUB_UNMENDED, &id, last.counts.unmended());
                set(SCRUB_LAST, &id, last.started_ms / 1_000);
            }
        }
    }

    /// Collections of garbage, of all nodes of the process together.
    fn garbage(&self) {
        if self.nodes.is_empty() {
            return;
        }
        let totals: Vec<_> = self
            .nodes
            .iter()
            .map(|node| node.garbage_totals())
            .collect();
        let sum = |of: fn(&GarbageTotals) -> u64| totals.iter().map(of).sum::<u64>();
        counter!(GC_PASSES).absolute(sum(|it| it.passes));
        counter!(GC_ROWS_DROPPED).absolute(sum(|it| it.all.rows_dropped));
        counter!(GC_FLOORS_RAISED).absolute(sum(|it| it.all.floors_raised));
        counter!(GC_PARTS_EMPTIED).absolute(sum(|it| it.all.parts_emptied));
        counter!(GC_ROWS_BURIED).absolute(sum(|it| it.all.rows_buried));
        counter!(GC_ORPHANS).absolute(sum(|it| it.all.orphans));
        counter!(GC_CHUNKS_DELETED).absolute(sum(|it| it.all.chunks_deleted));
        counter!(GC_CHUNK_BYTES_DELETED).absolute(sum(|it| it.all.chunk_bytes_deleted));
        gauge!(GC_TOMBSTONES).set(float(sum(|it| it.last.tombstones)));
        gauge!(GC_PARTITIONS_WAITING).set(float(sum(|it| it.last.partitions_waiting)));
        gauge!(GC_FAILED).set(float(sum(|it| it.last.failed)));
    }

    /// Keeps histograms small while nobody reads them.
    pub(crate) fn start_upkeep(&self, jobs: &JobRunner, stops: &watch::Receiver<bool>) {
        let metrics = self.clone();
        jobs.spawn("trim-metrics", stops, move || metrics.clone().run_upkeep());
    }

    async fn run_upkeep(self) {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            self.recorder.run_upkeep();
            report::pass_finished();
        }
    }
}

#[allow(
    clippy::cast_precision_loss,
    reason = "a gauge is a float; beyond 2^53 bytes the last digits do not matter"
)]
fn float(value: u64) -> f64 {
    value as f64
}

fn set(name: &'static str, disk: &str, value: u64) {
    gauge!(name, "disk" => disk.to_owned()).set(float(value));
}
