//! A link's retry queue: the keys that keep failing. Each has a register, so that the link can go on without forgetting it.
//!
//! A register's name holds the hash of its key, and the time before which the key has held nothing up. So one listing tells all
//! that a run needs. Deletions that do not fit into a key's register go into further ones, its *overflow*.

use crate::link::key::KeyWork;
use crate::state::record::{LinkIncarnation, LinkName, hash_of};
use crate::{ReplicationError, Replicator};
use parking_lot::Mutex;
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// With more, the link waits.
const KEYS_MAX: usize = 10_000;
/// What fits into a register.
pub(crate) const RECORD_BYTES_MAX: usize = 15 << 10;
/// How much of a record a key's work may fill. The rest is reserved for the error message.
const WORK_BYTES_MAX: usize = 12 << 10;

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

impl RetryEntry {
    /// What is left for `link` to do; `None` if the entry is of an earlier bucket with this name.
    ///
    /// An entry of an earlier link loses its erasures, because the other site may have led since, and sent the version back or
    /// locked it.
    /// It also loses a delete marker that is gone at this site, because the operator may have discarded that marker as unsent.
    pub(crate) fn into_work(mut self, link: LinkIncarnation) -> Option<KeyWork> {
        if self.link_incarnation != link {
            self.work.removed.clear();
            self.work.marker = None;
        }
        (self.link_incarnation.bucket == link.bucket).then_some(self.work)
    }
}

pub(crate) struct RetryQueue<'a> {
    catalog: &'a Catalog,
    folder: String,
    overflow_folder: String,
    /// The time, by the key's hash.
    index: Mutex<BTreeMap<String, u64>>,
}

impl Replicator {
    /// A link's retry queue. It seems empty until it is [loaded](RetryQueue::load).
    pub(crate) fn retry_queue(&self, link: &LinkName) -> RetryQueue<'_> {
        RetryQueue {
            catalog: &self.catalog,
            folder: format!("parked/{link}/"),
            overflow_folder: format!("overflow/{link}/"),
            index: Mutex::default(),
        }
    }
}

