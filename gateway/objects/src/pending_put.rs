//! An object whose body is stored but not yet committed. If its bucket's settings change in between, the object has to be
//! adapted, because the client's body cannot be read a second time.

use crate::body::plain_checksums;
use crate::encryption::BodyCipher;
use crate::{NewObject, ObjectHandle};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::payload::BodyDigests;
use ringfort_types::data_key::{BodyKey, StoredKey};
use ringfort_types::manifest::BodyPlace;
use ringfort_wire::environment::Environment;

/// A new object awaiting its commit, with everything needed to adapt it if the bucket's settings change.
pub struct PendingPut {
    pub(crate) object: NewObject,
    pub(crate) request: EncryptionRequest,
    pub(crate) cipher: BodyCipher,
    /// Whether the object is a copy that shares its source's data key.
    pub(crate) is_key_shared: bool,
    pub(crate) digests: BodyDigests,
    /// The plaintext of an inline body.
    pub(crate) inline: Bytes,
}

impl PendingPut {
    /// Sets the parts of the object's metadata that depend on its encryption: the ETag, the checksums and the KMS label.
    pub(crate) fn apply_cipher(&mut self, environment: &Environment) {
        let head = &mut self.object.head;
        head.etag = hex::encode(self.cipher.etag_digest(self.digests.md5));
        head.checksums = plain_checksums(&self.digests);
        self.cipher.seal_checksums(&mut head.checksums, environment);
        self.cipher.set_label(&mut head.extensions);
    }

    /// Applies the bucket's new ownership and encryption settings to the object. Stored chunks keep their data key.
    pub(crate) async fn rebase(&mut self, handle: ObjectHandle<'_>) -> Result<(), OperationError> {
        let head = &mut self.object.head;
        let environment = handle.coordinator().environment();
        handle.actor.set_acl(handle.bucket, &mut head.extensions)?;
        self.cipher = handle
            .new_cipher(&self.request, self.cipher.data_key().cloned())
            .await?;
        let is_alike = |before: &StoredKey| self.cipher.protects_like(before);
        if self.is_key_shared && !head.body.key().is_some_and(is_alike) {
            // This copy shares its source's data key, so both objects must protect the data key in the same way. Under the
            // bucket's new settings they would not. Start the request over with a fresh data key.
            return Err(OperationError::BucketChanged);
        }

        let key = self.cipher.key.as_ref();
        let wrapped = key.filter(|key| key.stored().envelope().is_some());
        let packing = handle.packing(key.map(BodyKey::stored));
        let becomes_encrypted = wrapped.is_some() && head.body.envelope().is_none();
        if head.body.is_inline() {
            let (placed, inline) = handle
                .coordinator()
                .place_inline(&self.inline, key, packing);
            (head.body, self.object.inline) = (placed.place().clone(), inline);
            head.set_packed_size(placed.packed_size());
        } else if becomes_encrypted && head.packed_size().is_some() && packing.is_none() {
            // The chunks are compressed, which the bucket does not allow for encrypted objects.
            return Err(OperationError::BucketChanged);
        } else if head.body.key().is_some() {
            let stored = key.map(|key| key.stored().clone());
            head.body = match head.body.embedded_list() {
                Some(list) => BodyPlace::chunks(list, stored),
                None => {
                    BodyPlace::external_list(head.body.named_chunks().copied().collect(), stored)
                }
            };
        } else if wrapped.is_some() {
            // The bucket now requires encryption, but the chunks are plaintext, so the request has to start over.
            return Err(OperationError::BucketChanged);
        }

        self.apply_cipher(environment);
        Ok(())
    }
}
