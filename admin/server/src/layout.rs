//! Shows the layout, previews changes and applies them.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::evidence::hardware;
use crate::handler::off_thread;
use crate::{AdminState, ChangeLayout, layout_loss, layout_seats, tiers};
use ringfort_admin_api::capacity::CapacityState;
use ringfort_admin_api::change::{
    CHECK_PENDING, ChangeRequest, PostLayoutChange, PostLayoutPlan, WantedChange, nodes_out,
    short_id,
};
use ringfort_admin_api::effect::PREVIEW_OUTDATED;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::layout::{Changed, GetLayout, LayoutPlan, LayoutState, NODE_BYTES_PER_S};
use ringfort_coordinator::Coordinator;
use ringfort_doctor::planner::{after_refusal, leaving};
use ringfort_ring::change::{LayoutChange, UNCHANGED, apply, level_of};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding};
use ringfort_ring::plan::preview_in;
use ringfort_ring::readmit::{is_pending, returning};
use ringfort_ring::space::{DiskReport, Space};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    DiskFault, ListProcessesRequest, NodeHealthRequest, NodeStatusReply, PartitionSizesRequest,
    disk_reports,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a process waits to see a change that it has requested.
const SEEN_WITHIN: Duration = Duration::from_secs(5);
/// How long a removal waits for the new control set to take over. It ends before the client times out.
const SEATED_WITHIN: Duration = Duration::from_secs(15);

/// Submits changes to the control set, from any process.
pub fn by_the_control_set(coordinator: Arc<Coordinator>) -> ChangeLayout {
    Arc::new(move |change| {
        let coordinator = Arc::clone(&coordinator);
        Box::pin(async move {
            let change = postcard::to_vec(&change).map_err(|error| error.to_string())?;
            let version = coordinator.change_layout(change.into()).await?;
            // Wait so that the next request sees the change. If the new layout does not arrive in time, the change still stands.
            coordinator.await_layout(version, SEEN_WITHIN).await;
            Ok(version)
        })
    })
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    _: GetLayout,
) -> Result<LayoutState, ApiError> {
    let layout = current(&state)?;
    let hardware = hardware::gather(&state.coordinator).await;
    off_thread(move || LayoutState {
        capacity: CapacityState::on_hardware(&layout, &hardware),
        ..LayoutState::new(&layout)
    })
    .await
}

pub(crate) async fn plan(
    state: AdminState,
    _: Caller,
    PostLayoutPlan { body: request }: PostLayoutPlan,
) -> Result<LayoutPlan, ApiError> {
    let answer = Box::pin(preview(state.clone(), request.clone())).await;
    with_advice(&state, &request, answer).await
}

