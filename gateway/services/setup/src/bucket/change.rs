//! Creates a bucket and changes its settings, through the calls that S3's handlers use.

use super::{BucketSetting, BucketSetup, Settings};
use crate::error::SetupError;
use ringfort_catalog::{
    Bucket, BucketPolicy, Catalog, CreateOutcome, DeclaredBucket, DefinitionHead, FeedState,
    PrincipalResolver,
};
use ringfort_kms::KeyName;
use ringfort_notify::StoredTarget;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_replication::{Replicator, with_site_rules};
use ringfort_s3::names::BucketName;
use ringfort_s3::settings::Setting;
use ringfort_s3::switched_off::{ACCELERATION, MFA_DELETE};
use ringfort_s3::xml::replication::check_replication;
use ringfort_types::extensions::encode;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// The settings that were refused, each with the reason.
type Refusals = Vec<(BucketSetting, SetupError)>;

/// Gives a follower's bucket these `settings` of `wanted`, where they differ. One that is absent is removed, except versioning and
/// object lock, which cannot be undone. Returns those that were refused; all others are set.
///
/// # Errors
/// If the bucket cannot be read.
#[boxed]
pub async fn match_bucket(
    catalog: &Catalog,
    replicator: &Replicator,
    name: &str,
    wanted: &BucketSetup,
    settings: &[BucketSetting],
) -> Result<Vec<(BucketSetting, SetupError)>, SetupError> {
    let bucket = catalog.require_bucket(name).await?;
    let current = BucketSetup::of(&bucket, &catalog.bucket_tags(&bucket).await?);
    let mut differing = settings.to_vec();
    differing.retain(|setting| setting.differs(&current, wanted));
    // Replicas are arriving, and must never take the leader's defaults for this site's own.
    let copied = Settings::read((&bucket.owner, name), wanted).0;
    if differing.contains(&BucketSetting::Encryption)
        && let Some(setting) = &copied.table.encryption
    {
        catalog.note_leader_encryption(&bucket, setting).await?;
        // Even if this site lacks the KMS key: after a promotion, uploads must fail rather than be stored as plaintext.
        let (tag, encoded) = (ExtensionTag::BUCKET_ENCRYPTION, encode(&**setting));
        catalog.set_setting(&bucket, tag, Some(encoded)).await?;
        differing.retain(|it| *it != BucketSetting::Encryption);
    }
    if differing.contains(&BucketSetting::ObjectLock)
        && let Some(lock) = copied.lock
    {
        catalog.copy_object_lock(&bucket, &lock).await?;
    }
    let resolver = catalog.principal_resolver();
    change_bucket(catalog, replicator, &resolver, bucket, wanted, &differing).await
}

/// Creates a bucket with the settings that protect its objects. Returns it, and the settings that it has got.
#[boxed]
pub(crate) async fn create_bucket(
    catalog: &Catalog,
    resolver: &PrincipalResolver<'_>,
    owner: &str,
    name: &str,
    wanted: &BucketSetup,
) -> Result<(Arc<Bucket>, &'static [BucketSetting]), SetupError> {
    use BucketSetting::{
        Acl, Compression, Encryption, ObjectLock, Ownership, Policy, PublicAccessBlock, Versioning,
    };
    let (settings, mistakes) = Settings::read((owner, name), wanted);
    if let Some((_, mistake)) = mistakes.into_iter().next() {
        return Err(mistake.into());
    }
    check_kms_key(catalog, &settings).await?;
    if settings.compression.is_some() {
        catalog.require_compression()?;
    }
    let table = &settings.table;
    let declared = DeclaredBucket {
        shards: settings.shards,
        sharing: settings.sharing.clone(),
        versioning: settings.versioning,
        lock: settings.lock,
        policy: admitted(resolver, &settings, None).await?,
        settings: vec![
            (
                ExtensionTag::BUCKET_COMPRESSION,
                settings.compression.as_ref().map(encode),
            ),
            (
                ExtensionTag::BUCKET_ENCRYPTION,
                table.encryption.as_deref().map(encode),
            ),
            (
                ExtensionTag::PUBLIC_ACCESS_BLOCK,
                table.access_block.as_deref().map(encode),
            ),
        ],
    };
    let name = BucketName::parse(name)?;
    let given: &[BucketSetting] = &[
        Acl,
        Compression,
        Encryption,
        ObjectLock,
        Ownership,
        Policy,
        PublicAccessBlock,
        Versioning,
    ];
    match catalog.declare_bucket(&name, owner, &declared).await? {
        CreateOutcome::New(bucket) => Ok((bucket, given)),
        CreateOutcome::AlreadyYours(bucket) => Ok((bucket, &[])),
        CreateOutcome::Exists => Err(SetupError::refused("another account has this name")),
    }
}

