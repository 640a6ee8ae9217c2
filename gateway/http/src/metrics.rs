//! The names and descriptions of the gateway's metrics. Other files use these constants instead of repeating the names.

use metrics::{
    Counter, Gauge, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram,
    gauge, histogram,
};
use ringfort_lifecycle::metrics::{
    LIFECYCLE_FAILED, LIFECYCLE_REMOVED, LIFECYCLE_REMOVED_BYTES, LIFECYCLE_TRANSITIONED_BYTES,
    lifecycle_removed,
};
use ringfort_objects::metrics::{QUOTA_EXCEEDED, TIER_BYTES, TIER_ERRORS};
use ringfort_s3::operation::Operation;
use ringfort_tiers::metrics::{TIER_BODIES, TIER_STORED_BYTES, TIER_WAITING};
use ringfort_wire::locks::RwLock;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

/// Requests answered, by operation and status.
pub const REQUESTS: &str = "ringfort_s3_requests_total";
/// Seconds from a request's head to the end of its answer's head, by operation.
pub const REQUEST_SECONDS: &str = "ringfort_s3_request_seconds";
/// Requests in flight.
pub const REQUESTS_IN_FLIGHT: &str = "ringfort_s3_requests_in_flight";
/// Bytes of request bodies read, by operation.
pub const BYTES_RECEIVED: &str = "ringfort_s3_received_bytes_total";
/// Bytes of answers' bodies handed to connections, by operation.
pub const BYTES_SENT: &str = "ringfort_s3_sent_bytes_total";
/// Open connections.
pub const CONNECTIONS: &str = "ringfort_s3_connections";
/// Handlers that panicked: each is a bug.
pub const PANICS: &str = "ringfort_s3_panics_total";
/// Requests refused by the framing guard before they were parsed.
pub const HEADS_REFUSED: &str = "ringfort_s3_heads_refused_total";
/// Connections to a TLS port without a completed handshake.
pub const HANDSHAKES_FAILED: &str = "ringfort_s3_handshakes_failed_total";
/// Answers whose body was cut short by closing the connection.
pub const ANSWERS_CUT: &str = "ringfort_s3_answers_cut_total";
/// Requests refused or slowed down by a rate limit, by kind of holder.
pub const RATE_LIMITED: &str = "ringfort_rate_limited_total";

/// The error statuses that any operation can return. Their time series are created at startup. A status that only a broken client
/// can cause gets its series on first use.
const STATUSES_OF_ALL: [u16; 6] = [400, 403, 404, 500, 501, 503];

/// Describes each metric to the recorder. Call once per process, after the recorder is installed.
pub fn describe() {
    ringfort_import::metrics::describe();
    ringfort_kms::metrics::describe();
    ringfort_replication::metrics::describe();

    describe_counter!(
        REQUESTS,
        "Completed requests. An error in the body of a 200 counts with its own status. Labels: `operation`, `status`."
    );
    describe_histogram!(
        REQUEST_SECONDS,
        Unit::Seconds,
        "Time until the response headers are ready; for long requests, until the work is done. Labels: `operation`."
    );
    describe_gauge!(
        REQUESTS_IN_FLIGHT,
        "Requests in progress, until the last byte of the response."
    );
    describe_counter!(
        BYTES_RECEIVED,
        Unit::Bytes,
        "Bytes of request bodies. Labels: `operation`."
    );
    describe_counter!(
        BYTES_SENT,
        Unit::Bytes,
        "Bytes of response bodies. Labels: `operation`."
    );
    describe_gauge!(CONNECTIONS, "Open connections.");
    describe_counter!(PANICS, "Requests that panicked; each is a bug.");
    describe_counter!(HEADS_REFUSED, "Requests rejected for their HTTP framing.");
    describe_counter!(
        HANDSHAKES_FAILED,
        "Failed TLS handshakes: the client sent plain HTTP, rejected the certificate or sent nothing."
    );
    describe_counter!(
        ANSWERS_CUT,
        "Responses that ended before the body was complete."
    );

    describe_counter!(
        LIFECYCLE_REMOVED,
        "Objects, versions, delete markers and uploads that rules have removed. Labels: `what` (`object`, `older-version`, \
         `delete-marker`, `upload`)."
    );
    describe_counter!(
        LIFECYCLE_REMOVED_BYTES,
        Unit::Bytes,
        "Bytes of the objects and versions that rules have removed."
    );
    describe_counter!(
        LIFECYCLE_TRANSITIONED_BYTES,
        Unit::Bytes,
        "Bytes of the versions that rules have moved to another storage class."
    );
    describe_counter!(
        LIFECYCLE_FAILED,
        "Keys that were skipped until the next day, and interrupted runs; the log has the reason."
    );

    ringfort_feed::metrics::describe();
    describe_tiers();
    describe_counter!(
        QUOTA_EXCEEDED,
        "Writes refused because they exceed a quota, by whose it is."
    );
    describe_counter!(
        RATE_LIMITED,
        "Requests that a rate limit refused with `503 SlowDown`, or whose body it slowed down. Labels: `of` (`account`, `key`, \
         `bucket`), `effect` (`refused`, `slowed`)."
    );
    ringfort_coordinator::metrics::describe();
    begin_at_zero();
}

