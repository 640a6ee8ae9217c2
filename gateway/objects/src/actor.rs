//! Actors: the client requests and background jobs on whose behalf the object layer works.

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
    /// The client sends no invocation id (the id that SDKs repeat in each retry), so each try counts as a new request.
    Untracked,
    /// The client has not sent this request before.
    FirstTry,
    /// An earlier try may have succeeded.
    Retry,
}

/// A client's request or a background job that uses the object layer.
///
/// The caller authorizes the actor first. If the bucket changes afterwards, the object layer calls [`Self::reauthorize`]. The
/// default methods suit a background job.
pub trait Actor: Sync {
    /// The S3 operation that the actor performs. It decides the names of events, and the error for reading a delete marker.
    fn operation(&self) -> Operation {
        Operation::GetObject
    }

    /// The originator that events report for this actor's changes.
    fn event_source(&self) -> EventSource {
        EventSource::default()
    }

    /// Whether this actor's changes produce events.
    fn has_events(&self) -> bool {
        true
    }

    /// Starts the digest by which retries of this request are recognised. Each operation adds its own arguments.
    fn invocation(&self, _bucket: &Bucket) -> Invocation {
        Invocation::default()
    }

    /// Whether the actor is the paired site, which is replicating to this one. Its writes are exempt from quotas.
    fn is_peer_site(&self) -> bool {
        false
    }

    /// Whether the client has sent this request before.
    fn retry_status(&self) -> RetryStatus {
        RetryStatus::Untracked
    }

    /// Checks that the bucket's state allows this actor to write.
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

/// Acts like [`System`], but attributes its events to the given source.
pub(crate) struct SystemFor(pub(crate) EventSource);

impl Actor for SystemFor {
    fn event_source(&self) -> EventSource {
        self.0.clone()
    }
}
