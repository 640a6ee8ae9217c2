//! Picks the control set if none is given. It grows with the number of replicas, so that both survive as many lost nodes, and it
//! spreads over zones.

use ringfort_admin_api::control_set::{self, Candidate};
use ringfort_admin_api::layout::{LayoutNode, LayoutState};

/// What the choice takes into account: nodes and disks, as an operator names them.
#[derive(Default)]
pub(crate) struct ControlConstraints<'a> {
    /// Nodes that do not respond.
    pub(crate) silent: Vec<&'a str>,
    /// What the same change drains, puts out or removes.
    pub(crate) leaving: Vec<&'a str>,
    /// What it gives weight.
    pub(crate) used: Vec<&'a str>,
}

/// The ids of a control set for so many replicas: its present members, and further nodes. Nodes that hold data are preferred,
/// then nodes in zones without a member. Members are replaced only if the set then survives a zone, and otherwise would not.
/// `None`: the set is good enough or is being changed already, or there are no nodes for it.
pub(crate) fn control_for(
    layout: &LayoutState,
    replicas: u8,
    around: &ControlConstraints<'_>,
) -> Option<Vec<String>> {
    let is_control = |node: &&LayoutNode| layout.control.contains(&node.name);
    let control: Vec<&LayoutNode> = layout.nodes.iter().filter(is_control).collect();
    let mut others: Vec<&LayoutNode> = layout.nodes.iter().collect();
    let stays = |node: &LayoutNode| {
        let is_leaving = |what: &&str| is_named(node, what) || has_disk(node, what);
        !around.silent.iter().any(|what| is_named(node, what))
            && !around.leaving.iter().any(is_leaving)
    };
    others.retain(|node| !is_control(node) && node.standing == "in" && stays(node));
    let is_unused = |node: &LayoutNode| {
        let is_used = |what: &&str| is_named(node, what) || has_disk(node, what);
        node.disks.iter().all(|disk| disk.weight_bytes == 0) && !around.used.iter().any(is_used)
    };
    let most = usize::from(replicas).min(control.len() + others.len());
    // Round down to an odd size: a control set of even size survives no more failures than one with a member fewer.
    let size = most.saturating_sub(usize::from(most.is_multiple_of(2)));
    if !layout.control_before.is_empty() {
        return None;
    }
    let nodes = control.iter().chain(&others).map(|node| Candidate {
        name: &node.id,
        zone: &node.zone,
        rank: match is_control(node) {
            true => u8::from(!stays(node)),
            false => 2 + u8::from(is_unused(node)),
        },
    });
    let size = size.max(control.len());
    let ids = control_set::choose(&Vec::from_iter(nodes), size, size)?;
    let is_changed = ids.iter().any(|id| control.iter().all(|it| it.id != *id));
    is_changed.then(|| ids.into_iter().map(str::to_owned).collect())
}

pub(crate) fn is_named(node: &LayoutNode, what: &str) -> bool {
    node.name == what || node.id == what
}

