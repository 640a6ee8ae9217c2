//! The names of what a cluster stores: buckets, keys, chunks, uploads, operations.

use bytes::Bytes;
use derive_more::{Display, Into};
use ringfort_ring::hlc::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// Reads the form that `Display` writes: 32 lower-case hexadecimal digits, and nothing else.
            pub fn parse(text: &str) -> Option<Self> {
                if text.bytes().any(|b| b.is_ascii_uppercase()) {
                    return None;
                }
                let mut bytes = [0; 16];
                hex::decode_to_slice(text, &mut bytes).ok()?;
                Some(Self(bytes))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }
    };
}

random_id! {
    /// Identifies a bucket for its whole life. A recreated bucket gets a new id.
    BucketId
}
random_id! {
    /// One immutable chunk of a body; random, drawn by the gateway that writes it.
    ChunkId
}
random_id! {
    /// One multipart upload; random, drawn by CreateMultipartUpload.
    UploadId
}

impl BucketId {
    /// The bucket that holds buckets, access keys and policies. No S3 request can name it.
    pub const SYSTEM: Self = Self([0; 16]);
    /// The bucket in which tiers keep their entries and queues. No S3 request can name it.
    pub const TIER_LEDGER: Self = Self(*b"\xffringfort tiers\xff");

    /// Whether full disks accept its rows. The system's own are small and few, and must keep working. Without the logs of feeds,
    /// deletions would block. Without the ledger, no body could leave for a tier.
    pub fn may_use_reserve(self) -> bool {
        self == Self::SYSTEM || self == Self::TIER_LEDGER || self.is_feed_log()
    }
}

/// An object's key: 1 to 1,024 bytes of UTF-8, opaque, compared byte by byte.
#[derive(derive_more::Debug)]
#[debug("{_0:?}")]
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display, Into)]
pub struct ObjectKey(String);

impl ObjectKey {
    /// S3's limit, in bytes of UTF-8
    /// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-keys.html>).
    pub const MAX_BYTES: usize = 1024;

    /// `None` if the text is empty or longer than [`ObjectKey::MAX_BYTES`].
    pub fn parse(text: impl Into<String>) -> Option<Self> {
        let text = text.into();
        (!text.is_empty() && text.len() <= Self::MAX_BYTES).then_some(Self(text))
    }

    /// The key of a row that is not an object's own row (see [`crate::versions`]).
    pub(crate) const fn of_row(text: String) -> Self {
        Self(text)
    }

    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The key as bytes.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The address of one register: a key's own, or that of one part of an open upload of the key.
///
/// Both live in the key's partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Debug)]
pub struct RowKey {
    /// The bucket.
    pub bucket: BucketId,
    /// The object's key.
    pub key: ObjectKey,
    /// `None`: the key's register. `Some`: the register of one part.
    pub part: Option<PartKey>,
}

impl RowKey {
    /// The register of a key.
    pub fn object(bucket: BucketId, key: ObjectKey) -> Self {
        Self {
            bucket,
            key,
            part: None,
        }
    }

    /// The register of a part.
    pub fn part(bucket: BucketId, key: ObjectKey, upload: UploadId, number: u16) -> Self {
        Self {
            bucket,
            key,
            part: Some(PartKey { upload, number }),
        }
    }
}

/// One part of one upload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Debug)]
pub struct PartKey {
    /// The upload.
    pub upload: UploadId,
    /// 1 to 10,000.
    pub number: u16,
}

/// Identifies one client operation across all its attempts (docs/internals/design/register.md).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Debug)]
pub struct OperationId {
    /// Random, drawn at the operation's start.
    pub id: [u8; 16],
    /// The clock's stamp at the operation's start.
    pub born: Timestamp,
}

/// A digest that identifies an SDK's retry of a request that already succeeded. It covers the account, operation, key, version,
/// entry number, body, conditions, metadata and the SDK's invocation id.
pub type InvocationDigest = [u8; 16];

/// Bytes in transit: shared, not copied.
pub type Payload = Bytes;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_1_to_1024_bytes() {
        assert!(ObjectKey::parse("").is_none());
        assert!(ObjectKey::parse("a".repeat(1024)).is_some());
        assert!(ObjectKey::parse("a".repeat(1025)).is_none());
        assert!(ObjectKey::parse("\u{20ac}".repeat(342)).is_none());
    }

    #[test]
    fn an_upload_id_has_one_spelling() {
        let id = UploadId([0xab; 16]);
        assert_eq!(UploadId::parse(&id.to_string()), Some(id));
        assert_eq!(UploadId::parse(&id.to_string().to_uppercase()), None);
        assert_eq!(UploadId::parse("../etc"), None);
    }
}
