//! Tests how erasure-coded partitions move between disks.

use super::*;
use crate::layout::DiskStanding;
use proptest::prelude::*;

#[test]
fn one_more_disk_of_any_size_adds_capacity() {
    // Each case adds one disk, with the id `new` and the size `bytes`. `disks` lists how many disks each node has beforehand.
    //
    // `gain` is the largest possible increase in usable bytes. It assumes that a node may hold two fragments of a chunk, and a
    // disk one.
    for (disks, new, bytes, gain) in [
        (&[1; 6][..], 701, 1_000, 666),
        (&[1; 6], 701, 300, 200),
        (&[1; 6], 701, 100_000, 800),
        (&[1; 6], 102, 100_000, 800),
        (&[2; 3], 401, 500, 333),
        (&[4; 5], 601, 200, 133),
        (&[6], 107, 50_000, 800),
    ] {
        let mut layout = coded(disks, "4+2");
        let best = newest_pool(&layout).usable_bytes + gain;
        add_disk(&mut layout, new);
        let usable = newest_pool(&after(
            &layout,
            &Change::SetWeight {
                disk: disk(new),
                bytes,
            },
        ))
        .usable_bytes;
        assert!(
            usable * 100 >= best * 97,
            "{disks:?} + {bytes}: {usable} of {best}"
        );
    }
}

#[test]
fn a_lost_fragment_waits_for_a_disk_that_keeps_fragments_apart() {
    let mut layout = after(
        &coded(&[2, 3, 3], "4+2"),
        &Change::DiskOut { disk: disk(101) },
    );
    assert!(!layout.has_room_for(&layout.pools[0]));
    assert_eq!(newest_pool(&layout).tolerance.disks, 1);
    add_disk(&mut layout, 103);
    let replaced = after(
        &layout,
        &Change::SetWeight {
            disk: disk(103),
            bytes: DISK_BYTES,
        },
    );
    assert_eq!(newest_pool(&replaced).tolerance.nodes, 1);
}

#[test]
fn losses_count_k_and_not_a_majority() {
    let mut layout = coded(&[1; 8], "6+2");
    for number in [801, 701] {
        layout = after(&layout, &Change::DiskOut { disk: disk(number) });
    }
    assert_refused(
        &layout,
        &Change::DiskOut { disk: disk(601) },
        "too few others",
    );
    layout = after(&layout, &node_out(6));
    add_disk(&mut layout, 901);
    let waiting = after(
        &layout,
        &Change::SetWeight {
            disk: disk(901),
            bytes: DISK_BYTES,
        },
    );
    assert_eq!(waiting.row(FIRST), layout.row(FIRST));
}

#[test]
fn partitions_with_the_least_to_spare_are_rebuilt_first() {
    let mut layout = coded(&[1; 12], "4+2");
    for disk in &mut layout.disks[..2] {
        disk.standing = DiskStanding::Out;
    }
    let (next, _) = advance(
        &layout,
        &Limits {
            joint_max: 12,
            ..LIMITS
        },
    )
    .unwrap();
    let moving = next.rows[P as usize..].iter().filter(|row| row.is_joint());
    assert_eq!(
        moving
            .map(|row| row.deciders().iter().filter(|it| it.disk < 2).count())
            .min(),
        Some(2)
    );
}

#[test]
fn a_successor_cannot_reorder_slots_gather_fragments_or_change_a_pool() {
    let base = coded(&[3; 3], "4+2");
    let refusal = |change: &dyn Fn(&mut Layout)| {
        let mut next = Layout {
            version: base.version + 1,
            ..base.clone()
        };
        next.rows[P as usize].epoch = Epoch(next.version);
        change(&mut next);
        check_successor(&base, &next).unwrap_err().to_string()
    };
    let with = |members: Members| refusal(&|next| next.rows[P as usize].members = members.clone());
    let old = base.rows[P as usize].wanted().to_vec();
    let mut new = old.clone();
    new.swap(0, 1);
    assert!(with(Members::Stable(new.clone())).contains("keep their slots"));
    assert!(
        with(Members::Joint {
            old: old.clone(),
            new
        })
        .contains("malformed")
    );
    assert!(with(Members::Stable(old[1..].to_vec())).contains("members"));
    let elsewhere =
        (0..9).find(|disk| disk / 3 != old[0].disk / 3 && old.iter().all(|it| it.disk != *disk));
    let mut new = old.clone();
    new[0] = Member {
        disk: elsewhere.unwrap(),
        joined: Epoch(base.version + 1),
    };
    assert!(with(Members::Joint { old, new }).contains("too many fragments"));
    assert!(refusal(&|next| next.pools[0].code = "3+3".parse().unwrap()).contains("cannot change"));
    assert!(refusal(&|next| next.pools[0].state = PoolState::Closed).contains("retired"));
}

