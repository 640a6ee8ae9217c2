//! Turns the names in a requested change into ids.
//!
//! A node is named by its name or id, a disk by its id or the beginning of it (8 digits or more, as `ringfort status`
//! shows them).

use super::{ChangeRequest, WantedChange};
use ringfort_ring::change::{Change, Drained, LayoutChange};
use ringfort_ring::class::{ClassName, ClassRule, STANDARD};
use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeStanding};
use ringfort_ring::level::Level;

/// A node or one of its disks.
enum Named<'a> {
    Node(NodeId),
    Disk(&'a DiskEntry),
}

impl ChangeRequest {
    /// The typed form, for this layout.
    ///
    /// # Errors
    /// In words, where a name means nothing or several things, or nothing is asked.
    pub fn resolve(&self, layout: &Layout) -> Result<LayoutChange, String> {
        let mut changes = Vec::new();
        for wanted in &self.changes {
            changes.extend(wanted.resolve(layout)?);
        }
        let mut classes = Vec::new();
        for change in &self.changes {
            if let WantedChange::Class { name, .. } = change {
                if classes.contains(&name) {
                    return Err(format!(
                        "the class {name} is given twice: give its whole rule at once"
                    ));
                }
                classes.push(name);
            }
        }
        match changes.len() {
            0 => Err("no change given".to_owned()),
            _ => Ok(LayoutChange::Apply(changes)),
        }
    }
}

type One = Change<ringfort_ring::change::Never>;

impl WantedChange {
    fn resolve(&self, layout: &Layout) -> Result<Vec<One>, String> {
        let standing = |node: &str, standing| {
            let node = node_named(layout, node)?;
            Ok::<_, String>(Change::SetStanding { node, standing })
        };
        let one = match self {
            Self::Use { what } => return use_all(layout, what),
            Self::Weight { disk, bytes } => Change::SetWeight {
                disk: disk_named(layout, disk)?.id,
                bytes: *bytes,
            },
            Self::Drain { what } => Change::Drain(match named(layout, what)? {
                Named::Node(node) => Drained::Node(node),
                Named::Disk(disk) => Drained::Disk(disk.id),
            }),
            Self::Zone { node, zone } => Change::SetZone {
                node: node_named(layout, node)?,
                zone: zone.clone(),
            },
            Self::In { node } => standing(node, NodeStanding::In)?,
            Self::Maintenance { node } => standing(node, NodeStanding::Maintenance)?,
            Self::Out { what } => match named(layout, what)? {
                Named::Node(node) => Change::SetStanding {
                    node,
                    standing: NodeStanding::Out,
                },
                Named::Disk(disk) => give_up(layout, disk.id)?,
            },
            Self::Remove { what } => match named(layout, what)? {
                Named::Node(node) => Change::RemoveNode { node },
                Named::Disk(disk) => Change::RemoveDisk { disk: disk.id },
            },
            Self::Revoke { id } => Change::Revoke(process_named(layout, id)?),
            Self::Replicas { count } => Change::SetReplicas(*count),
            Self::Control { nodes } => Change::SetControl {
                nodes: nodes
                    .iter()
                    .map(|node| node_named(layout, node))
                    .collect::<Result<_, _>>()?,
            },
            Self::Level { to } => Change::SetLevel(Level(*to)),
            Self::Class {
                name,
                replicas,
                code,
                zones,
            } => set_class(layout, name, *replicas, code.as_deref(), zones.clone())?,
            Self::Pause => Change::Pause,
            Self::Resume => Change::Resume,
            Self::Abort => Change::Abort,
        };
        Ok(vec![one])
    }
}

fn set_class(
    layout: &Layout,
    name: &str,
    replicas: Option<u8>,
    code: Option<&str>,
    zones: Vec<String>,
) -> Result<One, String> {
    let code = code
        .filter(|code| *code != "none")
        .map(str::parse::<Code>)
        .transpose()
        .map_err(|why| why.to_string())?;
    if code.is_some() && replicas.is_some() {
        return Err(format!("give {name:.64} replicas or a code, not both"));
    }
    let is_plain = zones.is_empty() && replicas.is_none_or(|count| count == layout.replicas);
    if name == STANDARD && (code.is_some() || is_plain) {
        return Ok(Change::SetCode {
            class: None,
            code,
            zones,
        });
    }
    let name = class_named(name)?;
    Ok(match code {
        Some(_) => Change::SetCode {
            class: Some(name),
            code,
            zones,
        },
        None => Change::SetClass {
            name,
            rule: ClassRule { replicas, zones },
        },
    })
}

