//! Tests of how a recovery changes each kind of partition.

use super::*;
use crate::control::check_successor;
use crate::id::{ClusterId, DiskId};
use crate::layout::{DiskEntry, NodeEntry};
use crate::salvage::CopyState::{self, Damaged, Intact, Partial};
use alloc::collections::BTreeMap;
use alloc::vec;

fn id(number: u16) -> NodeId {
    NodeId::from_u128(u128::from(number))
}

fn disk(number: u16) -> DiskId {
    DiskId::from_u128(u128::from(number) + 100)
}

fn member(disk: u16) -> Member {
    Member {
        disk,
        joined: Epoch(1),
    }
}

fn stable(disks: &[u16]) -> Members {
    Members::Stable(disks.iter().map(|disk| member(*disk)).collect())
}

fn joint(old: &[u16], new: &[u16]) -> Members {
    let set = |disks: &[u16]| disks.iter().map(|disk| member(*disk)).collect();
    Members::Joint {
        old: set(old),
        new: set(new),
    }
}

/// Builds a layout of nodes 0 to 5, each with one disk of the same number. Nodes 0, 1 and 2 are the control set.
fn layout(rows: Vec<Members>) -> Layout {
    let node = |number: u16| {
        NodeEntry::new(
            id(number),
            format!("n{number}"),
            "a:1".to_string(),
            "".to_string(),
        )
    };
    Layout {
        version: 7,
        control: vec![0, 1, 2],
        is_balancing_paused: true,
        nodes: (0..6).map(node).collect(),
        disks: (0..6)
            .map(|number| DiskEntry::new(disk(number), number, 1 << 30))
            .collect(),
        rows: rows
            .into_iter()
            .map(|members| Row {
                epoch: Epoch(5),
                members,
            })
            .collect(),
        ..Layout::new(ClusterId::from_u128(1), 3)
    }
}

fn lost(nodes: &[u16]) -> Loss {
    Loss {
        nodes: nodes.iter().map(|node| id(*node)).collect(),
        ..Loss::default()
    }
}

fn check(members: Members, lost_nodes: &[u16], fate: Fate, after: &Members) {
    let layout = layout(vec![members]);
    let recovery = recover(&layout, Era(1), &lost(lost_nodes), None).unwrap();
    assert_eq!(recovery.fates, [fate]);
    assert_eq!(&recovery.layout.rows[0].members, after);
    let is_touched = fate != Fate::Untouched;
    assert_eq!(is_recovered(Era(1), &recovery.layout.rows[0]), is_touched);
}

#[test]
fn a_row_with_a_majority_stays_and_any_other_goes_on_with_whom_is_left() {
    let three = || stable(&[0, 1, 2]);
    check(three(), &[0], Fate::Untouched, &three());
    check(three(), &[0, 1], Fate::Survivors(1), &stable(&[2]));
    let five = || stable(&[0, 1, 2, 3, 4]);
    check(five(), &[0, 1], Fate::Untouched, &five());
    check(five(), &[0, 1, 2], Fate::Survivors(2), &stable(&[3, 4]));
    check(stable(&[0]), &[1], Fate::Untouched, &stable(&[0]));
}

#[test]
fn a_row_that_moves_keeps_what_either_set_has() {
    let moving = || joint(&[0, 1, 2], &[0, 1, 3]);
    check(moving(), &[2], Fate::Untouched, &moving());
    // Only the old members keep a majority, so the move is reverted and nothing is lost.
    let away = joint(&[0, 1, 2], &[2, 3, 4]);
    check(away, &[3, 4], Fate::TurnedBack, &stable(&[0, 1, 2]));
    // One old member and a majority of the new ones are left. Writes during the move may have missed that old member.
    let away = joint(&[0, 1, 2], &[2, 3, 4]);
    check(away, &[0, 1], Fate::Survivors(1), &stable(&[2, 3]));
    let swapped = joint(&[0, 1, 2], &[0, 1, 3]);
    check(swapped, &[1, 2], Fate::Survivors(1), &stable(&[0, 3]));
    // One old member and one new member are left.
    check(moving(), &[0, 1], Fate::Survivors(1), &stable(&[2, 3]));
    // No old member is left. Only two of the new ones continue, so that every quorum includes both.
    let away = joint(&[0, 1, 2], &[3, 4, 5]);
    check(away, &[0, 1, 2], Fate::Newcomers(2), &stable(&[3, 4]));
}

