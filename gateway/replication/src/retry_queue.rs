//! A link's retry queue: the keys that keep failing. Each has a register, so that the link can go on without forgetting it.
//!
//! A register's name holds the hash of its key, and the time before which the key has held nothing up. So one listing tells all
//! that a run needs.

use crate::key::KeyWork;
use crate::record::{LinkIncarnation, LinkName};
use crate::{ReplicationError, Replicator};
use parking_lot::Mutex;
use ringfort_catalog::{Catalog, CatalogError, ReplicationRecord};
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// With more, the link waits.
const KEYS_MAX: usize = 10_000;
/// What fits into a register.
const RECORD_BYTES_MAX: usize = 15 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetryEntry {
    pub(crate) link_incarnation: LinkIncarnation,
    pub(crate) work: KeyWork,
    pub(crate) error: String,
    /// Tells the record from that of an earlier failure.
    pub(crate) failed_ms: u64,
}

#[cfg(test)]
ringfort_pins::pin!("replication-parked", types: [RetryEntry]);

impl ReplicationRecord for RetryEntry {}

pub(crate) struct RetryQueue<'a> {
    catalog: &'a Catalog,
    folder: String,
    /// The time, by the key's hash.
    index: Mutex<BTreeMap<String, u64>>,
}

impl Replicator {
    /// A link's retry queue. It seems empty until it is [loaded](RetryQueue::load).
    pub(crate) fn retry_queue(&self, link: &LinkName) -> RetryQueue<'_> {
        RetryQueue {
            catalog: &self.catalog,
            folder: format!("parked/{link}/"),
            index: Mutex::default(),
        }
    }
}

pub(crate) fn hash_of(key: &ObjectKey) -> String {
    blake3::hash(key.as_bytes()).to_hex()[..32].to_owned()
}

impl RetryQueue<'_> {
    pub(crate) async fn load(&self) -> Result<(), CatalogError> {
        let names = self.catalog.replication_records(&self.folder);
        let names = names.await?;
        let entries = names.iter().filter_map(|name| {
            let (hash, inverted) = name.split_once('-')?;
            Some((hash.to_owned(), u64::MAX - inverted.parse::<u64>().ok()?))
        });
        *self.index.lock() = entries.collect();
        Ok(())
    }

    /// How many keys are queued, and the earliest of their times.
    pub(crate) fn summary(&self) -> (u64, Option<u64>) {
        let index = self.index.lock();
        (index.len() as u64, index.values().min().copied())
    }

    /// The hashes after this one, in order, with their times.
    pub(crate) fn after(&self, hash: Option<&str>) -> Vec<(String, u64)> {
        let mut index = self.index.lock().clone();
        index.retain(|it, _| Some(it.as_str()) > hash);
        index.into_iter().collect()
    }

    pub(crate) async fn get(&self, hash: &str) -> Result<Option<RetryEntry>, CatalogError> {
        match self.register(hash) {
            Some(register) => self.catalog.replication_record(&register).await,
            None => Ok(None),
        }
    }

    /// A key that is queued already keeps its time. It is the earlier one, unless a copy has found older versions.
    pub(crate) async fn enqueue(
        &self,
        key: RetryEntry,
        since_ms: u64,
    ) -> Result<(), ReplicationError> {
        let hash = hash_of(&key.work.key);
        let (before, count) = {
            let index = self.index.lock();
            (index.get(&hash).copied(), index.len())
        };
        if (before.is_none() && count >= KEYS_MAX) || encode(&key).len() > RECORD_BYTES_MAX {
            return Err(ReplicationError::Invalid(format!(
                "too much has failed to go on past a key: {}",
                key.error
            )));
        }
        let since_ms = before.map_or(since_ms, |it| it.min(since_ms));
        self.write(&self.name(&hash, since_ms), Some(&key)).await?;
        self.index.lock().insert(hash.clone(), since_ms);
        if let Some(before) = before.filter(|it| *it != since_ms) {
            self.write(&self.name(&hash, before), None).await?;
        }
        Ok(())
    }

    /// Removes the key unless it is another record than `read`: this run may have lost its lease to one that has queued it again.
    pub(crate) async fn remove(
        &self,
        hash: &str,
        read: Option<&RetryEntry>,
    ) -> Result<(), CatalogError> {
        if let Some(register) = self.register(hash) {
            let remove =
                |slot: &mut Option<RetryEntry>| drop(slot.take_if(|it| Some(&*it) == read));
            let removed = self.catalog.update_replication_record(&register, remove);
            removed.await?;
            self.index.lock().remove(hash);
        }
        Ok(())
    }

    async fn write(&self, register: &str, key: Option<&RetryEntry>) -> Result<(), CatalogError> {
        let replace = |slot: &mut Option<RetryEntry>| *slot = key.cloned();
        let written = self.catalog.update_replication_record(register, replace);
        written.await
    }

    fn register(&self, hash: &str) -> Option<String> {
        let since_ms = *self.index.lock().get(hash)?;
        Some(self.name(hash, since_ms))
    }

    /// If a crash leaves two registers for a key, the one with the earlier time is listed last, and counts.
    fn name(&self, hash: &str, since_ms: u64) -> String {
        format!("{}{hash}-{:020}", self.folder, u64::MAX - since_ms)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::plan::SyncReason;
    use ringfort_catalog::testing::OneNode;
    use ringfort_ring::id::Generation;
    use ringfort_types::id::BucketId;

    #[tokio::test]
    async fn a_deposed_turn_does_not_forget_a_newer_failure() {
        let (catalog, key) = (
            OneNode::default().catalog(),
            ObjectKey::parse("key").unwrap(),
        );
        let [deposed, current] = [(); 2].map(|()| RetryQueue {
            catalog: &catalog,
            folder: "parked/link/".to_owned(),
            index: Mutex::default(),
        });
        let failure = |failed_ms| RetryEntry {
            link_incarnation: LinkIncarnation {
                bucket: BucketId([1; 16]),
                since: Generation(0),
            },
            work: KeyWork::new(key.clone(), SyncReason::Change),
            error: String::new(),
            failed_ms,
        };
        deposed.enqueue(failure(1), 0).await.unwrap();
        current.enqueue(failure(2), 0).await.unwrap();
        let hash = hash_of(&key);
        deposed.remove(&hash, Some(&failure(1))).await.unwrap();
        assert_eq!(current.get(&hash).await.unwrap(), Some(failure(2)));
    }
}
