//! Decides whether a copied object may reuse its source's data key, the key that encrypts the body. That is allowed only if both
//! objects protect the data key in the same way.
//!
//! A key that was stored unwrapped remains in old log segments and backups, where it could be used to decrypt an encrypted copy.
//! Likewise, if a KMS key was rotated because it leaked, new copies must not use data keys that the leaked key has wrapped.

use crate::encryption::{BodyCipher, kms_failure};
use crate::{ObjectHandle, SourceObject};
use ringfort_catalog::failure::OperationError;
use ringfort_kms::Envelope;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_types::data_key::StoredKey;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Returns a cipher with the source's data key, wrapped again for the copy. Returns `None` if the request asks for different
    /// protection than the source has.
    pub(crate) async fn shared_cipher(
        &self,
        request: &EncryptionRequest,
        source: &SourceObject,
    ) -> Result<Option<BodyCipher>, OperationError> {
        // A wrapped key does not record which SSE-C key wrapped it, so compare the two keys in the request.
        let is_same_customer = request.customer == request.source;
        let Some(key) = source.body_key().filter(|_| is_same_customer) else {
            return Ok(None);
        };
        let data_key = Some(key.data_key().clone());
        let cipher = self.new_cipher(request, data_key).await?;
        Ok(cipher.protects_like(key.stored()).then_some(cipher))
    }

    /// Wraps a data key again for this bucket, with the same kind of encryption. An SSE-C key is returned unchanged, because only
    /// the customer can unwrap it.
    #[boxed]
    pub(crate) async fn wrap_anew(&self, key: &StoredKey) -> Result<StoredKey, OperationError> {
        let envelope = key.envelope().map(Envelope::decode).transpose();
        let envelope = envelope.map_err(kms_failure)?;
        let encryption = envelope.as_ref().and_then(Envelope::encryption);
        let Some((envelope, encryption)) = envelope.zip(encryption) else {
            return Ok(key.clone());
        };
        let kms = self.objects.catalog.kms();
        let data_key = kms.open(&envelope, None).await.map_err(kms_failure)?;
        let wrapping = kms.wrap(data_key.as_bytes(), &encryption, self.bucket.reference.id);
        let wrapped = wrapping.await.map_err(kms_failure)?;
        Ok(StoredKey::Wrapped(wrapped.encode()))
    }
}

impl BodyCipher {
    /// Whether a multipart upload with this cipher may adopt the data key of a copy source.
    ///
    /// With SSE-C and SSE-KMS it may not, because ETags and encrypted checksums depend on the data key. With SSE-C,
    /// CompleteMultipartUpload may also come without the customer's key.
    pub(crate) fn lets_parts_link(&self) -> bool {
        !self.hides_digests
    }

    /// Whether this cipher's key is protected like `other`: both are stored unwrapped, or both are wrapped by the same kind of
    /// encryption and the same generation of the same key.
    pub(crate) fn protects_like(&self, other: &StoredKey) -> bool {
        let Some(own) = &self.key else { return false };
        let decode = |key: &StoredKey| key.envelope().map(Envelope::decode);
        match (decode(own.stored()), decode(other)) {
            (None, None) => true,
            (Some(Ok(own)), Some(Ok(other))) => {
                own.scheme() == other.scheme() && own.key() == other.key()
            }
            _ => false,
        }
    }
}
