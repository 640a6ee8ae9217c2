//! CopyObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>).
//!
//! The copy has its own chunks. Keys never share chunks (DESIGN 4.13), so deleting one object never has to check another.

use super::authorize::Target;
use super::copy_source::{Source, put_source_version};
use super::expiration::put_expiration;
use super::store_object::{Draft, ObjectWrite, Placed};
use super::versions::put_made_version;
use super::{RequestContext, checksums};
use crate::exchange::{Copied, Response, pump, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::checksum_headers::asked_algorithm;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::{MetadataDirective, ObjectHeaders};
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::write_object::copy_object as write_copy;
use ringfort_types::labels::{set_tags, tags as tags_of};
use ringfort_types::manifest::{ObjectHead, StoredChecksum};
use std::sync::Arc;

/// Reads the source, stores a copy, then makes that the object.
pub(super) async fn copy_object(
    call: &RequestContext,
    bucket: &Arc<Bucket>,
) -> Result<Response, OperationError> {
    let named = call
        .parameters
        .copy_source
        .as_ref()
        .ok_or(ErrorCode::InvalidArgument)?;
    // A copy of an older version onto its key makes it the newest again.
    if named.version.is_none() || bucket.versioning == Versioning::Unversioned {
        named.refuse_onto_itself(&bucket.name, call.object_key()?, call.headers())?;
    }
    let algorithm = asked_algorithm(call.headers())?;
    // The source's storage class and lock are not copied.
    let mut labels = call.labels(bucket)?;
    let replacement = match call.parameters.metadata_directive {
        None | Some(MetadataDirective::Copy) => None,
        Some(MetadataDirective::Replace) => Some(ObjectHeaders::from_request(call.headers())?),
    };
    let storing = ObjectWrite::begin(call, bucket)?;
    let source = Source::open(call, bucket, named).await?;
    let size = source.head.size;
    Source::check_size(size)?;
    if call.parameters.copies_tags {
        let copied = tags_of(&source.head.extensions);
        set_tags(&mut labels, &copied);
        call.copied_tags.lock().clone_from(&copied);
        if !copied.is_empty() {
            let key = call.routed.key.as_ref();
            let tag = Target::new(Operation::PutObjectTagging, key, None, &call.parameters);
            call.authorize(bucket, &tag).await?;
            // A policy may ask for them.
            call.authorize(bucket, &call.target()).await?;
        }
    }
    let object = replacement.unwrap_or_else(|| headers_of(&source.head).copied(call.headers()));
    let of_source = source.version.clone();
    if let Some(placed) = storing.check_before_copy(size, &object, &labels).await? {
        return Ok(respond(&placed, of_source.as_ref()));
    }
    storing.check_room(size).await?;
    call.work.begin();
    let algorithm = algorithm.unwrap_or_else(|| algorithm_of(&source.head.checksums));
    let mut writer = storing.body_writer(&labels)?;
    let copied = Copied::new(size, algorithm);
    let copying = pump(source.read(call, 0..size), copied, &mut writer);
    let digests = call.work.while_wanted(copying).await?;
    let body = writer.finish().await?;
    let draft = Draft {
        size,
        etag: ETag::from_md5(digests.md5).as_str().to_owned(),
        headers: object.headers,
        metadata: object.metadata,
        checksums: digests.checksum.iter().map(checksums::to_stored).collect(),
        labels,
    };
    let placed = storing.store(draft, body).await?;
    Ok(respond(&placed, of_source.as_ref()))
}

fn respond(placed: &Placed, of_source: Option<&VersionId>) -> Response {
    let receipt = &placed.receipt;
    let shown = checksums::to_document(&receipt.checksums, receipt.part_count);
    let mut answer = xml(write_copy(&receipt.etag, receipt.modified_ms, &shown));
    put_made_version(placed.version.as_ref(), answer.headers_mut());
    put_expiration(placed.expiration.as_deref(), answer.headers_mut());
    put_source_version(of_source, answer.headers_mut());
    answer
}

fn headers_of(head: &ObjectHead) -> ObjectHeaders {
    ObjectHeaders {
        headers: head.headers.clone(),
        metadata: head.metadata.clone(),
    }
}

/// A copy keeps the algorithm of its source.
fn algorithm_of(source: &[StoredChecksum]) -> ChecksumAlgorithm {
    source.first().map_or(ChecksumAlgorithm::DEFAULT, |stored| {
        checksums::to_algorithm(stored.algorithm)
    })
}
