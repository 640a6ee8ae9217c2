#![allow(clippy::unwrap_used, reason = "test code")]
//! Steps on a layout of paper: members copy as soon as they are asked to, and say so.

use super::*;
use crate::conductor::testing::{disk_id, five_nodes, node_id};
use ringfort_ring::layout::{DiskStanding, Members};

/// Five nodes of one disk each, three replicas of 32 partitions.
fn layout() -> Layout {
    five_nodes(1_000, 32)
}

/// Everybody who has to copy has.
fn all_synced(layout: &Layout) -> BTreeSet<(DiskId, PartitionId, Epoch)> {
    let mut synced = BTreeSet::new();
    for (number, row) in (0_u32..).zip(&layout.rows) {
        let partition = PartitionId(number);
        for replica in layout.syncing_members(partition) {
            synced.insert((replica.disk, partition, row.epoch));
        }
    }
    synced
}

fn facts(layout: &Layout, verdicts: Vec<Verdict>) -> StepInputs {
    StepInputs {
        version: layout.version,
        verdicts,
        joint_max: 4,
        ..StepInputs::default()
    }
}

/// Steps until there are none; each is one version further and leaves at most so many rows moving.
fn run(mut layout: Layout) -> Layout {
    for _ in 0..200 {
        layout.check().unwrap();
        let facts = StepInputs {
            synced: all_synced(&layout),
            ..facts(&layout, Vec::new())
        };
        let Some(step) = next_step(&layout, &facts) else {
            return layout;
        };
        assert_eq!(step.layout.version, layout.version + 1, "{}", step.what);
        let moving = step.layout.rows.iter();
        let moving = moving.filter(|row| matches!(row.members, Members::Joint { .. }));
        assert!(moving.count() <= 4, "{}", step.what);
        layout = step.layout;
    }
    panic!("it never comes to rest");
}

fn holds(layout: &Layout, disk: DiskId) -> usize {
    let at = layout.disks.iter().position(|one| one.id == disk);
    let at = u16::try_from(at.unwrap()).unwrap();
    let rows = layout.rows.iter();
    rows.filter(|row| joined(row).contains(&at)).count()
}

fn joined(row: &ringfort_ring::layout::Row) -> Vec<u16> {
    match &row.members {
        Members::Stable(members) => members.iter().map(|member| member.disk).collect(),
        Members::Joint { old, new } => old.iter().chain(new).map(|member| member.disk).collect(),
    }
}

/// Node `old` is out, and node `new` joins with the name and the address of the first node.
fn replaced(mut layout: Layout, old: u128, new: u128) -> Layout {
    let (at, _) = layout.node(node_id(old)).unwrap();
    layout.nodes[at].standing = NodeStanding::Out;
    let new = crate::entries::NewNode {
        id: node_id(new),
        name: "n1".to_owned(),
        address: "127.0.0.1:1".to_owned(),
        zone: String::new(),
        disks: vec![(disk_id(new), 1_000)],
    };
    crate::entries::take_in(&layout, &new).unwrap().unwrap()
}

#[test]
fn a_replaced_node_leaves_even_if_its_first_replacement_is_lost_too() {
    let done = run(replaced(replaced(layout(), 1, 6), 6, 7));
    let names: Vec<&str> = done.nodes.iter().map(|node| node.name.as_str()).collect();
    assert_eq!(names, ["n2", "n3", "n4", "n5", "n1"]);
    assert!(holds(&done, disk_id(7)) > 0);
}

#[test]
fn a_replaced_node_whose_data_is_still_needed_can_bring_it_back() {
    let mut before = layout();
    before.nodes[3].standing = NodeStanding::Out;
    let stuck = run(replaced(before, 1, 6));
    assert!(holds(&stuck, disk_id(1)) > 0);
    let back = next_step(&stuck, &facts(&stuck, vec![Verdict::BackIn(node_id(1))]));
    assert_eq!(holds(&run(back.unwrap().layout), disk_id(1)), 0);
}

#[test]
fn a_layout_that_is_as_it_should_be_takes_no_step() {
    let layout = layout();
    assert_eq!(next_step(&layout, &facts(&layout, Vec::new())), None);
}

#[test]
fn a_node_that_is_out_loses_everything_and_gets_it_back_when_it_is_in() {
    let before = layout();
    let verdicts = vec![Verdict::Out(node_id(5))];
    let step = next_step(&before, &facts(&before, verdicts)).unwrap();
    let without = run(step.layout);
    assert_eq!(holds(&without, disk_id(5)), 0);
    let verdicts = vec![Verdict::BackIn(node_id(5))];
    let step = next_step(&without, &facts(&without, verdicts)).unwrap();
    let after = run(step.layout);
    assert_eq!(holds(&after, disk_id(5)), holds(&before, disk_id(5)));
}

#[test]
fn a_verdict_holds_for_its_own_version_only() {
    let layout = layout();
    let stale = StepInputs {
        version: layout.version - 1,
        ..facts(&layout, vec![Verdict::Out(node_id(5))])
    };
    assert_eq!(next_step(&layout, &stale), None);
}

