//! Tests of pools: where their chunks are, what is refused, and how they are recovered and removed.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::assign::{Limits, advance, first_layout, settle};
use crate::capacity::{self, Capacity, MemberState};
use crate::change::{Change, Drained, LayoutChange, UNCHANGED, apply};
use crate::class::ClassRule;
use crate::control::check_successor;
use crate::id::{ClusterId, DiskId, Era, NodeId};
use crate::layout::{DiskEntry, Members, NodeEntry, NodeStanding};
use crate::recover::{Fate, Loss, recover};
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::string::ToString;
use alloc::{format, vec};

mod moves;
mod stored;

const P: u32 = 8;
const FIRST: PartitionId = PartitionId(P);
const DISK_BYTES: u64 = 1_000;
const LIMITS: Limits<'static> = Limits {
    joint_max: usize::MAX,
    balances: true,
    lost: &[],
    silent: &[],
};

/// Builds a cluster with `disks.len()` nodes. Each entry of `disks` is one node's number of disks.
///
/// Nodes are numbered from 1, and are assigned to the zones in turn. Disk 102 is the second disk of node 1.
fn cluster(disks: &[u128], zones: u128, replicas: u8) -> Layout {
    let nodes = (1..).zip(disks).map(|(number, disks)| NodeSpec {
        id: NodeId::from_u128(number),
        name: format!("n{number}"),
        address: format!("a:{number}"),
        zone: format!("z{}", number % zones),
        disks: (1..=*disks)
            .map(|at| DiskSpec {
                id: disk(number * 100 + at),
                capacity_bytes: DISK_BYTES,
            })
            .collect(),
    });
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas,
        nodes: nodes.collect(),
        control: vec![NodeId::from_u128(1)],
    };
    first_layout(&topology, P).unwrap()
}

fn coded(disks: &[u128], code: &str) -> Layout {
    after(&cluster(disks, 1, 3), &set(code))
}

fn disk(number: u128) -> DiskId {
    DiskId::from_u128(number)
}

fn set<Inner>(code: &str) -> Change<Inner> {
    Change::SetCode {
        class: None,
        code: code.parse().ok(),
        zones: Vec::new(),
    }
}

fn node_out(number: u128) -> LayoutChange {
    Change::SetStanding {
        node: NodeId::from_u128(number),
        standing: NodeStanding::Out,
    }
}

/// Adds a disk without a weight, and its node if that is new.
fn add_disk(layout: &mut Layout, number: u128) {
    let node = NodeId::from_u128(number / 100);
    if layout.node(node).is_none() {
        layout.nodes.push(NodeEntry::new(
            node,
            node.to_string(),
            String::new(),
            "z0".into(),
        ));
    }
    let node = layout.node(node).unwrap().0.try_into().unwrap();
    layout.disks.push(DiskEntry::new(disk(number), node, 0));
}

fn step(layout: &mut Layout, next: Layout) {
    assert_eq!(check_successor(layout, &next), Ok(()));
    *layout = next;
}

fn finish_moves(layout: &mut Layout) {
    for _ in 0..100 {
        match settle(layout, |_| true).or_else(|| Some(advance(layout, &LIMITS)?.0)) {
            Some(next) => step(layout, next),
            None => return,
        }
    }
    panic!("the moves do not end");
}

/// Makes the change and all moves that follow.
fn after(before: &Layout, change: &LayoutChange) -> Layout {
    let mut layout = before.clone();
    step(&mut layout, apply(before, change).unwrap());
    finish_moves(&mut layout);
    layout
}

#[track_caller]
fn assert_refused(layout: &Layout, change: &LayoutChange, words: &str) {
    let refusal = apply(layout, change).map(drop).unwrap_err().to_string();
    assert!(refusal.contains(words), "{refusal}");
}

fn newest_pool(layout: &Layout) -> Capacity {
    capacity::of(layout).pop().unwrap()
}

