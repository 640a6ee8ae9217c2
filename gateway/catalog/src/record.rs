//! The bytes of a catalog record: one version byte and a postcard body.
//!
//! Fields added by later releases (versioning, policy, quota) are stored in each record's `extensions`. A field that readers must
//! not skip has an [`ExtensionTag`] with a level, which raises the version byte, as in a key's state.

use super::role::Role;
use ringfort_ring::id::Generation;
use ringfort_types::extensions::Extension;
use ringfort_types::form::{ExtensionTag, check_forms, check_version, version_of};
use ringfort_types::id::BucketId;
use ringfort_types::manifest::{DecodeError, Extensions};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Why bytes cannot be decoded as a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// There are no bytes.
    #[error("it is empty")]
    Empty,
    /// Written by a newer release.
    #[error("{0}")]
    Newer(DecodeError),
    /// The bytes do not match the version's format.
    #[error("it is malformed: {0}")]
    Malformed(String),
}

/// Plain data that can be stored.
pub trait StoredValue: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync {}

impl<T: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync> StoredValue for T {}

/// What a register holds.
pub trait Record: StoredValue {
    /// The fields added by later releases.
    fn extensions(&self) -> &Extensions;
}

/// The record of a value that has no extensions of its own.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Stored<T> {
    pub value: T,
    pub extensions: Extensions,
}

impl<T: StoredValue> Record for Stored<T> {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

/// A bucket, at `bucket/<name>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BucketRecord {
    pub(super) id: BucketId,
    pub(super) name: String,
    /// The account that created it.
    pub(super) owner: String,
    /// Milliseconds since 1970.
    pub(super) created_ms: u64,
    pub(super) region: String,
    /// K, fixed for life.
    pub(super) shard_count: u16,
    pub(super) generation: Generation,
    pub(super) phase: BucketPhase,
    pub(super) extensions: Extensions,
}

/// A bucket's state. A removed bucket is a tombstone, not a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum BucketPhase {
    /// Its generation is held by a majority of each of its partitions.
    Live,
    /// Its generation is being raised; the record is not used to answer requests until that is done.
    Raising,
    /// It is being removed: its generation is raised, and then it is checked for objects.
    Deleting,
    /// It is moving to the name in its [`KeptCopy`](crate::KeptCopy), and this record goes after that.
    Moving,
}

/// An access key, at `key/<access key id>`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyRecord {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) name: String,
    /// The account that it acts for.
    pub(super) owner: String,
    pub(super) role: Role,
    /// `None`: all buckets of its account.
    pub(super) buckets: Option<Vec<String>>,
    /// Milliseconds since 1970.
    pub(super) created_ms: u64,
    pub(super) extensions: Extensions,
}

/// The epoch of all access keys, at `epoch/access-keys`: changed after each change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub(super) struct EpochRecord {
    pub(super) epoch: u64,
    pub(super) extensions: Extensions,
}

/// A secret of the cluster, at `secret/<purpose>`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SecretRecord {
    pub(super) secret: Vec<u8>,
    pub(super) extensions: Extensions,
}

/// A join token that was used, at `join/<SHA-256 of its secret>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinRecord {
    /// Who used it, by id and SHA-256 of its public key.
    pub(super) id: [u8; 16],
    pub(super) key_digest: [u8; 32],
    /// Milliseconds since 1970.
    pub(super) used_ms: u64,
    pub(super) extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!(
    "catalog-records",
    types: [BucketRecord, KeyRecord, EpochRecord, SecretRecord, JoinRecord],
);

macro_rules! records {
    ($($name:ident),*) => {$(
        impl Record for $name {
            fn extensions(&self) -> &Extensions {
                &self.extensions
            }
        }
    )*};
}

pub(super) use records;

records!(
    BucketRecord,
    KeyRecord,
    EpochRecord,
    SecretRecord,
    JoinRecord
);

/// Decodes an extension, if it is present. `what` names it in the error.
pub(super) fn read_extension<T: DeserializeOwned>(
    extensions: &Extensions,
    key: Extension<T>,
    what: &str,
) -> Result<Option<T>, RecordError> {
    extensions
        .get(key)
        .map_err(|error| RecordError::Malformed(format!("{what}: {error}")))
}

pub(super) fn encode<T: Record>(record: &T) -> Vec<u8> {
    let mut bytes = vec![version_of([record.extensions()])];
    postcard::to_extend(record, &mut bytes)
        .expect("serialising plain data to a vector does not fail");
    bytes
}

pub(super) fn decode<T: Record>(bytes: &[u8]) -> Result<T, RecordError> {
    let (version, body) = bytes.split_first().ok_or(RecordError::Empty)?;
    check_version(*version).map_err(RecordError::Newer)?;
    let record: T =
        postcard::from_bytes(body).map_err(|error| RecordError::Malformed(format!("{error:?}")))?;
    check_forms([record.extensions()], ExtensionTag::ALL).map_err(RecordError::Newer)?;
    Ok(record)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_record_reads_back_and_a_newer_version_is_named() {
        let mut record = BucketRecord {
            id: BucketId([7; 16]),
            name: "b".to_owned(),
            owner: "o".to_owned(),
            created_ms: 5,
            region: "us-east-1".to_owned(),
            shard_count: 16,
            generation: Generation(3),
            phase: BucketPhase::Deleting,
            extensions: vec![(4, vec![1])].into(),
        };
        let mut bytes = encode(&record);
        assert_eq!(decode::<BucketRecord>(&bytes).unwrap(), record);
        assert!(decode::<BucketRecord>(&bytes[..bytes.len() - 1]).is_err());
        bytes[0] = 9;
        let newer = |why| Err(RecordError::Newer(why));
        assert_eq!(
            decode::<BucketRecord>(&bytes),
            newer(DecodeError::Version(9))
        );
        assert_eq!(decode::<BucketRecord>(&[]), Err(RecordError::Empty));
        // A bucket setting that readers must not skip, such as a lock.
        record.extensions = vec![(0x01ff, vec![1])].into();
        let bytes = encode(&record);
        assert_eq!(bytes[0], 2);
        assert_eq!(
            decode::<BucketRecord>(&bytes),
            newer(DecodeError::Form(0x01ff))
        );
    }

    /// Pins the bytes, so that records written by the first release stay readable.
    #[test]
    fn an_epoch_record_has_these_bytes() {
        let record = EpochRecord {
            epoch: 300,
            extensions: Extensions::new(),
        };
        assert_eq!(encode(&record), [1, 0xac, 0x02, 0]);
    }
}
