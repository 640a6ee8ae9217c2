//! Checks where each generation can be found now, without the caches.

use crate::error::KmsError;
use crate::kms::Kms;
use crate::name::KeyName;
use crate::registry::{Generation, Source};
use crate::secret_key::{Fingerprint, SecretKey};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const VAULT_CALLS_AT_ONCE: usize = 16;
const VAULT_TIMEOUT: Duration = Duration::from_secs(4);

/// The keys, as one process sees them.
#[derive(Clone, Debug)]
pub struct KmsStatus {
    /// By name, oldest first.
    pub generations: Vec<GenerationStatus>,
    /// Where this process's settings would put the master key.
    pub preferred_source: Source,
    /// How long it caches keys from a file or Vault.
    pub cache_time: Duration,
}

/// One generation, and where it is.
#[derive(Clone, Debug)]
pub struct GenerationStatus {
    /// Its record.
    pub generation: Generation,
    /// Whether new objects use it.
    pub is_current: bool,
    /// Whether this process has the settings for its source.
    pub is_configured: bool,
    /// Why this process cannot get it.
    pub error: Option<KmsError>,
    /// The nodes that have it on disk.
    pub on_nodes: Vec<String>,
    /// The nodes that answer and should have it on disk, but do not.
    pub missing_on: Vec<String>,
    /// Whether a node keeps it on a device that also holds data.
    pub shares_device: bool,
}

struct NodeKeys {
    name: String,
    held: BTreeSet<Fingerprint>,
    is_durable: bool,
    shares_device: bool,
}

impl Kms {
    /// Checks all recorded generations. Changes nothing.
    ///
    /// # Errors
    /// `LevelTooLow`, or if the records cannot be read.
    pub async fn status(&self) -> Result<KmsStatus, KmsError> {
        self.check_level()?;
        let records = self.registry.list().await?;
        let nodes = self.node_keys().await?;
        let in_file = self.sources.file().await;
        let in_file = in_file.map(|file| file.0.iter().map(|(_, key)| key.fingerprint()).collect());
        let deadline = Instant::now() + VAULT_TIMEOUT;
        let mut checks = Vec::new();
        for record in &records {
            for generation in record.generations() {
                let status =
                    self.locate(generation, *generation == record.current, &nodes, &in_file);
                checks.push(self.check_in_vault(status, deadline).boxed());
            }
        }
        let generations = stream::iter(checks)
            .buffered(VAULT_CALLS_AT_ONCE)
            .collect()
            .await;
        // Only an unusable key file fails here, and its keys report that.
        let preferred = self.sources.preferred(&KeyName::master()).await;
        Ok(KmsStatus {
            generations,
            preferred_source: preferred.unwrap_or(Source::File),
            cache_time: self.cache_time,
        })
    }

    async fn node_keys(&self) -> Result<Vec<NodeKeys>, KmsError> {
        let keyrings = self.sources.built_in.keyrings().await;
        let layout = self.sources.built_in.layout()?;
        let nodes = layout.nodes.iter().filter_map(|node| {
            let keyring = keyrings.get(&node.id)?;
            let keys = keyring.entries.iter().map(|it| SecretKey::new(it.material));
            Some(NodeKeys {
                name: node.name.clone(),
                held: keys.map(|key| key.fingerprint()).collect(),
                is_durable: keyring.is_durable,
                shares_device: keyring.shares_device,
            })
        });
        Ok(nodes.collect())
    }

    fn locate(
        &self,
        generation: &Generation,
        is_current: bool,
        nodes: &[NodeKeys],
        in_file: &Result<BTreeSet<Fingerprint>, KmsError>,
    ) -> GenerationStatus {
        let key = &generation.key;
        let holds = |node: &NodeKeys| node.held.contains(&key.fingerprint);
        let is_built_in = nodes.iter().any(holds);
        let (on_nodes, missing_on): (Vec<&NodeKeys>, Vec<&NodeKeys>) = nodes
            .iter()
            .filter(|_| is_built_in)
            .partition(|node| holds(node) && node.is_durable);
        let names = |nodes: &[&NodeKeys]| nodes.iter().map(|node| node.name.clone()).collect();
        GenerationStatus {
            generation: generation.clone(),
            is_current,
            is_configured: self.sources.is_configured(key.source()),
            error: match in_file {
                _ if is_built_in => None,
                Ok(held) if held.contains(&key.fingerprint) => None,
                Ok(_) => Some(self.sources.missing(key)),
                Err(error) => Some(error.clone()),
            },
            shares_device: on_nodes.iter().any(|node| node.shares_device),
            on_nodes: names(&on_nodes),
            missing_on: names(&missing_on),
        }
    }

    async fn check_in_vault(
        &self,
        mut status: GenerationStatus,
        deadline: Instant,
    ) -> GenerationStatus {
        let key = &status.generation.key;
        if key.source() == Source::Vault {
            status.error = match timeout_at(deadline, self.sources.load(key)).await {
                Ok(loaded) => loaded.err(),
                Err(_) => Some(KmsError::Unavailable(
                    "Vault does not answer in time".to_owned(),
                )),
            };
        }
        status
    }
}