/// Gives a bucket these `settings` of `wanted`.
#[boxed]
pub(crate) async fn change_bucket(
    catalog: &Catalog,
    replicator: &Replicator,
    resolver: &PrincipalResolver<'_>,
    bucket: Arc<Bucket>,
    wanted: &BucketSetup,
    settings: &[BucketSetting],
) -> Result<Refusals, SetupError> {
    bucket.check_open()?;
    let mut goal = Settings::of(&bucket, &Vec::new());
    let mut refusals = Refusals::new();
    for (setting, mistake) in goal.take_all(wanted, settings) {
        refusals.push((setting, mistake.into()));
    }
    let mut order = BucketSetting::ALL.to_vec();
    order.retain(|it| settings.contains(it) && refusals.iter().all(|(wrong, _)| wrong != it));
    let mut blocks = bucket
        .access_block()
        .all()
        .into_iter()
        .zip(goal.access_block().all());
    let unblocks = blocks.any(|(before, after)| before && !after);
    order.sort_by_key(|setting| match setting {
        // Versioning cannot be suspended while there are rules.
        BucketSetting::Replication if goal.table.replication.is_none() => 0,
        // The old policy or list may be public.
        BucketSetting::PublicAccessBlock if unblocks => 2,
        _ => 1,
    });
    for setting in order {
        let is_grant =
            |it: &BucketSetting| matches!(it, BucketSetting::Policy | BucketSetting::Acl);
        let outcome = match setting {
            BucketSetting::PublicAccessBlock if refusals.iter().any(|(it, _)| is_grant(it)) => Err(
                SetupError::refused("it stays until the policy and the list are set"),
            ),
            _ => set(catalog, replicator, resolver, &bucket, &goal, setting).await,
        };
        refusals.extend(outcome.err().map(|error| (setting, error)));
    }
    Ok(refusals)
}