/// Applies an event to the disk that `pick` selects, or to its node. If the layout change is refused, the event is skipped.
fn disturb(layout: &mut Layout, kind: u8, pick: usize, bytes: u64) {
    let at = pick % layout.disks.len();
    let id = layout.disks[at].id;
    let node = layout.node_of(id).unwrap().id;
    let change = match kind {
        0 => Change::SetWeight { disk: id, bytes },
        1 => Change::Drain(Drained::Disk(id)),
        2 => Change::Drain(Drained::Node(node)),
        3 => Change::DiskOut { disk: id },
        4 => Change::SetStanding {
            node,
            standing: NodeStanding::Out,
        },
        5 => Change::SetStanding {
            node,
            standing: NodeStanding::In,
        },
        6 => Change::SetZone {
            node,
            zone: format!("z{}", bytes % 4),
        },
        7 => Change::Apply(vec![Change::Abort, Change::Resume]),
        8 if layout.can_lose(id) => {
            layout.disks[at].given_up = Epoch(layout.version);
            return;
        }
        _ => {
            let number = ((pick % 9 + 1) * 100 + layout.disks.len() + 10) as u128;
            add_disk(layout, number);
            Change::SetWeight {
                disk: disk(number),
                bytes,
            }
        }
    };
    if let Ok(next) = apply(layout, &change) {
        step(layout, next);
    }
}

proptest! {
    /// Applies random events, and checks every intermediate layout against the previous one. Disks must keep their positions in a
    /// partition, and fragments must stay spread over nodes and zones.
    #[test]
    fn after_any_events_the_moves_end_with_fragments_apart(
        disks in prop::collection::vec(1..4_u128, 1..8),
        zones in 1..5_u128,
        code: prop::sample::Index,
        events in prop::collection::vec((0..11_u8, 0..1_000_usize, 1..9_000_u64, 1..4_u32), 1..8),
    ) {
        let replicas = if disks.len() == 7 { 5 } else { 3 };
        let base = cluster(&[&[disks[0] + 2], &disks[1..]].concat(), zones, replicas);
        let mut codes = Code::all().filter(|code| code.width() <= 12).collect::<Vec<_>>();
        let first = code.index(codes.len());
        codes.rotate_left(first);
        let mut layout = codes.into_iter().find_map(|code| base.clone().with_first_code(code).ok()).unwrap();
        prop_assert!(newest_pool(&layout).tolerance.covers(layout.coding(&layout.pools[0]).required));
        for (kind, pick, bytes, settled) in events {
            disturb(&mut layout, kind, pick, bytes);
            if let Some((next, _)) = advance(&layout, &LIMITS) {
                step(&mut layout, next);
            }
            if let Some(next) = settle(&layout, |at| at.0 % settled == 0) {
                step(&mut layout, next);
            }
        }
        finish_moves(&mut layout);
        let (pool, found) = (&layout.pools[0], newest_pool(&layout));
        if layout.has_room_for(pool) && found.unreadable.is_empty() {
            prop_assert!(found.tolerance.covers(layout.coding(pool).required), "{:?}", found);
            prop_assert_eq!(found.tolerance.disks, pool.code.m());
            let mut members = layout.rows[P as usize..].iter().flat_map(|row| row.holders());
            prop_assert!(members.all(|it| layout.disks[usize::from(it.disk)].capacity_bytes > 0));
        }
    }
}
