//! Tests which outcome the proposer reports in each situation, and when it retries (docs/internals/design/register.md).
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::hlc::Timestamp;
use crate::id::{DiskId, Epoch, Generation, Incarnation};
use alloc::vec;

fn ballot(ms: u64) -> Ballot {
    match ms {
        0 => Ballot::ZERO,
        _ => Ballot {
            time: Timestamp::from_ms(ms),
            incarnation: Incarnation::from_u128(1),
        },
    }
}

fn replica(number: u128) -> Replica {
    Replica {
        disk: DiskId::from_u128(number),
        joined: Epoch(1),
    }
}

fn refusal(reason: Reason, past: u64) -> Refusal {
    Refusal {
        reason,
        past: ballot(past),
        floor: Ballot::ZERO,
        bound: Timestamp::ZERO,
        epoch: Epoch(1),
        generation: Generation(0),
        clock_ms: 0,
    }
}

fn promise(accepted: u64) -> Result<Promise<u64>, Refusal> {
    Ok(Promise {
        accepted: ballot(accepted),
        state: (accepted > 0).then_some(accepted),
        floor: ballot(accepted / 10),
    })
}

/// Returns a proposer that has started an attempt at ballot 1,000, with replicas 1 to `count`.
fn started(count: u128) -> Proposer<u64> {
    let mut proposer = Proposer::new(QuorumRule::stable((1..=count).map(replica).collect()));
    proposer.start(ballot(1_000));
    proposer
}

/// Starts an attempt at ballot `at`, in which replicas 1 and 2 promise and report the ballots `held`. The caller decides next.
fn promised(proposer: &mut Proposer<u64>, at: u64, held: [u64; 2]) {
    proposer.start(ballot(at));
    assert_eq!(
        proposer.on_promise(replica(1), promise(held[0])),
        Step::Wait
    );
    assert_eq!(
        proposer.on_promise(replica(2), promise(held[1])),
        Step::Decide
    );
}

fn refuse_all(proposer: &mut Proposer<u64>) {
    let no = Err(refusal(Reason::Promised, 1_500));
    assert_eq!(proposer.on_accepted(replica(1), no), Step::Wait);
    assert!(matches!(
        proposer.on_accepted(replica(2), no),
        Step::Retry { .. }
    ));
}

/// Returns a proposer whose Accept of its own value, at ballot 1,000, was refused. `held` lists the ballots that two replicas
/// reported in their promises.
fn with_own_accept(held: [u64; 2]) -> Proposer<u64> {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, held);
    let step = proposer.decide(Decision::Write, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::New));
    refuse_all(&mut proposer);
    proposer
}

fn accepted(proposer: &mut Proposer<u64>) -> Step {
    assert_eq!(proposer.on_accepted(replica(1), Ok(())), Step::Wait);
    proposer.on_accepted(replica(3), Ok(()))
}

#[test]
fn a_write_is_done_when_a_majority_accepted_it() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [500, 700]);
    let view = proposer.view().unwrap();
    assert_eq!((view.accepted, view.state), (ballot(700), Some(&700)));
    assert_eq!((view.holder, view.is_settled), (Some(replica(2)), false));
    assert_eq!(view.floor, ballot(50));
    assert_eq!(proposer.holders(), [replica(2)]);
    let step = proposer.decide(Decision::Write, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::New));
    assert_eq!(proposer.first_accept(), Some(ballot(1_000)));
    let done = accepted(&mut proposer);
    assert_eq!(done, Step::Done(Outcome::Written(ballot(1_000))));
    assert_eq!(proposer.missing(), [replica(2)]);
}

#[test]
fn a_no_is_definite_over_a_settled_value() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [700, 700]);
    let step = proposer.decide(Decision::Refuse, Ballot::ZERO);
    assert_eq!(step, Step::Done(Outcome::Refused));
}

#[test]
fn a_no_over_an_unsettled_value_is_written_first() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [500, 700]);
    let step = proposer.decide(Decision::Refuse, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::Same));
    // Rewriting the existing value does not count as an Accept of the operation's own value.
    assert_eq!(proposer.first_accept(), None);
    assert_eq!(accepted(&mut proposer), Step::Done(Outcome::Refused));
}

