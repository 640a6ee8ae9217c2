//! PutObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>).

use super::versions::put_result_headers;
use super::{RequestContext, put_header};
use crate::exchange::{RequestBody, Response, empty};
use http::StatusCode;
use http::header::{ETAG, EXPECT};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::PutOptions;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::sigv4::PayloadMode;
use ringfort_s3::stored_checksums;

/// How many bytes a form may have besides its file.
const FIELDS_BYTES_MAX: u64 = 40 * 1024;

/// Stores the request's body as the key's current object.
pub(super) async fn put_object(
    request: &RequestContext,
    bucket: &Bucket,
    body: &mut RequestBody,
) -> Result<Response, OperationError> {
    let expect = request.headers().get(EXPECT);
    let options = PutOptions {
        is_body_deferred: expect
            .is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue")),
        // For a form upload, the announced length includes other fields. The file's own length is known only at its end.
        length_slack: match request.verified.payload() {
            PayloadMode::File(_) => FIELDS_BYTES_MAX,
            _ => 0,
        },
        ..put_options(request, bucket)?
    };

    let decoder = Box::new(PayloadReader::new(
        &request.verified,
        request.headers(),
        Some(ChecksumAlgorithm::DEFAULT),
    )?);
    let result = request.object(bucket)?.put(options, body, decoder).await?;

    let mut response = empty(StatusCode::OK);
    let receipt = &result.receipt;
    let headers = response.headers_mut();
    put_header(headers, ETAG, &ETag::from_text(&receipt.etag).quoted());
    stored_checksums::write_headers(&receipt.checksums, receipt.part_count, headers);
    put_result_headers(request, &result, headers);
    Ok(response)
}

/// Collects the new object's headers, labels, condition and encryption from the request.
pub(super) fn put_options(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<PutOptions, OperationError> {
    Ok(PutOptions {
        headers: ObjectHeaders::from_request(request.headers())?,
        labels: request.labels(bucket)?,
        condition: request.parameters.condition.clone(),
        encryption: request.parameters.encryption.clone(),
        ..PutOptions::default()
    })
}
