//! Tests that partitions use few distinct combinations of disks. The cluster has 12 nodes with 8 disks each, so without a limit a
//! disk could have partitions in common with 88 others.

use super::*;

/// Builds a cluster of 12 nodes with 8 disks each, in which only the first `weighted` nodes hold partitions.
fn cluster(weighted: usize) -> Layout {
    let nodes = "a:1,1,1,1,1,1,1,1 ".repeat(weighted) + &"a:0,0,0,0,0,0,0,0 ".repeat(12 - weighted);
    first(3, &nodes, 4_096)
}

fn grow(mut layout: Layout, nodes: u16) -> (Layout, Vec<Move>) {
    for disk in layout.disks.iter_mut().filter(|disk| disk.node < nodes) {
        disk.capacity_bytes = 1;
    }
    carry_out(
        &layout,
        &Limits {
            joint_max: 512,
            ..ALL
        },
    )
}

#[track_caller]
fn check(layout: &Layout, mean_partners: core::ops::RangeInclusive<usize>) {
    let mut pairs = BTreeSet::new();
    for members in layout.rows.iter().map(Row::wanted) {
        for one in members {
            pairs.extend(members.iter().map(|other| (one.disk, other.disk)));
        }
    }
    let loads = loads(layout);
    let mean = pairs.len() / loads.len() - 1;
    assert!(mean_partners.contains(&mean), "{mean} partners");
    let fair = 3 * 4_096 / loads.len();
    assert!(
        loads.values().all(|load| load.abs_diff(fair) <= 3),
        "{loads:?}"
    );
    assert_eq!(spread(layout).0, 3);
}

#[test]
fn a_first_layout_gives_each_disk_a_few_partners() {
    check(&cluster(12), 6..=8);
    check(&cluster(11), 6..=11);
}

#[test]
fn growth_keeps_partners_few_and_moves_little_more_than_it_must() {
    let (at_once, moves) = grow(cluster(3), 12);
    check(&at_once, 6..=20);
    assert!(moves.len() <= 72 * 128 * 103 / 100, "{} moves", moves.len());
    let one_by_one = (4..=12).fold(cluster(3), |layout, nodes| grow(layout, nodes).0);
    check(&one_by_one, 6..=22);
}

#[test]
fn a_replaced_disk_takes_back_what_its_loss_has_scattered() {
    let mut layout = cluster(12);
    for disk in (0..96).step_by(9) {
        layout.disks[disk].capacity_bytes = 0;
        layout = grow(carry_out(&layout, &ALL).0, 12).0;
    }
    check(&layout, 6..=16);
}

#[test]
fn a_balanced_layout_with_many_sets_does_not_move() {
    let mut layout = cluster(12);
    for (number, row) in (0_u16..).zip(&mut layout.rows) {
        let member = |third: u16| Member {
            disk: 32 * third + (number + number / 32 * third) % 32,
            joined: Epoch(1),
        };
        row.members = Members::Stable((0..3).map(member).collect());
    }
    check(&layout, 50..=64);
    assert!(advance(&layout, &ALL).is_none());
}
