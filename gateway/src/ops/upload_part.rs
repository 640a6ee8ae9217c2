//! UploadPart (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_UploadPart.html>).
//!
//! Order: a settled read shows the upload open, then chunks, then the part's own register.

use super::put_object::check_size;
use super::uploads::no_such_upload;
use super::{ATTEMPTS_MAX, RequestContext, checksums, put_header};
use crate::exchange::{Incoming, Response, empty, pump};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, Change, InlineBody, Proposed, Seen, StoredBody, WriteError};
use ringfort_objects::quota::{Growth, QuotaReservation};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::paging::part_number;
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::labels::storage_class;
use ringfort_types::manifest::{
    BodyOwner, ChunkOwner, OpenUpload, PartHead, PartState, StoredChecksum,
};
use std::sync::Arc;
use std::time::Duration;

/// Stores one part.
pub(super) async fn upload_part(
    call: &RequestContext,
    bucket: Arc<Bucket>,
    unread: &mut Option<Incoming>,
) -> Result<Response, OperationError> {
    let number = require_number(call)?;
    // The body's format and length are checked before anything is read.
    check_size(PayloadReader::new(&call.verified, call.headers(), None)?.length())?;
    let upload = call.open_upload(&bucket).await?;
    let wanted = algorithm_of(&upload);
    let reader = PayloadReader::new(&call.verified, call.headers(), Some(wanted))?;
    check_algorithm(&upload, reader.checksums().algorithm())?;
    check_room(call, &bucket, reader.length()).await?;
    let mut writer = call
        .coordinator()
        .body_writer(
            chunk_owner(call, &bucket, upload.id)?,
            0,
            upload.key().and_then(|key| key.bare()),
        )
        .in_class(storage_class(&upload.extensions));
    let incoming = unread.take().ok_or(ErrorCode::InternalError)?;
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
pub(super) fn require_number(call: &RequestContext) -> Result<u16, OperationError> {
    Ok(part_number(&call.routed.query)?.ok_or_else(|| {
        S3Error::invalid_argument(
            "Part number must be an integer between 1 and 10000, inclusive",
            "partNumber",
            "",
        )
    })?)
}

pub(super) fn chunk_owner(
    call: &RequestContext,
    bucket: &Bucket,
    upload: UploadId,
) -> Result<ChunkOwner, OperationError> {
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

/// A part's checksum must use the algorithm that its upload began with. A composite checksum needs one for every part.
fn check_algorithm(upload: &OpenUpload, sent: Option<ChecksumAlgorithm>) -> Result<(), S3Error> {
    let Some((kind, is_composite)) = upload.checksum else {
        return Ok(());
    };
    let expected = checksums::to_algorithm(kind);
    if sent.map_or(!is_composite, |sent| sent == expected) {
        return Ok(());
    }
    Err(S3Error::with_message(
        ErrorCode::InvalidRequest,
        format!(
            "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum Type: {}",
            expected.name().to_ascii_lowercase(),
            sent.map_or("null", |sent| sent.name()).to_ascii_lowercase()
        ),
    ))
}

/// Refuses a part of `size` bytes that exceeds a quota, before it is read.
pub(super) async fn check_room(
    call: &RequestContext,
    bucket: &Bucket,
    size: u64,
) -> Result<(), OperationError> {
    let growth = Growth::of_bytes(size);
    call.check_room(bucket, growth, std::future::ready(Some(growth)))
        .await
}

/// Reserves room for a part. The part that it replaces frees none until the upload has ended.
fn take_room(room: &QuotaReservation, there: Option<&PartState>, size: u64) -> Result<(), S3Error> {
    if there.is_some_and(PartState::would_forget_chunks) {
        // Nothing could count those chunks, so no limit on bytes allows this.
        room.check(Growth::of_bytes(u64::MAX))?;
    }
    room.take(Growth::of_bytes(size))
}

/// Writes the part's register. Its chunks, and those of the part that it replaces, stay until the upload has ended.
pub(super) async fn store_part(
    call: &RequestContext,
    mut bucket: Arc<Bucket>,
    upload: UploadId,
    number: u16,
    digests: &BodyDigests,
    mut body: Body,
) -> Result<PartHead, OperationError> {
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
        extensions: Default::default(),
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
            if let Err(error) = take_room(&room, seen.state, part.size) {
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
                Err(OperationError::BucketChanged) => no_such_upload(&upload.to_string()).into(),
                Err(OperationError::Refused(error)) if error.code == ErrorCode::NoSuchBucket => {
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
