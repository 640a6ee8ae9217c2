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
/// The caller authorizes the actor first. If the bucket's settings change afterwards, the object layer calls
/// [`Self::reauthorize`]. The default methods suit a background job.
pub trait Actor: Sync {
    /// The S3 operation that the actor performs. The operation determines how event notifications are named, and which error is
    /// returned for reading a delete marker.
    fn operation(&self) -> Operation {
        Operation::GetObject
    }

    /// Returns who or what event notifications should name as the source of this actor's changes.
    fn event_source(&self) -> EventSource {
        EventSource::default()
    }

    /// Whether this actor's changes produce events.
    fn has_events(&self) -> bool {
        true
    }

    /// Starts hashing this request, so that a retry can be recognised by having the same hash. Each operation adds its own
    /// arguments to the returned hasher.
    fn invocation(&self, _bucket: &Bucket) -> Invocation {
        Invocation::default()
    }

    /// Whether the actor is the paired site: the other cluster of a failover pair, which replicates to this cluster. Its writes
    /// are exempt from quotas.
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

    /// Called when a write finds that its cached bucket settings are out of date. Loads the current settings, authorizes the
    /// actor against them, and returns them, so that the write can continue.
    ///
    /// Fails with `BucketChanged` if the whole operation has to start over instead. An implementation must do so if the bucket
    /// was deleted and recreated under the same name. The default always does so.
    fn reauthorize<'a>(
        &'a self,
        _stale: &'a Bucket,
    ) -> BoxFuture<'a, Result<Arc<Bucket>, OperationError>> {
        Box::pin(async { Err(OperationError::BucketChanged) })
    }

    /// Recomputes the owner and the ACL of a new object, because the bucket's settings changed while the object was being
    /// written.
    ///
    /// # Errors
    /// If the bucket no longer allows the requested ACL.
    fn set_acl(&self, _bucket: &Bucket, _labels: &mut Extensions) -> Result<(), S3Error> {
        Ok(())
    }

    /// Called when a copy request or a CompleteMultipartUpload has passed its checks. The remaining work may take a long time, so
    /// the actor may begin its response now.
    fn on_accepted(&self) {}

    /// Wraps the future that moves the bytes of a copy request. An implementation may cancel the transfer once no client is
    /// waiting for the result.
    fn run_transfer<'a>(&'a self, transfer: BodyTransfer<'a>) -> BodyTransfer<'a> {
        transfer
    }
}

/// The actor for Ringfort's own background jobs.
pub struct System;

impl Actor for System {}

/// Acts like [`System`], but attributes its events to the given source.
pub(crate) struct SystemFor(pub(crate) EventSource);

impl Actor for SystemFor {
    fn event_source(&self) -> EventSource {
        self.0.clone()
    }
}
