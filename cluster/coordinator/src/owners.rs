//! Tells repair and garbage collection whether a chunk is still in use by its owner: the write or upload that stored it.
//!
//! A job on a node knows a chunk's owner (bucket, key, operation or upload) and the key's partition, but not the bucket's record,
//! so it reads in whatever generation the replicas report. It serves no client, so the bucket's rules do not apply.

mod search;

pub(crate) use search::VersionCache;

use super::{BucketRef, Coordinator, ReadError};
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, ChunkOwner, ChunkRef, KeyState};
use ringfort_wire::task::boxed;
use std::collections::{HashMap, HashSet};

/// How many times a job tries to find a bucket's current generation while that keeps rising.
const GENERATIONS_MAX: usize = 4;

/// Which chunks an owner still refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owned {
    /// The object exists, and these are its chunks; any other chunk of this owner is garbage.
    Chunks(HashSet<ChunkId>),
    /// The owner is an open upload, or a rewrite still needs its body, so any of its chunks may be in use.
    OpenUpload,
    /// Nothing refers to the owner: its object was replaced or removed, or has not been written (yet).
    Nothing,
}

impl Coordinator {
    /// Returns a reference to a row's bucket, with the newest generation that the row's replicas report. `held` is the generation
    /// to try first.
    ///
    /// # Errors
    /// If no replica answers, or the generation keeps changing.
    #[boxed]
    pub async fn bucket_of_row(
        &self,
        bucket: BucketId,
        partition: PartitionId,
        held: Generation,
        row: &RowKey,
    ) -> Result<BucketRef, ReadError> {
        let mut bucket = BucketRef::of_row(bucket, held, partition);
        for _ in 0..GENERATIONS_MAX {
            match self.newer_generation(bucket, row).await? {
                None => return Ok(bucket),
                Some(newer) => bucket.generation = newer,
            }
        }
        Err(ReadError::BucketChanged)
    }

    /// Returns which of an owner's chunks are still in use, by a linearizable read of its key. `held` is the bucket generation to
    /// try first.
    ///
    /// # Errors
    /// If the read fails.
    #[boxed]
    pub async fn owned(&self, owner: &ChunkOwner, held: Generation) -> Result<Owned, ReadError> {
        let row = RowKey::object(owner.bucket, owner.key.clone());
        let bucket = self
            .bucket_of_row(owner.bucket, owner.partition, held, &row)
            .await?;
        let read = self.read::<KeyState>(bucket, &row, false).await?;
        let owners = HashSet::from([owner.owner]);
        let named = self.named_by(bucket, &owner.key, read.state.as_ref(), &owners);
        Ok(named.await?.remove(&owner.owner).unwrap_or(Owned::Nothing))
    }

    /// Looks up a chunk's length and digest in its object's manifest. Returns `None` if no version refers to the chunk.
    ///
    /// # Errors
    /// If reading the key, its versions or the body's chunk list fails.
    #[boxed]
    pub async fn chunk_in_manifest(
        &self,
        owner: &ChunkOwner,
        held: Generation,
        chunk: ChunkId,
    ) -> Result<Option<ChunkRef>, ReadError> {
        let row = RowKey::object(owner.bucket, owner.key.clone());
        let bucket = self
            .bucket_of_row(owner.bucket, owner.partition, held, &row)
            .await?;
        let head_in = |state: Option<KeyState>| state?.head.filter(|it| it.owner == owner.owner);
        let mut head = head_in(self.read::<KeyState>(bucket, &row, false).await?.state);
        if head.is_none() {
            let sought = HashSet::from([owner.owner]);
            let found = self.versions_of(bucket, &owner.key, &sought).await?;
            if let Some((_, id)) = found.into_iter().next() {
                let row = RowKey::object(bucket.id, owner.key.row_of(id));
                head = head_in(self.read::<KeyState>(bucket, &row, false).await?.state);
            }
        }

        let Some(head) = head else {
            return Ok(None);
        };
        Ok(self.all_chunks(&head.body).await?.find(|it| it.id == chunk))
    }

    /// Returns, for each of `owners`, which of its chunks are in use by the key's value `state` or by an older version. Searches
    /// the key's versions only once for all owners.
    ///
    /// # Errors
    /// If fetching a body's chunk list or listing the key's versions fails.
    #[boxed]
    pub async fn named_by(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        state: Option<&KeyState>,
        owners: &HashSet<BodyOwner>,
    ) -> Result<HashMap<BodyOwner, Owned>, ReadError> {
        let empty = KeyState::default();
        let state = state.unwrap_or(&empty);
        let has_older = state.versions().newest.is_some() && state.has_noted_versions()
            || !state.hidden().is_empty();

        // Look in the key's value first, and then in the version where an earlier search saw the owner.
        let mut named = HashMap::new();
        let mut sought = HashSet::new();
        for owner in owners {
            let mut owned = self.named_by_value(state, owner).await?;
            if owned == Owned::Nothing && has_older {
                let cached = self.inner.version_cache.get(owner);
                if let Some(id) = cached.filter(|id| state.keeps_row(*id)) {
                    owned = self.named_by_row(bucket, key.row_of(id), owner).await?;
                }
                if owned == Owned::Nothing {
                    sought.insert(*owner);
                }
            }
            named.insert(*owner, owned);
        }

        // Search the key's versions for the remaining owners.
        for (owner, id) in self.versions_of(bucket, key, &sought).await? {
            // Read the key before the row. The version may be in the key by now, and it is copied to its row before it leaves the
            // key, so this order cannot miss it.
            let mut owned = self.named_by_row(bucket, key.clone(), &owner).await?;
            if owned == Owned::Nothing {
                owned = self.named_by_row(bucket, key.row_of(id), &owner).await?;
            }
            named.insert(owner, owned);
        }

        // A rewrite may have swapped a version's body during the search. The key then still protects the old body, so read it
        // again.
        sought.retain(|owner| named.get(owner) == Some(&Owned::Nothing));
        if !sought.is_empty() {
            let row = RowKey::object(bucket.id, key.clone());
            let read = self.read::<KeyState>(bucket, &row, false).await?;
            let rewrites = read.state.unwrap_or_default().rewrites();
            sought.retain(|owner| rewrites.protects(*owner));
            named.extend(sought.into_iter().map(|owner| (owner, Owned::OpenUpload)));
        }
        Ok(named)
    }

    async fn named_by_row(
        &self,
        bucket: BucketRef,
        row: ObjectKey,
        owner: &BodyOwner,
    ) -> Result<Owned, ReadError> {
        let row = RowKey::object(bucket.id, row);
        let read = self.read::<KeyState>(bucket, &row, false).await?;
        let state = read.state.unwrap_or_default();
        self.named_by_value(&state, owner).await
    }

    async fn named_by_value(
        &self,
        state: &KeyState,
        owner: &BodyOwner,
    ) -> Result<Owned, ReadError> {
        let overrides = state.overrides();
        let amended = overrides
            .amended()
            .map(|(_, head)| head)
            .find(|head| head.owner == *owner);
        if let Some(head) = state
            .head
            .as_deref()
            .filter(|head| head.owner == *owner)
            .or(amended)
        {
            let chunks = self.all_chunks(&head.body).await?;
            return Ok(Owned::Chunks(chunks.map(|chunk| chunk.id).collect()));
        }

        Ok(match owner {
            _ if state.rewrites().protects(*owner) => Owned::OpenUpload,
            BodyOwner::Upload(id) if state.has_open(*id) => Owned::OpenUpload,
            BodyOwner::Upload(_) | BodyOwner::Operation(_) => Owned::Nothing,
        })
    }
}
