//! Keeps the background work of different disks in different tasks.
//!
//! An uncached lookup blocks its whole task. If the disk hangs, that lasts until the watchdog notices.

use ringfort_jobs::report;
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Runs `work` in a task of its own, from the first poll until this future is dropped. The work reports to the caller's job, and
/// its panic reaches the caller.
pub(super) fn in_own_task<T: Send + 'static>(work: BoxFuture<T>) -> BoxFuture<T> {
    Box::pin(async move {
        let mut task = JoinSet::new();
        task.spawn(report::in_current_job(work));
        match task.join_next().await {
            Some(Ok(done)) => done,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            _ => std::future::pending().await,
        }
    })
}

/// Gives each call its own task. A call within the process would otherwise read another disk in the caller's task.
pub(super) struct TaskPerCall(pub(super) Arc<dyn Transport>);

impl Transport for TaskPerCall {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        in_own_task(self.0.send(node, lane, request, payload, deadline))
    }

    fn is_congested(&self, node: NodeId, lane: Lane) -> bool {
        self.0.is_congested(node, lane)
    }

    fn is_local(&self, node: NodeId) -> bool {
        self.0.is_local(node)
    }
}
