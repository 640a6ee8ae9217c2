//! When the report speaks of people, and when it stays silent.

use super::evidence::people;
use super::healthy;
use super::steps::check_steps;
use crate::people::{claims, look};
use ringfort_admin_api::claim::ClaimState;
use ringfort_admin_api::people::PeopleEvidence;

const HOUR_MS: u64 = 3_600_000;

/// The findings in words, some hours after the last check.
fn after(hours: u64, spoil: impl Fn(&mut PeopleEvidence)) -> String {
    let (mut status, mut findings) = (healthy(), Vec::new());
    status.nodes[0].uptime_s = Some(1_000);
    spoil(people(&mut status));
    status.at_ms += hours * HOUR_MS;
    look(&status, &mut findings);
    findings.iter().for_each(check_steps);
    let words = findings.iter().map(|it| {
        let rank = if it.is_problem { "problem" } else { "note" };
        format!("{rank} {}: {}", it.code, it.what)
    });
    words.collect()
}

#[track_caller]
fn says(report: &str, parts: &[&str]) {
    assert!(parts.iter().all(|it| report.contains(it)), "{report}");
}

#[test]
fn a_failing_check_is_a_problem_long_before_keys_pause() {
    assert_eq!(after(0, |_| {}), "");
    let fail = |it: &mut PeopleEvidence| it.check_error = Some("it is down".to_owned());
    says(
        &after(0, fail),
        &[
            "problem directory-unchecked",
            "it is down",
            "begin to pause",
        ],
    );
    says(&after(24, fail), &["2 people are paused"]);
    // A wrong set-up shows before anybody has signed in, but an old error does not outlive the directory.
    let empty = |every_ms| {
        after(0, |it| {
            fail(it);
            (it.people, it.check_every_ms) = (Vec::new(), every_ms);
        })
    };
    says(&empty(Some(1)), &["it is down"]);
    assert_eq!(empty(None), "");
}

#[test]
fn a_check_that_nobody_makes_is_noticed_by_every_process() {
    says(
        &after(1, |_| {}),
        &["problem", "No gateway", "begin to pause"],
    );
    says(&after(0, |it| it.last_check = None), &["No gateway"]);
    let elsewhere = |it: &mut PeopleEvidence| it.check_every_ms = None;
    assert_eq!(after(1, elsewhere), "");
    says(&after(19, elsewhere), &["No gateway", "begin to pause"]);
    let fail = |it: &mut PeopleEvidence| {
        (it.is_following, it.check_error) = (true, Some("it is down".to_owned()))
    };
    says(&after(1, fail), &["problem", "it is down"]);
    let follow = |it: &mut PeopleEvidence| it.is_following = true;
    assert_eq!(after(1, follow), "");
    says(&after(19, follow), &["problem", "from the leading site"]);
}

#[test]
fn a_leaver_is_no_problem_but_a_filter_that_finds_nobody_is() {
    assert_eq!(after(0, |it| it.people[0].is_missing = true), "");
    let lose = |it: &mut PeopleEvidence| it.people.iter_mut().for_each(|it| it.is_missing = true);
    says(
        &after(0, lose),
        &["problem people-missing", "2 of 2 people"],
    );
}

#[test]
fn keys_from_openid_get_a_note_around_the_end_of_their_period() {
    let openid = |it: &mut PeopleEvidence| {
        it.check_every_ms = None;
        it.people[0].has_keys = false;
        it.people
            .iter_mut()
            .for_each(|it| it.keys_last_ms = Some(24 * HOUR_MS));
    };
    assert_eq!(after(17, openid) + &after(31, openid), "");
    says(
        &after(19, openid),
        &["note people-keys-pausing", "1 person", "ann"],
    );
    let unreachable =
        |it: &mut PeopleEvidence| it.unreachable_issuer = Some("https://id".to_owned());
    says(
        &after(0, unreachable),
        &["problem provider-unusable", "https://id"],
    );
}

#[test]
fn keys_that_wait_for_a_deleted_policy_get_a_note() {
    let delete = |it: &mut PeopleEvidence| it.people[1].missing_policy = Some("closed".to_owned());
    says(
        &after(0, delete),
        &["note people-keys-pausing", "1 person", "closed"],
    );
}

#[test]
fn people_who_cannot_be_read_are_not_fine() {
    let mut status = healthy();
    status.people = Some(Err("it took too long".to_owned()));
    assert_eq!(claims(&status)[0].state, ClaimState::Unknown);
}
