//! PutObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>).

use super::expiration::put_expiration;
use super::store_object::{Draft, ObjectWrite, Placed};
use super::versions::put_made_version;
use super::{PUT_BYTES_MAX, RequestContext, checksums, put_header};
use crate::exchange::{Incoming, Response, empty, pump};
use http::StatusCode;
use http::header::ETAG;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::sigv4::PayloadMode;
use std::sync::Arc;

/// How many bytes a form may have besides its file.
const FIELDS_BYTES_MAX: u64 = 40 * 1024;

/// Stores the body, then makes it the object.
pub(super) async fn put_object(
    call: &RequestContext,
    bucket: Arc<Bucket>,
    unread: &mut Option<Incoming>,
) -> Result<Response, OperationError> {
    let object = ObjectHeaders::from_request(call.headers())?;
    let labels = call.labels(&bucket)?;
    let reader = PayloadReader::new(
        &call.verified,
        call.headers(),
        Some(ChecksumAlgorithm::DEFAULT),
    )?;
    check_size(reader.length())?;
    let storing = ObjectWrite::begin(call, &bucket)?;
    storing.refuse_early().await?;
    // The length of a form's file is only known at its end; until then, use the form's length minus its fields.
    let around = match call.verified.payload() {
        PayloadMode::File(_) => FIELDS_BYTES_MAX,
        _ => 0,
    };
    let size = reader.length().saturating_sub(around);
    storing.check_room(size).await?;
    let mut writer = storing.body_writer(&labels)?;
    let incoming = unread.take().ok_or(ErrorCode::InternalError)?;
    let digests = pump(incoming, reader, &mut writer).await?;
    let body = writer.finish().await?;
    let draft = Draft {
        size: digests.size,
        etag: ETag::from_md5(digests.md5).as_str().to_owned(),
        headers: object.headers,
        metadata: object.metadata,
        checksums: digests.checksum.iter().map(checksums::to_stored).collect(),
        labels,
    };
    let Placed {
        receipt,
        version,
        expiration,
    } = storing.store(draft, body).await?;
    let mut answer = empty(StatusCode::OK);
    put_header(
        answer.headers_mut(),
        ETAG,
        &ETag::from_text(&receipt.etag).quoted(),
    );
    checksums::write_headers(&receipt.checksums, receipt.part_count, answer.headers_mut());
    put_made_version(version.as_ref(), answer.headers_mut());
    put_expiration(expiration.as_deref(), answer.headers_mut());
    Ok(answer)
}

/// Refuses an oversized body by its headers alone, before any of it is requested.
pub(super) fn check_size(size: u64) -> Result<(), S3Error> {
    if size <= PUT_BYTES_MAX {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::EntityTooLarge)
        .with_extra("ProposedSize", size.to_string())
        .with_extra("MaxSizeAllowed", PUT_BYTES_MAX.to_string()))
}
