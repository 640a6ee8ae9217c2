//! AbortMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_AbortMultipartUpload.html>).

use super::RequestContext;
use super::end_upload::clear_parts;
use super::invocation::Invocation;
use super::uploads::{self, find_open, no_such_upload};
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, Proposed, Seen};
use ringfort_types::manifest::{EndedUpload, KeyState, UploadEnd};
use std::collections::HashSet;

/// Ends the upload. A concurrent Complete competes in the same round.
pub(super) async fn abort_multipart_upload(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let id = call.upload_id()?;
    let invocation = Invocation::of(call, bucket, call.object_key()?)
        .with(&id.0)
        .digest();
    let operation = call.coordinator().operation(invocation);
    let row = call.row(bucket)?;
    let now_ms = call.now_ms();
    let decide = |seen: Seen<'_, KeyState>| {
        let Some(state) = seen
            .state
            .filter(|state| find_open(Some(state), id).is_some())
        else {
            return Change::Refuse(no_such_upload(&id.to_string()));
        };
        let mut state = state.clone();
        state.uploads.retain(|open| open.id != id);
        state.ended.push(EndedUpload {
            id,
            ended_ms: now_ms,
            how: UploadEnd::Aborted,
        });
        uploads::trim_ended(&mut state, now_ms);
        let body = uploads::body_kept(&state);
        Change::Write {
            state,
            body,
            answer: Vec::new(),
        }
    };
    match call
        .coordinator()
        .propose(bucket.reference, &row, &operation, decide)
        .await?
    {
        Proposed::Written { .. } | Proposed::AlreadyDone { .. } => {}
        Proposed::Refused(error) => return Err(error.into()),
    }
    // The upload stays aborted even if this fails.
    clear_parts(call, bucket, id, HashSet::new());
    Ok(empty(StatusCode::NO_CONTENT))
}
