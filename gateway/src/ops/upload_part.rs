//! UploadPart (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_UploadPart.html>).
//!
//! Order: a settled read shows the upload open, then chunks, then the part's own register.

use super::put_object::check_size;
use super::uploads::no_such_upload;
use super::{ATTEMPTS_MAX, Call, checksums, put_header};
use crate::catalog::Bucket;
use crate::coordinator::{Body, Change, InlineBody, Proposed, Seen, StoredBody, WriteError};
use crate::exchange::{Answer, Failure, Incoming, empty, pump};
use crate::quota::Growth;
use crate::s3::checksum::ChecksumAlgorithm;
use crate::s3::error::{ErrorCode, S3Error};
use crate::s3::etag::ETag;
use crate::s3::paging::part_number;
use crate::s3::payload::{BodyDigests, PayloadReader};
use http::StatusCode;
use ringfort_wire::id::{RowKey, UploadId};
use ringfort_wire::labels::storage_class;
use ringfort_wire::manifest::{
    BodyOwner, ChunkOwner, OpenUpload, PartHead, PartState, StoredChecksum,
};
use std::sync::Arc;
use std::time::Duration;

/// Stores one part.
pub(super) async fn upload_part(
    call: &Call,
    bucket: Arc<Bucket>,
    incoming: Incoming,
) -> Result<Answer, Failure> {
    let number = require_number(call)?;
    // The body's format and length are checked before anything is read.
    check_size(PayloadReader::new(&call.verified, call.headers(), None)?.length())?;
    let (bucket, upload) = open_upload(call, bucket).await?;
    let wanted = algorithm_of(&upload);
    let reader = PayloadReader::new(&call.verified, call.headers(), Some(wanted))?;
    check_algorithm(&upload, reader.checksums().algorithm())?;
    check_room(call, &bucket, (upload.id, number), reader.length()).await?;
    let mut writer = call
        .coordinator()
        .body_writer(chunk_owner(call, &bucket, upload.id)?, 0)
        .in_class(storage_class(&upload.extensions));
    let digests = pump(incoming, reader, &mut writer).await?;
    let body = writer.finish().await?;
    let part = store_part(call, bucket, upload.id, number, &digests, body).await?;
    let mut answer = empty(StatusCode::OK);
    put_header(
        answer.headers_mut(),
        "etag",
        &ETag::from_md5(part.md5).quoted(),
    );
    for stored in &part.checksums {
        if let Some(value) = checksums::to_value(stored) {
            put_header(
                answer.headers_mut(),
                value.algorithm().header_name(),
                &value.to_base64(),
            );
        }
    }
    Ok(answer)
}

/// `partNumber`, which routing has seen.
pub(super) fn require_number(call: &Call) -> Result<u16, Failure> {
    Ok(part_number(&call.routed.query)?.ok_or_else(|| {
        S3Error::invalid_argument(
            "Part number must be an integer between 1 and 10000, inclusive",
            "partNumber",
            "",
        )
    })?)
}

/// The open upload. Reloads the bucket if it changed, which is safe because none of the body has been read.
async fn open_upload(
    call: &Call,
    mut bucket: Arc<Bucket>,
) -> Result<(Arc<Bucket>, OpenUpload), Failure> {
    for _ in 0..ATTEMPTS_MAX {
        match call.open_upload(&bucket).await {
            Err(Failure::BucketChanged) => bucket = call.reload_bucket(&bucket.name).await?,
            Ok(upload) => return Ok((bucket, upload)),
            Err(failure) => return Err(failure),
        }
    }
    Err(ErrorCode::SlowDown.into())
}

pub(super) fn chunk_owner(
    call: &Call,
    bucket: &Bucket,
    upload: UploadId,
) -> Result<ChunkOwner, Failure> {
    let key = call.object_key()?;
    let owner = BodyOwner::Upload(upload);
    Ok(call
        .coordinator()
        .chunk_owner(bucket.reference, key, owner)?)
}

/// The checksum that a part gets if the client sends none.
pub(super) fn algorithm_of(upload: &OpenUpload) -> ChecksumAlgorithm {
    upload
        .checksum
        .map_or(ChecksumAlgorithm::DEFAULT, |(kind, _)| {
            checksums::to_algorithm(kind)
        })
}

