//! Tests of long-running requests, with tokio's paused clock.

use super::*;
use crate::exchange::xml;
use std::sync::atomic::{AtomicUsize, Ordering};

const CALL: Option<InvocationDigest> = Some([7; 16]);

fn made(document: &'static str) -> Result<BufferedResponse, S3Error> {
    BufferedResponse::of(xml(document.to_owned()))
}

/// Returns work that is accepted at once, and ends with `outcome` after `takes`. Each run is counted in `runs`.
fn run(
    runs: &Arc<AtomicUsize>,
    own: &Arc<RequestTask>,
    takes: Duration,
    outcome: Result<BufferedResponse, S3Error>,
) -> impl Future<Output = Result<BufferedResponse, S3Error>> + use<> {
    let (runs, own) = (Arc::clone(runs), Arc::clone(own));
    async move {
        runs.fetch_add(1, Ordering::Relaxed);
        own.begin();
        sleep(takes).await;
        outcome
    }
}

async fn document_of(waiting: TaskWaiter) -> Bytes {
    waiting.outcome().await.unwrap().document
}

#[tokio::test(start_paused = true)]
async fn what_ends_within_a_moment_has_its_own_status_and_what_lasts_is_begun_with_200() {
    let refused = Err(S3Error::new(ErrorCode::NoSuchKey));
    for (takes, is_told) in [(RESULT_WAIT / 2, true), (2 * RESULT_WAIT, false)] {
        let (tasks, own, runs) = (Arc::default(), Arc::default(), Arc::default());
        let work = run(&runs, &own, takes, refused.clone());
        let mut waiting = TaskRegistry::enter(&tasks, None, &own, work);
        let began = Instant::now();
        let outcome = waiting.within(began, RESULT_WAIT).await;
        assert_eq!(outcome.is_some(), is_told);
        assert!(began.elapsed() < RESULT_WAIT + Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_whose_headers_matter_is_held_back_longer_but_not_until_clients_give_up() {
    for (takes, is_told) in [(3 * RESULT_WAIT, true), (2 * CHECKING_WAIT, false)] {
        let (tasks, own, runs) = (Arc::default(), Arc::default(), Arc::default());
        let work = run(&runs, &own, takes, made("copy"));
        let mut waiting = TaskRegistry::enter(&tasks, None, &own, work);
        let outcome = waiting.within(Instant::now(), CHECKING_WAIT).await;
        assert_eq!(outcome.is_some(), is_told);
    }
}

/// A refusal must get its real status even if the checks are slow. SDKs treat an error inside a 200 response as a server fault,
/// and send the whole request again.
#[tokio::test(start_paused = true)]
async fn a_refusal_that_is_found_late_still_has_its_own_status() {
    let (tasks, own) = (Arc::default(), Arc::default());
    let judging = async {
        sleep(3 * RESULT_WAIT).await;
        Err(ErrorCode::PreconditionFailed.into())
    };
    let mut waiting = TaskRegistry::enter(&tasks, None, &own, judging);
    let outcome = waiting.within(Instant::now(), RESULT_WAIT).await.unwrap();
    assert_eq!(outcome.unwrap_err().code, ErrorCode::PreconditionFailed);
}

#[tokio::test(start_paused = true)]
async fn a_later_try_of_the_same_call_meets_the_first_or_its_success() {
    let tasks: Arc<TaskRegistry> = Arc::default();
    let runs = Arc::default();
    let ask = |call, document| {
        let own = Arc::default();
        let work = run(&runs, &own, 10 * RESULT_WAIT, made(document));
        tasks.enter(call, &own, work)
    };
    let first = ask(CALL, "first");
    let another = ask(Some([8; 16]), "another");
    sleep(RESULT_WAIT).await;
    // The client of the first try gives up.
    drop(first);
    assert_eq!(document_of(ask(CALL, "second")).await, "first");
    assert_eq!(document_of(another).await, "another");
    sleep(RESULT_TTL / 2).await;
    assert_eq!(document_of(ask(CALL, "third")).await, "first");
    sleep(RESULT_TTL).await;
    assert!(tasks.0.lock().is_empty(), "nothing is kept for ever");
    assert_eq!(document_of(ask(CALL, "fourth")).await, "fourth");
    assert_eq!(runs.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn a_try_behind_a_failure_begins_anew() {
    let tasks: Arc<TaskRegistry> = Arc::default();
    let runs = Arc::default();
    for _ in 0..2 {
        let own = Arc::default();
        let failure = Err(S3Error::new(ErrorCode::ServiceUnavailable));
        let work = run(&runs, &own, 2 * RESULT_WAIT, failure);
        let waiting = tasks.enter(CALL, &own, work);
        assert!(waiting.watch().await.is_err());
    }
    assert_eq!(runs.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn work_that_nobody_can_come_back_for_ends_with_its_client() {
    for (call, is_finished) in [(None, false), (CALL, true)] {
        let tasks: Arc<TaskRegistry> = Arc::default();
        let own: Arc<RequestTask> = Arc::default();
        let copied = Arc::new(AtomicUsize::new(0));
        let (work, count) = (Arc::clone(&own), Arc::clone(&copied));
        let copying = async move {
            let copy = async {
                sleep(10 * RESULT_WAIT).await;
                count.fetch_add(1, Ordering::Relaxed);
                Ok(())
            };
            let copied = work.run_while_awaited(copy).await;
            copied.map_err(|_| S3Error::new(ErrorCode::RequestTimeout))?;
            made("copy")
        };

        let waiting = tasks.enter(call, &own, copying);
        sleep(RESULT_WAIT).await;
        drop(waiting);
        sleep(10 * RESULT_WAIT).await;
        assert_eq!(copied.load(Ordering::Relaxed), usize::from(is_finished));
    }
}
