//! Tests the effect, the validation and the encoding of layout changes.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::assign::{Limits, advance, advance_around, first_layout, settle};
use crate::capacity::{self, MemberState};
use crate::id::{ClusterId, Era};
use crate::layout::Member;
use crate::recover::{Loss, recover};
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::string::ToString;
use alloc::vec;

fn node(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

fn disk(number: u128) -> DiskId {
    DiskId::from_u128(number)
}

/// Builds a layout of nodes 1 to 4, in zones z1 to z4. Each node has one disk, with the ids 10, 20, 30 and 40. The first three
/// disks have weight 100 and hold all partitions.
fn layout() -> Layout {
    let nodes = (1..=4)
        .map(|number| NodeSpec {
            id: node(number),
            name: format!("n{number}"),
            address: format!("127.0.0.1:{number}"),
            zone: format!("z{number}"),
            disks: vec![DiskSpec {
                id: disk(number * 10),
                capacity_bytes: if number < 4 { 100 } else { 0 },
            }],
        })
        .collect();
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: 3,
        nodes,
        control: vec![node(1), node(2), node(3)],
    };
    first_layout(&topology, 8).unwrap()
}

fn refusal(layout: &Layout, change: &LayoutChange) -> alloc::string::String {
    apply(layout, change).unwrap_err().to_string()
}

fn weights(layout: &Layout) -> Vec<(u64, u64)> {
    let disks = layout.disks.iter();
    disks
        .map(|disk| (disk.capacity_bytes, disk.capacity_before_bytes))
        .collect()
}

#[test]
fn several_changes_are_one_version_and_remember_the_weights_before() {
    let layout = layout();
    let change = LayoutChange::Apply(vec![
        Change::SetWeight {
            disk: disk(40),
            bytes: 200,
        },
        Change::Drain(Drained::Node(node(1))),
        Change::SetZone {
            node: node(2),
            zone: "attic".to_string(),
        },
    ]);
    let next = apply(&layout, &change).unwrap();
    assert_eq!(next.version, 2);
    assert_eq!(weights(&next), [(0, 100), (100, 100), (100, 100), (200, 0)]);
    assert_eq!(next.nodes[1].zone, "attic");
    // A pause changes no weight. So it must not overwrite the saved weights that a later abort would restore.
    let paused = apply(&next, &LayoutChange::Pause).unwrap();
    assert_eq!(weights(&paused), weights(&next));
    let resumed = apply(&paused, &LayoutChange::Resume).unwrap();
    let limits = Limits {
        joint_max: 100,
        balances: true,
        lost: &[],
        silent: &[],
    };
    let (joint, _) = advance(&resumed, &limits).unwrap();
    let aborted = apply(&joint, &LayoutChange::Abort).unwrap();
    assert_eq!(
        weights(&aborted),
        [(100, 100), (100, 100), (100, 100), (0, 0)]
    );
    assert!(aborted.is_balancing_paused);
    assert!(aborted.rows.iter().all(|row| !row.is_joint()));
    assert_eq!(aborted.version, joint.version + 1);
    // A second abort changes nothing. In particular, it does not undo the first.
    let wrapped = LayoutChange::Apply(vec![Change::Abort]);
    assert_eq!(apply(&joint, &wrapped).unwrap(), aborted);
    assert!(refusal(&aborted, &wrapped).contains(UNCHANGED));
    // If one change of a group fails, none is applied.
    let half = LayoutChange::Apply(vec![
        Change::Pause,
        Change::SetZone {
            node: node(9),
            zone: "x".to_string(),
        },
    ]);
    assert_eq!(
        refusal(&layout, &half),
        format!("no node has the id {}", node(9))
    );
}

