use super::*;
use crate::layout_store::tests::layout;
use proptest::prelude::*;
use ringfort_ring::id::{DiskId, Epoch};
use ringfort_ring::layout::{DiskEntry, Member, Members, NodeEntry};

const NODE: NodeId = NodeId::from_u128(1);
const DISK: DiskId = DiskId::from_u128(10);

fn boot(number: u128) -> BootId {
    BootId::from_u128(number)
}

fn base(held: Option<u128>) -> Layout {
    let mut base = layout(7, 4, "a:1");
    base.disks[0] = DiskEntry {
        boot: held.map(boot),
        ..DiskEntry::new(DISK, 0, 100)
    };
    base
}

fn claim(own: u128, known: &[u128]) -> DiskClaim {
    DiskClaim {
        disk: DISK,
        boot: boot(own),
        known: known.iter().copied().map(boot).collect(),
        horizon: Timestamp::ZERO,
        given_up: None,
    }
}

fn judged(layout: &Layout, claims: &[DiskClaim]) -> ClaimVerdicts {
    let claims: Vec<_> = claims.iter().map(|claim| (NODE, claim.clone())).collect();
    judge(layout, &BTreeMap::new(), &claims)
}

const OLD: ClaimAnswer = ClaimAnswer::OldCopy {
    version: 4,
    horizon: Timestamp::ZERO,
    // It is its partition's only member.
    may_begin_anew: false,
};

#[test]
fn a_start_is_taken_where_the_disk_knows_the_last_one_taken() {
    let cases = [
        (None, claim(5, &[]), ClaimAnswer::Taken),
        (Some(3), claim(5, &[3]), ClaimAnswer::Taken),
        (Some(3), claim(5, &[4, 3, 2]), ClaimAnswer::Taken),
        (Some(3), claim(5, &[2]), OLD),
        (Some(3), claim(5, &[]), OLD),
    ];
    for (held, claim, answer) in cases {
        let judged = judged(&base(held), std::slice::from_ref(&claim));
        assert_eq!(judged.answers, std::slice::from_ref(&answer), "{claim:?}");
        let next = judged.next.map(|next| (next.version, next.disks[0].boot));
        let taken = (answer == ClaimAnswer::Taken).then_some((5, Some(boot(5))));
        assert_eq!(next, taken, "{claim:?}");
    }
    // Asked again, it is taken as it stands.
    let again = judged(&base(Some(5)), &[claim(5, &[3])]);
    assert_eq!(
        (again.next, again.answers),
        (None, vec![ClaimAnswer::Taken])
    );
}

#[test]
fn of_two_clones_in_one_batch_one_is_taken() {
    let both = judged(&base(Some(3)), &[claim(5, &[3]), claim(6, &[3])]);
    assert_eq!(both.answers, [ClaimAnswer::Taken, OLD]);
    assert_eq!(both.next.and_then(|next| next.disks[0].boot), Some(boot(5)));
}

#[test]
fn a_copy_that_has_promised_less_than_was_seen_is_old() {
    let seen = BTreeMap::from([(DISK, Timestamp(100))]);
    let with = |own, horizon| DiskClaim {
        horizon: Timestamp(horizon),
        ..claim(own, &[3])
    };
    let of = |claim: DiskClaim| judge(&base(Some(3)), &seen, &[(NODE, claim)]).answers;
    let old = ClaimAnswer::OldCopy {
        version: 4,
        horizon: Timestamp(100),
        may_begin_anew: false,
    };
    assert_eq!(of(with(5, 99)), [old]);
    assert_eq!(of(with(5, 100)), [ClaimAnswer::Taken]);
    // A recovery lets it carry on as it reads.
    let recovered = judge(&base(None), &seen, &[(NODE, with(5, 99))]).answers;
    assert_eq!(recovered, [ClaimAnswer::Taken]);
    // Taken already, it may have promised since.
    assert_eq!(of(with(3, 99)), [ClaimAnswer::Taken]);
}

#[test]
fn a_disk_of_another_node_or_of_none_is_unknown() {
    let (layout, own) = (base(None), claim(5, &[]));
    let nothing = BTreeMap::new();
    let other = judge(&layout, &nothing, &[(NodeId::from_u128(2), own.clone())]);
    assert_eq!(
        (other.next, other.answers),
        (None, vec![ClaimAnswer::Unknown])
    );
    let strange = DiskClaim {
        disk: DiskId::from_u128(11),
        ..own
    };
    assert_eq!(judged(&layout, &[strange]).answers, [ClaimAnswer::Unknown]);
}

