//! The jobs of the coordinator's process, and how a gateway tells the cluster about them.

use crate::Coordinator;
use futures_util::future::join_all;
use ringfort_jobs::{Clients, JobRunner, RateLimiter, report};
use ringfort_ring::id::NodeId;
use ringfort_wire::error::CallError;
use ringfort_wire::link::Pulse;
use ringfort_wire::message::{GatewayJobs, ReportJobsRequest, ReportProcessRequest};
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::timeout;

/// How often a gateway reports its jobs.
pub const JOB_REPORT_EVERY: Duration = Duration::from_secs(5);

impl Coordinator {
    /// Returns the runner of this process's background jobs.
    pub fn jobs(&self) -> &JobRunner {
        &self.inner.jobs
    }

    /// Returns the tracker of client activity, which background work yields to.
    pub fn clients(&self) -> &Clients {
        &self.inner.clients
    }

    /// Returns the rate, in bytes per second, at which a background job may run while clients are active.
    ///
    /// That is normally `background_floor_bytes_per_s`. If an operator has raised the job's limit, say to twice the usual limit,
    /// the result doubles too.
    pub fn floor_under(&self, limit_bytes_per_s: u64, usual_bytes_per_s: u64) -> u64 {
        let floor = self.background_floor_bytes_per_s();
        let usual = usual_bytes_per_s.max(1);
        let scaled =
            u128::from(floor) * u128::from(limit_bytes_per_s.max(usual)) / u128::from(usual);
        u64::try_from(scaled).unwrap_or(u64::MAX)
    }

    /// Returns the rate, in bytes per second, to which each kind of background work slows down while clients are active.
    pub fn background_floor_bytes_per_s(&self) -> u64 {
        self.inner.options.background_floor_bytes_per_s
    }

    /// Whether rebuilds and moves stay at their floors while clients are active.
    pub fn is_pace_fixed(&self) -> bool {
        self.inner.options.is_pace_fixed
    }

    /// Returns the rate limiter for this process's jobs that store bodies again: rewrites, transitions, and moves to and from
    /// tiers.
    pub fn rewrite_limiter(&self) -> &RateLimiter {
        &self.inner.rewrite_limiter
    }

    /// Whether this process is a gateway without a storage node. Other processes cannot call such a gateway.
    pub fn is_only_a_gateway(&self) -> bool {
        self.inner.gateway.get().is_some()
    }

    /// Periodically sends the state of this process's background jobs, and its health, to the nodes that manage the cluster.
    ///
    /// Run this only in a gateway without a storage node. A storage node can be asked for its report. Such a gateway accepts no
    /// calls from the cluster, so it has to send its report unasked.
    #[boxed]
    pub async fn report_jobs(self, id: NodeId, name: String) {
        self.inner.gateway.get_or_init(|| (id, name));
        let pulse = Pulse::new(self.environment().now_ms());
        if self
            .inner
            .layout
            .clone()
            .wait_for(Option::is_some)
            .await
            .is_err()
        {
            // The process is ending.
            return;
        }
        loop {
            if !self.send_report().await {
                report::error("no node of the control set answers");
            }
            report::pass_finished();
            pulse.wait(JOB_REPORT_EVERY).await;
        }
    }

    /// Sends this gateway's report to the control nodes now, and returns whether any answered. The calls time out early, so that
    /// a hung node cannot delay the next report.
    #[boxed]
    pub async fn send_report(&self) -> bool {
        let Some((layout, own)) = self.layout().zip(self.gateway_jobs()) else {
            return false;
        };
        let jobs = own.report;
        let report = self.process_report();
        let both = ReportProcessRequest { jobs, report };
        let send = |node| self.ask_node(node, both.clone());
        let control = layout.control_ids().0.into_iter();
        let replies = join_all(control.map(|node| timeout(JOB_REPORT_EVERY / 2, send(node)))).await;
        replies
            .iter()
            .any(|it| matches!(it, Ok(Ok(_) | Err(CallError::Refused(_)))))
    }

    /// What [`Self::report_jobs`] would send now; `None` if this process does not report.
    pub fn gateway_jobs(&self) -> Option<GatewayJobs> {
        let (id, name) = self.inner.gateway.get()?.clone();
        let jobs = self.jobs().statuses();
        Some(GatewayJobs {
            id,
            age_s: 0,
            report: ReportJobsRequest { name, jobs },
        })
    }
}