#[test]
fn the_empty_register_is_settled_like_any_value() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [0, 0]);
    let view = proposer.view().unwrap();
    assert!(view.is_settled && view.accepted.is_zero() && view.holder.is_none());
    let step = proposer.decide(Decision::Refuse, Ballot::ZERO);
    assert_eq!(step, Step::Done(Outcome::Refused));
}

#[test]
fn after_an_own_accept_a_no_is_written_above_it_even_over_a_settled_value() {
    for held in [[700, 700], [0, 0]] {
        let mut proposer = with_own_accept(held);
        promised(&mut proposer, 2_000, held);
        let step = proposer.decide(Decision::Refuse, Ballot::ZERO);
        assert_eq!(step, Step::SendAccept(Value::Same));
        assert_eq!(accepted(&mut proposer), Step::Done(Outcome::Refused));
    }
}

#[test]
fn an_own_success_is_written_again_before_it_is_told() {
    let mut proposer = with_own_accept([700, 700]);
    promised(&mut proposer, 2_000, [1_000, 700]);
    let step = proposer.decide(Decision::AlreadyDone, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::Same));
    assert_eq!(accepted(&mut proposer), Step::Done(Outcome::AlreadyDone));
}

#[test]
fn an_earlier_try_of_another_process_is_told_at_once_where_it_is_settled() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [700, 700]);
    let step = proposer.decide(Decision::AlreadyDone, Ballot::ZERO);
    assert_eq!(step, Step::Done(Outcome::AlreadyDone));
    promised(&mut proposer, 1_100, [700, 500]);
    let step = proposer.decide(Decision::AlreadyDone, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::Same));
}

#[test]
fn absence_is_no_proof_where_the_memory_does_not_reach_back() {
    for decision in [Decision::Write, Decision::Refuse] {
        let mut proposer = with_own_accept([0, 0]);
        promised(&mut proposer, 2_000, [1_900, 1_900]);
        let step = proposer.decide(decision, ballot(1_000));
        assert_eq!(step, Step::Done(Outcome::Unknown));
        // Here the value's list of recent operations covers everything since our first Accept. Our operation is not in the list,
        // so it was not applied.
        let mut proposer = with_own_accept([0, 0]);
        promised(&mut proposer, 2_000, [1_900, 1_900]);
        assert!(matches!(
            proposer.decide(decision, ballot(999)),
            Step::SendAccept(_)
        ));
    }
    // The value's list of recent operations includes ours. That proves that ours was applied, even though the list has dropped
    // some entries.
    let mut proposer = with_own_accept([0, 0]);
    promised(&mut proposer, 2_000, [1_900, 1_900]);
    let step = proposer.decide(Decision::AlreadyDone, ballot(1_500));
    assert_eq!(step, Step::SendAccept(Value::Same));
}

#[test]
fn the_first_own_accept_counts_not_the_last() {
    let mut proposer = with_own_accept([0, 0]);
    promised(&mut proposer, 2_000, [700, 700]);
    let step = proposer.decide(Decision::Write, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::New));
    refuse_all(&mut proposer);
    assert_eq!(proposer.first_accept(), Some(ballot(1_000)));
    promised(&mut proposer, 3_000, [2_500, 2_500]);
    let step = proposer.decide(Decision::Write, ballot(1_500));
    assert_eq!(step, Step::Done(Outcome::Unknown));
}

#[test]
fn settling_writes_only_what_is_not_known_chosen_and_rewriting_always() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [700, 700]);
    let step = proposer.decide(Decision::Settle, Ballot::ZERO);
    assert_eq!(step, Step::Done(Outcome::Settled(ballot(700))));
    promised(&mut proposer, 1_100, [700, 0]);
    let step = proposer.decide(Decision::Settle, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::Same));
    assert_eq!(
        accepted(&mut proposer),
        Step::Done(Outcome::Settled(ballot(1_100)))
    );
    promised(&mut proposer, 1_200, [1_100, 1_100]);
    let step = proposer.decide(Decision::Rewrite, Ballot::ZERO);
    assert_eq!(step, Step::SendAccept(Value::Same));
}

