//! Finds the version that a request reads, and writes the version id headers of responses.

use super::expiration::put_expiration;
use super::{RequestContext, put_header};
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::{ObjectVersion, PutResult};
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::not_found::VERSION_ID;
use ringfort_s3::versioning::{Versioning, stored_id};

impl RequestContext {
    /// Refuses a version id that is not in Ringfort's format, unless the bucket has ids from another store.
    pub(super) fn check_version_id(&self, bucket: &Bucket) -> Result<(), S3Error> {
        match &self.routed.version {
            Some(named @ VersionId::Id(text))
                if !bucket.has_original_ids() && stored_id(text).is_none() =>
            {
                Err(named.invalid())
            }
            _ => Ok(()),
        }
    }

    /// Finds the object that the request names, and completes any authorization that depends on the object.
    pub(super) async fn find(
        &self,
        bucket: &Bucket,
        wants_body: bool,
    ) -> Result<ObjectVersion, OperationError> {
        let object = self.object(bucket)?;
        let found = object.find(self.routed.version.as_ref(), wants_body).await;
        self.authorize_object(bucket, found).await
    }

    /// Adds the version id header, if the bucket is versioned or the request named a version.
    pub(super) fn put_found_version(
        &self,
        bucket: &Bucket,
        found: &ObjectVersion,
        headers: &mut HeaderMap,
    ) {
        if bucket.versioning != Versioning::Unversioned || self.routed.version.is_some() {
            put_version_id(&found.version, headers);
        }
    }
}

/// Adds the version id header to a response.
pub(super) fn put_version_id(version: &VersionId, headers: &mut HeaderMap) {
    put_header(headers, VERSION_ID, version.as_str());
}

/// Adds the headers that describe a new object. As on S3, a null version gets no version id header.
pub(super) fn put_result_headers(
    request: &RequestContext,
    result: &PutResult,
    headers: &mut HeaderMap,
) {
    if let Some(version @ VersionId::Id(_)) = &result.version {
        put_version_id(version, headers);
    }
    request.put_encryption(result.encryption.as_ref(), headers);
    put_expiration(result.expiration.as_deref(), headers);
}
