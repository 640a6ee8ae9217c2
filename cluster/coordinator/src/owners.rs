//! Tells repair and garbage collection whether a chunk is still in use by its owner. The *owner* is the write or upload that
//! stored the chunk.
//!
//! Every read must carry the bucket's *generation*, the version number of its settings. Background jobs do not know the settings,
//! so they use whichever generation the replicas report. That is safe because the settings apply only to clients' requests.

mod search;

pub(crate) use search::VersionCache;

use super::{BucketRef, Coordinator, ReadError};
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, ChunkOwner, ChunkRef, KeyState};
use ringfort_wire::task::boxed;
use std::collections::{HashMap, HashSet};

/// The limit on attempts to learn a bucket's current generation (the version of its settings). Another attempt is needed whenever
/// the replicas report a newer generation.
const GENERATIONS_MAX: usize = 4;

/// Which chunks of an owner (the write or upload that stored them) are still in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owned {
    /// The object exists, and these are its chunks; any other chunk of this owner is garbage.
    Chunks(HashSet<ChunkId>),
    /// Any of the owner's chunks may be in use. Either the owner is an open multipart upload, or its body is part of an
    /// unfinished rewrite. A rewrite changes how an object is stored. This also applies if the metadata of one of the key's
    /// versions is lost.
    OpenUpload,
    /// Nothing refers to the owner: its object was replaced or removed, or has not been written (yet).
    Nothing,
}

impl Coordinator {
    /// Returns a `BucketRef` with the bucket's current generation, which is the version number of its settings.
    ///
    /// Starts from the generation `held`, and asks the replicas of `row` whether they know a newer one. If no replica answers,
    /// the result keeps `held`.
    ///
    /// # Errors
    /// If the cluster has not formed, or the generation keeps changing.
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

    /// Returns which of `owner`'s chunks are still in use, according to a linearizable read of the object's key. An owner is the
    /// write or upload that stored the chunks.
    ///
    /// `held` is the caller's best guess at the bucket's generation (the version of its settings).
    ///
    /// # Errors
    /// If the read fails.
    #[boxed]
    pub async fn owned(&self, owner: &ChunkOwner, held: Generation) -> Result<Owned, ReadError> {
        let row = RowKey::object(owner.bucket, owner.key.clone());
        let bucket = self
            .bucket_of_row(owner.bucket, owner.partition, held, &row)
            .await?;
        let read = self.read_with_placeholder(bucket, &row).await?;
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

    /// For each write or upload in `owners`, returns which of its chunks are still used by some version of `key`. `state` is the
    /// key's current value. Searches the key's versions only once for all owners.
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
            // The version is either in the key's main row, if it is the newest by now, or in a row of its own. Read the main row
            // first. A version is copied to its own row before it leaves the main row, so this order cannot miss it.
            let mut owned = self.named_by_row(bucket, key.clone(), &owner).await?;
            if owned == Owned::Nothing {
                owned = self.named_by_row(bucket, key.row_of(id), &owner).await?;
            }
            named.insert(owner, owned);
        }

        // Read the key again before reporting any owner's chunks as unused. A background rewrite may have replaced a version's
        // body during our search, so that we found no version with the old body. That body must still be kept until all replicas
        // have switched, and only the key's new value says so.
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
        let read = self.read_with_placeholder(bucket, &row).await?;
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
            _ if state.head.as_ref().is_some_and(|it| it.is_placeholder()) => Owned::OpenUpload,
            _ if state.rewrites().protects(*owner) => Owned::OpenUpload,
            BodyOwner::Upload(id) if state.has_open(*id) => Owned::OpenUpload,
            BodyOwner::Upload(_) | BodyOwner::Operation(_) => Owned::Nothing,
        })
    }
}