/// A replica may accept a higher ballot between promising and replying, for example while it waits for an fsync. A reply that
/// shows such a ballot must count as a refusal.
#[test]
fn a_promise_that_shows_a_higher_ballot_than_its_own_is_no_promise() {
    let mut proposer = started(3);
    assert_eq!(proposer.on_promise(replica(1), promise(1_200)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(2), promise(700)), Step::Wait);
    let step = proposer.on_promise(replica(3), promise(1_200));
    assert_eq!(
        step,
        Step::Retry {
            past: ballot(1_200),
            why: None
        }
    );
}

#[test]
fn doubled_late_and_foreign_replies_do_not_count() {
    let mut proposer = started(3);
    assert_eq!(proposer.on_promise(replica(1), promise(0)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(1), promise(0)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(9), promise(800)), Step::Wait);
    let anew = Replica {
        joined: Epoch(2),
        ..replica(2)
    };
    assert_eq!(proposer.on_promise(anew, promise(800)), Step::Wait);
    assert_eq!(proposer.on_accepted(replica(2), Ok(())), Step::Wait);
    assert!(proposer.view().is_none());
    assert_eq!(proposer.on_promise(replica(2), promise(0)), Step::Decide);
    assert_eq!(proposer.view().unwrap().accepted, Ballot::ZERO);
    proposer.decide(Decision::Write, Ballot::ZERO);
    assert_eq!(proposer.on_promise(replica(3), promise(0)), Step::Wait);
    assert_eq!(proposer.on_accepted(replica(2), Ok(())), Step::Wait);
    assert_eq!(proposer.on_accepted(replica(2), Ok(())), Step::Wait);
    assert_eq!(proposer.on_accepted(anew, Ok(())), Step::Wait);
    assert!(matches!(
        proposer.on_accepted(replica(3), Ok(())),
        Step::Done(_)
    ));
}

#[test]
fn refusals_end_an_attempt_with_what_to_move_past_and_the_most_telling_reason() {
    let mut proposer = started(5);
    let mut floor = refusal(Reason::Floor, 1_100);
    floor.floor = ballot(1_700);
    let epoch = refusal(Reason::Epoch, 0);
    assert_eq!(proposer.on_promise(replica(1), Err(floor)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(2), Err(epoch)), Step::Wait);
    let last = Err(refusal(Reason::Promised, 1_600));
    let step = proposer.on_promise(replica(3), last);
    assert_eq!(
        step,
        Step::Retry {
            past: ballot(1_700),
            why: Some(epoch)
        }
    );
}

#[test]
fn members_that_cannot_be_reached_end_an_attempt() {
    let mut proposer = started(3);
    assert_eq!(proposer.on_unreachable(replica(1)), Step::Wait);
    assert_eq!(proposer.on_unreachable(replica(1)), Step::Wait);
    let step = proposer.on_unreachable(replica(2));
    assert_eq!(
        step,
        Step::Retry {
            past: ballot(1_000),
            why: None
        }
    );
    // The failed attempt ignores further input.
    assert_eq!(proposer.on_promise(replica(3), promise(0)), Step::Wait);
    assert_eq!(proposer.decide(Decision::Write, Ballot::ZERO), Step::Wait);
}

#[test]
fn giving_up_is_definite_only_before_an_own_accept() {
    let no = refusal(Reason::Promised, 1_600);
    let mut proposer = started(3);
    assert_eq!(proposer.on_promise(replica(1), Err(no)), Step::Wait);
    assert_eq!(proposer.give_up(), Err(Some(no)));
    // Sending an Accept of the existing value does not make the outcome unknown.
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [500, 700]);
    proposer.decide(Decision::Refuse, Ballot::ZERO);
    assert_eq!(proposer.give_up(), Err(None));
    let mut proposer = with_own_accept([0, 0]);
    proposer.start(ballot(2_000));
    assert_eq!(proposer.give_up(), Ok(Outcome::Unknown));
}

#[test]
fn a_value_that_cannot_be_made_abandons_the_attempt() {
    let mut proposer = started(3);
    promised(&mut proposer, 1_000, [700, 700]);
    assert!(matches!(proposer.abandon(), Step::Retry { .. }));
    assert_eq!(proposer.decide(Decision::Write, Ballot::ZERO), Step::Wait);
    assert_eq!(proposer.first_accept(), None);
}

