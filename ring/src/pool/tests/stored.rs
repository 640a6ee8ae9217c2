//! Tests which combinations of fragments and whole chunks are enough to acknowledge a write.

use super::*;
use crate::slots::{Held, Slot};
use proptest::prelude::*;

fn fragments(slots: &[Slot]) -> Vec<(crate::quorum::Replica, Held)> {
    slots
        .iter()
        .map(|slot| (slot.replica, Held::Fragment(slot.index)))
        .collect()
}

#[test]
fn a_fragment_counts_only_in_its_slot() {
    let slots = coded(&[1; 3], "2+1").slots(FIRST).unwrap();
    let mut held = fragments(slots.old());
    assert!(slots.is_stored(&held));
    held[2].1 = Held::Fragment(1);
    assert!(!slots.is_stored(&held));
}

#[test]
fn a_moving_partition_needs_its_old_and_its_new_members() {
    let layout = coded(&[1; 4], "2+1");
    let drain = Change::Drain(Drained::Disk(
        layout.slots(FIRST).unwrap().old()[0].replica.disk,
    ));
    let (moving, _) = advance(&apply(&layout, &drain).unwrap(), &LIMITS).unwrap();
    let slots = moving.slots(FIRST).unwrap();
    let (old, new) = (fragments(slots.old()), fragments(slots.wanted()));
    assert_eq!(slots.all().count(), 4);
    assert!(!slots.is_stored(&old) && !slots.is_stored(&new));
    assert!(slots.is_stored(&[old, new].concat()));
}

#[test]
fn a_partition_is_available_with_k_members() {
    let layout = coded(&[1; 8], "6+2");
    assert_eq!(
        [501, 601].map(|last| layout.is_available(FIRST, |it| it.disk <= disk(last))),
        [false, true]
    );
}

proptest! {
    #[test]
    fn a_chunk_is_stored_exactly_if_it_survives_every_loss_of_f_domains(
        (nodes, disks, zones, replicas, code) in prop::sample::select(vec![
            (1, 3, 1, 3, "2+1"), (3, 1, 1, 3, "2+1"), (3, 2, 1, 3, "4+2"), (6, 1, 3, 3, "4+2"), (4, 3, 1, 3, "8+3"),
            (6, 1, 1, 5, "4+2"), (5, 2, 5, 5, "6+4"),
        ]),
        cases in prop::collection::vec(prop::collection::vec(0..8, 11), 16),
    ) {
        let layout = cluster(&vec![disks; nodes], zones, replicas).with_first_code(code.parse().unwrap()).unwrap();
        let slots = layout.slots(FIRST).unwrap();
        let domain = |disk: DiskId| {
            let number = u128::from_be_bytes(disk.0);
            match (zones, nodes) {
                (1, 1) => number,
                (1, _) => number / 100,
                _ => number / 100 % zones,
            }
        };
        let domains: Vec<u128> = slots.all().map(|slot| domain(slot.replica.disk)).collect();
        for case in cases {
            let held = fragments(slots.old()).into_iter().zip(case).filter(|(_, what)| *what > 0);
            let held: Vec<_> = held.map(|(it, what)| if what == 1 { (it.0, Held::Whole) } else { it }).collect();
            let survives = |lost: &[u128]| {
                let left = || held.iter().filter(|(replica, _)| !lost.contains(&domain(replica.disk)));
                left().any(|(_, what)| *what == Held::Whole) || left().count() >= slots.code().k()
            };
            let expected = domains.iter().all(|a| domains.iter().all(|b| survives(&[*a, *b][..usize::from(replicas / 2)])));
            prop_assert_eq!(slots.is_stored(&held), expected, "{:?}", held);
        }
    }
}

/// Tries every set of failed disks, nodes and zones against the rule by which gateways acknowledge a chunk.
#[test]
fn the_margin_for_writes_is_exactly_what_the_write_rule_survives() {
    for (disks, zones, replicas, code, full) in [
        (&[2, 1, 1][..], 1, 3, "2+2", 0),
        (&[2, 2], 2, 3, "2+2", 0),
        (&[1; 4], 3, 3, "2+2", 0),
        (&[1; 5], 1, 5, "2+2", 0),
        (&[1; 6], 3, 3, "3+3", 0),
        (&[2; 3], 3, 3, "4+2", 0),
        (&[1; 3], 1, 3, "2+1", 1),
    ] {
        let layout = after(&cluster(disks, zones, replicas), &set(code));
        let survived = |domain: fn(u128, u128) -> u128| {
            let of_disks = layout.disks.iter().map(|it| u128::from_be_bytes(it.id.0));
            let mut domains = Vec::from_iter(of_disks.map(|it| domain(it, zones)));
            domains.sort_unstable();
            domains.dedup();
            let is_fatal = |failed: &u32| {
                let is_up = |slot: &&Slot| {
                    let own = domain(u128::from_be_bytes(slot.replica.disk.0), zones);
                    failed & (1 << domains.binary_search(&own).unwrap()) == 0
                };
                let has_room = |slot: &&Slot| layout.disk(slot.replica.disk).unwrap().0 >= full;
                layout.pools[0].partition_ids().any(|partition| {
                    let slots = layout.slots(partition).unwrap();
                    let writers = slots.all().filter(is_up).filter(has_room);
                    let held = Vec::from_iter(writers.map(|it| (it.replica, Held::Whole)));
                    slots.all().filter(is_up).count() < slots.code().k() || !slots.is_stored(&held)
                })
            };
            let fatal = (0..1_u32 << domains.len()).filter(is_fatal);
            fatal.map(u32::count_ones).min().unwrap() as usize - 1
        };
        let wanted = crate::tolerance::Tolerance {
            disks: survived(|disk, _| disk),
            nodes: survived(|disk, _| disk / 100),
            zones: survived(|disk, zones| disk / 100 % zones),
        };
        let found = capacity::with_members(&layout, |_, it| match usize::from(it.disk) < full {
            true => MemberState::Full,
            false => MemberState::Complete,
        });
        assert_eq!(found[1].write_tolerance, wanted, "{disks:?} with {code}");
    }
}