/// A part's checksum must use the algorithm that its upload began with.
fn check_algorithm(upload: &OpenUpload, sent: Option<ChecksumAlgorithm>) -> Result<(), S3Error> {
    match (upload.checksum, sent) {
        (Some((kind, _)), Some(sent)) if checksums::to_algorithm(kind) != sent => {
            Err(S3Error::with_message(
                ErrorCode::InvalidRequest,
                format!(
                    "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum Type: {}",
                    checksums::to_algorithm(kind).name().to_ascii_lowercase(),
                    sent.name().to_ascii_lowercase()
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// Refuses a part of `size` bytes that exceeds a quota, before it is read.
pub(super) async fn check_room(
    call: &Call,
    bucket: &Bucket,
    (upload, number): (UploadId, u16),
    size: u64,
) -> Result<(), Failure> {
    let key = call.object_key()?.clone();
    let growth = async {
        let row = RowKey::part(bucket.reference.id, key, upload, number);
        let read = call
            .coordinator()
            .read::<PartState>(bucket.reference, &row, false);
        let state = read.await.ok()?.state;
        Some(growth_of(state.as_ref(), size))
    };
    call.check_room(bucket, Growth::of_bytes(size), growth)
        .await
}

/// How much a part changes its bucket's usage.
fn growth_of(there: Option<&PartState>, size: u64) -> Growth {
    let mut growth = Growth::of_bytes(size);
    if let Some(part) = there.and_then(|state| state.part.as_ref()) {
        growth += -Growth::of_bytes(part.size);
    }
    growth
}

/// Writes the part's register. Its chunks, and those of the part that it replaces, stay until the upload has ended.
pub(super) async fn store_part(
    call: &Call,
    mut bucket: Arc<Bucket>,
    upload: UploadId,
    number: u16,
    digests: &BodyDigests,
    mut body: Body,
) -> Result<PartHead, Failure> {
    let chunks = match body.stored() {
        StoredBody::Chunks(chunks) => chunks.clone(),
        // An empty part: the only kind that the writer keeps in memory.
        StoredBody::Inline(_) => Vec::new(),
    };
    let part = PartHead {
        modified_ms: 0,
        size: digests.size,
        md5: digests.md5,
        checksums: digests
            .checksum
            .iter()
            .map(checksums::to_stored)
            .collect::<Vec<StoredChecksum>>(),
        chunks,
        extensions: Vec::new(),
    };
    let operation = call.coordinator().operation(None);
    // From here on an Accept that names the chunks may be sent.
    body.keep();
    for _ in 0..ATTEMPTS_MAX {
        let row = RowKey::part(
            bucket.reference.id,
            call.object_key()?.clone(),
            upload,
            number,
        );
        let now_ms = call.now_ms();
        let room = call.gateway.quotas().room(&bucket).await;
        let decide = |seen: Seen<'_, PartState>| {
            if let Err(error) = room.take(growth_of(seen.state, part.size)) {
                return Change::Refuse(error);
            }
            let mut state = seen.state.cloned().unwrap_or_default();
            state.replace(PartHead {
                modified_ms: seen.written_ms(now_ms, 0),
                ..part.clone()
            });
            Change::Write {
                state,
                body: InlineBody::None,
                answer: Vec::new(),
            }
        };
        let proposed = call
            .coordinator()
            .propose(bucket.reference, &row, &operation, decide)
            .await;
        room.keep_if(&proposed);
        let failure = match proposed {
            Ok(Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. }) => {
                return Ok(state.part.unwrap_or(part));
            }
            Ok(Proposed::Refused(error)) => error.into(),
            Err(WriteError::BucketChanged) => match call.rejudge(&bucket, &call.target()).await {
                Ok(again) => {
                    bucket = again;
                    continue;
                }
                // The bucket is gone, and the upload with it, whether or not another one has its name.
                Err(Failure::BucketChanged) => no_such_upload(&upload.to_string()).into(),
                Err(Failure::Refused(error)) if error.code == ErrorCode::NoSuchBucket => {
                    no_such_upload(&upload.to_string()).into()
                }
                Err(failure) => failure,
            },
            // The write may have taken effect, so its chunks stay.
            Err(error @ WriteError::OutcomeUnknown(_)) => return Err(error.into()),
            Err(error) => error.into(),
        };
        call.coordinator()
            .delete_chunks(part.chunks.clone(), Duration::ZERO);
        return Err(failure);
    }
    call.coordinator()
        .delete_chunks(part.chunks, Duration::ZERO);
    Err(ErrorCode::SlowDown.into())
}