#[test]
fn a_row_without_anybody_begins_empty_on_disks_that_are_left() {
    let layout = layout(vec![stable(&[0, 1, 2]), stable(&[3, 4, 5])]);
    let recovery = recover(
        &layout,
        Era(1),
        &lost(&[0, 1, 2]),
        Some(&[id(3), id(4), id(5)]),
    )
    .unwrap();
    assert_eq!(recovery.fates, [Fate::Empty, Fate::Untouched]);
    let row = &recovery.layout.rows[0];
    let Members::Stable(members) = &row.members else {
        panic!("{row:?}")
    };
    let mut disks: Vec<u16> = members.iter().map(|member| member.disk).collect();
    disks.sort_unstable();
    assert_eq!(disks, [3, 4, 5]);
    assert!(members.iter().all(|one| begins_empty(one.joined)));
    assert!(!begins_empty(Epoch(1)));
    let nobody = recover(&layout, Era(1), &lost(&[0, 1, 2, 3, 4, 5]), None);
    assert!(nobody.is_err());
}

#[test]
fn a_new_member_that_has_lost_state_is_no_survivor() {
    let mut layout = layout(vec![joint(&[0, 1, 2], &[0, 1, 3])]);
    layout.disks[3].given_up = Epoch(6);
    let recovery = recover(&layout, Era(1), &lost(&[0, 1, 2]), Some(&[id(3)])).unwrap();
    assert_eq!(recovery.fates, [Fate::Newcomers(1)]);
    layout.disks[2].given_up = Epoch(6);
    let recovery = recover(&layout, Era(1), &lost(&[0, 1]), None).unwrap();
    assert_eq!(recovery.fates, [Fate::Survivors(1)]);
}

/// A disk that was rolled back to a backup does not count as a survivor. The layout's `given_up` field is enough to tell, without
/// a report from the disk's node.
#[test]
fn an_old_copy_of_a_disk_is_no_survivor() {
    let mut layout = layout(vec![stable(&[0, 1, 2])]);
    layout.disks[1].given_up = Epoch(6);
    let recovery = recover(&layout, Era(1), &lost(&[0]), None).unwrap();
    assert_eq!(recovery.fates, [Fate::Survivors(1)]);
    assert_eq!(recovery.layout.rows[0].members, stable(&[2]));
}

#[test]
fn what_is_given_up_is_out_and_an_eras_versions_are_above_all_before() {
    let layout = layout(vec![stable(&[0, 1, 2])]);
    let mut loss = lost(&[0]);
    loss.disks.insert(disk(1));
    let recovery = recover(&layout, Era(2), &loss, None).unwrap();
    let next = &recovery.layout;
    assert_eq!((next.era, next.version), (Era(2), 2_000_000_000));
    assert!(!next.is_balancing_paused);
    let out: Vec<bool> = next
        .disks
        .iter()
        .map(|disk| disk.standing == DiskStanding::Out)
        .collect();
    assert_eq!(out, [true, true, false, false, false, false]);
    assert_eq!(next.nodes[0].standing, NodeStanding::Out);
    assert_eq!(next.nodes[1].standing, NodeStanding::In);
    assert!(check_successor(&layout, next).is_ok());
    let mut other = next.clone();
    other.version += 1;
    assert!(check_successor(&layout, &other).is_err());
    assert!(check_successor(next, &layout).is_err());
    assert!(recover(next, Era(2), &loss, None).is_err());
    let unknown = lost(&[9]);
    assert!(recover(&layout, Era(1), &unknown, None).is_err());
    // Repeating a recovery gives the same result, so an interrupted one can be finished.
    assert_eq!(recover(&layout, Era(2), &loss, None).unwrap(), recovery);
}