/// Whether a disk of the node is meant, by its id or the first digits of it.
fn has_disk(node: &LayoutNode, what: &str) -> bool {
    let what = what.to_ascii_lowercase();
    what.len() >= 8 && node.disks.iter().any(|disk| disk.id.starts_with(&what))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn layout(control: &[&str], nodes: &[(&str, &str, &str)]) -> LayoutState {
        let node = |(name, zone, standing): &(&str, &str, &str)| {
            serde_json::json!({
                "id": format!("id-{name}"), "name": name, "zone": zone, "address": "a:1", "standing": standing, "disks": []
            })
        };
        let nodes: Vec<_> = nodes.iter().map(node).collect();
        let layout = serde_json::json!({
            "cluster_id": "c", "era": 0, "version": 1, "replicas": 1, "level": 1, "partitions": 1, "moving": 0,
            "is_balancing_paused": false, "control": control, "control_before": [], "nodes": nodes,
            "evenness": {
                "off_weight": 0, "off_share": 0, "nodes": 1, "zones": 1, "zones_possible": 1, "incomplete": 0
            }
        });
        serde_json::from_value(layout).unwrap()
    }

    #[test]
    fn the_control_set_grows_with_the_number_of_copies() {
        let nodes = [
            ("n1", "a", "in"),
            ("n2", "a", "in"),
            ("n3", "b", "in"),
            ("n4", "c", "in"),
        ];
        let control_for = |layout: &LayoutState, replicas| {
            super::control_for(layout, replicas, &ControlConstraints::default())
        };
        let four = layout(&["n1"], &nodes);
        let ids = |names: &[&str]| Some(names.iter().map(|name| format!("id-{name}")).collect());
        assert_eq!(control_for(&four, 3), ids(&["n1", "n3", "n4"]));
        assert_eq!(control_for(&four, 5), ids(&["n1", "n3", "n4"]));
        assert_eq!(control_for(&four, 1), None);
        assert_eq!(control_for(&four, 0), None);
        assert_eq!(control_for(&layout(&["n1"], &nodes[..2]), 3), None);
        let mut without = nodes;
        without[2].2 = "out";
        assert_eq!(
            control_for(&layout(&["n1"], &without), 3),
            ids(&["n1", "n4", "n2"])
        );
        let mut changing = four;
        changing.control_before = vec!["n2".to_owned()];
        assert_eq!(control_for(&changing, 3), None);
    }

    #[test]
    fn members_are_replaced_only_if_the_set_then_survives_a_zone() {
        let chosen = |zones: [&str; 4]| {
            let nodes = ["n1", "n2", "n3", "n4"].into_iter().zip(zones);
            let nodes = Vec::from_iter(nodes.map(|(name, zone)| (name, zone, "in")));
            let layout = layout(&["n1", "n2", "n3"], &nodes);
            control_for(&layout, 0, &ControlConstraints::default()).map(|ids| ids.join(" "))
        };
        assert_eq!(chosen(["a", "a", "b", "c"]).unwrap(), "id-n1 id-n3 id-n4");
        assert_eq!(chosen(["a", "b", "c", "d"]), None);
        assert_eq!(chosen(["a", "a", "a", "b"]), None);

        let nodes = [
            ("n1", "a", "in"),
            ("n2", "a", "in"),
            ("n3", "b", "in"),
            ("n4", "c", "in"),
        ];
        let around = ControlConstraints {
            silent: vec!["n1"],
            ..ControlConstraints::default()
        };
        let chosen = control_for(&layout(&["n1", "n2", "n3"], &nodes), 0, &around);
        assert_eq!(chosen.unwrap(), ["id-n2", "id-n3", "id-n4"]);
    }

    #[test]
    fn nodes_that_leave_or_are_silent_are_not_chosen_and_nodes_with_data_are_preferred() {
        let nodes = ["n1", "n2", "n3", "n4", "n5"].map(|name| (name, "a", "in"));
        let five = layout(&["n1"], &nodes);
        let chosen = |around: ControlConstraints<'_>| {
            control_for(&five, 3, &around).map(|ids| ids.join(" "))
        };
        let ids = |text: &str| Some(text.to_owned());
        let leaving = ControlConstraints {
            leaving: vec!["n2"],
            silent: vec!["id-n3"],
            ..ControlConstraints::default()
        };
        assert_eq!(chosen(leaving), ids("id-n1 id-n4 id-n5"));
        let used = ControlConstraints {
            used: vec!["n5", "n3"],
            ..ControlConstraints::default()
        };
        assert_eq!(chosen(used), ids("id-n1 id-n3 id-n5"));
        // A control set of two nodes survives no failure, just like a set of one.
        let alone = ControlConstraints {
            silent: vec!["id-n3", "id-n4", "id-n5"],
            ..ControlConstraints::default()
        };
        assert_eq!(chosen(alone), None);
    }
}
