//! Looks up a request's bucket, and applies authorization and rate limits. Also ensures that no request is refused only because
//! the cached bucket settings are stale.
//!
//! Storage nodes detect a stale bucket by its generation number, but a request that is refused early never reaches a node. So
//! every failure passes through [`RequestContext::retry_with`], which checks the bucket. Individual operations need not do that.

use super::{ATTEMPTS_MAX, RequestContext, reads_bucket_itself};
use crate::rate_limits::Throttle;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CHANGED_MEANWHILE, SWITCHING};
use ringfort_minio::extension::Extension;
use ringfort_ring::id::Generation;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_s3::unsupported::check_expected_owner;
use ringfort_wire::task::boxed;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// Looks up the request's bucket, authorizes the request, and counts it against the bucket's rate limit.
pub(super) async fn authorized_bucket(
    request: &RequestContext,
    pace: &mut Throttle,
) -> Result<Arc<Bucket>, OperationError> {
    let name = request.routed.bucket.as_ref();
    let name = name.ok_or(ErrorCode::InvalidRequest)?;
    // A forced delete bypasses the cache too. Unlike other requests, it is not retried if the bucket turns out to have been
    // recreated, so it must start with the current bucket.
    let is_fresh = reads_bucket_itself(request.routed.operation) || request.is_forced_delete();
    let mut bucket = request
        .authorize_bucket(name, &request.access(), is_fresh)
        .await?;
    for _ in 0..ATTEMPTS_MAX {
        match request.admit(&bucket, pace).await {
            Ok(()) => return Ok(bucket),
            Err(failure) => bucket = request.retry_with(&bucket, failure).await?,
        }
    }
    Err(S3Error::kept_changing().into())
}

/// Whether this failure could be caused by a stale cached bucket.
pub(super) fn may_be_stale(failure: &OperationError) -> bool {
    let OperationError::Refused(error) = failure else {
        return false;
    };
    match error.code {
        // These errors come from reading the storage nodes, which would have noticed a stale bucket. They are also too common to
        // check the bucket again each time.
        ErrorCode::NoSuchBucket
        | ErrorCode::NoSuchKey
        | ErrorCode::PreconditionFailed
        | ErrorCode::InvalidRange => false,
        ErrorCode::SlowDown => error.message == SWITCHING,
        // Retry only client errors. After a server error the request may have had an effect, so it must not run again.
        code => (400..500).contains(&code.status()),
    }
}

impl RequestContext {
    pub(super) fn is_forced_delete(&self) -> bool {
        self.extension == Some(Extension::ForceDelete)
    }

    /// Makes a change of settings depend on the generation that the console has read them at, if the request names one.
    pub(super) fn require_generation(&self, bucket: &mut Arc<Bucket>) -> Result<(), S3Error> {
        if reads_bucket_itself(self.routed.operation)
            && let Some(value) = self.headers().get("x-ringfort-if-generation")
        {
            let number = value.to_str().ok().and_then(|it| it.parse().ok());
            let number = number.ok_or(ErrorCode::InvalidArgument)?;
            Arc::make_mut(bucket).required_generation = Some(Generation(number));
        }
        Ok(())
    }

    /// Guards what raises no generation: tags, and an object's ACL and retention. Refuses the request if it names the SHA-256 of
    /// another document than `stored`, which is what a GET would return, or else empty. Call it within the change of the record.
    pub(super) fn check_replaced(&self, stored: impl FnOnce() -> String) -> Result<(), S3Error> {
        match self.headers().get("x-ringfort-replaces") {
            Some(seen) if seen.as_bytes() != hex::encode(Sha256::digest(stored())).as_bytes() => {
                let code = ErrorCode::PreconditionFailed;
                Err(S3Error::with_message(code, CHANGED_MEANWHILE))
            }
            _ => Ok(()),
        }
    }

    async fn admit(&self, bucket: &Bucket, pace: &mut Throttle) -> Result<(), OperationError> {
        check_expected_owner(self.headers(), &bucket.owner, None)?;
        self.check_version_id(bucket)?;
        self.check_parameters()?;
        if self.routed.operation.is_write() {
            bucket.check_write(self.routed.operation, self.now_ms())?;
        }
        self.check_bypass(bucket)?;
        self.check_acl(bucket).await?;
        if bucket.rate_limit.is_none() || self.is_allowed_now(bucket).await? {
            self.charge(bucket, pace).await?;
        }
        Ok(())
    }

    /// Whether the request is already known to be allowed, and so may be counted against the bucket's rate limit.
    /// [`RequestContext::authorize_bucket`] leaves some decisions to the operation, and a request that will be denied must not
    /// use up that limit.
    #[boxed]
    async fn is_allowed_now(&self, bucket: &Bucket) -> Result<bool, OperationError> {
        if !self.is_authorized_by_object(bucket) {
            // DeleteObjects counts itself against the rate limit later, once it has read its entries.
            return Ok(self.routed.operation != Operation::DeleteObjects);
        }
        match self.find(bucket, false).await {
            Ok(_) => Ok(true),
            Err(OperationError::Refused(error)) if error.code == ErrorCode::AccessDenied => {
                Err(error.into())
            }
            Err(OperationError::Refused(_)) => {
                Ok(self.authorize(bucket, &self.access()).await.is_ok())
            }
            Err(failure) => Err(failure),
        }
    }

    /// Counts the request against the bucket's rate limit.
    pub(super) async fn charge(
        &self,
        bucket: &Bucket,
        pace: &mut Throttle,
    ) -> Result<(), OperationError> {
        let limits = self.gateway.rate_limits();
        let entered = limits.enter_bucket(pace, bucket, self.routed.operation);
        if entered.is_err() {
            self.confirm(bucket).await?;
        }
        Ok(entered?)
    }

    /// Checks that the cached bucket is current. Call this before responding without having contacted a storage node, because
    /// only the nodes would have noticed a stale bucket.
    ///
    /// # Errors
    /// `BucketChanged`, or a failure to read the bucket.
    pub(super) async fn confirm(&self, bucket: &Bucket) -> Result<(), OperationError> {
        if self.gateway.catalog().has_changed(bucket).await? {
            return Err(OperationError::BucketChanged);
        }
        Ok(())
    }

    /// Returns `BucketChanged` if the bucket is stale and that may have caused `failure`. Otherwise returns `failure`.
    pub(super) async fn confirm_failure(
        &self,
        bucket: &Bucket,
        failure: OperationError,
    ) -> OperationError {
        if reads_bucket_itself(self.routed.operation) || !may_be_stale(&failure) {
            return failure;
        }
        self.confirm(bucket).await.err().unwrap_or(failure)
    }

    /// If a stale bucket may have caused `failure`, reloads the bucket and authorizes the request again. Returns the bucket to
    /// retry with.
    ///
    /// # Errors
    /// Returns `failure` itself if `bucket` was not stale.
    #[boxed]
    pub(super) async fn retry_with(
        &self,
        bucket: &Bucket,
        failure: OperationError,
    ) -> Result<Arc<Bucket>, OperationError> {
        match self.confirm_failure(bucket, failure).await {
            OperationError::BucketChanged => self.reload_bucket(self.addressed_name(bucket)).await,
            failure => Err(failure),
        }
    }
}
