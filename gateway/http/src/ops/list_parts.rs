//! ListParts (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListParts.html>).

use super::expiration::put_abort_date;
use super::{RequestContext, owner};
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::etag::ETag;
use ringfort_s3::paging::{encodes_url, max_parts, part_number_marker};
use ringfort_s3::stored_checksums;
use ringfort_s3::xml::write_multipart::{ListParts, ListedPart, list_parts as write_parts};
use ringfort_types::labels;

/// Shows the parts of an open upload.
pub(super) async fn list_parts(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let query = &request.routed.query;
    let parts_max = max_parts(query)?;
    let marker = part_number_marker(query)?;
    let encodes_url = encodes_url(query)?;
    let object = request.object(bucket)?;
    let upload = object.find_upload(request.upload_id()?).await?;

    let (parts, is_truncated) = match usize::try_from(parts_max) {
        Ok(limit @ 1..) => {
            object
                .list_parts(&upload, &request.parameters.encryption, marker, limit)
                .await?
        }
        _ => (Vec::new(), false),
    };
    // Check that the upload is still open. If it has ended meanwhile, some parts may have been cleared before we listed them.
    let upload = object.find_upload(upload.id).await?;

    let (checksum_algorithm, checksum_type) = upload.checksum.map(stored_checksums::names).unzip();
    let mut response = xml(write_parts(&ListParts {
        bucket: bucket.name.as_str().to_owned(),
        key: object.key.as_str().to_owned(),
        upload_id: upload.id.to_string(),
        initiator: owner(&upload.initiator),
        owner: owner(&bucket.list_of(&upload.extensions).owner),
        part_number_marker: marker,
        next_part_number_marker: parts.last().map_or(0, |part| part.number),
        max_parts: parts_max,
        is_truncated,
        encodes_url,
        checksum_algorithm,
        checksum_type,
        storage_class: labels::storage_class(&upload.extensions).map(str::to_owned),
        parts: parts
            .into_iter()
            .map(|listed| ListedPart {
                number: listed.number,
                last_modified_ms: listed.part.modified_ms,
                etag: ETag::from_md5(listed.part.md5).as_str().to_owned(),
                size_bytes: listed.part.size,
                checksums: stored_checksums::of_part(&upload, &listed.part.checksums),
            })
            .collect(),
    }));
    put_abort_date(object.upload_expiration(&upload), response.headers_mut());
    Ok(response)
}
