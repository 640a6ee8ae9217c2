//! Tests of storage classes: where their chunks are, how their partitions move, and what is refused.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::assign::{Limits, advance, first_layout, settle};
use crate::change::{Change, Drained, LayoutChange, UNCHANGED, apply};
use crate::control::check_successor;
use crate::id::{ClusterId, DiskId, Era, NodeId};
use crate::layout::NodeStanding;
use crate::plan::{preview, standing};
use crate::recover::{Fate, Loss, recover};
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec;
use proptest::prelude::*;

const P: u32 = 24;
const REDUCED: ClassName = ClassName(9);
const ONE_ZONE: ClassName = ClassName(7);

/// Nodes 0 to 2 in zone a, 3 and 4 in b, 5 in c. Each has one disk with the same number.
fn layout() -> Layout {
    let zones = ["a", "a", "a", "b", "b", "c"];
    let nodes = (0_u128..).zip(zones).map(|(number, zone)| NodeSpec {
        id: NodeId::from_u128(number + 1),
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        zone: zone.into(),
        disks: vec![DiskSpec {
            id: DiskId::from_u128(number + 1),
            capacity_bytes: 100,
        }],
    });
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: 3,
        nodes: nodes.collect(),
        control: vec![NodeId::from_u128(6)],
    };
    first_layout(&topology, P).unwrap()
}

fn set(name: ClassName, replicas: Option<u8>, zones: &[&str]) -> LayoutChange {
    let zones = zones.iter().map(ToString::to_string).collect();
    let rule = ClassRule { replicas, zones };
    Change::SetClass { name, rule }
}

/// Makes the change and all moves that follow. Every version must be a valid successor.
fn after(layout: &Layout, change: &LayoutChange) -> Layout {
    let limits = Limits {
        joint_max: 7,
        balances: true,
        lost: &[],
        silent: &[],
    };
    let (mut layout, mut next) = (layout.clone(), Some(apply(layout, change).unwrap()));
    while let Some(version) = next {
        assert_eq!(check_successor(&layout, &version), Ok(()));
        assert!(version.version < 1_000, "the moves do not end");
        layout = version;
        next = settle(&layout, |_| true).or_else(|| Some(advance(&layout, &limits)?.0));
    }
    layout
}

/// Returns the distinct member counts of the partitions in section number `pool`, and the disks that they use. Section 0 is the
/// standard partitions, and the storage classes follow.
fn spread(layout: &Layout, pool: usize) -> (Vec<usize>, Vec<u16>) {
    let pool = layout.sections().nth(pool).unwrap().layout;
    let sizes: BTreeSet<_> = pool.rows.iter().map(|row| row.wanted().len()).collect();
    let members = pool.rows.iter().flat_map(|row| row.wanted());
    let disks: BTreeSet<_> = members.map(|member| member.disk).collect();
    (Vec::from_iter(sizes), Vec::from_iter(disks))
}

#[test]
fn a_definition_adds_partitions_and_moves_nothing() {
    let before = layout();
    let one = after(&before, &set(REDUCED, Some(1), &[]));
    let two = after(&one, &set(ONE_ZONE, None, &["a"]));
    assert_eq!((two.version, two.standard_partitions()), (3, P));
    assert_eq!(two.rows[..before.rows.len()], before.rows);
    assert_eq!(spread(&two, 1), (vec![1], vec![0, 1, 2, 3, 4, 5]));
    assert_eq!(spread(&two, 2), (vec![3], vec![0, 1, 2]));
    let facts = |at| {
        (
            two.replicas_wanted(PartitionId(at)),
            two.created(PartitionId(at)).0,
        )
    };
    let edges = [P - 1, P, 2 * P - 1, 2 * P].map(facts);
    assert_eq!(edges, [(3, 1), (1, 2), (1, 2), (3, 3)]);
    assert_eq!(standing(&two), standing(&before));
    let plan = preview(&before, &one, |_| 1);
    assert_eq!((plan.replicas, plan.replicas_least), (0, 0));
    let bytes = postcard::to_vec(&(&two, 77_u8)).unwrap();
    assert_eq!(postcard::from_bytes(&bytes), Ok((two, 77_u8)));
}

#[test]
fn the_partitions_of_a_class_follow_its_rule() {
    let first = after(&layout(), &set(REDUCED, Some(1), &["b"]));
    assert_eq!(spread(&first, 1), (vec![1], vec![3, 4]));
    let moved = after(&first, &set(REDUCED, Some(3), &["a"]));
    assert_eq!(spread(&moved, 1), (vec![3], vec![0, 1, 2]));
    let five = after(&moved, &Change::SetReplicas(5));
    assert_eq!((spread(&five, 0).0, spread(&five, 1).0), (vec![5], vec![3]));
    let standard = after(&five, &set(REDUCED, None, &[]));
    assert_eq!(spread(&standard, 1), spread(&standard, 0));
}

#[test]
fn what_leaves_a_class_without_disks_is_refused() {
    let layout = after(&layout(), &set(ONE_ZONE, Some(3), &["a"]));
    let (node, zone) = (NodeId::from_u128(1), "b".to_string());
    let too_few = "could use only 2";
    for (change, why) in [
        (set(REDUCED, Some(3), &["b"]), too_few),
        (set(ONE_ZONE, Some(3), &["b"]), too_few),
        (Change::Drain(Drained::Node(node)), too_few),
        (Change::SetZone { node, zone }, too_few),
        (set(REDUCED, Some(2), &[]), "1, 3 or 5"),
        (set(REDUCED, None, &["x"]), "no node is in the zone"),
        (set(REDUCED, None, &[]), UNCHANGED),
        (set(ONE_ZONE, Some(3), &["a", "a"]), UNCHANGED),
    ] {
        let refusal = apply(&layout, &change).unwrap_err().to_string();
        assert!(refusal.contains(why), "{change:?}: {refusal}");
    }
}

