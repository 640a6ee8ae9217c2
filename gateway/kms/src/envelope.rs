//! The stored forms of wrapped data keys and sealed credentials.
//!
//! ```text
//! envelope:      header | seal(wrapping key, context header, data key) (64)
//! header:        postcard: 0 (a customer's key) | 1, key version, bucket id (16) | 2, key version, bucket id (16), optional context
//! wrapping key:  the customer's key, or the bucket key derive(generation, "ringfort bucket", bucket id)
//! ```

use crate::error::KmsError;
use crate::name::KeyName;
use crate::registry::KeyVersion;
use crate::secret_key::SecretKey;
use ringfort_wire::environment::Environment;
use serde::{Deserialize, Serialize};

/// Salt, data key and tag.
const SEALED_BYTES: usize = 16 + 32 + 16;

/// The encryption that a writer asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// SSE-S3, with the master key.
    S3,
    /// SSE-KMS.
    Kms {
        /// The key.
        key: KeyName,
        /// The encryption context. It is stored and authenticated.
        context: Option<String>,
    },
    /// SSE-C.
    Customer(SecretKey),
}

/// The kinds of server-side encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// SSE-S3.
    S3,
    /// SSE-KMS.
    Kms,
    /// SSE-C.
    Customer,
}

/// An object's wrapped data key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    header: Header,
    sealed: Vec<u8>,
}

/// Stored by position: add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Header {
    Customer,
    S3(KeyVersion, [u8; 16]),
    Kms(KeyVersion, [u8; 16], Option<String>),
}

#[cfg(test)]
ringfort_pins::pin!("kms-envelope", types: [Header]);

/// A credential, sealed under a generation of the master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSecret {
    /// The generation.
    pub key: KeyVersion,
    pub(crate) sealed: Vec<u8>,
}

impl Envelope {
    /// `key` is the customer's, or the material of the generation in the header.
    pub(crate) fn seal(
        header: Header,
        key: &SecretKey,
        data_key: &[u8; 32],
        environment: &Environment,
    ) -> Self {
        let key = header.wrapping_key(key);
        let sealed = key.seal(&header.encode(), data_key, environment);
        Self { header, sealed }
    }

    pub(crate) fn open(&self, key: &SecretKey) -> Option<SecretKey> {
        let key = self.header.wrapping_key(key);
        SecretKey::from_slice(&key.open(&self.header.encode(), &self.sealed)?)
    }

    /// Opens it with material that has the fingerprint in its header.
    pub(crate) fn open_managed(&self, material: &SecretKey) -> Result<SecretKey, KmsError> {
        let damaged = || KmsError::Corrupt("the object's wrapped key is damaged".to_owned());
        self.open(material).ok_or_else(damaged)
    }

    /// Its stored form.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.header.encode();
        bytes.extend_from_slice(&self.sealed);
        bytes
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// `Corrupt`.
    pub fn decode(bytes: &[u8]) -> Result<Self, KmsError> {
        match postcard::take_from_bytes(bytes) {
            Ok((header, sealed)) if sealed.len() == SEALED_BYTES => Ok(Self {
                header,
                sealed: sealed.to_vec(),
            }),
            _ => Err(KmsError::Corrupt(
                "the object's wrapped key is malformed".to_owned(),
            )),
        }
    }

    /// The kind of encryption.
    pub fn scheme(&self) -> Scheme {
        match self.header {
            Header::Customer => Scheme::Customer,
            Header::S3(..) => Scheme::S3,
            Header::Kms(..) => Scheme::Kms,
        }
    }

    /// The generation that it needs; `None` for SSE-C.
    pub fn key(&self) -> Option<&KeyVersion> {
        match &self.header {
            Header::Customer => None,
            Header::S3(key, _) | Header::Kms(key, ..) => Some(key),
        }
    }

    /// What its writer asked for; `None` for SSE-C.
    pub fn encryption(&self) -> Option<Encryption> {
        match &self.header {
            Header::Customer => None,
            Header::S3(..) => Some(Encryption::S3),
            Header::Kms(key, _, context) => Some(Encryption::Kms {
                key: key.name.clone(),
                context: context.clone(),
            }),
        }
    }
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("serialising plain data to a vector does not fail")
    }

    fn wrapping_key(&self, key: &SecretKey) -> SecretKey {
        match self {
            Self::Customer => key.clone(),
            Self::S3(_, bucket) | Self::Kms(_, bucket, _) => key.derive("ringfort bucket", bucket),
        }
    }
}
