//! Re-encrypts a version's body with a fresh data key, verifies the result, and replaces the old body with it.
//!
//! Merely wrapping the old data key would not be enough. If that key was stored in plaintext, it remains readable in old log
//! segments and backups, and would still decrypt the body.

use super::{RewriteOutcome, backlogged, require_swapped};
use crate::encryption::{BodyCipher, KeyUse};
use crate::{NewObject, ObjectHandle, ObjectVersion, PendingChunks, stored_chunks};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryStreamExt as _};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, BodySwap, ClassChange, PlacedBody, SwapOutcome, WriteError};
use ringfort_jobs::RateLimiter;
use ringfort_s3::encryption::{EncryptionRequest, ManagedEncryption};
use ringfort_types::data_key::{BodyKey, DataKey};
use ringfort_types::id::UploadId;
use ringfort_types::labels;
use ringfort_types::manifest::{BodyList, BodyOwner, ObjectHead};
use ringfort_types::tier::TierRestore;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;

/// How often a running rewrite marks itself as still active. This is far below `--orphan-age`, the time after which an inactive
/// rewrite expires.
const RENEW_EVERY: Duration = Duration::from_secs(15);

/// A version's new body, which is stored but has not replaced the old body yet. Dropping it deletes its chunks.
pub struct StagedBody {
    /// The version's metadata before the rewrite. If something else changes how the version is stored in the meantime, this
    /// rewrite fails.
    pub old: Box<ObjectHead>,
    /// The version's metadata once the new body has replaced the old one.
    pub new: ObjectHead,
    pub(crate) inline: Bytes,
    /// The hash of the plaintext that was read from the old body, or `None` if the ciphertext was copied.
    pub(crate) digest: Option<blake3::Hash>,
    /// Set if replacing the body also changes the version's storage class.
    pub class_change: Option<ClassChange>,
    pub(crate) body: Body,
    pub(crate) placed: PlacedBody,
}

impl StagedBody {
    /// Builds a `StagedBody` from an exact copy of the ciphertext of `old`. `owner` is the write that stored the new chunks.
    pub(crate) fn of_ciphertext(
        old: Box<ObjectHead>,
        owner: BodyOwner,
        body: Body,
        placed: PlacedBody,
    ) -> Self {
        let mut new = ObjectHead {
            owner,
            body: placed.place().clone(),
            ..(*old).clone()
        };
        // Drop the reference to the tier (the remote store). The new body is in the cluster, and two bodies must never share an
        // object in a tier.
        if new.tiered().is_some() {
            new.set_tiered(None);
        }
        Self {
            new,
            old,
            inline: Bytes::new(),
            digest: None,
            class_change: None,
            body,
            placed,
        }
    }

    /// Uses this body for a new object that is ready to commit, instead of replacing the body of the existing version.
    pub(crate) fn into_new_object(self) -> (NewObject, PendingChunks) {
        let object = NewObject {
            head: self.new,
            inline: self.inline,
        };
        let chunks = PendingChunks {
            body: Some(self.body),
            list: Some(self.placed),
        };
        (object, chunks)
    }
}

/// The old and the new cipher of a body that is encrypted again.
pub(super) struct CipherChange<'a> {
    pub(super) from: &'a BodyCipher,
    pub(super) to: &'a BodyCipher,
}