#[test]
fn in_joint_both_majorities_promise_hold_and_accept() {
    let old = Vec::from([1, 2, 3].map(replica));
    let new = Vec::from([1, 2, 4].map(replica));
    let mut proposer: Proposer<u64> = Proposer::new(QuorumRule::stable(old.clone()));
    proposer.start_in(QuorumRule::joint(old, new), ballot(1_000));
    assert_eq!(proposer.members().len(), 4);
    assert_eq!(proposer.on_promise(replica(1), promise(700)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(3), promise(700)), Step::Wait);
    assert_eq!(proposer.on_promise(replica(4), promise(0)), Step::Decide);
    // The old members agree on the value, but the new ones do not.
    assert!(!proposer.view().unwrap().is_settled);
    assert_eq!(proposer.holders(), [replica(1), replica(3)]);
    proposer.decide(Decision::Write, Ballot::ZERO);
    assert_eq!(proposer.on_accepted(replica(1), Ok(())), Step::Wait);
    assert_eq!(proposer.on_accepted(replica(3), Ok(())), Step::Wait);
    assert!(matches!(
        proposer.on_accepted(replica(4), Ok(())),
        Step::Done(_)
    ));
}

#[test]
fn one_replica_far_ahead_does_not_hold_the_others_up() {
    let ahead = || Err(refusal(Reason::Promised, 90_000));
    let mut proposer = started(3);
    assert_eq!(proposer.on_promise(replica(1), ahead()), Step::Wait);
    assert_eq!(proposer.on_promise(replica(2), promise(0)), Step::Wait);
    let near = Err(refusal(Reason::Promised, 1_500));
    let Step::Retry { past, .. } = proposer.on_promise(replica(3), near) else {
        panic!("no majority promised");
    };
    assert_eq!(past, ballot(1_500));
    // Replica 1 asks for a ballot far in the future. With the other replicas unreachable, the proposer cannot do without
    // replica 1. So the retry must exceed that ballot.
    let mut proposer = started(3);
    assert_eq!(proposer.on_promise(replica(1), ahead()), Step::Wait);
    assert_eq!(proposer.on_unreachable(replica(2)), Step::Wait);
    let Step::Retry { past, .. } = proposer.on_unreachable(replica(3)) else {
        panic!("a majority cannot answer any more");
    };
    assert_eq!(past, ballot(90_000));
}

/// `pass_over` skips the newest reported value and falls back to an older one. It must never fall back past a value that a
/// majority accepted.
///
/// The test tries every way in which three replicas can accept three ballots, with every majority that could promise.
#[test]
fn only_what_was_never_chosen_is_passed_over() {
    let mut passed = 0;
    for history in 0..8_u32.pow(3) {
        let accepted = |number: u32| (history >> (3 * number)) & 7;
        let is_chosen = |number: u32| accepted(number).count_ones() >= 2;
        let held = |replica: u32| {
            let newest = (0..3).rev().find(|n| (accepted(*n) >> replica) & 1 == 1);
            newest.map_or(0, |number| 100 * (u64::from(number) + 1))
        };
        for promising in [0b011_u32, 0b101, 0b110, 0b111] {
            let mut proposer = started(3);
            let mut steps = Vec::new();
            for number in (0..3).filter(|number| (promising >> number) & 1 == 1) {
                let from = replica(u128::from(number) + 1);
                let promise = Promise {
                    accepted: ballot(held(number)),
                    state: Some(held(number)),
                    floor: Ballot::ZERO,
                };
                if steps.contains(&Step::Decide) {
                    proposer.on_late_promise(from, promise);
                } else {
                    steps.push(proposer.on_promise(from, Ok(promise)));
                }
            }
            let mut before = proposer.view().unwrap().accepted;
            while proposer.pass_over(3) {
                passed += 1;
                let view = proposer.view().unwrap();
                assert!(view.accepted < before);
                before = view.accepted;
                let highest_chosen = (0..3).rev().find(|number| is_chosen(*number));
                let chosen = highest_chosen.map_or(0, |number| 100 * (u64::from(number) + 1));
                assert!(view.accepted >= ballot(chosen), "{history:o} {promising:b}");
                // The older value that the proposer falls back to must be rewritten, even if it is already chosen. Otherwise the
                // skipped value would keep the highest ballot, and a later attempt would find it again.
                let step = proposer.decide(Decision::Settle, Ballot::ZERO);
                assert_eq!(step, Step::SendAccept(Value::Same));
            }
        }
    }
    assert!(passed > 0);
}