fn describe_tiers() {
    describe_counter!(
        TIER_BYTES,
        Unit::Bytes,
        "Bytes sent to and received from the other store. Labels: `tier`, `direction` (`sent`, `received`)."
    );
    describe_counter!(
        TIER_ERRORS,
        "Calls that failed, or found a body missing or damaged; `ringfort tier show` has the reason. Labels: `tier`."
    );
    describe_counter!(
        TIER_BODIES,
        "Bodies that this process has handled. Labels: `tier`, `action` (`moved`, `restored`, `expired`, `brought_home`, `deleted`)."
    );
    describe_gauge!(
        TIER_STORED_BYTES,
        Unit::Bytes,
        "The size of the bodies in the tier. Every gateway reports all of them. Labels: `tier`."
    );
    describe_gauge!(
        TIER_WAITING,
        "Versions that wait, up to 1,000. Every gateway reports all of them. Labels: `tier`, `action` (`move`, `restore`)."
    );
}

/// Counts a request that a rate limit has refused or slowed down.
pub(crate) fn rate_limited(whose: &'static str, effect: &'static str) {
    counter!(RATE_LIMITED, "effect" => effect, "of" => whose).increment(1);
}

/// Creates the counters with the value zero. If a counter first appeared with the value 1, alerts would miss that increase
/// (<https://prometheus.io/docs/practices/instrumentation/#avoid-missing-metrics>).
fn begin_at_zero() {
    for name in [
        PANICS,
        HEADS_REFUSED,
        HANDSHAKES_FAILED,
        ANSWERS_CUT,
        LIFECYCLE_FAILED,
        LIFECYCLE_TRANSITIONED_BYTES,
    ] {
        counter!(name).increment(0);
    }

    for whose in ["bucket", "account"] {
        counter!(QUOTA_EXCEEDED, "of" => whose).increment(0);
    }
    for (whose, effect) in [
        ("account", "refused"),
        ("account", "slowed"),
        ("key", "refused"),
        ("key", "slowed"),
        ("bucket", "refused"),
        ("bucket", "slowed"),
    ] {
        counter!(RATE_LIMITED, "effect" => effect, "of" => whose).increment(0);
    }
    let kinds = ["object", "older-version", "delete-marker", "upload"];
    lifecycle_removed(kinds.map(|what| (what, 0)), 0);

    for operation in Operation::served() {
        let name = operation.name();
        for status in STATUSES_OF_ALL.iter().chain(statuses_of(operation)) {
            requests(name, *status).increment(0);
        }
        counter!(BYTES_RECEIVED, "operation" => name).increment(0);
        counter!(BYTES_SENT, "operation" => name).increment(0);
    }
    for (name, statuses) in [
        ("Health", &[200, 503][..]),
        ("Preflight", &[200, 403][..]),
        ("Website", &[200, 403, 404][..]),
        ("Refused", &[400][..]),
        ("Unknown", &STATUSES_OF_ALL[..]),
    ] {
        statuses
            .iter()
            .for_each(|status| requests(name, *status).increment(0));
    }
}

/// Returns an operation's success statuses, and the error statuses that are specific to it.
const fn statuses_of(operation: Operation) -> &'static [u16] {
    match operation {
        Operation::GetObject | Operation::HeadObject | Operation::GetPart => {
            &[200, 206, 304, 412, 416]
        }
        Operation::DeleteObject | Operation::DeleteObjectTagging => &[204, 409, 412],
        Operation::DeleteBucket => &[204, 409],
        Operation::AbortMultipartUpload
        | Operation::PutBucketTagging
        | Operation::DeleteBucketOwnershipControls
        | Operation::DeleteBucketTagging
        | Operation::DeleteBucketLifecycle => &[204],
        Operation::PutObjectTagging => &[200, 409, 412],
        Operation::CreateBucket => &[200, 409],
        Operation::RestoreObject => &[200, 202, 409],
        Operation::PutObject | Operation::CopyObject | Operation::CompleteMultipartUpload => {
            &[200, 409, 412]
        }
        Operation::UploadPartCopy => &[200, 412, 416],
        _ => &[200],
    }
}