async fn preview(state: AdminState, mut request: ChangeRequest) -> Result<LayoutPlan, ApiError> {
    let layout = current(&state)?;
    tiers::check_layout_change(&state, &request).await?;
    let asked = request.changes.len();
    let reseated = layout_seats::complete(&state, &layout, &mut request).await?;
    let is_reseated = reseated.is_some() || request.changes.len() > asked;
    let next = if request.changes.is_empty() {
        Layout::clone(&layout)
    } else {
        let change = request.resolve(&layout).map_err(ApiError::invalid)?;
        next_layout(reseated.as_ref().unwrap_or(&layout), &change)?
    };
    let loss = layout_loss::assess(&state, &layout, &next).await?;
    let (statuses, hardware) = tokio::join!(
        state.coordinator.node_statuses(),
        hardware::gather(&state.coordinator)
    );
    let disks = survey_disks(&state.coordinator, &layout, &statuses).await;
    let replica_bytes = replica_bytes(&layout, &statuses);
    let rate = request.node_bytes_per_s.unwrap_or(NODE_BYTES_PER_S);
    let present = present_put_out(&layout, &next, &statuses);
    off_thread(move || {
        let preview = preview_in(&layout, &next, &Space::new(&layout, &disks));
        let mut plan = LayoutPlan::new(&layout, &preview, replica_bytes, rate);
        plan.capacity = CapacityState::on_hardware(&preview.outcome, &hardware);
        if let Some(loss) = loss {
            plan.given_up = loss.given_up;
            plan.effect = Some(loss.effect);
        }
        let warnings = present.iter().map(|name| {
            format!(
                "{name} still works: if you give it up, its partitions lack a replica until they are rebuilt, and a node \
                 comes back in by itself. A drain avoids that: `ringfort layout plan --drain {}` shows whether the others can \
                 take its data",
                quoted(name)
            )
        });
        plan.warnings.splice(0..0, warnings);
        plan.warnings.extend(returning(&layout, &next).into_iter().map(|disk| {
            format!(
                "this change includes a scrub of disk {}, which can take hours on a large disk",
                short_id(disk)
            )
        }));
        let members = is_reseated.then(|| LayoutState::new(&next).control.join(", "));
        plan.warnings.extend(members.map(|it| format!("the control set becomes {it}")));
        if next.replicas > layout.replicas && next.control.len() < usize::from(next.replicas) {
            plan.warnings.push("the control set will have fewer nodes than there are replicas: enlarge it once more nodes respond".to_owned());
        }
        let revoked = layout.nodes.iter().filter(|node| next.revoked.contains(&node.id));
        plan.warnings.extend(revoked.map(|node| {
            format!(
                "removing {} revokes its certificate: if that process serves S3, its clients need another endpoint. Stop it afterwards",
                node.name
            )
        }));
        plan
    })
    .await
}

pub(crate) fn next_layout(layout: &Layout, change: &LayoutChange) -> Result<Layout, ApiError> {
    match apply(layout, change) {
        Err(why) if why.0 == UNCHANGED && may_change_nothing(change) => Ok(layout.clone()),
        applied => applied.map_err(|why| ApiError::refused(why.to_string())),
    }
}

/// Asking for the present feature level is no mistake, because a start may have raised the store by itself.
fn may_change_nothing(change: &LayoutChange) -> bool {
    level_of(change).is_some()
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PostLayoutChange { body: request }: PostLayoutChange,
) -> Result<Changed, ApiError> {
    let answer = Box::pin(submit(state.clone(), caller, request.clone())).await;
    with_advice(&state, &request, answer).await
}

async fn submit(
    state: AdminState,
    caller: Caller,
    mut request: ChangeRequest,
) -> Result<Changed, ApiError> {
    let layout = current(&state)?;
    let reseated = layout_seats::complete(&state, &layout, &mut request).await?;
    let change = request.resolve(&layout).map_err(ApiError::invalid)?;
    tiers::check_layout_change(&state, &request).await?;
    // No seat moves for a removal that would then be refused.
    if request.preview.is_some() || reseated.is_some() {
        let next = next_layout(reseated.as_ref().unwrap_or(&layout), &change)?;
        if let Some(loss) = layout_loss::assess(&state, &layout, &next).await? {
            let checked = loss.id.check(request.preview.as_deref());
            checked.map_err(|why| ApiError::conflict(PREVIEW_OUTDATED, why))?;
        }
    }
    let (members, _) = reseated.as_ref().unwrap_or(&layout).control_ids();
    if reseated.is_some() {
        let nodes = members.iter().map(NodeId::to_string).collect();
        let first = ChangeRequest {
            changes: vec![WantedChange::Control { nodes }],
            ..ChangeRequest::default()
        };
        let moved = Box::pin(submit(state.clone(), caller.clone(), first)).await?;
        // The conductor's next version completes the handover. If that is late, the removal's refusal says to wait.
        let (coordinator, complete) = (&state.coordinator, moved.version + 1);
        coordinator.await_layout(complete, SEATED_WITHIN).await;
    }
    let removed = layout_seats::removed(&layout, &request);
    layout_seats::await_authority(&state, &members, (&removed, reseated.is_some())).await?;
    // Leave validation to the deciding node: the layout known here may be slightly stale and lack the previous change.
    let change_layout = state.layout_changer()?;
    let nodes_out = nodes_out(&change);
    let may_change_nothing = may_change_nothing(&change);
    let changed = match change_layout(change).await {
        Err(why) if why == UNCHANGED && may_change_nothing => Ok(current(&state)?.version),
        changed => changed,
    };
    let version = changed.map_err(|why| match is_pending(&why) {
        true => ApiError::conflict(CHECK_PENDING, why),
        false => ApiError::refused(in_names(&layout, why)),
    })?;
    tracing::info!(version, change = ?request.changes, "changed the layout");
    caller.changed(
        "",
        "ChangeLayout",
        &format!("version {version}"),
        &serde_json::json!(request.changes).to_string(),
    );
    Ok(Changed { version, nodes_out })
}

