//! UploadPartCopy (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_UploadPartCopy.html>).

use super::RequestContext;
use super::copy_source::{open_source, put_source_version};
use super::upload_part::require_number;
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::upload_encryption;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::etag::ETag;
use ringfort_s3::range::CopyRange;
use ringfort_s3::stored_checksums;
use ringfort_s3::xml::write_object::copy_part;

/// Stores a range of another object as one part.
pub(super) async fn upload_part_copy(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let number = require_number(request)?;
    let named = request
        .parameters
        .copy_source
        .as_ref()
        .ok_or(ErrorCode::InvalidArgument)?;
    let range = request
        .headers()
        .get("x-amz-copy-source-range")
        .map(|value| CopyRange::parse(value.as_bytes()))
        .transpose()?;

    let object = request.object(bucket)?;
    let upload = object.find_upload(request.upload_id()?).await?;
    let source = open_source(request, bucket, named).await?;
    let bytes = match range {
        Some(range) => {
            let range = range.within(source.version.head.size)?;
            range.first()..range.last() + 1
        }
        None => 0..source.version.head.size,
    };

    let part = object
        .copy_part(
            &upload,
            number,
            &request.parameters.encryption,
            &source,
            bytes,
        )
        .await?;

    let shown = stored_checksums::of_part(&upload, &part.checksums);
    let mut response = xml(copy_part(
        ETag::from_md5(part.md5).as_str(),
        part.modified_ms,
        &shown,
    ));
    put_source_version(&source, response.headers_mut());
    request.put_encryption(upload_encryption(&upload).as_ref(), response.headers_mut());
    Ok(response)
}
