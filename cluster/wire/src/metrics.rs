//! The names and descriptions of the transport's metrics.

use crate::error::CallError;
use crate::transport::Lane;
use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge,
    histogram,
};
use std::sync::OnceLock;
use std::time::Duration;

/// Calls made to other processes, by request, lane and outcome (`ok`, `refused`, `unreachable`, `timed_out`).
pub const CALLS: &str = "ringfort_wire_calls_total";
/// How long calls to other processes took until their answer, by request and lane.
pub const CALL_SECONDS: &str = "ringfort_wire_call_seconds";
/// Requests from other processes that were answered, by request, lane and outcome (`ok`, `refused`, `expired`, `panicked`).
pub const SERVED: &str = "ringfort_wire_served_total";
/// How long the service took for requests from other processes, by request and lane.
pub const SERVE_SECONDS: &str = "ringfort_wire_serve_seconds";
/// Bytes of frame headers, bodies and payloads sent to other processes, by lane.
pub const SENT_BYTES: &str = "ringfort_wire_sent_bytes_total";
/// Bytes of bodies and payloads received from other processes, by lane.
pub const RECEIVED_BYTES: &str = "ringfort_wire_received_bytes_total";
/// Connections open to other processes, by lane.
pub const CONNECTIONS: &str = "ringfort_wire_connections";
/// Attempts to connect to another process that failed, by lane.
pub const CONNECT_FAILURES: &str = "ringfort_wire_connect_failures_total";
/// Connections that were refused or cut by this process's listener, by reason (`handshake`, `stranger`, `broken`).
pub const CUT: &str = "ringfort_wire_cut_total";

/// Registers the metrics' descriptions. Call it once, after the recorder is installed.
pub fn describe() {
    describe_counter!(
        CALLS,
        "Calls to other processes. Labels: `request`, `lane`, `outcome` (`ok`, `refused`, `unreachable`, `timed_out`)."
    );
    describe_histogram!(
        CALL_SECONDS,
        Unit::Seconds,
        "Time until the response. Labels: `request`, `lane`."
    );
    describe_counter!(
        SERVED,
        "Answered calls. Labels: `request`, `lane`, `outcome` (`ok`, `refused`, `expired`, `panicked`)."
    );
    describe_histogram!(
        SERVE_SECONDS,
        Unit::Seconds,
        "Time to answer. Labels: `request`, `lane`."
    );
    describe_counter!(SENT_BYTES, Unit::Bytes, "Bytes sent. Labels: `lane`.");
    describe_counter!(
        RECEIVED_BYTES,
        Unit::Bytes,
        "Bytes received, without frame headers. Labels: `lane`."
    );
    describe_gauge!(
        CONNECTIONS,
        "Open connections to other processes. Labels: `lane`."
    );
    describe_counter!(
        CONNECT_FAILURES,
        "Failed connection attempts. Labels: `lane`."
    );
    describe_counter!(
        CUT,
        "Connections closed by the listener. Labels: `reason` (`handshake`, `stranger`, `broken`)."
    );
}

/// Request kinds below this number have their series cached.
const KINDS: usize = 96;

/// Counts and times requests at one end. Looking up a series costs as much as a small request, so the series for successes are
/// cached.
pub(crate) struct Requests {
    count: &'static str,
    seconds: &'static str,
    successes: Box<[OnceLock<(Counter, Histogram)>]>,
}

impl Requests {
    pub(crate) fn called() -> Self {
        Self::new(CALLS, CALL_SECONDS)
    }

    pub(crate) fn served() -> Self {
        Self::new(SERVED, SERVE_SECONDS)
    }

    fn new(count: &'static str, seconds: &'static str) -> Self {
        let successes = vec![OnceLock::new(); KINDS * Lane::ALL.len()].into();
        Self {
            count,
            seconds,
            successes,
        }
    }

    pub(crate) fn note(
        &self,
        (kind, request): (u16, &'static str),
        lane: Lane,
        took: Duration,
        outcome: &'static str,
    ) {
        let look_up = || {
            (
                counter!(self.count, "request" => request, "lane" => lane.name(), "outcome" => outcome),
                histogram!(self.seconds, "request" => request, "lane" => lane.name()),
            )
        };
        let kept = self
            .successes
            .get(usize::from(kind) * Lane::ALL.len() + lane as usize);
        let (count, seconds) = match kept {
            Some(kept) if outcome == "ok" => kept.get_or_init(look_up),
            _ => &look_up(),
        };
        count.increment(1);
        seconds.record(took);
    }
}

/// The label of a call's outcome.
pub(crate) fn outcome_of<T>(call: &Result<T, CallError>) -> &'static str {
    match call {
        Ok(_) => "ok",
        Err(CallError::Refused(_)) => "refused",
        Err(CallError::Unreachable(_)) => "unreachable",
        Err(CallError::TimedOut) => "timed_out",
    }
}

/// Counts the bytes of one lane.
pub(crate) struct Traffic {
    sent: Counter,
    received: Counter,
}

impl Traffic {
    pub(crate) fn of(lane: Lane) -> Self {
        Self {
            sent: counter!(SENT_BYTES, "lane" => lane.name()),
            received: counter!(RECEIVED_BYTES, "lane" => lane.name()),
        }
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.increment(bytes as u64);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received.increment(bytes as u64);
    }
}

pub(crate) fn connect_failed(lane: Lane) {
    counter!(CONNECT_FAILURES, "lane" => lane.name()).increment(1);
}

pub(crate) fn cut(reason: &'static str) {
    counter!(CUT, "reason" => reason).increment(1);
}

/// Counts an open connection for as long as it lives.
pub(crate) struct OpenConnection(Lane);

impl OpenConnection {
    pub(crate) fn new(lane: Lane) -> Self {
        gauge!(CONNECTIONS, "lane" => lane.name()).increment(1.0);
        Self(lane)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        gauge!(CONNECTIONS, "lane" => self.0.name()).decrement(1.0);
    }
}
