//! S3 traffic figures. Nobody can call a gateway, so each reports to the nodes, which keep the sums in memory.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The length of an interval. Intervals are numbered from 1970.
pub const TRAFFIC_INTERVAL_MS: u64 = 2_000;
/// How many intervals a history covers.
pub const TRAFFIC_INTERVALS: u64 = 300;

/// The upper bounds of the latency histogram, in microseconds. The last bucket also takes anything slower.
#[rustfmt::skip]
const LATENCY_BOUNDS_US: [u32; 32] = [
    100, 200, 300, 500, 700, 1_000, 1_500, 2_000, 3_000, 5_000, 7_000, 10_000, 15_000, 20_000, 30_000, 50_000, 70_000,
    100_000, 150_000, 200_000, 300_000, 500_000, 700_000, 1_000_000, 1_500_000, 2_000_000, 3_000_000, 5_000_000,
    10_000_000, 20_000_000, 60_000_000, 300_000_000,
];

/// The requests that ended in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficCounts {
    /// Responses with a 4xx status.
    pub client_errors: u64,
    /// Responses with a 5xx status.
    pub server_errors: u64,
    /// Bytes of request bodies.
    pub bytes_received: u64,
    /// Bytes of response bodies.
    pub bytes_sent: u64,
    /// All requests, by [`TrafficCounts::latency_bucket`].
    pub latencies: [u32; 32],
}

impl TrafficCounts {
    /// The histogram bucket for a latency.
    pub fn latency_bucket(latency: Duration) -> usize {
        let micros = latency.as_micros();
        let bucket = LATENCY_BOUNDS_US.partition_point(|bound| u128::from(*bound) < micros);
        bucket.min(LATENCY_BOUNDS_US.len() - 1)
    }

    /// The number of requests.
    pub fn requests(&self) -> u64 {
        self.latencies.iter().copied().map(u64::from).sum()
    }

    /// A latency that `percent` of the requests did not exceed; `None` without requests.
    pub fn percentile_ms(&self, percent: u64) -> Option<f64> {
        let rank = (self.requests() * percent).div_ceil(100).max(1);
        let mut seen = 0;
        let bucket = self.latencies.iter().position(|count| {
            seen += u64::from(*count);
            seen >= rank
        })?;
        Some(f64::from(LATENCY_BOUNDS_US[bucket]) / 1_000.0)
    }

    /// The sum of all latencies, each rounded up to its bucket's bound.
    pub fn total_time(&self) -> Duration {
        let time = |(count, bound): (&u32, u32)| Duration::from_micros(bound.into()) * *count;
        self.latencies.iter().zip(LATENCY_BOUNDS_US).map(time).sum()
    }

    fn add(&mut self, other: &Self) {
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        self.server_errors = self.server_errors.saturating_add(other.server_errors);
        self.bytes_received = self.bytes_received.saturating_add(other.bytes_received);
        self.bytes_sent = self.bytes_sent.saturating_add(other.bytes_sent);
        for (sum, count) in self.latencies.iter_mut().zip(other.latencies) {
            *sum = sum.saturating_add(count);
        }
    }
}

/// One gateway's traffic in the interval that has just ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTrafficRequest {
    /// The interval, by the gateway's clock.
    pub interval: u64,
    /// What the gateway counted.
    pub counts: Box<TrafficCounts>,
}

/// The answer to a ReportTraffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTrafficReply {}

/// Asks for a node's [`TrafficHistory`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadTrafficRequest {}

/// The sums of recent reports, by interval. Idle intervals are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficHistory(pub BTreeMap<u64, TrafficCounts>);

impl TrafficHistory {
    /// Adds a report, forgets old intervals, and returns the sum of the report's interval.
    ///
    /// A report from a wrong clock still counts as recent.
    pub fn record(&mut self, report: &ReportTrafficRequest, now_ms: u64) -> &TrafficCounts {
        let now = now_ms / TRAFFIC_INTERVAL_MS;
        let interval = report.interval.clamp(now.saturating_sub(2), now);
        let recent = now.saturating_sub(TRAFFIC_INTERVALS + 2)..=now;
        self.0.retain(|interval, _| recent.contains(interval));
        let sum = self.0.entry(interval).or_default();
        sum.add(&report.counts);
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(interval: u64, requests: u32, latency_ms: u64) -> ReportTrafficRequest {
        let mut counts = Box::<TrafficCounts>::default();
        counts.latencies[TrafficCounts::latency_bucket(Duration::from_millis(latency_ms))] =
            requests;
        ReportTrafficRequest { interval, counts }
    }

    #[test]
    fn percentiles_cover_the_reports_of_all_gateways() {
        let mut history = TrafficHistory::default();
        history.record(&report(9, 98, 1), 20_000);
        history.record(&report(9, 2, u64::MAX), 20_000);
        let sum = &history.0[&9];
        assert_eq!(sum.requests(), 100);
        assert_eq!(sum.percentile_ms(50), Some(1.0));
        assert_eq!(sum.percentile_ms(99), Some(300_000.0));
        assert_eq!(TrafficCounts::default().percentile_ms(50), None);
    }

    #[test]
    fn wrong_clocks_neither_lose_reports_nor_grow_the_history() {
        let mut history = TrafficHistory::default();
        for now in [5_000, 9_000, 1_000] {
            history.record(&report(0, 1, 1), now * TRAFFIC_INTERVAL_MS);
            history.record(&report(u64::MAX, 1, 1), now * TRAFFIC_INTERVAL_MS);
            assert_eq!(Vec::from_iter(history.0.keys().copied()), [now - 2, now]);
        }
    }
}
