use super::line::Line;
use super::*;
use crate::checkers::history as small;
use crate::checkers::linearizability;
use crate::random::Random;
use operation::{ABSENT, Act, Condition, OPEN};
use serde_json::{Value as Json, json};

const STEPS: usize = 2_000_000;

/// A history of (client, called, returned, the rest of the line).
fn history(of: &[(u64, u64, Json)]) -> Vec<Line> {
    let lines = of.iter().enumerate().map(|(op, (called, returned, rest))| {
        let mut line = json!({"client": 1, "op": op, "called": called, "outcome": "ok"});
        let all = line.as_object_mut().unwrap();
        if *returned != OPEN {
            all.insert("returned".to_owned(), json!(returned));
        }
        all.extend(rest.as_object().unwrap().clone());
        if !all.contains_key("key") && !all.contains_key("prefix") {
            all.insert("key".to_owned(), json!("k"));
        }
        Line::parse(&line.to_string()).unwrap()
    });
    lines.collect()
}

fn put(value: &str) -> Json {
    json!({"kind": "put", "value": value})
}

fn put_if(value: &str, wanted: &str) -> Json {
    json!({"kind": "put", "value": value, "if_match": wanted})
}

fn get(value: &str) -> Json {
    json!({"kind": "get", "value": value})
}

fn get_nothing() -> Json {
    json!({"kind": "get"})
}

fn delete() -> Json {
    json!({"kind": "delete"})
}

fn with(mut line: Json, outcome: &str) -> Json {
    line["outcome"] = json!(outcome);
    line
}

/// The promises that a history breaks.
fn broken(of: &[(u64, u64, Json)]) -> Vec<&'static str> {
    let report = check(&history(of), STEPS);
    assert!(report.undecided.is_empty(), "{report:?}");
    report.violations.iter().map(|it| it.promise).collect()
}

fn fine(of: &[(u64, u64, Json)]) {
    let report = check(&history(of), STEPS);
    assert!(
        report.undecided.is_empty() && report.violations.is_empty(),
        "{report:#?}"
    );
}

#[test]
fn a_sequence_of_everything_is_fine() {
    fine(&[
        (0, 1, get_nothing()),
        (2, 3, put("a")),
        (4, 5, get("a")),
        (6, 7, put_if("b", "a")),
        (8, 9, with(put_if("c", "a"), "no")),
        (
            10,
            11,
            json!({"kind": "list", "prefix": "", "listed": {"k": "b"}}),
        ),
        (12, 13, delete()),
        (14, 15, json!({"kind": "list", "prefix": "", "listed": {}})),
        (
            16,
            17,
            json!({"kind": "put", "value": "d", "if_absent": true}),
        ),
        (
            18,
            19,
            with(
                json!({"kind": "put", "value": "e", "if_absent": true}),
                "no",
            ),
        ),
        (20, 21, get("d")),
    ]);
}

#[test]
fn a_stale_read_is_refused() {
    let stale = [(0, 1, put("a")), (2, 3, put("b")), (4, 5, get("a"))];
    assert_eq!(broken(&stale), ["no stale read"]);
    fine(&[(0, 1, put("a")), (2, 6, put("b")), (4, 5, get("a"))]);
    // Two reads of an overlapping write, one after the other, that go back.
    let back = [
        (0, 1, put("a")),
        (2, 9, put("b")),
        (3, 4, get("b")),
        (5, 6, get("a")),
    ];
    assert_eq!(broken(&back), ["linearizable keys"]);
}

#[test]
fn a_lost_write_is_refused() {
    assert_eq!(
        broken(&[(0, 1, put("a")), (2, 3, get_nothing())]),
        ["no acknowledged write is lost"]
    );
    let listed = json!({"kind": "list", "prefix": "", "listed": {}});
    assert_eq!(
        broken(&[(0, 1, put("a")), (2, 3, listed.clone())]),
        ["no acknowledged write is lost"]
    );
    fine(&[(0, 3, put("a")), (2, 4, listed)]);
    // A removal before it is no excuse, one that may yet happen is.
    let before = [
        (0, 1, put("z")),
        (2, 3, delete()),
        (4, 5, put("a")),
        (6, 7, get_nothing()),
    ];
    assert_eq!(broken(&before), ["no acknowledged write is lost"]);
    fine(&[
        (0, 1, put("a")),
        (2, OPEN, with(delete(), "unknown")),
        (4, 5, get_nothing()),
    ]);
}

