//! Chooses the control set that goes with a change of the layout, unless the operator does. The set grows with the number of replicas,
//! so that both survive as many lost nodes. It spreads over zones, and the seats of removed nodes pass to others.

use crate::AdminState;
use crate::error::ApiError;
use crate::layout::next_layout;
use futures_util::future::join_all;
use ringfort_admin_api::change::{ChangeRequest, WantedChange};
use ringfort_admin_api::control_set::{self, Candidate};
use ringfort_ring::change::{Change, LayoutChange, apply};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Layout, NodeEntry, NodeStanding};
use ringfort_wire::message::HasAuthorityRequest;
use tokio::time::{Duration, Instant, sleep};

/// How long a node has to respond, or to fetch the certificate authority. One that has just joined needs a moment.
const PATIENCE: Duration = Duration::from_secs(6);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Adds the control set to `request`. The layout lets a member go only once another node has taken its seat, so for such a removal
/// this returns the layout after a change of its own, which has to come first.
pub(crate) async fn complete(
    state: &AdminState,
    layout: &Layout,
    request: &mut ChangeRequest,
) -> Result<Option<Layout>, ApiError> {
    use WantedChange::{Control, Replicas, Use, Zone};
    let has = |is_such: fn(&WantedChange) -> bool| request.changes.iter().any(is_such);
    let Ok(LayoutChange::Apply(mut changes)) = request.resolve(layout) else {
        return Ok(None);
    };
    let removed = removed(layout, request);
    let loses_member = layout.control_ids().0.iter().any(|it| removed.contains(it));
    let reshapes = has(|it| matches!(it, Replicas { .. } | Use { .. } | Zone { .. }));
    if has(|it| matches!(it, Control { .. })) || !(loses_member || reshapes) {
        return Ok(None);
    }

    changes.retain(|it| !matches!(it, Change::RemoveNode { .. }));
    let after = apply(layout, &LayoutChange::Apply(changes)).unwrap_or_else(|_| layout.clone());
    let grows = has(|it| matches!(it, Replicas { .. }));
    let choose = |silent: &[NodeId]| choose((layout, &after), grows, &removed, silent);
    let (best, deadline) = (choose(&[]), Instant::now() + PATIENCE);
    let mut chosen = None;
    while chosen.as_ref().map(Vec::len) != best.as_ref().map(Vec::len) && Instant::now() < deadline
    {
        let statuses = state.coordinator.node_statuses().await.into_iter();
        chosen = choose(&Vec::from_iter(
            statuses.filter_map(|(id, it)| it.err().map(|_| id)),
        ));
        sleep(POLL_EVERY).await;
    }

    if !loses_member {
        let nodes = chosen.map(|ids| ids.iter().map(NodeId::to_string).collect());
        // It comes first, so that it is checked against the nodes as they are now.
        (request.changes).splice(0..0, nodes.map(|nodes| Control { nodes }));
        return Ok(None);
    }
    let why = "too few of the remaining nodes respond to form the control set: start them first";
    let nodes = chosen.ok_or_else(|| ApiError::refused(why))?;
    let mut next = next_layout(layout, &Change::SetControl { nodes })?;
    next.control_before.clear();
    Ok(Some(next))
}

/// Prefers members, then nodes with data, and replaces a member that stays only if the set then survives a zone. The set shrinks only
/// if too few nodes remain, never because some are silent. `None`: it needs no change, or there are no nodes for one.
fn choose(
    (before, after): (&Layout, &Layout),
    grows: bool,
    removed: &[NodeId],
    silent: &[NodeId],
) -> Option<Vec<NodeId>> {
    let (members, _) = before.control_ids();
    let loses_member = members.iter().any(|it| removed.contains(it));
    let mut nodes = Vec::from_iter(after.nodes.iter().map(|it| (it, it.id.to_string())));
    nodes.retain(|(node, _)| node.standing != NodeStanding::Out && !removed.contains(&node.id));
    let kept = match loses_member {
        true => members.len().min(nodes.len()),
        false => members.len(),
    };

    let is_fit = |node: &NodeEntry| {
        let is_drained = has_weight(before, node.id) && !has_weight(after, node.id);
        node.standing == NodeStanding::In && !is_drained && !silent.contains(&node.id)
    };
    nodes.retain(|(node, _)| match loses_member {
        true => !silent.contains(&node.id),
        false => members.contains(&node.id) || is_fit(node),
    });
    let wanted = usize::from(grows) * usize::from(after.replicas).min(nodes.len());
    // An even set survives no more failures than one with a member fewer.
    let size = kept.max(wanted).checked_sub(1)? / 2 * 2 + 1;
    let candidates = nodes.iter().map(|(node, id)| Candidate {
        name: id,
        zone: &node.zone,
        rank: match members.contains(&node.id) {
            true => u8::from(!is_fit(node)),
            false => 2 + u8::from(!is_fit(node) || !has_weight(after, node.id)),
        },
    });
    let chosen = control_set::choose(&Vec::from_iter(candidates), size, size)?;
    let chosen = Vec::from_iter(chosen.into_iter().filter_map(NodeId::parse));
    let may_join =
        before.control_before.is_empty() && chosen.iter().any(|it| !members.contains(it));
    (loses_member || may_join).then_some(chosen)
}

fn has_weight(layout: &Layout, node: NodeId) -> bool {
    let mut disks = layout.disks.iter();
    disks.any(|it| it.capacity_bytes > 0 && layout.nodes[usize::from(it.node)].id == node)
}

/// The nodes that a request removes.
pub(crate) fn removed(layout: &Layout, request: &ChangeRequest) -> Vec<NodeId> {
    let Ok(LayoutChange::Apply(changes)) = request.resolve(layout) else {
        return Vec::new();
    };
    let nodes = layout.nodes.iter().map(|it| it.id);
    Vec::from_iter(nodes.filter(|&node| changes.contains(&Change::RemoveNode { node })))
}

/// Refuses to remove a node with the certificate authority until a member of the control set has it too. Without it, no node could
/// join again. Release 0.6.0 does not say whether it has it, so a node that has just left the set counts as having it.
pub(crate) async fn await_authority(
    state: &AdminState,
    members: &[NodeId],
    (removed, had_seat): (&[NodeId], bool),
) -> Result<(), ApiError> {
    let ask = |node: NodeId| state.coordinator.ask_node(node, HasAuthorityRequest {});
    let ask_all = |nodes: &[NodeId]| join_all(Vec::from_iter(nodes.iter().copied().map(ask)));
    let is_at_stake = had_seat || ask_all(removed).await.contains(&Ok(true));
    let deadline = Instant::now() + PATIENCE;
    while is_at_stake && !ask_all(members).await.contains(&Ok(true)) {
        if Instant::now() >= deadline {
            let why = "no member of the control set confirms that it has the certificate authority: start or upgrade them, and try again";
            return Err(ApiError::refused(why));
        }
        sleep(POLL_EVERY).await;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