#[test]
fn chunks_stay_in_their_partitions_as_pools_and_classes_are_added() {
    let [cold, other] = ["GLACIER", "SNOW"].map(ClassName::parse);
    let rule = ClassRule {
        replicas: Some(1),
        zones: Vec::new(),
    };
    let cold_code = Change::SetCode {
        class: cold,
        code: "3+2".parse().ok(),
        zones: Vec::new(),
    };
    let cold_rule = Change::SetClass {
        name: cold.unwrap(),
        rule,
    };
    let (pool, class) = (
        |it| ChunkHome::Pool(PoolId(it)),
        ChunkHome::Class(cold.unwrap()),
    );
    let (mut layout, mut chunks) = (cluster(&[1; 6], 1, 3), Vec::new());
    for (change, homes) in [
        (set("4+2"), [pool(0), pool(0)]),
        (cold_rule.clone(), [pool(0), class]),
        (set("2+1"), [pool(1), class]),
        (cold_code, [pool(1), pool(2)]),
        (set("none"), [ChunkHome::Standard, pool(2)]),
        (cold_rule, [ChunkHome::Standard, class]),
        (set("4+2"), [pool(0), class]),
    ] {
        layout = after(&layout, &change);
        assert_eq!([None, cold].map(|it| layout.home_for(it)), homes);
        assert_eq!(
            (layout.home_for(other), layout.standard_partitions()),
            (homes[0], P)
        );
        let placement = layout.chunk_placement();
        for (byte, home) in (0..40).zip(homes.into_iter().cycle()) {
            let id = home.chunk_id([byte; 16]);
            let partition = placement.partition_of(id);
            assert_eq!(ChunkHome::of_chunk(id), home);
            assert_eq!(layout.pool_of(partition), layout.pool_of_chunk(id));
            assert_eq!(layout.class_of(partition).is_some(), home == class);
            chunks.push((id, partition));
            chunks.extend(PieceId::parse(id).map(|id| (id.fragment(1).to_bytes(), partition)));
        }
        assert!(
            chunks
                .iter()
                .all(|(id, partition)| placement.partition_of(*id) == *partition)
        );
        let bytes = postcard::to_vec(&(&layout, 77_u8)).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok((layout.clone(), 77_u8)));
    }
    assert!(layout.lacks_class_of(pool(3).chunk_id([0; 16])));
    assert_refused(&layout, &set("4+2"), UNCHANGED);
}

#[test]
fn capacity_and_tolerance_follow_the_code_and_the_disks() {
    for (disks, zones, code, usable_disks, can_fail) in [
        (&[3][..], 1, "2+1", 2, [1, 0, 0]),
        (&[1; 3], 3, "2+1", 2, [1, 1, 1]),
        (&[2; 3], 1, "4+2", 4, [2, 1, 0]),
        (&[2, 2, 8], 1, "4+2", 4, [2, 1, 0]),
        (&[2; 6], 3, "4+2", 8, [2, 2, 1]),
        (&[4; 4], 1, "12+4", 12, [4, 1, 0]),
    ] {
        let found = newest_pool(
            &cluster(disks, zones, 3)
                .with_first_code(code.parse().unwrap())
                .unwrap(),
        );
        let it = found.tolerance;
        assert_eq!(
            (found.usable_bytes, [it.disks, it.nodes, it.zones]),
            (usable_disks * DISK_BYTES, can_fail),
            "{code} {disks:?}"
        );
    }
}

#[test]
fn what_can_fail_counts_what_members_hold() {
    use MemberState::{Complete, Down, Lacking, Unverified};
    let layout = coded(&[1; 6], "4+2");
    for (states, nodes, unavailable) in [
        (&[][..], 2, 0),
        (&[Down], 1, 0),
        (&[Down, Down], 0, 0),
        (&[Down, Down, Down], 0, 64),
        (&[Lacking], 1, 0),
        (&[Lacking, Down], 0, 0),
        (&[Lacking; 3], 0, 0),
        (&[Unverified; 6], 1, 0),
        (&[Unverified, Down], 0, 0),
    ] {
        let found = capacity::with_members(&layout, |_, member| {
            let state = states.get(usize::from(member.disk));
            state.copied().unwrap_or(Complete)
        })
        .remove(1);
        assert_eq!(
            (found.tolerance.nodes, found.unreadable.len()),
            (nodes, unavailable),
            "{states:?}"
        );
    }
    let free = capacity::free_bytes(&layout, |disk| Some(100 + u64::from(disk.node)));
    assert_eq!(free[1], 400);
}

#[test]
fn an_impossible_code_is_refused_with_those_that_fit() {
    for (layout, code, words) in [
        (
            cluster(&[1; 3], 1, 3),
            "4+2",
            "needs 6 disks with a weight, but would have 3. Codes that fit: 2+1",
        ),
        (
            cluster(&[2; 3], 1, 3),
            "5+1",
            "Codes that fit: 2+1, 2+2 to 4+2, 3+3",
        ),
        (cluster(&[4, 4, 1], 1, 3), "4+2", "the loss of 1 node,"),
        (cluster(&[1; 12], 3, 3), "8+3", "the loss of 1 zone,"),
        (cluster(&[1; 5], 1, 5), "4+1", "the loss of 2 disks,"),
        (cluster(&[3], 1, 1), "2+1", "--replicas 3 or 5"),
    ] {
        assert_refused(&layout, &set(code), words);
    }
}

#[test]
fn a_change_that_the_code_would_not_fit_is_refused() {
    let drain = Change::Drain(Drained::Disk(disk(101)));
    assert_refused(&coded(&[2, 3, 3], "4+2"), &drain, "1 node");
    assert_refused(&coded(&[1; 5], "4+1"), &Change::SetReplicas(5), "2 disks");
    assert_refused(
        &coded(&[1; 5], "4+1"),
        &Change::SetReplicas(1),
        "--replicas 3",
    );
    // With a third node, replicated data survives the loss of a node. The erasure code for new objects must then survive that
    // loss too. Existing objects may keep their weaker code.
    let mut layout = coded(&[6, 1], "4+2");
    add_disk(&mut layout, 301);
    let mut changes = vec![Change::SetWeight {
        disk: disk(301),
        bytes: DISK_BYTES,
    }];
    assert_refused(&layout, &Change::Apply(changes.clone()), "1 node");
    changes.push(set("2+1"));
    let drained = after(&after(&layout, &Change::Apply(changes)), &drain);
    assert!(apply(&drained, &Change::RemoveDisk { disk: disk(101) }).is_ok());
}

