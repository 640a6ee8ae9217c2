//! `/metrics`: the recorder, and the figures that are read from a node on request.

mod claims;
mod health;
mod storage;

use crate::failure::Failure;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use ringfort_admin_server::HealthSampler;
use ringfort_jobs::{JobRunner, report};
use ringfort_storage_node::node::Node;
use ringfort_wire::transport::Lane;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Records that scrubs read.
const SCRUB_RECORDS: &str = "ringfort_scrub_records_total";
/// Bytes that scrubs read.
const SCRUB_BYTES: &str = "ringfort_scrub_bytes_total";
/// Damage found by scrubs, by kind.
const SCRUB_FOUND: &str = "ringfort_scrub_found_total";
/// How much of the damage that scrubs found was repaired.
const SCRUB_MENDED: &str = "ringfort_scrub_mended_total";
/// What a disk's last finished scrub could not repair.
const SCRUB_UNMENDED: &str = "ringfort_scrub_unmended";
/// When the last whole scrub of a disk began.
const SCRUB_LAST: &str = "ringfort_scrub_last_started_seconds";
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

/// Creates counters at zero, because an alert cannot see the first event of a counter that did not exist before. Counters whose labels
/// come from requests are left out.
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
    storage::describe();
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
    describe_counter!(
        LOG_DROPPED,
        "Log lines, audit records included, that were lost because standard error was full, closed or too slow."
    );
    describe_gauge!(BUILD_INFO, "Always 1. Labels: `release`.");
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
        self.scrubs();
        health::read(&self.nodes);
        storage::read(&self.nodes);
        self.recorder.render()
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
