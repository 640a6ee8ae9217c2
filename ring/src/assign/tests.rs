//! Tests that partitions are spread over failure domains, balanced by disk capacity, and not moved without need.
#![allow(clippy::unwrap_used, reason = "test code")]

mod room;

use super::*;
use crate::id::{ClusterId, Epoch, NodeId};
use crate::layout::{DiskStanding, Member, Members, Row};
use crate::quorum::{QuorumRule, Replica};
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;

mod partners;

const ALL: Limits<'_> = Limits {
    joint_max: usize::MAX,
    balances: true,
    lost: &[],
    silent: &[],
};

/// Builds a topology from one word per node: `zone:capacity[,capacity…]`.
fn topology(replicas: u8, nodes: &str) -> Topology {
    let nodes: Vec<NodeSpec> = nodes
        .split_whitespace()
        .enumerate()
        .map(|(number, word)| {
            let (zone, disks) = word.split_once(':').unwrap();
            let id = u128::try_from(number).unwrap() + 1;
            NodeSpec {
                id: NodeId::from_u128(id),
                name: format!("n{id}"),
                address: format!("127.0.0.1:{id}"),
                zone: zone.to_string(),
                disks: disks
                    .split(',')
                    .enumerate()
                    .map(|(disk, capacity)| DiskSpec {
                        id: DiskId::from_u128(id * 100 + u128::try_from(disk).unwrap()),
                        capacity_bytes: capacity.parse().unwrap(),
                    })
                    .collect(),
            }
        })
        .collect();
    Topology {
        cluster: ClusterId::from_u128(7),
        replicas,
        control: Topology::suggest_control(&nodes, 3),
        nodes,
    }
}

fn first(replicas: u8, nodes: &str, partitions: u32) -> Layout {
    first_layout(&topology(replicas, nodes), partitions).unwrap()
}

fn members(layout: &Layout, row: &Row) -> Vec<(DiskId, u16, String)> {
    row.wanted()
        .iter()
        .map(|member| {
            let disk = &layout.disks[usize::from(member.disk)];
            let zone = layout.nodes[usize::from(disk.node)].zone.clone();
            (disk.id, disk.node, zone)
        })
        .collect()
}

fn loads(layout: &Layout) -> BTreeMap<DiskId, usize> {
    let mut loads = BTreeMap::new();
    for row in &layout.rows {
        for (disk, ..) in members(layout, row) {
            *loads.entry(disk).or_default() += 1;
        }
    }
    loads
}

/// Returns the smallest number of nodes, and of zones, that any partition spans.
fn spread(layout: &Layout) -> (usize, usize) {
    let distinct = |row: &Row| {
        let members = members(layout, row);
        let nodes: BTreeSet<_> = members.iter().map(|(_, node, _)| *node).collect();
        let zones: BTreeSet<_> = members.iter().map(|(_, _, zone)| zone.clone()).collect();
        (nodes.len(), zones.len())
    };
    let all: Vec<_> = layout.rows.iter().map(distinct).collect();
    (
        all.iter().map(|(nodes, _)| *nodes).min().unwrap(),
        all.iter().map(|(_, zones)| *zones).min().unwrap(),
    )
}

/// Checks that every partition's membership changed in an allowed way, and that its quorums before and after share a replica.
fn check_step(before: &Layout, after: &Layout) {
    assert_eq!(after.check(), Ok(()));
    assert_eq!(after.version, before.version + 1);
    for (number, (old, new)) in before.rows.iter().zip(&after.rows).enumerate() {
        if old == new {
            continue;
        }
        assert_eq!(new.epoch, Epoch(after.version));
        match (&old.members, &new.members) {
            (Members::Stable(was), Members::Joint { old, .. }) => assert_eq!(was, old),
            (Members::Joint { old: was, .. }, Members::Joint { old, .. }) => assert_eq!(was, old),
            (Members::Joint { old, new }, Members::Stable(is)) => {
                assert!(old == is || new == is);
            }
            (Members::Stable(_), Members::Stable(_)) => panic!("a row jumped"),
        }
        let partition = PartitionId(u32::try_from(number).unwrap());
        let rules = (before.rule(partition), after.rule(partition));
        assert_intersect(&rules.0.unwrap(), &rules.1.unwrap());
    }
}

