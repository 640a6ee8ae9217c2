//! A bucket's settings other than its access, which travel as `ringfort export` writes them and arrive as `ringfort apply` sets them.

use crate::plan::LOCK_STAYS;
use crate::{SiteError, Sites};
use ringfort_catalog::Bucket;
use ringfort_s3::names::BucketName;
use ringfort_setup::{BucketSetting, BucketSetup, match_bucket};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

/// The settings that this module does not copy: they are either part of the bucket's access, or each site has its own.
const LEFT_OUT: [BucketSetting; 7] = [
    BucketSetting::PublicAccessBlock,
    BucketSetting::Policy,
    BucketSetting::Ownership,
    BucketSetting::Acl,
    BucketSetting::Versioning,
    BucketSetting::Replication,
    BucketSetting::SnapshotSchedule,
];
/// If new rules are refused, the old ones must not go on deleting objects or telling a target about them.
const ENDED_IF_REFUSED: [BucketSetting; 2] =
    [BucketSetting::Lifecycle, BucketSetting::Notifications];

/// What travels.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SentSettings {
    setup: BucketSetup,
    /// Whether the bucket's account has set the quota, and so may change it. A set-up does not say that.
    has_own_quota: bool,
}

#[cfg(test)]
ringfort_pins::pin_json!(SentSettings);

impl Sites {
    /// The settings that the bucket should have, and whether it has refused some.
    pub(crate) async fn export_settings(
        &self,
        bucket: &Bucket,
    ) -> Result<(String, bool), SiteError> {
        let (mut setup, refused) = self.wanted_settings(&bucket.name).await?;
        setup.shards = None;
        for setting in LEFT_OUT {
            setting.copy(&BucketSetup::default(), &mut setup);
        }
        let sent = SentSettings {
            setup,
            has_own_quota: self.catalog.has_own_quota(bucket).await?,
        };
        Ok((serde_json::to_string(&sent)?, refused.is_some()))
    }

    /// Returns which settings were refused, and why. All others are set.
    #[boxed]
    pub(crate) async fn apply_settings(
        &self,
        bucket: &BucketName,
        settings: &str,
    ) -> Result<Option<String>, SiteError> {
        let Ok(sent) = serde_json::from_str::<SentSettings>(settings) else {
            return Ok(Some(
                "the follower's release does not know them: upgrade it".to_owned(),
            ));
        };
        let mut followed = BucketSetting::ALL.to_vec();
        followed.retain(|it| !LEFT_OUT.contains(it));
        let refusals = self.match_settings(bucket, &sent.setup, &followed).await?;
        let mut ended = ENDED_IF_REFUSED.to_vec();
        ended.retain(|it| refusals.iter().any(|(setting, _)| setting == it));
        if !ended.is_empty()
            && let Some((_, why)) = self
                .match_settings(bucket, &BucketSetup::default(), &ended)
                .await?
                .pop()
        {
            return Err(SiteError::Failed(why));
        }
        let matched = self.catalog.require_bucket(bucket.as_str()).await?;
        if refusals.iter().all(|(it, _)| *it != BucketSetting::Quota) {
            self.catalog
                .mark_own_quota(&matched, sent.has_own_quota)
                .await?;
        }
        let refused = self.save_refused(bucket, &sent.setup, refusals).await?;
        let keeps_lock = matched.lock.is_some() && sent.setup.object_lock.is_none();
        Ok(refused.or_else(|| keeps_lock.then(|| LOCK_STAYS.to_owned())))
    }

    pub(crate) async fn match_settings(
        &self,
        bucket: &BucketName,
        wanted: &BucketSetup,
        settings: &[BucketSetting],
    ) -> Result<Vec<(BucketSetting, String)>, SiteError> {
        let matched = match_bucket(
            &self.catalog,
            &self.replicator,
            bucket.as_str(),
            wanted,
            settings,
        );
        let refusals = matched
            .await
            .map_err(|why| SiteError::Failed(why.to_string()))?;
        let described = refusals
            .into_iter()
            .map(|(setting, why)| (setting, format!("{}: {why}", setting.name())));
        Ok(described.collect())
    }
}
