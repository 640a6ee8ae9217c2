//! Messages about the built-in encryption keys, which every node keeps.

use serde::{Deserialize, Serialize};

/// One generation of a built-in key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Debug)]
#[debug("KeyringEntry({name}, {generation})")]
pub struct KeyringEntry {
    /// The key's name.
    pub name: String,
    /// Orders the entries of a name. Rivals may share a number.
    pub generation: u32,
    /// The secret.
    pub material: [u8; 32],
}

/// Identifies a list of entries.
pub fn keyring_digest(entries: &[KeyringEntry]) -> [u8; 32] {
    blake3::hash(&super::encode(&entries)).into()
}

/// Asks for a node's keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchKeysRequest {
    /// The [`keyring_digest`] of what the caller has.
    pub unless: Option<[u8; 32]>,
}

/// The answer to a FetchKeys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchKeysReply {
    /// All entries, in order; none if the caller has the same.
    pub entries: Vec<KeyringEntry>,
    /// Whether all of them are on disk.
    pub is_durable: bool,
    /// Whether the keyring is on a device that also holds data.
    pub shares_device: bool,
}

/// Adds entries to a node's keyring. No message removes any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreKeysRequest {
    /// What to add.
    pub entries: Vec<KeyringEntry>,
}

/// The answer to a StoreKeys: the entries are on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreKeysReply {}