fn assert_intersect(before: &QuorumRule, after: &QuorumRule) {
    let mut all: Vec<Replica> = before.members();
    all.extend(after.members().iter().filter(|one| !before.contains(**one)));
    for set in 0_u32..(1 << all.len()) {
        let is_in = |replica: Replica| {
            let at = all.iter().position(|other| *other == replica).unwrap();
            set & (1 << at) != 0
        };
        let disjoint = before.holds(is_in) && after.holds(|replica| !is_in(replica));
        assert!(!disjoint, "{before:?} and {after:?} have disjoint quorums");
    }
}

/// Starts and finishes moves until none is left. Returns the final layout and all the moves.
fn carry_out(layout: &Layout, limits: &Limits<'_>) -> (Layout, Vec<Move>) {
    let mut layout = layout.clone();
    let mut all = Vec::new();
    for _ in 0..10_000 {
        let step = advance(&layout, limits);
        let joint = |layout: &Layout| layout.rows.iter().filter(|row| row.is_joint()).count();
        if let Some((next, moves)) = &step {
            check_step(&layout, next);
            assert!(joint(next) <= joint(&layout).saturating_add(limits.joint_max));
            all.extend(moves.iter().copied());
            layout = next.clone();
        }
        let settled = settle(&layout, |_| true);
        if let Some(next) = &settled {
            check_step(&layout, next);
            layout = next.clone();
        }
        if step.is_none() && settled.is_none() {
            return (layout, all);
        }
    }
    panic!("no end of moves");
}

fn set_weight(layout: &mut Layout, disk: u128, weight: u64) {
    let (at, _) = layout.disk(DiskId::from_u128(disk)).unwrap();
    layout.disks[at].capacity_bytes = weight;
}

fn set_standing(layout: &mut Layout, node: u128, standing: NodeStanding) {
    let (at, _) = layout.node(NodeId::from_u128(node)).unwrap();
    layout.nodes[at].standing = standing;
}

/// A partition must not bounce for ever between two disks whose fair number of partitions rounds to zero.
///
/// If there are few partitions, that number can be zero for any disk. If there are many, it is zero only for a very small disk.
#[test]
fn disks_too_small_for_a_share_do_not_pass_a_partition_to_and_fro() {
    let mut layout = first(1, "a:67 a:137 a:100 a:86 a:71 a:110", 2);
    assert_eq!(shares(&layout), [0, 1, 0, 0, 0, 1]);
    for (row, disk) in [(0, 0), (1, 1)] {
        let member = Member {
            disk,
            joined: Epoch(1),
        };
        layout.rows[row].members = Members::Stable(alloc::vec![member]);
    }
    let (last, moves) = carry_out(&layout, &ALL);
    assert_eq!(moves.len(), 1);
    assert_eq!(loads(&last).len(), 2);
    assert_eq!(last.rows[0].wanted()[0].disk, 5);
}

/// Checks each case in `testdata/assignment.txt`. The columns are the number of replicas, the nodes, the fewest nodes that a
/// partition spans, the fewest zones that it spans, and the number of partitions on each disk.
#[test]
fn a_first_layout_meets_its_table() {
    for line in include_str!("../testdata/assignment.txt").lines() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let topology = topology(fields[0].parse().unwrap(), fields[1]);
        let outcome = first_layout(&topology, 256);
        if fields[2] == "refused" {
            assert!(outcome.is_err(), "{line}");
            continue;
        }
        let layout = outcome.unwrap();
        assert_eq!(layout.check(), Ok(()), "{line}");
        let (nodes, zones) = spread(&layout);
        assert_eq!(
            (nodes, zones),
            (fields[2].parse().unwrap(), fields[3].parse().unwrap()),
            "{line}"
        );
        let loads: Vec<String> = loads(&layout).values().map(usize::to_string).collect();
        assert_eq!(loads.join(" "), fields[4], "{line}");
        for row in &layout.rows {
            assert_eq!(members(&layout, row).len(), usize::from(layout.replicas));
        }
    }
}

#[test]
fn the_order_of_declaration_does_not_matter() {
    let topology = topology(3, "a:5,7 b:9 c:4,4,4 a:6 b:8");
    let mut shuffled = topology.clone();
    shuffled.nodes.reverse();
    shuffled.nodes[1].disks.reverse();
    shuffled.control.reverse();
    let first = first_layout(&topology, 1024).unwrap();
    assert_eq!(first, first_layout(&shuffled, 1024).unwrap());
}

