//! Server-side encryption: decides which key wraps (encrypts) a body's data key, and what the object's metadata may reveal about
//! its content.
//!
//! The coordinator encrypts bodies, and the KMS wraps their keys. With SSE-C and SSE-KMS, stored digests must not let anyone
//! confirm a guess of the content. So ETags are keyed hashes, and checksums are encrypted.

use crate::{ObjectHandle, ObjectVersion, WriteReceipt};
use futures_util::FutureExt as _;
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ReadError;
use ringfort_kms::{Encryption, Envelope, KeyName, KmsError, Scheme, SecretKey};
use ringfort_s3::encryption::{
    BucketEncryption, CustomerKey, EncryptionRequest, ManagedEncryption, SSE_HEADER, SseAlgorithm,
};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::stored_checksums;
use ringfort_types::data_key::{BodyKey, DataKey, StoredKey};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::{Extensions, ObjectHead, OpenUpload, StoredChecksum};
use ringfort_wire::environment::Environment;

/// Stores two SSE-KMS details of an object or upload: the KMS key id as the client spelled it, and whether the client asked for
/// an S3 Bucket Key. They are only echoed in responses.
const KMS_LABEL: Extension<(Option<String>, bool)> = Extension::new(ExtensionTag::KMS_LABEL);
const ETAG_CONTEXT: &str = "ringfort etag v1";
const CHECKSUM_CONTEXT: &[u8] = b"checksum";

#[cfg(test)]
ringfort_pins::pin!("kms-label", extensions: [KMS_LABEL]);

/// The unwrapped data key of a body. The default value has no key, and suits an unencrypted body.
#[derive(Clone, Default)]
pub(crate) struct BodyCipher {
    pub(crate) key: Option<BodyKey>,
    pub(crate) hides_digests: bool,
    label: Option<(Option<String>, bool)>,
}

impl BodyCipher {
    pub(crate) fn data_key(&self) -> Option<&DataKey> {
        self.key.as_ref().map(BodyKey::data_key)
    }

    /// Returns the digest for the ETag of an object or a part: the MD5 itself, or a keyed hash of it with SSE-C and SSE-KMS.
    pub(crate) fn etag_digest(&self, mut md5: [u8; 16]) -> [u8; 16] {
        if let Some(key) = self.digest_key() {
            let mut hasher = blake3::Hasher::new_derive_key(ETAG_CONTEXT);
            hasher.update(key.as_bytes()).update(&md5);
            hasher.finalize_xof().fill(&mut md5);
        }
        md5
    }

    /// Encrypts checksum values for storage if the body uses SSE-C or SSE-KMS. Their algorithms stay readable for listings.
    pub(crate) fn seal_checksums(
        &self,
        checksums: &mut [StoredChecksum],
        environment: &Environment,
    ) {
        let Some(key) = self.digest_key() else { return };
        for checksum in checksums {
            checksum.value = key.seal(CHECKSUM_CONTEXT, &checksum.value, environment);
        }
    }

    /// Decrypts any encrypted entries of `checksums`. If this cipher has no data key, removes those entries instead.
    ///
    /// An entry is encrypted if it is longer than a digest of its algorithm.
    pub(crate) fn open_checksums(
        &self,
        checksums: &mut Vec<StoredChecksum>,
    ) -> Result<(), ReadError> {
        let is_sealed = |it: &StoredChecksum| {
            it.value.len() > stored_checksums::to_algorithm(it.algorithm).digest_bytes()
        };
        let Some(key) = self.data_key() else {
            checksums.retain(|it| !is_sealed(it));
            return Ok(());
        };
        for checksum in checksums.iter_mut().filter(|it| is_sealed(it)) {
            let opened = SecretKey::from(key).open(CHECKSUM_CONTEXT, &checksum.value);
            checksum.value = opened
                .ok_or_else(|| ReadError::Corrupt("a sealed checksum is damaged".to_owned()))?
                .to_vec();
        }
        Ok(())
    }

