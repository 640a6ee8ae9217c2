//! Exports and imports the built-in keys. A new store takes the export of a full one.

use crate::built_in::{BUILT_IN_MAX, store_is_full};
use crate::error::KmsError;
use crate::key_file::KeyFile;
use crate::kms::Kms;
use crate::manage::{ATTEMPTS_MAX, Purpose, busy};
use crate::name::KeyName;
use crate::registry::{NamedKey, Source};
use crate::secret_key::SecretKey;
use crate::sources::entry;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_wire::message::KeyringEntry;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};

const RECORDS_AT_ONCE: usize = 32;
/// A store with at most this many generations of its own counts as new, and may exceed [`BUILT_IN_MAX`] by an import.
const OWN_MAX: usize = 1_000;

impl Kms {
    /// All built-in keys that the reachable nodes have, including generations that no record names.
    ///
    /// # Errors
    /// If a recorded generation may be on a node that does not answer.
    #[boxed]
    pub async fn export(&self) -> Result<KeyFile, KmsError> {
        self.resolve(&KeyName::master(), Purpose::Other).await?;
        let records = self.registry.list().await?;
        let keyrings = self.sources.built_in.keyrings().await;
        let entries: BTreeSet<KeyringEntry> =
            keyrings.into_values().flat_map(|it| it.entries).collect();
        let mut keys = Vec::new();
        for entry in entries {
            keys.push((KeyName::parse(&entry.name)?, SecretKey::new(entry.material)));
        }
        let held: BTreeSet<_> = keys.iter().map(|(_, key)| key.fingerprint()).collect();
        for record in &records {
            for key in record.generations().map(|it| &it.key).collect::<Vec<_>>() {
                if key.source() == Source::BuiltIn && !held.contains(&key.fingerprint) {
                    let found = self.sources.built_in.find(key).await?;
                    keys.extend(found.map(|material| (key.name.clone(), material)));
                }
            }
        }
        let current: BTreeSet<_> = records
            .iter()
            .map(|it| it.current.key.fingerprint)
            .collect();
        keys.sort_by_cached_key(|(name, key)| (name.clone(), current.contains(&key.fingerprint())));
        Ok(KeyFile(keys))
    }

    /// Records that an operator has saved the generations with these fingerprints.
    ///
    /// # Errors
    /// If a record cannot be changed.
    #[boxed]
    pub async fn mark_exported(&self, fingerprints: &BTreeSet<String>) -> Result<(), KmsError> {
        let mut changes = Vec::new();
        for record in self.registry.list().await? {
            changes.push(self.mark_record(record, fingerprints).boxed());
        }
        change_all(changes).await
    }

    async fn mark_record(
        &self,
        mut found: NamedKey,
        fingerprints: &BTreeSet<String>,
    ) -> Result<(), KmsError> {
        for _ in 0..ATTEMPTS_MAX {
            let record = marked(found.clone(), fingerprints);
            if record == found || self.registry.swap(Some(&found), &record).await? {
                return Ok(());
            }
            found = self.record(record.name()).await?;
        }
        Err(busy())
    }

    /// Adds keys to the built-in store. A name that exists keeps its current generation. Returns how many were new.
    ///
    /// # Errors
    /// `Invalid` if they do not fit, or if too few nodes answer. It is safe to repeat the call.
    #[boxed]
    pub async fn import(&self, file: &KeyFile) -> Result<usize, KmsError> {
        let held = self.sources.built_in.entries().await?;
        let (entries, added) = merge(held, file)?;
        self.sources.built_in.store(entries.clone()).await?;
        let (mut names, mut fingerprints) = (BTreeMap::new(), BTreeSet::new());
        for (name, key) in &file.0 {
            names.insert(name.as_str(), name);
            fingerprints.insert(key.fingerprint().to_string());
        }
        let mut changes = Vec::new();
        for own in entries.chunk_by(has_same_name) {
            if let Some(name) = names.get(own[0].name.as_str()) {
                changes.push(self.record_imported(name, own, &fingerprints).boxed());
            }
        }
        change_all(changes).await.map_err(unfinished)?;
        let marking = self.mark_exported(&fingerprints);
        marking.await.map_err(unfinished)?;
        Ok(added)
    }

    /// Gives a key its record, as [`Kms::resolve`] would, but without fetching all entries once more for each key.
    async fn record_imported(
        &self,
        name: &KeyName,
        entries: &[KeyringEntry],
        fingerprints: &BTreeSet<String>,
    ) -> Result<(), KmsError> {
        if !name.is_master() && self.registry.read(name).await?.is_none() {
            let record = match self.sources.discover_external(name).await? {
                Some(record) => Some(record),
                None => self.sources.record_of(name, entries)?,
            };
            if let Some(record) = record.map(|it| marked(it, fingerprints))
                && self.registry.swap(None, &record).await?
            {
                return Ok(());
            }
        }
        self.resolve(name, Purpose::Other).await.map(drop)
    }
}

/// Nodes take keys even while the catalog has no quorum, as during a restore's merge.
fn unfinished(error: KmsError) -> KmsError {
    match error {
        KmsError::Cluster(why) => KmsError::Cluster(format!(
            "the keys are stored, but their records are unavailable: import the file again once the cluster has a quorum \
             and any restore has finished merging ({why})"
        )),
        other => other,
    }
}

/// The store's entries after an import, in order, and how many of them are new.
fn merge(
    held: BTreeSet<KeyringEntry>,
    file: &KeyFile,
) -> Result<(Vec<KeyringEntry>, usize), KmsError> {
    let identity = |it: &KeyringEntry| (it.name.clone(), it.material);
    let mut entries: BTreeMap<_, _> = held.into_iter().map(|it| (identity(&it), it)).collect();
    let before = entries.len();
    let (mut numbers, mut in_file) = (BTreeMap::<&KeyName, u32>::new(), BTreeSet::new());
    for (name, material) in &file.0 {
        let number = numbers.entry(name).or_default();
        *number = number.saturating_add(1);
        let new = entry(name, *number, material);
        in_file.insert(identity(&new));
        entries.entry(identity(&new)).or_insert(new);
    }
    let (total, own) = (entries.len(), entries.len() - in_file.len());
    let is_recovery = own <= OWN_MAX && total <= KeyFile::EXPORTED_KEYS_MAX;
    if total > before.max(BUILT_IN_MAX) && !is_recovery {
        return Err(store_is_full());
    }
    let mut entries = Vec::from_iter(entries.into_values());
    entries.sort_unstable();
    Ok((entries, total - before))
}

fn has_same_name(one: &KeyringEntry, other: &KeyringEntry) -> bool {
    one.name == other.name
}

fn marked(mut record: NamedKey, fingerprints: &BTreeSet<String>) -> NamedKey {
    for generation in record.generations_mut() {
        generation.is_exported |= fingerprints.contains(&generation.key.fingerprint.to_string());
    }
    record
}

fn change_all<'a>(
    changes: Vec<BoxFuture<'a, Result<(), KmsError>>>,
) -> BoxFuture<'a, Result<(), KmsError>> {
    let outcomes = stream::iter(changes).buffer_unordered(RECORDS_AT_ONCE);
    outcomes.try_collect().boxed()
}