#[test]
fn a_disk_shares_rows_with_most_others() {
    let layout = first(3, "a:1 a:1 a:1 b:1 b:1 b:1 c:1 c:1 c:1", 1024);
    let disk = layout.disks[0].id;
    let partners: BTreeSet<DiskId> = layout
        .rows
        .iter()
        .map(|row| members(&layout, row))
        .filter(|row| row.iter().any(|(member, ..)| *member == disk))
        .flatten()
        .map(|(member, ..)| member)
        .collect();
    // `partners` holds the disk itself, and all six disks of the other two zones.
    assert_eq!(partners.len(), 7);
}

#[test]
fn a_layout_that_is_as_wished_stays() {
    let layout = first(3, "a:5,7 b:9 c:4,4,4 a:6 b:8", 512);
    assert!(advance(&layout, &ALL).is_none());
    let rows = desired_rows(&layout);
    for (row, wanted) in layout.rows.iter().zip(rows) {
        let present: Vec<u16> = row.wanted().iter().map(|member| member.disk).collect();
        assert_eq!(present, wanted);
    }
}

#[test]
fn a_fourth_node_takes_its_quarter_and_nothing_else_moves() {
    let mut layout = first(3, "a:1 b:1 c:1 d:0", 256);
    set_weight(&mut layout, 400, 1);
    let (joint, moves) = advance(&layout, &ALL).unwrap();
    check_step(&layout, &joint);
    assert_eq!(moves.len(), 192);
    let newcomer = DiskId::from_u128(400);
    assert!(
        moves
            .iter()
            .all(|step| step.to == newcomer && step.from.is_some())
    );
    // A moving partition gets the new layout version as its epoch. Members that stay keep their `joined` epoch.
    for (old_row, row) in layout.rows.iter().zip(&joint.rows) {
        match &row.members {
            Members::Stable(_) => assert_eq!(row, old_row),
            Members::Joint { old, new } => {
                assert_eq!(row.epoch, Epoch(2));
                let joined: Vec<u64> = new.iter().map(|member| member.joined.0).collect();
                assert_eq!(joined.iter().filter(|epoch| **epoch == 1).count(), 2);
                assert_eq!(old.len(), 3);
            }
        }
    }
    // A partition gets no further move until its current one has finished.
    assert!(advance(&joint, &ALL).is_none());
    let (last, more) = carry_out(&joint, &ALL);
    assert!(more.is_empty());
    assert!(loads(&last).values().all(|load| *load == 192));
}

#[test]
fn small_steps_move_no_more_than_one_large_one() {
    let mut layout = first(3, "a:1 a:1 b:1 b:1 c:1 c:1 a:0,0", 1024);
    set_weight(&mut layout, 700, 1);
    set_weight(&mut layout, 701, 2);
    let (at_once, moves) = carry_out(&layout, &ALL);
    let limits = Limits {
        joint_max: 7,
        ..ALL
    };
    let (one, _) = advance(&layout, &limits).unwrap();
    assert_eq!(one.rows.iter().filter(|row| row.is_joint()).count(), 7);
    assert!(advance(&one, &limits).is_none());
    let (in_steps, steps) = carry_out(&layout, &limits);
    assert_eq!(loads(&at_once), loads(&in_steps));
    assert_eq!(moves.len(), steps.len());
    let gained: usize = [700, 701]
        .map(|disk| loads(&at_once)[&DiskId::from_u128(disk)])
        .iter()
        .sum();
    assert_eq!(moves.len(), gained);
}

#[test]
fn a_drained_node_gives_up_its_rows_and_may_then_be_removed() {
    let mut layout = first(3, "a:1 b:1 c:1 d:1", 256);
    layout.control = alloc::vec![1];
    set_weight(&mut layout, 100, 0);
    assert!(remove_node(&layout, NodeId::from_u128(1)).is_err());
    let (drained, moves) = carry_out(&layout, &ALL);
    assert_eq!(moves.len(), 192);
    let gone = DiskId::from_u128(100);
    assert!(moves.iter().all(|step| step.from == Some(gone)));
    let removed = remove_node(&drained, NodeId::from_u128(1)).unwrap();
    assert_eq!(removed.check(), Ok(()));
    assert_eq!((removed.disks.len(), removed.nodes.len()), (3, 3));
    assert_eq!(removed.control_ids().0, [NodeId::from_u128(2)]);
    // The disks are renumbered, but every partition keeps the same replicas.
    for (number, row) in drained.rows.iter().enumerate() {
        let partition = PartitionId(u32::try_from(number).unwrap());
        assert_eq!(removed.rule(partition), drained.rule(partition));
        assert_eq!(removed.row(partition).unwrap().epoch, row.epoch);
    }
    assert!(remove_node(&removed, NodeId::from_u128(2)).is_err());
    assert!(remove_disk(&drained, DiskId::from_u128(200)).is_err());
    let fewer = remove_disk(&drained, gone).unwrap();
    assert_eq!((fewer.check(), fewer.disks.len()), (Ok(()), 3));
}

