//! UploadPartCopy (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_UploadPartCopy.html>).

use super::copy_source::{Source, put_source_version};
use super::upload_part::{algorithm_of, check_room, chunk_owner, require_number, store_part};
use super::{RequestContext, checksums};
use crate::exchange::{Copied, Response, pump, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::etag::ETag;
use ringfort_s3::range::CopyRange;
use ringfort_s3::xml::write_object::copy_part;
use ringfort_types::labels::storage_class;
use std::sync::Arc;

/// Stores a range of another object as one part.
pub(super) async fn upload_part_copy(
    call: &RequestContext,
    bucket: &Arc<Bucket>,
) -> Result<Response, OperationError> {
    let number = require_number(call)?;
    let named = call
        .parameters
        .copy_source
        .as_ref()
        .ok_or(ErrorCode::InvalidArgument)?;
    let range = call
        .headers()
        .get("x-amz-copy-source-range")
        .map(|value| CopyRange::parse(value.as_bytes()))
        .transpose()?;
    let upload = call.open_upload(bucket).await?;
    let source = Source::open(call, bucket, named).await?;
    let bytes = match range {
        Some(range) => {
            let range = range.within(source.head.size)?;
            range.first()..range.last() + 1
        }
        None => 0..source.head.size,
    };
    let size = bytes.end - bytes.start;
    Source::check_size(size)?;
    check_room(call, bucket, size).await?;
    let mut writer = call
        .coordinator()
        .body_writer(
            chunk_owner(call, bucket, upload.id)?,
            0,
            upload.key().and_then(|key| key.bare()),
        )
        .in_class(storage_class(&upload.extensions));
    call.work.begin();
    let copied = Copied::new(size, algorithm_of(&upload));
    let copying = pump(source.read(call, bytes), copied, &mut writer);
    let digests = call.work.while_wanted(copying).await?;
    let body = writer.finish().await?;
    let part = store_part(call, Arc::clone(bucket), upload.id, number, &digests, body).await?;
    let shown = checksums::of_part(&upload, &part.checksums);
    let mut answer = xml(copy_part(
        ETag::from_md5(part.md5).as_str(),
        part.modified_ms,
        &shown,
    ));
    put_source_version(source.version.as_ref(), answer.headers_mut());
    Ok(answer)
}
