//! The bucket of `--bucket`: created before S3 opens, or as soon as there is a quorum.

use crate::process::first_key::ROOT_ACCOUNT;
use ringfort_catalog::{CreateOutcome, Sharing};
use ringfort_gateway::Gateway;
use ringfort_s3::names::BucketName;
use ringfort_types::labels::Tags;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a start waits for it. After a crash, disks refuse new ballots for a moment.
const CREATED_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Returns when the bucket exists, or when that takes long: then it continues in the background until `stops` turns true.
pub(super) async fn create(
    gateway: &Arc<Gateway>,
    name: BucketName,
    stops: &watch::Receiver<bool>,
) {
    let (gateway, mut stops) = (Arc::clone(gateway), stops.clone());
    let bucket = name.as_str().to_owned();
    let mut creating = tokio::spawn(async move {
        tokio::select! {
            () = create_once_possible(&gateway, &name) => {}
            _ = stops.wait_for(|ends| *ends) => {}
        }
    });
    match timeout(CREATED_WITHIN, &mut creating).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::error!(%error, bucket, "cannot create the bucket"),
        Err(_) => tracing::warn!(
            bucket,
            "cannot create the bucket yet; trying again until it exists"
        ),
    }
}

async fn create_once_possible(gateway: &Gateway, name: &BucketName) {
    let ownership = gateway.config().default_object_ownership;
    let sharing = Sharing::new(ownership, ROOT_ACCOUNT);
    let bucket = name.as_str();
    let mut last = String::new();
    loop {
        let catalog = gateway.catalog();
        match catalog
            .create_bucket(name, ROOT_ACCOUNT, &Tags::new(), None, &sharing)
            .await
        {
            Ok(CreateOutcome::New(_)) => {
                tracing::info!(bucket, "created the bucket");
                return;
            }
            Ok(CreateOutcome::AlreadyYours(_)) => return,
            Ok(CreateOutcome::Exists) => {
                tracing::warn!(bucket, "the bucket exists and belongs to another account");
                return;
            }
            Err(error) => {
                let why = error.to_string();
                if why != last {
                    tracing::info!(bucket, %why, "waiting to create the bucket");
                    last = why;
                }
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