#[test]
fn repair_goes_before_balance_and_is_not_paused() {
    let mut layout = first(3, "a:1 a:1 b:1 b:1 c:1 c:1 c:0", 240);
    set_weight(&mut layout, 700, 1);
    set_standing(&mut layout, 1, NodeStanding::Out);
    let limits = Limits {
        joint_max: 10,
        ..ALL
    };
    let (next, moves) = advance(&layout, &limits).unwrap();
    check_step(&layout, &next);
    assert_eq!(moves.len(), 10);
    let out = DiskId::from_u128(100);
    assert!(moves.iter().all(|step| step.from == Some(out)));
    layout.is_balancing_paused = true;
    let (last, moves) = carry_out(&layout, &ALL);
    assert_eq!(moves.len(), 120);
    assert!(moves.iter().all(|step| step.from == Some(out)));
    // Every partition still spans three zones, so all replicas went to the other node in the lost node's zone.
    assert_eq!(spread(&last), (3, 3));
    let unbalanced = Limits {
        balances: false,
        ..ALL
    };
    layout.is_balancing_paused = false;
    assert_eq!(carry_out(&layout, &unbalanced).1.len(), 120);
}

#[test]
fn a_lost_identity_begins_anew_on_the_same_disk() {
    let layout = first(3, "a:1 b:1 c:1", 16);
    let replica = Replica {
        disk: DiskId::from_u128(200),
        joined: Epoch(1),
    };
    let lost = [(PartitionId(3), replica)];
    let limits = Limits { lost: &lost, ..ALL };
    let (next, moves) = advance(&layout, &limits).unwrap();
    check_step(&layout, &next);
    let here = Some(replica.disk);
    assert_eq!(moves.len(), 1);
    assert_eq!((moves[0].from, Some(moves[0].to)), (here, here));
    let rejoined = Replica {
        joined: Epoch(2),
        ..replica
    };
    let rule = next.rule(PartitionId(3)).unwrap();
    assert_eq!(rule.newcomers(), [rejoined]);
    // Reporting the same loss again changes nothing, because that replica is already leaving.
    assert!(advance(&next, &limits).is_none());
    // If the new replica is lost while it copies, the disk rejoins once more.
    let lost = [(PartitionId(3), rejoined)];
    let (again, _) = advance(&next, &Limits { lost: &lost, ..ALL }).unwrap();
    check_step(&next, &again);
    let rule = again.rule(PartitionId(3)).unwrap();
    assert_eq!(rule.newcomers()[0].joined, Epoch(3));
}

/// A move's destination is lost, and no other disk can replace it. That move must not block the repair of other partitions.
#[test]
fn a_row_that_has_nowhere_to_go_takes_no_room() {
    let mut layout = first(3, "a:1 b:1 c:1 d:1 e:1", 2);
    layout.version = 2;
    let member = |disk, joined| Member {
        disk,
        joined: Epoch(joined),
    };
    let old = vec![member(4, 1), member(3, 1), member(1, 1)];
    let new = vec![member(4, 1), member(2, 2), member(1, 1)];
    let present = vec![member(2, 1), member(4, 1), member(0, 1)];
    layout.rows[0].members = Members::Joint { old, new };
    layout.rows[0].epoch = Epoch(2);
    layout.rows[1].members = Members::Stable(present);
    layout.disks[0].capacity_bytes = 0;
    layout.disks[3].capacity_bytes = 0;
    layout.disks[2].standing = DiskStanding::Out;
    let limits = Limits {
        joint_max: 1,
        ..ALL
    };
    let (next, _) = advance(&layout, &limits).unwrap();
    assert_eq!(next.rows[0], layout.rows[0]);
    assert_eq!(
        next.rows[1].wanted(),
        [member(1, 3), member(4, 1), member(0, 1)]
    );
}

