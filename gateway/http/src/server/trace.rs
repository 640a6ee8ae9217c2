//! Reports a request to the tracer if it is slow, if it fails, or if an operator is watching a live trace. Like the audit log, a
//! trace never quotes headers, queries or bodies.

use super::audit::RequestLog;
use crate::outcomes::Outcome;
use crate::state::Gateway;
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{Severity, TraceTotals, TracedRequest};
use ringfort_wire::timeline::{Obstacle, Wait, WaitGuard, micros};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How many requests of each [`Severity`] the tracer keeps per second.
const KEPT_MAX: [u32; 3] = [100, 50, 20];
/// How many requests of each [`Severity`] are logged per second.
const LOGGED_MAX: [u32; 3] = [5, 2, 0];

thread_local! {
    /// The previous trace entry, whose string buffers the next one reuses. Most entries are only filtered or counted, and not
    /// kept.
    static SPARE: Cell<TracedRequest> = Cell::default();
}

/// A request whose response is being sent. Dropping this ends the request's trace.
pub(super) struct Answering {
    pub(super) log: Box<RequestLog>,
    pub(super) gateway: Arc<Gateway>,
    pub(super) client_wait: Option<WaitGuard>,
}

impl Drop for Answering {
    fn drop(&mut self) {
        self.log.trace_end(&self.gateway);
    }
}

impl RequestLog {
    pub(super) fn took(&self) -> Duration {
        self.began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Reports the progress of a long request to live traces, every few seconds.
    pub(super) fn trace_progress(&mut self, coordinator: &Coordinator) {
        let round = coordinator.tracer().round.load(Relaxed);
        if round.wrapping_sub(*self.traced_round.get_or_insert(round)) >= 3 {
            self.traced_round = Some(round);
            self.traced = self.trace(coordinator, 0, None).totals;
        }
    }

    pub(super) fn trace_end(&self, gateway: &Gateway) {
        if let Some(bucket) = &self.bucket {
            let (catalog, sent) = (gateway.catalog(), self.bytes - self.received);
            catalog.count_request(bucket, self.status, self.received, sent);
        }

        let coordinator = gateway.coordinator();
        let tracer = coordinator.tracer();
        let timings = self.timeline.0.lock();
        let cause = timings.cause.clone();
        let obstacle = timings.obstacle;
        let own = timings.waited[Wait::Client as usize] + timings.waited[Wait::RateLimit as usize];
        drop(timings);

        let took = self.took();
        // A request counts as slow if it takes at least one second plus one more second for every 20 MB transferred.
        let is_slow = micros(took) >= 1_000_000 + self.bytes / 20;
        let severity = match (self.status, &cause) {
            _ if obstacle == Some(Obstacle::RateLimit) => Severity::Refused,
            (500 | 503, _) | (_, Some(_)) => Severity::Failed,
            (400.., _) => Severity::Refused,
            _ => Severity::Slow,
        };

        let is_cut = self.status < 400 && cause.is_some() && self.method.is_safe();
        gateway.outcomes.record(Outcome {
            is_write: !self.method.is_safe(),
            is_signed: self.signer.is_some(),
            status: if is_cut { 500 } else { self.status },
            obstacle,
            held: took.saturating_sub(own),
            cause: cause.as_deref().unwrap_or(self.code),
        });

        let rank = match is_slow || severity != Severity::Slow {
            true => tracer.count(severity),
            false => u32::MAX,
        };
        let is_kept = rank < KEPT_MAX[severity as usize];
        if !is_kept && !tracer.is_watched.load(Relaxed) {
            return;
        }

        let request = self.trace(coordinator, self.status, is_kept.then_some(severity));
        if rank < LOGGED_MAX[severity as usize] {
            tracing::warn!(
                request_id = %request.id,
                operation = request.operation,
                why = cause.is_some().then_some(request.cause.as_str()),
                took_ms = request.totals.took_us() / 1_000,
                spent = request.totals.shares(),
                slowest_disk = request.slowest_disk,
                "a request {}", if severity == Severity::Failed { "failed" } else { "was slow" }
            );
        }
        SPARE.set(request);
    }

    /// Builds the request's trace entry, and passes it to the tracer.
    fn trace(&self, to: &Coordinator, status: u16, kept: Option<Severity>) -> TracedRequest {
        let mut it = SPARE.take();
        let mut timings = self.timeline.0.lock();
        let signer = self.signer.as_ref();
        let bucket = &self.bucket;
        let key = &self.key;
        for (field, text) in [
            (&mut it.id, self.request_id.as_str()),
            (&mut it.operation, self.operation()),
            (&mut it.bucket, bucket.as_ref().map_or("", |it| it.as_str())),
            (&mut it.key, key.as_ref().map_or("", |it| it.as_str())),
            (&mut it.caller, signer.map_or("anonymous", |it| &it.owner)),
            (&mut it.access_key_id, signer.map_or("", |it| &it.id)),
            (&mut it.client, &*self.peer.client(self.origin.address)),
            (&mut it.code, self.code),
        ] {
            text.clone_into(field);
        }
        if let Some(signer) = signer {
            it.caller.extend(["/", signer.user_name()]);
        }

        it.status = status;
        it.totals = TraceTotals {
            requests: u64::from(status > 0),
            errors: u64::from(status >= 400),
            bytes: self.bytes,
            spent_us: timings.divide(self.took()),
        };

        to.tracer().record(&mut it, &self.traced, kept, |it| {
            let layout = to.layout();
            let name = |disk: &DiskId| {
                let node = layout.as_ref().and_then(|layout| layout.node_of(*disk));
                let id = u128::from_be_bytes(disk.0) >> 96;
                format!("{}/{id:08x}", node.map_or("", |it| it.name.as_str()))
            };
            it.cause = String::from_iter(timings.cause.as_deref().unwrap_or("").chars().take(600));
            if !it.cause.is_empty() && !timings.failed_disks.is_empty() {
                let disks = Vec::from_iter(timings.failed_disks.iter().take(6).map(name));
                it.cause += &format!(" (calls to {} failed)", disks.join(", "));
            }
            it.slowest_disk = timings.slowest.map(|it| name(&it.1)).unwrap_or_default();
            it.slowest_call_us = timings.slowest.map_or(0, |it| micros(it.0));
            it.at_ms = to.environment().now_ms();
        });
        it
    }
}
