//! Aborts the uploads that have been open for too long, in every bucket, as MinIO does. Only a server that MinIO's command line
//! has created runs this job.
//!
//! It applies a lifecycle rule of its own, whose "days" last one second. So it removes as carefully as the buckets' rules do. It
//! needs no lease, because an upload ends only once.

use crate::{Expiry, ExpiryScan, ScanCursor, metrics};
use ringfort_catalog::failure::OperationError;
use ringfort_jobs::report;
use ringfort_objects::Objects;
use ringfort_s3::lifecycle::{Filter, Lifecycle, LifecycleDay, Rule, TransitionMinimumSize};
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::sleep;

/// The longest wait for the first pass, and for the one after a failure.
const SOON: Duration = Duration::from_mins(1);

/// When open uploads are aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StaleUploads {
    /// How long after its creation an upload is stale. As in MinIO, further parts do not extend that.
    pub expiry: Duration,
    /// The pause between two passes over the buckets.
    pub every: Duration,
}

/// Aborts stale uploads. Never returns.
#[boxed]
pub async fn abort_stale_uploads(objects: Objects, stale: StaleUploads) {
    let rule = Rule {
        id: "stale-uploads".to_owned(),
        is_enabled: true,
        filter: Filter::default(),
        expiration: None,
        older: None,
        abort_days: Some(
            u32::try_from(stale.expiry.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX),
        ),
        transitions: Vec::new(),
    };
    let lifecycle = Lifecycle {
        rules: vec![rule],
        smallest: TransitionMinimumSize::default(),
    };
    let mut pause = stale.every.min(SOON);
    loop {
        sleep(pause).await;
        pause = stale.every;
        if let Err(error) = abort_in_all(&objects, &lifecycle).await {
            report::error(error.describe());
            pause = pause.min(SOON);
        }
        report::pass_finished();
    }
}

/// A bucket that fails does not keep the others waiting. Returns the last failure.
async fn abort_in_all(objects: &Objects, lifecycle: &Lifecycle) -> Result<(), OperationError> {
    let mut outcome = Ok(());
    for (name, _) in objects.catalog().bucket_revisions().await? {
        outcome = abort_in(objects, lifecycle, &name).await.and(outcome);
    }
    outcome
}

#[boxed]
async fn abort_in(
    objects: &Objects,
    lifecycle: &Lifecycle,
    name: &BucketName,
) -> Result<(), OperationError> {
    let bucket = objects.catalog().bucket_fresh(name).await?;
    let Some(bucket) = bucket.as_deref().filter(|it| it.runs_lifecycle()) else {
        return Ok(());
    };
    let coordinator = objects.coordinator();
    let day = LifecycleDay::lasting(Duration::from_secs(1));
    let scan = ExpiryScan {
        coordinator,
        bucket,
        lifecycle,
        day,
        until_ms: coordinator.environment().now_ms(),
    };
    let expiry = Expiry {
        objects,
        bucket,
        lifecycle,
        day,
        removable: None,
    };
    let mut next = Some(ScanCursor::START);
    while let Some(cursor) = next {
        let page = scan.page(cursor).await?;
        for found in page.found {
            if coordinator.deletion_hold().await.is_some() {
                return Ok(());
            }
            let removed = expiry.abort_uploads(&found.key).await?;
            metrics::lifecycle_removed(removed.counts(), removed.bytes);
        }
        next = page.next;
    }
    Ok(())
}