#[test]
fn a_successor_cannot_drop_reorder_or_resize_classes() {
    let one = after(&layout(), &set(REDUCED, Some(1), &[]));
    let base = after(&one, &set(ONE_ZONE, Some(1), &[]));
    let breakages: [fn(&mut Layout); 5] = [
        |it| it.classes.clear(),
        |it| it.classes.swap(0, 1),
        |it| it.classes[0].partitions -= 1,
        |it| it.classes[1].name = REDUCED,
        |it| it.classes[0].partitions = u32::MAX,
    ];
    for (number, breakage) in breakages.into_iter().enumerate() {
        let mut next = apply(&base, &Change::Pause).unwrap();
        breakage(&mut next);
        assert!(check_successor(&base, &next).is_err(), "{number}");
    }
}

/// A lost disk held standard partitions, and also partitions of a storage class that has only one replica. The class's partitions
/// cannot be rebuilt, but that must not block the repair of the standard partitions.
#[test]
fn a_single_copy_does_not_hold_up_the_repair_of_others() {
    let layout = after(&layout(), &set(REDUCED, Some(1), &[]));
    let disk = DiskId::from_u128(1);
    let lost = after(&layout, &Change::DiskOut { disk });
    assert_eq!(spread(&lost, 0), (vec![3], vec![1, 2, 3, 4, 5]));
    // Partitions whose only copy was on the disk stay there until an operator gives them up.
    assert_eq!(spread(&lost, 1).1[0], 0);
    let recovery = recover(&lost, Era(1), &Loss::default(), None).unwrap();
    let emptied = recovery.fates.iter().filter(|fate| **fate == Fate::Empty);
    assert_eq!(emptied.count(), 4);
    assert_eq!(spread(&recovery.layout, 1), (vec![1], vec![1, 2, 3, 4, 5]));
}

#[test]
fn a_class_is_repaired_within_its_zones() {
    let layout = after(&layout(), &set(ONE_ZONE, Some(3), &["a", "c"]));
    let (node, standing) = (NodeId::from_u128(1), NodeStanding::Out);
    let repaired = after(&layout, &Change::SetStanding { node, standing });
    assert_eq!(spread(&repaired, 1), (vec![3], vec![1, 2, 5]));
}

#[test]
fn a_class_that_is_getting_more_replicas_protects_its_disks() {
    let layout = after(&layout(), &set(REDUCED, Some(1), &[]));
    let disk = DiskId::from_u128(1);
    assert_eq!(layout.single_copies_on(disk), Some(REDUCED));
    assert!(layout.can_lose(disk));
    let raised = apply(&layout, &set(REDUCED, Some(3), &[])).unwrap();
    assert!(!raised.can_lose(disk));
}

#[test]
fn a_class_that_lost_its_zone_does_not_prevent_a_recovery() {
    let layout = after(&layout(), &set(ONE_ZONE, Some(1), &["b"]));
    let loss = Loss {
        nodes: [4, 5].map(NodeId::from_u128).into(),
        ..Loss::default()
    };
    let recovery = recover(&layout, Era(1), &loss, None).unwrap();
    assert_eq!(spread(&recovery.layout, 1), (vec![1], vec![0, 1, 2, 5]));
}

#[test]
fn single_copies_on_a_silent_node_take_no_room_from_repairs() {
    let layout = after(&layout(), &set(REDUCED, Some(1), &["c"]));
    let layout = apply(&layout, &set(REDUCED, Some(1), &["b"])).unwrap();
    let (node, standing) = (NodeId::from_u128(1), NodeStanding::Out);
    let limits = Limits {
        joint_max: 2,
        balances: true,
        lost: &[],
        silent: &[NodeId::from_u128(6)],
    };
    assert!(advance(&layout, &limits).is_none());
    let answering = Limits {
        silent: &[],
        ..limits
    };
    let (moving, _) = advance(&layout, &answering).unwrap();
    let short = apply(&moving, &Change::SetStanding { node, standing }).unwrap();
    let (_, moves) = advance(&short, &limits).unwrap();
    assert_eq!(moves.iter().filter(|it| it.partition.0 < P).count(), 2);
}

#[test]
fn ids_and_names_stay_as_they_are_for_ever() {
    let id = chunk_id([0xff; 16], ClassName::parse("REDUCED_REDUNDANCY"));
    assert_eq!(
        u128::from_be_bytes(id),
        0xffff_ffff_ffff_ffff_ffff_9c3e_51a7_d4b9
    );
    assert_eq!(ClassName::parse("STANDARD"), None);
    assert!(postcard::from_bytes::<ClassName>(&[12]).is_err());
}

proptest! {
    #[test]
    fn a_chunk_is_in_a_partition_of_the_class_that_it_was_drawn_for(random: [u8; 16]) {
        let before = layout();
        let one = apply(&before, &set(REDUCED, Some(1), &[])).unwrap();
        let two = apply(&one, &set(ONE_ZONE, Some(1), &[])).unwrap();
        let place = |layout: &Layout, id| layout.chunk_placement().partition_of(id);
        let marked = chunk_id(random, Some(REDUCED));
        // The id selects the right class even if its random bytes already carry a class's mark.
        for random in [random, marked] {
            for class in [None, Some(REDUCED), Some(ONE_ZONE)] {
                let partition = place(&two, chunk_id(random, class));
                prop_assert!(two.row(partition).is_some());
                prop_assert_eq!(two.class_of(partition).map(|it| it.name), class);
            }
        }
        prop_assert_eq!(place(&one, marked), place(&two, marked));
        prop_assert_eq!(place(&before, marked), placement::partition_of_chunk(marked, P));
    }
}
