//! Tests how partitions move when disks are full, absent or stalled. `ringfort_protocol_tests::space` tries many more cases.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::super::*;
use crate::id::ClusterId;
use crate::id::NodeId;
use crate::layout::{DiskStanding, Row};
use crate::level::Level;
use crate::plan::preview_in;
use crate::quorum::Replica;
use crate::space::{DiskReport, DiskSpace, Space};
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::{format, vec};

const LIMITS: Limits<'static> = Limits {
    joint_max: 1_000,
    balances: true,
    lost: &[],
    silent: &[],
};
const RESERVE: u64 = 1_000;
const ROOMY: u64 = 1_000_000;

/// Nodes with one disk each. Their ids are their indexes.
fn cluster(nodes: u128) -> Layout {
    let node = |number| NodeSpec {
        id: NodeId::from_u128(number),
        name: format!("n{number}"),
        address: format!("a:{number}"),
        zone: "z".into(),
        disks: vec![DiskSpec {
            id: DiskId::from_u128(number),
            capacity_bytes: ROOMY,
        }],
    };
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: 3,
        control: vec![NodeId::from_u128(1)],
        nodes: (0..nodes).map(node).collect(),
    };
    first_layout(&topology, 40).unwrap()
}

/// Returns obstacles in which disk n has `free[n]` free bytes, and every partition takes 100 bytes.
fn with_free(layout: &Layout, free: &[u64]) -> Obstacles {
    let sizes = (0..layout.partition_count()).map(|it| (PartitionId(it), 100));
    let report = |free_bytes| DiskReport {
        space: DiskSpace {
            free_bytes,
            garbage_bytes: 0,
            reserve_bytes: RESERVE,
        },
        live_bytes: Some(0),
        partition_bytes: Some(sizes.clone().collect()),
    };
    let disks = layout.disks.iter().zip(free);
    let reports = disks.map(|(disk, free)| (disk.id, report(*free))).collect();
    Obstacles {
        space: Space::new(layout, &reports),
        ..Obstacles::default()
    }
}

fn moves_to(layout: &Layout, obstacles: &Obstacles, disk: u128) -> usize {
    let moves = advance_around(layout, &LIMITS, obstacles).map_or(Vec::new(), |it| it.1);
    let to = DiskId::from_u128(disk);
    moves.iter().filter(|it| it.to == to).count()
}

/// The obstacles after a minute in which nothing was copied.
fn after_a_minute(layout: &Layout, mut obstacles: Obstacles) -> Obstacles {
    let counters = layout.nodes.iter().map(|node| (node.id, 0)).collect();
    let reports = CopyReports {
        synced: &BTreeSet::new(),
        counters: &counters,
    };
    let mut progress = MoveProgress::default();
    for now_ms in [0, 60_000] {
        obstacles.failed_moves = progress.observe(now_ms, layout, reports, &obstacles);
    }
    obstacles
}

#[test]
fn only_a_repair_or_drain_with_no_other_place_uses_the_reserve() {
    let free = [ROOMY, ROOMY, RESERVE - 1, ROOMY, ROOMY];
    let (mut four, mut five, mut drained) = (cluster(4), cluster(5), cluster(4));
    four.disks[0].standing = DiskStanding::Out;
    five.disks[0].standing = DiskStanding::Out;
    drained.disks[0].capacity_bytes = 0;
    // Repairs may use 499 bytes of disk 2. Each move sets 212 bytes aside, so two moves start.
    assert_eq!(moves_to(&four, &with_free(&four, &free), 2), 2);
    assert_eq!(moves_to(&five, &with_free(&five, &free), 2), 0);
    assert_eq!(moves_to(&drained, &with_free(&drained, &free), 2), 2);
    drained.disks[0].capacity_bytes = 1;
    assert_eq!(moves_to(&drained, &with_free(&drained, &free), 2), 0);
}

#[test]
fn moves_to_a_full_disk_give_way_and_go_elsewhere() {
    let mut layout = cluster(5);
    layout.disks[0].standing = DiskStanding::Out;
    let (stuck, _) = advance(&layout, &LIMITS).unwrap();
    let free = [0, ROOMY, 0, ROOMY, ROOMY];
    let obstacles = after_a_minute(&stuck, with_free(&stuck, &free));
    let back = give_way(&stuck, &LIMITS, &obstacles).unwrap();
    for (row, before) in back.rows.iter().zip(&layout.rows) {
        assert_eq!(row.members, before.members);
    }
    let obstacles = with_free(&back, &free);
    let (next, moves) = advance_around(&back, &LIMITS, &obstacles).unwrap();
    assert!(moves.iter().all(|it| it.to != DiskId::from_u128(2)));
    let mut members = next.rows.iter().flat_map(Row::wanted);
    assert!(members.all(|it| it.disk != 0));
}

