//! Relocates a version's body, by copying it to wherever new bodies of its storage class are currently stored.
//!
//! An encrypted body is copied as ciphertext, so SSE-C needs no key. A plaintext body is encrypted on the way, as a new write
//! would be.

use super::body::CipherChange;
use super::{StagedBody, backlogged};
use crate::encryption::{BodyCipher, KeyUse};
use crate::{ObjectHandle, ObjectVersion, stored_chunks};
use bytes::Bytes;
use futures_util::{FutureExt as _, TryStreamExt as _};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, BodyStream, PlacedBody, ReadError};
use ringfort_jobs::RateLimiter;
use ringfort_types::data_key::StoredKey;
use ringfort_types::labels;
use ringfort_types::manifest::{BodyList, BodyOwner, ChunkOwner, ChunkRef, ObjectHead};
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Copies a version's body into new chunks with unchanged encryption, without replacing the old body yet. The version must
    /// have been found with `wants_body` set.
    #[boxed]
    pub async fn stage_relocation(
        &self,
        version: ObjectVersion,
    ) -> Result<StagedBody, OperationError> {
        self.open_and_copy(version, true).await
    }

    /// Like [`Self::stage_relocation`]. If `needs_room` is false, the copy starts even if the disks with the key's metadata are
    /// full.
    #[boxed]
    pub async fn open_and_copy(
        &self,
        version: ObjectVersion,
        needs_room: bool,
    ) -> Result<StagedBody, OperationError> {
        let opened = self
            .coordinator()
            .open_rewrite(
                self.bucket.reference,
                &self.row(),
                version.head.version,
                needs_room,
            )
            .await?;
        let owner = opened.ok_or_else(backlogged)?;
        let staging = self.stage_copy(*self, version, owner, self.coordinator().rewrite_limiter());
        self.while_open(owner, staging.boxed()).await
    }

    /// Copies the body of `version` into new chunks. The body is read through the handle `from`. `owner` is the write that the
    /// new chunks belong to.
    pub(crate) async fn stage_copy(
        &self,
        from: ObjectHandle<'_>,
        version: ObjectVersion,
        owner: BodyOwner,
        limiter: &RateLimiter,
    ) -> Result<StagedBody, OperationError> {
        if version.head.body.key().is_none() {
            let key = StoredKey::Bare(self.coordinator().new_data_key());
            let cipher = self.open_cipher(Some(&key), None, KeyUse::Body).await?;
            let ciphers = CipherChange {
                from: &BodyCipher::default(),
                to: &cipher,
            };
            return self
                .seal_again(from, version, ciphers, owner, false, limiter)
                .await;
        }

        let mut copied = self
            .copy_ciphertext(from, &version.head, &version.inline, owner, limiter)
            .await;
        if matches!(copied, Err(OperationError::Read(_))) && version.head.has_restored_copy() {
            let mut in_tier = version.head.clone();
            in_tier.set_tier_restore(None);
            copied = self
                .copy_ciphertext(from, &in_tier, &version.inline, owner, limiter)
                .await;
        }
        let (body, placed) = copied?;
        Ok(StagedBody::of_ciphertext(version.head, owner, body, placed))
    }

    /// Copies the ciphertext of a non-empty body into new chunks of `owner`.
    async fn copy_ciphertext(
        &self,
        from: ObjectHandle<'_>,
        head: &ObjectHead,
        inline: &Bytes,
        owner: BodyOwner,
        limiter: &RateLimiter,
    ) -> Result<(Body, PlacedBody), OperationError> {
        let coordinator = self.coordinator();
        let owner = self.chunk_owner(owner)?;
        let BodyList { chunks, parts } = from.body_list(head).await?;
        let (chunks, stored) = match self.remote_body(head).await? {
            Some(remote) => {
                let stored = remote.chunks(coordinator, 0..chunks.len());
                (chunks, stored)
            }
            None if head.body.is_inline() => stored_chunks::inline(head, inline)?,
            None => (chunks.clone(), stored_chunks::whole(coordinator, chunks)),
        };

        let stored = limiter.paced(head.size, from.watched(head, stored));
        let body = self
            .push_chunks(head, &chunks, stored, owner.clone())
            .await?;

        let list = BodyList {
            chunks: body.chunks().to_vec(),
            parts,
        };
        let placed = coordinator
            .body_place(&owner, list, head.body.key().cloned())
            .await?;
        Ok((body, placed))
    }

    /// Stores encrypted chunks unchanged as the chunks of a new body. `stored` must yield each of `chunks` in one piece.
    async fn push_chunks(
        &self,
        head: &ObjectHead,
        chunks: &[ChunkRef],
        mut stored: BodyStream,
        owner: ChunkOwner,
    ) -> Result<Body, OperationError> {
        let class = labels::storage_class(&head.extensions);
        let mut writer = self
            .coordinator()
            .body_writer(owner, 0, None)
            .in_class(class);
        for chunk in chunks {
            let short = || ReadError::Corrupt("a body ends early".to_owned());
            let data = stored.try_next().await?.ok_or_else(short)?;
            writer.push_sealed(chunk.digest, data).await?;
        }
        Ok(writer.finish().await?)
    }
}