#[test]
fn the_feature_level_rises_by_a_change_and_never_goes_down() {
    let layout = Layout {
        level: Level::FIRST,
        ..layout()
    };
    let to = |level| LayoutChange::Apply(vec![Change::Pause, Change::SetLevel(level)]);
    let raised = apply(&layout, &to(Level(1))).unwrap();
    assert_eq!((raised.version, raised.level), (2, Level(1)));
    assert_eq!(level_of(&to(Level(1))), Some(Level(1)));
    assert_eq!(level_of(&LayoutChange::Pause), None);
    assert!(refusal(&raised, &to(Level::FIRST)).contains("cannot be lowered"));
    let above = Level(Level::NEWEST.0 + 1);
    assert!(refusal(&layout, &to(above)).contains("needs a newer release"));
    assert!(refusal(&raised, &to(Level(1))).contains(UNCHANGED));
    // Other changes keep the feature level.
    let resumed = apply(&raised, &LayoutChange::Resume).unwrap();
    assert_eq!(resumed.level, Level(1));
}

#[test]
fn a_node_that_is_out_is_drained_only_if_its_partitions_can_leave() {
    let mut layout = layout();
    layout.nodes[0].standing = NodeStanding::Out;
    let drain = Change::Drain(Drained::Node(node(1)));
    let weigh = |id, bytes| Change::SetWeight {
        disk: disk(id),
        bytes,
    };
    for change in [drain.clone(), weigh(10, 0)] {
        assert!(refusal(&layout, &Change::Apply(vec![change])).contains("need 3 disks"));
    }
    let replace = Change::Apply(vec![weigh(40, 100), drain]);
    apply(&layout, &replace).unwrap();
    layout.nodes[1].standing = NodeStanding::Out;
    assert!(refusal(&layout, &replace).contains("cannot be drained"));
}

#[test]
fn refusals_say_what_to_do() {
    let layout = layout();
    let refused = |change: LayoutChange, says: &str| {
        let sentence = refusal(&layout, &change);
        assert!(sentence.contains(says), "{sentence}");
    };
    refused(
        LayoutChange::Drain(Drained::Disk(disk(10))),
        "3 replicas need 3 disks with a weight, but only 2 would be left",
    );
    refused(LayoutChange::SetReplicas(5), "5 replicas need 5 disks");
    refused(LayoutChange::SetReplicas(2), "1, 3 or 5");
    refused(LayoutChange::Resume, UNCHANGED);
    refused(
        LayoutChange::RemoveNode { node: node(1) },
        "n1 is in the control set",
    );
    refused(LayoutChange::RemoveNode { node: node(9) }, "no node");
    refused(
        LayoutChange::RemoveDisk { disk: disk(20) },
        "still holds 8 partitions",
    );
    refused(
        LayoutChange::DiskOut { disk: disk(99) },
        "no disk has the id",
    );
    refused(
        LayoutChange::SetControl {
            nodes: vec![node(1), node(1), node(2)],
        },
        "distinct",
    );
    refused(
        LayoutChange::SetControl {
            nodes: vec![node(9)],
        },
        "no node",
    );
    refused(LayoutChange::Apply(Vec::new()), "nothing was changed");
    let zone = "\n".to_string();
    refused(
        LayoutChange::SetZone {
            node: node(1),
            zone,
        },
        "the name of a zone",
    );
    // A lost disk is recorded even if that leaves too few disks.
    let out = apply(&layout, &LayoutChange::DiskOut { disk: disk(10) }).unwrap();
    assert_eq!(out.weight_bytes(&out.disks[0]), 0);
    let again = LayoutChange::SetWeight {
        disk: disk(10),
        bytes: 5,
    };
    assert!(refusal(&out, &again).contains("bring it back in first"));
    let removed = apply(&layout, &LayoutChange::RemoveNode { node: node(4) }).unwrap();
    assert_eq!((removed.nodes.len(), removed.version), (3, 2));
}

/// With two of three disks out, a partition could not move, even if all three still work.
#[test]
fn a_disk_that_others_cannot_do_without_is_not_put_out() {
    let layout = layout();
    let out = |number| LayoutChange::DiskOut { disk: disk(number) };
    let one = apply(&layout, &out(10)).unwrap();
    let sentence = refusal(&one, &out(20));
    assert!(sentence.contains("too few others hold"), "{sentence}");
    assert!(refusal(&one, &out(10)).contains(UNCHANGED));
    // Marking both disks out in one change is refused too.
    let both = LayoutChange::Apply(vec![
        Change::DiskOut { disk: disk(10) },
        Change::DiskOut { disk: disk(20) },
    ]);
    assert!(refusal(&layout, &both).contains("too few others"));
    // A disk that holds nothing can be marked out.
    assert!(apply(&one, &out(40)).is_ok());
}

