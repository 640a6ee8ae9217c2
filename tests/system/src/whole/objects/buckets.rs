//! Gives buckets the settings that a seed's features need.

use super::TIER;
use super::model::{BRIEF, Bucket, COLD, MAIN, THINNED};
use super::plan::BucketPlan;
use crate::clients::client::{Client, Request, create_bucket};

use crate::whole::compression;
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use http::Method;
use ringfort_catalog::FeedState;
use std::time::Duration;

pub(super) async fn create(run: Run<'_>, bucket: Bucket) -> Result<(), String> {
    const VERSIONING: &str =
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    const OWNERSHIP: &str = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
    create_bucket(run.clients, bucket.name).await?;
    if bucket.is_versioned {
        configure(run, bucket.name, "versioning", Some(VERSIONING)).await?;
    }
    if bucket.has_locks {
        configure(run, bucket.name, "object-lock", Some(LOCK)).await?;
    }
    if bucket.name == MAIN && BucketPlan::of(run).has_acls {
        configure(run, MAIN, "ownershipControls", Some(OWNERSHIP)).await?;
        configure(run, MAIN, "publicAccessBlock", None).await?;
    }
    Ok(())
}

/// Gives a bucket the seed's default encryption, its compression, and a feed.
///
/// # Errors
/// A request failed.
pub async fn equip(run: Run<'_>, bucket: &str) -> Result<(), String> {
    const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
        <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    if BucketPlan::of(run).is_encrypted {
        configure(run, bucket, "encryption", Some(ENCRYPTION)).await?;
    }
    if run.settings.has(Feature::Compression) {
        compression::turn_on(run, bucket).await?;
    }
    if !run.settings.has(Feature::Feed) {
        return Ok(());
    }
    let gateway = run.cluster.gateways.running(0).ok_or("no gateway runs")?;
    let found = run.cluster.gateways.bucket(bucket).await?;
    // Each bucket of the model has a consumer of its name.
    let has_consumer = run.model.buckets().iter().any(|it| it.name == bucket);
    let turn_on = |feed: &mut FeedState| match has_consumer {
        true => feed.requested = vec![format!("{bucket}/all")],
        false => feed.is_enabled = true,
    };
    let changed = gateway.catalog().change_feed(&found, turn_on).await;
    changed.map(drop).map_err(|error| error.to_string())
}

/// Gives a bucket the seed's lifecycle rules. They apply to [`COLD`], [`BRIEF`] and [`THINNED`].
///
/// # Errors
/// A request failed.
pub async fn put_lifecycle_rules(run: Run<'_>, bucket: &str) -> Result<(), String> {
    if !run.settings.has(Feature::Lifecycle) {
        return Ok(());
    }
    let mut rules = vec![format!(
        "<Filter><Prefix>{BRIEF}</Prefix></Filter><Expiration><Days>1</Days></Expiration>\
         <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
         <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
    )];
    rules.push(format!(
        "<Filter><Prefix>{THINNED}</Prefix></Filter>\
         <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
         <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
));
    if run.settings.has(Feature::Tiers) {
        let current =
            format!("<Transition><Days>0</Days><StorageClass>{TIER}</StorageClass></Transition>");
        let moves = [
            (COLD, current.as_str()),
            (BRIEF, current.as_str()),
            (THINNED, ""),
        ];
        // Small versions move only by a rule that filters by size.
        rules.extend(moves.map(|(prefix, current)| {
            format!(
                "<Filter><And><Prefix>{prefix}</Prefix><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></And></Filter>\
                 {current}\
                 <NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><StorageClass>{TIER}</StorageClass>\
                 </NoncurrentVersionTransition>"
            )
        }));
    }
    let rules = rules
        .iter()
        .map(|rule| format!("<Rule><Status>Enabled</Status>{rule}</Rule>"));
    let rules = rules.collect::<Vec<_>>().concat();
    let document = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
    configure(run, bucket, "lifecycle", Some(&document)).await
}

/// Puts a setting, or deletes it.
pub(super) async fn configure(
    run: Run<'_>,
    bucket: &str,
    setting: &str,
    document: Option<&str>,
) -> Result<(), String> {
    let path = format!("/{bucket}");
    let request = Request {
        query: &[(setting, "")],
        body: document.unwrap_or_default().to_owned().into(),
        ..Request::new(document.map_or(Method::DELETE, |_| Method::PUT), &path)
    };
    let mut client = Client::new(run.clients, Duration::from_secs(30));
    client.insist(request).await.map(drop)
}
