//! CompleteMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html>).

use super::RequestContext;
use super::versions::put_result_headers;
use crate::exchange::{Response, xml};
use bytes::Bytes;
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_minio::documents::completed_checksums;
use ringfort_objects::multipart::{CompleteOptions, ExpectedObject};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::checksum_headers::multipart_checksum_type;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::host::address;
use ringfort_s3::stored_checksums;
use ringfort_s3::xml::read_complete::read_complete;
use ringfort_s3::xml::write_multipart::complete_multipart_upload as write_completed;

/// Assembles the listed parts into the key's object.
pub(super) async fn complete_multipart_upload(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let object = request.object(bucket)?;
    let id = request.upload_id()?;
    let options = CompleteOptions {
        parts: read_complete(document).map_err(|error| match error.code {
            ErrorCode::InvalidPartOrder => error.with_extra("UploadId", id.to_string()),
            _ => error,
        })?,
        condition: request.parameters.condition.clone(),
        encryption: request.parameters.encryption.clone(),
        expected: expected_object(request.headers())?,
    };
    let result = object.complete_upload(id, &options).await?;

    let receipt = &result.receipt;
    let checksums = stored_checksums::to_document(&receipt.checksums, receipt.part_count);
    let is_named = !options.expected.checksums.is_empty()
        || options.parts.iter().any(|part| part.checksum.is_some());
    let mut response = xml(write_completed(
        &address(
            request.origin.is_secure,
            request.headers(),
            request.parts.uri.path(),
        ),
        bucket.name.as_str(),
        object.key.as_str(),
        &receipt.etag,
        &completed_checksums(request.dialect, is_named, checksums),
    ));
    put_result_headers(request, &result, response.headers_mut());
    Ok(response)
}

fn expected_object(headers: &HeaderMap) -> Result<ExpectedObject, S3Error> {
    let text =
        |name: &str| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).into_owned());
    let algorithms = ChecksumAlgorithm::ALL.iter().copied();
    Ok(ExpectedObject {
        checksum_type: multipart_checksum_type(headers)?,
        size: text("x-amz-mp-object-size"),
        checksums: algorithms
            .filter_map(|it| Some((it, text(it.header_name())?)))
            .collect(),
    })
}

/// Removes the checksum headers, which describe the new object and not the request's XML body.
pub(super) fn remove_object_checksums(headers: &mut HeaderMap) {
    for &algorithm in ChecksumAlgorithm::ALL {
        headers.remove(algorithm.header_name());
    }
}
