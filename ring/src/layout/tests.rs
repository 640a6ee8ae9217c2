//! Tests of the layout's invariants, quorum rules and bytes.

use super::*;
use alloc::string::ToString;
use alloc::vec;

fn member(disk: u16, joined: u64) -> Member {
    Member {
        disk,
        joined: Epoch(joined),
    }
}

fn layout() -> Layout {
    let node = |id: u128| {
        let address = "127.0.0.1:7000".to_string();
        NodeEntry::new(
            NodeId::from_u128(id),
            id.to_string(),
            address,
            "z".to_string(),
        )
    };
    let disk = |id: u128, node| DiskEntry::new(DiskId::from_u128(id), node, 1);
    Layout {
        version: 4,
        control: vec![0, 1, 2],
        nodes: vec![node(1), node(2), node(3)],
        disks: vec![disk(10, 0), disk(20, 1), disk(30, 2), disk(31, 2)],
        rows: vec![
            Row {
                epoch: Epoch(1),
                members: Members::Stable(vec![member(0, 1), member(1, 1), member(2, 1)]),
            },
            Row {
                epoch: Epoch(4),
                members: Members::Joint {
                    old: vec![member(0, 1), member(1, 1), member(2, 1)],
                    new: vec![member(0, 1), member(1, 1), member(3, 4)],
                },
            },
        ],
        ..Layout::new(ClusterId::from_u128(1), 3)
    }
}

#[test]
fn a_row_gives_the_rule_of_its_members_identities() {
    let layout = layout();
    assert_eq!(layout.check(), Ok(()));
    assert_eq!(layout.partition_count(), 2);
    let replica = |disk, joined| Replica {
        disk: DiskId::from_u128(disk),
        joined: Epoch(joined),
    };
    let old = vec![replica(10, 1), replica(20, 1), replica(30, 1)];
    let new = vec![replica(10, 1), replica(20, 1), replica(31, 4)];
    assert_eq!(
        layout.rule(PartitionId(0)),
        Some(QuorumRule::stable(old.clone()))
    );
    assert_eq!(
        layout.rule(PartitionId(1)),
        Some(QuorumRule::joint(old, new))
    );
    assert_eq!(layout.rule(PartitionId(2)), None);
    let node = layout.node_of(DiskId::from_u128(31));
    assert_eq!(node.map(|node| node.id), Some(NodeId::from_u128(3)));
    assert_eq!(layout.node_of(DiskId::from_u128(99)), None);
}

/// Layouts come from the network and from disk, so each broken invariant must return an error and not panic.
#[test]
fn every_broken_invariant_is_refused() {
    type Breakage = (&'static str, fn(&mut Layout));
    let breakages: [Breakage; 22] = [
        ("no nodes", |l| l.nodes.clear()),
        ("no disks", |l| l.disks.clear()),
        ("no rows", |l| l.rows.clear()),
        ("a node twice", |l| l.nodes[1].id = l.nodes[0].id),
        ("a disk twice", |l| l.disks[1].id = l.disks[0].id),
        ("a disk of no node", |l| l.disks[0].node = 3),
        ("no control set", |l| l.control.clear()),
        ("an even control set", |l| l.control = vec![0, 1]),
        ("a control node twice", |l| l.control = vec![0, 1, 1]),
        ("an unknown control node", |l| l.control = vec![0, 1, 9]),
        ("an even control set before", |l| {
            l.control_before = vec![0, 1]
        }),
        ("an unknown control node before", |l| {
            l.control_before = vec![9]
        }),
        ("a control epoch ahead", |l| l.control_epoch = Epoch(5)),
        ("version 0", |l| {
            l.version = 0;
            l.control_epoch = Epoch(0);
        }),
        ("two replicas", |l| l.replicas = 2),
        ("a level of a later release", |l| {
            l.level = Level(Level::NEWEST.0 + 1);
        }),
        ("a row ahead", |l| l.rows[0].epoch = Epoch(5)),
        ("an empty row", |l| {
            l.rows[0].members = Members::Stable(vec![])
        }),
        ("a member twice", |l| {
            l.rows[0].members = Members::Stable(vec![member(0, 1), member(0, 1)]);
        }),
        ("too many members", |l| {
            l.rows[0].members = Members::Stable(vec![member(0, 1); 6]);
        }),
        ("an unknown disk", |l| {
            l.rows[0].members = Members::Stable(vec![member(4, 1)]);
        }),
        ("a member from after its row", |l| {
            l.rows[0].members = Members::Stable(vec![member(0, 2)]);
        }),
    ];
    for (what, breakage) in breakages {
        let mut broken = layout();
        breakage(&mut broken);
        assert!(broken.check().is_err(), "{what}");
    }
}

#[test]
fn a_disk_can_be_lost_only_while_others_are_a_majority() {
    let mut layout = layout();
    let can_lose = |layout: &Layout, disk| layout.can_lose(DiskId::from_u128(disk));
    assert!(can_lose(&layout, 10) && can_lose(&layout, 31));
    layout.disks[1].standing = DiskStanding::Out;
    // Disk 10 is one of only two voters left. The disk that is joining the second partition does not count as a voter yet.
    assert!(!can_lose(&layout, 10));
    assert!(can_lose(&layout, 31));
    layout.disks[1].standing = DiskStanding::In;
    layout.nodes[2].standing = NodeStanding::Out;
    assert!(!can_lose(&layout, 10));
}

#[test]
fn who_does_not_take_part_has_no_weight() {
    let mut layout = layout();
    let weights = |layout: &Layout| -> Vec<u64> {
        let disks = layout.disks.iter();
        disks.map(|disk| layout.weight_bytes(disk)).collect()
    };
    layout.nodes[0].standing = NodeStanding::Maintenance;
    assert_eq!(weights(&layout), [1, 1, 1, 1]);
    layout.nodes[2].standing = NodeStanding::Out;
    layout.disks[1].standing = DiskStanding::Out;
    assert_eq!(weights(&layout), [1, 0, 0, 0]);
}

#[test]
fn a_layout_reads_back_from_its_bytes() {
    let mut layout = layout();
    for level in [Level::FIRST, Level::NEWEST] {
        layout.level = level;
        let bytes = postcard::to_vec(&layout).unwrap_or_default();
        assert_eq!(postcard::from_bytes(&bytes), Ok(layout.clone()));
    }
}

/// Ringfort's first release must refuse a layout above feature level 0, because that release cannot read the cluster's data.
///
/// The first release knows nothing of levels, but does check that the number of replicas is 1, 3 or 5. So the level is stored in
/// the same byte as that number. Any level above 0 must make the byte invalid.
#[test]
fn the_first_release_reads_a_layout_at_level_0_and_no_other() {
    type Head = (ClusterId, Era, u64, u8);
    let n_of_the_first_release = |layout: &Layout| {
        let bytes = postcard::to_vec(layout).unwrap_or_default();
        postcard::take_from_bytes::<Head>(&bytes).map(|((.., replicas), _)| replicas)
    };
    let mut layout = layout();
    for replicas in [1, 3, 5] {
        layout.replicas = replicas;
        layout.level = Level::FIRST;
        assert_eq!(n_of_the_first_release(&layout), Ok(replicas));
        for level in 1..32 {
            layout.level = Level(level);
            let read = n_of_the_first_release(&layout);
            assert!(read.is_ok_and(|read| !matches!(read, 1 | 3 | 5)));
        }
    }
}
