//! CopyObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>).

use super::RequestContext;
use super::authorize::RequestedAccess;
use super::copy_source::{open_source, put_source_version};
use super::versions::put_result_headers;
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::PutOptions;
use ringfort_s3::checksum_headers::asked_algorithm;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::headers::{MetadataDirective, ObjectHeaders};
use ringfort_s3::operation::Operation;
use ringfort_s3::stored_checksums;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::write_object::copy_object as write_copy;
use ringfort_types::labels::{set_tags, tags as tags_of};
use ringfort_types::manifest::ObjectHead;

/// Copies the source object to the request's key.
pub(super) async fn copy_object(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let named = request
        .parameters
        .copy_source
        .as_ref()
        .ok_or(ErrorCode::InvalidArgument)?;
    let object = request.object(bucket)?;
    // Copying an older version onto its own key is allowed, because it makes that version the newest again.
    let restores = named.version.is_some() && bucket.versioning != Versioning::Unversioned;
    let encrypts = request.parameters.encryption != EncryptionRequest::default()
        || object.default_encryption().await?.is_some();
    if !restores && !encrypts {
        named.refuse_onto_itself(&bucket.name, request.object_key()?, request.headers())?;
    }

    let algorithm = asked_algorithm(request.headers())?;
    // The source's storage class and lock are not copied.
    let mut labels = request.labels(bucket)?;
    let replacement = match request.parameters.metadata_directive {
        None | Some(MetadataDirective::Copy) => None,
        Some(MetadataDirective::Replace) => Some(ObjectHeaders::from_request(request.headers())?),
    };

    let source = open_source(request, bucket, named).await?;
    let head = &source.version.head;
    if request.parameters.copies_tags {
        let copied = tags_of(&head.extensions);
        set_tags(&mut labels, &copied);
        request.copied_tags.lock().clone_from(&copied);
        if !copied.is_empty() {
            let key = request.routed.key.as_ref();
            let tag =
                RequestedAccess::new(Operation::PutObjectTagging, key, None, &request.parameters);
            request.authorize(bucket, &tag).await?;
            // Authorize the copy again, because a policy may have conditions on the tags, which are only known now.
            request.authorize(bucket, &request.access()).await?;
        }
    }

    let options = PutOptions {
        headers: replacement.unwrap_or_else(|| headers_of(head).copied(request.headers())),
        labels,
        condition: request.parameters.condition.clone(),
        encryption: request.parameters.encryption.clone(),
        ..PutOptions::default()
    };
    let result = object.copy(options, &source, algorithm).await?;

    let receipt = &result.receipt;
    let shown = stored_checksums::to_document(&receipt.checksums, receipt.part_count);
    let mut response = xml(write_copy(&receipt.etag, receipt.modified_ms, &shown));
    put_result_headers(request, &result, response.headers_mut());
    put_source_version(&source, response.headers_mut());
    Ok(response)
}

fn headers_of(head: &ObjectHead) -> ObjectHeaders {
    ObjectHeaders {
        headers: head.headers.clone(),
        metadata: head.metadata.clone(),
    }
}
