//! Unwraps the data keys of encrypted objects for a request, and adds the encryption headers to its response.

use super::{RequestContext, put_header};
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::{KeyUse, ObjectVersion, object_encryption};
use ringfort_s3::encryption::{ManagedEncryption, SseAlgorithm};
use ringfort_s3::error::S3Error;

impl RequestContext {
    /// Checks that the request may decrypt a version, and unwraps its data key if `usage` needs it.
    pub(super) async fn unlock(
        &self,
        bucket: &Bucket,
        version: &mut ObjectVersion,
        usage: KeyUse,
    ) -> Result<(), OperationError> {
        // As on AWS, anonymous requests cannot read SSE-KMS objects, even in a public bucket or on a website.
        if self.key.is_none()
            && !self.gateway.config().allow_anonymous_kms
            && object_encryption(&version.head).is_some_and(|it| it.algorithm == SseAlgorithm::Kms)
        {
            return Err(S3Error::invalid_argument(
                "Requests specifying Server Side Encryption with AWS KMS managed keys require AWS Signature Version 4.",
                "Authorization",
                "null",
            ).into());
        }
        let customer = self.parameters.encryption.customer.as_ref();
        self.object(bucket)?.unlock(version, customer, usage).await
    }

    /// Adds the headers for SSE-S3 or SSE-KMS, or confirms the customer's key.
    pub(super) fn put_encryption(
        &self,
        managed: Option<&ManagedEncryption>,
        headers: &mut HeaderMap,
    ) {
        if let Some(managed) = managed {
            for (name, value) in managed.response_headers(self.routed.operation) {
                put_header(headers, name, value);
            }
        } else if let Some(customer) = &self.parameters.encryption.customer {
            for (name, value) in customer.response_headers() {
                put_header(headers, name, &value);
            }
        }
    }
}
