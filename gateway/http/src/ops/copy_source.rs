//! Finds and authorizes the object that CopyObject and UploadPartCopy read.

use super::admission::may_be_stale;
use super::authorize::RequestedAccess;
use super::object_headers::modified;
use super::{RequestContext, put_header};
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::{ATTEMPTS_MAX, KeyUse, SourceObject};
use ringfort_s3::condition::{ReadCondition, evaluate_copy_source};
use ringfort_s3::copy_source::CopySource;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::unsupported::check_expected_owner;
use ringfort_s3::versioning::Versioning;
use ringfort_types::labels::tags;

/// Finds the source of a copy into `destination`, authorizes reading it, and checks the request's conditions on it.
pub(super) async fn open_source(
    request: &RequestContext,
    destination: &Bucket,
    named: &CopySource,
) -> Result<SourceObject, OperationError> {
    let mut attempts = 0;
    loop {
        match open_once(request, destination, named, attempts > 0).await {
            // The source's bucket has changed. The general retry logic reloads only the destination's bucket, so drop the
            // source's from the cache here and try again.
            Err(OperationError::BucketChanged) if attempts < ATTEMPTS_MAX => {
                request.gateway.catalog().forget_bucket(&named.bucket);
                attempts += 1;
            }
            Err(failure) if attempts == 0 && may_be_stale(&failure) => attempts += 1,
            done => return done,
        }
    }
}

async fn open_once(
    request: &RequestContext,
    destination: &Bucket,
    named: &CopySource,
    is_fresh: bool,
) -> Result<SourceObject, OperationError> {
    let version = named.version.as_ref();
    // Authorize the read without the request's other parameters, which describe the new object and not the source.
    let parameters = Parameters {
        copy_source: Some(named.clone()),
        ..Parameters::default()
    };
    let read = RequestedAccess::new(Operation::GetObject, Some(&named.key), version, &parameters);
    let bucket = request
        .authorize_bucket(&named.bucket, &read, is_fresh)
        .await?;
    check_expected_owner(request.headers(), &destination.owner, Some(&bucket.owner))?;

    let object = request
        .gateway
        .objects()
        .object(request, &bucket, &named.key);
    let mut found = match object.find(version, true).await {
        Ok(found) => found,
        Err(failure) => {
            let failure = refuse_marker(failure);
            return Err(request.hide_if_missing(&bucket, &named.key, failure).await);
        }
    };

    // Authorize against the object that was found, because the key may have been overwritten since the first check.
    let context = request.context(&bucket, &read, Some(&found.head)).await?;
    let list = bucket.list_of(&found.head.extensions);
    request.permit(&bucket, &read, &list, &context)?;
    if request.parameters.copies_tags && !tags(&found.head.extensions).is_empty() {
        let read = RequestedAccess::new(
            Operation::GetObjectTagging,
            Some(&named.key),
            version,
            &parameters,
        );
        let context = request.context(&bucket, &read, Some(&found.head)).await?;
        // Use the bucket's ACL, because an object's ACL does not cover its tags.
        request.permit(&bucket, &read, &bucket.sharing.list, &context)?;
    }

    let customer = request.parameters.encryption.source.as_ref();
    object.unlock(&mut found, customer, KeyUse::Body).await?;
    let head = &found.head;
    let condition = ReadCondition::parse_copy_source(request.headers());
    let etag = ETag::from_text(&head.etag);
    evaluate_copy_source(&condition, &etag, modified(head), request.now())?;
    Ok(SourceObject {
        bucket,
        key: named.key.clone(),
        version: found,
    })
}

/// Turns the error for reading a delete marker by its version id into the `InvalidRequest` that a copy request must return.
fn refuse_marker(failure: OperationError) -> OperationError {
    match failure {
        OperationError::Refused(error) if error.code == ErrorCode::MethodNotAllowed => {
            S3Error::invalid_request(
                "The source of a copy request may not specifically refer to a delete marker by version id.",
            )
            .into()
        }
        other => other,
    }
}

/// Adds the header that names the copied version, if the source bucket is versioned.
pub(super) fn put_source_version(source: &SourceObject, headers: &mut HeaderMap) {
    if source.bucket.versioning != Versioning::Unversioned {
        put_header(
            headers,
            "x-amz-copy-source-version-id",
            source.version.version.as_str(),
        );
    }
}
