//! CreateMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CreateMultipartUpload.html>).

use super::invocation::Invocation;
use super::upload_access::record_initiation;
use super::uploads;
use super::{RequestContext, checksums, put_header};
use crate::exchange::Response;
use crate::exchange::xml;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, Proposed, Seen};
use ringfort_s3::checksum_headers::multipart_checksum;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::xml::write_multipart::create_multipart_upload as write_created;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{KeyState, OpenUpload};

/// Opens an upload: a row of its key.
pub(super) async fn create_multipart_upload(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let object = ObjectHeaders::from_request(call.headers())?;
    let checksum = multipart_checksum(call.headers())?;
    let key = call.object_key()?;
    let initiated_ms = call.now_ms();
    let id = new_id(initiated_ms, call.coordinator().environment().random_id());
    let mut upload = OpenUpload {
        id,
        initiated_ms,
        initiator: call.account().to_owned(),
        headers: object.headers,
        metadata: object.metadata,
        checksum: checksum.map(|(algorithm, kind)| {
            (
                checksums::to_kind(algorithm),
                kind == ringfort_s3::checksum::ChecksumType::Composite,
            )
        }),
        extensions: call.labels(bucket)?,
    };
    let invocation = Invocation::of(call, bucket, key)
        .with_pairs(&upload.headers)
        .with_pairs(&upload.metadata)
        .with(format!("{checksum:?}").as_bytes())
        .with_labels(&upload.extensions)
        .digest();
    // After the digest, which must match if a retry reaches an older release.
    record_initiation(&mut upload, call.signer()?, &call.parameters);
    if let Some(key) = call.coordinator().new_bare_key() {
        upload.set_key(key.stored());
    }
    let operation = call.coordinator().operation(invocation);
    let row = call.row(bucket)?;
    let decide = |seen: Seen<'_, KeyState>| {
        let mut state = seen.state.cloned().unwrap_or_default();
        upload.initiated_ms = seen.written_ms(call.now_ms(), 0);
        uploads::trim_ended(&mut state, upload.initiated_ms);
        state.uploads.push(upload.clone());
        if !uploads::has_room(&state.uploads) {
            return Change::Refuse(too_many(state.uploads.len() - 1));
        }
        let body = uploads::body_kept(&state);
        Change::Write {
            state,
            body,
            answer: id.0.to_vec(),
        }
    };
    let id = match call
        .coordinator()
        .propose(bucket.reference, &row, &operation, decide)
        .await?
    {
        Proposed::Written { .. } => id,
        // The upload that the SDK's earlier try opened.
        Proposed::AlreadyDone { record, .. } => UploadId(
            <[u8; 16]>::try_from(record.answer.as_slice()).map_err(|_| ErrorCode::InternalError)?,
        ),
        Proposed::Refused(error) => return Err(error.into()),
    };
    let mut answer = xml(write_created(
        bucket.name.as_str(),
        key.as_str(),
        &id.to_string(),
    ));
    call.put_abort_date(bucket, upload.initiated_ms, answer.headers_mut());
    if let Some((algorithm, kind)) = checksum {
        put_header(
            answer.headers_mut(),
            "x-amz-checksum-algorithm",
            algorithm.name(),
        );
        put_header(answer.headers_mut(), "x-amz-checksum-type", kind.name());
    }
    Ok(answer)
}

/// An id begins with 48 bits of the time, so that listings show a key's uploads in the order in which they were started.
fn new_id(initiated_ms: u64, mut random: [u8; 16]) -> UploadId {
    let [_, _, time @ ..] = initiated_ms.to_be_bytes();
    random[..time.len()].copy_from_slice(&time);
    UploadId(random)
}

fn too_many(open: usize) -> S3Error {
    S3Error::with_message(
        ErrorCode::SlowDown,
        format!("The key has {open} open multipart uploads. Complete or abort some of them first."),
    )
}
