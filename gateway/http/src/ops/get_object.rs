//! GetObject and HeadObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html>).
//!
//! The first bytes are read before the response starts. If that read fails, the client gets a 5xx status. If a later read fails,
//! the status has already been sent, so the connection is closed instead.

use super::expiration::put_expiration;
use super::object_headers::{
    modified, wants_checksums, write_checksums, write_not_modified, write_object,
};
use super::restore_object::write_tier_headers;
use super::{RequestContext, put_header};
use crate::exchange::{Response, ResponseBody, empty};
use http::header::{CONTENT_LENGTH, HeaderValue, RANGE};
use http::{HeaderMap, StatusCode};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::replication_status;
use ringfort_objects::{KeyUse, object_encryption};
use ringfort_s3::condition::{ReadCondition, ReadVerdict, evaluate_read, failed, if_range_matches};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::expiration::expiration_text;
use ringfort_s3::headers::ResponseOverrides;
use ringfort_s3::operation::Operation;
use ringfort_s3::paging::part_number;
use ringfort_s3::range::{Extent, resolve_range};
use ringfort_s3::replication::STATUS_HEADER;
use ringfort_s3::stored_checksums;
use ringfort_types::manifest::{ObjectHead, PartSummary, StoredChecksum};
use std::ops::Range;

const CHECKSUM_TYPE: &str = "x-amz-checksum-type";
/// The initial capacity of the header map. It fits most responses, including the headers that the server adds later.
const HEADERS_USUAL: usize = 12;

/// Which bytes to return, and how to describe them.
#[derive(Debug, PartialEq, Eq)]
struct ByteSelection {
    bytes: Range<u64>,
    is_partial: bool,
    /// Checksums of exactly these bytes, if there are any.
    checksums: Vec<StoredChecksum>,
    /// The object's number of parts, for `x-amz-mp-parts-count` and the suffix of a composite checksum.
    part_count: u16,
    names_part_count: bool,
}

/// Returns the object, or status 304 or 412 if the request's conditions say so.
pub(super) async fn get_object(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let is_get = request.routed.operation == Operation::GetObject;
    let overrides = ResponseOverrides::from_query(&request.routed.query)?;
    overrides.refuse_if_anonymous(request.key.is_none())?;
    let part = part_number(&request.routed.query)?;
    if part.is_some() && request.headers().contains_key(RANGE) {
        return Err(S3Error::invalid_request(
            "Cannot specify both Range header and partNumber query parameter",
        )
        .into());
    }

    let object = request.object(bucket)?;
    let mut found = request.find(bucket, is_get).await?;
    let usage = if wants_checksums(request.headers()) {
        KeyUse::Checksums
    } else {
        KeyUse::Metadata
    };
    request.unlock(bucket, &mut found, usage).await?;
    let head = &found.head;

    match evaluate_read(
        &ReadCondition::parse(request.headers()),
        &ETag::from_text(&head.etag),
        modified(head),
        request.now(),
    ) {
        ReadVerdict::Proceed => {}
        ReadVerdict::PreconditionFailed(header) => return Err(failed(header).into()),
        ReadVerdict::NotModified(_) => {
            let mut response = empty(StatusCode::NOT_MODIFIED);
            write_not_modified(head, &overrides, response.headers_mut());
            return Ok(response);
        }
    }

    let selected = match part {
        Some(number) if head.part_count > 0 => {
            let mut selected = select_part(head, &object.cached_list(head).await?.parts, number)?;
            found.open_checksums(&mut selected.checksums)?;
            selected
        }
        Some(number) => select_only_part(head, number)?,
        None => select_range(head, range_of(request.headers(), head))?,
    };
    let length = selected.bytes.end - selected.bytes.start;
    let body = if is_get && length > 0 {
        ResponseBody::Stream {
            stream: object.read(&found, selected.bytes.clone()).await?,
            left: length,
        }
    } else {
        ResponseBody::Empty
    };

    let mut response = respond(request, head, &overrides, &selected, body);
    request
        .hide_restricted(bucket, head, response.headers_mut())
        .await?;
    request.put_encryption(object_encryption(head).as_ref(), response.headers_mut());
    request.put_found_version(bucket, &found, response.headers_mut());
    if let Some(status) = replication_status(bucket, object.key.as_str(), head) {
        put_header(response.headers_mut(), STATUS_HEADER, status);
    }
    // As on S3, the expiration header is omitted if the request names a version, even the newest.
    if request.routed.version.is_none() {
        let expiration = object
            .expiration(head, head.modified_ms)
            .filter(|_| bucket.as_of.is_none())
            .map(expiration_text);
        put_expiration(expiration.as_deref(), response.headers_mut());
    }
    Ok(response)
}

