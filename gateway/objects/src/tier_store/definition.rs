//! The stored settings of a tier: a remote S3 store that holds the bodies of one storage class.

use super::TierStores;
use ringfort_catalog::{Definition, DefinitionError};
use ringfort_remote::{RemoteConfig, RemoteStore};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The address, credentials and options of a tier: a remote S3 store that holds the bodies of one storage class.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierDefinition {
    /// The URL of the store.
    pub endpoint: String,
    /// The region to sign for.
    pub region: Option<String>,
    /// The id of the access key that signs requests.
    pub access_key: String,
    /// The secret of the access key.
    pub secret_key: String,
    /// Certificate authorities to trust beside the system's.
    pub ca_pem: Option<String>,
    /// The store's bucket.
    pub bucket: String,
    /// The prefix of all keys in the store's bucket. It is empty, or ends with a slash.
    pub prefix: String,
    /// The storage class to request from the remote store when uploading bodies to it.
    pub storage_class: Option<String>,
    /// Whether clients must call RestoreObject before they can read an object in this tier.
    pub requires_restore: bool,
    /// Whether the tier is being emptied: it accepts no new bodies, and existing ones move back to the cluster.
    pub is_draining: bool,
    /// Whether deleting a body also deletes its old versions in the remote bucket.
    ///
    /// This is `false` if the stored definition lacks the field. The access key of such a tier may not be allowed to
    /// delete versions, and the operator may rely on the old versions.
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
    pub fn place(&self) -> (&str, &str, &str) {
        (&self.endpoint, &self.bucket, &self.prefix)
    }
}

impl TierStores {
    /// Builds an S3 client for the store in `definition`. Sends no request.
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