#[test]
fn a_row_without_a_majority_to_copy_from_is_left_alone() {
    let mut layout = first(3, "a:1 a:1 b:1 b:1 c:1 c:1", 64);
    layout.disks[0].standing = DiskStanding::Out;
    layout.disks[2].standing = DiskStanding::Out;
    let (next, _) = advance(&layout, &ALL).unwrap();
    check_step(&layout, &next);
    let (mut doomed, mut mended) = (0, 0);
    for (old, row) in layout.rows.iter().zip(&next.rows) {
        let out = old.wanted().iter().filter(|m| matches!(m.disk, 0 | 2));
        match out.count() {
            2 => {
                doomed += 1;
                assert_eq!(old, row);
            }
            1 => {
                mended += 1;
                assert!(row.is_joint());
            }
            _ => {}
        }
    }
    assert!(doomed > 0 && mended > 0);
}

#[test]
fn a_new_member_that_dies_on_the_way_is_replaced() {
    let mut layout = first(3, "a:1 b:1 c:1 d:1 e:1", 100);
    set_standing(&mut layout, 1, NodeStanding::Out);
    let (mut joint, _) = advance(&layout, &ALL).unwrap();
    set_standing(&mut joint, 2, NodeStanding::Out);
    let dead = 1;
    let (next, moves) = advance(&joint, &ALL).unwrap();
    check_step(&joint, &next);
    assert!(moves.iter().all(|step| step.to != DiskId::from_u128(200)));
    for (was, is) in joint.rows.iter().zip(&next.rows) {
        let came = was.wanted().iter().any(|member| member.disk == dead);
        if let Members::Joint { old, new } = &is.members {
            // If two of the three old members are lost, there is no majority to copy from.
            let left = old.iter().filter(|m| m.disk != 0 && m.disk != dead).count();
            let is_free = !new.iter().any(|member| member.disk == dead);
            assert!(is_free || left < 2 || !came);
        }
    }
}

#[test]
fn nothing_new_goes_to_nodes_that_do_not_answer_or_are_worked_on() {
    let mut layout = first(3, "a:1 b:1 c:1 d:1 e:0 f:0", 60);
    set_weight(&mut layout, 500, 1);
    set_weight(&mut layout, 600, 1);
    set_standing(&mut layout, 5, NodeStanding::Maintenance);
    let silent = [NodeId::from_u128(6)];
    let limits = Limits {
        silent: &silent,
        ..ALL
    };
    assert!(advance(&layout, &limits).is_none());
    let (_, moves) = advance(&layout, &ALL).unwrap();
    assert!(moves.iter().all(|step| step.to == DiskId::from_u128(600)));
    // Moves that wait for an unavailable node do not count against the limit.
    let ten = Limits {
        joint_max: 10,
        ..ALL
    };
    let (joint, _) = advance(&layout, &ten).unwrap();
    let mut dying = joint.clone();
    set_standing(&mut dying, 5, NodeStanding::In);
    let ten = Limits {
        silent: &silent,
        ..ten
    };
    let (next, moves) = advance(&dying, &ten).unwrap();
    check_step(&dying, &next);
    assert_eq!(moves.len(), 10);
    assert!(moves.iter().all(|step| step.to == DiskId::from_u128(500)));
}

#[test]
fn the_number_of_replicas_grows_and_shrinks() {
    let mut layout = first(1, "a:1 b:1 c:1 d:1 e:1 f:1", 120);
    for (replicas, made) in [(3_u8, 240), (5, 240), (3, 0), (1, 0), (5, 480)] {
        layout.replicas = replicas;
        let (next, moves) = carry_out(&layout, &ALL);
        // Each partition chooses on its own which members to keep, so balancing may need a few extra moves afterwards.
        assert!((made..made + 6).contains(&moves.len()), "{replicas}");
        for row in &next.rows {
            assert_eq!(row.wanted().len(), usize::from(replicas));
        }
        let loads = loads(&next);
        let even = 120 * usize::from(replicas) / 6;
        assert!(loads.values().all(|load| *load == even), "{loads:?}");
        layout = next;
    }
}