#[test]
fn a_delete_that_comes_back_is_refused() {
    let back = [(0, 1, put("a")), (2, 3, delete()), (4, 5, get("a"))];
    assert_eq!(broken(&back), ["what was deleted stays deleted"]);
    let listed = json!({"kind": "list", "prefix": "", "listed": {"k": "a"}});
    let back = [(0, 1, put("a")), (2, 3, delete()), (4, 5, listed)];
    assert_eq!(broken(&back), ["what was deleted stays deleted"]);
    // Nothing was seen of the delete but its effect, and then the value again.
    let back = [
        (0, 1, put("a")),
        (2, OPEN, with(delete(), "unknown")),
        (4, 5, get_nothing()),
        (6, 7, get("a")),
    ];
    assert_eq!(broken(&back), ["linearizable keys"]);
}

#[test]
fn two_winners_are_refused() {
    let two = [
        (0, 1, put("a")),
        (2, 9, put_if("b", "a")),
        (3, 8, put_if("c", "a")),
    ];
    assert_eq!(broken(&two), ["one winner of a condition"]);
    let create = |value: &str| json!({"kind": "put", "value": value, "if_absent": true});
    assert_eq!(
        broken(&[(0, 9, create("a")), (1, 8, create("b"))]),
        ["linearizable keys"]
    );
    fine(&[
        (0, 9, create("a")),
        (1, 8, create("b")),
        (2, OPEN, with(delete(), "unknown")),
    ]);
    // A removal on a condition is a winner like another.
    let remove = json!({"kind": "delete", "if_match": "a"});
    let two = [(0, 1, put("a")), (2, 9, put_if("b", "a")), (3, 8, remove)];
    assert_eq!(broken(&two), ["one winner of a condition"]);
}

#[test]
fn what_was_not_written_is_refused() {
    assert_eq!(broken(&[(0, 1, get("a"))]), ["what is read was written"]);
    assert_eq!(
        broken(&[(0, 1, get("a")), (2, 3, put("a"))]),
        ["what is read was written"]
    );
    let refused = [(0, 1, with(put("a"), "refused")), (2, 3, get("a"))];
    assert_eq!(broken(&refused), ["a definite no never took effect"]);
    let failed = [
        (0, 1, put("a")),
        (2, 3, with(put_if("b", "z"), "no")),
        (4, 5, get("b")),
    ];
    assert_eq!(broken(&failed), ["a definite no never took effect"]);
    let torn = json!({"kind": "get", "value": "a", "torn": "byte 7 is another's"});
    assert_eq!(broken(&[(0, 1, put("a")), (2, 3, torn)]), ["no torn body"]);
}

#[test]
fn a_condition_that_failed_wrongly_is_refused() {
    let wrong = [(0, 1, put("a")), (2, 3, with(put_if("b", "a"), "no"))];
    assert_eq!(broken(&wrong), ["linearizable keys"]);
    // A write that was never answered, or that nobody saw, explains it.
    fine(&[
        (0, 1, put("a")),
        (1, OPEN, with(put("u"), "unknown")),
        (2, 3, with(put_if("b", "a"), "no")),
    ]);
    fine(&[
        (0, 10, put("a")),
        (0, 5, put("u")),
        (4, 6, get("a")),
        (20, 30, with(put_if("b", "a"), "no")),
    ]);
}