fn respond(
    request: &RequestContext,
    head: &ObjectHead,
    overrides: &ResponseOverrides,
    selected: &ByteSelection,
    body: ResponseBody,
) -> Response {
    let mut response = Response::new(body);
    let length = selected.bytes.end - selected.bytes.start;
    // An empty selection gets status 200. A 206 must state its byte range (RFC 9110, 15.3.7.1), which cannot be empty.
    let is_partial = selected.is_partial && length > 0;
    if is_partial {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }

    let headers = response.headers_mut();
    headers.reserve(HEADERS_USUAL);
    write_object(head, overrides, headers);
    write_tier_headers(head, request.now_ms(), headers);
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    if is_partial {
        let range = format!(
            "bytes {}-{}/{}",
            selected.bytes.start,
            selected.bytes.end - 1,
            head.size
        );
        put_header(headers, "content-range", &range);
    }
    if selected.names_part_count {
        put_header(
            headers,
            "x-amz-mp-parts-count",
            &selected.part_count.to_string(),
        );
    }

    write_checksums(
        request.headers(),
        &selected.checksums,
        selected.part_count,
        headers,
    );
    if selected.names_part_count
        && let Some(object) = head.checksums.first()
        && headers.contains_key(CHECKSUM_TYPE)
    {
        // As on S3, a part is sent with its own checksum value, but with the checksum type of the whole object.
        put_header(
            headers,
            CHECKSUM_TYPE,
            stored_checksums::to_type(object.is_composite).name(),
        );
    }
    response
}

/// Returns the `Range` header, unless `If-Range` says to ignore it for this object.
fn range_of<'a>(headers: &'a HeaderMap, head: &ObjectHead) -> Option<&'a [u8]> {
    if !if_range_matches(headers, &ETag::from_text(&head.etag)) {
        return None;
    }
    headers.get(RANGE).map(HeaderValue::as_bytes)
}

fn select_range(head: &ObjectHead, header: Option<&[u8]>) -> Result<ByteSelection, S3Error> {
    Ok(match resolve_range(header, head.size)? {
        Extent::Whole => ByteSelection {
            bytes: 0..head.size,
            is_partial: false,
            checksums: head.checksums.clone(),
            part_count: head.part_count,
            names_part_count: false,
        },
        Extent::Part(range) => ByteSelection {
            bytes: range.first()..range.last() + 1,
            is_partial: true,
            // Omit the whole object's checksum from a partial response, or an SDK would check the range against it.
            checksums: if range.len() == head.size {
                head.checksums.clone()
            } else {
                Vec::new()
            },
            part_count: head.part_count,
            names_part_count: false,
        },
    })
}

/// Selects a part of an object that was uploaded in one piece. The whole object counts as part 1.
fn select_only_part(head: &ObjectHead, number: u16) -> Result<ByteSelection, S3Error> {
    if number > 1 {
        return Err(part_out_of_range(head, number));
    }
    Ok(ByteSelection {
        bytes: 0..head.size,
        is_partial: true,
        checksums: head.checksums.clone(),
        part_count: 0,
        names_part_count: false,
    })
}

