//! Starts a repair on all nodes, and shows its progress.

use super::Context;
use super::health::name_of;
use super::problem::ProblemAnswer;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use ringfort_admin::health::{NodeRepairState, RepairStarted, RepairState};
use ringfort_wire::message::{RepairStatusRequest, StartRepairRequest};

pub(super) async fn start_repair(
    State(context): State<Context>,
) -> Result<(StatusCode, Json<RepairStarted>), ProblemAnswer> {
    let coordinator = &context.coordinator;
    let layout = coordinator.layout().ok_or_else(ProblemAnswer::not_formed)?;
    let replies = coordinator.ask_all_nodes(&StartRepairRequest {}).await;
    let mut nodes = Vec::new();
    for (id, reply) in replies {
        // A node that is down compares when it returns; the others compare without it.
        if let Ok(reply) = reply {
            nodes.push((name_of(&layout, id), reply.number));
        }
    }
    if nodes.is_empty() {
        return Err(ProblemAnswer::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "Unavailable",
            "no node answers",
        ));
    }
    Ok((StatusCode::ACCEPTED, Json(RepairStarted { nodes })))
}

pub(super) async fn show_repair(
    State(context): State<Context>,
) -> Result<Json<RepairState>, ProblemAnswer> {
    let coordinator = &context.coordinator;
    let layout = coordinator.layout().ok_or_else(ProblemAnswer::not_formed)?;
    let replies = coordinator.ask_all_nodes(&RepairStatusRequest {}).await;
    let nodes = replies.into_iter().map(|(id, reply)| {
        let name = name_of(&layout, id);
        match reply {
            Ok(reply) => NodeRepairState {
                name,
                error: None,
                current: reply.current,
                replicas_done: reply.replicas_done,
                replicas_total: reply.replicas_total,
                last: reply.last,
                compared: reply.found.replicas,
                differing: reply.found.differing,
                rows_mended: reply.found.rows_mended,
                chunks_noted: reply.found.chunks_noted,
                failed: reply.found.failed,
                rows: reply.rows,
                missing_chunks: reply.missing_chunks,
            },
            Err(error) => NodeRepairState {
                name,
                error: Some(error.to_string()),
                ..NodeRepairState::default()
            },
        }
    });
    Ok(Json(RepairState {
        nodes: nodes.collect(),
    }))
}
