//! Plans for states that the walk does not reach, and the layout that other tests need for theirs.

use super::{GIB, die, healthy, node};
use crate::planner::{after_refusal, plan};
use crate::report;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::message::{ClusterStatus, NodeState};
use ringfort_admin_api::step::{Step, StepAction, in_words};
use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, Era, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding};
use ringfort_ring::level::Level;
use ringfort_ring::recover::first_version;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use ringfort_wire::message::{DiskFault, ProcessState};
use std::sync::Arc;

/// Gives a status real ids, the layout that it describes, and its plan.
pub(super) fn add_layout(status: &mut ClusterStatus) {
    for (number, node) in (1..).zip(&mut status.nodes) {
        node.id = NodeId::from_u128(number).to_string();
        for disk in &mut node.disks {
            disk.id = format!("{:0<32}", disk.short_id());
        }
    }
    status.layout = layout_of(status).map(Arc::new);
    status.steps = plan(status);
}

/// Adds only the plan, so that findings keep the ids that tests expect.
pub(super) fn add_plan(status: &mut ClusterStatus) {
    let mut real = status.clone();
    add_layout(&mut real);
    status.steps = real.steps;
}

fn layout_of(status: &ClusterStatus) -> Option<Layout> {
    let nodes = status.nodes.iter().map(|node| {
        let disks = node.disks.iter().filter(|it| it.is_in_layout);
        let disks = disks.map(|disk| DiskSpec {
            id: DiskId::parse(&disk.id).unwrap_or_default(),
            capacity_bytes: u64::from(disk.partitions > 0),
        });
        NodeSpec {
            id: NodeId::parse(&node.id).unwrap(),
            name: node.name.clone(),
            address: node.address.clone(),
            zone: node.zone.clone(),
            disks: disks.collect(),
        }
    });
    let nodes = Vec::from_iter(nodes);
    let control = nodes
        .iter()
        .filter(|it| status.control.members.contains(&it.name));
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: status.replicas,
        control: control.map(|it| it.id).collect(),
        nodes,
    };
    let mut layout = first_layout(&topology, 16).ok()?;
    layout.level = Level::NEWEST;

    for entry in &mut layout.disks {
        let (node, disk) = status.disks().find(|it| it.1.id == entry.id.to_string())?;
        entry.capacity_bytes = disk.weight_bytes;
        entry.capacity_before_bytes = disk.weight_bytes;
        entry.size_bytes = disk.total_bytes;
        if disk.standing == "out" {
            entry.standing = DiskStanding::Out;
        }
        if disk.is_given_up {
            layout.era = Era(1);
            layout.version = first_version(layout.era);
            entry.given_up = Epoch(layout.version);
        }
        layout.nodes[usize::from(entry.node)].standing = match node.watch.standing.as_str() {
            "out" => NodeStanding::Out,
            "maintenance" => NodeStanding::Maintenance,
            _ => NodeStanding::In,
        };
    }
    Some(layout)
}

fn after(change: impl FnOnce(&mut ClusterStatus)) -> ClusterStatus {
    let mut status = healthy();
    change(&mut status);
    add_layout(&mut status);
    report(&status)
        .findings
        .iter()
        .for_each(super::steps::check_steps);
    status
}

fn commands(steps: &[Step]) -> Vec<&str> {
    let commands = steps.iter().filter_map(|it| it.command.as_deref());
    commands
        .map(|it| it.trim_start_matches("ringfort "))
        .collect()
}

#[test]
fn a_healthy_cluster_has_no_plan() {
    assert_eq!(after(|_| {}).steps, []);
}

#[test]
fn a_node_that_another_hears_is_not_given_up() {
    for (unheard, gives_up) in [(vec![], false), (vec![NodeId::from_u128(3)], true)] {
        let status = after(|it| {
            die(it, 2, "down");
            let mut witness = ProcessState {
                name: "n2".into(),
                ..ProcessState::default()
            };
            witness.report.unheard = unheard;
            it.processes.push(witness);
        });
        assert_eq!(in_words(&status.steps).contains("--out n3"), gives_up);
    }
}

#[test]
fn a_recovery_comes_after_an_attempt_at_each_node() {
    let status = after(|it| (1..3).for_each(|at| die(it, at, "down")));
    let groups = status.steps.chunk_by(|_, next| !next.is_fallback);
    let firsts = Vec::from_iter(groups.map(|it| it[0].action.clone()));
    for node in ["n2", "n3"] {
        assert!(firsts.contains(&StepAction::Restart { node: node.into() }));
    }
    assert_eq!(firsts.last(), Some(&StepAction::Recover));
}