/// Cuts work into pieces that each fit a register. All but the first hold only deletions, and all but the last are more than half full.
pub(crate) fn split(mut work: KeyWork) -> Vec<KeyWork> {
    let removed = std::mem::take(&mut work.removed);
    if encode(&work).len() > WORK_BYTES_MAX / 2 {
        work.changed = None;
    }
    let (mut pieces, mut bytes) = (Vec::new(), encode(&work).len());
    for removal in removed {
        let more = encode(&removal).len();
        if bytes + more > WORK_BYTES_MAX {
            let next = KeyWork::new(work.key.clone(), work.reason);
            bytes = encode(&next).len();
            pieces.push(std::mem::replace(&mut work, next));
        }
        bytes += more;
        work.removed.insert(removal.0, removal.1);
    }
    pieces.push(work);
    pieces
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

    /// All the work of a queued key.
    pub(crate) async fn work_of(&self, key: &RetryEntry) -> Result<KeyWork, CatalogError> {
        let mut work = key.work.clone();
        for register in self.overflow_of(key).await? {
            let more = self.catalog.replication_record::<RetryEntry>(&register);
            work.removed
                .extend(more.await?.into_iter().flat_map(|it| it.work.removed));
        }
        Ok(work)
    }

    async fn overflow_of(&self, key: &RetryEntry) -> Result<Vec<String>, CatalogError> {
        if encode(&key.work).len() <= WORK_BYTES_MAX / 2 {
            return Ok(Vec::new());
        }
        let folder = format!("{}{}/", self.overflow_folder, hash_of(&key.work.key));
        let names = self.catalog.replication_records(&folder).await?;
        Ok(names.iter().map(|it| format!("{folder}{it}")).collect())
    }

    /// Stores what does not fit into the key's own register, and returns the registers that this makes needless. They are named
    /// after their contents, so no deletion is ever overwritten.
    async fn write_overflow(&self, key: &mut RetryEntry) -> Result<Vec<String>, CatalogError> {
        let folder = &self.overflow_folder;
        let (mut needless, hash) = (self.overflow_of(key).await?, hash_of(&key.work.key));
        let mut pieces = split(key.work.clone()).into_iter();
        if let Some(first) = pieces.next() {
            key.work = first;
        }
        for work in pieces {
            let register = format!("{folder}{hash}/{}", blake3::hash(&encode(&work)));
            if needless.contains(&register) {
                needless.retain(|it| *it != register);
            } else {
                let more = RetryEntry {
                    work,
                    ..key.clone()
                };
                self.write(&register, Some(&more)).await?;
            }
        }
        Ok(needless)
    }

    /// A key that is queued already keeps its time. It is the earlier one, unless a copy has found older versions.
    pub(crate) async fn enqueue(
        &self,
        mut key: RetryEntry,
        since_ms: u64,
    ) -> Result<(), ReplicationError> {
        let hash = hash_of(&key.work.key);
        let (before, count) = {
            let index = self.index.lock();
            (index.get(&hash).copied(), index.len())
        };
        if before.is_none() && count >= KEYS_MAX {
            return Err(ReplicationError::Invalid(format!(
                "too much has failed to go on past a key: {}",
                key.error
            )));
        }
        let needless = self.write_overflow(&mut key).await?;
        let since_ms = before.map_or(since_ms, |it| it.min(since_ms));
        self.write(&self.name(&hash, since_ms), Some(&key)).await?;
        self.index.lock().insert(hash.clone(), since_ms);
        if let Some(before) = before.filter(|it| *it != since_ms) {
            self.write(&self.name(&hash, before), None).await?;
        }
        for register in needless {
            self.write(&register, None).await?;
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
            let remove = |slot: &mut Option<RetryEntry>| slot.take_if(|it| Some(&*it) == read);
            let removed = self.catalog.update_replication_record(&register, remove);
            if let Some(removed) = removed.await? {
                for register in self.overflow_of(&removed).await? {
                    self.write(&register, None).await?;
                }
            }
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
    use crate::link::reason::SyncReason;
    use ringfort_catalog::testing::OneNode;
    use ringfort_ring::id::Generation;
    use ringfort_types::id::BucketId;
    use ringfort_types::id::ObjectKey;

    #[test]
    fn a_later_link_inherits_the_key_but_no_erasure_and_no_vanished_marker() {
        let link = |since| LinkIncarnation {
            bucket: BucketId([1; 16]),
            since: Generation(since),
        };
        let plain = KeyWork::new(ObjectKey::parse("key").unwrap(), SyncReason::Change);
        let work = KeyWork {
            removed: [("id".to_owned(), None)].into(),
            marker: Some(Default::default()),
            ..plain.clone()
        };
        let entry = RetryEntry {
            link_incarnation: link(1),
            work: work.clone(),
            error: String::new(),
            failed_ms: 0,
        };
        assert_eq!(entry.clone().into_work(link(1)), Some(work));
        assert_eq!(entry.into_work(link(2)), Some(plain));
    }

    #[tokio::test]
    async fn a_deposed_turn_does_not_forget_a_newer_failure() {
        let (catalog, key) = (
            OneNode::default().catalog(),
            ObjectKey::parse("key").unwrap(),
        );
        let [deposed, current] = [(); 2].map(|()| RetryQueue {
            catalog: &catalog,
            folder: "parked/link/".to_owned(),
            overflow_folder: "overflow/link/".to_owned(),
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

    #[tokio::test]
    async fn any_number_of_deletions_is_queued_and_removed() {
        let catalog = OneNode::default().catalog();
        let queue = RetryQueue {
            catalog: &catalog,
            folder: "parked/link/".to_owned(),
            overflow_folder: "overflow/link/".to_owned(),
            index: Mutex::default(),
        };
        let mut work = KeyWork::new(ObjectKey::parse("key").unwrap(), SyncReason::Copy);
        let hash = hash_of(&work.key);
        for ids in [500..1_500, 0..500] {
            work.removed
                .extend(ids.map(|it| (format!("{it:032}"), None)));
            let entry = RetryEntry {
                link_incarnation: LinkIncarnation {
                    bucket: BucketId([1; 16]),
                    since: Generation(0),
                },
                work: work.clone(),
                error: String::new(),
                failed_ms: 0,
            };
            queue.enqueue(entry, 0).await.unwrap();
        }
        let entry = queue.get(&hash).await.unwrap().unwrap();
        assert_eq!(queue.work_of(&entry).await.unwrap(), work);
        queue.remove(&hash, Some(&entry)).await.unwrap();
        assert_eq!(catalog.replication_records("").await.unwrap(), [""; 0]);
    }
}