#[test]
fn a_control_set_changes_by_way_of_both() {
    let layout = layout();
    let change = LayoutChange::SetControl {
        nodes: vec![node(4), node(2), node(3)],
    };
    let next = apply(&layout, &change).unwrap();
    let ids = |numbers: [u128; 3]| numbers.map(node).to_vec();
    assert_eq!(next.control_ids(), (ids([2, 3, 4]), ids([1, 2, 3])));
    assert_eq!(next.control_epoch, Epoch(2));
    let one = LayoutChange::SetControl {
        nodes: vec![node(2)],
    };
    assert!(refusal(&next, &one).contains("already being changed"));
    assert!(refusal(&next, &change).contains(UNCHANGED));
    // A node of the previous control set still votes, so it cannot be removed.
    let remove = LayoutChange::RemoveNode { node: node(1) };
    assert!(refusal(&next, &remove).contains("in a separate change"));
    let mut out = layout;
    out.nodes[3].standing = NodeStanding::Out;
    assert!(refusal(&out, &change).contains("n4 is out"));
}

/// Different software releases exchange encoded changes, so each variant must keep its number.
#[test]
fn changes_have_their_bytes() {
    let first_byte = |change: &LayoutChange| postcard::to_vec(change).unwrap()[0];
    let (node, disk) = (node(1), disk(1));
    let zone = "z".to_string();
    let standing = NodeStanding::Out;
    let all = [
        LayoutChange::SetWeight { disk, bytes: 1 },
        LayoutChange::Drain(Drained::Node(node)),
        LayoutChange::SetZone { node, zone },
        LayoutChange::SetStanding { node, standing },
        LayoutChange::DiskOut { disk },
        LayoutChange::RemoveNode { node },
        LayoutChange::RemoveDisk { disk },
        LayoutChange::SetReplicas(3),
        LayoutChange::Pause,
        LayoutChange::Resume,
        LayoutChange::Abort,
        LayoutChange::SetControl { nodes: vec![node] },
        LayoutChange::Apply(vec![Change::Pause, Change::Resume]),
        LayoutChange::SetLevel(Level(1)),
        LayoutChange::SetClass {
            name: ClassName::parse("SNOW").unwrap(),
            rule: ClassRule::default(),
        },
    ];
    for (number, change) in all.iter().enumerate() {
        assert_eq!(usize::from(first_byte(change)), number);
        let bytes = postcard::to_vec(change).unwrap();
        assert_eq!(
            postcard::from_bytes::<LayoutChange>(&bytes).unwrap(),
            *change
        );
    }
    assert_eq!(postcard::to_vec(&all[12]).unwrap(), [12, 2, 8, 9]);
    // An `Apply` inside an `Apply` fails to decode, however deep the nesting.
    let nested: Vec<u8> = core::iter::repeat_n([12_u8, 1], 100_000)
        .flatten()
        .collect();
    assert!(postcard::from_bytes::<LayoutChange>(&nested).is_err());
}

#[test]
fn certificates_are_revoked_by_name_and_by_removal() {
    let layout = layout();
    let remove = LayoutChange::RemoveNode { node: node(4) };
    let revoke = |number| LayoutChange::Revoke(node(number));
    assert!(refusal(&layout, &revoke(1)).contains("--remove"));
    let mut layout = apply(&apply(&layout, &revoke(9)).unwrap(), &remove).unwrap();
    assert_eq!(layout.revoked, [node(4), node(9)].into());
    assert_eq!(refusal(&layout, &revoke(9)), UNCHANGED);
    for is_paused in [false, true] {
        layout.is_balancing_paused = is_paused;
        let bytes = postcard::to_vec(&(&layout, 7_u8)).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok((layout.clone(), 7_u8)));
    }
}

const ALL: Limits<'static> = Limits {
    joint_max: 100,
    balances: true,
    lost: &[],
    silent: &[],
};
const BACK: LayoutChange = LayoutChange::DiskIn {
    disk: DiskId::from_u128(10),
};

