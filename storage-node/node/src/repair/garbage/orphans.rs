//! Finds and deletes chunks that nothing refers to or ever will (docs/internals/design/garbage.md). Each chunk records its owner:
//! the key, and the write or upload that stored it.
//!
//! The collector reads a chunk's key, first on this disk and then on a majority. These reads show that most chunks are in use.
//!
//! A read never justifies a deletion, because a slow writer may still commit. So before deleting, the collector writes the key's
//! value again, together with a time called the *birth bound*. The replicas then refuse all writes that began before that time.

use super::pass::Pass;
use super::rules::{is_named_here, is_spared, is_young};
use ringfort_coordinator::{BucketRef, Owned, ReadError};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::PartitionId;
use ringfort_ring::piece::chunk_of;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{ChunkOwner, ChunkRef, KeyState};
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of owners in a pass's cache. An owner is a write or upload that stored chunks, and the cache says which of
/// those chunks are still needed.
///
/// The cache helps because an owner's chunks have scattered ids, so a scan meets the same owner repeatedly.
const JUDGED_MAX: usize = 1_000;
/// The maximum total number of chunk ids in the cache of needed chunks. One large object can have a quarter of a million chunks.
const NAMED_MAX: usize = 1_000_000;

/// How long a requested chunk deletion may take after its grace period has ended. Until this time is up, passes skip the chunk
/// instead of requesting its deletion again.
const DELETION: Duration = Duration::from_secs(5);

/// How many of an object's older versions are read from this disk to see whether one of them uses a given chunk. This is only a
/// shortcut: if none of them does, the full check that involves other replicas follows.
const VERSIONS_NEAR: usize = 64;

/// Caches, for each write or upload that this pass has checked, which of its chunks are still needed.
#[derive(Debug, Default)]
pub(super) struct OwnerVerdicts {
    fates: HashMap<ChunkOwner, OwnerVerdict>,
    /// The total number of chunk ids in `fates`.
    named: usize,
}

#[derive(Clone, Debug)]
enum OwnerVerdict {
    /// A read showed that these chunks are in use. The write or upload may have stored other chunks too, about which nothing is
    /// known.
    Living(Owned),
    /// The write or upload can no longer commit, or its bucket was removed. The field lists its chunks that are in use. All its
    /// other chunks can be deleted.
    Dead(Owned),
    /// The write or upload could not be checked, so this pass keeps its chunks.
    Unknown,
}

impl OwnerVerdict {
    /// Whether to delete a chunk, if that is known.
    fn should_delete(&self, chunk: ChunkId) -> Option<bool> {
        match self {
            Self::Living(owned) if is_spared(owned, chunk) => Some(false),
            Self::Living(_) => None,
            Self::Dead(owned) => Some(!is_spared(owned, chunk)),
            Self::Unknown => Some(false),
        }
    }
}

impl OwnerVerdicts {
    fn note(&mut self, owner: &ChunkOwner, fate: OwnerVerdict) {
        let named = match &fate {
            OwnerVerdict::Living(Owned::Chunks(named))
            | OwnerVerdict::Dead(Owned::Chunks(named)) => named.len(),
            _ => 0,
        };
        if self.fates.len() >= JUDGED_MAX || self.named.saturating_add(named) > NAMED_MAX {
            self.fates.clear();
            self.named = 0;
        }
        // If the insert replaces an entry, `self.named` still counts the old entry's chunk ids. This overcount is harmless: the
        // cache is merely cleared sooner.
        self.named = self.named.saturating_add(named);
        self.fates.insert(owner.clone(), fate);
    }
}

/// A key, with its bucket and partition.
type Key = (BucketId, PartitionId, ObjectKey);

