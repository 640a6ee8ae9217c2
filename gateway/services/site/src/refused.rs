//! Settings that need a KMS key, a target or a tier which this site lacks.
//!
//! Encryption is copied even so, because uploads must fail rather than be stored without it.
//!
//! A refused setting is saved with its bucket, and counts as the bucket's own until a client changes that setting. So it goes back
//! to the other site after a promotion. Every comparison tries it again, at either site.

use crate::inventory::{Inventory, Item, SETTINGS, State};
use crate::protocol::Offer;
use crate::work::difference;
use crate::write::bucket_name;
use crate::{SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use ringfort_admin_api::site::{SiteDifference, SiteDifferenceKind::Refused};
use ringfort_kms::KeyName;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_ring::class::ClassName;
use ringfort_s3::names::BucketName;
use ringfort_setup::{BucketSetting, BucketSetup};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Begins the name of an empty item for each of the leader's tiers. They are in no inventory.
pub(crate) const TIER: &str = "tier/";
/// A similar item, with the names of the leader's KMS keys, one on each line.
pub(crate) const KMS_KEYS: &str = "kms-keys";
const REFUSAL_CHARS_MAX: usize = 500;

/// Both have only the refused settings.
#[derive(Default, Serialize, Deserialize)]
struct RefusedSettings {
    wanted: BucketSetup,
    actual: BucketSetup,
}

#[cfg(test)]
ringfort_pins::pin_json!(RefusedSettings);

type Refusals = Result<Vec<SiteDifference>, SiteError>;
/// The settings that a bucket should have. If some are saved, also those that it still lacks.
type Wanted = (BucketSetup, Option<Vec<BucketSetting>>);

impl Offer {
    /// The names of the leader's KMS keys, if it has sent them.
    pub(crate) fn kms_keys(&self) -> Option<Vec<&str>> {
        match self.items.get(KMS_KEYS)? {
            Item::Settings(names) => Some(names.lines().collect()),
            Item::Identity(_) | Item::Bucket(..) => None,
        }
    }
}

impl Sites {
    #[boxed]
    pub(crate) async fn wanted_settings(&self, name: &BucketName) -> Result<Wanted, SiteError> {
        // A retry sets a setting before it drops the saved one. In this order, one of the two reads finds it.
        let saved = self.catalog.refused_settings(name).await?;
        let bucket = self.catalog.require_bucket(name.as_str()).await?;
        let mut setup = BucketSetup::of(&bucket, &self.catalog.bucket_tags(&bucket).await?);
        let Some(saved) = saved else {
            return Ok((setup, None));
        };
        let RefusedSettings { wanted, actual } = serde_json::from_slice(&saved)?;
        let mut lacking = BucketSetting::ALL.to_vec();
        lacking.retain(|it| it.differs(&wanted, &actual) && !it.differs(&setup, &actual));
        for setting in &lacking {
            setting.copy(&wanted, &mut setup);
        }
        Ok((setup, Some(lacking)))
    }

    /// Replaces the saved settings with the refused ones of `wanted`. Returns the reasons.
    #[boxed]
    pub(crate) async fn save_refused(
        &self,
        name: &BucketName,
        wanted: &BucketSetup,
        refusals: Vec<(BucketSetting, String)>,
    ) -> Result<Option<String>, SiteError> {
        let bucket = self.catalog.require_bucket(name.as_str()).await?;
        let actual = BucketSetup::of(&bucket, &self.catalog.bucket_tags(&bucket).await?);
        let (mut saved, mut reasons) = (RefusedSettings::default(), Vec::new());
        for (setting, why) in refusals {
            // Compression is refused below its feature level, where release 0.6.0 must still be able to read what is saved.
            if setting != BucketSetting::Compression {
                setting.copy(wanted, &mut saved.wanted);
                setting.copy(&actual, &mut saved.actual);
            }
            reasons.push(why);
        }
        let encoded = (!reasons.is_empty()).then_some(serde_json::to_vec(&saved)?);
        // One bucket whose settings are too large must not hold up the site.
        let stored = self.catalog.set_refused_settings(&bucket, encoded).await;
        reasons.extend(stored.err().map(|it| it.to_string()));
        Ok((!reasons.is_empty())
            .then(|| reasons.join("; ").chars().take(REFUSAL_CHARS_MAX).collect()))
    }

    /// Tries the saved settings of the offered buckets again, and returns those that are still refused.
    pub(crate) async fn retry_settings(&self, own: &Inventory, offered: &Inventory) -> Refusals {
        let mut retries = Vec::new();
        for (item, it) in own {
            if it.state == State::Loose && item.starts_with(SETTINGS) && offered.contains_key(item)
            {
                retries.push(self.retry_item(item).boxed());
            }
        }
        let outcomes = run_all(retries).await.into_iter();
        outcomes.filter_map(Result::transpose).collect()
    }

    async fn retry_item(&self, item: &str) -> Result<Option<SiteDifference>, SiteError> {
        let name = bucket_name(item)?;
        let (wanted, Some(lacking)) = self.wanted_settings(&name).await? else {
            return Ok(None);
        };
        let mut refusals = self.match_settings(&name, &wanted, &lacking).await?;
        // A client may have changed one meanwhile.
        let lacking = self.wanted_settings(&name).await?.1.unwrap_or_default();
        refusals.retain(|(setting, _)| lacking.contains(setting));
        let why = self.save_refused(&name, &wanted, refusals).await?;
        Ok(why.map(|why| difference(Refused, item, why)))
    }

    pub(crate) async fn tiers(&self) -> Result<BTreeSet<String>, SiteError> {
        let names = self.catalog.definitions::<TierDefinition>().names().await?;
        Ok(names.into_iter().collect())
    }

    /// What a follower still cannot do as the leader does. A class with its own place in the layout stands in for a tier.
    #[boxed]
    pub(crate) async fn refusals(&self, offer: &Offer, own: &Inventory) -> Refusals {
        let mut refusals = self.retry_settings(own, &offer.inventory).await?;
        let (tiers, layout) = (self.tiers().await?, self.catalog.coordinator().layout());
        let layout = layout.ok_or(SiteError::Busy)?;
        let mut lacking = Vec::from_iter(offer.items.keys().filter_map(|it| it.strip_prefix(TIER)));
        lacking.retain(|it| !tiers.contains(*it));
        lacking.retain(|it| layout.home_for(ClassName::parse(it)) == layout.home_for(None));
        // A key that the leader lacks too is no difference. Revocations must not wait for a damaged registry.
        let own_keys = self.catalog.kms().key_names().await;
        let mut keys = offer.kms_keys();
        let has = |name: &str| own_keys.iter().flatten().any(|it| it.as_str() == name);
        keys.iter_mut().for_each(|it| it.retain(|name| !has(name)));
        let lacks = |name: &str| keys.as_ref().map_or(!has(name), |it| it.contains(&name));
        if lacking.is_empty() && keys.as_ref().is_some_and(Vec::is_empty) {
            return Ok(refusals);
        }
        for bucket in self.catalog.list_buckets().await? {
            let item = format!("{SETTINGS}{}", bucket.name.as_str());
            let setting = bucket.settings.encryption.as_deref();
            if let Some(id) = setting.and_then(|it| it.default.as_ref()?.key_id.as_deref())
                && KeyName::from_key_id(id).is_ok_and(|it| !it.is_master() && lacks(it.as_str()))
                && offer.inventory.contains_key(&item)
            {
                let why = match &own_keys {
                    Ok(_) => format!("encryption: there is no KMS key {id}"),
                    Err(error) => format!("encryption: cannot look up the KMS key {id}: {error}"),
                };
                refusals.push(difference(Refused, &item, why));
            }
            let rules = bucket.lifecycle.iter().flat_map(|it| &it.rules);
            let enabled = rules.filter(|it| it.is_enabled);
            for transition in enabled.flat_map(|it| &it.transitions) {
                let class = transition.class.as_str();
                if lacking.contains(&class) && offer.inventory.contains_key(&item) {
                    let why = format!("lifecycle: there is no tier {class}");
                    refusals.push(difference(Refused, &item, why));
                }
            }
        }
        Ok(refusals)
    }
}
