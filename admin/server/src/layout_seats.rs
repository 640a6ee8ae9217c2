//! Passes on the seats in the control set of nodes that are being removed. The layout lets a node go only once another has taken
//! its seat, so that is a change of its own, which comes first.

use crate::AdminState;
use crate::error::ApiError;
use crate::layout::next_layout;
use ringfort_admin_api::control_set::{self, Candidate};
use ringfort_ring::change::{Change, LayoutChange};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Layout, NodeStanding};

/// The layout once the control set that `change` needs has taken over. `None`: it removes no member, or chooses a set itself.
pub(crate) async fn reseated(
    state: &AdminState,
    layout: &Layout,
    change: &LayoutChange,
) -> Result<Option<Layout>, ApiError> {
    let LayoutChange::Apply(changes) = change else {
        return Ok(None);
    };
    let is_removed = |node: NodeId| changes.contains(&Change::RemoveNode { node });
    let is_chosen = |it: &_| matches!(it, Change::SetControl { .. });
    if changes.iter().any(is_chosen) || !layout.control_ids().0.into_iter().any(is_removed) {
        return Ok(None);
    }

    let statuses = state.coordinator.node_statuses().await;
    let responds = |node| statuses.iter().any(|it| it.0 == node && it.1.is_ok());
    let why = "too few of the remaining nodes respond to form the control set: start them first";
    let nodes = choose(layout, is_removed, responds).ok_or_else(|| ApiError::refused(why))?;
    let mut next = next_layout(layout, &Change::SetControl { nodes })?;
    next.control_before.clear();
    Ok(Some(next))
}

/// Prefers members, then nodes with data. The set shrinks only if too few nodes remain, never because some are silent.
fn choose(
    layout: &Layout,
    is_removed: impl Fn(NodeId) -> bool,
    responds: impl Fn(NodeId) -> bool,
) -> Option<Vec<NodeId>> {
    let (members, _) = layout.control_ids();
    let mut nodes = Vec::from_iter(layout.nodes.iter().map(|it| (it, it.id.to_string())));
    nodes.retain(|(node, _)| node.standing != NodeStanding::Out && !is_removed(node.id));
    // An even set survives no more failures than one with a member fewer.
    let size = members.len().min(nodes.len()).checked_sub(1)? / 2 * 2 + 1;

    nodes.retain(|(node, _)| responds(node.id));
    let candidates = nodes.iter().map(|(node, id)| Candidate {
        name: id,
        zone: &node.zone,
        rank: 2 * u8::from(!members.contains(&node.id)) + u8::from(!layout.is_holder(node.id)),
    });
    let chosen = control_set::choose(&Vec::from_iter(candidates), size, size)?;
    chosen.into_iter().map(NodeId::parse).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