#[test]
fn an_outgrown_pool_is_replaced_by_a_larger_one() {
    let mut layout = coded(&[3], "2+1");
    for number in 104..=118 {
        assert!(!layout.has_outgrown(&layout.pools[0]));
        add_disk(&mut layout, number);
        layout.disks.last_mut().unwrap().capacity_bytes = DISK_BYTES;
    }
    let pools = after(&layout, &set("2+1")).pools;
    assert_eq!(
        Vec::from_iter(pools.iter().map(|it| (it.partitions, it.state))),
        [(64, PoolState::Retired), (384, PoolState::Current)]
    );
}

#[test]
fn a_dead_node_that_the_code_needs_cannot_be_drained() {
    let mut layout = coded(&[1; 6], "4+2");
    layout.nodes[5].standing = crate::layout::NodeStanding::Out;
    let drain = Change::Drain(Drained::Node(layout.nodes[5].id));
    assert_refused(&layout, &drain, "needs 6 disks");
}

#[test]
fn only_an_empty_pool_is_dropped_and_then_frees_its_disks() {
    let current = coded(&[1; 6], "4+2");
    assert_eq!(remove_empty(&current, |_, _| Some(true)), None);
    let (mut layout, node) = (after(&current, &set("none")), NodeId::from_u128(6));
    for state in [PoolState::Closed, PoolState::Dropped] {
        assert_refused(
            &layout,
            &Change::Drain(Drained::Node(node)),
            "Convert them first",
        );
        for answer in [Some(false), None] {
            let next = remove_empty(&layout, |at, it| {
                if (at.0, it.disk) == (P + 9, disk(301)) {
                    answer
                } else {
                    Some(true)
                }
            });
            assert!(next.is_none());
        }
        let next = remove_empty(&layout, |_, _| Some(true)).unwrap();
        step(&mut layout, next);
        assert_eq!(
            (layout.pools[0].state, layout.rows[P as usize].epoch.0),
            (state, layout.version)
        );
        assert!(layout.slots(FIRST).is_none_or(|slots| slots.is_closed()));
        assert_eq!(
            after(&layout, &set("4+2")).home_for(None),
            ChunkHome::Pool(PoolId(1))
        );
    }
    assert_eq!(layout.rule(FIRST), None);
    let small = after(
        &after(&layout, &Change::Drain(Drained::Node(node))),
        &Change::RemoveNode { node },
    );
    assert!(
        recover(&small, Era(1), &Loss::default(), None)
            .unwrap()
            .fates
            .iter()
            .all(|it| *it == Fate::Untouched)
    );
}

#[test]
fn a_pool_stays_while_nodes_that_are_out_may_hold_a_chunk() {
    let one = after(&after(&coded(&[1; 6], "4+2"), &set("none")), &node_out(6));
    assert!(remove_empty(&one, |_, it| (it.disk < disk(601)).then_some(true)).is_some());
    let two = after(&one, &node_out(5));
    assert!(remove_empty(&two, |_, it| (it.disk < disk(501)).then_some(true)).is_none());
}

#[test]
fn a_recovery_keeps_every_survivor_in_its_slot() {
    let before = coded(&[1; 8], "6+2");
    let give_up = |layout: &Layout, first| {
        let loss = Loss {
            nodes: (first..=8).map(NodeId::from_u128).collect(),
            ..Loss::default()
        };
        recover(layout, Era(layout.era.0 + 1), &loss, None).unwrap()
    };
    assert_eq!(give_up(&before, 7).fates[P as usize], Fate::Untouched);
    let (mut layout, recovery) = (before.clone(), give_up(&before, 6));
    assert_eq!(recovery.fates[P as usize], Fate::Fragments(5));
    step(&mut layout, recovery.layout);
    assert_eq!(
        (
            layout.standard_code(),
            layout.slots(FIRST).unwrap().sources_min()
        ),
        (None, 5)
    );
    assert_eq!(give_up(&layout, 6).fates[P as usize], Fate::Untouched);
    for number in [901, 1001, 1101] {
        add_disk(&mut layout, number);
        layout = after(
            &layout,
            &Change::SetWeight {
                disk: disk(number),
                bytes: DISK_BYTES,
            },
        );
    }
    assert_eq!(newest_pool(&layout).tolerance.nodes, 2);
    let mut pairs = before.rows[P as usize]
        .wanted()
        .iter()
        .zip(layout.rows[P as usize].wanted());
    assert!(pairs.all(|(was, is)| was == is || was.disk >= 5));
}