/// Three nodes with a disk each; one row that all of them joined at 3.
fn three() -> Layout {
    let mut layout = layout(7, 4, "a:1");
    layout.nodes = (0..3_u16)
        .map(|n| {
            let id = NodeId::from_u128(u128::from(n) + 1);
            NodeEntry::new(id, format!("n{n}"), format!("a:{n}"), String::new())
        })
        .collect();
    layout.disks = (0..3_u16)
        .map(|n| DiskEntry {
            boot: Some(boot(3)),
            ..DiskEntry::new(DiskId::from_u128(10 + u128::from(n)), n, 100)
        })
        .collect();
    let joined = Epoch(3);
    let members = (0..3).map(|disk| Member { disk, joined });
    layout.rows[0].epoch = Epoch(4);
    layout.rows[0].members = Members::Stable(members.collect());
    layout.check().unwrap();
    layout
}

/// An old copy of the nth disk, with its node.
fn old_copy(n: u128, given_up: Option<u64>) -> (NodeId, DiskClaim) {
    let claim = DiskClaim {
        disk: DiskId::from_u128(10 + n),
        given_up: given_up.map(Epoch),
        ..claim(5 + n, &[])
    };
    (NodeId::from_u128(n + 1), claim)
}

#[test]
fn an_old_copy_begins_anew_once_it_has_given_up_all_that_it_was() {
    let of = |given_up| judge(&three(), &BTreeMap::new(), &[old_copy(0, given_up)]);
    let not_yet = ClaimAnswer::OldCopy {
        version: 4,
        horizon: Timestamp::ZERO,
        may_begin_anew: true,
    };
    assert_eq!(of(None).answers, std::slice::from_ref(&not_yet));
    assert_eq!(of(Some(2)).answers, [not_yet]);
    let judged = of(Some(3));
    assert_eq!(judged.answers, [ClaimAnswer::Taken]);
    let disk = &judged.next.unwrap().disks[0];
    assert_eq!((disk.boot, disk.given_up), (Some(boot(5)), Epoch(3)));
}

/// Two of three at once would leave what they knew to one alone.
#[test]
fn a_second_old_copy_waits_until_the_first_is_filled_again() {
    let nothing = BTreeMap::new();
    let refused = ClaimAnswer::OldCopy {
        version: 4,
        horizon: Timestamp::ZERO,
        may_begin_anew: false,
    };
    let both = [old_copy(0, Some(4)), old_copy(1, Some(4))];
    let both = judge(&three(), &nothing, &both);
    assert_eq!(both.answers, [ClaimAnswer::Taken, refused.clone()]);
    let mut next = both.next.unwrap();
    let later = |layout: &Layout| judge(layout, &nothing, &[old_copy(1, Some(9))]).answers;
    let is_refused = |answers: &[ClaimAnswer]| {
        matches!(
            answers,
            [ClaimAnswer::OldCopy {
                may_begin_anew: false,
                ..
            }]
        )
    };
    assert!(is_refused(&later(&next)));
    // Filled again, it is a member that joined later.
    let joined = |disk, joined| Member {
        disk,
        joined: Epoch(joined),
    };
    next.rows[0].members = Members::Stable(vec![joined(0, 6), joined(1, 3), joined(2, 3)]);
    next.version = 7;
    assert_eq!(later(&next), [ClaimAnswer::Taken]);
    // And where there is nobody else, the only replica never begins anew.
    let mut alone = three();
    alone.rows[0].members = Members::Stable(vec![joined(0, 3)]);
    assert_eq!(
        judge(&alone, &nothing, &[old_copy(0, Some(4))]).answers,
        [refused]
    );
}

/// What may happen to a disk and its copies: what each knows is a line of the table, copied whole.
#[derive(Clone, Debug)]
enum Event {
    /// A copy starts: notes a new id.
    Start(usize),
    /// Its claim reaches the control set, and so does the answer, or not.
    Claim(usize, bool),
    /// It writes something, if its start was taken: what it says then must never be forgotten. Its horizon covers it.
    Vote(usize),
    /// The control set hears how far it has promised.
    Heartbeat(usize),
    /// Its folder is copied over another's.
    Copy(usize, usize),
}