#[test]
fn a_restore_takes_the_place_of_a_join_that_lacks_the_catalog() {
    for can_join in [true, false] {
        let status = after(|it| {
            die(it, 2, "down");
            if !can_join {
                it.nodes[1].disks[0].writes_closed = Some("it has failed".into());
            }
        });
        let mut lossless = status.steps.split(|it| it.gives_up_data);
        let text = in_words(lossless.next().unwrap());
        assert_eq!(
            text.contains("let it join with its disks"),
            can_join,
            "{text}"
        );
        assert_eq!(text.contains("--join TOKEN"), can_join, "{text}");
        assert_eq!(text.contains("while the catalog"), !can_join, "{text}");
        assert_eq!(text.contains("restore --atomic"), !can_join, "{text}");
    }
}

#[test]
fn a_replacement_names_the_folder_even_if_that_cannot_be_opened() {
    let status = after(|it| {
        let mut folder = node(9).disks.remove(0);
        folder.id = "00000000".into();
        folder.is_in_layout = false;
        folder.fault = Some(DiskFault::NotMounted);
        folder.writes_closed = Some("it is empty (folder: /mnt/my disk)".into());
        it.nodes[0].disks[0].writes_closed = Some("the node does not have this disk".into());
        it.nodes[0].disks.push(folder);
    });
    let text = in_words(&status.steps);
    assert!(text.contains("touch '/mnt/my disk'/new-disk"), "{text}");
}

#[test]
fn a_refusal_advises_a_drain_only_if_it_can_finish() {
    let remove = |what: &str| [WantedChange::Remove { what: what.into() }];
    let three = after(|_| {});
    let steps = after_refusal(&three, &remove("3333aaaa"));
    assert!(matches!(steps[0].action, StepAction::AddHardware { .. }));
    assert_eq!(after_refusal(&three, &remove("n9")), []);

    let four = after(|it| it.nodes.push(node(4)));
    let steps = after_refusal(&four, &remove("n4"));
    assert_eq!(
        commands(&steps),
        ["layout apply --drain n4", "layout apply --wait"]
    );
    let crowded = after(|it| {
        it.nodes.push(node(4));
        for node in &mut it.nodes {
            node.disks[0].live_bytes = 170 * GIB;
            node.disks[0].free_bytes = 30 * GIB;
        }
    });
    assert!(!in_words(&after_refusal(&crowded, &remove("n4"))).contains("--drain"));
}

/// Four nodes in the zones a, a, b and c.
fn in_three_zones(status: &mut ClusterStatus) {
    status.nodes.push(node(4));
    for (node, zone) in status.nodes.iter_mut().zip(["a", "a", "b", "c"]) {
        node.zone = zone.to_owned();
    }
}

#[test]
fn no_drain_is_advised_that_leaves_replicas_in_fewer_zones() {
    for (slow, is_drained) in [(0, true), (3, false)] {
        let status = after(|it| {
            in_three_zones(it);
            let health = it.nodes[slow].disks[0].health.as_mut().unwrap();
            health.slow_since_ms = Some(it.at_ms);
        });
        let text = in_words(&status.steps);
        assert_eq!(text.contains("--drain"), is_drained, "{text}");
    }
}

#[test]
fn a_zone_counts_only_once_it_gets_data() {
    let advice = |change: fn(&mut NodeState)| {
        let status = after(|it| {
            in_three_zones(it);
            change(&mut it.nodes[3]);
        });
        let mut findings = report(&status).findings.into_iter();
        let finding = findings.find(|it| it.code == "too-few-zones")?;
        finding.steps[0].command.clone()
    };
    assert_eq!(advice(|_| {}), None);

    let joined = advice(|it| (it.disks[0].weight_bytes, it.disks[0].partitions) = (0, 0));
    assert_eq!(joined.as_deref(), Some("ringfort layout apply --use n4"));
    let diskless = advice(|it| it.disks.clear());
    assert!(diskless.is_some_and(|it| it.contains("cluster token")));
}

#[test]
fn a_full_disk_is_relieved_only_by_disks_with_room() {
    let relief = |full: usize| {
        let status = after(|it| {
            it.nodes.push(node(4));
            for node in &mut it.nodes[..full] {
                node.disks[0].live_bytes = 40 * GIB;
                node.disks[0].free_bytes = 19 * GIB;
            }
        });
        status.steps
    };
    assert_eq!(
        commands(&relief(1))[0],
        "layout apply --weight 1111aaaa=102400MiB"
    );
    assert!(matches!(
        relief(4)[0].action,
        StepAction::AddHardware { .. }
    ));
}