#[test]
fn a_new_control_set_is_of_those_left_and_of_a_size_that_decides() {
    let layout = layout(vec![stable(&[0, 1, 2])]);
    let decides = |layout: &Layout, nodes: &[u16], deciders: &Deciders| {
        lost(nodes).leaves_control(layout, deciders)
    };
    let all = Deciders::default();
    assert!(decides(&layout, &[0], &all));
    assert!(!decides(&layout, &[0, 1], &all));
    // A node that answers but must not vote does not count towards the majority.
    let aside = Deciders {
        aside: [id(1), id(5)].into(),
        ..Deciders::default()
    };
    assert!(decides(&layout, &[3], &aside) && !decides(&layout, &[0], &aside));
    // If a layout proposal is unfinished, the voters that it names need a surviving majority too.
    let open = Deciders {
        awaited: vec![vec![id(3), id(4), id(5)]],
        ..Deciders::default()
    };
    assert!(decides(&layout, &[3], &open) && !decides(&layout, &[3, 4], &open));
    let suggest = |nodes: &[u16]| suggest_control(&layout, &lost(nodes)).unwrap();
    assert_eq!(suggest(&[0, 1]), [id(2), id(3), id(4)]);
    assert_eq!(suggest(&[0, 1, 3, 4]), [id(2)]);
    assert!(suggest_control(&layout, &lost(&[0, 1, 2, 3, 4, 5])).is_err());
    let given_up = [id(0), id(2), id(3)];
    assert!(recover(&layout, Era(1), &lost(&[0, 1]), Some(&given_up)).is_err());
    let recovery = recover(&layout, Era(1), &lost(&[0, 1]), Some(&suggest(&[0, 1]))).unwrap();
    assert_eq!(recovery.layout.control, [2, 3, 4]);
    assert_eq!(recovery.layout.control_epoch, Epoch(1_000_000_000));
    let mut changing = layout.clone();
    changing.control_before = vec![3, 4, 5];
    assert!(!decides(&changing, &[3, 4], &all));
}

/// A recovery must keep every value that was chosen during a move, as long as some surviving disk holds that value. The test
/// tries every combination of lost disks, for a move that replaces one member.
#[test]
fn what_was_chosen_during_a_move_stays_with_whoever_is_left() {
    let layout = layout(vec![joint(&[0, 1, 2], &[0, 1, 3])]);
    let is_chosen = |holders: u16| {
        let count = |set: [u16; 3]| set.iter().filter(|one| holders & (1 << **one) != 0).count();
        count([0, 1, 2]) >= 2 && count([0, 1, 3]) >= 2
    };
    for gone in 0_u16..15 {
        let nodes: Vec<u16> = (0..4).filter(|bit| gone & (1 << bit) != 0).collect();
        let recovery = recover(&layout, Era(1), &lost(&nodes), None).unwrap();
        // If the partition is still moving, only its old members count: the move copies from them, and an abort returns to them.
        let (Members::Stable(going_on) | Members::Joint { old: going_on, .. }) =
            &recovery.layout.rows[0].members;
        for holders in (0_u16..16).filter(|holders| is_chosen(*holders)) {
            let is_left = holders & !gone != 0;
            let is_kept = going_on
                .iter()
                .any(|one| holders & !gone & (1 << one.disk) != 0);
            assert_eq!(
                is_left, is_kept,
                "{holders:b} without {gone:b}: {going_on:?}"
            );
        }
    }
}