#[test]
fn an_upload_ends_once() {
    let ends = |mut line: Json, upload: &str| {
        line["ends"] = json!(upload);
        line
    };
    let abort = json!({"kind": "abort"});
    let all = |one: &str, other: &str, aborted: &str| {
        vec![
            (0, 9, with(ends(put("a"), "u"), one)),
            (1, 8, with(ends(put("b"), "u"), other)),
            (2, 7, with(ends(abort.clone(), "u"), aborted)),
        ]
    };
    for (one, other, aborted) in [
        ("ok", "no", "no"),
        ("no", "no", "ok"),
        ("no", "refused", "no"),
        ("unknown", "no", "no"),
    ] {
        fine(&all(one, other, aborted));
    }
    assert_eq!(broken(&all("ok", "ok", "no")), ["an upload ends once"]);
    assert_eq!(broken(&all("ok", "no", "ok")), ["an upload ends once"]);
    assert_eq!(
        broken(&all("no", "no", "no")),
        ["an open upload can be ended"]
    );
    // Nobody was told of it, but somebody has seen it.
    let mut seen = all("unknown", "no", "ok");
    fine(&seen);
    seen.push((10, 11, get("a")));
    assert_eq!(broken(&seen), ["an upload ends once"]);
    let mut seen = all("ok", "no", "no");
    seen.extend([(20, 21, get("b"))]);
    assert!(broken(&seen).contains(&"a definite no never took effect"));
}

#[test]
fn an_unknown_write_happens_once_and_at_any_time() {
    let unknown = (0, OPEN, with(put("u"), "unknown"));
    fine(&[
        unknown.clone(),
        (1, 2, get_nothing()),
        (3, 4, put("a")),
        (5, 6, get("u")),
    ]);
    let twice = [
        unknown,
        (1, 2, get("u")),
        (3, 4, put("a")),
        (5, 6, get("u")),
    ];
    assert_eq!(broken(&twice), ["no stale read"]);
}

#[test]
fn a_long_history_of_many_clients_is_judged_in_linear_time() {
    let mut random = Random::new(7);
    let mut of = Vec::new();
    let (mut state, mut now) = (None::<String>, 100);
    for number in 0..40_000 {
        // Each takes effect at its own moment, and lasts over up to 10 others.
        now += 10;
        let (called, returned) = (now - random.below(50), now + random.below(50));
        let called = called.min(now);
        let value = format!("v{number}");
        let line = match random.weighted(&[50, 30, 10, 10]) {
            0 => state.as_ref().map_or_else(get_nothing, |value| get(value)),
            1 => {
                state = Some(value.clone());
                put(&value)
            }
            2 => {
                state = None;
                delete()
            }
            _ => match state.clone() {
                Some(now) => {
                    state = Some(value.clone());
                    put_if(&value, &now)
                }
                None => with(put_if(&value, "nowhere"), "no"),
            },
        };
        let is_lost = line["kind"] != "get" && line["outcome"] != "no" && random.chance(20);
        let unseen = random.chance(500);
        of.push(match is_lost {
            true if unseen => (
                called + 100,
                OPEN,
                with(put(&format!("u{number}")), "unknown"),
            ),
            true => (called + 100, OPEN, with(line, "unknown")),
            false => (called + 100, returned + 100, line),
        });
        if is_lost && unseen {
            // It never happened: what was there before it is there still, but who knows. Write anew.
            state = Some(format!("n{number}"));
            now += 400;
            of.push((now, now + 1, put(&format!("n{number}"))));
            now += 400;
        }
    }
    let report = check(&history(&of), STEPS);
    assert!(
        report.violations.is_empty() && report.undecided.is_empty(),
        "{report:#?}"
    );
    // And one read, in the middle of it, of what was there a little earlier.
    let middle = of.len() / 2;
    let read = of[middle..]
        .iter()
        .position(|it| it.2["kind"] == "get")
        .unwrap()
        + middle;
    let earlier = of[..read - 60]
        .iter()
        .rev()
        .find(|it| it.2["kind"] == "put")
        .unwrap();
    of[read].2 = get(earlier.2["value"].as_str().unwrap());
    let report = check(&history(&of), STEPS);
    assert!(!report.violations.is_empty(), "{report:#?}");
}

