//! Describes a version that comes from another store, and checks a received body against that description. No IO.

use super::{LabelStamps, ReplicaAcl};
use crate::limits::OBJECT_BYTES_MAX;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::checksum::{ChecksumAlgorithm, PartChecksum, combine};
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::names::VersionId;
use ringfort_s3::payload::BodyDigests;
use ringfort_s3::stored_checksums::{to_algorithm, to_type};
use ringfort_types::manifest::{BodyOwner, BodyPlace, Extensions, ObjectHead, StoredChecksum};
use ringfort_types::merge::Origin;
use serde::{Deserialize, Serialize};

const PARTS_MAX: u16 = 10_000;
const ETAG_BYTES_MAX: usize = 128;
/// The size limit for the headers and metadata of an object from another store. It is twice the limit for a PUT, because some
/// stores allow more than S3 does.
const HEADER_BYTES_MAX: usize = 16 * 1024;

/// Identifies an object or delete marker from another store, and says where in the key's history it belongs.
#[derive(Clone, Debug)]
pub struct ForeignVersion {
    /// The version's id in the other store. A null version replaces the key's null version.
    pub id: VersionId,
    /// The version's date, in milliseconds since 1970. It does not affect the order of versions.
    pub modified_ms: u64,
    /// The internal id of the version that must still be the key's newest. If `None`, the key must have no versions.
    pub after: Option<Ballot>,
    /// Extra details, present if the sender is another Ringfort cluster that merges the version histories of both sites.
    pub merge: Option<Box<Merge>>,
}

/// The details needed to merge a replicated version into a key's history. This is a wire format between clusters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Merge {
    /// The sites that the version has passed through. The last one is the sender.
    pub origin: Origin,
    /// The version vectors of the version's tags and legal hold.
    pub stamps: LabelStamps,
    /// Where to insert the version if it is not to become the newest. [`ForeignVersion::after`] is then ignored.
    pub insertion: Option<Insertion>,
    /// Whether to store the version even if it was permanently deleted here. Only an operator can ask for that.
    pub may_return: bool,
    /// The object's owner and ACL. It is encoded after the other fields, and sent only to the paired site.
    #[serde(skip)]
    pub acl: Option<ReplicaAcl>,
    /// The version whose lost body this one's replaces, instead of being added. Only the receiver sets it.
    #[serde(skip)]
    pub replaces: Option<Box<ObjectHead>>,
    /// The sender's time, from the request's query. Release 0.6.0 does not send it.
    #[serde(skip)]
    pub sent_ms: Option<u64>,
}

impl ForeignVersion {
    /// See [`Merge::replaces`].
    pub(super) fn replaces(&self) -> Option<&ObjectHead> {
        self.merge.as_ref()?.replaces.as_deref()
    }
}

/// The place between two existing versions at which a late version is inserted.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Insertion {
    /// The internal id of the next older version, if any.
    pub below: Option<Ballot>,
    /// The internal id of the next newer version.
    pub above: Ballot,
    /// The internal id of the last version that was inserted into this key's history, as seen by the sender.
    ///
    /// The receiver refuses this insertion if another version has been inserted since. That makes a delayed request harmless.
    pub after: Option<Ballot>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-merge", types: [Merge]);

/// The metadata of an object that comes from another store.
#[derive(Clone, Default)]
pub struct ForeignObject {
    /// The size in bytes.
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// Whether to treat the ETag as an arbitrary string. If set, the body is not checked against the ETag, even one that looks
    /// like an MD5.
    pub is_etag_opaque: bool,
    /// The number of parts, or 0 if the object was uploaded in one piece.
    pub part_count: u16,
    /// The checksum of the whole object. The parts' checksums are computed as they arrive.
    pub checksum: Option<StoredChecksum>,
    /// The standard headers and user metadata.
    pub headers: ObjectHeaders,
    /// The storage class, tags and ACL. For a replicated object, also the lock and the replication state.
    pub labels: Extensions,
    /// The encryption to apply, or `None` for the bucket's default.
    pub encryption: Option<ManagedEncryption>,
}

/// The bytes of a part, or of an object that has no parts.
pub struct ForeignPart<E> {
    /// The size in bytes.
    pub size: u64,
    /// The bytes.
    pub bytes: BoxStream<'static, Result<Bytes, E>>,
}

/// Why appending a version failed. After a write with an unknown outcome, the version may have been stored. After any other
/// error, it was not stored.
#[derive(Debug, thiserror::Error)]
pub enum AppendError<E> {
    /// The body could not be read.
    #[error("{0}")]
    Source(E),
    /// The body does not match the size, ETag or checksum that the other store announced.
    #[error("{0}")]
    Mismatch(BodyClaim),
    /// The object has a checksum of a type that its parts cannot have, so it cannot be stored with that checksum.
    #[error("{0}")]
    ChecksumType(String),
    /// The version can never be stored, so a retry is pointless.
    #[error("{0}")]
    Invalid(String),
    /// The key's history has changed. The caller should read it again.
    #[error("the key has another newest version by now, or has this version already")]
    Outdated,
    /// This cluster failed to store the version, or refused it.
    #[error("{}", .0.describe())]
    Store(OperationError),
}