/// Adds the planner's steps if the layout refuses to let a node or a disk go.
async fn with_advice<T>(
    state: &AdminState,
    request: &ChangeRequest,
    answer: Result<T, ApiError>,
) -> Result<T, ApiError> {
    let refusal = match answer {
        Err(refusal) if request.changes.iter().any(|it| leaving(it).is_some()) => refusal,
        answer => return answer,
    };
    let status = Box::pin(crate::evidence::status::gather(state)).await;
    let changes = request.changes.clone();
    let steps = off_thread(move || after_refusal(&status, &changes)).await?;
    Err(refusal.with_steps(steps))
}

fn current(state: &AdminState) -> Result<Arc<Layout>, ApiError> {
    state.coordinator.layout().ok_or_else(|| {
        ApiError::conflict(
            "NoLayout",
            "the cluster has no layout yet: not all nodes have joined",
        )
    })
}

/// Replaces node ids in a refusal with names, which the deciding node may no longer know.
fn in_names(layout: &Layout, why: String) -> String {
    layout.nodes.iter().fold(why, |why, node| {
        why.replace(&node.id.to_string(), &node.name)
    })
}

/// The nodes (by name) and disks (by short id) that a change marks as out although they still work.
fn present_put_out(
    before: &Layout,
    after: &Layout,
    statuses: &[(NodeId, Result<NodeStatusReply, CallError>)],
) -> Vec<String> {
    let replies = statuses.iter().filter_map(|(_, reply)| reply.as_ref().ok());
    let disks = replies.clone().flat_map(|reply| &reply.disks);
    let serving: BTreeSet<DiskId> = disks
        .filter(|disk| disk.writes_closed.is_none())
        .map(|disk| disk.id)
        .collect();
    let there: BTreeSet<NodeId> = replies.map(|reply| reply.node).collect();
    let nodes = after.nodes.iter().filter(|node| {
        let was = before.node(node.id).map(|(_, was)| was.standing);
        let is_put_out = node.standing == NodeStanding::Out && was != Some(NodeStanding::Out);
        is_put_out && there.contains(&node.id) && before.is_holder(node.id)
    });
    let disks = after.disks.iter().filter(|disk| {
        let was = before.disk(disk.id).map(|(_, was)| was.standing);
        let is_put_out = disk.standing == DiskStanding::Out && was != Some(DiskStanding::Out);
        is_put_out && serving.contains(&disk.id)
    });
    nodes
        .map(|node| node.name.clone())
        .chain(disks.map(|disk| short_id(disk.id)))
        .collect()
}

/// The room on the disks of the nodes that answer, and what they hold. A plan assumes that other nodes, and disks that are
/// still being opened, will have room. It also assumes that the control set will confirm each disk that waits for that.
async fn survey_disks(
    coordinator: &Coordinator,
    layout: &Layout,
    statuses: &[(NodeId, Result<NodeStatusReply, CallError>)],
) -> BTreeMap<DiskId, DiskReport> {
    let answered = statuses.iter().filter_map(|(_, reply)| reply.as_ref().ok());
    let asked = answered.map(|status| async move {
        let node = status.node;
        let health = coordinator.ask_node(node, NodeHealthRequest {}).await;
        let sizes = coordinator.ask_node(node, PartitionSizesRequest {}).await;
        let mut status = status.clone();
        if let Ok(mut process) = coordinator.ask_node(node, ListProcessesRequest {}).await {
            process.faults.retain(|it| it.1 != DiskFault::Unconfirmed);
            let is_sound = |id| process.faults.iter().all(|it| it.0 != id);
            for disk in &mut status.disks {
                disk.writes_closed.take_if(|_| is_sound(disk.id));
            }
        }
        let (health, sizes) = (health.ok()?, sizes.ok());
        Some(disk_reports(layout, &status, &health, sizes.as_ref()))
    });
    let answers = futures_util::future::join_all(asked).await;
    let disks = answers.into_iter().flatten().flatten();
    disks
        .filter(|(_, it)| *it != DiskReport::default())
        .collect()
}

