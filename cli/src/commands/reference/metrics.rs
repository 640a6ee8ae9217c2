//! The page on metrics, from the descriptions that `/metrics` also shows.

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use ringfort_server::metrics::{SECONDS, describe};
use std::cell::RefCell;
use std::collections::BTreeMap;

const INTRODUCTION: &str = "# Metrics

Every process serves its metrics in the Prometheus text format at `/metrics` on its admin port, without credentials.
[Monitor](../guide/monitor.md) says what to alert on. [Design](../internals/design/README.md) defines *row*, *partition* and *floor*.

Counters start at 0, so that alerts notice the first event. Histograms, and series for a `request`, an unsupported operation or a
rare status, appear with their first event.";

/// What names begin with after `ringfort_`, and the head of their section. The first match counts.
const SECTIONS: &[(&[&str], &str)] = &[
    (
        &["health_"],
        "Health\n\nThe [health report](../guide/monitor.md#claims), as this process sees it. A scrape renews it if it is older \
         than 30 seconds,\nor than 2 seconds for each node of a larger cluster.",
    ),
    (
        &["s3_", "lifecycle_", "quota_", "rate_", "hints_"],
        "S3\n\n`operation` is the AWS name of an S3, IAM or STS operation, an unsupported sub-resource such as `torrent`, `Preflight`, \
         `Website`,\n`Health`, `Refused` (bad HTTP framing) or `Unknown` (rejected before the operation was known).",
    ),
    (
        &["feed_"],
        "Change feeds\n\n`subscription` is a consumer's kind and target, such as `notify/orders`, and covers all buckets.",
    ),
    (&["bucket_replication_"], "Replication to other stores"),
    (
        &["account_", "bucket_"],
        "Buckets and accounts\n\nThese are at `/admin/v1/metrics`, which [needs a credential](../guide/monitor.md#who-uses-what). \
         Every process reports\nthe gauges of the whole store, and counts its own requests. Their number is [limited](limits.md).",
    ),
    (
        &["tier_"],
        "Tiers\n\n`tier` is the storage class. Its counters appear with their first event.",
    ),
    (&["kms_"], "Encryption keys"),
    (&["disk_", "scrub_"], "Disks\n\n`disk` is the disk's id."),
    (
        &["replication_", "nodes", "slow_"],
        "Replication\n\nNodes outside the control set report 0.",
    ),
    (
        &["join_"],
        "Moves\n\nWhat a node has copied for partitions that the layout newly assigned to it.",
    ),
    (&["rebuild_"], "Repair of fragments"),
    (&["sweep"], "Sweeps"),
    (&["gc_"], "Garbage collection"),
    (
        &["wire_", "peer_"],
        "Between processes\n\n`lane` is `metadata`, `chunks` or `repair`; `request` is a message kind. Calls within a process count only for `peer_`.",
    ),
    (&[""], "Others"),
];

/// Every described metric.
pub(super) fn page() -> String {
    let recorder = DescriptionRecorder::default();
    metrics::with_local_recorder(&recorder, describe);
    for [name, kind, meaning, labels] in ringfort_admin_server::usage_metrics() {
        recorder.add(&name.into(), kind, &format!("{meaning} Labels: {labels}"));
    }
    let mut rows = recorder.rows.into_inner();
    let buckets = SECONDS.map(|bound| bound.to_string()).join(", ");
    let mut page = format!("{INTRODUCTION}\nBuckets end at {buckets} seconds.\n");
    for (prefixes, head) in SECTIONS {
        page += &format!("\n## {head}\n\n| Name | Type | Labels | Meaning |\n|---|---|---|---|\n");
        let section = rows.extract_if(.., |name, _| {
            prefixes
                .iter()
                .any(|it| name.trim_start_matches("ringfort_").starts_with(it))
        });
        page.extend(section.map(|(_, row)| row));
    }
    page
}

/// Keeps descriptions as table rows, by name, and discards values.
#[derive(Default)]
struct DescriptionRecorder {
    rows: RefCell<BTreeMap<String, String>>,
}

impl DescriptionRecorder {
    fn add(&self, name: &KeyName, kind: &str, text: &str) {
        let (meaning, labels) = text.split_once(" Labels: ").unwrap_or((text, ""));
        let (name, labels) = (name.as_str(), labels.trim_end_matches('.'));
        let row = format!("| `{name}` | {kind} | {labels} | {meaning} |\n");
        self.rows.borrow_mut().insert(name.to_owned(), row);
    }
}

impl Recorder for DescriptionRecorder {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, text: SharedString) {
        self.add(&name, "counter", &text);
    }

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, text: SharedString) {
        self.add(&name, "gauge", &text);
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, text: SharedString) {
        self.add(&name, "histogram", &text);
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
