//! Counts this process's S3 traffic since the last report. [`crate::metrics`] updates the counters.

use ringfort_wire::message::TrafficCounts;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

static CLIENT_ERRORS: AtomicU64 = AtomicU64::new(0);
static SERVER_ERRORS: AtomicU64 = AtomicU64::new(0);
static BYTES_RECEIVED: AtomicU64 = AtomicU64::new(0);
static BYTES_SENT: AtomicU64 = AtomicU64::new(0);
static LATENCIES: [AtomicU32; 32] = [const { AtomicU32::new(0) }; 32];

/// The operation name of load balancers' health checks, which do not count as traffic.
const PROBE: &str = "Health";

/// Returns the counts and resets them.
pub fn take() -> TrafficCounts {
    TrafficCounts {
        client_errors: CLIENT_ERRORS.swap(0, Relaxed),
        server_errors: SERVER_ERRORS.swap(0, Relaxed),
        bytes_received: BYTES_RECEIVED.swap(0, Relaxed),
        bytes_sent: BYTES_SENT.swap(0, Relaxed),
        latencies: LATENCIES.each_ref().map(|count| count.swap(0, Relaxed)),
    }
}

pub(crate) fn count_request(operation: &str, status: u16, latency: Duration) {
    if operation == PROBE {
        return;
    }
    LATENCIES[TrafficCounts::latency_bucket(latency)].fetch_add(1, Relaxed);
    if status >= 500 {
        SERVER_ERRORS.fetch_add(1, Relaxed);
    } else if status >= 400 {
        CLIENT_ERRORS.fetch_add(1, Relaxed);
    }
}

pub(crate) fn count_received(bytes: u64) {
    BYTES_RECEIVED.fetch_add(bytes, Relaxed);
}

pub(crate) fn count_sent(operation: &str, bytes: u64) {
    if operation != PROBE {
        BYTES_SENT.fetch_add(bytes, Relaxed);
    }
}
