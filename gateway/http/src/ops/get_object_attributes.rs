//! GetObjectAttributes (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObjectAttributes.html>).

use super::{RequestContext, put_header};
use crate::exchange::{Response, xml};
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::KeyUse;
use ringfort_s3::error::S3Error;
use ringfort_s3::paging::PAGE_MAX;
use ringfort_s3::stored_checksums;
use ringfort_s3::time::http_date;
use ringfort_s3::xml::write_object::{
    AttributesPart, AttributesParts, ObjectAttributes, RequestedAttributes, object_attributes,
};
use ringfort_types::labels;
use ringfort_types::manifest::{ObjectHead, PartSummary};

/// Shows the requested attributes of the object, without its body.
pub(super) async fn get_object_attributes(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let wanted = RequestedAttributes::from_headers(request.headers())?;
    let parts_max = number(request.headers(), "x-amz-max-parts")?
        .unwrap_or(PAGE_MAX)
        .min(PAGE_MAX);
    let marker = number(request.headers(), "x-amz-part-number-marker")?.unwrap_or(0);

    let mut found = request.find(bucket, false).await?;
    request
        .unlock(bucket, &mut found, KeyUse::Checksums)
        .await?;
    let head = &found.head;
    let parts = if wanted.parts && head.part_count > 0 {
        let parts = request.object(bucket)?.parts_of(&found).await?;
        Some(page(
            head,
            parts,
            u16::try_from(marker).unwrap_or(u16::MAX),
            parts_max,
        ))
    } else {
        None
    };

    let attributes = ObjectAttributes {
        etag: head.etag.clone(),
        // S3 appends the part count to a composite checksum everywhere but here.
        checksums: stored_checksums::to_document(&head.checksums, 0),
        parts,
        storage_class: labels::storage_class(&head.extensions).map(str::to_owned),
        size_bytes: head.size,
    };

    let mut response = xml(object_attributes(wanted, &attributes));
    put_header(
        response.headers_mut(),
        "last-modified",
        &http_date(head.modified_ms),
    );
    request.put_found_version(bucket, &found, response.headers_mut());
    Ok(response)
}

/// Builds one page of an object's parts, numbered from 1 as in GetObject.
///
/// S3 lists parts only if the client chose checksums for them. Ringfort computes a checksum for every part, and always lists
/// them.
fn page(
    head: &ObjectHead,
    parts: Vec<PartSummary>,
    marker: u16,
    parts_max: u32,
) -> AttributesParts {
    let limit = usize::try_from(parts_max).unwrap_or(0);
    let mut behind = (1..=u16::MAX)
        .zip(parts)
        .filter(|(number, _)| *number > marker);
    let shown: Vec<AttributesPart> = behind
        .by_ref()
        .take(limit)
        .map(|(number, part)| AttributesPart {
            number,
            size_bytes: part.size,
            checksums: stored_checksums::to_document(&part.checksums, 0),
        })
        .collect();

    AttributesParts {
        total: u32::from(head.part_count),
        part_number_marker: marker,
        next_part_number_marker: shown.last().map_or(0, |part| part.number),
        max_parts: parts_max,
        is_truncated: behind.next().is_some(),
        parts: shown,
    }
}

fn number(headers: &HeaderMap, name: &'static str) -> Result<Option<u32>, S3Error> {
    let Some(value) = headers.get(name) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("");
    match text
        .parse::<i32>()
        .ok()
        .and_then(|number| u32::try_from(number).ok())
    {
        Some(number) if !text.starts_with('+') => Ok(Some(number)),
        _ => Err(S3Error::invalid_argument(
            format!("Provided {name} not an integer or within integer range"),
            name,
            text,
        )),
    }
}