impl Pass<'_> {
    pub(super) async fn judge_chunks(&mut self, chunks: Vec<(ChunkRef, ChunkOwner)>) {
        let bound = self.cutoff(self.collector.pace.orphan_age_ms());
        let mut by_key: HashMap<Key, Vec<(ChunkRef, ChunkOwner)>> = HashMap::new();
        let mut dead = Vec::new();
        for (chunk, owner) in chunks {
            match self
                .judged
                .fates
                .get(&owner)
                .and_then(|fate| fate.should_delete(chunk.id))
            {
                Some(true) => dead.push(chunk),
                Some(false) => {}
                None => {
                    let key = (owner.bucket, owner.partition, owner.key.clone());
                    by_key.entry(key).or_default().push((chunk, owner));
                }
            }
        }

        for (key, mut chunks) in by_key {
            let is_moving = self.layout.rule(key.1).is_none_or(|rule| rule.is_joint());
            if is_moving {
                continue;
            }

            // Most chunks are in use, which this disk's own rows can often show without asking other replicas.
            let row = RowKey::object(key.0, key.2.clone());
            if !self.may_be_gone(key.0).await {
                chunks.retain(|(_, owner)| !is_young(&owner.owner, bound));
                if let Some(state) = self.disk.own_state(&row) {
                    chunks.retain(|(chunk, owner)| !is_named_here(&state, owner, chunk.id));
                    if state.has_noted_versions() {
                        chunks
                            .retain(|(chunk, owner)| !self.is_of_version(&state, owner, chunk.id));
                    }
                }
            }
            if chunks.is_empty() || self.keeps_orphans().await {
                continue;
            }

            match self.judge_key(&key, &row, &chunks, bound).await {
                Ok(found) => dead.extend(found),
                Err(error) => {
                    for (_, owner) in &chunks {
                        self.judged.note(owner, OwnerVerdict::Unknown);
                    }
                    self.fail(&error);
                }
            }
            tokio::time::sleep(self.collector.pace.pause).await;
        }

        // A hold may have begun while the chunks were judged.
        if !dead.is_empty() && !self.keeps_orphans().await {
            self.delete(dead);
        }
    }

    /// Whether an older version of the object, as stored on this disk, refers to the chunk. Searches only the versions most
    /// likely to do so.
    fn is_of_version(&self, key: &KeyState, owner: &ChunkOwner, chunk: ChunkId) -> bool {
        let count = VERSIONS_NEAR.min(self.collector.coordinator.scan_page());
        let exists = |row: &KeyState| {
            let version = row.versions().newest;
            version.is_some_and(|version| key.keeps_row(version.id))
        };
        let rows = self.disk.own_versions(owner, count);
        rows.iter()
            .any(|row| is_named_here(row, owner, chunk) && exists(row))
    }

    /// Returns those of one key's `chunks` that can be deleted.
    async fn judge_key(
        &mut self,
        key: &Key,
        row: &RowKey,
        chunks: &[(ChunkRef, ChunkOwner)],
        bound: Timestamp,
    ) -> Result<Vec<ChunkRef>, ReadError> {
        let bucket = self.bucket_of(key.0, key.1, row).await?;
        if self.is_removed(key.0, bucket.generation).await {
            // Nothing in a removed bucket refers to a chunk, or ever will: no request can succeed there any more.
            for (_, owner) in chunks {
                self.mark_dead(owner, Owned::Nothing);
            }
            return Ok(chunks.iter().map(|(chunk, _)| *chunk).collect());
        }

        let mut suspects = self.filter_by_read(bucket, row, chunks, bound).await?;
        if suspects.is_empty() {
            return Ok(Vec::new());
        }

        let coordinator = self.collector.coordinator.clone();
        // The `suspects` look unreferenced, but a slow write could still commit and refer to them. So rewrite the key, and make
        // the replicas refuse all writes that began before `bound`. Then check the suspects again, in case such a write has
        // committed just in time.
        let state = coordinator
            .write_with_bound::<KeyState>(bucket, row, bound)
            .await?;
        let named = self
            .spare_named(bucket, row, state.as_ref(), &mut suspects)
            .await?;
        for (owner, owned) in named {
            self.mark_dead(&owner, owned);
        }
        Ok(suspects.into_iter().map(|(chunk, _)| chunk).collect())
    }

    /// Reads the key from a majority, and returns those `chunks` that the key does not refer to.
    ///
    /// A write that began at or after `bound` may still be in progress, so its chunks are never returned.
    async fn filter_by_read(
        &mut self,
        bucket: BucketRef,
        row: &RowKey,
        chunks: &[(ChunkRef, ChunkOwner)],
        bound: Timestamp,
    ) -> Result<Vec<(ChunkRef, ChunkOwner)>, ReadError> {
        let coordinator = self.collector.coordinator.clone();
        let read = coordinator.read_with_placeholder(bucket, row).await?;
        let mut suspects = chunks.to_vec();
        suspects.retain(|(_, owner)| !is_young(&owner.owner, bound));
        let named = self
            .spare_named(bucket, row, read.state.as_ref(), &mut suspects)
            .await?;
        for (owner, owned) in named {
            if owned != Owned::Nothing {
                self.judged.note(&owner, OwnerVerdict::Living(owned));
            }
        }
        Ok(suspects)
    }

    /// Removes the chunks that are in use from `suspects`. A chunk is in use if the key's current value or an older version
    /// refers to it.
    ///
    /// Each suspect has an owner, which is the write or upload that stored it. The result maps each owner to its chunks that are
    /// in use.
    async fn spare_named(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        state: Option<&KeyState>,
        suspects: &mut Vec<(ChunkRef, ChunkOwner)>,
    ) -> Result<HashMap<ChunkOwner, Owned>, ReadError> {
        let owners: HashSet<_> = suspects.iter().map(|(_, owner)| owner.owner).collect();
        let coordinator = &self.collector.coordinator;
        let mut found = coordinator
            .named_by(bucket, &row.key, state, &owners)
            .await?;
        let named: HashMap<_, _> = suspects
            .iter()
            .filter_map(|(_, owner)| found.remove(&owner.owner).map(|it| (owner.clone(), it)))
            .collect();
        suspects
            .retain(|(chunk, owner)| named.get(owner).is_some_and(|it| !is_spared(it, chunk.id)));
        Ok(named)
    }

    /// Records that all chunks of the write or upload `owner` can be deleted, except those in `owned`. Does nothing if that is
    /// already cached, so that the report does not count the owner twice.
    fn mark_dead(&mut self, owner: &ChunkOwner, owned: Owned) {
        let is_known = matches!(self.judged.fates.get(owner), Some(OwnerVerdict::Dead(_)));
        if !is_known {
            self.report.orphans += u64::from(owned == Owned::Nothing);
            self.judged.note(owner, OwnerVerdict::Dead(owned));
        }
    }

    /// Returns how many times larger the whole chunk is than the piece `id`. For an erasure-coded fragment, that is the number of
    /// data fragments. For a whole chunk, it is 1.
    fn pieces_per_chunk(&self, id: ChunkId) -> u64 {
        let pool = self
            .layout
            .pool_of_chunk(id.0)
            .filter(|_| chunk_of(id.0) != id.0);
        pool.map_or(1, |pool| pool.code.k() as u64)
    }

    /// Requests deletion of the chunks on all their replicas, after the grace period for readers.
    fn delete(&mut self, chunks: Vec<ChunkRef>) {
        let grace = self.collector.pace.delete_grace;
        let until = Instant::now() + grace + DELETION;
        for chunk in &chunks {
            self.memory.condemn(chunk.id, until);
            self.report.chunks_deleted += 1;
            self.report.chunk_bytes_deleted +=
                u64::from(chunk.len) * self.pieces_per_chunk(chunk.id);
        }
        self.collector.coordinator.delete_chunks(chunks, grace);
    }
}
