//! The whole cluster's recent S3 traffic, for graphs, and for background work to yield to.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, TrafficReporter};
use futures_util::future::join_all;
use ringfort_admin_api::endpoints;
use ringfort_coordinator::{Coordinator, metrics};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::message::{
    Call, ReadTrafficRequest, ReportTrafficRequest, TRAFFIC_INTERVAL_MS, TRAFFIC_INTERVALS,
    TrafficCounts, TrafficHistory,
};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use utoipa::ToSchema;

/// How long a report or a reply may take.
const CALL_TIMEOUT_MS: u64 = 1_000;

/// S3 traffic of the last ten minutes.
#[derive(Serialize, ToSchema)]
pub(crate) struct Traffic {
    /// The length of a sample.
    interval_s: u64,
    /// False if the samples cover only this process, because no control node answers.
    is_cluster_wide: bool,
    /// Oldest first, without gaps.
    samples: Vec<TrafficSample>,
}

/// The requests that ended in one interval.
#[derive(Serialize, ToSchema)]
struct TrafficSample {
    /// The start of the interval.
    time_ms: u64,
    requests: u64,
    client_errors: u64,
    server_errors: u64,
    bytes_received: u64,
    bytes_sent: u64,
    latency_p50_ms: Option<f64>,
    latency_p99_ms: Option<f64>,
}

impl TrafficReporter {
    /// Runs forever. `take` returns what was counted since its last call. An idle process sends nothing.
    pub async fn run(self, coordinator: Arc<Coordinator>, mut take: impl FnMut() -> TrafficCounts) {
        let (environment, clients) = (coordinator.environment(), coordinator.clients());
        loop {
            let now_ms = environment.now_ms();
            sleep(Duration::from_millis(
                TRAFFIC_INTERVAL_MS - now_ms % TRAFFIC_INTERVAL_MS,
            ))
            .await;
            let report = ReportTrafficRequest {
                interval: now_ms / TRAFFIC_INTERVAL_MS,
                counts: Box::new(take()),
            };
            if *report.counts != TrafficCounts::default() {
                self.0.lock().record(&report, environment.now_ms());
                let nodes = if clients.note(&report.counts) {
                    all_nodes
                } else {
                    control_set
                };
                ask(&coordinator, nodes, report).await;
            }
            // A gateway gets no reports, and its jobs disturb the clients of other gateways too.
            if clients.take_asked() && coordinator.is_only_a_gateway() {
                for history in ask(&coordinator, control_set, ReadTrafficRequest {}).await {
                    clients.note_history(&history, environment.now_ms());
                }
            }
            metrics::background_yielding(clients.are_active());
        }
    }
}

endpoints! {
    /// Shows recent S3 traffic.
    pub(crate) GetTraffic: GET "/admin/v1/traffic",
        response: Traffic;
}

pub(crate) async fn show(state: AdminState, _: Caller, _: GetTraffic) -> Result<Traffic, ApiError> {
    // Reports for later intervals may still be on their way.
    let end = state.now_ms().saturating_sub(CALL_TIMEOUT_MS) / TRAFFIC_INTERVAL_MS;
    let mut histories = ask(&state.coordinator, control_set, ReadTrafficRequest {}).await;
    let is_cluster_wide = !histories.is_empty();
    if !is_cluster_wide {
        histories.push(state.traffic.0.lock().clone());
    }
    let intervals = end.saturating_sub(TRAFFIC_INTERVALS)..end;
    Ok(Traffic {
        interval_s: TRAFFIC_INTERVAL_MS / 1_000,
        is_cluster_wide,
        samples: intervals
            .map(|interval| sample(&histories, interval))
            .collect(),
    })
}

fn all_nodes(layout: &Layout) -> Vec<NodeId> {
    layout.nodes.iter().map(|node| node.id).collect()
}

fn control_set(layout: &Layout) -> Vec<NodeId> {
    layout.control_ids().0
}

/// The replies that arrive in time. `status` reports the silent nodes.
async fn ask<C: Call + Clone>(
    coordinator: &Coordinator,
    nodes: fn(&Layout) -> Vec<NodeId>,
    request: C,
) -> Vec<C::Reply> {
    let layout = coordinator.layout();
    let mut calls = Vec::new();
    for node in layout.as_deref().map(nodes).unwrap_or_default() {
        calls.push(timeout(
            Duration::from_millis(CALL_TIMEOUT_MS),
            coordinator.ask_node(node, request.clone()),
        ));
    }
    join_all(calls)
        .await
        .into_iter()
        .flatten()
        .flatten()
        .collect()
}

/// Every control node gets every report, so the highest sum has missed the fewest.
fn sample(histories: &[TrafficHistory], interval: u64) -> TrafficSample {
    let copies = histories
        .iter()
        .filter_map(|history| history.0.get(&interval));
    let counts = copies
        .max_by_key(|counts| (counts.requests(), counts.bytes_sent))
        .cloned()
        .unwrap_or_default();
    TrafficSample {
        time_ms: interval * TRAFFIC_INTERVAL_MS,
        requests: counts.requests(),
        client_errors: counts.client_errors,
        server_errors: counts.server_errors,
        bytes_received: counts.bytes_received,
        bytes_sent: counts.bytes_sent,
        latency_p50_ms: counts.percentile_ms(50),
        latency_p99_ms: counts.percentile_ms(99),
    }
}
