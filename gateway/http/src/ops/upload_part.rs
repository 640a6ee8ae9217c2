//! UploadPart (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_UploadPart.html>).

use super::{RequestContext, put_header};
use crate::exchange::{RequestBody, Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::limits::check_put_size;
use ringfort_objects::multipart::part_algorithm;
use ringfort_objects::upload_encryption;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::error::S3Error;
use ringfort_s3::etag::ETag;
use ringfort_s3::paging::part_number;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::stored_checksums;
use ringfort_types::manifest::OpenUpload;
use ringfort_wire::task::boxed;

/// Stores one part.
#[boxed]
pub(super) async fn upload_part(
    request: &RequestContext,
    bucket: &Bucket,
    body: &mut RequestBody,
) -> Result<Response, OperationError> {
    let number = require_number(request)?;
    // The body's format and length are checked before anything is read.
    check_put_size(PayloadReader::new(&request.verified, request.headers(), None)?.length())?;

    let object = request.object(bucket)?;
    let upload = object.find_upload(request.upload_id()?).await?;
    let wanted = part_algorithm(&upload);
    let reader = Box::new(PayloadReader::new(
        &request.verified,
        request.headers(),
        Some(wanted),
    )?);
    check_algorithm(&upload, reader.checksums().algorithm())?;

    let part = object
        .put_part(
            &upload,
            number,
            &request.parameters.encryption,
            body,
            reader,
        )
        .await?;

    let mut response = empty(StatusCode::OK);
    put_header(
        response.headers_mut(),
        "etag",
        &ETag::from_md5(part.md5).quoted(),
    );
    for stored in &part.checksums {
        if let Some(value) = stored_checksums::to_value(stored) {
            put_header(
                response.headers_mut(),
                value.algorithm().header_name(),
                &value.to_base64(),
            );
        }
    }
    request.put_encryption(upload_encryption(&upload).as_ref(), response.headers_mut());
    Ok(response)
}

/// Parses the required query parameter `partNumber`.
pub(super) fn require_number(request: &RequestContext) -> Result<u16, OperationError> {
    Ok(part_number(&request.routed.query)?.ok_or_else(|| {
        S3Error::invalid_argument(
            "Part number must be an integer between 1 and 10000, inclusive",
            "partNumber",
            "",
        )
    })?)
}

/// Checks that a part's checksum uses the algorithm that the upload was created with. If the upload uses a composite checksum,
/// every part must come with a checksum.
fn check_algorithm(upload: &OpenUpload, sent: Option<ChecksumAlgorithm>) -> Result<(), S3Error> {
    let Some((kind, is_composite)) = upload.checksum else {
        return Ok(());
    };
    let expected = stored_checksums::to_algorithm(kind);
    if sent.map_or(!is_composite, |sent| sent == expected) {
        return Ok(());
    }
    Err(S3Error::invalid_request(format!(
        "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum Type: {}",
        expected.name().to_ascii_lowercase(),
        sent.map_or("null", |sent| sent.name()).to_ascii_lowercase()
    )))
}