#[test]
fn what_a_recovery_or_a_move_may_have_taken_witnesses_of_is_not_passed_over() {
    let rules = [
        // `unsafe-recover` has removed one of three members. The value must not be skipped, because the removed member may have
        // accepted it.
        (QuorumRule::stable(vec![replica(1), replica(2)]), false),
        (
            QuorumRule::joint(
                vec![replica(1), replica(2), replica(3)],
                vec![replica(2), replica(3), replica(4)],
            ),
            true,
        ),
        // The value must not be skipped, whatever the new members hold. Replicas 1 and 5 are a majority of the old members, and
        // may have accepted the value before the move.
        (
            QuorumRule::joint(
                vec![replica(1), replica(5), replica(2)],
                vec![replica(2), replica(3), replica(4)],
            ),
            false,
        ),
    ];
    for (rule, may_pass) in rules {
        let mut proposer = Proposer::new(rule);
        proposer.start(ballot(1_000));
        for number in 1..=4 {
            let held = if number == 1 { 700 } else { 500 };
            let promise = promise(held).unwrap();
            if proposer.view().is_none() {
                proposer.on_promise(replica(number), Ok(promise));
            } else {
                proposer.on_late_promise(replica(number), promise);
            }
        }
        assert_eq!(proposer.pass_over(3), may_pass);
    }
}

#[test]
fn with_a_member_down_a_doomed_attempt_still_learns_what_the_majority_asks_for() {
    let doomed = |reason| {
        let mut proposer = started(3);
        assert_eq!(proposer.on_unreachable(replica(1)), Step::Wait);
        let step = proposer.on_promise(replica(2), Err(refusal(reason, 900_000)));
        (proposer, step)
    };
    let (mut proposer, step) = doomed(Reason::Horizon);
    assert_eq!(step, Step::Wait);
    let step = proposer.on_promise(replica(3), promise(0));
    assert!(matches!(step, Step::Retry { .. }));
    assert_eq!(proposer.asked(), Some(ballot(900_000)));

    // The proposer retries without waiting for more replies if no majority can reply, or if its layout is outdated.
    let (mut proposer, _) = doomed(Reason::Horizon);
    let step = proposer.on_unreachable(replica(3));
    assert!(matches!(step, Step::Retry { .. }));
    assert!(matches!(doomed(Reason::Epoch).1, Step::Retry { .. }));
}

fn empty(floor: u64) -> Promise<u64> {
    Promise {
        accepted: Ballot::ZERO,
        state: None,
        floor: ballot(floor),
    }
}

#[test]
fn one_floor_below_an_accept_proves_that_no_tombstone_has_hidden_it() {
    for (floors, step) in [
        ([1_900, 999], Step::SendAccept(Value::New)),
        ([1_900, 1_000], Step::Done(Outcome::Unknown)),
    ] {
        let mut proposer = with_own_accept([0, 0]);
        proposer.start(ballot(2_000));
        proposer.on_promise(replica(1), Ok(empty(floors[0])));
        proposer.on_promise(replica(2), Ok(empty(floors[1])));
        let since = proposer.view().unwrap().floor;
        assert_eq!(proposer.decide(Decision::Write, since), step);
    }
}

/// When a replica's value is skipped, the floor in its promise must be ignored too. A floor is the ballot up to which a replica
/// may have dropped tombstones.
///
/// Replica 1 replies first. Then a tombstone at ballot 500 is dropped, so the other replicas reply with a floor of 500. After
/// replica 1's value is skipped, the view must show 500, because no other trace of the tombstone is left.
#[test]
fn the_floor_of_a_promise_that_is_passed_over_does_not_count() {
    let mut proposer = started(3);
    proposer.on_promise(replica(1), promise(700));
    proposer.on_promise(replica(2), Ok(empty(500)));
    proposer.on_late_promise(replica(3), empty(500));
    assert!(proposer.pass_over(3));
    let view = proposer.view().unwrap();
    assert_eq!((view.state, view.floor), (None, ballot(500)));
}