    /// Stores the SSE-KMS details that responses repeat: how the client named the key, and whether it asked for a bucket key.
    pub(crate) fn set_label(&self, extensions: &mut Extensions) {
        extensions.set(KMS_LABEL, self.label.as_ref());
    }

    fn digest_key(&self) -> Option<SecretKey> {
        let key = self.data_key().filter(|_| self.hides_digests)?;
        Some(key.into())
    }
}

/// How much of an object a caller needs. The KMS is called only if that part is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyUse {
    /// The caller needs the object's metadata, but neither its checksums nor its body.
    Metadata,
    /// The caller needs the object's metadata and checksums, but not its body.
    Checksums,
    /// The caller needs the object's metadata, checksums and body.
    Body,
}

impl ObjectHandle<'_> {
    /// Checks the customer's SSE-C key against a version. Unwraps the data key and decrypts the checksums if `usage` needs them.
    pub async fn unlock(
        &self,
        version: &mut ObjectVersion,
        customer: Option<&CustomerKey>,
        usage: KeyUse,
    ) -> Result<(), OperationError> {
        version.cipher = self
            .open_cipher(version.head.body.key(), customer, usage)
            .await
            .inspect_err(|error| self.note_failure(&version.head, error))?;
        Ok(version.cipher.open_checksums(&mut version.head.checksums)?)
    }

    /// Returns the encryption for new objects whose request specifies none: the bucket's default, or else the store's.
    /// The paired site's replicas skip one that was copied from there, so they arrive even while its key is missing.
    pub async fn default_encryption(&self) -> Result<Option<ManagedEncryption>, OperationError> {
        let (catalog, is_replica) = (&self.objects.catalog, self.actor.is_peer_site());
        match self.encryption_setting().and_then(|it| it.default.clone()) {
            None if is_replica && catalog.has_copied_encryption().await? => Ok(None),
            None => Ok(catalog.default_encryption().await?),
            of_bucket => Ok(of_bucket),
        }
    }

    /// The paired site's replicas skip a setting that was copied from there. That site has applied it to every object that was
    /// written under it, and older objects must arrive as they are.
    fn encryption_setting(&self) -> Option<&BucketEncryption> {
        let is_copied = self.actor.is_peer_site() && self.bucket.pairing.has_leader_encryption;
        let setting = self.bucket.settings.encryption.as_deref();
        setting.filter(|_| !is_copied)
    }

    /// Fails if the key for [`Self::default_encryption`] cannot be used now.
    pub async fn check_default_key(&self) -> Result<(), OperationError> {
        let request = EncryptionRequest::default();
        self.new_cipher(&request, None).await.map(drop)
    }

    /// Creates the cipher for a new body or upload. Pass `data_key` if the body is already encrypted with it; otherwise a fresh
    /// data key is generated.
    pub(crate) async fn new_cipher(
        &self,
        request: &EncryptionRequest,
        data_key: Option<DataKey>,
    ) -> Result<BodyCipher, OperationError> {
        let default = match (&request.customer, &request.managed) {
            (None, None) => self.default_encryption().await?,
            _ => None,
        };
        let managed = request.managed.as_ref().or(default.as_ref());
        let mut label = None;
        let encryption = match (&request.customer, managed) {
            (Some(customer), _) => {
                self.check_customer_keys_allowed()?;
                Encryption::Customer(SecretKey::new(*customer.as_bytes()))
            }
            (None, Some(managed)) if managed.algorithm == SseAlgorithm::Kms => {
                let setting = self.encryption_setting();
                let bucket_key = managed.bucket_key.or(setting.map(|it| it.bucket_key));
                label = Some((managed.key_id.clone(), bucket_key.unwrap_or(false)));
                Encryption::Kms {
                    key: key_name(managed).map_err(kms_failure)?,
                    context: managed.context.clone(),
                }
            }
            (None, Some(_)) => Encryption::S3,
            (None, None) => {
                let data_key = data_key.unwrap_or_else(|| self.coordinator().new_data_key());
                return Ok(BodyCipher {
                    key: Some(BodyKey::bare(data_key)),
                    ..BodyCipher::default()
                });
            }
        };

        let data_key = data_key.unwrap_or_else(|| self.coordinator().new_data_key());
        let wrapping = self
            .objects
            .catalog
            .kms()
            .wrap(data_key.as_bytes(), &encryption, self.bucket.reference.id)
            .boxed();
        let envelope = match wrapping.await {
            Ok(envelope) => envelope,
            // The KMS key that failed may have come from outdated bucket settings. If the bucket has changed, make the caller
            // start over.
            Err(_) if self.objects.catalog.has_changed(self.bucket).await? => {
                return Err(OperationError::BucketChanged);
            }
            Err(error) => return Err(kms_failure(error)),
        };

        Ok(BodyCipher {
            key: Some(BodyKey::wrapped(data_key, envelope.encode())),
            hides_digests: encryption != Encryption::S3,
            label,
        })
    }

    /// Returns the cipher of a stored body or upload. With SSE-C, the customer's key is required whatever `usage` is.
    pub(crate) async fn open_cipher(
        &self,
        stored: Option<&StoredKey>,
        customer: Option<&CustomerKey>,
        usage: KeyUse,
    ) -> Result<BodyCipher, OperationError> {
        let Some(encoded) = stored.and_then(StoredKey::envelope) else {
            if customer.is_some() {
                return Err(kms_failure(KmsError::CustomerKeyNotApplicable));
            }
            return Ok(BodyCipher {
                key: stored.and_then(StoredKey::bare),
                ..BodyCipher::default()
            });
        };

        let envelope = Envelope::decode(encoded).map_err(kms_failure)?;
        let (needs_key, hides_digests) = match envelope.scheme() {
            Scheme::S3 => (usage == KeyUse::Body, false),
            Scheme::Kms => (usage != KeyUse::Metadata, true),
            Scheme::Customer => (true, true),
        };
        if !needs_key && customer.is_none() {
            return Ok(BodyCipher::default());
        }

        let customer = customer.map(|key| SecretKey::new(*key.as_bytes()));
        let opening = self
            .objects
            .catalog
            .kms()
            .open(&envelope, customer.as_ref())
            .boxed();
        let data_key = opening.await.map_err(kms_failure)?.into();
        Ok(BodyCipher {
            key: Some(BodyKey::wrapped(data_key, encoded.to_vec())),
            hides_digests,
            label: None,
        })
    }

    /// Returns the cipher of an open multipart upload. A request may repeat the encryption that the upload began with, but not
    /// change it.
    ///
    /// As on AWS, ListParts and CompleteMultipartUpload need the customer's key only if the upload began with a checksum
    /// algorithm.
    pub(crate) async fn upload_cipher(
        &self,
        upload: &OpenUpload,
        request: &EncryptionRequest,
        usage: KeyUse,
    ) -> Result<BodyCipher, OperationError> {
        let stored = upload.key();
        let customer = request.customer.as_ref();
        if let Some(named) = &request.managed {
            let is_same = upload_encryption(upload).is_some_and(|begun| {
                begun.algorithm == named.algorithm
                    && (named.key_id.is_none() || key_name(&begun) == key_name(named))
            });
            if !is_same {
                let message = "The encryption of a multipart upload is set when it is created.";
                return Err(
                    S3Error::invalid_argument(message, SSE_HEADER, named.algorithm.name()).into(),
                );
            }
        }

        if usage == KeyUse::Body {
            if customer.is_some() {
                self.check_customer_keys_allowed()?;
            }
        } else if customer.is_none() && upload.checksum.is_none() && has_customer_key(upload) {
            return Ok(BodyCipher::default());
        }
        self.open_cipher(stored.as_ref(), customer, usage).await
    }

    /// Decrypts the checksums in `receipt`, the stored result of an earlier try of this request. If the data key is unavailable,
    /// the checksums are omitted: the earlier try succeeded, so the retry must not fail.
    pub(crate) async fn open_receipt(
        &self,
        receipt: &mut WriteReceipt,
        head: Option<&ObjectHead>,
        request: &EncryptionRequest,
    ) {
        let stored = head.and_then(|head| head.body.key());
        let cipher = self
            .open_cipher(stored, request.customer.as_ref(), KeyUse::Checksums)
            .await;
        if cipher
            .unwrap_or_default()
            .open_checksums(&mut receipt.checksums)
            .is_err()
        {
            receipt.checksums.clear();
        }
    }

    pub(crate) fn check_customer_keys_allowed(&self) -> Result<(), S3Error> {
        let setting = self.encryption_setting();
        if setting.is_some_and(|it| it.blocks_customer_keys == Some(true)) {
            let message = "The bucket blocks uploads with customer-provided keys (SSE-C).";
            return Err(S3Error::access_denied(message));
        }
        Ok(())
    }
}

