//! Runs requests that may take minutes in tasks of their own. An SDK's retry waits for the existing task instead of starting
//! another.

use super::{Response, ResponseBody};
use crate::metrics;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http::HeaderMap;
use parking_lot::Mutex;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::id::InvocationDigest;
use ringfort_wire::timeline::Timeline;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// How long the gateway holds back a response, hoping that the work ends and its real status can be sent. After that, it sends
/// status 200 while the work continues, so that the client does not time out.
pub(crate) const RESULT_WAIT: Duration = Duration::from_secs(5);
/// The longer wait that replaces [`RESULT_WAIT`] while the request is still being checked, so that a refusal gets its real
/// status. It is shorter than any SDK's timeout (30 s in the AWS SDK for Java).
pub(crate) const CHECKING_WAIT: Duration = Duration::from_secs(20);
/// How long the result of a slow, successful request is kept for a client that has timed out and retries.
const RESULT_TTL: Duration = Duration::from_secs(60);

/// The progress of a request's work.
#[derive(Clone, Debug, Default)]
pub(crate) enum TaskStage {
    /// The request is being checked, and may still be refused.
    #[default]
    Checking,
    Working,
    Done(Result<BufferedResponse, S3Error>),
}

impl TaskStage {
    fn is_done(&self) -> bool {
        matches!(self, Self::Done(_))
    }
}

/// A successful response.
#[derive(Clone, Debug)]
pub(crate) struct BufferedResponse {
    headers: HeaderMap,
    pub(crate) document: Bytes,
}

impl BufferedResponse {
    pub(crate) fn of(response: Response) -> Result<Self, S3Error> {
        let (head, body) = response.into_parts();
        match body {
            ResponseBody::Full(document) => Ok(Self {
                headers: head.headers,
                document,
            }),
            _ => Err(ErrorCode::InternalError.into()),
        }
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = Response::new(ResponseBody::Full(self.document));
        *response.headers_mut() = self.headers;
        response
    }
}

/// Tracks the progress of a long-running request, and whether anyone still wants its outcome.
#[derive(Default)]
pub(crate) struct RequestTask {
    stage: watch::Sender<TaskStage>,
    /// Tracks who is interested in the outcome. Each caller that is waiting for it, or may retry to get it, holds a receiver of
    /// this channel.
    wanted: watch::Sender<()>,
}

impl RequestTask {
    /// Marks the request as accepted: from here on it may take a long time.
    pub(crate) fn begin(&self) {
        self.stage.send_replace(TaskStage::Working);
    }

    fn waiting(&self) -> TaskWaiter {
        TaskWaiter {
            stage: self.stage.subscribe(),
            _wants: self.wanted.subscribe(),
        }
    }

    /// Runs `work`, and cancels it once no client is waiting for the outcome and no retry could pick it up. `work` must be safe
    /// to cancel at any point.
    pub(crate) async fn run_while_awaited<T>(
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
pub(crate) struct TaskWaiter {
    stage: watch::Receiver<TaskStage>,
    _wants: watch::Receiver<()>,
}

impl TaskWaiter {
    /// Waits for the outcome, and returns `None` if the response has to start without it. Counting from `began`, waits up to
    /// [`CHECKING_WAIT`] while the request may still be refused, and up to `limit` once it is accepted.
    pub(crate) async fn within(
        &mut self,
        began: Instant,
        limit: Duration,
    ) -> Option<Result<BufferedResponse, S3Error>> {
        let is_begun = |stage: &TaskStage| !matches!(stage, TaskStage::Checking);
        let begun = timeout_at(began + CHECKING_WAIT, self.stage.wait_for(is_begun)).await;
        if begun.is_ok_and(|begun| begun.is_ok()) {
            let done = self.stage.wait_for(TaskStage::is_done);
            // Ignore why the wait ended, because `try_outcome` looks at the stage itself.
            let _ = timeout_at(began + limit, done).await;
        }
        self.try_outcome()
    }

    fn try_outcome(&self) -> Option<Result<BufferedResponse, S3Error>> {
        match &*self.stage.borrow() {
            TaskStage::Done(outcome) => Some(outcome.clone()),
            TaskStage::Checking | TaskStage::Working => None,
        }
    }

    /// Waits for the outcome. This future keeps the work from being cancelled until it ends or is dropped.
    pub(crate) async fn outcome(self) -> Result<BufferedResponse, S3Error> {
        self.watch().await
    }

    /// Waits for the outcome as a mere observer, without keeping the work from being cancelled.
    pub(crate) fn watch(&self) -> impl Future<Output = Result<BufferedResponse, S3Error>> + use<> {
        outcome(self.stage.clone())
    }
}

async fn outcome(mut stage: watch::Receiver<TaskStage>) -> Result<BufferedResponse, S3Error> {
    match stage.wait_for(TaskStage::is_done).await.as_deref() {
        Ok(TaskStage::Done(outcome)) => outcome.clone(),
        // The task ended without an outcome: the process is shutting down.
        Ok(_) | Err(_) => Err(ErrorCode::InternalError.into()),
    }
}

/// The running and recently successful tasks, keyed by the digest that all tries of one SDK call share.
#[derive(Default)]
pub(crate) struct TaskRegistry(Mutex<HashMap<InvocationDigest, TaskWaiter>>);

impl TaskRegistry {
    /// Spawns `run`, and returns a waiter for it. If an earlier try of the same call is still running, returns a waiter for that
    /// try instead. The same applies for `RESULT_TTL` after a slow try has succeeded.
    pub(crate) fn enter(
        self: &Arc<Self>,
        call: Option<InvocationDigest>,
        own: &Arc<RequestTask>,
        run: impl Future<Output = Result<BufferedResponse, S3Error>> + Send + 'static,
    ) -> TaskWaiter {
        let waiting = own.waiting();
        if let Some(call) = call {
            let mut tasks = self.0.lock();
            if let Some(earlier) = tasks.get(&call)
                && !matches!(&*earlier.stage.borrow(), TaskStage::Done(Err(_)))
            {
                return earlier.clone();
            }
            tasks.insert(call, waiting.clone());
        }

        let tasks = Arc::clone(self);
        let own = Arc::clone(own);
        tokio::spawn(Timeline::inherit(async move {
            let began = Instant::now();
            let outcome = run.await;
            let is_kept = outcome.is_ok() && began.elapsed() >= RESULT_WAIT;
            own.stage.send_replace(TaskStage::Done(outcome));
            if let Some(call) = call {
                if is_kept {
                    sleep(RESULT_TTL).await;
                }
                tasks.leave(&call, &own);
            }
        }));
        waiting
    }

    fn leave(&self, call: &InvocationDigest, own: &RequestTask) {
        let mut tasks = self.0.lock();
        let stage = own.stage.subscribe();
        // Remove the entry only if it is still ours. If this try failed, a retry may have replaced it.
        if tasks
            .get(call)
            .is_some_and(|kept| kept.stage.same_channel(&stage))
        {
            tasks.remove(call);
        }
    }
}

/// Runs a handler, and turns a panic into `InternalError`. The panic's message is logged, and not shown to the client.
pub(crate) async fn catch_panic<T>(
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
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
