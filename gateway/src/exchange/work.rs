//! Work that may take minutes: it runs as its own task, which an SDK's retry of the same call joins.

use super::{Response, ResponseBody};
use crate::metrics;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http::HeaderMap;
use parking_lot::Mutex;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::id::InvocationDigest;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// How long an answer is held back so that its status can still reflect the outcome.
pub(crate) const MOMENT: Duration = Duration::from_secs(5);
/// The same while the request may still be refused: shorter than any SDK's timeout (AWS SDK for Java: 30 s).
pub(crate) const JUDGED_WITHIN: Duration = Duration::from_secs(20);
/// How long a slow success is kept for a client that has timed out and retries.
const KEPT: Duration = Duration::from_secs(60);

/// The progress of a request's work.
#[derive(Clone, Debug, Default)]
pub(crate) enum Stage {
    /// It may still be refused.
    #[default]
    Judged,
    Working,
    Done(Result<Made, S3Error>),
}

impl Stage {
    fn is_done(&self) -> bool {
        matches!(self, Self::Done(_))
    }
}

/// A successful answer.
#[derive(Clone, Debug)]
pub(crate) struct Made {
    headers: HeaderMap,
    pub(crate) document: Bytes,
}

impl Made {
    pub(crate) fn of(answer: Response) -> Result<Self, S3Error> {
        let (head, body) = answer.into_parts();
        match body {
            ResponseBody::Full(document) => Ok(Self {
                headers: head.headers,
                document,
            }),
            _ => Err(ErrorCode::InternalError.into()),
        }
    }

    pub(crate) fn into_answer(self) -> Response {
        let mut answer = Response::new(ResponseBody::Full(self.document));
        *answer.headers_mut() = self.headers;
        answer
    }
}

/// The work of a request.
#[derive(Default)]
pub(crate) struct Work {
    stage: watch::Sender<Stage>,
    /// Has one receiver for each caller that is waiting for the outcome or may come back for it.
    wanted: watch::Sender<()>,
}

impl Work {
    /// Marks the request as accepted: from here on it may take a long time.
    pub(crate) fn begin(&self) {
        self.stage.send_replace(Stage::Working);
    }

    fn waiting(&self) -> Waiting {
        Waiting {
            stage: self.stage.subscribe(),
            _wants: self.wanted.subscribe(),
        }
    }

    /// Runs `work` for as long as somebody is waiting for the outcome or may come back for it. `work` must be safe to cancel at
    /// any point.
    pub(crate) async fn while_wanted<T>(
        &self,
        work: impl Future<Output = Result<T, OperationError>>,
    ) -> Result<T, OperationError> {
        tokio::select! {
            biased;
            done = work => done,
            () = self.wanted.closed() => Err(ErrorCode::RequestTimeout.into()),
        }
    }
}

/// A caller waiting for an outcome.
#[derive(Clone)]
pub(crate) struct Waiting {
    stage: watch::Receiver<Stage>,
    _wants: watch::Receiver<()>,
}

impl Waiting {
    /// The outcome, if it is ready before something must be sent to the client. Work that can no longer be refused gets `limit`.
    pub(crate) async fn within(
        &mut self,
        began: Instant,
        limit: Duration,
    ) -> Option<Result<Made, S3Error>> {
        let is_begun = |stage: &Stage| !matches!(stage, Stage::Judged);
        let begun = timeout_at(began + JUDGED_WITHIN, self.stage.wait_for(is_begun)).await;
        if begun.is_ok_and(|begun| begun.is_ok()) {
            let done = self.stage.wait_for(Stage::is_done);
            // Done, timed out or shutting down: the stage tells which.
            let _ = timeout_at(began + limit, done).await;
        }
        self.so_far()
    }

    fn so_far(&self) -> Option<Result<Made, S3Error>> {
        match &*self.stage.borrow() {
            Stage::Done(outcome) => Some(outcome.clone()),
            Stage::Judged | Stage::Working => None,
        }
    }

    /// The outcome. The work stays wanted until this future ends or is dropped.
    pub(crate) async fn outcome(self) -> Result<Made, S3Error> {
        self.watch().await
    }

    /// The outcome, for an observer that is no reason to keep working.
    pub(crate) fn watch(&self) -> impl Future<Output = Result<Made, S3Error>> + use<> {
        outcome(self.stage.clone())
    }
}

async fn outcome(mut stage: watch::Receiver<Stage>) -> Result<Made, S3Error> {
    match stage.wait_for(Stage::is_done).await.as_deref() {
        Ok(Stage::Done(outcome)) => outcome.clone(),
        // The task ended without an outcome: the process is shutting down.
        Ok(_) | Err(_) => Err(ErrorCode::InternalError.into()),
    }
}

/// Work in progress and recent successes, by the call that asked for them.
#[derive(Default)]
pub(crate) struct WorkRegistry(Mutex<HashMap<InvocationDigest, Waiting>>);

impl WorkRegistry {
    /// Starts the work, unless an earlier attempt of the same call already has.
    pub(crate) fn enter(
        self: &Arc<Self>,
        call: Option<InvocationDigest>,
        own: &Arc<Work>,
        run: impl Future<Output = Result<Made, S3Error>> + Send + 'static,
    ) -> Waiting {
        let waiting = own.waiting();
        if let Some(call) = call {
            let mut works = self.0.lock();
            if let Some(earlier) = works.get(&call)
                && !matches!(&*earlier.stage.borrow(), Stage::Done(Err(_)))
            {
                return earlier.clone();
            }
            works.insert(call, waiting.clone());
        }
        let (works, own) = (Arc::clone(self), Arc::clone(own));
        tokio::spawn(async move {
            let began = Instant::now();
            let outcome = run.await;
            let is_kept = outcome.is_ok() && began.elapsed() >= MOMENT;
            own.stage.send_replace(Stage::Done(outcome));
            if let Some(call) = call {
                if is_kept {
                    sleep(KEPT).await;
                }
                works.leave(&call, &own);
            }
        });
        waiting
    }

    fn leave(&self, call: &InvocationDigest, own: &Work) {
        let mut works = self.0.lock();
        let stage = own.stage.subscribe();
        // After a failure, a later attempt may have replaced the entry.
        if works
            .get(call)
            .is_some_and(|kept| kept.stage.same_channel(&stage))
        {
            works.remove(call);
        }
    }
}

/// A panic in a handler is a bug: it is logged, not shown to the client.
pub(crate) async fn caught<T>(
    request_id: &str,
    work: impl Future<Output = Result<T, S3Error>>,
) -> Result<T, S3Error> {
    let done = AssertUnwindSafe(work).catch_unwind().await;
    done.unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("not a text");
        tracing::error!(%request_id, panic = message, "a handler panicked");
        metrics::panicked();
        Err(ErrorCode::InternalError.into())
    })
}

#[cfg(test)]
#[path = "work_tests.rs"]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