#[test]
fn a_stuck_move_keeps_its_new_member_while_the_old_ones_are_too_few() {
    let mut layout = cluster(4);
    layout.disks[0].standing = DiskStanding::Out;
    let (moving, _) = advance(&layout, &LIMITS).unwrap();
    let obstacles = after_a_minute(&moving, Obstacles::default());
    let limits = Limits {
        silent: &[1, 2].map(NodeId::from_u128),
        ..LIMITS
    };
    assert_eq!(give_way(&moving, &limits, &obstacles), None);
}

#[test]
fn another_disk_takes_over_if_a_disk_cannot_copy_its_lost_partition_again() {
    let layout = cluster(4);
    let member = layout.rows[0].wanted()[0];
    let replica = Replica {
        disk: layout.disks[usize::from(member.disk)].id,
        joined: member.joined,
    };
    let limits = Limits {
        lost: &[(PartitionId(0), replica)],
        balances: false,
        ..LIMITS
    };
    let (moving, moves) = advance(&layout, &limits).unwrap();
    assert_eq!(moves[0].to, replica.disk);
    let obstacles = after_a_minute(&moving, Obstacles::default());
    let back = give_way(&moving, &limits, &obstacles).unwrap();
    let (_, moves) = advance_around(&back, &limits, &obstacles).unwrap();
    assert_ne!(moves[0].to, replica.disk);
}

fn coded(nodes: u128) -> Layout {
    let mut layout = cluster(nodes);
    layout.level = Level::NEWEST;
    layout.with_first_code("4+2".parse().unwrap()).unwrap()
}

#[test]
fn the_rows_of_an_overdue_disk_move_and_its_fragments_wait() {
    let layout = coded(6);
    let obstacles = Obstacles {
        overdue: BTreeSet::from([DiskId::from_u128(0)]),
        ..Obstacles::default()
    };
    let (next, _) = advance_around(&layout, &LIMITS, &obstacles).unwrap();
    let (rows, pool) = next.rows.split_at(40);
    assert!(rows.iter().flat_map(Row::wanted).all(|it| it.disk != 0));
    assert_eq!(pool, &layout.rows[40..]);
    let healed = settle(&next, |_| true).unwrap();
    assert_eq!(advance_around(&healed, &LIMITS, &obstacles), None);
}

#[test]
fn an_estimate_puts_the_bytes_of_a_coded_store_into_its_pool() {
    let layout = coded(6);
    let pool = u64::from(layout.pools[0].partitions);
    let report = DiskReport {
        live_bytes: Some(pool * 500),
        ..DiskReport::default()
    };
    let reports: BTreeMap<_, _> = (layout.disks.iter())
        .map(|it| (it.id, report.clone()))
        .collect();
    let space = Space::new(&layout, &reports);
    assert_eq!([0, 40].map(|it| space.bytes_of(PartitionId(it))), [0, 500]);
}

/// If nodes do not report the sizes of partitions, these are estimated. On nearly full disks, the small
/// metadata partitions must be repaired even though the large erasure-coded ones would not fit.
#[test]
fn the_rows_of_a_full_coded_store_heal_without_exact_sizes() {
    let mut layout = coded(6);
    layout.disks[0].standing = DiskStanding::Out;
    let report = DiskReport {
        space: DiskSpace {
            free_bytes: RESERVE - 1,
            garbage_bytes: 0,
            reserve_bytes: RESERVE,
        },
        live_bytes: Some(u64::from(layout.pools[0].partitions) * ROOMY),
        partition_bytes: None,
    };
    let reports = layout.disks.iter().map(|it| (it.id, report.clone()));
    let obstacles = Obstacles {
        space: Space::new(&layout, &reports.collect()),
        ..Obstacles::default()
    };
    while let Some((next, _)) = advance_around(&layout, &LIMITS, &obstacles) {
        layout = settle(&next, |_| true).unwrap();
    }
    let mut members = layout.rows[..40].iter().flat_map(Row::wanted);
    assert!(members.all(|it| it.disk != 0));
}

#[test]
fn a_preview_says_what_has_no_room() {
    let before = cluster(4);
    let mut drained = before.clone();
    drained.disks[0].capacity_bytes = 0;
    let plan = |free| {
        let space = with_free(&before, &[0, free, ROOMY, ROOMY]).space;
        let plan = preview_in(&before, &drained, &space);
        let lacking = plan.disks[1].bytes_without_room;
        (plan.replicas, plan.replicas_without_room, lacking)
    };
    assert_eq!(plan(ROOMY), (30, 0, 0));
    assert_eq!(plan(RESERVE + 450), (29, 1, 550));
}