#[test]
fn a_disk_that_has_failed_its_check_is_looked_at_before_the_next() {
    for trouble in [None, Some("it broke; the scrub is incomplete")] {
        let status = after(|it| {
            it.nodes.push(node(4));
            let disk = &mut it.nodes[3].disks[0];
            (disk.standing, disk.partitions) = ("out".into(), 0);
            let last = disk.scrub.as_mut().unwrap().last.as_mut().unwrap();
            last.trouble = trouble.map(str::to_owned);
        });
        let text = in_words(&status.steps);
        let restarts = matches!(status.steps[0].action, StepAction::Restart { .. });
        assert_eq!(restarts, trouble.is_some(), "{text}");
        assert!(text.contains("--use"), "{text}");

        let findings = report(&status).findings;
        let out = findings.iter().find(|it| it.code == "disk-out").unwrap();
        assert_eq!(out.what.contains("works"), trouble.is_none());
    }
}

#[test]
fn a_larger_replacement_is_offered_its_whole_size() {
    let mut status = after(|it| it.nodes[0].disks[0].weight_bytes /= 2);
    assert_eq!(
        commands(&report(&status).findings[0].steps),
        ["layout apply --use 1111aaaa"]
    );

    // An operator has chosen the lower weight.
    for disk in &mut Arc::make_mut(status.layout.as_mut().unwrap()).disks {
        disk.capacity_before_bytes = disk.size_bytes;
    }
    assert_eq!(report(&status).findings, []);
}

#[test]
fn only_eight_disks_get_costly_advice() {
    let light = after(|it| {
        it.nodes.extend((4..=9).map(node));
        for node in &mut it.nodes {
            node.disks[0].weight_bytes /= 2;
        }
    });
    let findings = report(&light).findings.into_iter();
    assert_eq!(
        findings.filter(|it| it.code == "disk-underweight").count(),
        8
    );

    let mut full = light;
    for node in &mut full.nodes {
        node.disks[0].free_bytes = 19 * GIB;
    }
    let mut findings = report(&full).findings;
    findings.retain(|it| it.code == "disk-nearly-full");
    assert!(findings[7].remedy.starts_with("Free space"));
    assert_eq!(findings[8].remedy, "Follow the steps for disk 1111aaaa.");
}

#[test]
fn damaged_indexes_are_rebuilt_before_anything_is_salvaged() {
    let status = after(|it| {
        it.nodes[0].disks[0]
            .backlog
            .get_or_insert_default()
            .ended_in = vec![(PartitionId(0), Epoch(1))];
        for node in &mut it.nodes[1..] {
            node.disks[0].writes_closed = Some("the index may be damaged (block 21)".into());
            node.disks[0].fault = Some(DiskFault::Failed);
        }
    });
    assert_eq!(
        status.steps[0].action,
        StepAction::Restart { node: "n2".into() }
    );
    assert_eq!(commands(&status.steps), ["doctor"]);
}

#[test]
fn a_rebuild_that_needs_the_vote_of_an_exhausted_disk_asks_for_space() {
    for (free_bytes, asks) in [(GIB / 4, true), (GIB / 4 * 3, false)] {
        let status = after(|it| {
            it.nodes[0].disks[0]
                .backlog
                .get_or_insert_default()
                .ended_in = vec![(PartitionId(0), Epoch(1))];
            it.nodes[1].disks[0].free_bytes = free_bytes;
        });
        assert_eq!(status.steps[0].text.starts_with("Free space"), asks);
    }
}

#[test]
fn a_drain_that_an_exhausted_disk_stalls_asks_for_space() {
    for (idle_s, asks) in [(300, true), (2, false)] {
        let status = after(|it| {
            it.nodes.push(node(4));
            it.nodes[1].disks[0].free_bytes = GIB / 4;
            it.nodes[1].disks[0].weight_bytes = 0;
            for node in &mut it.nodes {
                node.repair.get_or_insert_default().moves_idle_s = Some(idle_s);
            }
        });
        assert_eq!(status.steps[0].text.starts_with("Free space"), asks);
    }
}

#[test]
fn the_return_of_a_disk_warns_if_its_node_is_needed() {
    for is_second_fault in [false, true] {
        let status = after(|it| {
            it.nodes[0].disks.extend(node(9).disks);
            it.nodes[0].disks[0].writes_closed = Some("it has failed".into());
            if is_second_fault {
                die(it, 2, "down");
            }
        });
        let mut steps = status.steps.iter();
        let step = steps.find(|it| it.text.starts_with("Bring disk")).unwrap();
        assert_eq!(step.text.contains("Requests fail"), is_second_fault);
        assert!(!status.steps[0].text.contains("Requests fail"));
    }
}