/// Selects a part of a multipart object. Parts count from 1 to `x-amz-mp-parts-count`, whatever numbers they were uploaded with.
/// SDKs rely on that to download all parts, and S3's own error compares the number with the count (`ActualPartCount`).
fn select_part(
    head: &ObjectHead,
    parts: &[PartSummary],
    number: u16,
) -> Result<ByteSelection, S3Error> {
    let before = usize::from(number).saturating_sub(1);
    let part = parts
        .get(before)
        .ok_or_else(|| part_out_of_range(head, number))?;
    let start = parts[..before]
        .iter()
        .fold(0_u64, |sum, part| sum.saturating_add(part.size));
    Ok(ByteSelection {
        bytes: start..start.saturating_add(part.size),
        is_partial: true,
        checksums: part.checksums.clone(),
        part_count: head.part_count,
        names_part_count: true,
    })
}

fn part_out_of_range(head: &ObjectHead, number: u16) -> S3Error {
    S3Error::new(ErrorCode::InvalidPartNumber)
        .with_extra("PartNumberRequested", number.to_string())
        .with_extra("ActualPartCount", head.part_count.max(1).to_string())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::ballot::Ballot;
    use ringfort_types::id::UploadId;
    use ringfort_types::manifest::{BodyOwner, BodyPlace, ChecksumKind};

    fn head(size: u64) -> ObjectHead {
        ObjectHead {
            version: Ballot::ZERO,
            owner: BodyOwner::Upload(UploadId([0; 16])),
            modified_ms: 0,
            size,
            etag: "e".to_owned(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: vec![StoredChecksum {
                algorithm: ChecksumKind::Crc32,
                is_composite: false,
                value: vec![0; 4],
            }],
            part_count: 0,
            body: BodyPlace::INLINE,
            extensions: Default::default(),
        }
    }

    #[test]
    fn a_range_goes_without_the_whole_objects_checksum() {
        let some = select_range(&head(10), Some(b"bytes=2-4")).unwrap();
        assert_eq!((some.bytes, some.is_partial), (2..5, true));
        assert!(some.checksums.is_empty());
        let all = select_range(&head(10), Some(b"bytes=0-99")).unwrap();
        assert_eq!(
            (all.bytes, all.is_partial, all.checksums.len()),
            (0..10, true, 1)
        );
        let whole = select_range(&head(0), None).unwrap();
        assert_eq!((whole.bytes, whole.is_partial), (0..0, false));
        assert_eq!(
            select_range(&head(0), Some(b"bytes=0-0")).unwrap_err().code,
            ErrorCode::InvalidRange
        );
    }

    #[test]
    fn a_range_of_an_object_that_is_no_more_there_is_passed_over() {
        let asked = |tag: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(RANGE, HeaderValue::from_static("bytes=2-4"));
            headers.insert("if-range", tag.parse().unwrap());
            select_range(&head(10), range_of(&headers, &head(10)))
                .unwrap()
                .bytes
        };
        assert_eq!(asked("\"e\""), 2..5);
        assert_eq!(asked("\"another\""), 0..10);
    }

    #[test]
    fn parts_count_from_1_whatever_numbers_they_were_uploaded_with() {
        let parts: Vec<PartSummary> = [(3, 5), (7, 2), (9, 1)]
            .map(|(number, size)| PartSummary {
                number,
                size,
                checksums: Vec::new(),
            })
            .into();
        let object = ObjectHead {
            part_count: 3,
            ..head(8)
        };

        let bytes = |number| select_part(&object, &parts, number).map(|part| part.bytes);
        assert_eq!(bytes(1).unwrap(), 0..5);
        assert_eq!(bytes(2).unwrap(), 5..7);
        assert_eq!(bytes(3).unwrap(), 7..8);
        for number in [4, 7, 9, 10_000] {
            let error = bytes(number).unwrap_err();
            assert_eq!(
                (error.code, error.status()),
                (ErrorCode::InvalidPartNumber, 416)
            );
            assert!(error.extra.contains(&("ActualPartCount", "3".to_owned())));
        }
        assert_eq!(select_only_part(&head(8), 1).unwrap().bytes, 0..8);
        assert!(select_only_part(&head(8), 2).is_err());
    }
}