#[test]
fn an_abort_goes_back_but_for_repair() {
    let mut layout = first(3, "a:1 a:1 b:1 b:1 c:1 c:1 c:0", 240);
    for disk in &mut layout.disks {
        disk.capacity_before_bytes = disk.capacity_bytes;
    }
    set_weight(&mut layout, 700, 1);
    set_standing(&mut layout, 1, NodeStanding::Out);
    let (joint, _) = advance(&layout, &ALL).unwrap();
    let aborted = abort(&joint, &Obstacles::default());
    check_step(&joint, &aborted);
    assert!(aborted.is_balancing_paused);
    let out = 0;
    for (old, row) in layout.rows.iter().zip(&aborted.rows) {
        let was_on_it = old.wanted().iter().any(|member| member.disk == out);
        assert_eq!(row.is_joint(), was_on_it);
    }
    let (_, newcomer) = aborted.disk(DiskId::from_u128(700)).unwrap();
    assert_eq!(newcomer.capacity_bytes, 0);
    let (last, _) = carry_out(&aborted, &ALL);
    assert!(!loads(&last).contains_key(&newcomer.id));
}

#[test]
fn a_zone_that_is_changed_is_kept_to() {
    let mut layout = first(3, "a:1 a:1 b:1 b:1 c:1 c:1", 240);
    layout.nodes[1].zone = "b".to_string();
    layout.nodes[2].zone = "a".to_string();
    let (last, _) = carry_out(&layout, &ALL);
    assert_eq!(spread(&last), (3, 3));
    assert!(advance(&last, &ALL).is_none());
}

/// If the failure domains forbid a direct move between two disks, balancing uses a chain of moves through a third.
#[test]
fn a_chain_of_moves_goes_around_the_failure_domains() {
    // With three replicas in two zones, each partition has two in one zone and one in the other. Then the zones swap weights.
    let mut layout = first(3, "a:4 a:4 b:1 b:1", 300);
    for (disk, weight) in [(100, 1), (200, 1), (300, 4), (400, 4)] {
        set_weight(&mut layout, disk, weight);
    }
    let (last, _) = carry_out(&layout, &ALL);
    let shares = desired::shares(&last);
    for (index, disk) in last.disks.iter().enumerate() {
        let load = loads(&last)[&disk.id];
        assert!(load.abs_diff(shares[index]) * 100 <= shares[index] * 5);
    }
}

#[test]
fn the_largest_layout_is_computed_and_grows() {
    let nodes = "a:3,4 b:5,5 c:6 d:7 e:8 f:9 ".repeat(4);
    let layout = first(5, &nodes, 65_536);
    assert_eq!(spread(&layout), (5, 5));
    let zones = ["a", "b", "c", "d", "e"];
    let words: Vec<String> = (0..300)
        .map(|node| format!("{}:1,1,1,1", zones[node % 5]))
        .collect();
    let mut layout = first(3, &(words.join(" ") + " a:0,0,0,0"), 65_536);
    for disk in 30_100..30_104 {
        set_weight(&mut layout, disk, 1);
    }
    let (next, moves) = advance(&layout, &ALL).unwrap();
    // The 301st node joins one of five zones. That zone keeps its total number of replicas, but now spreads them over 61 nodes.
    let loads = loads(&next);
    let least: usize = (30_100..30_104)
        .map(|disk| loads[&DiskId::from_u128(disk)])
        .sum();
    assert!(least <= moves.len() && moves.len() <= least + least / 10);
    // Ideally the new node gets 1/305 of all replicas. Allow a little less, because balancing may leave a disk up to 2 % off its
    // target.
    assert!(layout.rows.len() * 3 / 308 < least, "{least}");
}

/// A random event that the property test applies to the cluster.
#[derive(Clone, Debug)]
enum Change {
    Weight(usize, u64),
    DiskOut(usize),
    Standing(usize, NodeStanding),
    Zone(usize, u8),
    Replicas(u8),
    Lost(usize, usize),
    Abort,
    Resume,
    Steps(u8, usize),
}