/// Returns a layout in which disk 10 is out, and disk 40 can take its partitions.
fn with_a_disk_out() -> Layout {
    let mut layout = layout();
    layout.disks[3] = DiskEntry::new(disk(40), 3, 100);
    apply(&layout, &LayoutChange::DiskOut { disk: disk(10) }).unwrap()
}

#[test]
fn a_return_changes_only_standing_and_weight() {
    let mut out = with_a_disk_out();
    out.disks[0].size_bytes = 500;
    // The disk was once found to be an old copy. Its replicas from that time must stay barred.
    out.disks[0].given_up = Epoch(1);
    let mut expected = out.clone();
    expected.version += 1;
    expected.disks[0].standing = DiskStanding::In;
    assert_eq!(apply(&out, &BACK).unwrap(), expected);
    assert_eq!(readmit::returning(&out, &expected), [disk(10)]);
    assert_eq!(refusal(&expected, &BACK), UNCHANGED);

    out.disks[0].capacity_bytes = 0;
    assert_eq!(weights(&apply(&out, &BACK).unwrap())[0], (500, 0));
}

#[test]
fn a_returned_disk_joins_anew_where_its_membership_has_ended() {
    for moved in [0, 7, 8] {
        let mut layout = with_a_disk_out();
        let limits = Limits {
            joint_max: moved,
            ..ALL
        };
        if let Some((joint, _)) = advance(&layout, &limits) {
            layout = settle(&joint, |_| true).unwrap();
        }
        let back = apply(&layout, &BACK).unwrap();
        assert_eq!(back.rows, layout.rows);

        let (next, _) = advance(&back, &ALL).unwrap();
        let mut held = 0;
        for (number, row) in next.rows.iter().enumerate() {
            for own in row.wanted().iter().filter(|it| it.disk == 0) {
                assert_eq!(own.joined.0 > back.version, number < moved);
                held += 1;
            }
        }
        assert_eq!(held, 6, "its share");
    }
}

#[test]
fn a_disk_that_a_recovery_gave_up_cannot_return() {
    let loss = Loss {
        disks: [disk(10)].into(),
        ..Loss::default()
    };
    let recovered = recover(&with_a_disk_out(), Era(1), &loss, None).unwrap();
    assert!(refusal(&recovered.layout, &BACK).contains("may hold the last copy"));
}

#[test]
fn the_return_of_one_disk_lets_another_go_out() {
    let mut out = with_a_disk_out();
    out.disks[3].standing = DiskStanding::Out;
    let second = LayoutChange::DiskOut { disk: disk(20) };
    assert!(refusal(&out, &second).contains("too few others hold"));
    apply(&apply(&out, &BACK).unwrap(), &second).unwrap();
}

#[test]
fn a_disk_that_is_out_but_serves_keeps_partitions_available_and_adds_no_margin() {
    let without = |dead: &[u16]| {
        let state_of = |_, member: &Member| match dead.contains(&member.disk) {
            true => MemberState::Down,
            false => MemberState::Complete,
        };
        let found = capacity::with_members(&with_a_disk_out(), state_of).remove(0);
        (found.unreadable.len(), found.tolerance.disks)
    };
    assert_eq!(without(&[]), (0, 0));
    assert_eq!(without(&[1]), (0, 0));
    assert_eq!(without(&[0, 1]), (8, 0));
}

#[test]
fn an_abort_keeps_the_rebuild_of_an_overdue_disk() {
    let layout = apply(&with_a_disk_out(), &BACK).unwrap();
    let obstacles = Obstacles::of_overdue([disk(10)].into());
    let (rebuilding, moves) = advance_around(&layout, &ALL, &obstacles).unwrap();
    assert_eq!(moves.len(), 8);

    let abort = LayoutChange::Apply(vec![Change::Abort]);
    assert_eq!(
        apply_around(&rebuilding, &abort, &obstacles).unwrap().rows,
        rebuilding.rows
    );
    // Once the disk answers again, these moves repair nothing.
    let aborted = apply(&rebuilding, &abort).unwrap();
    assert!(aborted.rows.iter().all(|row| !row.is_joint()));
}