/// Tries every combination of lost disks, on both stable and moving partitions. After the recovery, the surviving disks must form
/// a majority in every partition.
#[test]
fn whatever_is_lost_each_row_can_decide_or_is_untouched() {
    let kinds = [
        stable(&[0, 1, 2]),
        stable(&[3, 4, 5]),
        joint(&[0, 1, 2], &[0, 1, 3]),
        joint(&[0, 1, 2], &[3, 4, 5]),
        joint(&[0, 1], &[0, 1, 2]),
        joint(&[0, 1, 2, 3, 4], &[0, 1, 5]),
    ];
    let layout = layout(kinds.to_vec());
    let mut met: BTreeMap<&str, usize> = BTreeMap::new();
    for mask in 1_u16..63 {
        let gone: Vec<u16> = (0..6).filter(|bit| mask & (1 << bit) != 0).collect();
        let loss = lost(&gone);
        let control = suggest_control(&layout, &loss).unwrap();
        let recovery = recover(&layout, Era(1), &loss, Some(&control)).unwrap();
        for (row, fate) in recovery.layout.rows.iter().zip(&recovery.fates) {
            let sets: Vec<&Vec<Member>> = match &row.members {
                Members::Stable(members) => vec![members],
                Members::Joint { old, new } => vec![old, new],
            };
            for set in sets {
                let left = set.iter().filter(|one| !gone.contains(&one.disk)).count();
                assert!(left >= majority(set.len()), "{gone:?} {row:?}");
            }
            *met.entry(match fate {
                Fate::Untouched => "untouched",
                Fate::TurnedBack => "back",
                Fate::Survivors(_) => "survivors",
                Fate::Newcomers(_) => "newcomers",
                Fate::Empty => "empty",
                Fate::Salvaged => unreachable!("no member is damaged"),
                Fate::Fragments(_) => unreachable!("these layouts have no pool"),
            })
            .or_default() += 1;
        }
    }
    assert_eq!(met.len(), 5, "{met:?}");
}

#[test]
fn only_a_full_later_copy_casts_doubt_and_only_until_a_member_has_merged() {
    use crate::restore::{PartitionCopy, PastRow, choose_copies, is_perhaps_deleted};
    let at = |ms| crate::ballot::Ballot::last_at(crate::hlc::Timestamp::from_ms(ms));
    let (disks, first) = ([1, 2].map(crate::id::DiskId::from_u128), Epoch(1));
    let members = disks.map(|disk| Replica {
        disk,
        joined: Epoch(8),
    });
    let past = PastRow {
        epoch: first,
        joined: first,
        holders: disks.to_vec(),
    };
    // The first disk has a key that was written at time 10. The second disk lacks the key. `is_doubted` is the expected answer to
    // whether the key may have been deleted.
    //
    // Dropping a deleted key's tombstone raises a disk's floor. So a higher floor on the second disk points to a delete.
    for (floors, is_full, joined, is_doubted) in [
        ([5, 20], true, first, true),
        ([5, 9], true, first, false),
        ([20, 20], true, first, false),
        ([5, 20], false, first, false),
        ([5, 20], true, Epoch(8), false),
    ] {
        let copy = |(disk, floor)| PartitionCopy {
            disk,
            joined,
            floor: at(floor),
            past: is_full.then(|| past.clone()),
            has_holes: false,
        };
        let mut copies: Vec<_> = disks.into_iter().zip(floors).map(copy).collect();
        choose_copies(&members, &mut copies);
        assert_eq!(
            is_perhaps_deleted(&copies, &[(at(10), disks[0])]),
            is_doubted,
            "{copies:?}"
        );

        // A hole may hide the delete, so the first disk's own floor proves nothing.
        copies[0].has_holes = true;
        let held = disks.map(|disk| (at(10), disk));
        assert_eq!(
            is_perhaps_deleted(&copies, &held[..1]),
            is_doubted || floors == [20, 20]
        );
        copies[1].has_holes = true;
        assert!(!is_perhaps_deleted(&copies, &held));
    }
}

/// Recovers one partition whose first members on the `damaged` disks have ended their identities. Returns its merging members.
fn salvaged(layout: Layout, damaged: &[u16], mut loss: Loss) -> Vec<(u16, CopyState)> {
    let ended = layout.replicas_of(stable(damaged).sets().0).into_iter();
    loss.unwell = ended.map(|it| (PartitionId(0), it)).collect();
    for founder in 0..3 {
        loss.joined.entry(disk(founder)).or_insert(vec![Epoch(1)]);
    }
    let recovery = recover(&layout, Era(1), &loss, None).unwrap();
    let members = recovery.layout.rows[0].holders();
    let merging =
        Vec::from_iter(members.filter_map(|it| Some((it.disk, CopyState::of(it.joined)?))));
    assert_eq!(recovery.fates == [Fate::Salvaged], !merging.is_empty());
    merging
}

