//! Compresses or decompresses an existing version, so that it is stored as its bucket's setting says. Its encryption stays.

use super::StagedBody;
use super::body::CipherChange;
use crate::encryption::KeyUse;
use crate::{ObjectHandle, ObjectVersion};
use futures_util::TryStreamExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_types::data_key::BodyKey;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::compression::pack;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Whether a new write would compress this version and it is not compressed, or the other way round. A body in a tier stays as it is. The version must have
    /// been found with `wants_body` set.
    #[boxed]
    pub async fn needs_recompression(
        &self,
        version: &ObjectVersion,
    ) -> Result<bool, OperationError> {
        let head = &version.head;
        let is_compressed = head.packed_size().is_some();
        let packing = match self.packing(head.body.key()) {
            _ if head.tiered().is_some() => return Ok(false),
            Some(packing) if !is_compressed => packing,
            wanted => return Ok(wanted.is_some() != is_compressed),
        };

        // Try the blocks by which a writer would decide, so that a video is never copied.
        let key = self.data_key_of(head).await?;
        for start in (0..head.size).step_by(self.coordinator().chunk_bytes()) {
            let len = (head.size - start).min(packing.block_bytes.into());
            let block = self.plaintext(
                head,
                version.inline.clone(),
                start..start + len,
                key.clone(),
            );
            let block = self.coordinator().rewrite_limiter().paced(len, block);
            if pack(&block.try_collect::<Vec<_>>().await?.concat(), packing).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stores a version's body again, without replacing the old body yet.
    #[boxed]
    pub async fn stage_recompression(
        &self,
        version: ObjectVersion,
    ) -> Result<StagedBody, OperationError> {
        let key = version.head.body.key();
        let from = self.open_cipher(key, None, KeyUse::Body).await?;
        // The data key can stay, because each chunk gets a fresh salt.
        let mut to = from.clone();
        to.key
            .get_or_insert_with(|| BodyKey::bare(self.coordinator().new_data_key()));
        let ciphers = CipherChange {
            from: &from,
            to: &to,
        };
        let mut staged = self.stage_sealed(version, ciphers).await?;
        let tag = ExtensionTag::KMS_LABEL;
        let label = staged.old.extensions.bytes(tag).map(<[u8]>::to_vec);
        staged.new.extensions.set_bytes(tag, label);
        Ok(staged)
    }
}
