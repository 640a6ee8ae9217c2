//! The driver on a paused clock. A status is the number of seconds since the wait began.

use super::*;
use std::cell::Cell;
use std::future::ready;

const PATIENCE: Duration = Duration::from_secs(90);

/// Returns the wait's result, and the second in which it ended.
async fn run(
    answer: impl Fn(u64) -> Result<u64, AdminError>,
    assess: impl FnMut(u64) -> Verdict<()>,
) -> (Result<(), Failure>, u64) {
    let began = Instant::now();
    let request = || ready(answer(began.elapsed().as_secs()));
    let result = until(true, None, request, assess).await;
    (result, began.elapsed().as_secs())
}

fn done_at(end_s: u64) -> impl Fn(u64) -> Verdict<()> {
    move |now_s| match now_s >= end_s {
        true => Verdict::Done(()),
        false => Verdict::Waiting(Progress::new("working").with_left(1)),
    }
}

fn blocked(left: Option<u64>) -> Verdict<()> {
    Verdict::Blocked {
        progress: Progress {
            left,
            ..Progress::default()
        },
        patience: PATIENCE,
        outcome: Err(Failure::failed("blocked")),
    }
}

fn outage() -> AdminError {
    AdminError::Unreachable {
        endpoint: "test".to_owned(),
        why: "connection refused".to_owned(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_that_the_command_has_needs_no_request() {
    let began = Instant::now();
    let request = || ready(Err(outage()));
    assert_eq!(until(true, Some(7), request, Verdict::Done).await, Ok(7));
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_short_wait_ends_promptly_and_a_long_one_polls_rarely() {
    assert_eq!(run(Ok, done_at(1)).await, (Ok(()), 1));
    let polls = Cell::new(0);
    let count = |now_s| {
        polls.set(polls.get() + 1);
        Ok(now_s)
    };
    let (result, ended_s) = run(count, done_at(3_600)).await;
    assert_eq!(result, Ok(()));
    assert!((3_600..=3_602).contains(&ended_s), "{ended_s}");
    assert!((1_800..1_900).contains(&polls.get()), "{polls:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failure_keeps_its_exit_code() {
    let failure = Failure::usage("wrong");
    let ended = run(Ok, |_| Verdict::Failed(failure.clone())).await;
    assert_eq!(ended, (Err(failure), 0));
}

#[tokio::test(start_paused = true)]
async fn brief_outages_are_outlasted_and_a_long_one_ends_the_wait() {
    let brief = |now_s: u64| match now_s % 60 < 50 {
        true => Err(outage()),
        false => Ok(now_s),
    };
    assert_eq!(run(brief, done_at(200)).await.0, Ok(()));
    let ended = run(|_| Err(outage()), done_at(200)).await;
    assert_eq!(
        ended,
        (Err(Failure::failed(outage())), OUTAGE_MAX.as_secs())
    );
}

#[tokio::test(start_paused = true)]
async fn another_error_ends_the_wait_at_once() {
    let error = || AdminError::Endpoint("test".to_owned());
    let ended = run(|_| Err(error()), done_at(200)).await;
    assert_eq!(ended, (Err(Failure::failed(error())), 0));
}

#[tokio::test(start_paused = true)]
async fn patience_counts_from_the_last_sign_of_progress() {
    type Assess = fn(u64) -> Verdict<()>;
    let cases: [(Assess, u64); 4] = [
        (|_| blocked(None), 0),
        (|now_s| blocked(Some(200 - now_s.min(200))), 200),
        // A count that is missing now and then has not changed.
        (|now_s| blocked((now_s % 10 < 5).then_some(1)), 0),
        (
            |now_s| match now_s < 200 {
                true => Verdict::Waiting(Progress::default()),
                false => blocked(None),
            },
            200,
        ),
    ];
    for (assess, progressed_s) in cases {
        let (result, ended_s) = run(Ok, assess).await;
        assert_eq!(result, Err(Failure::failed("blocked")));
        let due_s = progressed_s + PATIENCE.as_secs();
        assert!(ended_s.abs_diff(due_s) <= 4, "{ended_s}, not {due_s}");
    }
}