#[test]
fn damaged_members_are_merged_unless_an_intact_majority_can_refill_them() {
    let three = || layout(vec![stable(&[0, 1, 2])]);
    assert_eq!(salvaged(three(), &[0], lost(&[])), []);
    assert_eq!(salvaged(three(), &[], lost(&[0, 1])), []);
    assert_eq!(
        salvaged(three(), &[0, 1], lost(&[])),
        [(0, Damaged), (1, Damaged), (2, Intact)]
    );
    assert_eq!(
        salvaged(three(), &[0], lost(&[1])),
        [(0, Damaged), (2, Intact)]
    );
    assert_eq!(
        salvaged(layout(vec![stable(&[0])]), &[0], lost(&[])),
        [(0, Damaged)]
    );

    let mut with_old_copy = three();
    with_old_copy.disks[1].given_up = Epoch(6);
    assert_eq!(
        salvaged(with_old_copy, &[0, 1], lost(&[])),
        [(0, Damaged), (2, Intact)]
    );
}

#[test]
fn a_new_member_is_merged_only_once_it_has_joined() {
    let check = |new_disk: u16, joined: u64, wanted: &[(u16, CopyState)]| {
        let old = vec![member(0), member(1), member(2)];
        let mut new = old.clone();
        new[0] = Member {
            disk: new_disk,
            joined: Epoch(5),
        };
        let mut loss = lost(&[]);
        loss.joined.insert(disk(new_disk), vec![Epoch(joined)]);
        let moving = layout(vec![Members::Joint { old, new }]);
        assert_eq!(salvaged(moving, &[0, 1], loss), wanted);
    };
    check(3, 1, &[(0, Damaged), (1, Damaged), (2, Intact)]);
    check(
        3,
        5,
        &[(0, Damaged), (1, Damaged), (2, Intact), (3, Partial)],
    );
    // Disk 0 is being refilled in place.
    check(0, 1, &[(0, Damaged), (1, Damaged), (2, Intact)]);
    check(0, 5, &[(0, Partial), (1, Damaged), (2, Intact)]);
}

#[test]
fn a_key_that_no_intact_member_holds_below_a_floor_is_suspect() {
    let at = |ms| crate::ballot::Ballot::last_at(crate::hlc::Timestamp::from_ms(ms));
    // The first disk holds a key of time 10, and the second lacks it.
    for (states, floors, has_merged, is_suspect) in [
        ([Damaged, Intact], [20, 20], false, true),
        ([Damaged, Damaged], [5, 20], false, true),
        ([Damaged, Intact], [20, 9], false, false),
        ([Intact, Damaged], [5, 20], false, false),
        ([Damaged, Partial], [5, 20], false, false),
        ([Damaged, Intact], [5, 20], true, false),
    ] {
        let members = [0_u16, 1].map(|it| Replica {
            disk: disk(it),
            joined: Epoch(VERSIONS_OF_AN_ERA - states[usize::from(it)] as u64),
        });
        let copies = [0, 1].map(|it| crate::restore::PartitionCopy {
            disk: members[it].disk,
            joined: if has_merged && it == 1 {
                members[it].joined
            } else {
                Epoch(1)
            },
            floor: at(floors[it]),
            past: None,
            has_holes: false,
        });
        let found = salvage::may_hide_deletion(&members, &copies, &[(at(10), disk(0))]);
        assert_eq!(found, is_suspect, "{states:?} {floors:?}");
    }
}

#[test]
fn a_disk_that_is_out_but_serves_is_taken_back_unless_it_was_given_up() {
    let mut layout = layout(vec![stable(&[0, 1, 2])]);
    layout.disks[1].standing = DiskStanding::Out;
    let mut loss = lost(&[2]);
    let given_up = recover(&layout, Era(1), &loss, None).unwrap().layout;
    loss.serving = [disk(0), disk(1)].into();

    let kept = recover(&layout, Era(1), &loss, None).unwrap();
    assert_eq!(kept.fates, [Fate::Untouched]);
    assert!(kept.layout.takes_part(&member(1)));
    let again = recover(&given_up, Era(2), &loss, None).unwrap();
    assert_eq!(again.layout.disks[1].standing, DiskStanding::Out);
}

