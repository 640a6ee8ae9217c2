//! GetPart: one part of an upload, open or completed, by the number that it was uploaded with
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetPart.html>).

use super::get_object::await_first_bytes;
use super::object_answer::write_checksums;
use super::upload_part::require_number;
use super::uploads::{find_open, no_such_upload};
use super::{ATTEMPTS_MAX, RequestContext, put_header};
use crate::exchange::{Response, ResponseBody};
use bytes::Bytes;
use http::StatusCode;
use http::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderValue, RANGE,
};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::DEFAULT_CONTENT_TYPE;
use ringfort_s3::range::{Extent, resolve_range};
use ringfort_types::data_key::StoredKey;
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead, PartHead, PartState, StoredChecksum,
};
use std::ops::Range;

/// A part, and where its bytes are.
struct Part {
    /// The object that holds them, or one made of this part alone.
    holder: ObjectHead,
    bytes: Range<u64>,
    /// Not kept once the upload is completed.
    etag: Option<String>,
    checksums: Vec<StoredChecksum>,
    status: &'static str,
}

/// Returns all or a range of the part.
pub(super) async fn get_part(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let part = find(call, bucket).await?;
    let size = part.bytes.end - part.bytes.start;
    let range = call.headers().get(RANGE).map(HeaderValue::as_bytes);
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
        _ => {
            let row = call.row(bucket)?;
            let body = call.coordinator().read_body(
                bucket.reference,
                &row,
                &part.holder,
                Bytes::new(),
                bytes,
            );
            ResponseBody::Stream {
                stream: await_first_bytes(body).await?,
                left: length,
            }
        }
    };
    let mut answer = Response::new(body);
    if content_range.is_some() {
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    let headers = answer.headers_mut();
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    put_header(headers, "x-amz-multipart-upload-status", part.status);
    if let Some(etag) = part.etag {
        put_header(headers, "etag", &ETag::from_text(&etag).quoted());
    }
    match content_range {
        Some(range) => put_header(headers, CONTENT_RANGE.as_str(), &range),
        // The checksum does not cover a range.
        None => write_checksums(call.headers(), &part.checksums, 0, headers),
    }
    Ok(answer)
}

async fn find(call: &RequestContext, bucket: &Bucket) -> Result<Part, OperationError> {
    let number = require_number(call)?;
    let id = call.upload_id()?;
    for _ in 0..ATTEMPTS_MAX {
        let read = call
            .coordinator()
            .read::<KeyState>(bucket.reference, &call.row(bucket)?, false)
            .await?;
        let open = find_open(read.state.as_ref(), id);
        let key = open.and_then(|open| open.key());
        if let Some(open) = open {
            // The owner of the current object says nothing about the new one.
            let target = call.target();
            let context = call.context(bucket, &target, None).await?;
            let list = bucket.list_of(&open.extensions);
            call.permit(bucket, &target, &list, &context)?;
        } else {
            let head = read.state.and_then(|state| state.head);
            return match head.filter(|head| head.owner == BodyOwner::Upload(id)) {
                Some(head) => {
                    let target = call.target();
                    let context = call.context(bucket, &target, Some(&head)).await?;
                    let list = bucket.list_of(&head.extensions);
                    call.permit(bucket, &target, &list, &context)?;
                    completed(call, *head, number).await
                }
                None => Err(no_such_upload(&id.to_string()).into()),
            };
        }
        let row = RowKey::part(bucket.reference.id, call.object_key()?.clone(), id, number);
        let read = call
            .coordinator()
            .read::<PartState>(bucket.reference, &row, false)
            .await?;
        match read.state.and_then(|state| state.part) {
            Some(part) => return Ok(uploaded(part, id, key)),
            // Parts are cleared once their upload ends. If it is still open, the part does not exist.
            None => match call.open_upload(bucket).await {
                Ok(_) => return Err(ErrorCode::NoSuchPart.into()),
                // It has ended meanwhile, and may be an object now.
                Err(OperationError::Refused(_)) => {}
                Err(failure) => return Err(failure),
            },
        }
    }
    Err(ErrorCode::SlowDown.into())
}

/// A part of an upload that is open.
fn uploaded(part: PartHead, id: UploadId, key: Option<StoredKey>) -> Part {
    let etag = ETag::from_md5(part.md5).as_str().to_owned();
    Part {
        bytes: 0..part.size,
        checksums: part.checksums,
        status: "IN_PROGRESS",
        holder: ObjectHead {
            version: Ballot::ZERO,
            owner: BodyOwner::Upload(id),
            modified_ms: part.modified_ms,
            size: part.size,
            etag: etag.clone(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: Vec::new(),
            part_count: 0,
            body: BodyPlace::chunks(
                BodyList {
                    chunks: part.chunks,
                    parts: Vec::new(),
                },
                key,
            ),
            extensions: Default::default(),
        },
        etag: Some(etag),
    }
}

/// A part of the object that the upload has become.
async fn completed(
    call: &RequestContext,
    head: ObjectHead,
    number: u16,
) -> Result<Part, OperationError> {
    let list = call.coordinator().body_list(&head.body).await?;
    let mut start = 0_u64;
    for part in list.parts {
        let end = start.saturating_add(part.size);
        if part.number == number {
            return Ok(Part {
                holder: head,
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