#[boxed]
async fn set(
    catalog: &Catalog,
    replicator: &Replicator,
    resolver: &PrincipalResolver<'_>,
    bucket: &Bucket,
    goal: &Settings,
    setting: BucketSetting,
) -> Result<(), SetupError> {
    let table = &goal.table;
    let store =
        |setting: Setting, encoded| catalog.set_setting(bucket, setting.spec().tag, encoded);
    match setting {
        BucketSetting::PublicAccessBlock => {
            let encoded = table.access_block.as_deref().map(encode);
            store(Setting::PublicAccessBlock, encoded).await?;
        }
        BucketSetting::Encryption => {
            check_kms_key(catalog, goal).await?;
            let encoded = table.encryption.as_deref().map(encode);
            store(Setting::BucketEncryption, encoded).await?;
        }
        BucketSetting::Cors => store(Setting::Cors, table.cors.as_deref().map(encode)).await?,
        BucketSetting::Website => {
            store(Setting::Website, table.website.as_deref().map(encode)).await?;
        }
        BucketSetting::Versioning => catalog.set_versioning(bucket, goal.versioning).await?,
        BucketSetting::ObjectLock => {
            if let Some(lock) = &goal.lock {
                catalog.set_object_lock(bucket, lock).await?;
            }
        }
        BucketSetting::Policy => {
            let policy = admitted(resolver, goal, bucket.policy.as_deref()).await?;
            catalog.set_policy(bucket, policy.as_ref()).await?;
        }
        BucketSetting::Ownership | BucketSetting::Acl => {
            catalog.set_sharing(bucket, &goal.sharing).await?;
        }
        BucketSetting::Quota => catalog.set_bucket_quota(bucket, goal.quota).await?,
        BucketSetting::RateLimit => {
            catalog
                .set_bucket_rate_limit(bucket, goal.rate_limit)
                .await?
        }
        BucketSetting::Compression => catalog.set_compression(bucket, goal.compression).await?,
        BucketSetting::Tags => catalog.set_bucket_tags(bucket, &goal.tags).await?,
        BucketSetting::Feed => {
            let ask = |feed: &mut FeedState| {
                (feed.is_enabled, feed.retention_s) = (goal.feed.enabled, goal.feed.retention_s);
            };
            catalog.change_feed(bucket, ask).await?;
        }
        BucketSetting::Notifications => {
            let (rules, targets) = (&goal.notifications, catalog.definitions::<StoredTarget>());
            for name in rules.targets() {
                let (head, target) = targets.open(name).await?;
                check_offer(bucket, &head)?;
                let checked = goal.check_dialect(name, target.0.format.unwrap_or_default());
                checked.map_err(SetupError::Refused)?;
            }
            let encoded = (!rules.rules.is_empty()).then(|| encode(rules));
            let stored = catalog.set_setting(bucket, ExtensionTag::NOTIFICATIONS, encoded);
            stored.await?;
        }
        BucketSetting::Lifecycle => {
            let tiers = catalog.definitions::<TierDefinition>();
            for class in goal.classes() {
                if let Some(tier) = tiers.get(class).await? {
                    check_offer(bucket, &tier)?;
                }
            }
            catalog
                .set_lifecycle(bucket, goal.lifecycle.as_ref())
                .await?;
        }
        BucketSetting::SnapshotSchedule => {
            // Its versioning may just have been enabled.
            let bucket = catalog.require_bucket(bucket.name.as_str()).await?;
            catalog
                .set_snapshot_schedule(&bucket, goal.snapshot_schedule)
                .await?;
        }
        BucketSetting::SwitchedOff => {
            let off = table.switched_off;
            for (tag, is_off) in [
                (ACCELERATION, off.acceleration),
                (MFA_DELETE, off.mfa_delete),
            ] {
                catalog
                    .set_setting(bucket, tag, is_off.then(Vec::new))
                    .await?;
            }
        }
        BucketSetting::Replication => set_replication(catalog, replicator, bucket, goal).await?,
    }
    Ok(())
}

#[boxed]
async fn set_replication(
    catalog: &Catalog,
    replicator: &Replicator,
    bucket: &Bucket,
    goal: &Settings,
) -> Result<(), SetupError> {
    // Its versioning may just have been enabled.
    let bucket = catalog.require_bucket(bucket.name.as_str()).await?;
    let stored = bucket.settings.replication.as_deref();
    match with_site_rules(goal.table.replication.as_deref(), stored) {
        Some(rules) => {
            check_replication(&rules)?;
            Ok(replicator.declare_rules(&bucket, rules).await?)
        }
        None => {
            replicator.keep_copies(&bucket).await?;
            Ok(catalog.set_replication(&bucket, None).await?)
        }
    }
}

/// The wanted policy with its principals bound.
async fn admitted(
    resolver: &PrincipalResolver<'_>,
    goal: &Settings,
    previous: Option<&BucketPolicy>,
) -> Result<Option<BucketPolicy>, SetupError> {
    let Some(BucketPolicy { text, rules }) = goal.policy.clone() else {
        return Ok(None);
    };
    let rules = resolver.admit(rules, previous.map(|it| &it.rules)).await?;
    Ok(Some(BucketPolicy { text, rules }))
}

/// With a default key that does not exist, every upload would fail.
async fn check_kms_key(catalog: &Catalog, goal: &Settings) -> Result<(), SetupError> {
    if let Some(id) = goal.kms_key() {
        catalog.kms().current(&KeyName::from_key_id(id)?).await?;
    }
    Ok(())
}

fn check_offer(bucket: &Bucket, definition: &DefinitionHead) -> Result<(), SetupError> {
    if definition.accounts.includes(&bucket.owner) {
        return Ok(());
    }
    let (name, account) = (&definition.name, &bucket.owner);
    Err(SetupError::refused(format!(
        "{name} is not offered to the account {account}"
    )))
}
