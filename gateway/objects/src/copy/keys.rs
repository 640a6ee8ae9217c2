//! Decides whether a copied object may reuse its source's data key, the key that encrypts the body. Reuse is allowed only if both
//! objects protect the data key in the same way.
//!
//! Otherwise the copy could be less secure than it seems:
//!
//! - Suppose that the source stores its data key in plaintext. The data key then remains in old log segments and backups, and
//!   could be used to decrypt the copy.
//! - Suppose that a KMS key has leaked and was rotated. The leaked KMS key can still unwrap the source's data key.

use crate::encryption::{BodyCipher, kms_failure};
use crate::{ObjectHandle, SourceObject};
use ringfort_catalog::failure::OperationError;
use ringfort_kms::Envelope;
use ringfort_s3::encryption::{EncryptionRequest, ManagedEncryption};
use ringfort_types::data_key::StoredKey;
use ringfort_types::manifest::OpenUpload;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Adds SSE-S3 to a request whose copy of an encrypted source would otherwise be plaintext. AWS gives the same result, because
    /// SSE-S3 is the default of every bucket there.
    pub(crate) async fn keep_copy_encrypted(
        &self,
        request: &mut EncryptionRequest,
        source: &SourceObject,
    ) -> Result<(), OperationError> {
        if source.is_encrypted()
            && request.customer.is_none()
            && self.default_encryption().await?.is_none()
        {
            request.managed.get_or_insert_default();
        }
        Ok(())
    }

    /// The same rule for a part: returns an SSE-S3 cipher if `upload` is unencrypted, and this copy may still choose its key.
    pub(crate) async fn encrypting_cipher(
        &self,
        upload: &OpenUpload,
        source: &SourceObject,
    ) -> Result<Option<BodyCipher>, OperationError> {
        let is_plain = upload.key().is_none_or(|key| key.envelope().is_none());
        if !(source.is_encrypted() && is_plain && upload.is_key_undecided()) {
            return Ok(None);
        }
        let request = EncryptionRequest {
            managed: Some(ManagedEncryption::default()),
            ..EncryptionRequest::default()
        };
        self.new_cipher(&request, None).await.map(Some)
    }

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

    /// Unwraps a data key and wraps it again for this bucket, with the same kind of encryption.
    ///
    /// With SSE-C, `key` is returned unchanged, because only the customer can unwrap it.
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
    /// Returns `false` for SSE-C and SSE-KMS, where ETags and encrypted checksums depend on the data key. SSE-C has a second
    /// obstacle: a client may omit its key from CompleteMultipartUpload.
    pub(crate) fn lets_parts_link(&self) -> bool {
        !self.hides_digests
    }

    /// Whether this cipher's data key is protected in the same way as the data key `other`.
    ///
    /// That is true if both are stored unwrapped. If both are wrapped, the kind of encryption, the wrapping key and that key's
    /// generation must all match.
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