/// A small history: of a register that is right, with one answer turned into another in half of all cases.
fn drawn(random: &mut Random) -> Vec<Operation> {
    let clients = random.between(2, 4);
    let mut free_at = vec![0; usize::try_from(clients).unwrap()];
    let (mut operations, mut state, mut next) = (Vec::new(), ABSENT, 2);
    let mut now = 0;
    for line in 0..usize::try_from(random.between(3, 11)).unwrap() {
        let client = random.index(free_at.len());
        now = u64::max(now, free_at[client]) + random.below(3);
        let called = free_at[client] + random.below(now - free_at[client] + 1);
        let returned = now + random.below(6);
        free_at[client] = returned + 1;
        let condition = match random.weighted(&[5, 2, 4]) {
            0 => Condition::Always,
            1 => Condition::Absent,
            _ if random.chance(600) => Condition::Match(state.max(2)),
            _ => Condition::Match(u32::try_from(random.between(2, u64::from(next))).unwrap()),
        };
        let to = match random.chance(300) {
            true => ABSENT,
            false => {
                next += 1;
                next - 1
            }
        };
        let act = match random.weighted(&[5, 6, 2]) {
            0 => Act::Read(state),
            1 if condition.holds(state) => {
                state = to;
                Act::Wrote(to, condition)
            }
            1 => Act::Failed(condition),
            _ => {
                if condition.holds(state) && random.chance(500) {
                    state = to;
                }
                Act::MayWrite(to, condition)
            }
        };
        let returned = if matches!(act, Act::MayWrite(..)) {
            OPEN
        } else {
            returned
        };
        operations.push(Operation {
            act,
            called,
            returned,
            is_listed: false,
            line,
        });
    }
    if random.chance(500) {
        let at = random.index(operations.len());
        let other = u32::try_from(random.below(u64::from(next))).unwrap();
        let other = if other == 1 { ABSENT } else { other };
        operations[at].act = match operations[at].act {
            Act::Read(_) => Act::Read(other),
            Act::Failed(condition) => Act::Wrote(next, condition),
            Act::Wrote(_, condition) if condition != Condition::Always => Act::Failed(condition),
            act => act,
        };
    }
    operations.sort_by_key(|it| it.called);
    operations
}

fn as_small(op: &Operation) -> small::Operation {
    let written = |value: u32| {
        let etag = u16::try_from(value).unwrap();
        (value != ABSENT).then_some(small::Written { writer: etag, etag })
    };
    let on = |condition| match condition {
        Condition::Always => small::Condition::Always,
        Condition::Absent => small::Condition::Absent,
        Condition::Match(value) => small::Condition::Matches(u16::try_from(value).unwrap()),
    };
    let write = |to, condition| match written(to) {
        Some(value) => small::Request::Put(value, on(condition)),
        None => small::Request::Delete(on(condition)),
    };
    let (request, answer) = match op.act {
        Act::Read(value) => (small::Request::Get, small::Answer::Found(written(value))),
        Act::Failed(condition) => (write(ABSENT, condition), small::Answer::ConditionFailed),
        Act::Wrote(to, condition) => (write(to, condition), small::Answer::Done),
        Act::MayWrite(to, condition) => (write(to, condition), small::Answer::Unknown),
        Act::Refused(_) => unreachable!("none is drawn"),
    };
    small::Operation {
        key: 0,
        request,
        called: op.called,
        returned: op.returned,
        answer,
    }
}

/// The search and the simple one of the simulation say the same of small histories, right and wrong ones; and what is
/// seen without a search is always wrong by the search too.
#[test]
fn the_search_agrees_with_the_simple_one() {
    let (mut wrong, mut plain) = (0, 0);
    for seed in 0..60_000 {
        let operations = drawn(&mut Random::new(seed));
        let simple: Vec<small::Operation> = operations.iter().map(as_small).collect();
        let is_right = linearizability::check(&simple).is_ok();
        let verdict = order::check(&operations, STEPS);
        let agrees = match verdict {
            order::Verdict::Explained => is_right,
            order::Verdict::Unexplained(_) => !is_right,
            order::Verdict::Undecided => false,
        };
        assert!(
            agrees,
            "seed {seed}: {is_right} {verdict:?} {operations:#?}"
        );
        let seen = plain::check(&operations);
        assert!(
            seen.is_empty() || !is_right,
            "seed {seed}: {seen:?} {operations:#?}"
        );
        wrong += usize::from(!is_right);
        plain += usize::from(!seen.is_empty());
    }
    // Both kinds are there in numbers.
    assert!(
        (10_000..50_000).contains(&wrong) && plain > 5_000,
        "{wrong} {plain}"
    );
}
