//! What the catalog stores about a tier.

use super::TierStores;
use ringfort_catalog::{Definition, DefinitionError};
use ringfort_remote::{RemoteConfig, RemoteStore};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Where a tier is, and how it behaves.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierDefinition {
    /// The URL of the store.
    pub endpoint: String,
    /// The region to sign for.
    pub region: Option<String>,
    /// The id of the key that signs.
    pub access_key: String,
    /// Its secret.
    pub secret_key: String,
    /// Certificate authorities to trust beside the system's.
    pub ca_pem: Option<String>,
    /// The store's bucket.
    pub bucket: String,
    /// Precedes every name in it. Empty, or ends with a slash.
    pub prefix: String,
    /// The store's own class for these objects.
    pub storage_class: Option<String>,
    /// Whether clients must restore an object before they read it.
    pub requires_restore: bool,
    /// Whether it takes nothing new, and its bodies are recalled.
    pub is_draining: bool,
    /// Whether deleting a body deletes its versions there. Tiers from before feature level 5 leave them: their keys may lack the
    /// right, and their operators may count on those versions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub purges_versions: bool,
}

#[cfg(test)]
ringfort_pins::pin_json!(TierDefinition);

impl Definition for TierDefinition {
    const KIND: &'static str = "tier";

    fn validate(&self, name: &str) -> Result<(), String> {
        if TRANSITION_CLASSES.contains(&name) {
            return Ok(());
        }
        let names = TRANSITION_CLASSES.join(", ");
        Err(format!(
            "a tier is named after a storage class: choose one of {names}"
        ))
    }
}

impl TierDefinition {
    /// The endpoint, bucket and prefix, which decide where the bodies are.
    #[must_use]
    pub fn place(&self) -> (&str, &str, &str) {
        (&self.endpoint, &self.bucket, &self.prefix)
    }
}

impl TierStores {
    /// A client for a store. Sends nothing.
    pub fn connect(&self, definition: &TierDefinition) -> Result<RemoteStore, DefinitionError> {
        let config = RemoteConfig::new(
            &definition.endpoint,
            definition.region.as_deref(),
            &definition.access_key,
            &definition.secret_key,
        );
        let environment = self.coordinator().environment().clone();
        let clock = Arc::new(move || environment.now_ms());
        RemoteStore::connect(
            config,
            definition.ca_pem.as_deref(),
            self.http.clone(),
            clock,
        )
        .map_err(|why| DefinitionError::Invalid(why.to_string()))
    }
}