/// The cluster itself gives up a failed disk with such data, so that the rest is rebuilt. An operator may have the wrong disk.
fn give_up(layout: &Layout, disk: DiskId) -> Result<One, String> {
    match layout.single_copies_on(disk) {
        None => Ok(Change::DiskOut { disk }),
        Some(class) => Err(format!(
            "disk {disk} holds the only replicas of objects of the class {class}"
        )),
    }
}

fn process_named(layout: &Layout, id: &str) -> Result<NodeId, String> {
    let found = NodeId::parse(id).or_else(|| node_named(layout, id).ok());
    found.ok_or_else(|| {
        format!(
            "\"{id:.64}\" is not the id of a process: give all 32 digits, from `ringfort status --verbose` or from identity.json in its folder"
        )
    })
}

fn class_named(name: &str) -> Result<ClassName, String> {
    ClassName::parse(name).ok_or_else(|| {
        let names: Vec<_> = ClassName::all().map(ClassName::as_str).collect();
        format!(
            "\"{name:.64}\" is not a storage class that can be defined. Choose one of {}. STANDARD follows --replicas, \
             and takes only a code: STANDARD:code=4+2",
            names.join(", ")
        )
    })
}

/// Each disk of a node, or one disk, at its whole size.
///
/// Disks that are out come back in only if the name can mean nothing else. Otherwise one dead disk would keep an operator from using
/// the other disks of its node.
fn use_all(layout: &Layout, what: &str) -> Result<Vec<One>, String> {
    let named = named(layout, what)?;
    let is_meant = |disk: &&DiskEntry| match &named {
        Named::Node(node) => layout.node_of(disk.id).is_some_and(|one| one.id == *node),
        Named::Disk(one) => one.id == disk.id,
    };
    let meant = layout.disks.iter().filter(is_meant);
    if meant.clone().all(|disk| disk.standing == DiskStanding::Out)
        && meant.clone().next().is_some()
    {
        return Ok(meant.map(|disk| Change::DiskIn { disk: disk.id }).collect());
    }
    let whole = meant.filter(|disk| disk.standing == DiskStanding::In && disk.size_bytes > 0);
    let changes: Vec<One> = whole
        .map(|disk| Change::SetWeight {
            disk: disk.id,
            bytes: disk.size_bytes,
        })
        .collect();
    if changes.is_empty() {
        return Err(format!(
            "{what} has no disk that could be used: see `ringfort layout show`"
        ));
    }
    Ok(changes)
}

fn named<'a>(layout: &'a Layout, what: &str) -> Result<Named<'a>, String> {
    if let Ok(node) = node_named(layout, what) {
        return Ok(Named::Node(node));
    }
    let disk = disk_named(layout, what).map_err(|why| {
        if is_prefix(what) {
            why
        } else {
            format!(
                "no node is called {what}, and it is not a disk's id: see `ringfort layout show`"
            )
        }
    })?;
    Ok(Named::Disk(disk))
}

/// What a name means: a node, or else a disk.
pub(crate) fn what_named(layout: &Layout, what: &str) -> Result<Result<NodeId, DiskId>, String> {
    Ok(match named(layout, what)? {
        Named::Node(node) => Ok(node),
        Named::Disk(disk) => Err(disk.id),
    })
}

pub(crate) fn node_named(layout: &Layout, name: &str) -> Result<NodeId, String> {
    let nodes = layout.nodes.iter();
    let mut found = nodes.filter(|node| node.name == name || node.id.to_string() == name);
    match (found.next(), found.next()) {
        (Some(node), None) => Ok(node.id),
        (None, _) => Err(format!(
            "no node is called {name}: see `ringfort layout show`"
        )),
        (Some(_), Some(_)) => Err(format!(
            "several nodes are called {name}: give the id of the one you mean"
        )),
    }
}

