//! Starts a repair on all nodes, and shows its progress.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::evidence::backlog::Backlogs;
use crate::evidence::nodes::name_of;
use ringfort_admin_api::health::{
    GetRepair, NodeRepairState, PostRepair, RepairStarted, RepairState,
};
use ringfort_wire::message::{RepairStatusRequest, StartRepairRequest};

pub(crate) async fn start_repair(
    state: AdminState,
    _: Caller,
    _: PostRepair,
) -> Result<RepairStarted, ApiError> {
    let coordinator = &state.coordinator;
    let layout = coordinator.layout().ok_or_else(ApiError::not_formed)?;
    let replies = coordinator.ask_all_nodes(&StartRepairRequest {}).await;
    let mut nodes = Vec::new();
    for (id, reply) in replies {
        // A node that is down compares when it returns; the others compare without it.
        if let Ok(reply) = reply {
            nodes.push((name_of(&layout, id), reply.number));
        }
    }
    if nodes.is_empty() {
        return Err(ApiError::unavailable("no node answers"));
    }
    Ok(RepairStarted { nodes })
}

pub(crate) async fn show_repair(
    state: AdminState,
    _: Caller,
    _: GetRepair,
) -> Result<RepairState, ApiError> {
    let coordinator = &state.coordinator;
    let layout = coordinator.layout().ok_or_else(ApiError::not_formed)?;
    let (replies, backlogs) = tokio::join!(
        coordinator.ask_all_nodes(&RepairStatusRequest {}),
        Backlogs::gather(coordinator)
    );
    let nodes = replies.into_iter().map(|(id, reply)| {
        let name = name_of(&layout, id);
        let lost_chunks = backlogs.lost_chunks_of(id);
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
                missing_chunks: reply.missing_chunks.saturating_sub(lost_chunks),
                lost_chunks,
            },
            Err(error) => NodeRepairState {
                name,
                error: Some(error.to_string()),
                ..NodeRepairState::default()
            },
        }
    });
    Ok(RepairState {
        nodes: nodes.collect(),
    })
}
