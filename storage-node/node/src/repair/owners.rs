//! Finds out whether a chunk's owner still needs the chunk. The owner is the write or upload that stored it.
//!
//! The answers are cached. An owner's chunks have scattered ids, so a scan meets the same owner repeatedly.

use super::garbage::is_spared;
use crate::replica::DiskReplica;
use ringfort_coordinator::{Coordinator, Owned};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;
use std::collections::HashMap;

/// The maximum number of writes and uploads in the cache. Each entry lists the chunks of one object's body.
const OWNERS_MAX: usize = 256;

/// Caches which chunks each write or upload still needs. Entries are not refreshed, so use one cache for only one pass.
pub(super) struct OwnerCache<'a> {
    coordinator: &'a Coordinator,
    disk: &'a DiskReplica,
    known: HashMap<ChunkOwner, Owned>,
}

impl<'a> OwnerCache<'a> {
    pub(super) fn new(coordinator: &'a Coordinator, disk: &'a DiskReplica) -> Self {
        Self {
            coordinator,
            disk,
            known: HashMap::new(),
        }
    }

    /// Whether an object, an open upload or a download may need a chunk or piece; `None` if that cannot be determined now.
    pub(super) async fn is_wanted(&mut self, chunk: ChunkId, owner: &ChunkOwner) -> Option<bool> {
        if self.disk.deletions().held_until(owner.owner).is_some() {
            return Some(true);
        }
        Some(is_spared(self.owned(owner).await?, chunk))
    }

    /// Whether an object refers to the chunk. An open upload does not count. Returns `None` if that cannot be determined now.
    pub(super) async fn is_in_object(
        &mut self,
        chunk: ChunkId,
        owner: &ChunkOwner,
    ) -> Option<bool> {
        let owned = self.owned(owner).await?;
        Some(*owned != Owned::OpenUpload && is_spared(owned, chunk))
    }

    async fn owned(&mut self, owner: &ChunkOwner) -> Option<&Owned> {
        if !self.known.contains_key(owner) {
            if self.known.len() >= OWNERS_MAX {
                self.known.clear();
            }
            let held = self.disk.generation_of(owner.bucket);
            let owned = self.coordinator.owned(owner, held).await.ok()?;
            self.known.insert(owner.clone(), owned);
        }
        self.known.get(owner)
    }
}