fn change() -> impl proptest::strategy::Strategy<Value = Change> {
    use proptest::prelude::*;
    prop_oneof![
        (0_usize..20, 0_u64..4).prop_map(|(disk, weight)| Change::Weight(disk, weight)),
        (0_usize..20).prop_map(Change::DiskOut),
        (
            0_usize..8,
            prop::sample::select(alloc::vec![
                NodeStanding::In,
                NodeStanding::Maintenance,
                NodeStanding::Out
            ])
        )
            .prop_map(|(node, standing)| Change::Standing(node, standing)),
        (0_usize..8, 0_u8..4).prop_map(|(node, zone)| Change::Zone(node, zone)),
        prop::sample::select(alloc::vec![1_u8, 3, 5]).prop_map(Change::Replicas),
        (0_usize..32, 0_usize..5).prop_map(|(row, member)| Change::Lost(row, member)),
        Just(Change::Abort),
        Just(Change::Resume),
        (1_u8..4, 1_usize..12).prop_map(|(steps, joint_max)| Change::Steps(steps, joint_max)),
        (1_u8..4, 1_usize..12).prop_map(|(steps, joint_max)| Change::Steps(steps, joint_max)),
    ]
}

/// Applies `change` to `layout`, and checks every step of the moves that it makes.
fn make(layout: &mut Layout, lost: &mut Vec<(PartitionId, Replica)>, change: &Change) {
    let (nodes, disks) = (layout.nodes.len(), layout.disks.len());
    match change {
        Change::Weight(disk, weight) => layout.disks[disk % disks].capacity_bytes = *weight,
        Change::DiskOut(disk) => layout.disks[disk % disks].standing = DiskStanding::Out,
        Change::Standing(node, standing) => layout.nodes[node % nodes].standing = *standing,
        Change::Zone(node, zone) => layout.nodes[node % nodes].zone = format!("z{zone}"),
        Change::Replicas(replicas) => layout.replicas = *replicas,
        Change::Lost(row, member) => {
            let row = row % layout.rows.len();
            let wanted = layout.rows[row].wanted();
            let member = wanted[member % wanted.len()];
            let replica = Replica {
                disk: layout.disks[usize::from(member.disk)].id,
                joined: member.joined,
            };
            lost.push((PartitionId(u32::try_from(row).unwrap()), replica));
        }
        Change::Abort => {
            let next = abort(layout, &Obstacles::default());
            check_step(layout, &next);
            *layout = next;
        }
        Change::Resume => layout.is_balancing_paused = false,
        Change::Steps(steps, joint_max) => {
            for step in 0..*steps {
                let limits = Limits {
                    joint_max: *joint_max,
                    lost,
                    ..ALL
                };
                if let Some((next, _)) = advance(layout, &limits) {
                    check_step(layout, &next);
                    *layout = next;
                }
                let synced = |partition: PartitionId| partition.0 % 3 != u32::from(step);
                if let Some(next) = settle(layout, synced) {
                    check_step(layout, &next);
                    *layout = next;
                }
            }
        }
    }
}

