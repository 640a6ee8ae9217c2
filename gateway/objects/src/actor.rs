//! On whose behalf the object layer acts.

use crate::{BodyTransfer, Invocation};
use futures_util::future::BoxFuture;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::S3Error;
use ringfort_s3::operation::Operation;
use ringfort_types::event::EventSource;
use ringfort_types::manifest::Extensions;
use std::sync::Arc;

/// What a client says about earlier tries of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryStatus {
    /// It sends no invocation id, so each try counts as a new request.
    Untracked,
    /// It has not sent this request before.
    FirstTry,
    /// An earlier try may have succeeded.
    Retry,
}

/// A client's request or a background job. The caller authorizes an actor; the object layer calls back when that decision has
/// become stale. The defaults suit a job.
pub trait Actor: Sync {
    /// The S3 operation that names its events, and whose errors it expects for a delete marker.
    fn operation(&self) -> Operation {
        Operation::GetObject
    }

    /// Who its events say has made the change.
    fn event_source(&self) -> EventSource {
        EventSource::default()
    }

    /// Whether its changes have events at all.
    fn has_events(&self) -> bool {
        true
    }

    /// The start of the digest by which its retries are recognised.
    fn invocation(&self, _bucket: &Bucket) -> Invocation {
        Invocation::default()
    }

    /// Whether it is the paired site, whose replicas are stored as they are.
    fn is_peer_site(&self) -> bool {
        false
    }

    /// Whether it has been tried before.
    fn retry_status(&self) -> RetryStatus {
        RetryStatus::Untracked
    }

    /// Checks that the state of a bucket lets it write.
    ///
    /// # Errors
    /// `InvalidBucketState`.
    fn check_writable(&self, bucket: &Bucket) -> Result<(), S3Error> {
        bucket.check_open()
    }

    /// Reloads a bucket that has changed, and authorizes the actor again. The result must have the same bucket id.
    /// `BucketChanged` tells the caller to start over.
    fn reauthorize<'a>(
        &'a self,
        _stale: &'a Bucket,
    ) -> BoxFuture<'a, Result<Arc<Bucket>, OperationError>> {
        Box::pin(async { Err(OperationError::BucketChanged) })
    }

    /// Sets the owner and the ACL of a new object again, after its bucket has changed.
    ///
    /// # Errors
    /// If the bucket no longer allows the requested ACL.
    fn set_acl(&self, _bucket: &Bucket, _labels: &mut Extensions) -> Result<(), S3Error> {
        Ok(())
    }

    /// Called when a copy or a completion has passed its checks. The rest may take long.
    fn on_accepted(&self) {}

    /// Runs the transfer of a copy, and may cancel it when nobody waits for the result.
    fn run_transfer<'a>(&'a self, transfer: BodyTransfer<'a>) -> BodyTransfer<'a> {
        transfer
    }
}

/// Ringfort itself, in a background job.
pub struct System;

impl Actor for System {}

/// Acts like [`System`], but its events have this source.
pub(crate) struct SystemFor(pub(crate) EventSource);

impl Actor for SystemFor {
    fn event_source(&self) -> EventSource {
        self.0.clone()
    }
}