#[derive(Clone, Default, Debug)]
struct Copy {
    taken: Option<u128>,
    unfinished: Vec<u128>,
    /// This start; `None`: it does not run.
    own: Option<u128>,
    is_taken: bool,
    /// How much of what was said it knows of.
    said: u64,
}

fn event() -> impl Strategy<Value = Event> {
    let copy = 0_usize..3;
    prop_oneof![
        copy.clone().prop_map(Event::Start),
        (copy.clone(), any::<bool>()).prop_map(|(at, arrives)| Event::Claim(at, arrives)),
        copy.clone().prop_map(Event::Vote),
        copy.clone().prop_map(Event::Heartbeat),
        (copy.clone(), copy).prop_map(|(from, to)| Event::Copy(from, to)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20_000))]

    /// Whoever votes knows of everything that was said under the disk's identity before its last heartbeat, and before
    /// the start after it.
    #[test]
    fn no_old_copy_ever_votes(events in proptest::collection::vec(event(), 1..60)) {
        let mut layout = base(None);
        let mut copies = vec![Copy::default(); 3];
        let (mut drawn, mut said, mut seen) = (0_u128, 0_u64, BTreeMap::new());
        // Up to here, nothing may be forgotten.
        let mut sure = 0;
        for event in events {
            match event {
                Event::Start(at) => {
                    drawn += 1;
                    copies[at].unfinished.push(drawn);
                    copies[at].own = Some(drawn);
                    copies[at].is_taken = false;
                }
                Event::Claim(at, arrives) => {
                    let copy = &mut copies[at];
                    let Some(own) = copy.own else { continue };
                    let mut known = copy.unfinished.clone();
                    known.retain(|id| *id != own);
                    known.extend(copy.taken);
                    let claim = DiskClaim {
                        horizon: Timestamp(copy.said),
                        ..claim(own, &known)
                    };
                    let judged = judge(&layout, &seen, &[(NODE, claim)]);
                    if let Some(next) = judged.next {
                        layout = next;
                        // What it does not know was said within a heartbeat before: the residue of docs/reference/s3.md.
                        prop_assert!(copy.said >= sure, "an old copy is taken");
                        said = copy.said;
                    }
                    if arrives && judged.answers == [ClaimAnswer::Taken] {
                        copy.taken = Some(own);
                        copy.unfinished.clear();
                        copy.is_taken = true;
                    }
                }
                Event::Vote(at) => {
                    // One that runs beside a copy that was taken after it learns so from the layout.
                    let copy = &mut copies[at];
                    if copy.is_taken && copy.own.map(boot) == layout.disks[0].boot {
                        prop_assert!(copy.said >= sure, "an old copy votes");
                        said += 1;
                        copy.said = said;
                    }
                }
                Event::Heartbeat(at) => {
                    let copy = &copies[at];
                    if copy.is_taken && copy.own.map(boot) == layout.disks[0].boot {
                        seen.insert(DISK, Timestamp(copy.said));
                        sure = copy.said;
                    }
                }
                // Also of one that runs.
                Event::Copy(from, to) => {
                    if from != to {
                        copies[to] = Copy {
                            own: None,
                            is_taken: false,
                            ..copies[from].clone()
                        };
                    }
                }
            }
        }
    }
}

#[test]
fn an_old_copy_of_a_disk_that_a_recovery_gave_up_stays_given_up() {
    let recovered = ringfort_ring::recover::first_version(ringfort_ring::id::Era(1));
    let disk = DiskId::from_u128(11);
    let mut layout = base(None);
    layout.disks.push(DiskEntry {
        standing: ringfort_ring::layout::DiskStanding::Out,
        given_up: Epoch(recovered),
        boot: Some(boot(3)),
        ..DiskEntry::new(disk, 0, 100)
    });
    let claim = DiskClaim {
        disk,
        given_up: Some(Epoch(recovered + 7)),
        ..claim(5, &[])
    };
    let next = judged(&layout, &[claim]).next;
    assert!(next.is_some_and(|it| it.disks[1].is_given_up()));
}