/// The average size of a replica, based on the disks that answered.
fn replica_bytes(
    layout: &Layout,
    statuses: &[(NodeId, Result<NodeStatusReply, CallError>)],
) -> u64 {
    let mut partitions = BTreeMap::new();
    for member in layout.rows.iter().flat_map(|row| row.holders()) {
        if let Some(disk) = layout.disks.get(usize::from(member.disk)) {
            *partitions.entry(disk.id).or_insert(0_u64) += 1;
        }
    }
    let answered = statuses.iter().filter_map(|(_, reply)| reply.as_ref().ok());
    let (mut bytes, mut replicas) = (0_u64, 0_u64);
    for disk in answered.flat_map(|reply| &reply.disks) {
        if let Some(count) = partitions.get(&disk.id) {
            bytes = bytes.saturating_add(disk.live_bytes);
            replicas += count;
        }
    }
    bytes.checked_div(replicas).unwrap_or(0)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::assign::first_layout;
    use ringfort_ring::id::ClusterId;
    use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
    use ringfort_wire::message::DiskStatus;

    #[test]
    fn a_replica_holds_what_the_disks_that_answer_hold_on_average() {
        let node = |number: u128| NodeSpec {
            id: NodeId::from_u128(number),
            name: format!("n{number}"),
            address: "127.0.0.1:1".to_owned(),
            zone: String::new(),
            disks: vec![DiskSpec {
                id: DiskId::from_u128(number),
                capacity_bytes: 1,
            }],
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 3,
            nodes: (1..=3).map(node).collect(),
            control: vec![NodeId::from_u128(1)],
        };
        let layout = first_layout(&topology, 10).unwrap();
        let disk = |number: u128, live_bytes| DiskStatus {
            id: DiskId::from_u128(number),
            writes_closed: None,
            rows: 0,
            chunks: 0,
            live_bytes,
            garbage_bytes: 0,
            free_bytes: 0,
            total_bytes: 0,
            missing_chunks: 0,
            recovery: Vec::new(),
        };
        let reply = |number: u128, disks| {
            let node = NodeId::from_u128(number);
            let reply = NodeStatusReply {
                node,
                release: String::new(),
                uptime_s: 1,
                layout_version: 1,
                disks,
            };
            (node, Ok(reply))
        };
        // The second node does not answer. The third reports a disk that is not in the layout.
        let statuses = [
            reply(1, vec![disk(1, 1_000)]),
            (NodeId::from_u128(2), Err(CallError::TimedOut)),
            reply(3, vec![disk(3, 3_000), disk(9, 77_000)]),
        ];
        assert_eq!(replica_bytes(&layout, &statuses), 200);
        assert_eq!(replica_bytes(&layout, &[]), 0);

        let mut next = layout.clone();
        next.nodes[0].standing = NodeStanding::Out;
        next.nodes[1].standing = NodeStanding::Out;
        next.disks[2].standing = DiskStanding::Out;
        let serves = present_put_out(&layout, &next, &statuses);
        assert_eq!(serves, ["n1", "00000000"], "the second does not answer");
        assert!(present_put_out(&next, &next, &statuses).is_empty());
        let why = format!("no node has the id {}", NodeId::from_u128(2));
        assert_eq!(in_names(&layout, why), "no node has the id n2");
    }
}
