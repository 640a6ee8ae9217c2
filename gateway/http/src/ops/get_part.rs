//! GetPart: reads one part of an open or completed multipart upload, identified by the number that it was uploaded with
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetPart.html>).

use super::object_headers::write_checksums;
use super::upload_part::require_number;
use super::{RequestContext, put_header};
use crate::exchange::{Response, ResponseBody};
use http::StatusCode;
use http::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderValue, RANGE,
};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::multipart::find_open;
use ringfort_objects::{ATTEMPTS_MAX, KeyUse, ObjectHandle, ObjectVersion, object_encryption};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::DEFAULT_CONTENT_TYPE;
use ringfort_s3::not_found::no_such_upload;
use ringfort_s3::range::{Extent, resolve_range};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{BodyOwner, KeyState, ObjectHead, StoredChecksum, UploadEnd};
use std::ops::Range;

/// A part, and where its bytes are.
struct Part {
    /// The object that contains the part. For an open upload, this is the part presented as an object.
    holder: ObjectVersion,
    bytes: Range<u64>,
    /// The part's ETag. It is known only while the upload is open.
    etag: Option<String>,
    checksums: Vec<StoredChecksum>,
    status: &'static str,
}

/// Returns all or a range of the part.
pub(super) async fn get_part(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let part = find(request, bucket).await?;
    let size = part.bytes.end - part.bytes.start;
    let range = request.headers().get(RANGE).map(HeaderValue::as_bytes);
    let (bytes, content_range) = match resolve_range(range, size)? {
        Extent::Whole => (part.bytes.clone(), None),
        Extent::Part(range) => {
            let start = part.bytes.start + range.first();
            (start..start + range.len(), Some(range.content_range(size)))
        }
    };

    let length = bytes.end - bytes.start;
    let body = match length {
        0 => ResponseBody::Empty,
        _ => ResponseBody::Stream {
            stream: request.object(bucket)?.read(&part.holder, bytes).await?,
            left: length,
        },
    };

    let mut response = Response::new(body);
    if content_range.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    let headers = response.headers_mut();
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    put_header(headers, "x-amz-multipart-upload-status", part.status);
    request.put_encryption(object_encryption(&part.holder.head).as_ref(), headers);
    if let Some(etag) = part.etag {
        put_header(headers, "etag", &ETag::from_text(&etag).quoted());
    }
    match content_range {
        Some(range) => put_header(headers, CONTENT_RANGE.as_str(), &range),
        // The checksum covers the whole part, so it is not sent with a range.
        None => write_checksums(request.headers(), &part.checksums, 0, headers),
    }
    Ok(response)
}

async fn find(request: &RequestContext, bucket: &Bucket) -> Result<Part, OperationError> {
    let number = require_number(request)?;
    let object = request.object(bucket)?;
    let id = request.upload_id()?;
    let access = request.access();
    for _ in 0..ATTEMPTS_MAX {
        let state = object.state().await?;
        let Some(upload) = find_open(Some(&state), id) else {
            let mut holder = match object.find(None, false).await {
                Ok(found) if is_made_by(&found.head, id, &state) => found,
                Ok(_) | Err(OperationError::Refused(_)) => {
                    return Err(no_such_upload(&id.to_string()).into());
                }
                Err(failure) => return Err(failure),
            };
            let context = request.context(bucket, &access, Some(&holder.head)).await?;
            request.permit(
                bucket,
                &access,
                &bucket.list_of(&holder.head.extensions),
                &context,
            )?;
            request.unlock(bucket, &mut holder, KeyUse::Body).await?;
            return completed(object, holder, number).await;
        };

        // Authorize against the upload's own ACL. The key's current object may have a different owner.
        let context = request.context(bucket, &access, None).await?;
        request.permit(
            bucket,
            &access,
            &bucket.list_of(&upload.extensions),
            &context,
        )?;
        if let Some(mut holder) = object.find_part(upload, number).await? {
            request.unlock(bucket, &mut holder, KeyUse::Body).await?;
            return Ok(Part {
                bytes: 0..holder.head.size,
                etag: Some(holder.head.etag.clone()),
                checksums: holder.head.checksums.clone(),
                status: "IN_PROGRESS",
                holder,
            });
        }

        // The part was not found. That is final only if the upload is still open. Otherwise the upload has just ended and its
        // parts were cleared, so look again.
        if object.state().await?.has_open(id) {
            return Err(ErrorCode::NoSuchPart.into());
        }
    }
    Err(S3Error::kept_changing().into())
}

/// Whether completing `upload` created the object `head`.
///
/// Normally `head.owner` names the upload that stored the body. But a background job that stores the body again changes that
/// field. So also search the key's list of recently ended uploads, which records the version that each has created.
fn is_made_by(head: &ObjectHead, upload: UploadId, state: &KeyState) -> bool {
    let ended = state
        .ended
        .iter()
        .find(|it| it.id == upload)
        .map(|it| &it.how);
    head.owner == BodyOwner::Upload(upload)
        || matches!(ended, Some(UploadEnd::Completed { version, .. }) if *version == head.version)
}

/// Finds a part in the object that a completed upload has become.
async fn completed(
    object: ObjectHandle<'_>,
    holder: ObjectVersion,
    number: u16,
) -> Result<Part, OperationError> {
    let mut start = 0_u64;
    for part in object.parts_of(&holder).await? {
        let end = start.saturating_add(part.size);
        if part.number == number {
            return Ok(Part {
                holder,
                bytes: start..end,
                etag: None,
                checksums: part.checksums,
                status: "COMPLETED",
            });
        }
        start = end;
    }
    Err(ErrorCode::NoSuchPart.into())
}
