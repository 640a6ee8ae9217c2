//! The buckets of `--bucket`: created before S3 opens, or as soon as there is a quorum.

use crate::failure::Failure;
use crate::folder::first_key::ROOT_ACCOUNT;
use ringfort_catalog::{BucketPolicy, CreateOutcome, Sharing};
use ringfort_gateway::Gateway;
use ringfort_policy::Policy;
use ringfort_s3::names::BucketName;
use ringfort_setup::anonymous_policy;
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a start waits for them. After a crash, disks refuse new ballots for a moment.
const CREATED_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// A bucket to create.
pub(super) struct FirstBucket {
    name: BucketName,
    policy: Option<BucketPolicy>,
}

impl FirstBucket {
    /// Reads `NAME`, or `NAME:ACCESS` with a word of `mc anonymous set`.
    pub(super) fn parse(written: &str) -> Result<Self, Failure> {
        let refusal = |why: &str| Failure::usage(format!("--bucket {written}: {why}"));
        let (name, access) = written.split_once(':').unwrap_or((written, "none"));
        let name = BucketName::parse(name).map_err(|_| refusal("S3 does not allow this name"))?;
        if matches!(access, "none" | "private") {
            return Ok(Self { name, policy: None });
        }
        let text = anonymous_policy(name.as_str(), access)
            .ok_or_else(|| refusal("after the colon, write none, download, upload or public"))?
            .to_string();
        let rules = Policy::parse(&text, name.as_str()).map_err(Failure::failed)?;
        Ok(Self {
            name,
            policy: Some(BucketPolicy { text, rules }),
        })
    }
}

/// Returns when the buckets exist, or when that takes long: then it continues in the background until `stops` turns true.
pub(super) async fn create(
    gateway: &Arc<Gateway>,
    buckets: Vec<FirstBucket>,
    stops: &watch::Receiver<bool>,
) {
    let gateway = Arc::clone(gateway);
    let mut stops = stops.clone();
    let bucket = buckets
        .iter()
        .map(|it| it.name.as_str())
        .collect::<Vec<_>>()
        .join(",");
    let mut creating = spawn_boxed(async move {
        for bucket in &buckets {
            tokio::select! {
                () = create_once_possible(&gateway, bucket) => {}
                _ = stops.wait_for(|ends| *ends) => return,
            }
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

async fn create_once_possible(gateway: &Gateway, FirstBucket { name, policy }: &FirstBucket) {
    let ownership = gateway.config().default_object_ownership;
    let sharing = Sharing::new(ownership, ROOT_ACCOUNT);
    let bucket = name.as_str();
    let mut last = String::new();
    loop {
        let catalog = gateway.catalog();
        match catalog
            .create_bucket_with_policy(name, ROOT_ACCOUNT, &sharing, policy.as_ref())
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
            Err(error) if error.is_lost() => {
                tracing::error!(bucket, "the bucket's record is lost; see `ringfort doctor`");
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
