//! For repair: whether the owner of a chunk still names it.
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

/// How many newer generations a job may run into while it reads one row.
const GENERATIONS_MAX: usize = 4;

/// Which chunks an owner still refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owned {
    /// The object exists, and these are its chunks; any other chunk of this owner is garbage.
    Chunks(HashSet<ChunkId>),
    /// The upload is open, or a rewrite protects the owner: any of its chunks may still be used.
    OpenUpload,
    /// The key's value does not name the owner: not written yet, replaced, removed, or never written.
    Nothing,
}

impl Coordinator {
    /// The bucket of a row, in the newest generation that its replicas show; `held` is the one to try first.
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

    /// What the owner of a chunk names, by a linearizable read of its key.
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

    /// A chunk as its object's manifest describes it; `None` if no version names it.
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

    /// For each of the owners: which of its chunks a key's value, or an older version of the key, refers to. One search of the
    /// versions serves them all.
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
        let (mut named, mut sought) = (HashMap::new(), HashSet::new());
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
        for (owner, id) in self.versions_of(bucket, key, &sought).await? {
            // Read the key first: the version may be the newest by now, and it is written to its row before it leaves the key.
            let mut owned = self.named_by_row(bucket, key.clone(), &owner).await?;
            if owned == Owned::Nothing {
                owned = self.named_by_row(bucket, key.row_of(id), &owner).await?;
            }
            named.insert(owner, owned);
        }
        // A swap during the search takes an owner out of its version, but the key retains it.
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