fn requests(operation: &'static str, status: u16) -> Counter {
    counter!(REQUESTS, "operation" => operation, "status" => status.to_string())
}

/// Caches the handles of metrics that every request updates, because looking one up by name and labels costs far more than
/// updating it. The handles stay valid, because a process installs its recorder once, before any metric is used.
struct MetricCache<K, S>(LazyLock<RwLock<BTreeMap<K, S>>>);

impl<K: Ord, S> MetricCache<K, S> {
    const fn new() -> Self {
        Self(LazyLock::new(RwLock::default))
    }

    fn with(&self, labels: K, find: impl FnOnce() -> S, count: impl FnOnce(&S)) {
        if let Some(series) = self.0.read().get(&labels) {
            return count(series);
        }
        count(self.0.write().entry(labels).or_insert_with(find));
    }
}

/// Counts a completed request, and records its duration.
pub fn request_done(operation: &'static str, status: u16, took: Duration) {
    static SERIES: MetricCache<(u16, &str), (Counter, Histogram)> = MetricCache::new();
    let find = || {
        let seconds = histogram!(REQUEST_SECONDS, "operation" => operation);
        (requests(operation, status), seconds)
    };
    SERIES.with((status, operation), find, |(count, seconds)| {
        count.increment(1);
        seconds.record(took.as_secs_f64());
    });
    crate::traffic::count_request(operation, status, took);
}

/// Counts bytes of a request body.
pub fn bytes_received(operation: &'static str, bytes: u64) {
    count_bytes(BYTES_RECEIVED, operation, bytes);
    crate::traffic::count_received(bytes);
}

/// Counts bytes of a response body.
pub fn bytes_sent(operation: &'static str, bytes: u64) {
    count_bytes(BYTES_SENT, operation, bytes);
    crate::traffic::count_sent(operation, bytes);
}

fn count_bytes(name: &'static str, operation: &'static str, bytes: u64) {
    static SERIES: MetricCache<(&str, &str), Counter> = MetricCache::new();
    if bytes > 0 {
        let find = || counter!(name, "operation" => operation);
        SERIES.with((name, operation), find, |it| it.increment(bytes));
    }
}

/// Counts a handler that panicked.
pub fn panicked() {
    counter!(PANICS).increment(1);
}

/// Counts a request head that was refused before it was parsed.
pub fn head_refused() {
    counter!(HEADS_REFUSED).increment(1);
}

/// Counts a connection to a TLS port that did not complete its handshake.
pub fn handshake_failed() {
    counter!(HANDSHAKES_FAILED).increment(1);
}

/// Counts a response whose body was cut short.
pub fn answer_cut() {
    counter!(ANSWERS_CUT).increment(1);
}

/// Raises a gauge by one until it is dropped.
pub struct InFlight(&'static Gauge);

impl InFlight {
    /// Raises [`REQUESTS_IN_FLIGHT`] until the result is dropped.
    pub fn request() -> Self {
        static SERIES: LazyLock<Gauge> = LazyLock::new(|| gauge!(REQUESTS_IN_FLIGHT));
        Self::new(&SERIES)
    }

    /// Raises [`CONNECTIONS`] until the result is dropped.
    pub fn connection() -> Self {
        static SERIES: LazyLock<Gauge> = LazyLock::new(|| gauge!(CONNECTIONS));
        Self::new(&SERIES)
    }

    fn new(count: &'static Gauge) -> Self {
        count.increment(1.0);
        Self(count)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics_exporter_prometheus::PrometheusBuilder;

    #[test]
    fn a_series_is_found_once_for_its_labels() {
        let kept: MetricCache<u16, char> = MetricCache::new();
        let mut counted = String::new();
        for (status, series) in [(200, 'a'), (404, 'b'), (200, 'c')] {
            kept.with(status, || series, |it| counted.push(*it));
        }
        assert_eq!(counted, "aba");
    }

    #[test]
    fn what_operators_watch_is_there_before_its_first_event() {
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, describe);
        let shown = recorder.handle().render();
        for line in [
            "ringfort_s3_panics_total 0",
            "ringfort_s3_answers_cut_total 0",
            "ringfort_s3_heads_refused_total 0",
            r#"ringfort_s3_requests_total{operation="PutObject",status="503"} 0"#,
            r#"ringfort_s3_requests_total{operation="Unknown",status="403"} 0"#,
            r#"ringfort_s3_sent_bytes_total{operation="GetObject"} 0"#,
        ] {
            assert!(shown.lines().any(|it| it == line), "no {line} in {shown}");
        }
    }
}