proptest::proptest! {
    #[test]
    fn any_topology_is_assigned_within_its_domains_and_in_proportion(
        zones in proptest::collection::vec(
            proptest::collection::vec(proptest::collection::vec(1_u64..20, 1..4), 1..4), 1..6),
        replicas in proptest::sample::select(alloc::vec![1_u8, 3, 5]),
    ) {
        let words: Vec<String> = zones.iter().enumerate().flat_map(|(zone, nodes)| {
            nodes.iter().map(move |disks| {
                let disks: Vec<_> = disks.iter().map(u64::to_string).collect();
                format!("z{zone}:{}", disks.join(","))
            })
        }).collect();
        let topology = topology(replicas, &words.join(" "));
        let wanted = usize::from(replicas);
        let disk_count: usize = zones.iter().flatten().map(Vec::len).sum();
        let outcome = first_layout(&topology, 128);
        if disk_count < wanted {
            proptest::prop_assert!(outcome.is_err());
            return Ok(());
        }
        let layout = outcome.unwrap();
        let (nodes, zones_in_row) = spread(&layout);
        let node_count: usize = zones.iter().map(Vec::len).sum();
        if node_count >= wanted { proptest::prop_assert_eq!(nodes, wanted); }
        if zones.len() >= wanted { proptest::prop_assert_eq!(zones_in_row, wanted); }
        for row in &layout.rows {
            let distinct: BTreeSet<_> = members(&layout, row).into_iter().map(|(disk, ..)| disk).collect();
            proptest::prop_assert_eq!(distinct.len(), wanted);
        }
        proptest::prop_assert!(advance(&layout, &ALL).is_none());
    }

    #[test]
    fn equal_nodes_hold_within_five_percent_of_each_other(count in 3_usize..40) {
        let layout = first(3, &"z:1 ".repeat(count), 4096);
        let loads: Vec<usize> = loads(&layout).values().copied().collect();
        let (least, most) = (loads.iter().min().unwrap(), loads.iter().max().unwrap());
        proptest::prop_assert!(most * 100 <= least * 105);
    }

    /// After any sequence of changes, the quorums before and after each step overlap, and the moves end in the desired placement.
    #[test]
    fn any_history_of_changes_comes_to_an_end_that_is_as_wished(
        nodes in proptest::collection::vec((0_u8..4, proptest::collection::vec(1_u64..4, 1..4)), 5..8),
        changes in proptest::collection::vec(change(), 1..24),
    ) {
        let words: Vec<String> = nodes.iter().map(|(zone, disks)| {
            let disks: Vec<_> = disks.iter().map(u64::to_string).collect();
            format!("z{zone}:{}", disks.join(","))
        }).collect();
        let mut layout = first(3, &words.join(" "), 32);
        let mut lost = Vec::new();
        for change in &changes {
            make(&mut layout, &mut lost, change);
        }
        layout.is_balancing_paused = false;
        for node in &mut layout.nodes {
            node.standing = NodeStanding::In;
        }
        let limits = Limits { joint_max: 5, lost: &lost, ..ALL };
        let (last, _) = carry_out(&layout, &limits);
        let alive = last.disks.iter().filter(|disk| last.weight_bytes(disk) > 0).count();
        if alive < usize::from(last.replicas) {
            return Ok(());
        }
        let caps = Caps::among(&last, |disk, _| disk.standing == DiskStanding::In).unwrap();
        for (number, row) in last.rows.iter().enumerate() {
            let here = members(&last, row);
            let partition = PartitionId(u32::try_from(number).unwrap());
            let gone = row.wanted().iter().filter(|member| {
                let disk = &last.disks[usize::from(member.disk)];
                let replica = Replica { disk: disk.id, joined: member.joined };
                disk.standing == DiskStanding::Out || lost.contains(&(partition, replica))
            }).count();
            // Skip partitions that have lost their majority, because only `unsafe-recover` can repair them. A partition that is
            // still moving at this point has lost the majority of its old members.
            if gone * 2 >= row.wanted().len() || row.is_joint() {
                continue;
            }
            proptest::prop_assert_eq!(here.len(), usize::from(last.replicas));
            for (disk, node, zone) in &here {
                let entry = last.disk(*disk).unwrap().1;
                proptest::prop_assert!(last.weight_bytes(entry) > 0);
                proptest::prop_assert!(here.iter().filter(|other| other.1 == *node).count() <= caps.node);
                proptest::prop_assert!(here.iter().filter(|other| other.2 == *zone).count() <= caps.zone);
            }
        }
    }

    /// When a node is added, almost all moves must go to that node. A few extra moves are allowed, for rounding and for indirect
    /// balancing. In the end, each disk's number of partitions must be within 5 % of its target, or off by at most one.
    #[test]
    fn growth_is_minimal_and_balanced(
        nodes in proptest::collection::vec((0_u8..4, proptest::collection::vec(1_u64..6, 1..4)), 4..9),
        zone in 0_u8..4,
        weight in 1_u64..10,
    ) {
        let words: Vec<String> = nodes.iter().map(|(zone, disks)| {
            let disks: Vec<_> = disks.iter().map(u64::to_string).collect();
            format!("z{zone}:{}", disks.join(","))
        }).collect();
        let mut layout = first(3, &(words.join(" ") + &format!(" z{zone}:0")), 512);
        let newcomer = u128::try_from(nodes.len() + 1).unwrap() * 100;
        set_weight(&mut layout, newcomer, weight);
        let before = loads(&layout);
        let shares = desired::shares(&layout);
        let least: usize = layout.disks.iter().zip(&shares).map(|(disk, share)| {
            share.saturating_sub(before.get(&disk.id).copied().unwrap_or(0))
        }).sum();
        let (last, moves) = carry_out(&layout, &ALL);
        let after = loads(&last);
        let shares = desired::shares(&last);
        for (disk, share) in last.disks.iter().zip(&shares) {
            let load = after.get(&disk.id).copied().unwrap_or(0);
            proptest::prop_assert!(load.abs_diff(*share) <= (share * 5 / 100).max(2), "{load} for {share}");
        }
        proptest::prop_assert!(moves.len() <= least * 3, "{} moves, {least} at least", moves.len());
    }
}
