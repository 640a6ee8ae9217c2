//! Requests that may take minutes: copies, CompleteMultipartUpload, DeleteObjects.
//!
//! A client that hears nothing for half a minute gives up and retries. So S3 answers these with status 200 while the work
//! continues, and puts any later error into the XML body, where SDKs look for it
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>, "Response and special errors"). A request that is
//! refused before the work begins, or finishes quickly, gets its real status.
//!
//! The work runs in its own task. AWS's SDKs send the same *invocation id* with every try of a call, so their retry can wait for
//! that task. Without an id, a retry has to start over. So a copy without an id stops transferring data when its client
//! disconnects.

use super::{RequestContext, run_in_bucket};
use crate::exchange::{
    BufferedResponse, CHECKING_WAIT, KeepAliveBody, RESULT_WAIT, Response, ResponseBody,
    TaskWaiter, catch_panic, xml,
};
use bytes::Bytes;
use http::HeaderValue;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::refusal;
use ringfort_s3::error::S3Error;
use ringfort_s3::operation::Operation;
use ringfort_s3::versioning::Versioning;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Whether the operation may take minutes, so that its response may start before its outcome is known.
pub(super) fn is_long_running(operation: Operation) -> bool {
    embeds_errors(operation) || operation == Operation::DeleteObjects
}

/// Whether SDKs look for an error inside a 200 response to this operation. If they do not, a late error aborts the response
/// instead.
fn embeds_errors(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::CopyObject | Operation::UploadPartCopy | Operation::CompleteMultipartUpload
    )
}

/// How long to wait for the outcome before starting the response. The wait is longer if the operation creates a version. The
/// version's id is known only after the commit, so a response that starts earlier has to omit the version header.
fn response_delay(operation: Operation, versioning: Versioning) -> Duration {
    match (operation, versioning) {
        (Operation::CopyObject | Operation::CompleteMultipartUpload, Versioning::Enabled) => {
            CHECKING_WAIT
        }
        _ => RESULT_WAIT,
    }
}

/// Runs the request in its own task, and starts the response before the client times out.
pub(super) async fn run(
    request: &Arc<RequestContext>,
    bucket: Arc<Bucket>,
    document: Bytes,
) -> Result<Response, S3Error> {
    let began = Instant::now();
    let invocation = request.request_digest(&bucket, &document);
    let limit = response_delay(request.routed.operation, bucket.versioning);

    let own = Arc::clone(request);
    let run = async move {
        catch_panic(&own.request_id, async {
            let done = run_in_bucket(&own, bucket, &document).await;
            done.map_err(|failure| refusal(&failure))
                .and_then(BufferedResponse::of)
        })
        .await
    };
    let mut waiting = request
        .gateway
        .tasks()
        .enter(invocation, &request.work, run);

    match waiting.within(began, limit).await {
        Some(outcome) => outcome.map(BufferedResponse::into_response),
        None => {
            let embeds_errors = embeds_errors(request.routed.operation);
            let path = request.parts.uri.path().to_owned();
            let request_id = request.request_id.clone();
            let host_id = request.gateway.host_id().to_owned();
            Ok(keep_alive_response(waiting, move |error| {
                embeds_errors.then(|| error.to_xml(&path, &request_id, &host_id))
            }))
        }
    }
}

/// Builds a response that sends status 200 now, and the document when it is ready. `inside` renders a late error as a document,
/// or returns `None` to abort the response.
fn keep_alive_response(
    waiting: TaskWaiter,
    inside: impl FnOnce(S3Error) -> Option<String> + Send + 'static,
) -> Response {
    let watched = waiting.watch();
    let document = async move {
        match waiting.outcome().await {
            Ok(made) => Some(made.document),
            Err(error) => inside(error).map(Bytes::from),
        }
    };
    let error = async move { watched.await.err() };
    let mut response = xml(String::new());
    *response.body_mut() = ResponseBody::Lasting(KeepAliveBody::new(document, error));
    // Without this header, nginx would buffer the whitespace until the response is complete. nginx does not pass the header on.
    response
        .headers_mut()
        .insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::exchange::{RequestTask, TaskRegistry};
    use ringfort_catalog::failure::OperationError;
    use ringfort_s3::error::ErrorCode;

    #[test]
    fn only_an_answer_with_a_new_version_id_is_held_back_longer() {
        for operation in [Operation::CopyObject, Operation::CompleteMultipartUpload] {
            assert_eq!(
                response_delay(operation, Versioning::Enabled),
                CHECKING_WAIT
            );
            assert_eq!(
                response_delay(operation, Versioning::Suspended),
                RESULT_WAIT
            );
        }
        assert_eq!(
            response_delay(Operation::UploadPartCopy, Versioning::Enabled),
            RESULT_WAIT
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_without_an_invocation_id_keeps_its_copy_alive() {
        let (tasks, own): (Arc<TaskRegistry>, Arc<RequestTask>) = (Arc::default(), Arc::default());
        let work = Arc::clone(&own);
        let copying = async move {
            let slow = async {
                tokio::time::sleep(Duration::from_secs(60)).await;
                Ok(())
            };
            let copied = work.run_while_awaited(slow).await;
            copied.map_err(|_| S3Error::new(ErrorCode::RequestTimeout))?;
            BufferedResponse::of(xml("copy".to_owned()))
        };
        let mut response = keep_alive_response(tasks.enter(None, &own, copying), |_| None);
        let ResponseBody::Lasting(long_running) = response.body_mut() else {
            panic!("the work is not done");
        };
        assert_eq!(long_running.take_outcome().unwrap().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_notes_the_outcome_does_not_keep_the_work_alive() {
        let (tasks, own): (Arc<TaskRegistry>, Arc<RequestTask>) = (Arc::default(), Arc::default());
        let work = Arc::clone(&own);
        let copying = async move {
            let copied = work
                .run_while_awaited(std::future::pending::<Result<(), OperationError>>())
                .await;
            copied.map_err(|_| S3Error::new(ErrorCode::RequestTimeout))?;
            BufferedResponse::of(xml("copy".to_owned()))
        };
        let mut response = keep_alive_response(tasks.enter(None, &own, copying), |_| None);
        let ResponseBody::Lasting(long_running) = response.body_mut() else {
            panic!("the work is not done");
        };
        let noted = long_running.take_outcome().unwrap();
        drop(response);
        assert_eq!(
            noted.await.map(|it| it.code),
            Some(ErrorCode::RequestTimeout)
        );
    }
}
