//! Checks where each generation can be found now, without the caches.

use crate::error::KmsError;
use crate::kms::Kms;
use crate::name::KeyName;
use crate::registry::{Generation, KeyVersion, Source};
use crate::secret_key::{Fingerprint, SecretKey};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use ringfort_ring::layout::NodeStanding;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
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
    /// When the oldest of its answers was asked for.
    pub oldest_answer: Instant,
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
    /// Whether this process has those settings, or needs them because it serves S3.
    pub is_needed_here: bool,
    /// Whether its source was asked. One check asks Vault only for so many generations.
    pub is_checked: bool,
    /// Why this process cannot get it.
    pub error: Option<KmsError>,
    /// The nodes that have it on disk.
    pub on_nodes: Vec<String>,
    /// The nodes that answer and should have it on disk, but do not.
    pub missing_on: Vec<String>,
    /// Whether a node keeps it on a device that also holds data.
    pub shares_device: bool,
}

struct Keyrings {
    nodes: Vec<NodeKeys>,
    /// Whether all nodes that are not out have answered.
    is_complete: bool,
}

struct NodeKeys {
    name: String,
    held: BTreeSet<Fingerprint>,
    is_durable: bool,
    shares_device: bool,
}

impl Kms {
    /// The names of all keys that have a record.
    ///
    /// # Errors
    /// If the records cannot be read.
    pub async fn key_names(&self) -> Result<Vec<KeyName>, KmsError> {
        let records = self.registry.list().await?;
        Ok(records.iter().map(|it| it.name().clone()).collect())
    }

    /// Checks all recorded generations. Changes nothing.
    ///
    /// # Errors
    /// If the records cannot be read.
    #[boxed]
    pub async fn status(&self) -> Result<KmsStatus, KmsError> {
        let mut status = self.locate_all().await?;
        let in_vault = status.generations.iter().filter(|it| !it.is_checked);
        let keys = in_vault.map(|it| it.generation.key.clone()).collect();
        let answers = self.ask_vault(keys).await;
        for generation in status.generations.iter_mut().filter(|it| !it.is_checked) {
            let answer = answers.get(&generation.generation.key.fingerprint);
            generation.is_checked = answer.is_some();
            generation.error = answer.cloned().unwrap_or_else(|| Some(too_slow()));
        }
        Ok(status)
    }

    /// Looks on the nodes and in the key file. The generations in Vault stay unchecked.
    pub(crate) async fn locate_all(&self) -> Result<KmsStatus, KmsError> {
        let began = Instant::now();
        let records = self.registry.list().await?;
        let nodes = self.node_keys().await?;
        let in_file = self.sources.file().await;
        let in_file = in_file.map(|file| file.0.iter().map(|(_, key)| key.fingerprint()).collect());
        let mut generations = Vec::new();
        for record in &records {
            for generation in record.generations() {
                let is_current = *generation == record.current;
                generations.push(self.locate(generation, is_current, &nodes, &in_file));
            }
        }
        // Only an unusable key file fails here, and its keys report that.
        let preferred = self.sources.preferred(&KeyName::master()).await;
        Ok(KmsStatus {
            generations,
            preferred_source: preferred.unwrap_or(Source::File),
            cache_time: self.cache_time,
            oldest_answer: began,
        })
    }

    async fn node_keys(&self) -> Result<Keyrings, KmsError> {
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
        let mut counted = layout
            .nodes
            .iter()
            .filter(|it| it.standing != NodeStanding::Out);
        Ok(Keyrings {
            nodes: nodes.collect(),
            is_complete: counted.all(|it| keyrings.contains_key(&it.id)),
        })
    }

    fn locate(
        &self,
        generation: &Generation,
        is_current: bool,
        keyrings: &Keyrings,
        in_file: &Result<BTreeSet<Fingerprint>, KmsError>,
    ) -> GenerationStatus {
        let (key, nodes) = (&generation.key, &keyrings.nodes);
        let asks_vault = key.source() == Source::Vault && self.sources.vault.is_some();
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
            is_needed_here: self.must_reach(key),
            is_checked: !asks_vault,
            error: match in_file {
                _ if asks_vault => None,
                _ if key.source() == Source::Vault => Some(self.sources.missing(key)),
                _ if is_built_in => None,
                Ok(held) if held.contains(&key.fingerprint) => None,
                Ok(_) if key.source() == Source::BuiltIn && !keyrings.is_complete => {
                    Some(KmsError::Cluster(format!("no node that answers has {key}")))
                }
                Ok(_) => Some(self.sources.missing(key)),
                Err(error) => Some(error.clone()),
            },
            shares_device: on_nodes.iter().any(|node| node.shares_device),
            on_nodes: names(&on_nodes),
            missing_on: names(&missing_on),
        }
    }

    /// Why each of these generations cannot be had from Vault, if so. Those for which no time was left have no answer, unless
    /// Vault has given none at all.
    pub(crate) async fn ask_vault(
        &self,
        keys: Vec<KeyVersion>,
    ) -> BTreeMap<Fingerprint, Option<KmsError>> {
        let deadline = Instant::now() + VAULT_TIMEOUT;
        let mut loads = Vec::new();
        for key in &keys {
            let load = async move { (key.fingerprint, self.sources.load(key).await.err()) };
            loads.push(load.boxed());
        }
        let mut loads = stream::iter(loads).buffer_unordered(VAULT_CALLS_AT_ONCE);
        let mut answers = BTreeMap::new();
        while let Ok(Some((fingerprint, error))) = timeout_at(deadline, loads.next()).await {
            answers.insert(fingerprint, error);
        }
        if answers.is_empty() {
            answers.extend(keys.iter().map(|it| (it.fingerprint, Some(too_slow()))));
        }
        answers
    }
}

fn too_slow() -> KmsError {
    KmsError::Unavailable("Vault does not answer in time".to_owned())
}
