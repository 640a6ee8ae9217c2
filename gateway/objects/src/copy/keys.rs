//! When a copy may have its source's data key: only if that is protected in the same way.
//!
//! A bare key stays in old segments and backups, so it would open an encrypted copy. And a data key that a leaked generation has
//! wrapped would outlive the rotation.

use crate::encryption::{BodyCipher, kms_failure};
use crate::{ObjectHandle, SourceObject};
use ringfort_catalog::failure::OperationError;
use ringfort_kms::Envelope;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_types::data_key::StoredKey;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// The cipher of a copy that has the data key of its source, wrapped anew. `None` if the request protects it differently.
    pub(crate) async fn shared_cipher(
        &self,
        request: &EncryptionRequest,
        source: &SourceObject,
    ) -> Result<Option<BodyCipher>, OperationError> {
        // An envelope does not say which customer's key made it.
        let is_same_customer = request.customer == request.source;
        let Some(key) = source.body_key().filter(|_| is_same_customer) else {
            return Ok(None);
        };
        let data_key = Some(key.data_key().clone());
        let cipher = self.new_cipher(request, data_key).await?;
        Ok(cipher.protects_like(key.stored()).then_some(cipher))
    }

    /// The same data key with the same kind of encryption, for this bucket. Only a customer can wrap one of SSE-C again.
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
    /// Whether an upload may take the data key of a source. Complete may lack the key of SSE-C, and with SSE-KMS too, ETags and
    /// sealed checksums depend on the data key.
    pub(crate) fn lets_parts_link(&self) -> bool {
        !self.hides_digests
    }

    /// Whether its key and `other` are both bare, or wrapped by the same kind of encryption and the same generation of a key.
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