/// Something that the other store announces about a body. It displays as the complaint that the body does not match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
#[strum(prefix = "the bytes from the source do not match the object's ")]
pub enum BodyClaim {
    Length,
    Chunks,
    #[strum(serialize = "ETag")]
    ETag,
    Checksum,
    #[strum(serialize = "checksums of parts")]
    PartChecksums,
}

impl<E> From<OperationError> for AppendError<E> {
    fn from(error: OperationError) -> Self {
        Self::Store(error)
    }
}

impl ForeignObject {
    /// Builds the metadata of the object with this body, without its labels and checksums.
    pub(super) fn head(&self, owner: BodyOwner, body: BodyPlace) -> ObjectHead {
        ObjectHead {
            version: Ballot::ZERO,
            owner,
            modified_ms: 0,
            size: self.size,
            etag: self.etag.clone(),
            headers: self.headers.headers.clone(),
            metadata: self.headers.metadata.clone(),
            checksums: Vec::new(),
            part_count: self.part_count,
            body,
            extensions: Extensions::new(),
        }
    }

    /// Fails if this object cannot be stored.
    pub(super) fn check<E>(&self) -> Result<(), AppendError<E>> {
        let invalid = |why: &str| Err(AppendError::Invalid(why.to_owned()));
        let pairs = self.headers.headers.iter().chain(&self.headers.metadata);
        let header_bytes: usize = pairs.map(|(name, value)| name.len() + value.len()).sum();
        let is_verifiable = |checksum: &StoredChecksum| match self.part_count {
            0 => !checksum.is_composite,
            _ => self.algorithm().supports(to_type(checksum.is_composite)),
        };
        if self.size > OBJECT_BYTES_MAX || self.part_count > PARTS_MAX {
            invalid("it has more than 5 TiB or more than 10,000 parts")
        } else if self.etag.len() > ETAG_BYTES_MAX
            || !self.etag.bytes().all(|it| it.is_ascii_graphic())
        {
            invalid("its ETag is not a short ASCII text")
        } else if header_bytes > HEADER_BYTES_MAX {
            invalid("its metadata exceeds 16 KiB")
        } else if !self.checksum.as_ref().is_none_or(is_verifiable) {
            let why = "the type of its checksum does not fit its parts";
            Err(AppendError::ChecksumType(why.to_owned()))
        } else {
            Ok(())
        }
    }

    /// The checksum to compute for each part.
    pub(super) fn algorithm(&self) -> ChecksumAlgorithm {
        self.checksum
            .as_ref()
            .map_or(ChecksumAlgorithm::DEFAULT, |it| to_algorithm(it.algorithm))
    }

    /// Checks the digests of the parts that have arrived.
    pub(super) fn verify<E>(&self, parts: &[BodyDigests]) -> Result<(), AppendError<E>> {
        let size: u64 = parts.iter().map(|part| part.size).sum();
        if size != self.size || parts.len() != usize::from(self.part_count.max(1)) {
            Err(AppendError::Mismatch(BodyClaim::Length))
        } else if !self.matches_etag(parts) {
            Err(AppendError::Mismatch(BodyClaim::ETag))
        } else if !self.matches_checksum(parts) {
            Err(AppendError::Mismatch(BodyClaim::Checksum))
        } else {
            Ok(())
        }
    }

    /// Whether the parts match the ETag. An ETag that is opaque or not in S3's format cannot be checked, and always passes.
    fn matches_etag(&self, parts: &[BodyDigests]) -> bool {
        const MD5_DIGITS: usize = 32;
        let md5s: Vec<_> = parts.iter().map(|part| part.md5).collect();
        let computed = match md5s[..] {
            [md5] if self.part_count == 0 => ETag::from_md5(md5),
            _ => ETag::multipart(&md5s),
        };
        let has_same_shape = self.etag.get(MD5_DIGITS..) == computed.as_str().get(MD5_DIGITS..)
            && self
                .etag
                .bytes()
                .take(MD5_DIGITS)
                .all(|it| it.is_ascii_hexdigit());
        self.is_etag_opaque || !has_same_shape || self.etag.eq_ignore_ascii_case(computed.as_str())
    }

    fn matches_checksum(&self, parts: &[BodyDigests]) -> bool {
        let Some(expected) = &self.checksum else {
            return true;
        };
        let parts: Vec<_> = parts
            .iter()
            .filter_map(|part| {
                Some(PartChecksum {
                    value: part.checksum.clone()?,
                    size: part.size,
                })
            })
            .collect();
        match &parts[..] {
            [whole] if self.part_count == 0 => whole.value.as_bytes() == expected.value,
            parts => combine(self.algorithm(), to_type(expected.is_composite), parts)
                .is_ok_and(|combined| combined.as_bytes() == expected.value),
        }
    }
}