/// Returns an object's SSE-S3 or SSE-KMS settings, or `None` if it uses neither.
pub fn object_encryption(head: &ObjectHead) -> Option<ManagedEncryption> {
    describe(head.body.key()?, &head.extensions)
}

/// Returns an upload's SSE-S3 or SSE-KMS settings, or `None` if it uses neither.
pub fn upload_encryption(upload: &OpenUpload) -> Option<ManagedEncryption> {
    describe(&upload.key()?, &upload.extensions)
}

/// Whether an upload uses SSE-C.
pub fn has_customer_key(upload: &OpenUpload) -> bool {
    let envelope = upload
        .key()
        .and_then(|key| Envelope::decode(key.envelope()?).ok());
    envelope.is_some_and(|it| matches!(it.scheme(), Scheme::Customer))
}

fn describe(key: &StoredKey, extensions: &Extensions) -> Option<ManagedEncryption> {
    let Encryption::Kms { key, context } = Envelope::decode(key.envelope()?).ok()?.encryption()?
    else {
        return Some(ManagedEncryption::default());
    };
    let (spelled, bucket_key) = extensions.get(KMS_LABEL).ok().flatten().unwrap_or_default();
    // `spelled` is the KMS key id as the client wrote it. Ignore it if a background job has since re-encrypted the object with
    // another KMS key.
    let spelled = spelled.filter(|id| KeyName::from_key_id(id).is_ok_and(|name| name == key));
    Some(ManagedEncryption {
        algorithm: SseAlgorithm::Kms,
        key_id: spelled.or_else(|| Some(key.to_string())),
        context,
        bucket_key: Some(bucket_key),
    })
}

fn key_name(managed: &ManagedEncryption) -> Result<KeyName, KmsError> {
    managed
        .key_id
        .as_deref()
        .map_or_else(|| Ok(KeyName::master()), KeyName::from_key_id)
}

pub(crate) fn kms_failure(error: KmsError) -> OperationError {
    let (code, message) = match &error {
        KmsError::Invalid(_) | KmsError::NoSuchKey(_) => (ErrorCode::KmsNotFound, error.to_string()),
        KmsError::CustomerKeyRequired => (
            ErrorCode::InvalidRequest,
            "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve \
             the object.".to_owned(),
        ),
        KmsError::CustomerKeyNotApplicable => (ErrorCode::InvalidRequest, "The encryption parameters are not applicable to this object.".to_owned()),
        KmsError::WrongCustomerKey => (
            ErrorCode::InvalidRequest,
            "The provided encryption parameters did not match the ones used originally.".to_owned(),
        ),
        KmsError::Corrupt(why) => return ReadError::Corrupt(why.clone()).into(),
        _ => return CatalogError::Kms(error).into(),
    };
    S3Error::with_message(code, message).into()
}
