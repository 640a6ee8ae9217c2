//! The object that CopyObject and UploadPartCopy read.

use super::admission::may_be_stale;
use super::authorize::Target;
use super::object_answer::modified;
use super::versions::find_version;
use super::{PUT_BYTES_MAX, RequestContext, put_header};
use crate::exchange::Stored;
use bytes::Bytes;
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::BucketRef;
use ringfort_s3::condition::{ReadCondition, evaluate_copy_source};
use ringfort_s3::copy_source::CopySource;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::unsupported::check_expected_owner;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::RowKey;
use ringfort_types::labels::tags;
use ringfort_types::manifest::ObjectHead;
use std::ops::Range;

/// A source that may be copied: it exists, access is allowed, and its conditions hold.
pub(super) struct Source {
    pub(super) head: Box<ObjectHead>,
    /// Its version, if its bucket is versioned.
    pub(super) version: Option<VersionId>,
    bucket: BucketRef,
    row: RowKey,
    inline: Bytes,
}

/// A delete marker cannot be copied: naming one as the source is a client error.
fn refuse_marker(failure: OperationError) -> OperationError {
    match failure {
        OperationError::Refused(error) if error.code == ErrorCode::MethodNotAllowed => {
            S3Error::with_message(
                ErrorCode::InvalidRequest,
                "The source of a copy request may not specifically refer to a delete marker by version id.",
            )
            .into()
        }
        other => other,
    }
}

/// Adds the header that names the copied version, if the source bucket is versioned.
pub(super) fn put_source_version(version: Option<&VersionId>, headers: &mut HeaderMap) {
    if let Some(version) = version {
        put_header(headers, "x-amz-copy-source-version-id", version.as_str());
    }
}

impl Source {
    /// Reads the source that the headers name, for a copy into `target`.
    pub(super) async fn open(
        call: &RequestContext,
        target: &Bucket,
        named: &CopySource,
    ) -> Result<Self, OperationError> {
        let mut attempts = 0;
        loop {
            match Self::open_once(call, target, named, attempts > 0).await {
                // The source bucket changed. It is not the request's own bucket, so it is reloaded here.
                Err(OperationError::BucketChanged) if attempts < super::ATTEMPTS_MAX => {
                    call.gateway.catalog().forget_bucket(&named.bucket);
                    attempts += 1;
                }
                Err(failure) if attempts == 0 && may_be_stale(&failure) => attempts += 1,
                done => return done,
            }
        }
    }

    async fn open_once(
        call: &RequestContext,
        target: &Bucket,
        named: &CopySource,
        is_fresh: bool,
    ) -> Result<Self, OperationError> {
        let version = named.version.as_ref();
        // The other parameters describe the new object, and say nothing about this one.
        let parameters = Parameters {
            copy_source: Some(named.clone()),
            ..Parameters::default()
        };
        let read = Target::new(Operation::GetObject, Some(&named.key), version, &parameters);
        let bucket = call.judge(&named.bucket, &read, is_fresh).await?;
        check_expected_owner(call.headers(), &target.owner, Some(&bucket.owner))?;
        let found = find_version(call, &bucket, &named.key, version, true).await;
        let found = match found {
            Ok(found) => found,
            Err(failure) => {
                let failure = refuse_marker(failure);
                return Err(call.conceal(&bucket, &named.key, failure).await);
            }
        };
        // It may be another object by now.
        let context = call.context(&bucket, &read, Some(&found.head)).await?;
        let list = bucket.list_of(&found.head.extensions);
        call.permit(&bucket, &read, &list, &context)?;
        if call.parameters.copies_tags && !tags(&found.head.extensions).is_empty() {
            let read = Target::new(
                Operation::GetObjectTagging,
                Some(&named.key),
                version,
                &parameters,
            );
            let context = call.context(&bucket, &read, Some(&found.head)).await?;
            // An object's ACL does not cover its tags.
            call.permit(&bucket, &read, &bucket.sharing.list, &context)?;
        }
        let is_versioned = bucket.versioning != Versioning::Unversioned;
        let version = is_versioned.then_some(found.version);
        let head = found.head;
        let condition = ReadCondition::parse_copy_source(call.headers());
        let etag = ETag::from_text(&head.etag);
        evaluate_copy_source(&condition, &etag, modified(&head), call.now())?;
        Ok(Self {
            head,
            version,
            bucket: bucket.reference,
            row: found.row,
            inline: found.body,
        })
    }

    /// Refuses a size above the limit for one copy.
    pub(super) fn check_size(size: u64) -> Result<(), S3Error> {
        if size <= PUT_BYTES_MAX {
            return Ok(());
        }
        Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            format!(
                "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
            ),
        ))
    }

    /// Some of its bytes.
    pub(super) fn read(&self, call: &RequestContext, range: Range<u64>) -> Stored {
        Stored(call.coordinator().read_body(
            self.bucket,
            &self.row,
            &self.head,
            self.inline.clone(),
            range,
        ))
    }
}