#[test]
fn nothing_is_settled_before_all_have_copied_it_in_this_very_epoch() {
    let mut layout = layout();
    let verdicts = vec![Verdict::DiskOut(disk_id(4))];
    layout = next_step(&layout, &facts(&layout, verdicts))
        .unwrap()
        .layout;
    layout = next_step(&layout, &facts(&layout, Vec::new()))
        .unwrap()
        .layout;
    let moving = all_synced(&layout);
    assert_eq!(moving.len(), 4);
    assert_eq!(next_step(&layout, &facts(&layout, Vec::new())), None);
    let other_epoch = moving
        .iter()
        .map(|(disk, partition, epoch)| (*disk, *partition, Epoch(epoch.0 - 1)));
    let early = StepInputs {
        synced: other_epoch.collect(),
        ..facts(&layout, Vec::new())
    };
    assert_eq!(next_step(&layout, &early), None);
    let one = StepInputs {
        synced: moving.into_iter().take(1).collect(),
        ..facts(&layout, Vec::new())
    };
    let next = next_step(&layout, &one).unwrap().layout;
    let stable = |layout: &Layout| {
        let rows = layout.rows.iter();
        rows.filter(|row| matches!(row.members, Members::Stable(_)))
            .count()
    };
    assert_eq!(stable(&next), stable(&layout) + 1);
}

/// Of three members one has lost the partition and fills it anew: the next one to fail is one too many.
#[test]
fn a_disk_is_not_put_out_where_another_has_lost_what_it_holds() {
    let layout = layout();
    let partition = PartitionId(3);
    let [lost, failing, _] = layout.rule(partition).unwrap().members()[..] else {
        panic!("three replicas")
    };
    let mut facts = facts(&layout, vec![Verdict::DiskOut(failing.disk)]);
    let is_put_out = |facts: &StepInputs| {
        let step = next_step(&layout, facts);
        step.is_some_and(|step| step.what.contains("is lost"))
    };
    assert!(is_put_out(&facts));
    facts.lost.push((partition, lost));
    assert!(!is_put_out(&facts));
}

/// The member that leaves has a good copy, and would let it go.
#[test]
fn no_move_ends_on_a_disk_that_is_lost() {
    let mut layout = layout();
    let verdicts = vec![Verdict::DiskOut(disk_id(4))];
    let out = next_step(&layout, &facts(&layout, verdicts)).unwrap();
    let moving = next_step(&out.layout, &facts(&out.layout, Vec::new())).unwrap();
    layout = moving.layout;
    let synced = all_synced(&layout);
    let (lost, partition, _) = *synced.first().unwrap();
    let (at, _) = layout.disk(lost).unwrap();
    layout.disks[at].standing = DiskStanding::Out;
    let late = StepInputs {
        synced,
        ..facts(&layout, Vec::new())
    };
    let next = next_step(&layout, &late).unwrap().layout;
    assert!(next.row(partition).unwrap().is_joint());
}

#[test]
fn a_lost_replica_comes_back_on_its_own_disk() {
    let before = layout();
    let partition = PartitionId(3);
    let lost = before.rule(partition).unwrap().members()[1];
    let facts = StepInputs {
        lost: vec![(partition, lost)],
        ..facts(&before, Vec::new())
    };
    let step = next_step(&before, &facts).unwrap();
    let syncing = step.layout.syncing_members(partition);
    assert_eq!(syncing.len(), 1);
    assert_eq!(syncing[0].disk, lost.disk);
    assert_eq!(syncing[0].joined, Epoch(step.layout.version));
    let after = run(step.layout);
    assert!(after.rule(partition).unwrap().contains(syncing[0]));
}

#[test]
fn a_control_member_that_is_out_is_replaced_in_two_versions() {
    let before = layout();
    let verdicts = vec![Verdict::Out(node_id(1))];
    let step = next_step(&before, &facts(&before, verdicts)).unwrap();
    let after = run(step.layout);
    let (control, control_before) = after.control_ids();
    assert_eq!(control_before, []);
    assert_eq!(control.len(), 3);
    assert!(!control.contains(&node_id(1)));
    assert!(after.control_epoch > before.control_epoch);
}

#[test]
fn a_pool_is_dropped_only_on_answers_from_after_it_was_closed() {
    let coded = layout().with_first_code("3+2".parse().unwrap()).unwrap();
    let retired = apply(
        &coded,
        &Change::SetCode {
            class: None,
            code: None,
            zones: Vec::new(),
        },
    )
    .unwrap();
    let all_empty = |layout: &Layout| {
        let mut facts = facts(layout, Vec::new());
        for partition in layout.pools[0].partition_ids() {
            let epoch = layout.row(partition).unwrap().epoch;
            for replica in layout.rule(partition).unwrap().members() {
                facts.emptiness.insert((replica, partition, epoch), true);
            }
        }
        facts
    };
    let closed = next_step(&retired, &all_empty(&retired)).unwrap().layout;
    assert!(next_step(&closed, &all_empty(&retired)).is_none());
    let dropped = next_step(&closed, &all_empty(&closed)).unwrap().layout;
    assert_eq!(dropped.live_pools().count(), 0);
}