#[test]
fn a_second_salvage_trusts_only_the_members_that_have_merged() {
    let joined = Epoch(VERSIONS_OF_AN_ERA - Damaged as u64);
    let mut layout = layout(vec![stable(&[0, 1, 2])]);
    layout.rows[0].members = Members::Stable(vec![Member { disk: 0, joined }]);
    for (reported, state) in [(Epoch(1), Damaged), (joined, Intact)] {
        let mut loss = lost(&[]);
        loss.joined.insert(disk(0), vec![reported]);
        let members = salvage::members(&layout, &loss, PartitionId(0), first_version(Era(2)));
        assert_eq!(CopyState::of(members[0].joined), Some(state));
    }
}

#[test]
fn a_salvage_does_not_trust_a_member_that_has_not_begun_to_vote() {
    let returning = Member {
        disk: 1,
        joined: Epoch(5),
    };
    for (reported, state) in [(None, Damaged), (Some(1), Damaged), (Some(5), Intact)] {
        let layout = layout(vec![Members::Stable(vec![member(0), returning])]);
        let mut loss = lost(&[]);
        loss.joined
            .insert(disk(1), Vec::from_iter(reported.map(Epoch)));
        assert_eq!(salvaged(layout, &[0], loss), [(0, Damaged), (1, state)]);
    }
}

#[test]
fn a_restore_reads_a_former_member_unless_a_later_majority_has_no_holes() {
    use crate::restore::{PartitionCopy, PastRow, choose_copies};
    let members = [0, 1, 2].map(|it| Replica {
        disk: disk(it),
        joined: Epoch(8),
    });
    let past = PastRow {
        epoch: Epoch(3),
        joined: Epoch(1),
        holders: members.map(|it| it.disk).to_vec(),
    };
    for (with_holes, is_read) in [(0, false), (1, false), (2, true), (3, true)] {
        let mut copies = Vec::from_iter((0..4).map(|it| PartitionCopy {
            disk: disk(it),
            joined: Epoch(1),
            past: (it < 3).then(|| past.clone()),
            has_holes: it < with_holes,
            ..PartitionCopy::default()
        }));
        choose_copies(&members, &mut copies);
        assert_eq!(copies.iter().any(|it| it.disk == disk(3)), is_read);
    }
}

#[test]
fn each_era_holds_deletions_until_its_own_release() {
    use crate::change::{LayoutChange, apply};

    let mut before = layout(vec![Members::Stable([0, 1, 2].map(member).to_vec())]);
    let mut loss = lost(&[5]);
    loss.declared_ms = 7_200_001;
    let next_era = |layout: &Layout, era| recover(layout, Era(era), &loss, None).unwrap().layout;
    let release = |layout: &Layout, era| apply(layout, &LayoutChange::ReleaseDeletions(Era(era)));

    // A recovery raises an older store, so that one gets a hold too.
    before.level = Level(3);
    let held = next_era(&before, 2);
    assert_eq!(held.level, Level::OLDEST);
    assert_eq!(held.deletions_held_since_ms, Some(7_200_000));
    let released = release(&held, 2).unwrap();
    assert_eq!(released.deletions_held_since_ms, None);

    let held_again = next_era(&released, 3);
    assert!(held_again.deletions_held_since_ms.is_some());
    assert!(release(&held_again, 2).is_err());
}

#[test]
fn a_recovery_without_a_control_set_uses_a_drained_disk_if_no_other_is_left() {
    let mut layout = layout(vec![stable(&[0, 1, 2]), stable(&[3, 4, 5])]);
    layout.disks[5].capacity_bytes = 0;
    let recovery = recover(&layout, Era(1), &lost(&[0, 1, 2, 3, 4]), Some(&[id(5)]));
    let fates = recovery.map(|it| it.fates);
    assert_eq!(fates, Ok(vec![Fate::Empty, Fate::Survivors(1)]));
}