impl ObjectHandle<'_> {
    /// Re-encrypts a version's body with `new_encryption`, and stores the result without replacing the old body yet. The version
    /// must have been found with `wants_body` set.
    #[boxed]
    pub async fn stage_body(
        &self,
        version: ObjectVersion,
        new_encryption: ManagedEncryption,
    ) -> Result<StagedBody, OperationError> {
        let request = EncryptionRequest {
            managed: Some(new_encryption),
            ..EncryptionRequest::default()
        };
        let from = self
            .open_cipher(version.head.body.key(), None, KeyUse::Body)
            .await?;
        let to = self.new_cipher(&request, None).await?;
        let ciphers = CipherChange {
            from: &from,
            to: &to,
        };
        self.stage_sealed(version, ciphers).await
    }

    /// Stores a version's plaintext again, under an internal upload of its own.
    pub(super) async fn stage_sealed(
        &self,
        version: ObjectVersion,
        ciphers: CipherChange<'_>,
    ) -> Result<StagedBody, OperationError> {
        let coordinator = self.coordinator();
        let row = self.row();
        // The write that replaces a body can carry inline bytes only for the key's newest version. So for an older version, even
        // a small body goes into a chunk.
        let stays_inline = version.head.body.is_inline()
            && version.row == row
            && version.head.size <= coordinator.inline_max_of(self.bucket.reference) as u64;
        let owner = if stays_inline {
            BodyOwner::Upload(UploadId(coordinator.environment().random_id()))
        } else {
            let opened = coordinator
                .open_rewrite(self.bucket.reference, &row, version.head.version, true)
                .await?;
            opened.ok_or_else(backlogged)?
        };

        let limiter = coordinator.rewrite_limiter();
        let staging = self.seal_again(*self, version, ciphers, owner, stays_inline, limiter);
        self.while_open(owner, staging.boxed()).await
    }

    /// Verifies a newly stored body, and makes the version use it. Deletes the old body if every replica has applied that change.
    ///
    /// # Errors
    /// `Conflict` if the version is gone or stored differently by now, or the rewrite has expired.
    #[boxed]
    pub async fn swap_in(&self, mut staged: StagedBody) -> Result<RewriteOutcome, OperationError> {
        self.while_open(staged.new.owner, self.read_back(&staged).boxed())
            .await?;
        // From here on the version may refer to the new chunks, so they must not be deleted if this future is dropped.
        staged.body.keep();
        staged.placed.keep();
        let swap = BodySwap {
            old: &staged.old,
            new: &staged.new,
            inline: staged.inline.clone(),
            class_change: staged.class_change,
        };
        let swapped = self.swap_and_release(&swap, staged.new.owner).await?;
        if swapped.is_err() {
            staged.body.give_up();
            staged.placed.give_up();
        }
        Ok(swapped?)
    }

    /// Replaces a version's body with the body that `upload` has written. Frees the old body if every replica has applied the
    /// change.
    ///
    /// `Ok(Err(_))` means that the change was refused. After `Err(_)`, the change may or may not have been applied.
    #[boxed]
    pub async fn swap_and_release(
        &self,
        swap: &BodySwap<'_>,
        upload: BodyOwner,
    ) -> Result<Result<RewriteOutcome, WriteError>, OperationError> {
        let coordinator = self.coordinator();
        let row = self.row();
        let mut bucket = self.bucket.reference;
        let mut swapped = self.commit_swap(self.bucket, swap).await;
        if swapped == Err(WriteError::BucketChanged) {
            let current = self.current_bucket().await?;
            bucket = current.reference;
            if swap.class_change.is_none() || current.lifecycle == self.bucket.lifecycle {
                swapped = self.commit_swap(&current, swap).await;
            }
        }

        if swapped != Ok(SwapOutcome::Swapped) {
            self.abort(upload).await;
        }
        if swapped == Err(WriteError::Full) {
            return Ok(Err(WriteError::Full));
        }
        if let Err(refusal) = require_swapped(swapped?) {
            return Ok(Err(refusal));
        }

        let noted = self
            .objects
            .tier_stores()
            .note_swap(self.bucket, swap.old, swap.new);
        if let Err(error) = noted.await {
            tracing::warn!(%error, "a tiered body has a new name: take a new metadata backup");
        }

        let released = coordinator
            .release_retired(bucket, &row)
            .await
            .unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot release a rewritten body; garbage collection will");
                Vec::new()
            });
        if !released.contains(&swap.old.owner) {
            return Ok(Ok(RewriteOutcome::OldBodyRetained));
        }
        coordinator.delete_replaced(swap.old);
        Ok(Ok(RewriteOutcome::Rewritten))
    }

    /// Decrypts the body of `version` with `from`, and stores it again encrypted with `to`. The body is read through the handle
    /// `source`.
    pub(super) async fn seal_again(
        &self,
        source: ObjectHandle<'_>,
        version: ObjectVersion,
        CipherChange { from, to }: CipherChange<'_>,
        owner: BodyOwner,
        stays_inline: bool,
        limiter: &RateLimiter,
    ) -> Result<StagedBody, OperationError> {
        let coordinator = self.coordinator();
        let old = version.head;
        let chunk_owner = self.chunk_owner(owner)?;
        let mut new = ObjectHead {
            owner,
            ..(*old).clone()
        };
        // The new body is in the cluster, so a pending RestoreObject is now complete.
        let restore = old.tier_restore().map(|restore| match restore {
            TierRestore::Pending { days } => TierRestore::Ready {
                expires_ms: self
                    .objects
                    .lifecycle_day()
                    .midnight_after(self.now_ms(), days),
            },
            ready @ TierRestore::Ready { .. } => ready,
        });
        new.set_tiered(None);
        new.set_tier_restore(restore);

        let mut parts = source.body_list(&old).await?.parts;
        for checksums in parts
            .iter_mut()
            .map(|part| &mut part.checksums)
            .chain([&mut new.checksums])
        {
            from.open_checksums(checksums)?;
            to.seal_checksums(checksums, coordinator.environment());
        }
        to.set_label(&mut new.extensions);
        if to.hides_digests {
            new.set_part_digests(None);
        }

        let (inline_max, class) = if stays_inline {
            (coordinator.inline_max(), None)
        } else {
            (0, labels::storage_class(&old.extensions))
        };
        let mut writer = coordinator
            .body_writer(chunk_owner.clone(), inline_max, to.key.clone())
            .in_class(class)
            .packed(self.packing(to.key.as_ref().map(BodyKey::stored)));
        writer.expect(old.size);

        let plaintext =
            source.plaintext(&old, version.inline, 0..old.size, from.data_key().cloned());
        let mut plaintext = limiter.paced(old.size, plaintext);
        let mut hasher = blake3::Hasher::new();
        while let Some(bytes) = writer.await_input(plaintext.try_next()).await?? {
            hasher.update(&bytes);
            writer.push(bytes).await?;
        }
        let body = writer.finish().await?;

        let (placed, inline) = if stays_inline {
            body.place().await?
        } else {
            let list = BodyList {
                chunks: body.chunks().to_vec(),
                parts,
            };
            let key = to.key.as_ref().map(|key| key.stored().clone());
            (
                coordinator.body_place(&chunk_owner, list, key).await?,
                Bytes::new(),
            )
        };
        new.body = placed.place().clone();
        new.set_packed_size(placed.packed_size());
        Ok(StagedBody {
            old,
            new,
            inline,
            digest: Some(hasher.finalize()),
            class_change: None,
            body,
            placed,
        })
    }

    /// Verifies the new body by reading it as a client would, using only the version's new metadata.
    async fn read_back(&self, staged: &StagedBody) -> Result<(), OperationError> {
        let coordinator = self.coordinator();
        let new = &staged.new;
        let limiter = coordinator.rewrite_limiter();
        let Some(digest) = staged.digest else {
            let chunks = coordinator.data_chunks(&new.body, new.size).await?;
            let mut stored = limiter.paced(new.size, stored_chunks::whole(coordinator, chunks));
            while stored.try_next().await?.is_some() {}
            return Ok(());
        };
        let key = self.data_key_of(new).await?;
        let plaintext = self.plaintext(new, staged.inline.clone(), 0..new.size, key);
        let mut plaintext = limiter.paced(new.size, plaintext);
        let mut hasher = blake3::Hasher::new();
        while let Some(bytes) = plaintext.try_next().await? {
            hasher.update(&bytes);
        }
        if hasher.count() != staged.old.size || hasher.finalize() != digest {
            return Err(
                WriteError::Corrupt("the rewritten body does not read back".to_owned()).into(),
            );
        }
        Ok(())
    }

    pub(crate) async fn data_key_of(
        &self,
        head: &ObjectHead,
    ) -> Result<Option<DataKey>, OperationError> {
        let cipher = self
            .open_cipher(head.body.key(), None, KeyUse::Body)
            .await?;
        Ok(cipher.data_key().cloned())
    }

    /// Runs `work` while regularly renewing the internal upload `owner`. Aborts the upload if `work` fails.
    ///
    /// Without renewal the upload would expire, and garbage collection could delete its chunks.
    pub async fn while_open<T, E: From<OperationError>>(
        &self,
        owner: BodyOwner,
        work: BoxFuture<'_, Result<T, E>>,
    ) -> Result<T, E> {
        let result = tokio::select! {
            biased;
            result = work => result,
            // Cancelling a renewal is safe, because it changes only the upload's date.
            () = self.renew_until_ended(owner).boxed() => Err(OperationError::from(WriteError::Conflict).into()),
        };
        if result.is_err() {
            self.abort(owner).await;
        }
        result
    }

    async fn renew_until_ended(&self, owner: BodyOwner) {
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            let bucket = self
                .current_bucket()
                .await
                .map_or(self.bucket.reference, |it| it.reference);
            match self
                .coordinator()
                .renew_rewrite(bucket, &self.row(), owner)
                .await
            {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => tracing::debug!(%error, "cannot renew a rewrite; trying again"),
            }
        }
    }

    /// Ends the internal upload `owner`, under which a job was storing a new body. If that fails, the upload expires later.
    #[boxed]
    pub async fn abort(&self, owner: BodyOwner) {
        if let Err(error) = self
            .coordinator()
            .abort_rewrite(self.bucket.reference, &self.row(), owner)
            .await
        {
            tracing::debug!(%error, "cannot abort a rewrite; it will expire");
        }
    }

    /// Reloads the bucket, so that a long copy can continue after a change of settings instead of losing hours of work. Fails
    /// with `BucketChanged` if the bucket was deleted or recreated.
    pub async fn current_bucket(&self) -> Result<Arc<Bucket>, OperationError> {
        let found = self.objects.catalog.bucket_fresh(&self.bucket.name).await?;
        let same = found.filter(|it| it.reference.id == self.bucket.reference.id);
        same.ok_or(OperationError::BucketChanged)
    }
}
