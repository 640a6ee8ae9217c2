//! Defines and removes tiers.
//!
//! A transition writes to the ledger and then reads the definition. Whoever takes a store away closes the definition and then lists
//! the ledger. So one of them sees the other.

use super::Tiers;
use super::ledger::bodies_prefix;
use http::{HeaderMap, HeaderValue};
use ringfort_catalog::{
    AllowedAccounts, CatalogError, DefinitionError, DefinitionHead, DefinitionKind, Definitions,
    NewDefinition,
};
use ringfort_objects::tier_store::TierDefinition;
use ringfort_ring::class::ClassName;
use ringfort_ring::layout::Layout;
use ringfort_s3::storage_class::STORAGE_CLASS;

const PREFIX_BYTES_MAX: usize = 512;

impl DefinitionKind for Tiers {
    type Definition = TierDefinition;

    fn definitions(&self) -> Definitions<'_, TierDefinition> {
        self.catalog.definitions()
    }

    async fn probe(&self, tier: &TierDefinition) -> Result<Option<String>, DefinitionError> {
        let mut headers = HeaderMap::new();
        if let Some(class) = &tier.storage_class {
            let is_readable = !matches!(class.as_str(), "" | "GLACIER" | "DEEP_ARCHIVE");
            let value = HeaderValue::from_bytes(class.as_bytes())
                .ok()
                .filter(|_| is_readable);
            let why = "the remote storage class must be one that can be read at once, such as STANDARD_IA or GLACIER_IR";
            let value = value.ok_or_else(|| DefinitionError::Invalid(why.to_owned()))?;
            headers.insert(STORAGE_CLASS, value);
        }
        let store = self.stores().connect(tier)?;
        let id = self.coordinator().environment().random_id();
        let name = format!("probe-{}", hex::encode(id));
        let purges = tier.purges_versions;
        let probed = store
            .probe((&tier.bucket, &tier.prefix), &name, &headers, purges)
            .await;
        probed.map_err(|why| DefinitionError::ProbeFailed(why.to_string()))
    }

    /// A tier changes its place only if the new one has its bodies, or if no version needs any.
    async fn commit(&self, mut new: NewDefinition<TierDefinition>) -> Result<(), DefinitionError> {
        let name = new.name.as_str();
        let Some(before) = &new.replaces else {
            // A recovery may have lost only the definition.
            self.check_place(name, None, &new.definition).await?;
            return self.definitions().store(&new).await;
        };
        let old = match self.definitions().open(name).await {
            Ok((_, old)) => Some(old),
            // After the loss of a master key, only a new definition helps.
            Err(DefinitionError::Catalog(CatalogError::Kms(_))) => None,
            Err(error) => return Err(error),
        };
        new.definition.is_draining = old.as_ref().is_some_and(|it| it.is_draining);
        let tier = &new.definition;
        let is_same = old.as_ref().is_some_and(|it| it.place() == tier.place());
        if is_same || self.check_place(name, old.as_ref(), tier).await? {
            return self.definitions().store(&new).await;
        }
        let old = old.unwrap_or_else(|| tier.clone());
        self.swap_if_unused(before, old, Some((&new.accounts, tier)))
            .await
    }

    async fn remove_unused(&self, head: DefinitionHead) -> Result<(), DefinitionError> {
        let name = head.name.as_str();
        if self.has_bodies(name).await? {
            return Err(in_use(name));
        }
        let (before, tier) = self.definitions().open(name).await?;
        self.swap_if_unused(&before, tier, None).await?;
        Ok(self.forget_work(name).await?)
    }
}

impl Tiers {
    /// All tiers, by name.
    pub async fn list(&self) -> Result<Vec<DefinitionHead>, CatalogError> {
        self.definitions().list().await
    }

    /// Begins to recall a tier's bodies, or calls that off. The versions keep their class.
    pub async fn set_draining(&self, name: &str, is_draining: bool) -> Result<(), DefinitionError> {
        let (before, mut definition) = self.definitions().open(name).await?;
        definition.is_draining = is_draining;
        self.definitions()
            .swap(&before, Some((&before.accounts, &definition)))
            .await?;
        self.request_scan(name).await
    }

    async fn has_bodies(&self, name: &str) -> Result<bool, CatalogError> {
        let prefix = bodies_prefix(name);
        let (names, _) = self.catalog.ledger_names(&prefix, None, 1).await?;
        Ok(!names.is_empty())
    }

    /// A new place may inherit garbage, but a removal must wait until that is deleted.
    async fn swap_if_unused(
        &self,
        before: &DefinitionHead,
        old: TierDefinition,
        new: Option<(&AllowedAccounts, &TierDefinition)>,
    ) -> Result<(), DefinitionError> {
        let name = before.name.as_str();
        if !self.is_ledger_complete(name).await? {
            return Err(DefinitionError::InUse(format!(
                "the cluster was recovered, and the tier {name} has not been scanned since: wait for the scan, then try again"
            )));
        }
        let closing = TierDefinition {
            is_draining: true,
            ..old.clone()
        };
        self.definitions()
            .swap(before, Some((&before.accounts, &closing)))
            .await?;
        let (closed, found) = self.definitions().open(name).await?;
        if found != closing {
            return Err(CatalogError::Busy.into());
        }
        let is_used = match new {
            Some(_) => self.is_needed(name).await,
            None => self.has_bodies(name).await.map_err(DefinitionError::from),
        };
        if !matches!(is_used, Ok(false)) {
            self.definitions()
                .swap(&closed, Some((&before.accounts, &old)))
                .await?;
            return Err(is_used.err().unwrap_or_else(|| in_use(name)));
        }
        self.definitions().swap(&closed, new).await
    }
}

/// Refuses a new tier for a class that the cluster keeps in a way of its own.
///
/// # Errors
/// A sentence for the operator.
pub fn refuse_local_class(layout: &Layout, name: &str) -> Result<(), String> {
    if layout.home_for(ClassName::parse(name)) == layout.home_for(None) {
        return Ok(());
    }
    Err(format!(
        "{name} has its own replicas, zones or code in this cluster: choose another class, or take them away with `ringfort layout apply --class {name}:standard`"
    ))
}

/// Checks a tier's bucket and prefix, and returns the prefix as it is stored.
///
/// # Errors
/// A sentence for the operator.
pub fn checked_prefix(bucket: &str, prefix: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_segment = |text: &str| !matches!(text, "" | "." | "..") && text.bytes().all(is_plain);
    if !is_segment(bucket) || bucket.len() > PREFIX_BYTES_MAX {
        let why = "give the remote bucket's name alone, without s3:// or a path: a path goes into --prefix";
        return Err(why.to_owned());
    }
    let mut prefix = prefix.trim_matches('/').to_owned();
    if !prefix.is_empty() {
        if prefix.len() > PREFIX_BYTES_MAX || !prefix.split('/').all(is_segment) {
            return Err(format!(
                "the prefix must be a path such as site-a/cold, with up to {PREFIX_BYTES_MAX} letters, digits, `-`, `_`, `.` and `/`"
            ));
        }
        prefix.push('/');
    }
    Ok(prefix)
}

fn in_use(name: &str) -> DefinitionError {
    DefinitionError::InUse(format!(
        "the tier {name} still holds objects: first run `ringfort tier bring-home {name} --wait`"
    ))
}