fn is_prefix(text: &str) -> bool {
    text.len() >= 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn disk_named<'a>(layout: &'a Layout, name: &str) -> Result<&'a DiskEntry, String> {
    let name = name.to_ascii_lowercase();
    if !is_prefix(&name) {
        return Err(format!(
            "{name} is neither a disk's id nor its first 8 digits: see `ringfort layout show`"
        ));
    }
    let disks = layout.disks.iter();
    let mut found = disks.filter(|disk| disk.id.to_string().starts_with(&name));
    match (found.next(), found.next()) {
        (Some(disk), None) => Ok(disk),
        (None, _) => Err(format!(
            "no disk has an id that begins with {name}: see `ringfort layout show`"
        )),
        (Some(_), Some(_)) => Err(format!(
            "several disks have an id that begins with {name}: give more digits"
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout::{LayoutPlan, LayoutState};
    use ringfort_ring::assign::first_layout;
    use ringfort_ring::change::apply;
    use ringfort_ring::id::ClusterId;
    use ringfort_ring::plan::preview;
    use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

    fn layout() -> Layout {
        let node = |number: u128| NodeSpec {
            id: NodeId::from_u128(number),
            name: format!("n{number}"),
            address: format!("127.0.0.1:{number}"),
            zone: format!("z{number}"),
            disks: vec![DiskSpec {
                id: DiskId::from_u128((0xabc0 + number) << 112),
                capacity_bytes: if number < 4 { 1_000 } else { 0 },
            }],
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 3,
            nodes: (1..=4).map(node).collect(),
            control: vec![NodeId::from_u128(1)],
        };
        let mut layout = first_layout(&topology, 64).unwrap();
        for disk in &mut layout.disks {
            disk.size_bytes = 1_000;
        }
        layout
    }

    fn request(json: &str) -> ChangeRequest {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_plan_for_a_code_shows_capacity_and_how_to_convert() {
        let before = layout();
        let resolve = |rule: &str| {
            let json = format!(r#"{{"changes": [{{"class": {{"name": "STANDARD", {rule}}}}}]}}"#);
            request(&json).resolve(&before)
        };
        let after = apply(&before, &resolve(r#""code": "2+1""#).unwrap()).unwrap();
        let plan = LayoutPlan::new(&before, &preview(&before, &after, |_| 10), 10, 1);
        assert!(
            matches!(&plan.warnings[..], [only] if only.contains("ringfort rewrite")),
            "{:?}",
            plan.warnings
        );
        let [storage] = &plan.capacity.bodies[..] else {
            panic!("{:?}", plan.capacity)
        };
        assert_eq!(
            (storage.scheme().as_str(), storage.usable_bytes),
            ("code 2+1", 2_000)
        );
        assert_eq!(
            storage.can_fail.to_string(),
            "1 disk, 1 node or 1 zone can fail"
        );
        for back in [r#""code": "none""#, r#""replicas": 3"#] {
            assert_eq!(
                apply(&after, &resolve(back).unwrap())
                    .unwrap()
                    .standard_code(),
                None
            );
        }
        for bad in [
            r#""code": "2""#,
            r#""code": "2+1", "replicas": 3"#,
            r#""zones": ["z1"]"#,
        ] {
            assert!(resolve(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn names_become_ids() {
        let layout = layout();
        let json = r#"{"changes": [
            {"use": {"what": "n4"}}, {"drain": {"what": "n1"}}, {"drain": {"what": "abc20000"}},
            {"zone": {"node": "n2", "zone": "attic"}}, {"maintenance": {"node": "n3"}},
            {"out": {"what": "ABC30000"}}, {"replicas": {"count": 1}},
            {"control": {"nodes": ["n2"]}}, "pause"]}"#;
        let request = request(json);
        let (disk, node) = (
            |number: u128| DiskId::from_u128((0xabc0 + number) << 112),
            NodeId::from_u128,
        );
        let expected = LayoutChange::Apply(vec![
            Change::SetWeight {
                disk: disk(4),
                bytes: 1_000,
            },
            Change::Drain(Drained::Node(node(1))),
            Change::Drain(Drained::Disk(disk(2))),
            Change::SetZone {
                node: node(2),
                zone: "attic".to_owned(),
            },
            Change::SetStanding {
                node: node(3),
                standing: NodeStanding::Maintenance,
            },
            Change::DiskOut { disk: disk(3) },
            Change::SetReplicas(1),
            Change::SetControl {
                nodes: vec![node(2)],
            },
            Change::Pause,
        ]);
        assert_eq!(request.resolve(&layout).unwrap(), expected);
        let text = serde_json::to_string(&request).unwrap();
        assert_eq!(
            serde_json::from_str::<ChangeRequest>(&text).unwrap(),
            request
        );
    }

    #[test]
    fn what_means_nothing_or_too_much_is_refused() {
        let mut layout = layout();
        let refused = |layout: &Layout, json: &str, says: &str| {
            let why = request(json).resolve(layout).unwrap_err();
            assert!(why.contains(says), "{why}");
        };
        refused(&layout, r#"{"changes": []}"#, "no change");
        let nine = r#"{"changes": [{"drain": {"what": "n9"}}]}"#;
        refused(&layout, nine, "no node is called n9");
        let weight = r#"{"changes": [{"weight": {"disk": "abc9000000", "bytes": 1}}]}"#;
        refused(&layout, weight, "no disk has an id");
        let short = r#"{"changes": [{"weight": {"disk": "abc1", "bytes": 1}}]}"#;
        refused(&layout, short, "first 8 digits");
        let two = r#"{"changes": [{"in": {"node": "n2"}}]}"#;
        layout.nodes[0].name = "n2".to_owned();
        refused(&layout, two, "several nodes");
        layout.disks[0].id = DiskId::from_u128((0xabc2 << 112) + 1);
        let both = r#"{"changes": [{"remove": {"what": "abc20000"}}]}"#;
        refused(&layout, both, "several disks");
        layout.disks[3].standing = DiskStanding::Out;
        let used = r#"{"changes": [{"use": {"what": "n4"}}]}"#;
        let request: ChangeRequest = serde_json::from_str(used).unwrap();
        let back = Change::DiskIn {
            disk: layout.disks[3].id,
        };
        assert_eq!(
            request.resolve(&layout),
            Ok(LayoutChange::Apply(vec![back]))
        );
        layout.disks.pop();
        refused(&layout, used, "no disk that could be used");
        assert!(serde_json::from_str::<ChangeRequest>(r#"{"changes": [{"dran": {}}]}"#).is_err());
    }

    #[test]
    fn a_plan_warns_of_a_single_replica() {
        let layout = layout();
        let warns = |text| {
            let next = apply(&layout, &request(text).resolve(&layout).unwrap()).unwrap();
            let plan = LayoutPlan::new(&layout, &preview(&layout, &next, |_| 1), 1, 1);
            plan.warnings.join("\n").contains("losing any disk")
        };
        assert!(warns(r#"{"changes": [{"replicas": {"count": 1}}]}"#));
        assert!(!warns(r#"{"changes": ["pause"]}"#));
    }

    #[test]
    fn a_plan_shows_what_moves_and_warns_of_what_it_costs() {
        let layout = layout();
        let request = request(
            r#"{"changes": [{"use": {"what": "n4"}}, {"drain": {"what": "n1"}}, "pause"]}"#,
        );
        let next = apply(&layout, &request.resolve(&layout).unwrap()).unwrap();
        let preview = preview(&layout, &next, |_| 10);
        let plan = LayoutPlan::new(&layout, &preview, 10, 3);
        assert_eq!((plan.version, plan.replicas, plan.bytes), (1, 64, 640));
        assert_eq!((plan.replicas_least, plan.seconds), (64, 214));
        let rows: Vec<_> = plan
            .disks
            .iter()
            .map(|disk| (disk.node.as_str(), disk.bytes_in, disk.bytes_out))
            .collect();
        assert_eq!(rows, [("n1", 0, 640), ("n4", 640, 0)]);
        assert!(plan.warnings[0].contains("paused"), "{:?}", plan.warnings);
        let doubled = ringfort_ring::plan::preview(&layout, &next, |_| 20);
        let full = LayoutPlan::new(&layout, &doubled, 20, 3);
        let is_full = |warning: &&String| warning.contains("would be full");
        assert_eq!(full.warnings.iter().filter(is_full).count(), 3);
        let state = LayoutState::new(&layout);
        assert_eq!(state.nodes[3].disks[0].partitions, 0);
        assert_eq!(state.nodes[0].disks[0].share, 64);
        assert_eq!(state.evenness.zones, 3);
    }
}
