//! The key that seals one body, and how a manifest stores it.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{OpenUpload, PartHead};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

pub(crate) const UPLOAD_KEY: Extension<StoredKey> = Extension::new(ExtensionTag::UPLOAD_KEY);
pub(crate) const KEY_ORIGIN: Extension<KeyOrigin> = Extension::new(ExtensionTag::KEY_ORIGIN);

#[cfg(test)]
ringfort_pins::pin!("upload-key", types: [KeyOrigin], extensions: [UPLOAD_KEY, KEY_ORIGIN]);

/// The random key of one write or multipart upload.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("DataKey(..)")]
pub struct DataKey([u8; 32]);

impl DataKey {
    /// A key from random or unwrapped bytes.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The secret.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl Drop for DataKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// A data key as a manifest holds it. The order of the variants is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredKey<Envelope = Vec<u8>> {
    /// Without server-side encryption: whoever has the manifest can read the body.
    Bare(DataKey),
    /// With server-side encryption. Only the object layer parses the envelope.
    Wrapped(Envelope),
}

impl StoredKey {
    /// The envelope of a wrapped key.
    pub fn envelope(&self) -> Option<&[u8]> {
        match self {
            Self::Bare(_) => None,
            Self::Wrapped(envelope) => Some(envelope),
        }
    }

    /// The key, if it needs no unwrapping.
    pub fn bare(&self) -> Option<BodyKey> {
        match self {
            Self::Bare(key) => Some(BodyKey::bare(key.clone())),
            Self::Wrapped(_) => None,
        }
    }
}

/// A data key together with its stored form.
#[derive(Clone, Debug)]
pub struct BodyKey {
    data_key: DataKey,
    stored: StoredKey,
}

impl BodyKey {
    /// A key that is stored as it is.
    pub fn bare(data_key: DataKey) -> Self {
        let stored = StoredKey::Bare(data_key.clone());
        Self { data_key, stored }
    }

    /// A key that is stored only inside `envelope`.
    pub fn wrapped(data_key: DataKey, envelope: Vec<u8>) -> Self {
        let stored = StoredKey::Wrapped(envelope);
        Self { data_key, stored }
    }

    /// The key that seals the body.
    pub fn data_key(&self) -> &DataKey {
        &self.data_key
    }

    /// What the manifest holds.
    pub fn stored(&self) -> &StoredKey {
        &self.stored
    }
}

/// Where an upload's key comes from, unless it keeps the one that it was opened with. The order of the variants is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOrigin {
    /// Its first part may still replace the key. No part is sealed before that is decided.
    Undecided,
    /// The source of its first part. Each part repeats these random bytes.
    Source([u8; 16]),
}

impl OpenUpload {
    /// The key of all its parts. `None` if it was opened without one: then no part is sealed, however late it comes.
    pub fn key(&self) -> Option<StoredKey> {
        // Decoding the state has checked it.
        self.extensions.get(UPLOAD_KEY).ok().flatten()
    }

    /// Sets the key of an upload that has no parts, or a new envelope for the same data key.
    pub fn set_key(&mut self, key: &StoredKey) {
        self.extensions.set(UPLOAD_KEY, Some(key));
    }

    /// Whether its first part may still replace its key.
    pub fn is_key_undecided(&self) -> bool {
        self.extensions.get(KEY_ORIGIN) == Ok(Some(KeyOrigin::Undecided))
    }

    /// `None` keeps the key that it was opened with.
    pub fn set_key_origin(&mut self, origin: Option<KeyOrigin>) {
        self.extensions.set(KEY_ORIGIN, origin.as_ref());
    }

    /// Records in a part that it is sealed under this upload's key.
    pub fn mark_part(&self, part: &mut PartHead) {
        let mark = self.key_mark().map(<[u8]>::to_vec);
        part.extensions.set_bytes(ExtensionTag::KEY_ORIGIN, mark);
    }

    /// Whether [`Self::key`] opens a part. It does not if the upload was read before its key was decided, or if a recovery has lost
    /// the decision.
    pub fn has_key_of(&self, part: &PartHead) -> bool {
        part.extensions.bytes(ExtensionTag::KEY_ORIGIN) == self.key_mark()
    }

    fn key_mark(&self) -> Option<&[u8]> {
        let origin = self.extensions.bytes(ExtensionTag::KEY_ORIGIN);
        origin.filter(|_| !self.is_key_undecided())
    }
}
